/**
 * Measures how long after its time a key is announced as expired. All keys have expiries, spread evenly over an hour, and no
 * client reads them. A key's name is its rank in that hour.
 */
import { RedisClient } from "bun";
import { command, pipeline } from "../client.ts";

/** Connections that load the keys. */
const LANES = 8;
const SPREAD_MS = 3_600_000;
/** A prime: keys are written in another order than they expire. */
const STRIDE = 15_485_863;
/** Keys that are not announced after this time count as missing. */
const PATIENCE_MS = 20_000;

export interface ExpiryDelays {
  readonly due: number;
  readonly missing: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** Loads `keys` keys, and follows those that expire within the next `seconds`. */
export async function measureExpiry(
  port: number,
  keys: number,
  seconds: number,
): Promise<ExpiryDelays> {
  const startMs = Date.now();
  const timeOf = (rank: number) => startMs + Math.ceil((rank * SPREAD_MS) / keys);
  const rankAt = (ms: number) => Math.ceil(((ms - startMs) * keys) / SPREAD_MS);
  const announcedMs = new Map<number, number>();
  const subscriber = new RedisClient(`redis://127.0.0.1:${port}`);
  await subscriber.subscribe("__keyevent@0__:expired", (key) => {
    announcedMs.set(Number(key), Date.now());
  });
  const load = (_: unknown, lane: number) =>
    pipeline(port, Math.ceil((keys - lane) / LANES), (index) => {
      const rank = ((index * LANES + lane) * STRIDE) % keys;
      const key = `$${`${rank}`.length}\r\n${rank}\r\n`;
      const time = `$4\r\nPXAT\r\n$13\r\n${timeOf(rank)}\r\n`;
      return Buffer.from(`*5\r\n$3\r\nSET\r\n${key}$5\r\nvalue\r\n${time}`, "latin1");
    });
  await Promise.all(Array.from({ length: LANES }, load));
  await command(port, "CONFIG", "SET", "notify-keyspace-events", "Ex");
  const first = rankAt(Date.now() + 1);
  const endMs = Date.now() + seconds * 1000;
  const ranks = Array.from({ length: rankAt(endMs) - first }, (_, index) => first + index);
  while (Date.now() < endMs + PATIENCE_MS && !ranks.every((rank) => announcedMs.has(rank)))
    await Bun.sleep(100);
  subscriber.close();
  const delays = ranks
    .map((rank) => (announcedMs.get(rank) ?? Number.POSITIVE_INFINITY) - timeOf(rank))
    .sort((a, b) => a - b);
  return {
    due: ranks.length,
    missing: ranks.filter((rank) => !announcedMs.has(rank)).length,
    p50Ms: delays[delays.length >> 1]!,
    p99Ms: delays[Math.floor(delays.length * 0.99)]!,
    maxMs: delays.at(-1)!,
  };
}
