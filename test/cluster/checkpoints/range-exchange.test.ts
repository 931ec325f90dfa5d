/** A replica set refetches its corrupt tables, or makes room for a copy, in simulated time. DKV_REFETCH_SEEDS sets the number of seeds. */
import { describe, expect, spyOn, test } from "bun:test";
import { RangeExchange } from "../../../src/cluster/checkpoints/range-exchange.ts";
import { Compactor } from "../../../src/lsm/compaction/compactor.ts";
import { look } from "../../sim/cluster/store-contents.ts";
import { SimRandom } from "../../sim/random.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import { execute } from "../../sim/string-commands.ts";
import { partsOf } from "../../support/store-parts.ts";
import { healthOf, SickSet, withoutRefetch } from "../node/sick-set.ts";

const SEEDS = Number(process.env["DKV_REFETCH_SEEDS"] ?? 3);

const copiesOf = (set: SickSet) =>
  set.nodes.reduce((sum, { checkpoints }) => sum + checkpoints.begunCount, 0);
const isMember = ({ node }: Machine) => node!.member!.status().isMember;

/** Damages another key at each node, and runs until all know. */
function corruptAll(set: SickSet): void {
  for (const [at, machine] of set.machines.entries())
    healthOf(machine).suspect(set.spoil(machine, `<${at + 1}>`).path);
  set.runUntil("known damage", () => set.machines.some((each) => healthOf(each).isCorrupt));
}

/** Leaves less room than a copy needs. */
function fillDisk({ process: { disk } }: Machine, freeBytes = 330_000): void {
  disk.foreignBytes = disk.freeBytes - freeBytes;
}

function expireAt(set: SickSet, key: string): void {
  const { store } = set.writer.node!;
  const change = () => {
    store.select(Buffer.from(key), 0, key.length);
    store.find();
    store.setExpiry(2 ** 45);
  };
  set.resultOf("EXPIRE", look(store, 0, change));
}

describe("a refetch", () => {
  test("heals a replica without room for a copy, which stays a member", () => {
    const set = new SickSet({ tuning: { cacheBytes: 0, targetTableBytes: 32 * 1024 } });
    set.write(200);
    set.runFor(500);
    const { document } = set.writer.node!;
    // A merge leaves 1 MiB free.
    fillDisk(set.replicas[0]!, 1_200_000);
    set.corrupt(set.replicas[0]!);
    set.expectWhole();
    expect([copiesOf(set), set.writer.node!.document]).toEqual([0, document]);
  });

  test("heals a wrong bit at each node, beside writes and without a copy", () => {
    const set = new SickSet();
    corruptAll(set);
    set.write(40);
    set.runFor(3000);
    set.expectWhole();
    expect(copiesOf(set)).toBe(0);
  });

  test("changes nothing while all nodes lack the same key, and heals once one reads it again", () => {
    const set = new SickSet();
    const spoiled = set.machines.map((machine) => set.spoil(machine, "<1>"));
    for (const [at, machine] of set.machines.entries())
      healthOf(machine).suspect(spoiled[at]!.path);
    set.runFor(11_000);
    const hasTable = ({ process }: Machine, at: number) =>
      process.disk.image().has(spoiled[at]!.path);
    expect(set.machines.map(hasTable)).toEqual([true, true, true]);
    spoiled[set.machines.indexOf(set.replicas[0]!)]!.flip();
    set.expectWhole();
  });

  test("that meets unknown damage in an older table refetches that one, too, without a copy", () => {
    const set = new SickSet({
      tuning: { cacheBytes: 0, partitions: 1, level0Trigger: 64, level0DepthMax: 99 },
    });
    const sick = set.replicas[0]!;
    const { store } = set.writer.node!;
    const setKey = (value: string) => {
      const run = () => execute(store, Buffer.from("key"), { kind: "set", value });
      set.resultOf("SET", look(store, 0, run));
      set.write(30);
      set.runFor(500);
    };
    setKey("[older]");
    setKey("[newer]");
    set.spoil(sick, "[older]");
    healthOf(sick).suspect(set.spoil(sick, "[newer]").path);
    set.runFor(8000);
    set.expectWhole();
    expect([copiesOf(set), partsOf(sick.node!.store).lsm.corruption.repairCount]).toEqual([0, 2]);
  });

  test("gives way to a copy if no member answers, as those of an older version", () => {
    const set = new SickSet();
    using _ = spyOn(RangeExchange.prototype, "receive").mockReturnValue(undefined);
    set.corrupt(set.replicas[0]!);
    set.expectWhole();
    expect(copiesOf(set)).toBe(1);
  });

  test.each([
    ["no member has flushed since", 0, 0],
    ["the others have flushed since: it takes a copy", 40, 1],
  ])("ends the wait of a replica for the base of a patch if %s", (_, writes, copies) => {
    const set = new SickSet();
    const sick = set.replicas[0]!;
    for (const { store } of set.nodes) partsOf(store).segments.flushAll();
    set.runFor(500);
    set.spoil(sick, "<1>");
    expireAt(set, "1");
    set.runUntil("the wait", () => sick.node!.store.replica!.unreadBase !== undefined);
    set.write(writes);
    set.runUntil("its end", () => sick.node!.store.replica?.unreadBase === undefined, 10_000);
    set.expectWhole();
    expect([copiesOf(set), healthOf(sick).hasLostKeys]).toEqual([copies, false]);
  });

  test("heals a wrong bit at each node while both replicas wait for a base", () => {
    const set = new SickSet();
    for (const [at, machine] of set.replicas.entries()) {
      set.spoil(machine, `<${at + 1}>`);
      expireAt(set, `${at + 1}`);
    }
    healthOf(set.writer).suspect(set.spoil(set.writer, "<3>").path);
    set.write(40);
    set.runFor(3000);
    set.expectWhole();
  });

  for (let seed = 1; seed <= SEEDS; seed++)
    test(`loses no write in a power failure while its table is written (seed ${seed})`, () => {
      const random = new SimRandom(seed);
      const set = new SickSet({ scrubSeconds: () => 2 }, seed);
      const { refetch } = Compactor.prototype;
      using spy = spyOn(Compactor.prototype, "refetch").mockImplementationOnce(function (
        this: Compactor,
        ...values
      ) {
        for (const { process } of set.machines)
          process.disk.crashAfter(1 + random.below(12), "power");
        return refetch.apply(this, values);
      });
      corruptAll(set);
      set.runUntil("a refetch", () => spy.mock.calls.length > 0);
      set.runFor(300);
      for (const machine of set.machines) {
        machine.process.disk.stopFailing();
        set.switchOff(machine);
        machine.process.boot();
      }
      set.write(3);
      set.runFor(5000);
      set.expectWhole();
    });
});

describe("a replica that needs a copy, and has no room for it,", () => {
  const lose = ({ node }: Machine) =>
    partsOf(node!.store).lsm.corruption.noteLoss(new Error("lost") as never);

  test.each([0, 10])("leaves the set and drops its data, beside %d writes", (writes) => {
    const set = new SickSet();
    const sick = set.replicas[0]!;
    fillDisk(sick);
    lose(sick);
    set.runUntil("a refusal", () => sick.node!.checkpoints.refusal !== undefined);
    set.write(writes);
    const { store } = sick.node!;
    set.runUntil("the drop", () => sick.node!.store !== store, 15_000);
    expect(isMember(sick)).toBe(false);
    set.expectWhole();
  });

  test.each(["is absent", "is corrupt, too"])("stays if the other replica %s", (how) => {
    using _ = withoutRefetch();
    const set = new SickSet();
    const [sick, other] = set.replicas as [Machine, Machine];
    if (how === "is absent") set.switchOff(other);
    else for (const act of [fillDisk, lose]) act(other);
    set.runFor(4000);
    fillDisk(sick);
    lose(sick);
    const { store, member } = sick.node!;
    set.runUntil("a refusal", () => sick.node!.checkpoints.refusal !== undefined, 30_000);
    const last = member!.lastIndex;
    set.write(1, false);
    set.runUntil("that write", () => member!.lastIndex > last, 200);
    set.runFor(12_000);
    expect([isMember(sick), sick.node!.store === store]).toEqual([true, true]);
  });

  test("takes frames again within two seconds if a commit waits for it", () => {
    const set = new SickSet();
    const [sick, other] = set.replicas as [Machine, Machine];
    fillDisk(sick);
    lose(sick);
    set.runUntil("a refusal", () => sick.node!.checkpoints.refusal !== undefined);
    other.process.disk.syncMicros = () => 10_000_000;
    const startMs = set.nowMs;
    set.write(1);
    expect(set.nowMs - startMs).toBeWithin(1000, 2000);
  });
});
