/**
 * Several databases on three replicated stores, against a model: writes, FLUSHDB, FLUSHALL and SWAPDB, while replicas lag, are
 * killed, lose power or get checkpoints, and writers change. DKV_DATABASE_SEEDS sets how many worlds are played, DKV_DATABASE_SEED the first.
 */
import { expect, test } from "bun:test";
import type { Store } from "../../../src/store/store.ts";
import { seededRandom } from "../../support/crash-states.ts";
import { partsOf } from "../../support/store-parts.ts";
import { ModelWorld } from "../model-world.ts";
import { type Node, settle, type WorldOptions } from "../replicated-nodes.ts";

const SEEDS = Number(process.env["DKV_DATABASE_SEEDS"] ?? 3);
const FIRST_SEED = Number(process.env["DKV_DATABASE_SEED"] ?? 1);
const STEPS = 200;
/** About how many moments of each world lose power. */
const POWER_FAILURES = 30;
const DATABASES = [0, 1, 2, 17, 255];
/** Clients may use the name of SWAPDB's record. */
const KEYS = ["a", "b", "c", "databases"];

/** Values by key, by database. */
type Contents = Record<number, Record<string, string>>;

const noKeys = (): Contents => Object.fromEntries(DATABASES.map((database) => [database, {}]));

function optionsOf(seed: number): WorldOptions {
  return {
    random: seededRandom(seed),
    policy: "always",
    segmentBytes: 128 * 1024,
    segmentCounts: [3, 3, 3],
  };
}

class DatabaseWorld extends ModelWorld<Contents> {
  static async open(seed: number): Promise<DatabaseWorld> {
    const world = new DatabaseWorld(optionsOf(seed), noKeys());
    await world.open();
    return world;
  }

  put(database: number, key: string, value: string): Promise<void> {
    return this.#change(database, (store, contents) => {
      const bytes = Buffer.from(value);
      this.writer.session.select(key);
      store.strings.put(bytes, 0, bytes.length, 0);
      contents[database]![key] = value;
    });
  }

  swap(one: number, other: number): Promise<void> {
    return this.#change(0, (store, contents) => {
      store.databases.swap(one, other);
      [contents[one], contents[other]] = [contents[other]!, contents[one]!];
    });
  }

  flushDatabase(database: number): Promise<void> {
    return this.#change(database, (store, contents) => {
      store.keyspace.removeDatabase();
      contents[database] = {};
    });
  }

  flushAll(): Promise<void> {
    return this.#change(0, (store, contents) => {
      store.keyspace.removeAll();
      Object.assign(contents, noKeys());
    });
  }

  /** Compares values, DBSIZE and the databases in use. */
  protected async compare({ session }: Node, contents: Contents): Promise<void> {
    for (const database of DATABASES) {
      const shown: Record<string, string> = {};
      let size = 0;
      await session.run(() => {
        session.store.database = database;
        for (const key of KEYS) {
          const found = session.read(key);
          if (found !== undefined) shown[key] = `${found.bytes}`;
        }
        size = session.store.keyspace.size();
        return [];
      });
      expect(shown).toEqual(contents[database]!);
      expect(size).toBe(Object.keys(shown).length);
    }
    const used = DATABASES.filter((database) => Object.keys(contents[database]!).length > 0);
    expect(await session.store.databases.inUse()).toEqual(used);
  }

  #change(database: number, change: (store: Store, contents: Contents) => void): Promise<void> {
    return this.change((store, before) => {
      const contents = structuredClone(before);
      store.database = database;
      change(store, contents);
      return contents;
    });
  }
}

async function step(world: DatabaseWorld): Promise<unknown> {
  const chance = world.random();
  const database = world.any(DATABASES);
  const replica = world.any(world.replicas);
  if (chance < 0.35) return await world.put(database, world.any(KEYS), `${chance}`.repeat(100));
  if (chance < 0.45) return await world.swap(database, world.any(DATABASES));
  if (chance < 0.48) return await world.flushDatabase(database);
  if (chance < 0.49) return await world.flushAll();
  if (chance < 0.68) return await world.ship(replica);
  if (chance < 0.8) return world.commit(false);
  if (chance < 0.9) return await world.check(world.any(world.nodes));
  if (chance < 0.92) return await world.writer.session.flush();
  if (chance < 0.93) return await partsOf(replica.session.store).lsm.compactAll();
  if (chance < 0.95)
    return await (replica === world.nodes[2] ? world.replicas[0]! : replica).kill();
  if (chance < 0.97) return await world.installCheckpoint(replica);
  return await world.elect(world.successor());
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
  test(`Every node shows each database as of its applied frame, also after a power failure (DKV_DATABASE_SEED=${seed})`, async () => {
    const world = await DatabaseWorld.open(seed);
    for (let i = 0; i < STEPS; i++) await step(world);
    await world.catchUp();
    for (const node of world.nodes) await world.check(node);
    for (const node of world.replicas) await node.kill();
    await world.elect(world.replicas[0]!);
    await world.catchUp();
    for (const node of world.nodes) await world.check(node);
    await world.close();
    await world.failPower(POWER_FAILURES);
  });
}

test("A swap that is not committed goes with its writer's role", async () => {
  const world = await DatabaseWorld.open(1);
  await world.put(1, "a", "of the first");
  await world.catchUp();
  const { writer } = world;
  await world.swap(0, 1);
  await settle();
  expect(writer.session.store.databases.spaceOf(0)).toBe(1);
  await world.elect(world.replicas[0]!);
  expect(writer.session.store.databases.spaceOf(0)).toBe(0);
  await world.put(0, "b", "in the place of the swap");
  await world.catchUp();
  await writer.kill();
  await world.catchUp();
  for (const node of world.nodes) await world.check(node);
  await world.close();
});

test("A replica's job starts again after a write of its key or pattern, and only in its own database", async () => {
  const world = await DatabaseWorld.open(1);
  const { store } = world.replicas[0]!.session;
  /** Counts the attempts of a job in database 1 that reads `a` and `b*`, and during whose first attempt a key is written. */
  const attemptsWith = async (database: number, key: string): Promise<number> => {
    let attempts = 0;
    const plan = {
      size: 1_000_000,
      sources: [Buffer.from("a")],
      prefixes: [Buffer.from("b")],
      *steps() {
        if (++attempts === 1) yield world.put(database, key, "new").then(() => world.catchUp());
      },
    };
    await world.replicas[0]!.session.run(() => {
      store.database = 1;
      store.jobs.run(plan, { name: () => "job", isGone: () => false });
      return [];
    });
    return attempts;
  };
  expect(await attemptsWith(1, "a")).toBe(2);
  expect(await attemptsWith(1, "b1")).toBe(2);
  expect(await attemptsWith(1, "c")).toBe(1);
  expect(await attemptsWith(0, "a")).toBe(1);
  await world.close();
});
