/** Loads a data set into one server and runs passes of its rows (row.ts). Every reply is checked. */
import { SystemClock } from "../../src/base/clock.ts";
import { errorOf, RespClient } from "../../src/tools/client/resp-client.ts";
import type { SizedData } from "./catalog.ts";
import { type CommandRow, times } from "./row.ts";
import { FIRST_PASS, RowStep } from "./step.ts";

/** Nil, 0, a negative number or an empty value, also as the first item of an array. */
const NO_WORK = /^(\*[1-9]\d*\r\n)*[$*:][-0]/;
const CHECKED_BYTES = 48;

/** A server has answered a row with an error, or has not done its work. */
export class RowFailure extends Error {
  override readonly name = "RowFailure";
}

/** Returns a counter of the server, such as its CPU time. */
type Meter = () => Promise<number>;

export class RowClient {
  readonly #connections: readonly RespClient[];
  readonly #pipeline: number;
  readonly #steps = new Map<string, RowStep>();
  #data!: SizedData;
  #loadedInvariant = "";
  #pass = FIRST_PASS;

  private constructor(connections: readonly RespClient[], pipeline: number) {
    this.#connections = connections;
    this.#pipeline = pipeline;
  }

  static async open(
    port: number,
    options: { connections: number; pipeline: number },
  ): Promise<RowClient> {
    const connect = () =>
      RespClient.open({ host: "127.0.0.1", port }, { clock: new SystemClock(), password: "" });
    return new RowClient(await Promise.all(times(options.connections, connect)), options.pipeline);
  }

  /** Replaces all data of the server. */
  async load(data: SizedData): Promise<void> {
    this.#data = data;
    this.#steps.clear();
    this.#pass = FIRST_PASS;
    for (const template of ["FLUSHALL", ...(data.once ?? [])]) await this.#run(template, 1);
    for (const template of data.each ?? []) await this.#run(template, data.size.keys);
    this.#loadedInvariant = await this.#invariant();
  }

  /** Returns the most requests that a pass of `row` may have. */
  requestsMax(row: CommandRow): number {
    return Math.min(row.requestsMax ?? Infinity, this.#data.size.requestsMax);
  }

  /** Runs one pass. Returns how far `meter` has advanced during the row's own command. */
  async pass(row: CommandRow, requests: number, meter: Meter): Promise<number> {
    this.#pass++;
    let replies: Buffer[] = [];
    for (const template of row.before ?? []) replies = await this.#run(template, requests, replies);
    const send = this.#prepare(row.template, requests, replies);
    const start = await meter();
    replies = await send();
    const used = (await meter()) - start;
    for (const reply of replies) {
      const text = reply.toString("latin1", 0, CHECKED_BYTES);
      if (!(row.reply?.test(text) ?? !NO_WORK.test(text)))
        throw new RowFailure(`the reply shows no work: ${JSON.stringify(text)}`);
    }
    for (const template of row.after ?? []) replies = await this.#run(template, requests, replies);
    return used;
  }

  /** Throws if the passes so far have changed the data for later rows. */
  async checkData(): Promise<void> {
    if ((await this.#invariant()) !== this.#loadedInvariant)
      throw new RowFailure(`the reply to ${this.#data.invariant} has changed`);
  }

  /** Closes this client, and returns one with new connections. */
  reopen(port: number): Promise<RowClient> {
    this.close();
    return RowClient.open(port, {
      connections: this.#connections.length,
      pipeline: this.#pipeline,
    });
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }

  async #invariant(): Promise<string> {
    const { invariant } = this.#data;
    return invariant === undefined ? "" : (await this.#run(invariant, 1)).join();
  }

  #run(template: string, requests: number, previous: readonly Buffer[] = []): Promise<Buffer[]> {
    return this.#prepare(template, requests, previous)();
  }

  /** Encodes a step. Returns a function that sends it, and returns the replies in the order of the requests. */
  #prepare(
    template: string,
    requests: number,
    previous: readonly Buffer[],
  ): () => Promise<Buffer[]> {
    const { size } = this.#data;
    const step = this.#steps.get(template) ?? new RowStep(template, size);
    this.#steps.set(template, step);
    const batches: { lane: number; bytes: Buffer; count: number; replies: Buffer[] }[] = [];
    for (let start = 0; start < requests;) {
      const key = start % size.keys;
      const end = Math.min(requests, start + this.#pipeline, start + size.keys - key);
      batches.push({
        // The requests for one key share a connection, so <n> arrives in ascending order.
        lane: (key / this.#pipeline) % this.#connections.length,
        bytes: step.encode(start, end, this.#pass, previous),
        count: (end - start) * step.commandCount,
        replies: [],
      });
      start = end;
    }
    const lanes = [...Map.groupBy(batches, ({ lane }) => this.#connections[lane]!)];
    return async () => {
      await Promise.all(
        lanes.map(async ([connection, own]) => {
          for (const batch of own)
            batch.replies = await connection.pipeline(batch.bytes, batch.count);
        }),
      );
      const replies = batches.flatMap((batch) => batch.replies);
      const failed = replies.find((reply) => errorOf(reply) !== undefined);
      if (failed !== undefined) throw new RowFailure(errorOf(failed));
      return replies;
    };
  }
}
