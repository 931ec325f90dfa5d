/** What the overview says and draws for an answer of its route. */
import { describe, expect, test } from "bun:test";
import type {
  BackupFigures,
  NodeFigures,
  Overview,
  OverviewNode,
  OverviewSet,
} from "../../src/console/api/overview-answer.ts";
import { NodeReading } from "../../src/console/api/overview-reading.ts";
import { concernsOf } from "../../src/console/page/overview/attention.ts";
import { SetColours } from "../../src/console/page/overview/names.ts";
import {
  type ChartSample,
  KEPT_SECONDS,
  linesOf,
  withSample,
} from "../../src/console/page/overview/samples.ts";

const GIB = 2 ** 30;
const NOW_MS = 1_800_000_000_000;
const WELL: NodeFigures = {
  ...new NodeReading("maxclients:100\r\nmaxmemory_policy:noeviction", 0).figures,
  writes: "accept",
  coordination: "connected",
  commandsPerSecond: 10,
};
const BACKUP: BackupFigures = {
  ageSeconds: 1,
  isBehind: false,
  error: "",
  gaps: 0,
  pendingShare: 0,
};
const AWAY = { figures: undefined };

/** The sets A and B. Their nodes are a0, a1, a2, b0, …, and the first of each is the writer. */
function cluster(
  changes: Record<string, Partial<OverviewNode>> = {},
  ofA: Partial<OverviewSet> = {},
): Overview {
  const sets = ["A", "B"].map(
    (id, at): OverviewSet => ({
      id,
      epoch: 1,
      slots: [{ start: 512 * at, end: 512 * at + 511 }],
      isDraining: false,
      writerId: `${id.toLowerCase()}0`,
      writeQuorum: 2,
      replicationFactor: 3,
      risk: undefined,
      ...(at === 0 && ofA),
    }),
  );
  const nodes = "a0 a1 a2 b0 b1 b2".split(" ").map(
    (id): OverviewNode => ({
      id,
      address: id,
      setId: id[0]!.toUpperCase(),
      role: id[1] === "0" ? "writer" : "replica",
      zone: "",
      version: "0.4.0",
      health: "up",
      problem: undefined,
      lagFrames: 0,
      isUnheard: false,
      figures: WELL,
      ...changes[id],
    }),
  );
  return {
    ...{ mode: "sharded", nodeId: "a1", nowMs: NOW_MS, lacks: [] },
    ...{ stamp: "", figuresAgeMs: 0, figuresEveryMs: 2000 },
    ...{
      coordination: "connected",
      sets,
      nodes,
      moves: [],
      movesEtaSeconds: undefined,
      events: [],
    },
  };
}

const having = (figures: Partial<NodeFigures>) => ({ figures: { ...WELL, ...figures } });
const said = (overview: Overview) =>
  concernsOf(overview).map(({ tone, title }) => `${tone}: ${title}`);

describe("concernsOf", () => {
  test("a healthy cluster has none, also without figures", () => {
    expect(said(cluster())).toEqual([]);
    const { nodes, ...rest } = cluster();
    expect(said({ ...rest, nodes: nodes.map((node) => ({ ...node, ...AWAY })) })).toEqual([]);
  });

  test("a silent writer is urgent, though the topology still names it", () => {
    expect(said(cluster({ a0: { health: "silent", ...AWAY } }))).toEqual([
      "bad: Set A has no primary that answers.",
      "warn: Node a0 does not answer.",
    ]);
  });

  test("a node that reaches no other says so, and does not call the sets lost", () => {
    const silent = { health: "silent", ...AWAY } as const;
    const others = { a0: silent, a2: silent, b0: silent, b1: silent };
    expect(said(cluster({ ...others, b2: silent }))).toEqual([
      "bad: This node reaches no other node.",
      "warn: Nodes a0, a2, b0 and 2 more do not answer.",
    ]);
    expect(said(cluster(others))[0]).toBe("bad: Sets A and B have no primary that answers.");
  });

  test("a writer that says it is none does not count", () => {
    expect(said(cluster({ a0: having({ writes: "not-writer" }) }))).toEqual([
      "bad: Set A has no primary that answers.",
    ]);
  });

  test("a set with a node down is one failure from stopping", () => {
    expect(said(cluster({ a2: { health: "down", ...AWAY } }))).toEqual([
      "warn: Set A lacks a copy: it has 2 of 3, so one more failure would stop it.",
      "warn: Node a2 is down.",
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
      "warn: Set A lacks a copy: a2 receives a copy, 25 % of 1.0 KiB, 30s left.",
      "warn: Set A lacks a copy: a2 takes no copy. Free 2.0 KiB on its disk.",
    ]);
  });

  test("a learner is no copy", () => {
    expect(said(cluster({ a2: { role: "learner" } }))[0]).toContain("it has 2 of 3");
  });

  test("a set at risk names its zone, or the beginning of its machine's boot id", () => {
    const names = ["cae98291-f770-4138-849c-e98a3ebfb9f2", "m2"];
    expect(said(cluster({}, { risk: { kind: "machine", names } }))[0]).toEndWith(
      ": machine cae98291 or m2.",
    );
    expect(said(cluster({}, { risk: { kind: "zone", names: ["eu"] } }))[0]).toEndWith(": zone eu.");
  });

  test("nodes with the same trouble share one concern", () => {
    const lost = having({ coordination: "suspended" });
    expect(said(cluster({ a0: lost, a1: lost, a2: lost, b0: lost, b1: lost }))).toEqual([
      "warn: Nodes a0, a1, a2 and 2 more have no session with ZooKeeper.",
    ]);
  });

  test("a lost ensemble, unowned slots and mixed versions are told", () => {
    expect(said({ ...cluster(), coordination: "lost" })).toEqual([
      "bad: ZooKeeper does not have this cluster.",
    ]);
    expect(said(cluster({}, { slots: [] }))).toEqual(["bad: No set has 512 slots."]);
    expect(said(cluster({ b1: { version: "0.3.0" } }))).toEqual([
      "neutral: The nodes run dkv 0.3.0 and 0.4.0.",
    ]);
  });

  test("a user that sees no sets is not told that there are none", () => {
    const { nodes, ...rest } = cluster();
    const own = { ...rest, sets: [], nodes: nodes.slice(1, 2) };
    expect(said({ ...own, lacks: ["cluster|nodes"] })).toEqual([]);
    expect(said(own)).toEqual(["bad: No replica set has been formed yet."]);
  });

  test.each<[Partial<OverviewNode>, string]>([
    [having({ writes: "no-replicas" }), "bad: Set A has too few copies"],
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
    [having({ isRestartingMove: true }), "started a move of slots again"],
    [having({ internalErrors: 2 }), "2 internal errors"],
    [having({ isDroppingMessages: true }), "drops published messages"],
    [having({ clients: 95 }), "95 of 100"],
    [having({ certificateEndMs: NOW_MS + 86_400_000 }), "it expires in 1d"],
    [having({ feeds: 1 }), "takes an import"],
    [
      having({
        feeds: 1,
        following: { master: "m:1", isUp: false, state: "connecting", error: "" },
      }),
      "master: m:1, connecting",
    ],
  ])("a writer's figures give one concern: %#", (node, words) => {
    expect(said(cluster({ a0: node }))).toEqual([expect.stringContaining(words)]);
  });

  test("a replica's lag counts above 1,000 frames, and a cache near its limit is normal", () => {
    expect(said(cluster({ a1: { lagFrames: 1001 }, a2: { lagFrames: 1000 } }))).toEqual([
      "warn: Node a1 lags behind its primary: 1,001 frames.",
    ]);
    expect(
      said(cluster({ a0: having({ dataBytes: 85, dataLimitBytes: 100, canEvict: true }) })),
    ).toEqual([]);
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
  ])("a set's backup gives one concern: %#", (backup, words) => {
    const a0 = having({ backup: backup && { ...BACKUP, ...backup } });
    expect(said(cluster({ a0, b0: having({ backup: BACKUP }) }))).toEqual([
      expect.stringContaining(words),
    ]);
  });
});

describe("samples", () => {
  test("commands are those of all nodes in a sharded cluster, and the writer's in a plain one", () => {
    expect(linesOf(cluster()).get("A")!.commands).toBe(30);
    expect(linesOf({ ...cluster(), mode: "plain" }).get("A")!.commands).toBe(10);
  });

  test("a set whose writer is silent has a gap in its commands, and no zero", () => {
    const lines = linesOf(cluster({ a0: { health: "silent", ...AWAY } }));
    expect([...lines.values()].map(({ commands }) => commands)).toEqual([undefined, 30]);
  });

  test("a sample has the time of its round on the browser's clock, whatever the node's clock says", () => {
    const first = withSample([], cluster(), 10_000);
    const stepped = { ...cluster(), nowMs: NOW_MS + 3_600_000, figuresAgeMs: 500 };
    expect(withSample(first, stepped, 12_500).map(({ atSeconds }) => atSeconds)).toEqual([10, 12]);
  });

  test("a pause is a gap, a repeated answer is no sample, and old samples go", () => {
    let samples: readonly ChartSample[] = [];
    for (const atMs of [0, 100, 2000, 20_000]) samples = withSample(samples, cluster(), atMs);
    expect(samples.map(({ atSeconds, lines }) => [atSeconds, lines.size])).toEqual([
      [0, 2],
      [2, 2],
      [18, 0],
      [20, 2],
    ]);
    expect(withSample(samples, cluster(), 1000 * (KEPT_SECONDS + 30))).toHaveLength(1);
  });
});

test("SetColours keeps a set's colour when another set goes", () => {
  const colours = new SetColours();
  const { sets } = cluster();
  colours.update(sets);
  colours.update(sets.slice(1));
  expect(colours.of("B")).toBe("var(--series-2)");
});
