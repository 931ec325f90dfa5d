import { expect, test } from "bun:test";
import type { ClusterPicture } from "../../../src/tools/cluster/cluster-poller.ts";
import {
  backupLine,
  headline,
  pictureJson,
  statusTable,
} from "../../../src/tools/cluster/cluster-report.ts";
import { findingsIn, findingsText } from "../../../src/tools/cluster/picture-findings.ts";
import { styleFor } from "../../../src/tools/terminal/text-table.ts";

const PLAIN = styleFor({ write: () => undefined }, {});

function pictureOf(isDraining: boolean, fields = new Map<string, string>()): ClusterPicture {
  const info = new Map([["cluster_replication_factor", "1"], ...fields]);
  const node = {
    ...{ id: "ab".repeat(20), host: "127.0.0.1", port: 7000, kind: "member" },
    role: "writer" as const,
    ...{ health: "online", isReachable: true, lagFrames: undefined, info },
  };
  const set = { id: "9907ca53".padEnd(40, "0"), epoch: 1, slots: [{ start: 0, end: 1023 }] };
  return {
    isOk: true,
    mode: "sharded",
    epoch: 1,
    slotsServed: 1024,
    others: [],
    isStandalone: false,
    guideId: node.id,
    takenMs: 0,
    sets: [{ ...set, isDraining, nodes: [node] }],
  };
}

test("a set that drains is shown so, in tables and to programs", () => {
  expect(statusTable(pictureOf(true), PLAIN)).toContain("0-1023 draining");
  expect(statusTable(pictureOf(false), PLAIN)).not.toContain("draining");
  expect(pictureJson(pictureOf(true)).sets[0]).toMatchObject({ isDraining: true });
});

test("what there is one of is not many", () => {
  expect(headline(pictureOf(false), PLAIN)).toContain("1 replica set, 1 node, epoch 1");
});

test("the headline tells of a master, and of what holds its follower up", () => {
  const fields = { host: "old", port: "6379", state: "stopped", up: "0", error: "OOM" };
  const info = new Map(Object.entries(fields).map(([name, text]) => [`replicaof_${name}`, text]));
  expect(headline(pictureOf(false, info), PLAIN)).toEndWith("replica of old:6379 (stopped: OOM)");
});

test("a backup is called ok only if every set has one that is neither behind nor failing", () => {
  const withBackup = (behind: number, secondsAgo: number, error = "") => {
    const fields = Object.entries({ behind, restorable_seconds_ago: secondsAgo, error });
    return pictureOf(false, new Map(fields.map(([name, text]) => [`backup_${name}`, `${text}`])));
  };
  const [well, none] = [withBackup(0, 7), pictureOf(false)];
  const both = { ...well, sets: [...well.sets, ...none.sets] };
  const bad = [none, withBackup(1, 400), withBackup(0, 7, "503"), withBackup(1, -1), both];
  const lineOf = (picture: ClusterPicture) => backupLine(picture, findingsIn(picture), PLAIN);
  expect(lineOf(well)).toEqual(["backup ok: restorable up to 7s ago"]);
  expect(bad.flatMap(lineOf)).toEqual([]);
  const text = findingsText(findingsIn(withBackup(0, 7, "\u001b[2J")), PLAIN);
  expect(text).toStartWith("warning backup-failing: Set 9907ca53 has a backup that fails:  [2J.\n");
  expect(pictureJson(well).sets[0]!.backup).toEqual({
    isBehind: false,
    secondsAgo: 7,
    error: null,
  });
  expect(JSON.stringify(pictureJson(none))).not.toContain("backup");
});

test("the headline calls a cluster degraded while a set lacks a member, and its JSON state stays", () => {
  const picture = pictureOf(false, new Map([["cluster_replication_factor", "3"]]));
  expect(headline(picture, PLAIN)).toStartWith("cluster degraded: 1024 of 1024");
  expect(headline({ ...picture, isOk: false }, PLAIN)).toStartWith("cluster fail:");
  expect(headline(pictureOf(false), PLAIN)).toStartWith("cluster ok:");
  expect(pictureJson(picture).state).toBe("ok");
});

test.each(["stalled", "corrupt"])("a %s disk is shown as the node's health", (state) => {
  const picture = pictureOf(false, new Map([["disk_health", state]]));
  expect(statusTable(picture, PLAIN)).toContain(state);
  expect(headline(picture, PLAIN)).toStartWith("cluster degraded:");
  expect(pictureJson(picture).sets[0]!.nodes[0]).toMatchObject({
    health: "online",
    diskHealth: state,
  });
});

test("a requested scrub and repairs are shown beside the health", () => {
  const fields = { scrub_requested: "1", scrub_percent: "40", disk_repaired_files: "2" };
  const picture = pictureOf(false, new Map(Object.entries(fields)));
  expect(statusTable(picture, PLAIN)).toContain("online, scrub 40 %, 2 repaired");
  expect(pictureJson(picture).sets[0]!.nodes[0]!.scrub).toMatchObject({ percent: 40 });
});
