/** The plans of `cluster mend`, and what it says when a set stays at risk. */
import { expect, test } from "bun:test";
import { risksOf } from "../../../src/base/placement/failure-domains.ts";
import type { ReportedLayout, ReportedPlace } from "../../../src/base/reports/layout-report.ts";
import { type MendStep, planMend } from "../../../src/tools/cluster/mend-plan.ts";
import { adviceFor, gravestRisks } from "../../../src/tools/cluster/risk-report.ts";
import { SimRandom } from "../../sim/random.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);

/** Each set is the zones of its members, the writer first, then `+` and those of its learners. */
function clusterOf(
  setZones: readonly string[],
  spareZones = "",
  changes: Record<string, Partial<ReportedPlace>> = {},
) {
  const nodes = new Map<string, ReportedPlace>();
  const add = (zone: string) => {
    const id = `${zone}${nodes.size}`;
    const address = { host: "h", port: 7000 + nodes.size };
    nodes.set(id, {
      id,
      zone,
      machine: id,
      ...address,
      isPresent: true,
      version: "0.14.0",
      ...changes[id],
    });
    return { nodeId: id };
  };
  const sets = setZones.map((zones, at) => {
    const [members = [], learners = []] = zones.split("+").map((part) => [...part].map(add));
    const shape = { writeQuorum: 2, replicationFactor: 3, isDraining: false };
    return { id: `s${at}`, writer: members[0]!.nodeId, members, learners, ...shape };
  });
  const spareIds = [...spareZones].map((zone) => add(zone).nodeId);
  return { layout: { sets, nodes }, spareIds };
}

function planOf({ layout, spareIds }: ReturnType<typeof clusterOf>, keepsWriters = true) {
  return planMend(layout, { spareIds, keepsWriters });
}

const textOf = (step: MendStep) =>
  `${step.kind} ${step.node.id}${step.kind === "release" ? "" : ` for ${step.from.id}`}`;
const adviceOf = (layout: ReportedLayout) =>
  gravestRisks(layout).map((risk) => adviceFor(layout, risk));

test("the member that a spare replaces is the spare of the next set", () => {
  expect(planOf(clusterOf(["aab", "bcc"], "c")).steps.map(textOf)).toEqual([
    "swap c6 for a1",
    "release a1",
    "swap a1 for c4",
    "release c4",
  ]);
});

test(`a spare of each zone mends any cluster whose zones are even, and the writers end even (seed ${SEED})`, () => {
  const random = new SimRandom(SEED);
  for (let round = 0; round < 40; round++) {
    const count = random.between(1, 8);
    const zones = [..."abc".repeat(count)];
    const draw = () => zones.splice(random.below(zones.length), 1)[0]!;
    const sets = Array.from({ length: count }, () => draw() + draw() + draw());
    const { outcome } = planOf(clusterOf(sets, "abc"), false);
    expect(risksOf(outcome), sets.join()).toEqual([]);
    const writers = [..."abc"].map(
      (zone) => outcome.sets.filter(({ writer }) => writer![0] === zone).length,
    );
    expect(Math.max(...writers) - Math.min(...writers)).toBeLessThanOrEqual(1);
    expect(planMend(outcome, { spareIds: [], keepsWriters: false }).steps).toEqual([]);
  }
});

test("a plan continues where an interrupted run has left off", () => {
  expect(planOf(clusterOf(["aab+c"])).steps.map(textOf)).toEqual(["swap c3 for a1", "release a1"]);
  expect(planOf(clusterOf(["abc+a"])).steps.map(textOf)).toEqual(["release a3"]);
});

test("a set that lacks a member keeps its learners", () => {
  const { steps, outcome } = planOf(clusterOf(["abc+a"], "c", { c2: { isPresent: false } }));
  expect(steps).toEqual([]);
  expect(adviceOf(outcome)).toEqual([expect.stringContaining("start its missing nodes")]);
});

test("the advice names the zones in which a spare does not help", () => {
  const { steps, outcome } = planOf(clusterOf(["aab", "ccc"], ""));
  expect(steps).toEqual([]);
  expect(adviceOf(outcome)).toEqual([
    "it stops without zone a, which has 2 of its 3 copies. Start an empty node in a zone other than a and b",
    "it stops without zone c, which has 3 of its 3 copies. Start an empty node in a zone other than c",
  ]);
});

test("writers are spread over zones only among the members with the best priority", () => {
  const plan = (changes: Record<string, Partial<ReportedPlace>>) =>
    planOf(clusterOf(["abc", "abc"], "", changes), false).steps.map(textOf);
  expect(plan({})).toEqual(["handover b1 for a0"]);
  expect(plan({ b1: { priority: 0 } })).toEqual(["handover c2 for a0"]);
  expect(plan({ a0: { priority: 1 }, a3: { priority: 1 } })).toEqual([]);
});

test.each(["", "z"])("writers are spread over the machines of zone %p", (zone) => {
  const { layout } = clusterOf(["abc", "abc", "abc", "abc"]);
  for (const [id, node] of layout.nodes) layout.nodes.set(id, { ...node, zone, machine: id[0]! });
  const { steps } = planOf({ layout, spareIds: [] }, false);
  expect(steps.map(textOf)).toEqual(["handover b1 for a0", "handover c5 for a3"]);
});

test("a set that drains keeps its writer", () => {
  const cluster = clusterOf(["abc", "abc"]);
  cluster.layout.sets[0]!.isDraining = true;
  expect(planOf(cluster, false).steps.map(textOf)).toEqual(["handover b4 for a3"]);
});

test("no writer goes to a node without a zone, which may be in the same one", () => {
  const zoneless = Object.fromEntries(["b1", "c2", "b4", "c5"].map((id) => [id, { zone: "" }]));
  expect(planOf(clusterOf(["abc", "abc"], "", zoneless), false).steps).toEqual([]);
});
