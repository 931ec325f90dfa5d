/** ioredis by Sentinel, as writers.ts runs it. */
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const [prefix, password, ...ports] = process.argv.slice(2);
const sentinels = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

const client = new Redis({ sentinels, name: "mymaster", sentinelPassword: password, db: 3 });
client.on("error", console.error);

console.log(`version ${createRequire(import.meta.url)("ioredis/package.json").version}`);
for (let number = 0; ; number++) {
  try {
    await client.incr(`${prefix}:${number}`);
    console.log(`answered ${number}`);
  } catch (error) {
    console.log(`failed ${number} ${error.message}`);
    await sleep(100);
  }
  await sleep(10);
}
