import { afterAll, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { seededRandom } from "../lsm/table-support.ts";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";

const random = seededRandom(1);
const line = () => ({
  article: random(99_999),
  quantity: random(9),
  currency: "EUR",
  unit_price: random(9999),
});
/** Half of the bytes are in values of several chunks. */
const ORDERS = Array.from({ length: 6000 }, (_, at) =>
  JSON.stringify(Array.from({ length: at % 100 === 0 ? 3000 : 30 }, line)),
);
const BYTES = ORDERS.reduce((sum, { length }) => sum + length, 0);

let dkv: ManagedDkv;
afterAll(() => dkv?.dispose());

test("JSON shrinks by default, and each change of the setting reaches the tables", async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "192mb"]);
  const client = new Redis(dkv.port);
  await client.sadd("small", "a");
  await client.rpush("large", ...ORDERS.slice(1, 20));
  await Promise.all(ORDERS.map((order, at) => client.set(`order:${at}`, order)));
  for (const [setting, shareMin, shareMax] of [
    [undefined, 0.23, 0.4],
    ["none", 1, 1.1],
    ["zstd", 0.05, 0.23],
    ["lz4", 0.23, 0.4],
  ] as const) {
    if (setting !== undefined) await client.config("SET", "engine-compression", setting);
    await until(`the data has the size for ${setting ?? "the default"}`, async () => {
      const share = Number(/\bdata_bytes:(\d+)/.exec(await client.info("dkv"))![1]) / BYTES;
      return share > shareMin && share < shareMax;
    });
    expect(await Promise.all(ORDERS.map((_, at) => client.get(`order:${at}`)))).toEqual(ORDERS);
    for (const [type, key] of [
      ["set", "small"],
      ["list", "large"],
    ] as const)
      expect((await client.scanStream({ type, count: 1000 }).toArray()).flat()).toEqual([key]);
  }
  client.disconnect();
  expect(await dkv.terminate()).toBe(0);
  expect(await runDkv(["check", dkv.directory])).toMatchObject({ exitCode: 0 });
}, 240_000);
