/** Members that cannot open their stores, in simulated time. */
import { expect, spyOn, test } from "bun:test";
import { CheckpointSender } from "../../../src/cluster/checkpoints/checkpoint-sender.ts";
import { MemberFile } from "../../../src/cluster/node/member-file.ts";
import { SetAside } from "../../../src/store/directory/set-aside.ts";
import type { FileFault } from "../../sim/disk.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import { SickSet } from "./sick-set.ts";

const pathsOf = ({ process }: Machine, pattern: RegExp) =>
  [...process.disk.image().keys()].filter((path) => pattern.test(path)).sort();
const isKept = (machine: Machine) => pathsOf(machine, /set-aside.*table$/).length > 0;
const stateOf = ({ process }: Machine) => MemberFile.open(process.life!.fileSystem, "/data")!.state;

function startDamaged(
  set: SickSet,
  machine: Machine,
  file = /MANIFEST/,
  fault: FileFault = "wrong bit",
) {
  set.switchOff(machine);
  machine.process.disk.spoil(pathsOf(machine, file).at(-1)!, fault, 12);
  machine.process.boot();
}

function expectHealed(set: SickSet, machine: Machine): void {
  set.expectWhole();
  set.runUntil("the removal", () => pathsOf(machine, /set-aside/).length === 0, 1000);
}

test.each([
  [/table$/, "missing file"],
  [/log$/, "EIO"],
] as const)(
  "a writer that cannot open %p (%s) closes its files, keeps its promise, and takes a copy",
  (file, fault) => {
    const set = new SickSet();
    const sick = set.writer;
    const { nodeId, promise } = stateOf(sick);
    startDamaged(set, sick, file, fault);
    set.runFor(1000);
    expect(sick.process.disk.openFiles).toBe(0);
    set.write(3);
    set.runUntil("an empty store", () => isKept(sick));
    expect(stateOf(sick)).toMatchObject({ nodeId, promise, incarnation: 2 });
    expectHealed(set, sick);
  },
);

test("a node whose MEMBER is damaged returns with a new id", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const { nodeId } = stateOf(sick);
  startDamaged(set, sick, /MEMBER$/);
  expectHealed(set, sick);
  expect(stateOf(sick).nodeId).not.toBe(nodeId);
});

test("a node whose fault has passed starts with its own data", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  startDamaged(set, sick, /MANIFEST/, "EIO");
  set.runFor(1000);
  sick.process.disk.badSectors.clear();
  set.expectWhole();
  expect(stateOf(sick).incarnation).toBe(1);
});

test("a node that loses power while it moves its files continues, and keeps them until it has a copy", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const { process } = sick;
  const tableCount = pathsOf(sick, /table$/).length;
  const { move } = SetAside.prototype;
  using moves = spyOn(SetAside.prototype, "move").mockImplementation(function (
    this: SetAside,
    others,
  ) {
    process.disk.crashAfter(moves.mock.calls.length, "power");
    move.call(this, others);
    process.disk.stopFailing();
  });
  const offer = spyOn(CheckpointSender.prototype, "offer").mockReturnValue();
  startDamaged(set, sick);
  set.runUntil("a start", () => {
    if (!process.isUp) process.boot();
    return sick.node !== undefined;
  });
  set.runFor(1000);
  offer.mockRestore();
  expect(process.bootCount).toBeGreaterThan(5);
  expect(pathsOf(sick, /set-aside.*table$/).length).toBe(tableCount);
  expectHealed(set, sick);
});

test("a store that is set aside gives its room to the copy", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  sick.process.disk.foreignBytes = sick.process.disk.freeBytes - 300_000;
  startDamaged(set, sick);
  expectHealed(set, sick);
});

test.each([
  ["all three are damaged", 3],
  ["two are damaged, and the third may lack writes", 2],
  ["the others are corrupt", 1],
])("nodes refuse to start, with their files in place, if %s", (_, count) => {
  const set = new SickSet();
  const sick = [set.writer, ...set.replicas].slice(0, count);
  if (count === 1)
    for (const { node } of set.replicas)
      node!.candidacy.configure({ priority: 0, isManualOnly: false });
  for (const machine of sick) startDamaged(set, machine);
  const files = () => sick.map((machine) => pathsOf(machine, /wal|tables|aside/));
  const before = files();
  expect(() => set.runFor(38_000)).toThrow("MANIFEST");
  expect([files(), sick.some(({ process }) => process.isUp)]).toEqual([before, false]);
});
