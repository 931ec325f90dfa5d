/** A server with one vector index, as the benchmark uses it. */
import { SystemClock } from "../../src/base/clock.ts";
import { listOf, mapOf } from "../../src/tools/client/reply-value.ts";
import { RespClient } from "../../src/tools/client/resp-client.ts";
import { command, encodeCommand, pipeline } from "../client.ts";
import type { ServerProcess } from "../harness.ts";
import { DIMENSIONS, type Embeddings, NEIGHBOURS } from "./embeddings.ts";

const PREFIX = "d:";
const PROBE_INTERVAL_MS = 5;
/** Sweeps and merges have ended once the server logs nothing in REST_MS, and uses less CPU than this. The probes alone may take a tenth of a core. */
const REST_CPU_SECONDS = 0.15;
const REST_MS = 500;

/** Filters by the tag of their documents. */
export const FILTERS = {
  half: (document: number) => document % 2 === 0,
  hundredth: (document: number) => document % 100 === 0,
} as const;

const tagsOf = (document: number): string =>
  Object.entries(FILTERS)
    .flatMap(([tag, has]) => (has(document) ? [tag] : []))
    .join();

export class VectorServer {
  readonly process: ServerProcess;

  constructor(process: ServerProcess) {
    this.process = process;
  }

  /** Resolves when the existing documents are indexed. */
  async createIndex(algorithm: "FLAT" | "HNSW"): Promise<void> {
    const schema = `t TAG v VECTOR ${algorithm} 6 TYPE FLOAT32 DIM ${DIMENSIONS} DISTANCE_METRIC COSINE`;
    await command(
      this.process.port,
      ...`FT.CREATE i PREFIX 1 ${PREFIX} SCHEMA ${schema}`.split(" "),
    );
    const client = await this.#connect();
    while (Number(mapOf(listOf(await client.request(["FT.INFO", "i"]))).get("indexing")) !== 0)
      await Bun.sleep(100);
    client.close();
  }

  write(documents: readonly number[], embeddings: Embeddings): Promise<void> {
    return pipeline(this.process.port, documents.length, (index) => {
      const document = documents[index]!;
      return encodeCommand([
        "HSET",
        PREFIX + document,
        "t",
        tagsOf(document),
        "v",
        embeddings.vectorOf(document),
      ]);
    });
  }

  delete(documents: readonly number[]): Promise<void> {
    return pipeline(this.process.port, documents.length, (index) =>
      encodeCommand(["DEL", PREFIX + documents[index]]),
    );
  }

  /** Sends one query at a time. Returns the documents that each has found. */
  async search(queries: readonly Buffer[], filter: string): Promise<number[][]> {
    const client = await this.#connect();
    const start = [
      "FT.SEARCH",
      "i",
      `${filter}=>[KNN ${NEIGHBOURS} @v $q]`,
      "NOCONTENT",
      "DIALECT",
      "2",
    ];
    const found = [];
    for (const query of queries) {
      const [, ...keys] = listOf(await client.request([...start, "PARAMS", "2", "q", query]));
      found.push(keys.map((key) => Number(String(key).slice(PREFIX.length))));
    }
    client.close();
    return found;
  }

  /** Resolves when sweeps and merges have ended. */
  async rest(): Promise<void> {
    const { process } = this;
    for (let isBusy = true; isBusy;) {
      const logBytes = await process.logBytes();
      const seconds = process.cpuSeconds();
      await Bun.sleep(REST_MS);
      isBusy =
        process.cpuSeconds() - seconds > REST_CPU_SECONDS || (await process.logBytes()) > logBytes;
    }
  }

  /** Returns the server's CPU for each of the `count` operations of `work`. */
  async microsOf(count: number, work: () => Promise<unknown>): Promise<number> {
    const before = this.process.cpuSeconds();
    await work();
    return ((this.process.cpuSeconds() - before) * 1e6) / count;
  }

  /** Returns the 99th percentile of another client's GET during `work`, in ms. */
  async probe(work: () => Promise<unknown>): Promise<number> {
    const client = await this.#connect();
    await client.request(["SET", "probe", "value"]);
    const waits: number[] = [];
    let isWorking = true;
    const probing = async (): Promise<void> => {
      while (isWorking) {
        const sentMs = performance.now();
        await client.request(["GET", "probe"]);
        waits.push(performance.now() - sentMs);
        await Bun.sleep(PROBE_INTERVAL_MS);
      }
    };
    await Promise.all([probing(), work().finally(() => (isWorking = false))]);
    client.close();
    return waits.sort((a, b) => a - b)[Math.floor(0.99 * waits.length)]!;
  }

  #connect(): Promise<RespClient> {
    return RespClient.open(
      { host: "127.0.0.1", port: this.process.port },
      { clock: new SystemClock(), password: "" },
    );
  }
}
