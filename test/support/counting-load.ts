/** A load for upgrades: ioredis at its defaults increments a counter at the nodes that a function names, one after the other. */
import { Redis } from "ioredis";

const PAUSE_MS = 10;
const CALLS_PER_CONNECTION = 20;

export interface CountedLoad {
  readonly answered: number;
  /** Errors, and replies that were not the next number. */
  readonly failures: readonly string[];
}

/** Counts while `work` runs. `urls` returns the nodes that are in service now, as a balancer would. */
export async function countDuring(
  urls: () => readonly string[],
  work: () => Promise<unknown>,
): Promise<CountedLoad> {
  const key = `counter:${crypto.randomUUID()}`;
  const failures: string[] = [];
  let answered = 0;
  let last = 0;
  let isOver = false;
  const count = async (url: string) => {
    const client = new Redis(url).on("error", () => undefined);
    for (let left = CALLS_PER_CONNECTION; left > 0 && urls().includes(url); left--) {
      const reply = await client.incr(key).catch(String);
      if (reply === last + 1) answered++;
      else failures.push(`after ${last}: ${reply}`);
      if (typeof reply === "number") last = reply;
      await Bun.sleep(PAUSE_MS);
    }
    client.disconnect();
  };
  const counting = (async () => {
    for (let turn = 0; !isOver; turn++) await count(urls()[turn % urls().length]!);
  })();
  try {
    await work();
  } finally {
    isOver = true;
    await counting;
  }
  return { answered, failures };
}
