/** A replica set with disks that hang or return wrong bits, in simulated time. */

import { describe, expect, spyOn, test } from "bun:test";
import { CheckpointSender } from "../../../src/cluster/checkpoints/checkpoint-sender.ts";
import { ArenaPool } from "../../../src/wal/segment.ts";
import { look } from "../../sim/cluster/store-contents.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import { execute } from "../../sim/string-commands.ts";
import { useUpInodes } from "../../support/disk-damage.ts";
import { partsOf } from "../../support/store-parts.ts";
import { healthOf, SickSet, withoutRefetch } from "../node/sick-set.ts";

/** Makes the next sync of the machine's disk take so long. */
function delaySync({ process: { disk } }: Machine, ms: number): void {
  const { syncMicros } = disk;
  disk.syncMicros = () => {
    disk.syncMicros = syncMicros;
    return 1000 * ms;
  };
}

const epochOf = (set: SickSet) => Math.max(...set.nodes.map(({ member }) => member!.epoch));

describe("a writer whose sync hangs", () => {
  test("hands over within 5 s, refuses the role for a while, and is a member again afterwards", () => {
    const set = new SickSet();
    const sick = set.writer;
    delaySync(sick, 24_000);
    set.write(1);
    set.runUntil("a handover", () => (set.writer ?? sick) !== sick, 5000);
    set.write(3);
    set.runUntil("a stall", () => healthOf(sick).state === "stalled");
    set.expectWhole();
    expect(healthOf(sick).state).toBe("sound");
    expect(sick.node!.candidacy.request(sick.node!.document!)).toContain("has stalled");
  });

  test("hands over with appendfsync everysec once it counts as stalled", () => {
    const set = new SickSet({ syncPolicy: "everysec" });
    const sick = set.writer;
    delaySync(sick, 60_000);
    set.write(1);
    expect(set.runUntil("a handover", () => (set.writer ?? sick) !== sick)).toBeWithin(
      20_000,
      27_000,
    );
  });

  test.each([
    ["all disks are slow, and its own is the slowest", "always", [9000, 6000, 6000]],
    ["only one other disk does better", "always", [4900, 4900, 1]],
    [
      "all disks hang, and members acknowledge without a sync",
      "everysec",
      [27_000, 27_000, 27_000],
    ],
  ] as const)("keeps its role if %s", (_, syncPolicy, delaysMs) => {
    const set = new SickSet({ syncPolicy });
    set.runFor(1000);
    const [epoch, { member }] = [epochOf(set), set.writer.node!];
    for (const [at, machine] of [set.writer, ...set.replicas].entries())
      delaySync(machine, delaysMs[at]!);
    set.write(1, false);
    const endMs = set.nowMs + delaysMs[0] + 1500;
    set.runUntil("the end", () => set.nowMs > endMs || member!.admission !== "accept");
    expect([epochOf(set), member!.admission]).toEqual([epoch, "accept"]);
  });

  test("remembers a slow sync for some seconds", () => {
    const set = new SickSet();
    delaySync(set.writer, 1000);
    set.write(1);
    set.runFor(2000);
    expect(healthOf(set.writer).recentSyncWaitMs).toBeWithin(700, 1001);
    set.runFor(45_000);
    expect(healthOf(set.writer).recentSyncWaitMs).toBeLessThan(130);
  });

  test("does not count a long step of its own against the disk", () => {
    const set = new SickSet();
    const busy = set.writer;
    delaySync(busy, 6000);
    set.write(1);
    set.runFor(300);
    busy.process.pause();
    set.runFor(5000);
    busy.process.resume();
    set.runFor(200);
    expect(healthOf(busy).syncWaitMs).toBeWithin(1, 600);
  });
});

/** Makes the calls of that kind hang for files whose paths match. */
function hang({ process }: Machine, kind: RegExp, ms: number): void {
  process.disk.hangMicros = (operation, path) =>
    kind.test(`${operation} ${path}`) ? 1000 * ms : 0;
}

function beginRead({ node }: Machine, key: string): void {
  void look(node!.store, 0, (store) => execute(store, Buffer.from(key), { kind: "get" }));
}

describe("a writer whose other calls hang", () => {
  const COLD = { tuning: { cacheBytes: 0, forceAsync: true } };

  test("hands over within 5 s of a read, and counts as stalled", () => {
    const set = new SickSet(COLD);
    const sick = set.writer;
    hang(sick, /^read/, 21_000);
    beginRead(sick, "1");
    set.runUntil("a handover", () => (set.writer ?? sick) !== sick, 5000);
    hang(sick, /^read/, 0);
    set.write(3);
    set.runUntil("a stall", () => healthOf(sick).state === "stalled", 17_000);
    set.expectWhole();
  });

  test.each([/^write.*table/, /^sync.*MANIFEST/, /^write.*log/])(
    "is replaced within 5 s of %p",
    (kind) => {
      const set = new SickSet();
      const sick = set.writer;
      const { store } = sick.node!;
      hang(sick, kind, 60_000);
      const call = { kind: "set", value: "v".repeat(6000) } as const;
      const timer = sick.process.life!.clock.every(5, () => {
        if (healthOf(sick).isFlushAwaited) return timer.cancel();
        void look(store, 0, () => execute(store, Buffer.from("key"), call));
      });
      set.runUntil("a successor", () => set.writers.some((each) => each !== sick), 5000);
    },
  );

  test("keeps its role until it is stalled if no client waits", () => {
    const set = new SickSet();
    const sick = set.writer;
    void healthOf(sick).watch(new Promise(() => undefined));
    expect(set.runUntil("a handover", () => (set.writer ?? sick) !== sick)).toBeWithin(
      24_000,
      25_000,
    );
  });

  test.each(["all disks hang", "its disk has been slow before"])("keeps its role if %s", (why) => {
    const set = new SickSet(COLD);
    const { writer } = set;
    if (why === "all disks hang") for (const each of set.replicas) hang(each, /^sync/, 9000);
    else delaySync(writer, 1500);
    if (why !== "all disks hang") set.write(1);
    set.runFor(1600);
    hang(writer, /^read/, 7000);
    beginRead(writer, "1");
    set.runFor(6000);
    expect(healthOf(writer).waitMs).toBeGreaterThan(5000);
    expect(writer.node!.member!.admission).toBe("accept");
  });
});

test("a replica without a free inode counts as full, and catches up when there are some", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const freeInodes = useUpInodes(sick.process.life!.fileSystem);
  using extend = spyOn(ArenaPool.prototype, "extend");
  set.write(30);
  set.runFor(5000);
  expect([healthOf(sick).state, extend.mock.calls.length]).toEqual(["full", 0]);
  freeInodes();
  set.expectWhole();
});

test("a recount ends at a writer and at its replicas, and keeps right counts as they are", () => {
  const set = new SickSet();
  for (const { lsm, log } of set.nodes.map(({ store }) => partsOf(store)))
    lsm.recount.noteGuess(log.nextSequence);
  const isCounting = ({ process }: Machine) =>
    process.life!.fileSystem.exists("/data/tables/RECOUNT");
  set.runUntil("its end", () => !set.machines.some(isCounting), 5000);
  set.expectWhole();
});

/** Makes a replica miss a change of a hash, by a bit that is wrong or unreadable for a moment. */
function missChange(set: SickSet, replica: Machine, isUnreadable = false): void {
  const { store } = set.writer.node!;
  const put = (field: string, value: string) => {
    const change = () => {
      store.select(Buffer.from("hash"), 0, 4);
      const hash = store.collections.hash();
      hash.select(Buffer.from(field), 0, field.length);
      hash.put(Buffer.from(value), 0, value.length);
      hash.save();
    };
    set.resultOf("HSET", look(store, 0, change));
  };
  for (let i = 0; i < 10; i++) put(`field-${i}`, "v".repeat(60));
  set.write(60);
  set.restart(replica);
  set.runUntil("a writer", () => replica.node!.member?.hearsWriter === true);
  const { path, offset, flip } = set.spoil(replica, "field-9");
  const { badSectors } = replica.process.disk;
  if (isUnreadable) badSectors.set(path, offset);
  put("balance", "1");
  set.runUntil("a wait", () => replica.node!.store.replica!.unreadBase !== undefined, 1000);
  badSectors.clear();
  flip();
}

describe("corrupt data", () => {
  test.each(["writer", "replica"])(
    "at the %s is found by the scrub, and replaced while the set is idle",
    (role) => {
      const set = new SickSet({ scrubSeconds: () => 2 });
      const { writer } = set;
      const sick = role === "writer" ? writer : set.replicas[0]!;
      set.spoil(sick, "<1>");
      set.runUntil("the scrub", () => healthOf(sick).state === "corrupt", 5000);
      set.expectWhole();
      expect(set.writer === writer).toBe(role === "replica");
    },
  );

  test("at both replicas is replaced beside writes, and they stay members", () => {
    using _ = withoutRefetch();
    const set = new SickSet();
    for (const replica of set.replicas) healthOf(replica).suspect(set.spoil(replica, "<1>").path);
    set.runUntil("known damage", () => set.replicas.some((each) => healthOf(each).isCorrupt));
    const { document } = set.writer.node!;
    set.write(200);
    set.expectWhole();
    expect(set.writer.node!.document).toEqual(document);
    expect(set.writer.node!.checkpoints.begunCount).toBe(2);
  });

  test("at the writer is found by a copy that fails, and the new node gets a sound one", () => {
    const set = new SickSet();
    const [sick, emptied] = [set.writer, set.replicas[0]!];
    set.spoil(sick, "<1>");
    set.switchOff(emptied);
    emptied.process.disk.wipe();
    emptied.process.boot();
    set.expectWhole();
    expect(set.writer === sick).toBe(false);
  });

  test("in the log that is kept for a replica makes that get a copy", () => {
    const damage: string[] = [];
    const set = new SickSet({ onDamage: (error) => damage.push(error.message) });
    const absent = set.replicas[0]!;
    set.switchOff(absent);
    set.write(80);
    const { path } = set.spoil(set.writer, "<75>", ".log");
    absent.process.boot();
    set.runUntil("a report", () => damage.length > 0, 10_000);
    // A start would refuse that file.
    expect(set.writer.process.disk.image().has(path)).toBe(false);
    set.expectWhole();
    expect(damage).toEqual([expect.stringContaining(path)]);
  });

  test("that has cost a replica a key is replaced, though its tables read well", () => {
    const set = new SickSet();
    partsOf(set.replicas[0]!.node!.store).lsm.corruption.noteLoss(new Error("lost"));
    set.expectWhole();
    expect(set.writer.node!.checkpoints.begunCount).toBe(1);
  });

  test("under a patch costs a replica no hash, if its tables read well again", () => {
    const set = new SickSet();
    missChange(set, set.replicas[0]!);
    set.expectWhole();
  });

  test("in a bad sector under a patch does not end a replica", () => {
    const set = new SickSet();
    missChange(set, set.replicas[0]!, true);
    set.expectWhole();
  });

  test("on all nodes makes none hand over or drop anything, and a new node inherits the mark of a lost key", () => {
    const set = new SickSet();
    const { writer, replicas } = set;
    const epoch = epochOf(set);
    const lose = ({ node }: Machine) =>
      partsOf(node!.store).lsm.corruption.noteLoss(new Error("lost"));
    for (const replica of replicas) lose(replica);
    set.runFor(210);
    lose(writer);
    set.runFor(2000);
    expect(writer.node!.checkpoints.begunCount).toBe(0);
    set.switchOff(replicas[0]!);
    replicas[0]!.process.disk.wipe();
    replicas[0]!.process.boot();
    set.runFor(12_000);
    expect([epochOf(set), writer.node!.checkpoints.begunCount]).toEqual([epoch, 1]);
    expect(replicas[0]!.node!.member!.status().isMember).toBe(true);
    expect(set.machines.map((each) => healthOf(each).hasLostKeys)).toEqual([true, true, true]);
    writer.process.life!.fileSystem.remove("/data/tables/LOST");
    set.expectWhole();
  });

  test("is replaced within the replica's memory, even if that is killed while it replays its log", () => {
    using _ = withoutRefetch();
    const set = new SickSet({ syncPolicy: "everysec" });
    const sick = set.replicas[0]!;
    const { process } = sick;
    const renew = spyOn(sick.node!.member!, "renew").mockReturnValue(false);
    set.corrupt(sick);
    set.runUntil("a complete copy", () => renew.mock.calls.length > 0);
    set.write(200);
    renew.mockRestore();
    const hasFile = (part: string) => [...process.disk.image().keys()].join().includes(part);
    set.runUntil("the switch", () => !hasFile(".corrupt"));
    process.crash("kill");
    sick.node = undefined;
    using extend = spyOn(ArenaPool.prototype, "extend");
    process.boot();
    set.expectWhole();
    expect([extend.mock.calls.length, hasFile("COMMITTED")]).toEqual([0, false]);
  });

  test("at a replica without room for a copy is asked for ever more rarely, and soon after there is room", () => {
    using _ = withoutRefetch();
    const set = new SickSet();
    const sick = set.replicas[0]!;
    const { disk } = sick.process;
    // With two sound members beside it, the replica would leave the set.
    set.replicas[1]!.node!.candidacy.configure({ priority: 0, isManualOnly: false });
    disk.foreignBytes = disk.freeBytes - 300_000;
    using offer = spyOn(CheckpointSender.prototype, "offer");
    set.corrupt(sick);
    set.runFor(35_000);
    expect(offer).toHaveBeenCalledTimes(2);
    expect(partsOf(sick.node!.store).log.kept.copy.retention).toBeUndefined();
    disk.foreignBytes = 0;
    set.runUntil("sound tables", () => !healthOf(sick).isCorrupt, 5000);
    set.expectWhole();
  });

  test("at a writer that has to keep its role is offered to no corrupt replica", () => {
    using _ = withoutRefetch();
    const set = new SickSet();
    for (const { node } of set.replicas)
      node!.candidacy.configure({ priority: 0, isManualOnly: false });
    set.corrupt(set.writer);
    set.corrupt(set.replicas[0]!);
    set.runFor(3000);
    expect(set.writer.node!.checkpoints.begunCount).toBe(0);
  });

  test("stays in place if the replica's log waits for the room that the copy has taken", () => {
    using _ = withoutRefetch();
    const set = new SickSet();
    const sick = set.replicas[0]!;
    const { member, store } = sick.node!;
    const { disk } = sick.process;
    const renew = spyOn(member!, "renew").mockReturnValue(false);
    set.corrupt(sick);
    set.runUntil("a complete copy", () => renew.mock.calls.length > 0);
    disk.foreignBytes = disk.freeBytes;
    store.housekeeping.checkDisk();
    set.write(1);
    set.runFor(50);
    renew.mockRestore();
    set.runUntil("its end", () => sick.node!.checkpoints.receiving === undefined, 10_000);
    using offer = spyOn(CheckpointSender.prototype, "offer");
    disk.foreignBytes += disk.freeBytes;
    set.write(1);
    set.runFor(22_000);
    expect(offer).not.toHaveBeenCalled();
    disk.foreignBytes = 0;
    set.expectWhole();
  });

  test("stays in place if the replica's log has lost the checkpoint's frame, until the next copy", () => {
    using _ = withoutRefetch();
    const set = new SickSet();
    const sick = set.replicas[0]!;
    const path = set.corrupt(sick);
    const { store } = sick.node!;
    set.runUntil("a copy", () => sick.node!.checkpoints.receiving !== undefined);
    // As if a flush had deleted those files while the store closed.
    const { log } = partsOf(store);
    const close = log.close.bind(log);
    log.close = () => {
      close();
      Object.defineProperty(log, "segments", { value: [] });
    };
    set.runUntil("its end", () => sick.node!.store !== store);
    expect([healthOf(sick).isCorrupt, sick.process.disk.image().has(path)]).toEqual([true, true]);
    set.expectWhole();
  });
});
