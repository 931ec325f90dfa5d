/** One block of a table is damaged while the store runs: who needs it is told, and everything else goes on. */
import { expect, test } from "bun:test";
import { CorruptionError } from "../../src/base/errors.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { memoryStoreOptions } from "./memory-store.ts";

const KEYS = Array.from({ length: 200 }, (_, i) => Buffer.from(`key-${i}`));
const VALUE = Buffer.alloc(100, "v");

for (const forceAsync of [false, true]) {
  test(`a damaged block is an error for its keys alone, and merges leave its table as it is (async: ${forceAsync})`, async () => {
    const fileSystem = new MemoryFileSystem();
    const damages: string[] = [];
    const { store } = await openStore({
      ...memoryStoreOptions(fileSystem),
      tuning: { forceAsync, cacheBytes: 0, blockBytes: 256, level0Trigger: 2 },
      onDamage: (error) => damages.push(error.message),
    });
    const { lsm, pipeline, segments } = partsOf(store);
    const flush = async () => {
      for (const key of KEYS) {
        await store.runUnit(() => {
          store.select(key, 0, key.length);
          store.strings.put(VALUE, 0, VALUE.length, 0);
        });
      }
      pipeline.endTurn();
      // Until the arenas of the first round are needed, memory answers.
      for (let i = 0; i < 4; i++) {
        expect(segments.roll()).toBe(true);
        await segments.flush();
      }
    };
    await flush();
    const [name] = fileSystem.list("/data/tables").filter((file) => file.endsWith(".table"));
    const file = fileSystem.open(`/data/tables/${name}`, "read-write");
    file.write(Buffer.from("damage"), 1000);
    file.close();
    const errors: unknown[] = [];
    let found = 0;
    for (const key of KEYS) {
      const read = store.runUnit(() => {
        store.select(key, 0, key.length);
        if (store.find()) found++;
      });
      await read.catch((error) => errors.push(error));
    }
    expect(errors.length).toBeWithin(1, 10);
    expect(errors.every((error) => error instanceof CorruptionError)).toBe(true);
    expect(found).toBe(KEYS.length - errors.length);
    await flush();
    await lsm.waitIdle();
    expect(damages.length).toBe(1);
    expect(damages[0]).toContain(name!);
    await store.close();
  });
}
