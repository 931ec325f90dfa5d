/** What `cluster status` says about the way back. test/formats/way-back.long.ts has real clusters. */
import { expect, test } from "bun:test";
import type {
  ClusterPicture,
  NodePicture,
  SetPicture,
} from "../../../src/tools/cluster/cluster-poller.ts";
import { wayBackLines, wayBackOf } from "../../../src/tools/cluster/way-back.ts";

function nodeWith(fields: Record<string, string>): NodePicture {
  const info = new Map(Object.entries(fields));
  return {
    ...{ id: "ab".repeat(20), host: "127.0.0.1", port: 7000, role: "replica", kind: "member" },
    ...{ health: "online", isReachable: info.size > 0, lagFrames: undefined, info },
  };
}

const upgraded = (format: number, oldestVersion: string) =>
  nodeWith({
    dkv_version: "0.14.0",
    data_format: `${format}`,
    data_format_latest: "12",
    data_oldest_version: oldestVersion,
    data_oldest_version_for: "a feature",
  });

const FINALIZED = upgraded(12, "0.14.0");
const NOT_FINALIZED = upgraded(10, "0.11.0");
/** Versions before 0.13.0 report no format. */
const OLD = nodeWith({ dkv_version: "0.11.0" });
const DOWN = nodeWith({});

function setOf(...nodes: NodePicture[]): SetPicture {
  return { id: "", epoch: 1, slots: [{ start: 0, end: 1023 }], isDraining: false, nodes };
}

function pictureOf(sets: SetPicture[], spares: NodePicture[] = []): ClusterPicture {
  return {
    ...{ isOk: true, mode: "sharded", epoch: 1, slotsServed: 1024, guideId: "", takenMs: 0 },
    sets,
    others: spares,
    isStandalone: false,
  };
}

const warningsOf = (picture: ClusterPicture) => wayBackLines(picture).slice(1);
const isFinalized = (picture: ClusterPicture) => wayBackOf(picture)!.isFinalized;

test("a node that reports no format is too old only if its version cannot read the data", () => {
  expect(warningsOf(pictureOf([setOf(NOT_FINALIZED, OLD)]))).toEqual([]);
  expect(warningsOf(pictureOf([setOf(FINALIZED, OLD)]))).toEqual([
    expect.stringContaining("127.0.0.1:7000 runs dkv 0.11.0, which cannot read"),
  ]);
});

test("a node is not called too old for the format of another set", () => {
  const picture = pictureOf([setOf(FINALIZED), setOf(NOT_FINALIZED, OLD)]);
  expect(warningsOf(picture)).toEqual([]);
  expect(isFinalized(picture)).toBe(false);
});

test("a set with a node that is too old is not finalized, and the JSON names that node", () => {
  expect(wayBackOf(pictureOf([setOf(FINALIZED, OLD)]))).toMatchObject({
    isFinalized: false,
    tooOld: ["127.0.0.1:7000"],
  });
});

test("a node that is down is not called too old", () => {
  const picture = pictureOf([setOf(FINALIZED, DOWN)]);
  expect(warningsOf(picture)).toEqual([]);
  expect(isFinalized(picture)).toBe(true);
});

test("a replica speaks for its set while the primary is down", () => {
  expect(isFinalized(pictureOf([setOf(DOWN, FINALIZED)]))).toBe(true);
  expect(isFinalized(pictureOf([setOf(FINALIZED), setOf(DOWN, NOT_FINALIZED)]))).toBe(false);
});

test("a set without slots need not have the format", () => {
  const added = { ...setOf(NOT_FINALIZED), slots: [] };
  expect(isFinalized(pictureOf([setOf(FINALIZED), added]))).toBe(true);
});

test("the format of a spare does not close the way back", () => {
  const picture = pictureOf([setOf(NOT_FINALIZED)], [FINALIZED]);
  expect(wayBackOf(picture)).toMatchObject({ format: 10, oldestVersion: "0.11.0" });
});

test("a set is not finalized while its primary reads a later format than the data has", () => {
  expect(isFinalized(pictureOf([setOf(NOT_FINALIZED)]))).toBe(false);
});
