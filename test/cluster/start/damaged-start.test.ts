/** Members that cannot open their stores, in simulated time. */
import { expect, spyOn, test } from "bun:test";
import { sleep } from "../../../src/base/clock.ts";
import { replaceSmallFile } from "../../../src/base/disk/whole-files.ts";
import { CorruptionError, DiskError } from "../../../src/base/errors.ts";
import { CheckpointSender } from "../../../src/cluster/checkpoints/checkpoint-sender.ts";
import { StoreLog } from "../../../src/cluster/member/store-log.ts";
import { MemberFile } from "../../../src/cluster/start/member-file.ts";
import { SetAside } from "../../../src/store/directory/set-aside.ts";
import type { FileFault } from "../../sim/disk.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import { SickSet } from "../node/sick-set.ts";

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
    hasNewId,
  ) {
    process.disk.crashAfter(moves.mock.calls.length, "power");
    move.call(this, hasNewId);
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

test("a node whose MEMBER can be read again after its decision does not return as the listed incarnation", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const { begin } = SetAside.prototype;
  using _ = spyOn(SetAside.prototype, "begin").mockImplementation(function (this: SetAside) {
    begin.call(this);
    sick.process.disk.badSectors.clear();
  });
  startDamaged(set, sick, /MEMBER$/, "EIO");
  set.runUntil("an empty store", () => sick.node !== undefined);
  expect(stateOf(sick).incarnation).toBe(2);
});

test("a damaged snapshot of an earlier incarnation does not become the listed one", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const old = Buffer.from(sick.process.disk.image().get("/data/MEMBER")!).toString();
  startDamaged(set, sick);
  expectHealed(set, sick);
  set.runFor(100);
  replaceSmallFile(sick.process.life!.fileSystem, "/data/MEMBER", old);
  startDamaged(set, sick);
  expect(() => set.runFor(15_000)).toThrow("an older copy");
});

test("a node keeps its files in place if the others fail during its second try", () => {
  const set = new SickSet();
  const [sick, other] = set.replicas as [Machine, Machine];
  const { open } = StoreLog;
  using opens = spyOn(StoreLog, "open").mockImplementation(async (options) => {
    if (opens.mock.calls.length === 2) await sleep(options.clock, 10_000);
    return await open(options);
  });
  const { writer } = set;
  startDamaged(set, sick);
  set.runUntil("the second try", () => opens.mock.calls.length === 2);
  for (const machine of [writer, other]) set.switchOff(machine);
  expect(() => set.runFor(50_000)).toThrow("MANIFEST");
  expect(pathsOf(sick, /aside/)).toEqual([]);
});

test("a node whose tables cannot be moved keeps its log and its incarnation", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  startDamaged(set, sick);
  set.runFor(1000);
  const { disk, life } = sick.process;
  const { fileSystem } = life!;
  const rename = fileSystem.rename.bind(fileSystem);
  fileSystem.rename = (path, to) => {
    if (path.startsWith("/data/tables/")) throw new DiskError("EXDEV", { path });
    rename(path, to);
  };
  const contents = () => [pathsOf(sick, /./), disk.image().get("/data/MEMBER")];
  const before = contents();
  expect(() => set.runFor(15_000)).toThrow("EXDEV");
  expect(contents()).toEqual(before);
});

test("a writer that finds its last frames damaged when it steps down does not take them for a torn write", () => {
  const set = new SickSet();
  const { writer: sick, replicas } = set;
  for (const machine of replicas) set.switchOff(machine);
  set.write(1, false);
  set.runFor(20);
  set.spoil(sick, "<60>", ".log");
  const { member } = sick.node!;
  member!.fence(member!.epoch + 1);
  expect(() => set.runFor(1000)).toThrow(CorruptionError);
  expect(pathsOf(sick, /SYNCED/)).toEqual([`/data/wal/SYNCED-${member!.lastIndex}`]);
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
