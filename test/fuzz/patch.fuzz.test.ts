/**
 * Patches with any bytes. applyEntry() ends, throws nothing and stays within its buffer. A PATCH record is refused at the door, or
 * check and a start take it, and it costs no other key.
 * Runs: DKV_FUZZ_RUNS (default 8); a failure prints its seed.
 */
import { expect, spyOn, test } from "bun:test";
import { areEntries, guardOf, PAGE_ENTRY, PatchEntries } from "../../src/base/record/patch.ts";
import { CHUNK_BYTES, valueBytesAt, valueStartAt } from "../../src/base/record/record.ts";
import { Records } from "../../src/store/records/records.ts";
import { applyEntry } from "../../src/store/types/collections/apply-patch.ts";
import { Page, PageContent, writeString } from "../../src/store/types/collections/page.ts";
import { seededRandom } from "../lsm/table-support.ts";
import { checkOf, Disk, flushAll, has, inFrame, openOn, put } from "../store/door-support.ts";
import { MODELLED_TYPES } from "../store/types/collections/modelled-types.ts";

const RUNS = Number(process.env["DKV_FUZZ_RUNS"] ?? 8);
const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;
const ENTRIES = 2500;
const FENCE = Buffer.alloc(64, 0xa5);

type Random = (bound: number) => number;

/** Mostly small numbers, which are operations, indexes and sizes that fit. */
const likelyByte = (random: Random): number => random([3, 9, 9, 256][random(4)]!);

function randomBase(random: Random): Buffer {
  const bytes = Buffer.alloc(1024);
  const page = new Page();
  page.begin(random(2) === 0 ? PageContent.SET : PageContent.LIST, bytes, 0);
  for (let left = random(12); left > 0; left--)
    writeString(bytes, page.insert(0, 4, random(256) << 24), FENCE, 0, 3);
  page.seal();
  for (let left = random(3); left > 0; left--) bytes[random(page.length)] = likelyByte(random);
  return bytes.subarray(0, page.length + (random(4) === 0 ? random(24) - 12 : 0));
}

test(
  "applyEntry stays within its buffer, whatever the operations and the base are",
  () => {
    const memory = Buffer.concat([FENCE, Buffer.alloc(CHUNK_BYTES), FENCE]);
    const into = memory.subarray(FENCE.length, -FENCE.length);
    const entry = new PatchEntries();
    let applied = 0;
    for (let seed = SEED; seed < SEED + RUNS; seed++) {
      const random = seededRandom(seed);
      for (let i = 0; i < ENTRIES; i++) {
        const bytes = randomBase(random);
        entry.bytes = Buffer.from(Array.from({ length: random(12) }, () => likelyByte(random)));
        entry.end = entry.bytes.length;
        entry.guard = guardOf(bytes, 0, bytes.length) | (random(3) === 0 ? 0 : PAGE_ENTRY);
        const length = applyEntry(entry, { bytes, valueStart: 0, valueEnd: bytes.length }, into);
        const isLength = Number.isInteger(length) && length >= -1 && length <= CHUNK_BYTES;
        if (!isLength) throw new Error(`seed ${seed}: entry ${i} has the length ${length}`);
        if (length >= 0 && entry.end > 0) applied++;
      }
      const fences = [memory.subarray(0, FENCE.length), memory.subarray(-FENCE.length)];
      expect(fences, `seed ${seed}`).toEqual([FENCE, FENCE]);
    }
    expect(applied).toBeGreaterThan(RUNS * 10);
  },
  TIMEOUT_MS,
);

test(
  "areEntries accepts only entries that lie within their record",
  () => {
    const entry = new PatchEntries();
    const random = seededRandom(SEED);
    let accepted = 0;
    for (let i = 0; i < RUNS * ENTRIES; i++) {
      const bytes = Buffer.from(Array.from({ length: 20 }, () => likelyByte(random)));
      const end = 1 + random(bytes.length);
      if (!areEntries(bytes, 0, end)) continue;
      accepted++;
      for (entry.open(bytes, 0, end); entry.next();)
        expect(entry.start <= entry.end && entry.end <= end, `seed ${SEED}`).toBe(true);
      expect(entry.end, `seed ${SEED}`).toBe(end);
    }
    expect(accepted).toBeGreaterThan(RUNS * 10);
  },
  TIMEOUT_MS,
);

/** Changes a few bytes of the patches that the log gets, as far as the door would let them in. */
function spoilPatches(random: Random): Disposable {
  const { layPatch } = Records.prototype;
  return spyOn(Records.prototype, "layPatch").mockImplementation(function (
    this: Records,
    ...[record, length, changesKey]: Parameters<typeof layPatch>
  ) {
    const words = new Int32Array(record.buffer, record.byteOffset, 4);
    const [start, size] = [valueStartAt(words, 0), valueBytesAt(words, 0)];
    const spoiled = Buffer.from(record.subarray(0, length));
    for (let left = random(3); left > 0; left--) spoiled[start + random(size)] = likelyByte(random);
    const logged = areEntries(spoiled, start, start + size) ? spoiled : record;
    return layPatch.call(this, logged, length, changesKey);
  });
}

async function runSpoiled(random: Random): Promise<void> {
  const disk = new Disk();
  const writer = await openOn(disk);
  await put(writer, "bystander", "1");
  {
    using _ = spoilPatches(random);
    for (const [name, type] of Object.entries(MODELLED_TYPES))
      for (let number = 0; number < 8; number++) {
        const key = Buffer.from(`${name} ${number}`);
        for (const count of [number % 2 === 0 ? 4 : 300, 1, 2])
          await inFrame(writer, () => {
            const changes = Array.from({ length: count }, (_, at) => ({
              name: count > 2 ? at : random(8),
              value: count <= 2 && random(3) === 0 ? undefined : `${random(1000)}`,
            }));
            writer.select(key, 0, key.length);
            type.change(writer, new Map(), changes);
          });
      }
  }
  await writer.close();
  const keys = checkOf(disk).keys!.total!;
  const store = await openOn(disk);
  await flushAll(store);
  expect(await has(store, "bystander")).toBe(true);
  await inFrame(store, () => expect(store.keyspace.size()).toBe(keys + 1));
  await store.close();
  expect(checkOf(disk).keys!.total).toBe(keys + 1);
}

test(
  "check, a start and a flush take patches with wrong operations, and count the same keys",
  async () => {
    for (let seed = SEED; seed < SEED + RUNS; seed++)
      await runSpoiled(seededRandom(seed)).catch((cause: Error) => {
        throw new Error(`seed ${seed}: ${cause.message}`, { cause });
      });
  },
  TIMEOUT_MS,
);
