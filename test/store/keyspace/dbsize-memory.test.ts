/** DBSIZE while others overwrite keys that memory has forgotten, on a disk that every block has to be waited for. */
import { expect, test } from "bun:test";
import { PREPARING, UnitWork } from "../../../src/store/units/interrupt.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

const MIB = 1024 * 1024;
const KEYS = 30_000;
const PARTS = 6;

test("DBSIZE within a transaction takes no more memory than the block cache may have", async () => {
  const fileSystem = new MemoryFileSystem();
  const open = async () => {
    const options = {
      ...memoryStoreOptions(fileSystem),
      ...{ segmentBytes: 4 * MIB, segmentPoolBytes: 64 * MIB },
      tuning: { forceAsync: true, cacheBytes: 0 },
    };
    return (await openStore(options)).store;
  };
  let store = await open();
  const write = async (part: number | undefined, value: Buffer) => {
    for (let i = part ?? 0; i < KEYS; i += part === undefined ? 1 : PARTS) {
      const key = Buffer.from(`key-${i}`);
      await store.runUnit(() => {
        store.select(key, 0, key.length);
        store.strings.put(value, 0, value.length, 0);
      });
    }
  };
  await write(undefined, Buffer.alloc(1000));
  store.pipeline.endTurn();
  while (!partsOf(store).segments.roll()) await partsOf(store).segments.flush();
  await partsOf(store).segments.flush();
  await partsOf(store).lsm.waitIdle();
  await store.close();
  store = await open();
  const { cache } = partsOf(store).lsm;
  const work = new UnitWork();
  let size = -1;
  let peakBytes = 0;
  let part = 0;
  await write(part++, Buffer.alloc(10));
  while (size < 0) {
    store.beginBatch();
    store.beginUnit(work);
    try {
      size = store.keyspace.size(undefined, true);
      store.endUnit();
    } catch (error) {
      store.abortUnit();
      if (error === PREPARING) {
        await work.finish();
        // What others write while the Worker resolves.
        if (part < PARTS) await write(part++, Buffer.alloc(10));
      } else {
        await store.resolve(error);
      }
      peakBytes = Math.max(peakBytes, cache.slabBytes);
    }
  }
  const { capacityBytes } = cache;
  await store.close();
  expect(size).toBe(KEYS);
  expect(peakBytes).toBeLessThanOrEqual(capacityBytes);
});
