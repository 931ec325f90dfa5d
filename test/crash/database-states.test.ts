/**
 * Power fails at random moments of writes, swaps and deletions of databases. The store then holds the result of a whole number
 * of units, the committed ones among them. DKV_CRASH_STATES: about how many states are checked.
 */
import { expect, test } from "bun:test";
import { SYSTEM_DATABASE } from "../../src/base/slots/database.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import type { Store } from "../../src/store/store.ts";
import { SimRandom } from "../sim/random.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";

const STATES_PER_SEED = 60;
const SEEDS = Math.ceil(Number(process.env["DKV_CRASH_STATES"] ?? 60) / STATES_PER_SEED);
const UNITS = 60;
const DATABASES = [0, 1, 16];
const OWN_KEY = Buffer.from("own");

async function open(fileSystem: TracedFileSystem<number>): Promise<Store> {
  const executor = new InlineExecutor(fileSystem);
  return (
    await openStore({
      ...memoryStoreOptions(),
      fileSystem,
      executor,
      syncPolicy: "always",
      tuning: { level0Trigger: 2 },
    })
  ).store;
}

function read(store: Store, key: Buffer): string {
  store.select(key, 0, key.length);
  return `${key}=${store.find() && store.strings.copy()}`;
}

async function contentsOf(store: Store): Promise<string> {
  let text = "";
  await store.runUnit(() => {
    text = store.inDatabase(SYSTEM_DATABASE, () => read(store, OWN_KEY));
    for (const database of DATABASES) {
      store.database = database;
      const { keys } = store.keyspace.scan(0, 1000);
      expect(store.keyspace.size()).toBe(keys.length);
      text += ` | ${keys.map(({ key }) => read(store, key))}`;
    }
  });
  return text;
}

function change(store: Store, random: SimRandom): void {
  store.database = random.pick(DATABASES);
  const kind = random.below(30);
  if (kind === 0) store.keyspace.removeAll();
  else if (kind < 3) store.keyspace.removeDatabase();
  else if (kind < 7) store.databases.swap(store.database, random.pick(DATABASES));
  else put(store, Buffer.from(`k${random.below(8)}`), `${random.below(1e6)}`);
}

function put(store: Store, key: Buffer, value: string): void {
  store.select(key, 0, key.length);
  store.strings.put(Buffer.from(value), 0, value.length, 0);
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
  "databases recover whole units, seed %d",
  async (seed) => {
    const random = new SimRandom(seed);
    let committed = 0;
    const fileSystem = new TracedFileSystem(new Map(), () => committed);
    const store = await open(fileSystem);
    const history = [await contentsOf(store)];
    for (; committed < UNITS; committed++) {
      await store.runUnit(() => {
        if (committed === 0) store.inDatabase(SYSTEM_DATABASE, () => put(store, OWN_KEY, "kept"));
        for (let count = 0; count < 3; count++) change(store, random);
      });
      while (store.committed < store.log.newestIndex) await store.nextTurn();
      history.push(await contentsOf(store));
      if (random.chance(0.2)) partsOf(store).segments.flushAll();
    }
    await store.close();
    expect(history.at(-1)).toStartWith("own=kept");
    const states = new CrashStates(fileSystem);
    const chance = seededRandom(seed);
    for (const { change: next, stamp } of fileSystem.trace) {
      if (random.chance(STATES_PER_SEED / fileSystem.trace.length)) {
        const recovered = await open(new TracedFileSystem(states.choose(chance).image, () => 0));
        expect(history.slice(stamp, stamp + 2)).toContain(await contentsOf(recovered));
        await recovered.close();
      }
      states.add(next);
    }
  },
);
