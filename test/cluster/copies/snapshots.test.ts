/** Members that return with older copies of their directories. */
import { describe, expect, test } from "bun:test";
import { type Machine, SESSION_MS } from "../../sim/scale/large-cluster.ts";
import { CopiedSet, findingsAt, snapshotOf } from "./copied-set.ts";

const LACKS = "the replica set lacks acknowledged writes that this node has";
const OLDER = "this node's directory is an older copy";
const KEYS = 60;

/** Takes snapshots of all machines, writes more, and switches them off. */
function outage(set: CopiedSet, writeCount: number) {
  const snapshots = new Map(set.machines.map((machine) => [machine, snapshotOf(machine)]));
  const { view } = set.ensemble;
  set.write(writeCount);
  set.runFor(2500);
  for (const machine of set.machines) set.switchOff(machine);
  set.runFor(2 * SESSION_MS);
  return { view, goBack: (machine: Machine) => set.switchOn(machine, snapshots.get(machine)) };
}

test("a node that returns while it is dropped is not called an older copy", () => {
  const set = new CopiedSet();
  const [replica] = set.replicas as [Machine];
  set.switchOff(replica);
  set.write(10);
  const heal = set.network.cut([set.writer.process.name], [replica.process.name]);
  set.switchOn(replica);
  set.runUntil("its document", () => replica.node!.document !== undefined);
  replica.coordinator!.freezeReads();
  set.runUntil("two members", () => set.writer.node!.document!.members.length === 2);
  replica.process.disk.slowness = 100;
  heal();
  set.runUntil("a doubt", () => replica.node!.member!.doubt.isOutdated);
  replica.coordinator!.thawReads();
  replica.process.disk.slowness = 1;
  set.expectWhole();
  set.runFor(3000);
  expect(set.logOf(replica)).not.toContain(OLDER);
});

describe("one copy in its node's place", () => {
  test.each([1, 2])("takes the primary's log in a set of two (seed %d)", (seed) => {
    const set = new CopiedSet({}, seed);
    const replica = set.shrink();
    const snapshot = snapshotOf(replica);
    set.write(10);
    set.runFor(500);
    set.switchOff(replica);
    set.switchOn(replica, snapshot);
    set.expectWhole();
    set.runFor(3000);
    expect(set.logOf(replica)).toContain(OLDER);
    expect(findingsAt(replica)).toEqual([]);
  });

  test("loses to the other member of two, though it has claimed alone before", () => {
    const set = new CopiedSet();
    const replica = set.shrink();
    const { writer } = set;
    outage(set, 10).goBack(replica);
    set.runUntil("its own epoch", () => replica.node!.member?.role === "writer");
    set.switchOn(writer);
    set.write(1);
    set.expectWhole();
    expect(findingsAt(writer)).toEqual([]);
  });

  test("does not keep the other member of two from claiming after its restart", () => {
    const set = new CopiedSet();
    const replica = set.shrink();
    const { writer } = set;
    const snapshot = snapshotOf(replica);
    set.write(10);
    set.runFor(500);
    set.switchOff(replica);
    replica.process.disk.slowness = 100;
    set.switchOn(replica, snapshot);
    set.runUntil("a finding", () => findingsAt(replica).length > 0);
    set.restart(writer);
    replica.process.disk.slowness = 1;
    set.write(1);
    set.expectWhole();
  });

  test("counts for no election once it knows what it lacks, unless an operator says so", () => {
    const set = new CopiedSet();
    const replica = set.shrink();
    const { writer } = set;
    const snapshot = snapshotOf(replica);
    set.write(10);
    set.runFor(500);
    set.switchOff(replica);
    replica.process.disk.slowness = 100;
    set.switchOn(replica, snapshot);
    set.runUntil("a finding", () => findingsAt(replica).length > 0);
    set.switchOff(writer);
    replica.process.disk.slowness = 1;
    const { epoch } = replica.node!.document!;
    set.runFor(20_000);
    expect(replica.node!.document!.epoch).toBe(epoch);
    expect(set.resultOf("a takeover", replica.node!.commands.takeOver([]))).toBeUndefined();
    set.runUntil("a claim", () => replica.node!.member!.role === "writer");
  });
});

describe("two copies", () => {
  test.each([1, 4])("lose nothing if the third node starts with them (seed %d)", (seed) => {
    const set = new CopiedSet({}, seed);
    const [first, second, current] = set.machines as [Machine, Machine, Machine];
    const { goBack } = outage(set, 10);
    goBack(first);
    goBack(second);
    set.runUntil("a claim", () => [first, second].some(({ node }) => node!.member?.phase));
    set.switchOn(current);
    set.expectWhole();
  });

  /** The two serve before the third node starts. */
  function fork(lostCount: number, newCount: number) {
    const set = new CopiedSet();
    set.retainBytesMax = 100_000;
    // The first frame of a log is known to be committed, so the lost ones must not begin a segment.
    set.write(3);
    set.runFor(500);
    const [first, second, current] = set.machines as [Machine, Machine, Machine];
    const { view, goBack } = outage(set, lostCount);
    set.ensemble.goBack(view);
    goBack(first);
    goBack(second);
    set.runUntil("two members", () => set.writer?.node?.document?.members.length === 2);
    set.write(newCount);
    return { set, current };
  }

  test.each([
    ["from the log", 10, 1],
    ["a single write, the last one before a pause", 1, 1],
    ["from the offer of a checkpoint", 10, 100],
  ])("leave the third its data, and it finds what they lack: %s", (what, lostCount, newCount) => {
    const { set, current } = fork(lostCount, newCount);
    expect(set.writer.node!.store.log.firstIndex > KEYS + 20).toBe(what.includes("checkpoint"));
    for (let start = 0; start < 2; start++) {
      set.switchOn(current);
      set.runFor(15_000);
      expect(findingsAt(current)).toEqual([expect.stringContaining("dkv export /data")]);
      expect(set.keyCount(current)).toBe(KEYS + 3 + lostCount);
      expect(findingsAt(current)[0]).toContain(` to ${current.node!.member!.lastIndex})`);
      expect(current.node!.member!.hearsWriter).toBe(false);
      expect(set.writer.node!.document!.members).toHaveLength(2);
      expect(set.logOf(current).split(LACKS)).toHaveLength(start + 2);
      set.switchOff(current);
    }
  });

  test("leave the third its data if it claims itself", () => {
    const set = new CopiedSet();
    const [first, second, current] = set.machines as [Machine, Machine, Machine];
    const { goBack } = outage(set, 10);
    goBack(first);
    goBack(second);
    set.write(1);
    for (const machine of [first, second]) set.switchOff(machine);
    set.switchOn(current);
    set.onStarted = (node) => node.candidacy.configure({ priority: 0, isManualOnly: false });
    set.runFor(2 * SESSION_MS);
    set.switchOn(second);
    set.runFor(15_000);
    expect(set.logOf(current)).toContain("the best log lacks frames that are committed here");
    expect(findingsAt(current)).toEqual([expect.stringContaining(LACKS)]);
    expect(set.keyCount(current)).toBe(KEYS + 10);
  });
});

test("a node drops the writes that a TAKEOVER has given up, and becomes a member again", () => {
  const set = new CopiedSet({ syncPolicy: "everysec" });
  const [first, second, current] = set.machines as [Machine, Machine, Machine];
  const { goBack } = outage(set, 10);
  goBack(first);
  goBack(second);
  set.runFor(SESSION_MS);
  expect(set.resultOf("a takeover", first.node!.commands.takeOver([]))).toBeUndefined();
  set.write(1);
  set.switchOn(current);
  set.runUntil("a member", () => current.node!.member?.status().isMember === true);
  set.runFor(1000);
  expect(set.logOf(current)).toContain("dropped its data");
  expect(set.logOf(current)).not.toContain(LACKS);
  expect(set.keyCount(current)).toBe(set.keyCount(set.writer));
});
