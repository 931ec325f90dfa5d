/** Bloom filters at their limits: full ones, those with very many hashes, and long keys. */
import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import { BloomOptions, BloomShape, emptyLayer } from "../../../src/base/record/bloom-shape.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

let dkv: StartingNode;
let client: RawConnection;
const ask = (line: string, ...more: string[]) => askValue(client, ...line.split(" "), ...more);
const items = (count: number) => Array.from({ length: count }, (_, at) => `item ${at}`);

function loadShape(hashes: number) {
  const shape = BloomShape.create(BloomOptions.SCALING, 2, 1);
  shape.add({ ...emptyLayer(10, 0.01), hashes });
  return ask("BF.LOADCHUNK k 1", Buffer.from(shape.encoded).toString("latin1"));
}

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({})).start();
});
beforeEach(async () => {
  client?.close();
  client = await RawConnection.open(dkv.port);
  await ask("FLUSHALL");
});
afterAll(async () => {
  client.close();
  await dkv.stop();
});

test("a divided BF.MADD that fills its filter does not run again whole", async () => {
  await ask("BF.RESERVE k 0.0001 100 NONSCALING");
  using adds = spyOn(dkv.server.context.store.filter, "add");
  await ask("MULTI");
  await ask("BF.MADD k", ...items(1100));
  await ask("BF.CARD k");
  const added = [...Array(100).fill(1), "-ERR non scaling filter is full"];
  expect(await ask("EXEC")).toEqual([added, 100]);
  expect(adds).toHaveBeenCalledTimes(101);
});

test("BF.LOADCHUNK refuses more hashes than any error rate needs", async () => {
  expect(await loadShape(1101)).toBe("-ERR received bad data");
});

test.each(["COPY", "RENAME"])("%s gives no long key to a large, empty filter", async (name) => {
  await ask("BF.RESERVE k 0.01 9000000");
  expect(await ask(`${name} k`, "k".repeat(5000))).toStartWith("-ERR the key is too long");
  expect(await ask("KEYS *")).toEqual(["k"]);
});

test("a feed gets a whole reply for a divided BF.MADD that fills its filter", async () => {
  await ask("BF.RESERVE k 0.0001 2 NONSCALING");
  await ask("FEED OPEN source");
  expect(await ask("BF.MADD k", ...items(1100))).toEqual([1, 1, 0]);
  expect(await ask("FEED CLOSE source")).toBe(1);
});
