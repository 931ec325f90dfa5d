/** Two real stores move a slot by their own clocks. Their archives are restored into one server at every moment. */
import { expect, test } from "bun:test";
import { restoreAsServer, type SetsRestore } from "../../src/app/backup/restore-sets.ts";
import { BaseUpload } from "../../src/backup/repository/base-upload.ts";
import { flushesOf, readCatalog } from "../../src/backup/repository/catalog.ts";
import type { Repository } from "../../src/backup/repository/repository.ts";
import type { RestoreWish } from "../../src/backup/restore/choose-point.ts";
import { planCluster } from "../../src/backup/restore/cluster-plan.ts";
import { withRestoredStore } from "../../src/backup/restore/restored-store.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskError } from "../../src/base/errors.ts";
import { slotOf } from "../../src/base/slots/slot.ts";
import { FunctionLibraries } from "../../src/execution/scripts/function-libraries.ts";
import type { Store } from "../../src/store/store.ts";
import { MOVE, Mover } from "../store/slot-mover.ts";
import { StoreFixture } from "../store/store-support.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { partsOf } from "../support/store-parts.ts";
import { newRepository } from "./archive-fixture.ts";

const HISTORY = "h1";
const DIRECTORY = "/data";
const SEGMENT_BYTES = 1 << 20;
const START_MS = Date.UTC(2040, 0, 1);
const TICK_MS = 1000;
const LARGE = Buffer.alloc(100_000, "large");
/** The source has the slots below 512, and gives slot 7 away. */
const OWNED = [[{ start: 0, end: 511 }], [{ start: 512, end: 1023 }]];
const [MOVING, STAYING, OTHER] = [tagIn(7), tagIn(8), tagIn(700)];

function tagIn(slot: number): string {
  for (let tag = 0; ; tag++)
    if (slotOf(Buffer.from(`${tag}`), 0, `${tag}`.length, "crc32") === slot) return `{${tag}}`;
}

function select(store: Store, name: string): void {
  store.select(Buffer.from(name), 0, name.length);
}

function put(store: Store, name: string, value: Buffer): void {
  select(store, name);
  store.strings.put(value, 0, value.length, 0);
}

/** Archives a move, one step a tick. Each tick writes its number to the slots that are served; the last one flushes both sets. */
async function archiveMove(
  skewTicks: number,
): Promise<{ repository: Repository; lastTick: number }> {
  const sets = [await StoreFixture.open(), await StoreFixture.open()];
  const [source, target] = sets as [StoreFixture, StoreFixture];
  let tick = 0;
  source.clock.wallMs = () => START_MS + tick * TICK_MS;
  target.clock.wallMs = () => START_MS + (tick + skewTicks) * TICK_MS;
  let owner = source;
  const step = async (action: () => Promise<unknown> = async () => undefined) => {
    tick++;
    await action();
    const value = Buffer.from(`${tick}`);
    await source.run((store) => put(store, STAYING, value));
    await target.run((store) => put(store, OTHER, value));
    if (!owner.store.slots.moves.isHeld(7)) await owner.run((store) => put(store, MOVING, value));
  };
  const library = (name: string) => (store: Store) =>
    new FunctionLibraries(() => undefined).write(store, [
      { name, stamp: 1, code: name, functions: [] },
    ]);
  await source.run((store) => put(store, `${MOVING}large`, LARGE));
  await target.run((store) => put(store, `${OTHER}large`, LARGE));
  await source.run(library("first"));
  await target.run(library("second"));
  for (let left = 5; left > 0; left--) await step();
  const mover = new Mover(source, target, 7);
  await step(() => target.store.slots.begin(MOVE, mover.slots));
  await step(() => mover.step());
  await step(() => source.store.slots.freeze(MOVE, mover.slots));
  await step(async () => {
    while (await mover.step(source.store.log.clockMs));
  });
  owner = target;
  await step(() => target.store.slots.end(MOVE, false));
  await step(() => source.store.slots.end(MOVE, true));
  for (let left = 4; left > 0; left--) await step();
  const lastTick = tick++;
  for (const set of sets) await set.run((store) => store.keyspace.removeAll());
  const { repository } = await newRepository();
  const { low, high } = partsOf(source.store).seed;
  await repository.putHistory({
    id: HISTORY,
    createdMs: START_MS,
    isCluster: true,
    hashSeed: [low, high],
    slotHash: "crc32",
  });
  for (const [number, set] of sets.entries()) {
    const line = await repository.newLine({ history: HISTORY, set: `s${number}` });
    const empty = {
      format: 1,
      runs: [],
      tables: [],
      manifest: Buffer.alloc(0),
      segment: Buffer.alloc(0),
    };
    await (await BaseUpload.begin(repository, line)).commit({
      ...empty,
      segmentBytes: SEGMENT_BYTES,
      slots: { index: 0, owned: OWNED[number]!, moves: [] },
      readyIndex: 0,
      takenMs: set.clock.wallMs() - tick * TICK_MS,
    });
    const { writtenIndex } = set.store.log;
    await repository.putLog(
      line,
      Buffer.from((await set.store.log.readFrames(1, writtenIndex, SEGMENT_BYTES))!.bytes),
    );
    await repository.putSeen(line, {
      index: writtenIndex,
      timeMs: set.clock.wallMs() + 10 * TICK_MS,
    });
    await set.close();
  }
  return { repository, lastTick };
}

function planOf(repository: Repository, wish: RestoreWish) {
  return planCluster(repository, HISTORY, wish, () => undefined);
}

function filesIn(fileSystem: MemoryFileSystem, directory: string): string[] {
  // A listing of this file system has the files of all folders below.
  return fileSystem.list(directory).map((name) => `${directory}/${name}`);
}

/** Work of the killed restore may still be under way, so the next one gets a copy. */
function filesLeftIn(killed: MemoryFileSystem): MemoryFileSystem {
  const copy = new MemoryFileSystem();
  for (const path of filesIn(killed, DIRECTORY)) {
    const file = killed.open(path, "read");
    const bytes = Buffer.alloc(file.size());
    file.read(bytes, 0);
    copy.open(path, "create").write(bytes, 0);
  }
  return copy;
}

function runOn(repository: Repository, fileSystem: MemoryFileSystem): SetsRestore {
  const removeTree = (path: string): Promise<void> => {
    for (const file of filesIn(fileSystem, path)) fileSystem.remove(file);
    return Promise.resolve();
  };
  return {
    repository,
    fileSystem,
    clock: new SystemClock(),
    removeTree,
    onFeed: undefined,
    onProgress() {},
    note() {},
  };
}

async function restore(
  repository: Repository,
  wish: RestoreWish,
  fileSystem = new MemoryFileSystem(),
) {
  const run = runOn(repository, fileSystem);
  await restoreAsServer(run, await planOf(repository, wish), DIRECTORY);
  return await withRestoredStore(
    { ...run, directory: DIRECTORY, segmentBytes: SEGMENT_BYTES },
    async (store) => {
      const read = async <T>(action: () => T): Promise<T> => {
        let result: T | undefined;
        await store.runUnit(() => {
          result = action();
        });
        return result!;
      };
      const get = (name: string) =>
        read(() => {
          select(store, name);
          return store.find() ? store.strings.copy() : undefined;
        });
      return {
        size: await read(() => store.keyspace.size()),
        ticks: [Number(await get(MOVING)), Number(await get(STAYING)), Number(await get(OTHER))],
        hasLarge: [
          (await get(`${MOVING}large`))?.equals(LARGE),
          (await get(`${OTHER}large`))?.equals(LARGE),
        ],
        libraries: await read(() =>
          new FunctionLibraries(() => undefined).read(store).map(({ name }) => name),
        ),
        moves: store.slots.moves.all,
      };
    },
  );
}

const WHOLE = { size: 5, hasLarge: [true, true], libraries: ["first", "second"], moves: [] };

test.each([-3, 3])(
  "a cluster whose destination's clock is %d s ahead has each key once at every moment of a move",
  async (skewTicks) => {
    const { repository, lastTick } = await archiveMove(skewTicks);
    for (let tick = 5; tick <= lastTick - 3; tick++) {
      const { ticks, ...rest } = await restore(repository, { atMs: START_MS + tick * TICK_MS });
      expect(rest).toEqual(WHOLE);
      // The slot is frozen for two ticks, and the cuts differ by the skew.
      for (const each of ticks)
        expect(Math.abs(each - tick)).toBeLessThanOrEqual(each === ticks[0] ? 5 : 3);
    }
    expect(await restore(repository, { isBeforeFlush: true })).toEqual({
      ...WHOLE,
      ticks: [lastTick, lastTick, lastTick],
    });
    expect(await restore(repository, {})).toMatchObject({ size: 0, moves: [] });
    const early = planOf(repository, { atMs: START_MS + (skewTicks < 0 ? -1 : 1) * TICK_MS });
    await expect(early).rejects.toThrow(
      /the backup lacks slots (0-511|512-1023) at .* --at 2040-01-01T00:00:0[03]\.000Z$/,
    );
  },
);

test("a restore into one server that is killed at any time continues to the same data", async () => {
  const { repository } = await archiveMove(0);
  // The source has frozen the slot, and the destination has opened it.
  const wish = { atMs: START_MS + 10 * TICK_MS };
  const plan = await planOf(repository, wish);
  let kills = 0;
  for (; ; kills++) {
    const fileSystem = new MemoryFileSystem();
    fileSystem.changesLeft = 1 + 4 * kills;
    const failure = await restoreAsServer(runOn(repository, fileSystem), plan, DIRECTORY).catch(
      (error) => error,
    );
    if (!(failure instanceof Error)) break;
    expect(failure).toBeInstanceOf(DiskError);
    expect(await restore(repository, wish, filesLeftIn(fileSystem))).toEqual({
      ...WHOLE,
      ticks: [10, 10, 10],
    });
  }
  expect(kills).toBeGreaterThan(5);
});

test("a restore continues after a kill during the removal of its scratch folder", async () => {
  const { repository } = await archiveMove(0);
  const fileSystem = new MemoryFileSystem();
  const removeTree = (path: string): Promise<void> => {
    if (!fileSystem.exists(`${path}/RESTORED`)) return Promise.resolve();
    fileSystem.remove(`${path}/RESTORED`);
    return Promise.reject(new Error("killed"));
  };
  const run = { ...runOn(repository, fileSystem), removeTree };
  const plan = await planOf(repository, { atMs: START_MS + 4 * TICK_MS });
  await expect(restoreAsServer(run, plan, DIRECTORY)).rejects.toThrow("killed");
  const restored = await restore(repository, { atMs: START_MS + 5 * TICK_MS }, fileSystem);
  expect(restored).toEqual({ ...WHOLE, ticks: [5, 5, 5] });
});

test("the deletions of a move are no flush, and a half-imported slot is never restored", async () => {
  const { repository } = await archiveMove(0);
  for (const set of await readCatalog(repository, HISTORY))
    expect(await flushesOf(repository, set, 10)).toHaveLength(1);
  const plan = await planOf(repository, { atMs: START_MS + 7 * TICK_MS });
  const sets = [{ ...plan.sets[1]!, slots: [{ start: 0, end: 1023 }] }];
  const run = runOn(repository, new MemoryFileSystem());
  await expect(restoreAsServer(run, { ...plan, sets }, DIRECTORY)).rejects.toThrow(
    "lists slots 7 for a replica set whose log does not have them",
  );
});
