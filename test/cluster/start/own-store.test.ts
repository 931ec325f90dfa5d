/** Members whose log, tables or MEMBER are not those that they last had, in simulated time. */
import { expect, test } from "bun:test";
import { RENEWAL_MS } from "../../../src/store/directory/stamps.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import { SickSet } from "../node/sick-set.ts";

const imageOf = ({ process }: Machine) => process.disk.image();

/** Starts the node with the files of `other` in the place of its own that match. */
function startWith(set: SickSet, machine: Machine, pattern: RegExp, other: DiskImage = new Map()) {
  set.switchOff(machine);
  const own = [...imageOf(machine)].filter(([path]) => !pattern.test(path));
  const image = new Map([...own, ...[...other].filter(([path]) => pattern.test(path))]);
  machine.process.disk.wipe(image);
  machine.process.boot();
  return image;
}

test.each([/wal\//, /tables\//, /wal\/|tables\//])(
  "a member without the volume of %p refuses, changes nothing, and returns with it",
  (volume) => {
    const set = new SickSet();
    const sick = set.replicas[0]!;
    set.switchOff(sick);
    const whole = imageOf(sick);
    const without = startWith(set, sick, volume);
    expect(() => set.runFor(60_000)).toThrow("not mounted");
    expect(imageOf(sick)).toEqual(without);
    const again = new SickSet();
    startWith(again, again.replicas[0]!, /./, whole);
    again.expectWhole();
    expect(again.nodes.map(({ identity }) => identity.incarnation)).toEqual([1, 1, 1]);
  },
);

test.each([
  [/wal\//, "wal is older"],
  [/tables\//, "tables is older"],
  [/^\/data\/[^/]*$/, "wal is newer"],
])("a member refuses if %p has gone back to a snapshot of its last run", (volume, words) => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const snapshot = imageOf(sick);
  set.write(1);
  set.runFor(RENEWAL_MS + 1000);
  startWith(set, sick, volume, snapshot);
  expect(() => set.runFor(1000)).toThrow(words);
});

test("a member whose log has gone back before its tables, between two stamps, takes a copy", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const snapshot = imageOf(sick);
  set.write(60);
  set.runFor(500);
  startWith(set, sick, /wal\//, snapshot);
  set.runUntil("a start", () => sick.node !== undefined);
  expect(sick.node!.identity.incarnation).toBe(2);
  set.expectWhole();
});

test("a member whose folders have only their stamps does not count with an empty store", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  startWith(set, sick, /(wal|tables)\/(?!STAMP)/);
  set.runUntil("a start", () => sick.node !== undefined);
  expect(sick.node!.identity.incarnation).toBe(2);
  set.expectWhole();
});

test("a member counts neither with the store of an earlier incarnation, nor with its MEMBER", () => {
  const set = new SickSet();
  const sick = set.replicas[0]!;
  const first = imageOf(sick);
  const startAs = (incarnation: number, pattern: RegExp, other?: DiskImage) => {
    startWith(set, sick, pattern, other);
    set.runUntil("a start", () => sick.node !== undefined);
    expect(sick.node!.identity.incarnation).toBe(incarnation);
    set.expectWhole();
    set.runFor(100);
  };
  // An older version removes the stamps of both folders with a copy.
  startAs(2, /(wal|tables)\/STAMP/);
  startAs(3, /^(?!.*MEMBER)/, first);
  startWith(set, sick, /MEMBER/, first);
  expect(() => set.runFor(1000)).toThrow("MEMBER is an older copy");
});

test("the directory of an older version gains its stamps, and keeps its incarnation", () => {
  const set = new SickSet();
  for (const machine of set.machines) startWith(set, machine, /STAMP/);
  set.expectWhole();
  for (const machine of set.machines) {
    expect([...imageOf(machine).keys()].filter((path) => /STAMP/.test(path))).toHaveLength(3);
    expect(machine.node!.identity.incarnation).toBe(1);
  }
});
