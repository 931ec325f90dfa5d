/** Only a learner that its set does not need leaves it, and it removes its own data and nothing else. */
import { describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { replicaSetDocument } from "../../../src/cluster/coordination/documents.ts";
import { setPath } from "../../../src/cluster/coordination/paths.ts";
import { finishLeaving, giveUpData, leaveSet } from "../../../src/cluster/operator/leave-set.ts";
import { encodeMemberState } from "../../../src/cluster/start/member-file.ts";
import { LargeCluster, type Machine, PERIOD_MS } from "../../sim/scale/large-cluster.ts";
import { CLUSTER, FormingWorld, nodeIdOf } from "../node/forming-world.ts";

/** A set of three members and a learner, the fourth node. */
function setWithLearner() {
  const world = new FormingWorld(1);
  const shape = { initialSets: 1, replicationFactor: 3, writeQuorum: 2 };
  for (let at = 0; at < 3; at++) world.add(shape);
  world.until("the set is formed", () => world.placed === 3);
  const { id } = world.sets[0]!;
  const { coordinator, formation } = world.add(shape);
  formation.invite(id);
  world.until("the spare joins", () => world.placed === 4);
  const change = (fields: object) => {
    const path = setPath(id);
    const data = replicaSetDocument.encode({ ...world.sets[0]!, ...fields });
    const { version } = world.ensemble.view.get(path)!;
    world.ensemble.commit([{ kind: "write", path, data, version }], 0);
  };
  change({ phase: "ACTIVE", writer: nodeIdOf(1), claim: "c".repeat(32) });
  const leave = (at: number, hearsQuorum = () => true) =>
    world.settled(leaveSet(coordinator, { setId: id, nodeId: nodeIdOf(at), hearsQuorum }));
  return { world, coordinator, change, leave };
}

test("a learner leaves a complete set, and a member does not", () => {
  const { world, leave } = setWithLearner();
  expect(leave(2)).toStartWith("ERR this node is a member");
  expect(leave(4)).toBeUndefined();
  expect(world.sets[0]).toMatchObject({ members: { length: 3 }, learners: [] });
});

test("a learner stays while a member is absent", () => {
  const { world, leave } = setWithLearner();
  world.settled(world.nodes[2]!.coordinator.close());
  expect(leave(4)).toStartWith("ERR its replica set has 2 of 3 members present");
  expect(world.sets[0]!.learners).toHaveLength(1);
});

test("a learner stays while its set has no writer, though all members seem present", () => {
  const { world, change, leave } = setWithLearner();
  expect(leave(4, () => false)).toStartWith("TRYAGAIN its replica set has no primary");
  change({ phase: "RECOVERING" });
  expect(leave(4)).toStartWith("TRYAGAIN its replica set has no primary");
  expect(world.sets[0]!.learners).toHaveLength(1);
});

test("a learner that becomes a member while it leaves stays one", () => {
  const { world, coordinator, change, leave } = setWithLearner();
  const write = coordinator.write.bind(coordinator);
  coordinator.write = (...words) => {
    const { members, learners } = world.sets[0]!;
    change({ members: [...members.slice(0, 2), ...learners], learners: members.slice(2) });
    return write(...words);
  };
  expect(leave(4)).toStartWith("ERR this node is a member");
});

const MEMBER = encodeMemberState({
  ...{ nodeId: nodeIdOf(1), clusterId: CLUSTER, setId: "", incarnation: 1, marksFrom: null },
  ...{ promise: { epoch: 0, leaseMs: 0 }, bootId: crypto.randomUUID(), isExposed: false },
});

function filesAfter(
  names: readonly string[],
  act: typeof giveUpData,
  content: Uint8Array | string = MEMBER,
): string[] {
  const directory = mkdtempSync(join(tmpdir(), "dkv-leave-"));
  try {
    for (const path of names.map((name) => join(directory, name))) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, content);
    }
    act(new DiskFileSystem(), directory);
    const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
    return entries.flatMap((entry) => (entry.isFile() ? entry.name : [])).sort();
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("the data is removed, also after an interruption, and other files stay", () => {
  const data = ["IDENTITY", "USERS", "wal/1.log", "tables/CURRENT", "dkv-backup-state/SENT"];
  const others = ["LOCK", "dkv.conf", "dump.rdb"];
  expect(filesAfter(["MEMBER", ...data, ...others], giveUpData)).toEqual(others);
  expect(filesAfter(["LEFT", ...data.slice(0, 3), ...others], finishLeaving)).toEqual(others);
});

test("a start removes nothing from a directory that has not left, or has joined since", () => {
  expect(filesAfter(["IDENTITY"], finishLeaving)).toEqual(["IDENTITY"]);
  expect(filesAfter(["IDENTITY", "LEFT", "MEMBER"], finishLeaving)).toEqual(["IDENTITY", "MEMBER"]);
});

test("a start removes nothing from volumes that are newer than the directory that has left", () => {
  const stamp = (timeMs: number) => `STAMP-${"0".repeat(16)}-1-${timeMs}`;
  const files = ["LEFT", stamp(1), `wal/${stamp(2)}`, `tables/${stamp(2)}`];
  expect(() => filesAfter(files, finishLeaving)).toThrow("wal is newer");
});

test("a start removes nothing because of an operator's file or folder LEFT", () => {
  for (const content of ["", "notes", "x".repeat(5000)])
    expect(filesAfter(["IDENTITY", "LEFT"], finishLeaving, content)).toEqual(["IDENTITY", "LEFT"]);
  expect(filesAfter(["IDENTITY", "LEFT/a"], finishLeaving)).toEqual(["IDENTITY", "a"]);
});

test("folders within the data's folders stay, and so does what a link there leads to", () => {
  const withLinks: typeof giveUpData = (fileSystem, directory) => {
    symlinkSync(`${directory}/copies`, `${directory}/tables/older`);
    symlinkSync(`${directory}/gone`, `${directory}/tables/dangling`);
    giveUpData(fileSystem, directory);
    rmSync(`${directory}/tables/older`);
  };
  const names = ["MEMBER", "tables/CURRENT", "copies/a", "wal/lost+found/b", "spool/c"];
  expect(filesAfter(names, withLinks)).toEqual(["a", "b", "c"]);
});

describe("a whole node that has become a learner by CLUSTER JOIN", () => {
  function start() {
    const cluster = new LargeCluster(1, 1);
    const members = cluster.add(3);
    cluster.runUntil("the set serves", () => cluster.isServedBy(1));
    const [learner] = cluster.add(1) as [Machine];
    const { id } = members[0]!.node!.document!;
    cluster.runUntil("it takes the command", () => {
      return learner.node !== undefined && learner.node.commands.joinSet(id, false) === undefined;
    });
    cluster.runUntil("it hears the writer", () => learner.node!.member?.hearsWriter === true);
    return { cluster, members, node: learner.node!, coordinator: learner.coordinator! };
  }

  test("leaves, and does not join again", () => {
    const { cluster, node } = start();
    expect(cluster.resultOf("it leaves", node.commands.leaveSet())).toBeUndefined();
    cluster.runFor(2 * PERIOD_MS);
    expect(node.document!.learners).toEqual([]);
  });

  test.each(["all members", "the replicas"])("stays after %s have died a moment ago", (dead) => {
    const { cluster, members, node } = start();
    const [writer] = cluster.writers;
    for (const each of members)
      if (each !== writer || dead === "all members") cluster.switchOff(each);
    cluster.runFor(1800);
    expect(cluster.resultOf("it refuses", node.commands.leaveSet())).toStartWith(
      "TRYAGAIN its replica set",
    );
  });

  test("joins again if it was removed by a write whose outcome it has not learnt", () => {
    const { cluster, node, coordinator } = start();
    const write = coordinator.write.bind(coordinator);
    const outcome = Promise.withResolvers<{ kind: "unknown" }>();
    coordinator.write = (...words) => write(...words).then(() => outcome.promise);
    const leaving = node.commands.leaveSet();
    cluster.runFor(2000);
    expect(node.document!.learners).toEqual([]);
    coordinator.write = write;
    outcome.resolve({ kind: "unknown" });
    expect(cluster.resultOf("it gives up", leaving)).toStartWith("TRYAGAIN");
    cluster.runUntil("it is a learner again", () => node.document!.learners.length === 1);
  });
});
