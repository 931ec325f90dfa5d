/** The words and the limits of the rules, for made-up figures. The files *.long.ts make the real causes. */
import { describe, expect, test } from "bun:test";
import type { DomainKind, SetRisk } from "../../src/base/placement/failure-domains.ts";
import type { Overview, OverviewNode } from "../../src/console/api/overview-answer.ts";
import { findingsOf } from "../../src/health/findings.ts";
import type { BackupFigures, NodeFigures } from "../../src/health/node-figures.ts";
import { NodeReading } from "../../src/health/node-reading.ts";
import type { Observation } from "../../src/health/observation.ts";
import { setsStoppedBy } from "../../src/health/sparing.ts";
import { AWAY, cluster, NOW_MS, WELL } from "../console/overview-fixture.ts";

const GIB = 2 ** 30;
const BACKUP: BackupFigures = {
  ageSeconds: 1,
  isBehind: false,
  error: "",
  gaps: 0,
  pendingShare: 0,
};

function observationOf(overview: Overview, risks: readonly SetRisk[] = []): Observation {
  const nodes = overview.nodes.map((node) => ({
    ...node,
    machine: node.id,
    info: node.figures && new NodeReading("", 0),
  }));
  const sets = overview.sets.map((set) => ({
    ...set,
    risks: risks.filter(({ setId }) => setId === set.id),
    nodes: nodes.filter(({ setId }) => setId === set.id),
    writer: nodes.find(({ id }) => id === set.writerId),
  }));
  const { nodeId: guideId, coordination, nowMs, lacks } = overview;
  const hasMap = !lacks.includes("cluster|nodes");
  return { isStandalone: false, nowMs, guideId, coordination, hasMap, sets, nodes };
}

const having = (figures: Partial<NodeFigures>) => ({ figures: { ...WELL, ...figures } });
const said = (overview: Overview, risks?: readonly SetRisk[]) =>
  findingsOf(observationOf(overview, risks))
    .filter(({ name }) => name !== "no-backup")
    .map(({ weight, title }) => `${weight}: ${title}`);

describe("findingsOf", () => {
  test("a healthy cluster has none, also without figures", () => {
    expect(said(cluster())).toEqual([]);
    const { nodes, ...rest } = cluster();
    expect(said({ ...rest, nodes: nodes.map((node) => ({ ...node, ...AWAY })) })).toEqual([]);
  });

  test("a silent writer is critical, though the topology still names it", () => {
    expect(said(cluster({ a0: { health: "silent", ...AWAY } }))).toEqual([
      "critical: Set A has no primary that answers.",
      "warning: Node a0 does not answer.",
    ]);
  });

  test("a node that reaches no other says so, and does not call the sets lost", () => {
    const silent = { health: "silent", ...AWAY } as const;
    const others = { a0: silent, a2: silent, b0: silent, b1: silent };
    expect(said(cluster({ ...others, b2: silent }))).toEqual([
      "critical: No other node answers.",
      "warning: Nodes a0, a2, b0 and 2 more do not answer.",
    ]);
    expect(said(cluster(others))[0]).toBe("critical: Sets A and B have no primary that answers.");
  });

  test("a writer that says it is none does not count", () => {
    expect(said(cluster({ a0: having({ writes: "not-writer" }) }))).toEqual([
      "critical: Set A has no primary that answers.",
    ]);
  });

  test("a set with a node down is one failure from stopping", () => {
    expect(said(cluster({ a2: { health: "down", ...AWAY } }))).toEqual([
      "warning: Set A lacks a copy: it has 2 of 3, so one more failure would stop it.",
      "warning: Node a2 is down.",
    ]);
  });

  test("a set that heals says how far its next member is, or why that takes no copy", () => {
    const nodeId = cluster({}).nodes.find(({ address }) => address === "a2")!.id;
    const progress = {
      nodeId,
      lackingCount: 1,
      doneBytes: 256,
      totalBytes: 1024,
      secondsLeft: 30,
      isSlowing: false,
    };
    const a2 = {
      ...having({ copyRefusal: { reason: "disk", lackingBytes: 2048 } }),
      role: "learner",
    } as const;
    const saidOf = (reason: "copying" | "refused") =>
      said(cluster({ a0: having({ healing: { ...progress, reason } }), a2 }));
    expect([...saidOf("copying"), ...saidOf("refused")]).toEqual([
      "warning: Set A lacks a copy: a2 receives a copy, 25 % of 1.0 KiB, 30s left.",
      "warning: Set A lacks a copy: a2 takes no copy. Free 2.0 KiB on its disk.",
    ]);
  });

  test("a learner is no copy", () => {
    expect(said(cluster({ a2: { role: "learner" } }))[0]).toContain("it has 2 of 3");
  });

  test("a set at risk names the beginning of its machine's boot id, and two zones are only a notice", () => {
    const place = { zone: "eu", machine: "cae98291-f770-4138-849c-e98a3ebfb9f2" };
    const risk = (kind: DomainKind) => [{ setId: "A", kind, domains: [[place, place]] }];
    const zoned = (third: string) =>
      cluster({ a0: { zone: "eu" }, a1: { zone: "us" }, a2: { zone: third } });
    const words = "Set A is at risk: it stops without zone eu, which has 2 of its 3 copies.";
    expect(said(cluster(), risk("machine"))[0]).toContain("without machine cae98291, which");
    expect(said(zoned("eu"), risk("zone"))).toEqual([`notice: ${words}`]);
    expect(said(zoned("asia"), risk("zone"))).toEqual([`warning: ${words}`]);
  });

  test("the zones are counted no more often for two sets at risk than for one", () => {
    const countReads = (setIds: string[]) => {
      const domains = [[{ zone: "eu", machine: "m" }]];
      const risks = setIds.map((setId) => ({ setId, kind: "zone" as const, domains }));
      const observation = observationOf(cluster(), risks);
      let reads = 0;
      Object.defineProperty(observation.nodes[0], "zone", { get: () => `${reads++}` });
      findingsOf(observation);
      return reads;
    };
    expect(countReads(["A", "B"])).toBe(countReads(["A"]));
  });

  test("nodes with the same trouble share one finding", () => {
    const lost = having({ coordination: "suspended" });
    expect(said(cluster({ a0: lost, a1: lost, a2: lost, b0: lost, b1: lost }))).toEqual([
      "warning: Nodes a0, a1, a2 and 2 more have no session with ZooKeeper.",
    ]);
  });

  test("a lost ensemble, unowned slots and mixed versions are told", () => {
    expect(said({ ...cluster(), coordination: "lost" })).toEqual([
      "critical: ZooKeeper does not have this cluster.",
    ]);
    expect(said(cluster({}, { slots: [] }))).toEqual(["critical: No set has 512 slots."]);
    expect(said(cluster({ b1: { version: "0.3.0" } }))).toEqual([
      "notice: The nodes run dkv 0.3.0 and 0.4.0.",
    ]);
  });

  test("a user that sees no sets is not told that there are none", () => {
    const { nodes, ...rest } = cluster();
    const own = { ...rest, sets: [], nodes: nodes.slice(1, 2) };
    expect(said({ ...own, lacks: ["cluster|nodes"] })).toEqual([]);
    expect(said(own)).toEqual(["critical: No replica set has been formed yet."]);
  });

  test.each<[Partial<OverviewNode>, string]>([
    [having({ writes: "no-replicas" }), "critical: Set A has too few copies"],
    [
      having({ areWritesRefused: true, diskFreeBytes: 1, diskFreeMinBytes: GIB }),
      "lack of disk space: 1 B free",
    ],
    [
      having({ areWritesRefused: true, dataBytes: 95, dataLimitBytes: 100 }),
      "at `max-data`: 95 B of 100 B",
    ],
    [having({ diskFreeBytes: 1.5 * GIB, diskFreeMinBytes: GIB }), "nearly full disk: 1.5 GiB free"],
    [having({ diskFreeBytes: 9 * GIB, dataBytes: 100 * GIB }), "nearly full disk: 9.0 GiB free"],
    [having({ dataBytes: 85, dataLimitBytes: 100 }), "is near `max-data`"],
    [having({ diskHealth: "stalled" }), "has a stalled disk"],
    [having({ diskHealth: "corrupt" }), "has corrupt data"],
    [having({ repairedFiles: 2 }), "has repaired damaged files: 2 files"],
    [having({ scrubPercent: 0 }), "verifies its files: 0 %"],
    [having({ writePressure: 0.2 }), "slows writes down"],
    [having({ internalErrors: 2 }), "2 internal errors"],
    [having({ clients: 95 }), "95 of 100"],
    [having({ certificateEndMs: NOW_MS - 1000 }), "it has expired"],
    [having({ feeds: 1 }), "takes an import"],
    [
      having({
        feeds: 1,
        following: { master: "m:1", isUp: false, state: "connecting", error: "" },
      }),
      "master: m:1, connecting",
    ],
  ])("a writer's figures give one finding: %#", (node, words) => {
    expect(said(cluster({ a0: node }))).toEqual([expect.stringContaining(words)]);
  });

  test("a replica's lag counts above 1,000 frames, and a cache near its limit is normal", () => {
    expect(said(cluster({ a1: { lagFrames: 1001 }, a2: { lagFrames: 1000 } }))).toEqual([
      "warning: Node a1 lags behind its primary: 1,001 frames.",
    ]);
    expect(
      said(cluster({ a0: having({ dataBytes: 85, dataLimitBytes: 100, canEvict: true }) })),
    ).toEqual([]);
  });

  test("a cache that has grown into its disk is normal, unless it has more data than fits", () => {
    const disk = { diskFreeBytes: 1.5 * GIB, diskFreeMinBytes: GIB, canEvict: true };
    const saidAt = (dataBytes: number) =>
      said(cluster({ a1: having({ ...disk, dataBytes, dataLimitBytes: 3 * GIB }) }));
    expect(saidAt(2.5 * GIB)).toEqual([]);
    expect(saidAt(2.8 * GIB)).toEqual([expect.stringContaining("nearly full disk")]);
  });

  test.each<[Partial<BackupFigures> | undefined, string]>([
    [
      { isBehind: true, ageSeconds: 400, error: "403" },
      "behind: restorable up to 6m 40s ago; 403.",
    ],
    [{ isBehind: true, ageSeconds: undefined }, "has nothing to restore yet."],
    [{ error: "403" }, "has a backup that fails: 403."],
    [{ gaps: 1 }, "has a gap in its backup."],
    [{ pendingShare: 0.6 }, "60 %."],
    [undefined, "has no backup, though others have."],
  ])("a set's backup gives one finding: %#", (backup, words) => {
    const a0 = having({ backup: backup && { ...BACKUP, ...backup } });
    expect(said(cluster({ a0, b0: having({ backup: BACKUP }) }))).toEqual([
      expect.stringContaining(words),
    ]);
  });
});

describe("a set that is changing its primary", () => {
  const CHANGE = "cluster_changing_sets:A\r\ncluster_outage_cause0:no primary yet";
  const namesWith = (overview: Overview, infos: Record<string, string>) => {
    const { nodes, sets, ...rest } = observationOf(overview);
    const told = <Node extends { address: string }>(node: Node) =>
      node.address in infos ? { ...node, info: new NodeReading(infos[node.address]!, 0) } : node;
    const all = {
      nodes: nodes.map(told),
      sets: sets.map((set) => ({ ...set, nodes: set.nodes.map(told) })),
    };
    return findingsOf({ ...rest, ...all })
      .filter(({ weight }) => weight !== "notice")
      .map(({ name, subjects }) => `${name} ${subjects}`);
  };

  test.each(["not-writer", "no-replicas"])("has no finding for a primary with %s", (writes) => {
    const overview = cluster({ a0: having({ writes }), a1: { isUnheard: true } });
    expect(namesWith(overview, {})).toHaveLength(2);
    for (const witness of ["a2", "b1"])
      expect(namesWith(overview, { [witness]: CHANGE })).toEqual([]);
  });

  test("keeps its other findings, and excuses no other set", () => {
    const overview = cluster({
      a1: having({ diskHealth: "stalled" }),
      b0: having({ writes: "not-writer" }),
    });
    expect(namesWith(overview, { a2: CHANGE })).toEqual(["no-primary B", "disk-stalled a1"]);
  });

  test("has a silent primary reported, unless a successor is at work", () => {
    const overview = cluster({ a0: { health: "silent", ...AWAY } });
    expect(namesWith(overview, { a2: CHANGE })).toContain("no-primary A");
    const claim = `${CHANGE}\r\ncluster_role:claimant`;
    expect(namesWith(overview, { a2: claim })).toEqual(["node-silent a0"]);
  });
});

describe("setsStoppedBy", () => {
  const stopped = (overview: Overview, leaving: string, departure: "stop" | "loss" = "loss") =>
    setsStoppedBy(observationOf(overview).sets, new Set(leaving.split(" ")), departure);
  const failing = (overview: Overview) =>
    findingsOf(observationOf(overview)).filter(({ failsCheck }) => failsCheck);

  test("a whole set spares any one member, but not two", () => {
    for (const id of ["a0", "a1", "a0 b1"]) expect(stopped(cluster(), id)).toEqual([]);
    expect(stopped(cluster(), "a1 a2")).toEqual([
      "Set A would take no writes: it would have 1 current member, and its quorum needs 2.",
    ]);
  });

  test.each<Partial<OverviewNode>>([
    { health: "silent", ...AWAY },
    { role: "learner" },
    { isUnheard: true },
    { lagFrames: 1001 },
    having({ diskHealth: "stalled" }),
    having({ diskHealth: "full", areWritesRefused: true }),
    having({ copiedShare: 0.5 }),
  ])("a member that is not current does not count, and fails the check: %#", (a2) => {
    expect(failing(cluster({ a2 }))).not.toEqual([]);
    expect(stopped(cluster({ a2 }), "a1")).toHaveLength(1);
    expect(stopped(cluster({ a2 }), "a2")).toEqual([]);
  });

  test("a replica with priority 0 is a successor", () => {
    const last = { priority: 0 };
    for (const departure of ["stop", "loss"] as const)
      expect(stopped(cluster({ a1: last, a2: last }), "a0", departure)).toEqual([]);
    expect(failing(cluster({ a1: last, a2: last }))).toEqual([]);
  });

  test("a primary needs a successor with a session, and its loss needs a quorum for the election", () => {
    const cut = having({ coordination: "suspended" });
    expect(stopped(cluster({ a1: cut, a2: cut }), "a0", "stop")).toHaveLength(1);
    expect(stopped(cluster({}, { writeQuorum: 1 }), "a0", "stop")).toEqual([]);
    expect(stopped(cluster({}, { writeQuorum: 1 }), "a0", "loss")).toHaveLength(1);
  });
});
