/** One server of the benchmark commands, with its samples of each row. A row that fails on it is not run there again. */

import { ToolError } from "../../src/tools/tool-error.ts";
import type { ServerProcess } from "../harness.ts";
import type { SizedData } from "./catalog.ts";
import type { CommandRow } from "./row.ts";
import { type RowClient, RowFailure } from "./row-client.ts";

const FIRST_REQUESTS = 16;
/** A pass that is shorter than this gets twice the requests. */
const PASS_MS_MIN = 12;
const SETTLE_DEADLINE_MS = 1000;
const QUIET_MS = 2;

export class MeasuredServer {
  readonly process: ServerProcess;
  /** Microseconds of CPU a request, in each round. */
  readonly samples = new Map<CommandRow, number[]>();
  readonly failures = new Map<CommandRow, string>();
  #client: RowClient;
  readonly #requests = new Map<CommandRow, number>();
  #loaded: SizedData | undefined;

  constructor(process: ServerProcess, client: RowClient) {
    this.process = process;
    this.#client = client;
  }

  /** Runs passes of a row for about `seconds`, and adds a sample. */
  async sample(data: SizedData, row: CommandRow, seconds: number): Promise<void> {
    if (this.failures.has(row)) return;
    try {
      if (this.#loaded !== data) await this.#client.load(data);
      this.#loaded = data;
      await this.process.settle(SETTLE_DEADLINE_MS, QUIET_MS);
      const micros = await this.#measure(row, seconds);
      await this.#client.checkData();
      this.samples.set(row, [...(this.samples.get(row) ?? []), micros]);
    } catch (error) {
      if (!(error instanceof RowFailure || error instanceof ToolError)) throw error;
      // A malformed or surplus reply ends its connection, or shifts the later replies.
      this.#client = await this.#client.reopen(this.process.port);
      for (const failed of this.#loaded === data ? [row] : data.rows) {
        this.failures.set(failed, error.message);
        this.samples.delete(failed);
      }
      // The pass has ended between its steps.
      this.#loaded = undefined;
    }
  }

  async #measure(row: CommandRow, seconds: number): Promise<number> {
    const endMs = performance.now() + seconds * 1000;
    let cpuSeconds = 0;
    let total = 0;
    do {
      const requests = Math.min(
        this.#requests.get(row) ?? FIRST_REQUESTS,
        this.#client.requestsMax(row),
      );
      const startMs = performance.now();
      cpuSeconds += await this.#client.pass(row, requests, () => this.#cpuSeconds());
      total += requests;
      if (performance.now() - startMs < PASS_MS_MIN) this.#requests.set(row, requests * 2);
    } while (performance.now() < endMs);
    return (cpuSeconds * 1e6) / total;
  }

  /** Linux adds the time of a running thread to the clock only at ticks, so the server has to fall asleep first. */
  async #cpuSeconds(): Promise<number> {
    await Bun.sleep(1);
    return this.process.cpuSeconds();
  }
}
