/** Single cases of the recovery's decision. The tests beside this one have the random histories. */
import { expect, test } from "bun:test";
import type { UsersDocument } from "../../../src/cluster/coordination/documents.ts";
import { FENCE_EPOCH_MAX, type NodeReport } from "../../../src/cluster/orphan/node-report.ts";
import type { RecoveryDecision } from "../../../src/cluster/recovery/plan.ts";
import {
  ALL_SLOTS,
  clusterOf,
  decide,
  idOf,
  nodeOf,
  reportOf,
  reportsOf,
  setOf,
} from "./reports.ts";

const ONE_SET = reportsOf([setOf(0, [0, 1, 2], ALL_SLOTS)]);

function problemsOf(decision: RecoveryDecision): string {
  return decision.kind === "plan" ? "" : decision.refusals.map(({ problem }) => problem).join();
}

function changed(reports: readonly NodeReport[], node: number, fields: Partial<NodeReport>) {
  return reports.with(node, { ...reports[node]!, ...fields });
}

test.each([false, true])("a spare alone gets no plan without sets; takeover: %p", (isTakeover) => {
  const spare = reportOf(0, { kept: { cluster: clusterOf(0), sets: [], nodes: [] } });
  expect(problemsOf(decide([spare], { isTakeover }))).toContain("has a part in a replica set");
});

test("epochs have more than 32 bits, and end where the nodes refuse the fence", () => {
  const after = (promisedEpoch: number) => decide(changed(ONE_SET, 0, { promisedEpoch }));
  expect(after(5e9)).toMatchObject({ sets: [{ epoch: 5e9 + 1e6 }] });
  expect(problemsOf(after(FENCE_EPOCH_MAX))).toContain("used up its epochs");
});

test.each([
  ["the last known writer", 0, 1],
  ["a member with a later promise", 1, 2],
])("%s without its documents may have made absent spares members", (_, node, promisedEpoch) => {
  const nodes = [0, 1, 2, 3, 4].map((each) => nodeOf(each));
  const known = ONE_SET.map((report) => ({ ...report, kept: { ...report.kept!, nodes } }));
  const reports = changed(known, node, { kept: undefined, promisedEpoch });
  const spares = [idOf(3), idOf(4)];
  expect(decide(known)).toMatchObject({ losses: [], notes: [] });
  expect(decide(reports)).toMatchObject({ refusals: [{ missing: spares }] });
  expect(decide(reports, { without: spares })).toMatchObject({ losses: [expect.any(String)] });
  expect(decide([...reports, reportOf(3, {}), reportOf(4, {})])).toMatchObject({
    losses: [],
    notes: [expect.stringContaining("has not kept the documents")],
  });
});

test("the outcome of a move is in doubt only if a possible writer lacks its documents", () => {
  const slots = [{ start: 0, end: 9 }];
  const all = reportsOf([
    setOf(0, [0, 1, 2], [{ start: 10, end: 1023 }]),
    setOf(1, [3, 4, 5], slots),
    setOf(2, [6, 7, 8], []),
  ]);
  const move = { id: "move", slots, pieces: 0, chain: "", versions: [], sourceClockMs: 1 };
  const left = changed(all, 0, { slotMoves: [{ kind: "left", id: "left", slots }] });
  const reports = changed(left, 3, { slotMoves: [{ kind: "importing", ...move }] });
  expect(decide(changed(reports, 7, { kept: undefined }))).toMatchObject({
    sets: [{}, { slots }, { slots: [] }],
    losses: [],
  });
  expect(problemsOf(decide(changed(reports, 6, { kept: undefined })))).toContain("being moved");
});

/** A node with the user `name` of `usersVersion` in USERS, and the document of `version` in DOCUMENTS. */
function withUser(node: number, name: string, usersVersion: number, version: number): NodeReport {
  const holders = [{ nodeId: idOf(version), witnesses: [] }];
  const users: UsersDocument = { format: 1, version, usersVersion, users: [[name, "on"]], holders };
  return { ...ONE_SET[node]!, users, heardUsersVersion: version };
}

test("the newest rules win, whatever version the file DOCUMENTS has beside them", () => {
  const reports = [withUser(0, "old", 1, 2), withUser(1, "old", 1, 1), withUser(2, "new", 2, 1)];
  expect(decide(reports)).toMatchObject({
    users: { users: [["new", "on"]], holders: [{ nodeId: idOf(2) }] },
    notes: [],
  });
});

test("the file DOCUMENTS decides between rules that have no version", () => {
  const reports = [withUser(0, "old", 0, 1), withUser(1, "new", 0, 2), withUser(2, "old", 0, 1)];
  expect(decide(reports)).toMatchObject({ users: { users: [["new", "on"]] } });
});

test("the plan says so if no node has kept the newest rules", () => {
  const reports = [{ ...ONE_SET[0]!, heardUsersVersion: 9000 }, withUser(1, "old", 1, 1)];
  expect(decide([...reports, ONE_SET[2]!])).toMatchObject({
    users: { usersVersion: 9001 },
    notes: [expect.stringContaining("check ACL LIST")],
  });
});
