/**
 * The load of `bench`: so many connections, each with so many commands on its way, keys at random. Each command goes to
 * the node that owns its slot, so nothing is forwarded.
 */
import { createHistogram, type RecordableHistogram } from "node:perf_hooks";
import { encodeCommand } from "../../resp/request-encoder.ts";
import { errorOf, type RespClient } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import type { BenchKeyKind, BenchKeys } from "./bench-keys.ts";

export interface LoadOptions {
  readonly requests: number;
  readonly clients: number;
  readonly pipeline: number;
  readonly keys: BenchKeys;
  readonly valueBytes: number;
  /** Ends the load early. */
  readonly signal: AbortSignal;
}

export interface Workload {
  readonly name: string;
  readonly kind: BenchKeyKind;
  /** Whether it makes keys. The others need keys that are there. */
  readonly makesKeys: boolean;
  /** The words of one command; the key comes second. */
  words(key: string, value: Buffer): readonly (string | Buffer)[];
}

export const SET: Workload = {
  name: "set",
  kind: "key",
  makesKeys: true,
  words: (key, value) => ["SET", key, value],
};

export const WORKLOADS: readonly Workload[] = [
  SET,
  { name: "get", kind: "key", makesKeys: false, words: (key) => ["GET", key] },
  { name: "incr", kind: "counter", makesKeys: true, words: (key) => ["INCR", key] },
  { ...SET, name: "setex", words: (key, value) => ["SET", key, value, "EX", "3600"] },
  { name: "del", kind: "key", makesKeys: false, words: (key) => ["DEL", key] },
];

const DELETED_AT_ONCE = 1000;

export interface LoadResult {
  readonly name: string;
  readonly requests: number;
  readonly errors: number;
  /** The first error, to say what they are. */
  readonly firstError: string;
  readonly seconds: number;
  /** Microseconds of whole pipelines. */
  readonly latency: RecordableHistogram;
}

/** Connections by the first slot that their node owns: whoever owns a slot is found by it. */
export interface SlotPlaces {
  /** The place of a key's owner among the nodes of a client. */
  nodeOf(key: Uint8Array): number;
}

interface Progress {
  left: number;
  errors: number;
  firstError: string;
}

/** One client has a connection to every writer. */
export async function runLoad(
  workload: Workload,
  clients: readonly (readonly RespClient[])[],
  route: SlotPlaces,
  options: LoadOptions,
  environment: ToolEnvironment,
): Promise<LoadResult> {
  const { clock } = environment;
  const latency = createHistogram();
  const progress: Progress = { left: options.requests, errors: 0, firstError: "" };
  const value = Buffer.alloc(options.valueBytes, "x");
  const startMs = clock.monotonicMs();
  const runOne = async (connections: readonly RespClient[]): Promise<void> => {
    while (progress.left > 0 && !options.signal.aborted) {
      const count = Math.min(options.pipeline, progress.left);
      progress.left -= count;
      const commands = Array.from({ length: count }, () =>
        workload.words(options.keys.draw(workload.kind, workload.makesKeys), value),
      );
      const batches = makeBatches(commands, connections, route);
      const startMicros = clock.monotonicMicros();
      await Promise.all(batches.map((batch) => send(batch, progress)));
      latency.record(Math.max(1, Math.round(clock.monotonicMicros() - startMicros)));
    }
  };
  // No write may be under way when the keys are deleted.
  for (const outcome of await Promise.allSettled(clients.map(runOne)))
    if (outcome.status === "rejected") throw outcome.reason;
  const seconds = (clock.monotonicMs() - startMs) / 1000;
  const { errors, firstError } = progress;
  return { name: workload.name, requests: options.requests, errors, firstError, seconds, latency };
}

interface Batch {
  readonly client: RespClient;
  readonly requests: Buffer[];
}

/** Deletes the keys that the loads have written. Returns the first error; empty if there was none. */
export async function deleteKeys(
  keys: BenchKeys,
  connections: readonly RespClient[],
  route: SlotPlaces,
): Promise<string> {
  const progress: Progress = { left: 0, errors: 0, firstError: "" };
  const commands = keys.written().map((key) => ["DEL", key]);
  for (let some = next(commands); some.length > 0; some = next(commands))
    await Promise.all(makeBatches(some, connections, route).map((batch) => send(batch, progress)));
  return progress.firstError;
}

/** Leaves the iterator open, which take() does not. */
function next<T>(items: Iterator<T>): T[] {
  return Array.from({ length: DELETED_AT_ONCE }, () => items.next().value).filter(Boolean);
}

function makeBatches(
  commands: readonly (readonly (string | Buffer)[])[],
  connections: readonly RespClient[],
  route: SlotPlaces,
): Batch[] {
  const batches: Batch[] = connections.map((client) => ({ client, requests: [] }));
  for (const words of commands)
    batches[route.nodeOf(Buffer.from(words[1]!))]!.requests.push(encodeCommand(words));
  return batches.filter(({ requests }) => requests.length > 0);
}

async function send({ client, requests }: Batch, progress: Progress): Promise<void> {
  for (const reply of await client.pipeline(Buffer.concat(requests), requests.length)) {
    const error = errorOf(reply);
    if (error === undefined) continue;
    progress.errors++;
    progress.firstError ||= error;
  }
}
