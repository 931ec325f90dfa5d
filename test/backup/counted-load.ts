/**
 * A load whose state at any moment can be checked without a copy. Each family of keys takes numbered steps, one after the other, and
 * a step is one script that writes all types. So the family's counter says what its other keys have to be.
 */
import { expect } from "bun:test";
import { askAll, until } from "../support/dkv-cluster.ts";

const LONG_EVERY = 16;
const LONG_BYTES = 20_000;
const FIELD_BYTES = 100;
const REST_MS = 300;
/** The log's clock is read once a turn, and rounded. */
const CLOCK_MS = 5;
/** A step that is sent again does nothing. */
const STEP = `local step = tonumber(ARGV[1])
  if tonumber(redis.call('GET', KEYS[1]) or 0) ~= step - 1 then return step end
  redis.call('RPUSH', KEYS[2], step)
  redis.call('HSET', KEYS[3], step, string.rep('h', ${FIELD_BYTES}))
  redis.call('SADD', KEYS[4], step)
  redis.call('ZADD', KEYS[5], step, step)
  redis.call('XADD', KEYS[6], step .. '-1', 'step', step)
  if step % ${LONG_EVERY} == 1 then redis.call('APPEND', KEYS[7], string.rep('l', ${LONG_BYTES})) end
  return redis.call('INCR', KEYS[1])`;
const STATE = `local n = tonumber(redis.call('GET', KEYS[1]) or 0)
  local function sum(items) local all = 0 for _, item in ipairs(items) do all = all + item end return all end
  return {n, sum(redis.call('LRANGE', KEYS[2], 0, -1)), sum(redis.call('HKEYS', KEYS[3])), sum(redis.call('SMEMBERS', KEYS[4])),
    sum(redis.call('ZRANGE', KEYS[5], 0, -1)), #redis.call('XRANGE', KEYS[6], '-', '+'), #(redis.call('GET', KEYS[7]) or '')}`;
const NAMES = ["count", "list", "hash", "set", "zset", "stream", "long"];

export const KEYS_PER_FAMILY = NAMES.length;

function script(text: string, family: number, ...words: string[]): string[] {
  return [
    "EVAL",
    text,
    `${NAMES.length}`,
    ...NAMES.map((name) => `{family ${family}}${name}`),
    ...words,
  ];
}

export class CountedLoad {
  /** By family and step: when it was first sent, and when it was answered. */
  readonly #steps: { sentMs: number; answeredMs: number }[][];
  #running: Promise<void> | undefined = undefined;
  #isStopping = false;

  constructor(families: number) {
    this.#steps = Array.from({ length: families }, () => []);
  }

  /** Takes one step in each family, and repeats it until it is answered. */
  async round(port: number): Promise<void> {
    const sentMs = Date.now();
    let open = [...this.#steps.keys()];
    let replies: unknown[] = [];
    const isDone = async (): Promise<boolean> => {
      const nextOf = (family: number) => this.#steps[family]!.length + 1;
      replies = await askAll(
        port,
        open.map((family) => script(STEP, family, `${nextOf(family)}`)),
      );
      const done = open.filter((family, at) => replies[at] === nextOf(family));
      for (const family of done) this.#steps[family]!.push({ sentMs, answeredMs: Date.now() });
      open = open.filter((family) => !done.includes(family));
      return open.length === 0;
    };
    await until("each family has taken a step", isDone, () => replies.join());
  }

  start(port: number): void {
    this.#isStopping = false;
    this.#running = (async () => {
      for (; !this.#isStopping; await Bun.sleep(REST_MS)) await this.round(port);
    })();
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  /** Fails unless each family is whole, has the steps that were answered by `fromMs`, and none that was sent after `untilMs`. */
  async expectState(port: number, fromMs = Infinity, untilMs = fromMs): Promise<void> {
    const states = await askAll(
      port,
      this.#steps.map((_, family) => script(STATE, family)),
    );
    for (const [family, steps] of this.#steps.entries()) {
      const count = (states[family] as number[])[0]!;
      const sum = (count * (count + 1)) / 2;
      expect(states[family]).toEqual([
        count,
        sum,
        sum,
        sum,
        sum,
        count,
        Math.ceil(count / LONG_EVERY) * LONG_BYTES,
      ]);
      const least = steps.filter(({ answeredMs }) => answeredMs + CLOCK_MS <= fromMs).length;
      const most = steps.filter(({ sentMs }) => sentMs - CLOCK_MS <= untilMs).length;
      expect(count).toBeWithin(least, most + 1);
    }
  }
}
