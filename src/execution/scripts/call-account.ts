/**
 * What one run of a script adds to statistics, to the log and to MONITOR. A run may be taken back, so all of it waits for the end.
 *
 * Hot: count.
 */
import type { Request } from "../../resp/request.ts";
import { COMMAND_COUNT, type CommandSpec } from "../command-table.ts";
import type { ServerContext } from "../handler.ts";
import { monitorLine, sendToMonitors } from "../monitor.ts";

/** Lines for the log and for monitors beyond this are dropped. */
const LINES_BYTES_MAX = 1 << 20;
const LINE_BYTES = 64;
const LOG_LEVELS = ["debug", "debug", "info", "warn"] as const;

export class CallAccount {
  readonly #server: ServerContext;
  /** By command id, and the ids whose count is not 0. */
  readonly #calls = new Float64Array(COMMAND_COUNT);
  readonly #ids = new Uint16Array(COMMAND_COUNT);
  #idCount = 0;
  #steps: (() => void)[] = [];
  #bytes = 0;

  constructor(server: ServerContext) {
    this.#server = server;
  }

  clear(): void {
    while (this.#idCount > 0) this.#calls[this.#ids[--this.#idCount]!] = 0;
    if (this.#bytes > 0) this.#steps = [];
    this.#bytes = 0;
  }

  count({ id }: CommandSpec): void {
    if (this.#calls[id]!++ === 0) this.#ids[this.#idCount++] = id;
  }

  countError({ id }: CommandSpec, kind: "failed" | "rejected"): void {
    this.#add(0, () => this.#server.statistics[kind][id]!++);
  }

  show(request: Request, address: string, database: number): void {
    if (this.#bytes > LINES_BYTES_MAX) return;
    const line = monitorLine({ address, database }, request, this.#server.store.nowMs);
    this.#add(line.length, () => sendToMonitors(this.#server, line));
  }

  log(level: number, script: string, text: string): void {
    this.#add(text.length, () =>
      this.#server.logger[LOG_LEVELS[level]!]({ script, text }, "a script logs"),
    );
  }

  /** Called at the end of the run. `isAlone`: the unit ends with the script. */
  settle(isAlone: boolean): void {
    const { broker } = this.#server;
    for (let i = 0; i < this.#idCount; i++) {
      const id = this.#ids[i]!;
      if (isAlone) this.#addCalls(id, this.#calls[id]!);
      else broker.stage(this.#addCalls.bind(this, id, this.#calls[id]!));
    }
    if (this.#bytes > 0) for (const step of this.#steps) broker.stage(step);
  }

  #addCalls(id: number, calls: number): void {
    this.#server.statistics.calls[id]! += calls;
    this.#server.statistics.commands += calls;
  }

  #add(bytes: number, step: () => void): void {
    if (this.#bytes > LINES_BYTES_MAX) return;
    this.#bytes += bytes + LINE_BYTES;
    this.#steps.push(step);
  }
}
