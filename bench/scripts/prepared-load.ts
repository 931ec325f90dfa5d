/**
 * Load from requests that were encoded beforehand. redis-benchmark cannot send binary arguments, or each job's id exactly once.
 * An error or a negative integer, by which scripts report failure, ends the run.
 */
import { SetupError } from "../harness.ts";
import type { LoadResult } from "../load/redis-benchmark.ts";

const [LF, DOLLAR, ASTERISK, MINUS, COLON] = Buffer.from("\n$*-:");

/** Whether `bytes` holds `count` whole replies in RESP2. */
function hasReplies(bytes: Buffer, count: number): boolean {
  let at = 0;
  for (let missing = count; missing > 0; missing--) {
    const marker = bytes[at++];
    const isNegative = bytes[at] === MINUS;
    if (marker === MINUS || (marker === COLON && isNegative))
      throw new SetupError(`a script has failed: ${bytes.toString("latin1", at, at + 200)}`);
    let size = 0;
    for (; at < bytes.length && bytes[at + 1] !== LF; at++) size = size * 10 + (bytes[at]! & 15);
    at += 2;
    if (marker === DOLLAR && !isNegative) at += size + 2;
    if (marker === ASTERISK && !isNegative) missing += size;
    if (at > bytes.length) return false;
  }
  return true;
}

function sendBatches(
  port: number,
  batches: readonly Buffer[],
  depth: number,
  latencies: number[],
): Promise<void> {
  return new Promise((resolve, reject) => {
    let next = 0;
    let sentMs = 0;
    let written = 0;
    let received: Buffer | undefined;
    const drain = (socket: Bun.Socket) => {
      if (written < (batches[next]?.length ?? 0))
        written += Math.max(0, socket.write(batches[next]!.subarray(written)));
    };
    const open = (socket: Bun.Socket) => {
      sentMs = performance.now();
      written = 0;
      received = undefined;
      drain(socket);
    };
    const data = (socket: Bun.Socket, chunk: Buffer) => {
      received = received === undefined ? chunk : Buffer.concat([received, chunk]);
      if (!hasReplies(received, depth)) return;
      latencies.push(performance.now() - sentMs);
      if (++next < batches.length) open(socket);
      else socket.end();
    };
    const close = () =>
      next === batches.length
        ? resolve()
        : reject(new SetupError("the server has closed a connection"));
    Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: { open, drain, data, close, error: (_, error) => reject(error) },
    }).catch(reject);
  });
}

/** Each connection sends its batches of `depth` requests, one after the replies to the other. */
export async function runPrepared(
  port: number,
  connections: readonly (readonly Buffer[])[],
  depth: number,
): Promise<LoadResult> {
  const latencies: number[] = [];
  const startMs = performance.now();
  await Promise.all(connections.map((batches) => sendBatches(port, batches, depth, latencies)));
  const seconds = (performance.now() - startMs) / 1000;
  latencies.sort((left, right) => left - right);
  return {
    operations: latencies.length * depth,
    seconds,
    p50Ms: latencies[latencies.length >> 1]!,
    p99Ms: latencies[Math.floor(latencies.length * 0.99)]!,
  };
}
