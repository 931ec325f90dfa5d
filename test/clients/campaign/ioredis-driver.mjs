/** Makes the calls of drivers.ts with ioredis, at one address. It has no timeout by default, so no setting differs. */
import { createInterface } from "node:readline";
import { Redis } from "ioredis";

let redis;

async function incrementAll(batch, keys) {
  for (const key of keys) batch.incr(key);
  return (await batch.exec()).map(([error, value]) => {
    if (error !== null) throw error;
    return value;
  });
}

const VERBS = {
  open(words) {
    redis = new Redis(Number(words[3]), "127.0.0.1").on("error", () => undefined);
    return [];
  },
  increment: async ([key]) => [await redis.incr(key)],
  get: async ([key]) => [`${await redis.get(key)}`],
  pipeline: (keys) => incrementAll(redis.pipeline(), keys),
  transaction: (keys) => incrementAll(redis.multi(), keys),
  scan: async ([match]) => (await redis.scanStream({ match, count: 1000 }).toArray()).flat(),
};

createInterface(process.stdin)
  .on("line", async (line) => {
    const [number, , verb, ...words] = line.split(" ");
    try {
      console.log(number, "ok", (await VERBS[verb](words)).join(" "));
    } catch (error) {
      console.log(number, "error", error.message);
    }
  })
  .on("close", () => process.exit(0));
