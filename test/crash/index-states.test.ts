/**
 * Power fails at random moments while documents are written, and an index is filled and swept. The index then agrees with the
 * documents, and its backfill continues. DKV_CRASH_STATES: about how many states are checked.
 */
import { expect, test } from "bun:test";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { checkIndexes } from "../../src/search/index/check-indexes.ts";
import type { Store } from "../../src/store/store.ts";
import { FILLED } from "../../src/store/types/trees/index-root.ts";
import { type PlainDocument, randomDocument } from "../model/search-queries.ts";
import { createIndex, putHash, search, sweepUntil } from "../search/search-support.ts";
import { SimRandom } from "../sim/random.ts";
import { checkOf } from "../store/door-support.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";

const STATES_PER_SEED = 12;
const SEEDS = Math.ceil(Number(process.env["DKV_CRASH_STATES"] ?? 12) / STATES_PER_SEED);
const UNITS = 80;
const UNITS_WITHOUT_INDEX = 20;

async function open(fileSystem: TracedFileSystem<number>): Promise<Store> {
  const options = { ...memoryStoreOptions(), fileSystem, executor: new InlineExecutor(fileSystem) };
  return (await openStore({ ...options, syncPolicy: "always", tuning: { level0Trigger: 2 } }))
    .store;
}

/** Adds the keys with a number above 0 to `history` after each unit. */
async function writeDocuments(store: Store, random: SimRandom, history: string[][]): Promise<void> {
  const documents = new Map<string, PlainDocument | undefined>();
  for (let unit = 0; unit < UNITS; unit++) {
    if (unit === UNITS_WITHOUT_INDEX) await createIndex(store);
    const key = `k${random.below(30)}`;
    documents.set(key, random.chance(0.8) ? randomDocument(random) : undefined);
    await store.runUnit(() => putHash(store, key, documents.get(key)));
    while (store.committed < store.log.newestIndex) await store.nextTurn();
    history.push([...documents.keys()].filter((each) => Number(documents.get(each)?.n) > 0).sort());
    if (random.chance(0.05)) partsOf(store).segments.flushAll();
  }
  await store.close();
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
  "an index recovers with its documents, seed %d",
  async (seed) => {
    const random = new SimRandom(seed);
    const history: string[][] = [[]];
    const fileSystem = new TracedFileSystem(new Map(), () => history.length - 1);
    await writeDocuments(await open(fileSystem), random, history);
    const states = new CrashStates(fileSystem);
    const chance = seededRandom(seed);
    for (const { change, stamp } of fileSystem.trace) {
      if (random.chance(STATES_PER_SEED / fileSystem.trace.length)) {
        const disk = new TracedFileSystem(states.choose(chance).image, () => 0);
        const store = await open(disk);
        if (stamp <= UNITS_WITHOUT_INDEX) await createIndex(store);
        await sweepUntil(store, ({ root }) => root.fillCursor === FILLED && root.deadCount === 0);
        expect(history.slice(stamp, stamp + 2)).toContainEqual(
          (await search(store, ["@n>0", "NOCONTENT"]))[1],
        );
        expect(await checkIndexes(store)).toEqual([]);
        await store.close();
        expect(checkOf(disk).damage).toEqual([]);
      }
      states.add(change);
    }
  },
  120_000,
);
