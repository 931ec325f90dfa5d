/**
 * What one run of a script adds to statistics, to the log and to MONITOR. A run may be taken back, so all of it waits for the end.
 *
 * Hot: count.
 */
import type { Request } from "../../resp/request.ts";
import { monitorLine, sendToMonitors } from "../clients/monitor.ts";
import type { ServerContext } from "../handler.ts";
import { COMMAND_COUNT, type CommandSpec } from "../table/command-table.ts";

/** Lines for the log and for monitors beyond this are dropped. */
const LINES_BYTES_MAX = 1 << 20;
const LINE_BYTES = 64;
/** The beginning of an error that is kept. It has the code. */
const ERROR_BYTES = 40;
const LOG_LEVELS = ["debug", "debug", "info", "warn"] as const;

export class CallAccount {
  readonly #server: ServerContext;
  /** By command id, and the ids whose count is not 0. */
  readonly #calls = new Float64Array(COMMAND_COUNT);
  readonly #ids = new Uint16Array(COMMAND_COUNT);
  #idCount = 0;
  #steps: (() => void)[] = [];
  #bytes = 0;
  #lastError: { readonly error: string; isReplied: boolean } | undefined = undefined;

  constructor(server: ServerContext) {
    this.#server = server;
  }

  clear(): void {
    while (this.#idCount > 0) this.#calls[this.#ids[--this.#idCount]!] = 0;
    if (this.#bytes > 0) this.#steps = [];
    this.#bytes = 0;
    this.#lastError = undefined;
  }

  count({ id }: CommandSpec): void {
    if (this.#calls[id]!++ === 0) this.#ids[this.#idCount++] = id;
  }

  /** `spec` is undefined for an unknown command. */
  countError(spec: CommandSpec | undefined, kind: "failed" | "rejected", error: string): void {
    const { statistics } = this.#server;
    const counted = { error: error.slice(0, ERROR_BYTES), isReplied: false };
    this.#lastError = counted;
    this.#add(ERROR_BYTES, () => {
      if (spec !== undefined) statistics[kind][spec.id]!++;
      if (!counted.isReplied) statistics.countError(counted.error);
    });
  }

  /** Called with the script's reply if that is an error. The dispatcher counts it, so the call that it came from does not. */
  noteReplied(error: string): void {
    const last = this.#lastError;
    if (last !== undefined && error.startsWith(last.error)) last.isReplied = true;
  }

  show(request: Request, address: string, database: number): void {
    if (this.#bytes > LINES_BYTES_MAX) return;
    const { nowMs, pipeline } = this.#server.store;
    const line = monitorLine({ address, database }, request, pipeline.time.timestampAt(nowMs));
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
