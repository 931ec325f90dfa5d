/**
 * Records with any type, flags, lengths and expiry. Records refuses one and changes nothing, or it is read back the same after a
 * restart and from a table. Values are noise, so check may find wrong pages, but nothing else.
 * Runs: DKV_FUZZ_RUNS (default 8); a failure prints its seed.
 */
import { expect, test } from "bun:test";
import { AssertionError } from "../../src/base/assert.ts";
import {
  CHUNK_BYTES,
  EXPIRY_MAX,
  KEY_BYTES_MAX,
  RecordType,
} from "../../src/base/record/record.ts";
import { KEY_AND_VALUE_BYTES_MAX } from "../../src/base/record/record-form.ts";
import { Refusal } from "../../src/base/reply-errors.ts";
import { SPACE_COUNT } from "../../src/base/slots/database.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import type { Records } from "../../src/store/records/records.ts";
import type { Store } from "../../src/store/store.ts";
import { seededRandom } from "../lsm/table-support.ts";
import { checkOf, Disk, flushAll, inFrame, openOn } from "../store/door-support.ts";
import { partsOf } from "../support/store-parts.ts";

const RUNS = Number(process.env["DKV_FUZZ_RUNS"] ?? 8);
const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;
const WRITES = 300;
const FUTURE_MS = 2e12;
const WRONG_PAGES = /page|collection|stream|chunk|large value|of the frame has/;

type Random = (bound: number) => number;

interface Write {
  readonly space: number;
  readonly key: Buffer;
  readonly subKey: Buffer;
  readonly type: number;
  readonly flags: number;
  readonly value: Buffer;
  readonly start: number;
  readonly end: number;
  readonly expiry: number;
}

function randomWrite(random: Random, noise: Buffer, number: number): Write {
  const pick = (choices: readonly number[]): number => choices[random(choices.length)]!;
  const usually = (usual: number, odd: readonly number[]): number =>
    random(8) === 0 ? pick(odd) : usual;
  const type = usually(1 + random(8), [0, 9, 16, 257, -1, 1.5, Number.NaN]);
  const key = Buffer.alloc(
    usually(4 + random(30), [KEY_BYTES_MAX, KEY_BYTES_MAX + 1, 70_000, 0x2_0004]),
    "k",
  );
  key.writeUInt32LE(number);
  const subKeyBytes = usually(
    type === RecordType.CHUNK ? 10 : 0,
    [0, 1, 9, 10, 11, 0x1_0000, 0x1_000a],
  );
  const most = KEY_AND_VALUE_BYTES_MAX - key.length;
  const valueBytes = usually(pick([0, 4, 12, 18, 65, 66, 200]), [
    CHUNK_BYTES,
    CHUNK_BYTES + 1,
    most,
    most + 1,
    -1,
    0.5,
    2 ** 32,
    Number.NaN,
    Number.POSITIVE_INFINITY,
  ]);
  const start = usually(random(1000), [-1, 0.5, noise.length]);
  return {
    space: usually(0, [1, 15, 255, SPACE_COUNT, SPACE_COUNT + 1, -1]),
    key,
    subKey: noise.subarray(number, number + subKeyBytes),
    type,
    flags: usually(0, [1, 2, 3, 4, 8, 256, -1]),
    value: noise,
    start,
    end: start + valueBytes,
    expiry: usually(0, [
      FUTURE_MS,
      EXPIRY_MAX,
      EXPIRY_MAX + 1,
      2 ** 64,
      FUTURE_MS + 0.5,
      -1,
      Number.NaN,
      Number.POSITIVE_INFINITY,
    ]),
  };
}

function select(records: Records, { space, key, subKey }: Write): void {
  records.space = space;
  records.select(key, 0, key.length);
  records.selectPart(subKey, 0, subKey.length);
}

async function expectAll(store: Store, writes: readonly Write[]): Promise<void> {
  const view = new RecordView();
  for (const write of writes) {
    await inFrame(store, (records) => {
      select(records, write);
      const isFound = records.find(view);
      // A flush drops a tombstone that hides nothing.
      if (!isFound && write.type === RecordType.TOMBSTONE) return;
      expect([isFound, view.type, view.expiry]).toEqual([true, write.type, write.expiry]);
      const value = view.bytes.subarray(view.valueStart, view.valueEnd);
      expect(write.value.subarray(write.start, write.end).equals(value)).toBe(true);
    });
  }
}

async function run(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const noise = Buffer.alloc(600_000);
  // With high bytes no root has a field that is due.
  for (let i = 0; i < noise.length; i++) noise[i] = 128 + random(128);
  const disk = new Disk();
  let store = await openOn(disk);
  const taken: Write[] = [];
  for (let number = 0; number < WRITES; number++) {
    const write = randomWrite(random, noise, number);
    const { nextSequence } = partsOf(store).log;
    try {
      await inFrame(store, (records) => {
        select(records, write);
        records.append(write.type, write.flags, write.value, write.start, write.end, write.expiry);
      });
      taken.push(write);
    } catch (error) {
      if (!(error instanceof AssertionError) && !(error instanceof Refusal)) throw error;
      expect(partsOf(store).log.nextSequence).toBe(nextSequence);
    }
  }
  expect(taken.length).toBeGreaterThan(WRITES / 10);
  for (const isFlushed of [false, true]) {
    if (isFlushed) await flushAll(store);
    await store.close();
    const { damage, poisonedFrame } = checkOf(disk);
    expect(poisonedFrame).toBeUndefined();
    expect(damage.filter(({ message }) => !WRONG_PAGES.test(message))).toEqual([]);
    store = await openOn(disk);
    await expectAll(store, taken);
  }
  await store.close();
}

test(
  "whatever Records takes survives a restart, a flush and check",
  async () => {
    for (let seed = SEED; seed < SEED + RUNS; seed++) {
      await run(seed).catch((cause: unknown) => {
        throw new Error(`DKV_FUZZ_SEED=${seed}: ${cause}`, { cause });
      });
    }
  },
  TIMEOUT_MS,
);
