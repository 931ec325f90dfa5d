/** The loads on streams. redis-benchmark makes those with fixed commands; consumers and followers need the IDs of their replies. */
import { command } from "../client.ts";
import { requireProgram } from "../harness.ts";
import { type LoadResult, runRedisBenchmark } from "../load/redis-benchmark.ts";

export const KEY = "stream";
export const GROUP = "workers";
export const READERS = 10;
/** No field or value begins with a digit, so IDs are told by that. */
export const FIELDS = ["event", "completed", "job", "job:000000012345"];
const FILL_PIPELINE = 64;

export interface StreamLoad {
  readonly port: number;
  readonly connections: number;
  readonly pipeline: number;
  readonly requests: number;
}

const encode = (...words: string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;

/** Returns a fast encoder of a command whose last argument varies. */
function endingWithId(...words: string[]): (id: string) => string {
  const head = encode(...words, "").slice(0, -"$0\r\n\r\n".length);
  return (id) => `${head}$${id.length}\r\n${id}\r\n`;
}

/** A connection that sends a batch of commands and returns the IDs in their replies. */
class IdConnection {
  #socket!: Bun.Socket;
  #rest = "";
  #missingValues = 0;
  #ids: string[] = [];
  #batch = Promise.withResolvers<string[]>();
  readonly latenciesMs: number[] = [];

  async open(port: number): Promise<this> {
    this.#socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data: (_, chunk) => this.#scan(this.#rest + chunk.toString("latin1")),
        close: () => this.#fail("the server closed the connection"),
      },
    });
    return this;
  }

  async ask(requests: string, count: number): Promise<string[]> {
    const startMs = performance.now();
    this.#missingValues = count;
    this.#ids = [];
    this.#batch = Promise.withResolvers();
    if (this.#socket.write(requests) < requests.length)
      this.#fail("the pipeline is too deep for one write");
    const ids = await this.#batch.promise;
    this.latenciesMs.push(performance.now() - startMs);
    return ids;
  }

  close(): void {
    this.#socket.end();
  }

  #fail(reason: string): void {
    if (this.#missingValues > 0) this.#batch.reject(new Error(reason));
  }

  #scan(text: string): void {
    let at = 0;
    for (let end = text.indexOf("\n"); end >= 0; end = text.indexOf("\n", at)) {
      const first = text[at]!;
      if (first === "*") this.#missingValues += Math.max(0, Number(text.slice(at + 1, end - 1)));
      else if (first === "-" || text.startsWith(":0", at))
        this.#fail(`unexpected reply ${text.slice(at, end)}`);
      else if (first >= "0" && first <= "9") this.#ids.push(text.slice(at, end - 1));
      if (first !== "$") this.#missingValues--;
      at = end + 1;
    }
    this.#rest = text.slice(at);
    if (this.#missingValues === 0) this.#batch.resolve(this.#ids);
  }
}

async function timed(
  load: StreamLoad,
  work: (connection: IdConnection, index: number) => Promise<void>,
): Promise<LoadResult> {
  const all = await Promise.all(
    Array.from({ length: load.connections }, () => new IdConnection().open(load.port)),
  );
  const startMs = performance.now();
  await Promise.all(all.map(work));
  const seconds = (performance.now() - startMs) / 1000;
  for (const connection of all) connection.close();
  const latencies = Float64Array.from(all.flatMap((each) => each.latenciesMs)).sort();
  const at = (share: number) => latencies[Math.floor(share * latencies.length)]!;
  return { operations: load.requests, seconds, p50Ms: at(0.5), p99Ms: at(0.99) };
}

/** Repeats a command, in which __rand_int__ is a number below `keyspace`. */
export function repeat(
  load: StreamLoad,
  test: readonly string[],
  keyspace = 1,
): Promise<LoadResult> {
  const executable = requireProgram("redis-benchmark", "redis-tools");
  return runRedisBenchmark({ ...load, executable, test, keyspace, valueBytes: 1, threads: 1 });
}

/** Appends at least `count` entries. Their IDs count from 1-0 on. */
export function fill(port: number, count: number): Promise<LoadResult> {
  const load = {
    port,
    connections: READERS,
    pipeline: FILL_PIPELINE,
    requests: count + READERS * FILL_PIPELINE,
  };
  return repeat(load, ["XADD", KEY, "1-*", ...FIELDS]);
}

/** Ten readers ask for the last ten entries. REQUIRES: fill() has made the stream. */
export async function readTail(load: StreamLoad): Promise<LoadResult> {
  const after = Number(await command(load.port, "XLEN", KEY)) - 11;
  return await repeat({ ...load, connections: READERS }, ["XREAD", "STREAMS", KEY, `1-${after}`]);
}

/** An operation is one entry, which a consumer reads by one command and acknowledges by another. */
export function consume(load: StreamLoad): Promise<LoadResult> {
  const acknowledge = endingWithId("XACK", KEY, GROUP);
  let left = load.requests;
  return timed(load, async (connection, index) => {
    const read = encode(
      "XREADGROUP",
      "GROUP",
      GROUP,
      `worker-${index}`,
      "COUNT",
      "1",
      "STREAMS",
      KEY,
      ">",
    );
    while (left > 0) {
      const count = Math.min(left, load.pipeline);
      left -= count;
      const ids = await connection.ask(read.repeat(count), count);
      if (ids.length !== count) throw new Error("the group has run out of entries");
      await connection.ask(ids.map(acknowledge).join(""), count);
    }
  });
}

/** An operation is one entry, which a producer adds and one of many waiting consumers gets. REQUIRES: the group has no entries. */
export function dispatch(load: StreamLoad): Promise<LoadResult> {
  const add = encode("XADD", KEY, "*", ...FIELDS);
  const acknowledge = endingWithId("XACK", KEY, GROUP);
  let unread = load.requests;
  return timed({ ...load, connections: load.connections + 1 }, async (connection, index) => {
    if (index === 0) {
      for (let left = load.requests; left > 0; left -= load.pipeline)
        await connection.ask(add.repeat(load.pipeline), load.pipeline);
      return;
    }
    const read = encode(
      ...`XREADGROUP GROUP ${GROUP} worker-${index} BLOCK 0 COUNT 1 STREAMS ${KEY} >`.split(" "),
    );
    while (unread-- > 0) await connection.ask(acknowledge((await connection.ask(read, 1))[0]!), 1);
  });
}

/** An operation is one entry, which a producer adds and ten waiting readers get. REQUIRES: the stream is empty. */
export function follow(load: StreamLoad): Promise<LoadResult> {
  const add = encode("XADD", KEY, "*", ...FIELDS);
  const read = endingWithId("XREAD", "BLOCK", "0", "STREAMS", KEY);
  return timed({ ...load, connections: READERS + 1 }, async (connection, index) => {
    for (let left = load.requests, last = "0"; left > 0;) {
      const count = Math.min(left, load.pipeline);
      const ids = await (index === READERS
        ? connection.ask(add.repeat(count), count)
        : connection.ask(read(last), 1));
      left -= ids.length;
      last = ids.at(-1)!;
    }
  });
}
