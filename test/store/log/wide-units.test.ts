/** Units that are longer than a segment, on a store by itself and on replicas. Crash states and the simulator have them too. */
import { describe, expect, spyOn, test } from "bun:test";
import { watchPassing } from "../../../src/base/memory/passing-buffer.ts";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { SLOT_COUNT } from "../../../src/base/slots/slot.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { CheckpointStaging } from "../../../src/store/directory/checkpoint-staging.ts";
import { Replay, SLICE_RECORDS } from "../../../src/store/log/replay.ts";
import { filterFrames } from "../../../src/store/slots/slot-records.ts";
import type { Store } from "../../../src/store/store.ts";
import type { StoreOptions } from "../../../src/store/store-options.ts";
import type { StoreSession } from "../../crash/store-session.ts";
import { seededRandom } from "../../support/crash-states.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { settle, World } from "../replicated-nodes.ts";
import { sizeOf } from "../store-support.ts";

const KIB = 1024;
const SEGMENT_BYTES = 64 * KIB;
const UNIT_BYTES = 8192 * KIB;
const onLinux = test.skipIf(process.platform !== "linux");

async function open(more: Partial<StoreOptions> = {}, files = new MemoryFileSystem()) {
  const sizes = { segmentBytes: SEGMENT_BYTES, segmentPoolBytes: 4 * SEGMENT_BYTES };
  const options = { ...memoryStoreOptions(files), ...sizes, unitBytesMax: UNIT_BYTES };
  return (await openStore({ ...options, ...more })).store;
}

function select(store: Store, key: string): void {
  store.select(Buffer.from(key), 0, key.length);
}

/** Writes the keys `name:0` to `name:count-1` within the open unit. */
function putAll(store: Store, name: string, count: number, valueBytes = 1000): void {
  const value = Buffer.alloc(valueBytes, name);
  for (let i = 0; i < count; i++) {
    select(store, `${name}:${i}`);
    store.strings.put(value, 0, value.length, 0);
  }
}

function write(store: Store, name: string, count: number, valueBytes?: number): Promise<void> {
  return store.runUnit(() => putAll(store, name, count, valueBytes));
}

async function countOf(store: Store, name: string, count: number): Promise<number> {
  let found = 0;
  await store.runUnit(() => {
    found = 0;
    for (let i = 0; i < count; i++) {
      select(store, `${name}:${i}`);
      if (store.findAny()) found++;
    }
  });
  return found;
}

function wideCount(store: Store): number {
  return partsOf(store).segments.residents.filter(({ segment }) => segment.arena.isWide).length;
}

describe("a unit of several segments", () => {
  test("lets the memory keeper look while it is taken back, since a file may back its records", async () => {
    const store = await open();
    const refusal = new Refusal("ERR taken back");
    let looks = 0;
    const unit = store.runUnit(() => {
      putAll(store, "a", 330, 20_000);
      watchPassing(() => void (partsOf(store).segments.growingWide !== undefined && looks++));
      throw refusal;
    });
    await expect(unit.finally(() => watchPassing(undefined))).rejects.toBe(refusal);
    expect(looks).toBe(3);
    await store.close();
  });

  onLinux("gives back the pages of its first run, and none of earlier records", async () => {
    const store = await open({ segmentBytes: 1024 * KIB, segmentPoolBytes: 4096 * KIB });
    await write(store, "a", 60);
    await settle();
    const { bytes, writtenEnd } = partsOf(store).log.active;
    const earlier = Buffer.from(bytes.subarray(0, writtenEnd));
    await write(store, "b", 2000);
    expect(earlier.equals(bytes.subarray(0, writtenEnd))).toBe(true);
    expect(bytes.subarray(256 * KIB, 768 * KIB).includes("bbb")).toBe(false);
    await store.close();
  });

  test("is one frame, and leaves memory and log after its flush", async () => {
    const store = await open();
    const { log, segments } = partsOf(store);
    await write(store, "a", 60);
    await settle();
    const index = log.openIndex;
    await write(store, "b", 500);
    await settle();
    expect([log.openIndex, wideCount(store)]).toEqual([index + 1, 1]);
    store.housekeeping.maintain();
    await segments.flushing;
    await settle();
    expect(wideCount(store)).toBe(0);
    expect(store.statistics.log.bytes).toBeLessThan(KIB);
    expect([await countOf(store, "b", 500), await sizeOf(store)]).toEqual([500, 560]);
    await store.close();
  });

  test("waits for the flush of the one before, however slow the disk is", async () => {
    const files = new MemoryFileSystem();
    const executor = new InlineExecutor(files, { stepwise: true });
    const store = await open({ executor }, files);
    await write(store, "a", 300);
    let isDone = false;
    const second = write(store, "b", 300).then(() => {
      isDone = true;
    });
    await settle();
    await write(store, "small", 1);
    expect(isDone).toBe(false);
    while (!isDone) {
      executor.step();
      await Bun.sleep(0);
      expect(wideCount(store)).toBeLessThan(2);
    }
    await second;
    expect(await countOf(store, "b", 300)).toBe(300);
  });

  test("leaves nothing beyond the limit, though it has deleted all keys and grown the index", async () => {
    const store = await open();
    await write(store, "kept", 20);
    const tooMuch = store.runUnit(() => {
      putAll(store, "kept", 10, 5);
      store.keyspace.removeAll();
      putAll(store, "many", 100_000, 1);
    });
    await expect(tooMuch).rejects.toThrow(/^OOM .* more than 8388608 bytes.*maxmemory/);
    expect([await countOf(store, "kept", 20), await countOf(store, "many", 100_000)]).toEqual([
      20, 0,
    ]);
    await write(store, "next", 300);
    store.housekeeping.maintain();
    await partsOf(store).segments.flushing;
    expect([await countOf(store, "kept", 20), await sizeOf(store)]).toEqual([20, 320]);
    await store.close();
  });

  test("leaves to the flush what it has overwritten in a grown index, if it is taken back", async () => {
    const store = await open();
    const refusal = new Refusal("ERR taken back");
    const overwrite = () =>
      store.runUnit(() => {
        putAll(store, "many", 10_000, 1);
        putAll(store, "kept", 20, 5);
        throw refusal;
      });
    // The first attempt leaves a wide segment, so that both versions are of one group.
    await expect(overwrite()).rejects.toBe(refusal);
    await write(store, "kept", 20, 10);
    await expect(overwrite()).rejects.toBe(refusal);
    await write(store, "next", 300);
    await settle();
    store.housekeeping.maintain();
    await partsOf(store).segments.flushing;
    expect([wideCount(store), await countOf(store, "kept", 20)]).toEqual([0, 20]);
    await store.close();
  });

  test("is recovered by a store that would not write it", async () => {
    const files = new MemoryFileSystem();
    const store = await open({}, files);
    await write(store, "many", 40_000, 1);
    await store.close();
    const small = await open({ unitBytesMax: 0 }, files);
    expect([await countOf(small, "many", 40_000), await sizeOf(small)]).toEqual([40_000, 40_000]);
    await expect(write(small, "b", 100)).rejects.toThrow(/^OOM/);
    await write(small, "c", 60);
    await small.close();
  });

  test("is refused if it would go below min-free-disk", async () => {
    const files = new MemoryFileSystem();
    files.capacityBytes = 2048 * KIB;
    const store = await open({ minFreeDiskBytes: () => 1500 * KIB }, files);
    await expect(write(store, "a", 600)).rejects.toThrow(/^MISCONF .*min-free-disk/);
    expect(await sizeOf(store)).toBe(0);
    await write(store, "a", 200);
    await store.close();
  });

  test("is refused if the disk has room for its frame, but not for its tables as well", async () => {
    const files = new MemoryFileSystem();
    files.capacityBytes = 8192 * KIB;
    const store = await open({ minFreeDiskBytes: () => 2048 * KIB }, files);
    await expect(write(store, "a", 5500)).rejects.toThrow(/^MISCONF .*min-free-disk/);
    await write(store, "a", 2900);
    await settle();
    store.housekeeping.maintain();
    await partsOf(store).segments.flushing;
    expect([wideCount(store), await sizeOf(store)]).toEqual([0, 2900]);
    await store.close();
  });

  test("gives a move the same pieces with and without the offset of the last one", async () => {
    const store = await open();
    await write(store, "a", 300);
    await settle();
    const { bytes } = (await store.log.readFrames(1, 1, 1))!;
    const slots = [{ start: 0, end: SLOT_COUNT / 2 }];
    let place = filterFrames(bytes, { index: 0, skip: 0 }, slots, 8 * KIB);
    let pieces = 0;
    for (; place.index === 0; pieces++) {
      const walked = filterFrames(bytes, { index: 0, skip: place.skip }, slots, 8 * KIB);
      place = filterFrames(bytes, place, slots, 8 * KIB);
      expect(place).toEqual(walked);
    }
    expect(pieces).toBeGreaterThan(10);
    await store.close();
  });
});

describe("a replica", () => {
  const wideUnit = (name: string) => (session: StoreSession) =>
    Array.from({ length: 9 }, (_, i) => session.put(`key-${i}`, Buffer.alloc(24 * KIB, name), 0));

  async function openWorld(segmentBytes = SEGMENT_BYTES): Promise<World> {
    const sizes = { segmentBytes, segmentCounts: [3, 3, 3] };
    const world = new World({ random: seededRandom(1), policy: "always", ...sizes });
    await world.open();
    return world;
  }

  test("drops a wide frame that the next writer lacks", async () => {
    const world = await openWorld();
    const [holder, successor] = world.replicas;
    await world.write(wideUnit("lost"));
    await settle();
    while (await world.ship(holder!));
    expect(holder!.log.active.arena.isWide).toBe(true);
    await holder!.kill();
    await world.elect(successor!);
    expect(world.units).toEqual([]);
    await world.converge();
    await world.write(wideUnit("kept"));
    await world.converge();
    await world.close();
  });

  test("takes two wide frames before it hears of a commit, and then gives their memory back", async () => {
    const world = await openWorld();
    const [quick, late] = world.replicas;
    const { pipeline, segments } = partsOf(world.writer.session.store);
    for (const name of ["one", "two"]) {
      await world.write(wideUnit(name));
      segments.endWide();
      while (await world.ship(quick!));
      await settle();
      world.committed = world.writer.log.commitIndex = world.writer.last;
      pipeline.commit(world.committed);
      quick!.replicated.replica.commit(world.committed);
      await segments.flush();
    }
    while (await world.ship(late!));
    expect(late!.log.segments.filter(({ arena }) => arena.isWide)).toHaveLength(2);
    await world.converge();
    await settle();
    for (const { session } of world.replicas) expect(wideCount(session.store)).toBe(0);
    await world.close();
  });

  test.each(["waits", "leads"])(
    "indexes a long frame over several turns and shows all of it at once: it %s",
    async (how) => {
      const count = 3 * SLICE_RECORDS;
      const world = await openWorld(2048 * KIB);
      const { store } = world.writer.session;
      const [node] = world.replicas;
      await write(store, "k", count, 1);
      await settle();
      while (await world.ship(node!));
      const { replica } = node!.replicated;
      const replicaStore = node!.session.store;
      replica.commit(node!.last);
      const seen = countOf(replicaStore, "k", count);
      await replicaStore.nextTurn();
      expect(partsOf(replicaStore).replay.records).toBeWithin(1, count);
      expect(replicaStore.committed).toBeLessThan(node!.last);
      expect(partsOf(replicaStore).segments.heldUnit).toBeDefined();
      if (how === "leads") node!.replicated.lead();
      expect([await seen, await sizeOf(replicaStore)]).toEqual([count, count]);
      expect([replica.indexing, replicaStore.committed]).toEqual([undefined, node!.last]);
      await world.close();
    },
  );

  test("indexes many short frames of one commit over several turns", async () => {
    const count = SLICE_RECORDS / 4;
    const world = await openWorld(4096 * KIB);
    const [node] = world.replicas;
    for (const name of "abcdefgh") {
      await write(world.writer.session.store, name, count, 1);
      await settle();
    }
    while (await world.ship(node!));
    const { store } = node!.session;
    node!.replicated.replica.commit(node!.last);
    expect(partsOf(store).replay.records).toBe(SLICE_RECORDS);
    expect(await countOf(store, "h", count)).toBe(count);
    expect([await sizeOf(store), store.committed]).toEqual([8 * count, node!.last]);
    await world.close();
  });

  test("becomes the writer with a long frame whose commit has waited for a hold", async () => {
    const count = SLICE_RECORDS + 1;
    const world = await openWorld(2048 * KIB);
    const [node] = world.replicas;
    await write(world.writer.session.store, "k", count, 1);
    await settle();
    while (await world.ship(node!));
    const { store } = node!.session;
    store.held.take(() => store.held.release());
    node!.replicated.replica.commit(node!.last);
    node!.replicated.lead();
    expect([store.hold.isTaken, store.committed]).toEqual([false, node!.last]);
    expect(await sizeOf(store)).toBe(count);
    await world.close();
  });

  test("that has been the writer indexes its long frame again over several turns", async () => {
    const count = 3 * SLICE_RECORDS;
    const world = await openWorld(2048 * KIB);
    const { writer } = world;
    await write(writer.session.store, "k", count, 1);
    await settle();
    const committed = writer.last;
    await write(writer.session.store, "doubtful", 1);
    await settle();
    const turns = new Set<number>();
    let turn = 0;
    const { advance } = Replay.prototype;
    using _ = spyOn(Replay.prototype, "advance").mockImplementation(function (
      this: Replay,
      ...parts
    ) {
      turns.add(turn);
      writer.clock.immediate(() => turn++);
      return advance.apply(this, parts);
    });
    await writer.stepDown(committed);
    expect(turns.size).toBeGreaterThanOrEqual(3);
    expect(await sizeOf(writer.session.store)).toBe(count);
    await world.close();
  });

  test("refuses its holder when the frames that wait have filled all arenas", async () => {
    const world = await openWorld();
    const [node] = world.replicas;
    const { store } = node!.session;
    const refusals: (string | undefined)[] = [];
    store.held.take((refusal) => {
      refusals.push(refusal?.reply);
      store.held.release();
    });
    const { pipeline } = partsOf(world.writer.session.store);
    let frames = 0;
    for (; refusals.length === 0 && frames < 20; frames++) {
      expect(store.committed).toBeLessThanOrEqual(node!.last - frames);
      await world.write((session) => [session.put("key", Buffer.alloc(24 * KIB, frames), 0)]);
      await settle();
      while (await world.ship(node!));
      world.committed = world.writer.log.commitIndex = world.writer.last;
      pipeline.commit(world.committed);
      node!.replicated.replica.commit(world.committed);
    }
    expect(refusals).toEqual([expect.stringMatching(/^TRYAGAIN the replica has no memory/)]);
    expect(frames).toBeGreaterThan(3);
    await world.converge();
    await world.close();
  });

  test("begins from a checkpoint whose frame is wide", async () => {
    const world = await openWorld();
    const [node] = world.replicas;
    await world.write((session) => [session.put("first", Buffer.from("abc"), 0)]);
    await world.converge();
    await world.writer.session.flush();
    await world.write(wideUnit("wide"));
    await world.converge();
    const checkpoint = (await world.writer.replicated.checkpoint())!;
    expect(checkpoint.files[1]!.bytes).toBeGreaterThan(3 * SEGMENT_BYTES);
    const staging = new CheckpointStaging(node!.fileSystem, "/data");
    for (const [number, { name, bytes }] of checkpoint.files.entries()) {
      const content = new Uint8Array(bytes);
      await checkpoint.read(number, 0, content);
      staging.write(name, content, 0);
      await staging.finish(name);
    }
    for (const _ of staging.complete(checkpoint));
    checkpoint.release();
    node!.session.store = await node!.replicated.install(staging);
    await world.checkReplica(node!);
    await world.write(wideUnit("later"));
    await world.converge();
    await world.close();
  });
});
