import { afterEach, expect, test } from "bun:test";
import { matchesGlob } from "../../../src/base/text/glob.ts";
import { seededRandom } from "../../lsm/table-support.ts";
import { keepFormat } from "../../support/earlier-format.ts";
import { numbered, TableStoreRig } from "../table-store-rig.ts";

const VALUE = Buffer.alloc(1000);
const ONE = Buffer.from("1");
const STARTS = ["k", "{a}", "x{a}", "{}{a}", "{b}{a}", "{a", "}{a}", "{*}", "\\", "l".repeat(200)];
const PATTERNS = String.raw`*1 k1 k1? k\1 {a}* {a}7 x{a}* *{a}* ?{a}* {}{a}* {b}{a}* {a* }{a}* {\*}* {*}* {[ab]}* \{a\}* \\1 *\\* l*2`;

let rig: TableStoreRig;
afterEach(() => rig.store.close());

test.each([
  ["crc32", 0],
  ["crc16", 0],
  ["crc16", 3],
] as const)(
  "patterns find their keys in memory and in tables of both formats (%s, database %d)",
  async (slotHash, database) => {
    rig = await new TableStoreRig().open({
      slotHash,
      tuning: { isMerging: false, forceAsync: database > 0 },
    });
    rig.database = database;
    const random = seededRandom(database);
    const names = STARTS.flatMap((start) => numbered(start, 30));
    const live = new Set<string>();
    const endFirstFormat = keepFormat(rig.parts.log);
    for (let round = 0; round < 4; round++) {
      if (round > 0) await rig.flush();
      if (round === 2) endFirstFormat();
      const written = names.filter(() => random(2) === 0);
      const deleted = names.filter(() => random(5) === 0);
      const make = () => (random(30) === 0 ? Buffer.alloc(50_000) : round === 0 ? ONE : VALUE);
      await rig.write(written, make, round % 2 === 0 ? 2e12 : 0);
      await rig.write(deleted, () => undefined);
      for (const name of written) live.add(name);
      for (const name of deleted) live.delete(name);
      for (const pattern of PATTERNS.split(" ")) {
        const found = (await rig.pages(pattern, 3 + random(50))).flat();
        expect(found.sort(), pattern).toEqual(
          [...live].filter((name) => matchesGlob(pattern, name)).sort(),
        );
      }
    }
  },
);

test("a search for names reads no values, and a tag or a literal reads only its place", async () => {
  rig = await new TableStoreRig().open({ segmentBytes: 32 << 20 });
  // One slot has many name blocks.
  await rig.write([...numbered("page:", 12_000), ...numbered("{all}:", 3000)], () => VALUE);
  await rig.write(numbered("{shop7}:flag:", 10), () => ONE);
  await rig.flush();
  for (const [pattern, keyCount, bytesMax] of [
    ["*:flag:*", 10, rig.parts.lsm.bytes / 20],
    ["{shop7}:*", 10, 10_000],
    ["{all}:5", 1, 10_000],
  ] as const) {
    await rig.open();
    const { cache } = rig.parts.lsm;
    const before = cache.slabs[0]!.end;
    expect((await rig.pages(pattern, 1000)).flat()).toHaveLength(keyCount);
    expect(cache.slabs[0]!.end - before, pattern).toBeWithin(1, bytesMax);
  }
});

test.each([
  ["many keys", numbered("k", 20_000), "*x"],
  ["an expensive pattern", numbered("a".repeat(2000), 10), `*${"a".repeat(200)}x`],
])("pages without a match end early for %s", async (_, names, pattern) => {
  rig = await new TableStoreRig().open();
  await rig.write(names, () => ONE);
  expect((await rig.pages(pattern, 1000)).length).toBeWithin(3, 12);
  await rig.flush();
  expect((await rig.pages(pattern, 1000)).length).toBeWithin(3, 12);
});

test("a page whose steps of matching end within a chain lists no key unmatched", async () => {
  rig = await new TableStoreRig().open();
  await rig.write(numbered(`{tag}${"a".repeat(2000)}`, 40), () => ONE);
  expect((await rig.pages(`*${"a".repeat(200)}x`, 1000)).flat().length).toBe(0);
});
