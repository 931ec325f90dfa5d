/** Keys that a client has chosen so that their second hash, which has no secret, is the same one. */
import { expect, test } from "bun:test";
import { fingerprintOf } from "../../../src/lsm/keys/order-key.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { sizeOf } from "../store-support.ts";

const rotateLeft = (word: number, by: number) => (word << by) | (word >>> (32 - by));
/** The inverse of an odd number modulo 2^32. */
const inverse = (odd: number) => {
  let x = odd;
  for (let i = 0; i < 5; i++) x = Math.imul(x, 2 - Math.imul(odd, x));
  return x;
};
const [C1, C2, FIVE, ADDED] = [0xcc9e2d51, 0x1b873593, 5, 0xe6546b64];
const mix = (hash: number, word: number) => {
  const k = Math.imul(rotateLeft(Math.imul(word, C1), 15), C2);
  return (Math.imul(rotateLeft(hash ^ k, 13), FIVE) + ADDED) | 0;
};

/** 8 bytes, different for each `i`, after which MurmurHash3 is in the same state. */
const keyOf = (i: number): Buffer => {
  const key = Buffer.alloc(8);
  const before = mix(0x9747b28c ^ 8, i);
  const wanted = rotateLeft(Math.imul(0 - ADDED, inverse(FIVE)), 19);
  const word = Math.imul(rotateLeft(Math.imul(wanted ^ before, inverse(C2)), 17), inverse(C1));
  key.writeInt32LE(i, 0);
  key.writeInt32LE(word, 4);
  return key;
};

const KEYS = 6000;

test("DBSIZE is exact for keys that share a fingerprint", async () => {
  const keys = Array.from({ length: KEYS }, (_, i) => keyOf(i));
  expect(new Set(keys.map((key) => fingerprintOf(key, 0, 8))).size).toBe(1);
  const fileSystem = new MemoryFileSystem();
  const open = async () => {
    const options = {
      ...memoryStoreOptions(fileSystem),
      segmentBytes: 1 << 20,
      segmentPoolBytes: 4 << 20,
    };
    return (await openStore(options)).store;
  };
  let store = await open();
  const set = async (isWanted: (i: number) => boolean) => {
    for (let i = 0; i < KEYS; i++) {
      if (!isWanted(i)) continue;
      await store.runUnit(() => {
        store.select(keys[i]!, 0, 8);
        store.strings.put(keys[i]!, 0, 8, 0);
      });
    }
  };
  const remove = async (isWanted: (i: number) => boolean) => {
    for (let i = 0; i < KEYS; i++) {
      if (!isWanted(i)) continue;
      await store.runUnit(() => {
        store.select(keys[i]!, 0, 8);
        store.remove();
      });
    }
  };
  /** Into a table; memory forgets them, as it does when other keys have been written for a while. */
  const flush = async () => {
    store.pipeline.endTurn();
    expect(partsOf(store).segments.roll()).toBe(true);
    await partsOf(store).segments.flush();
    await store.close();
    store = await open();
  };
  const isSixth = (i: number) => i % 6 === 0;
  await set(() => true);
  await flush();
  await remove(isSixth);
  await set((i) => !isSixth(i));
  await flush();
  const before = await sizeOf(store);
  // Overwrites: the number of keys stays.
  await set((i) => !isSixth(i));
  const size = await sizeOf(store);
  await flush();
  const afterFlush = await sizeOf(store);
  let scanned = 0;
  let cursor = 0;
  do {
    await store.runUnit(() => {
      const page = store.keyspace.scan(cursor, 1000);
      scanned += page.keys.length;
      cursor = page.next;
    });
  } while (cursor !== 0);
  await store.close();
  expect({ before, size, afterFlush, scanned }).toEqual({
    before: 5000,
    size: 5000,
    afterFlush: 5000,
    scanned: 5000,
  });
});
