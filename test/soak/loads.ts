/**
 * The loads of the soak. Each keeps its data at one size, and reads back what was acknowledged.
 * An error reply leaves the outcome of a write open. A write may be sent twice, unless it goes through a gateway.
 */
import { randomBytes } from "node:crypto";
import type { Redis } from "ioredis";

const SESSION_SECONDS = 300;
/** An item is read back so many writes later: after any one fault, and long before it expires or is trimmed. */
const LAG = 3000;
/** A read may fail for so many seconds. */
const ATTEMPTS_MAX = 20;
const STREAM_LENGTH = 20_000;

/** Acknowledged data is missing or wrong. */
export class Loss extends Error {}

export interface Load {
  readonly name: string;
  readonly perSecond: number;
  operate(turn: number): Promise<void>;
  /** Checks the writes that are left. */
  finish?(): Promise<void>;
}

const text = (bytes: number) => randomBytes(bytes / 2).toString("hex");

/** `write` returns the function that checks it. */
function readingBack(
  name: string,
  perSecond: number,
  write: (turn: number) => Promise<() => Promise<boolean>>,
): Load {
  const checks: (() => Promise<boolean>)[] = [];
  const checkOldest = async () => {
    const check = checks.shift()!;
    for (let attempt = 1; ; attempt++) {
      const outcome = await check().catch((error: Error) => error);
      if (outcome === true) return;
      if (outcome === false || attempt === ATTEMPTS_MAX)
        throw new Loss(`${name}: ${outcome || "a write is missing"}`);
      await Bun.sleep(1000);
    }
  };
  return {
    name,
    perSecond,
    async operate(turn) {
      if (checks.push(await write(turn)) > LAG) await checkOldest();
    },
    async finish() {
      while (checks.length > 0) await checkOldest();
    },
  };
}

export const sessions = (client: Redis) =>
  readingBack("sessions", 200, async (turn) => {
    const [key, value] = [`session:${turn}`, text(1000)];
    await client.set(key, value, "EX", SESSION_SECONDS);
    return async () => (await client.getex(key, "EX", SESSION_SECONDS)) === value;
  });

export const cappedStream = (client: Redis) =>
  readingBack("stream", 100, async () => {
    const value = text(200);
    const id = (await client.xadd("events", "MAXLEN", "~", STREAM_LENGTH, "*", "text", value))!;
    return async () => (await client.xrange("events", id, id))[0]?.[1][1] === value;
  });

export async function search(client: Redis): Promise<Load> {
  await client.call("FT.CREATE", "notes PREFIX 1 note: SCHEMA title TEXT turn NUMERIC".split(" "));
  return readingBack("search", 40, async (turn) => {
    const [key, word] = [`note:${turn}`, `w${text(12)}`];
    await client
      .multi()
      .hset(key, { title: `note ${word}`, turn })
      .expire(key, SESSION_SECONDS)
      .exec()
      .then(throwFirstError);
    const query = `${word} @turn:[${turn} ${turn}]`;
    return async () =>
      `${await client.call("FT.SEARCH", "notes", query, "NOCONTENT")}` === `1,${key}`;
  });
}

function throwFirstError(replies: [Error | null, unknown][] | null): void {
  for (const [error] of replies!) if (error !== null) throw error;
}

/** Sets a bit in each turn, which stays to the end. */
export function ledger(client: Redis) {
  const acknowledged: number[] = [];
  return {
    name: "ledger",
    perSecond: 50,
    async operate(turn: number) {
      await client.setbit("ledger", turn, 1);
      acknowledged.push(turn);
    },
    async countLost(server: Redis) {
      const bits = (await server.getBuffer("ledger")) ?? [];
      return acknowledged.filter((turn) => ((bits[turn >> 3] ?? 0) & (0x80 >> (turn & 7))) === 0)
        .length;
    },
  };
}

/** For a gateway: each increment counts once, and gets its own reply. */
export function counter(client: Redis): Load {
  let count = 0;
  return {
    name: "counter",
    perSecond: 50,
    async operate() {
      const [reply, expected] = [await client.incr("counter"), count + 1];
      count = reply;
      if (reply !== expected) throw new Loss(`counter: ${reply} in place of ${expected}`);
    },
  };
}

export function jobs(load: NodeJS.Require, port: number) {
  const { Queue, Worker } = load("bullmq");
  const connection = { host: "127.0.0.1", port };
  const notRun = new Set<number>();
  const queue = new Queue("mail", { connection });
  const run = async ({ data }: { data: { turn: number } }) => notRun.delete(data.turn);
  const worker = new Worker("mail", run, { connection, concurrency: 10 });
  // Both connect again by themselves.
  for (const each of [queue, worker]) each.on("error", () => undefined);
  return {
    name: "BullMQ",
    perSecond: 20,
    notRun,
    async operate(turn: number) {
      notRun.add(turn);
      try {
        await queue.add("send", { turn, text: text(2000) }, { removeOnComplete: 1000 });
      } catch (error) {
        notRun.delete(turn);
        throw error;
      }
    },
  };
}
