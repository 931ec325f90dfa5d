/** Claims after an operator's takeover, when the best log may be anybody's: whom they wait for, and how long. */

import { expect, test } from "bun:test";
import type { Action } from "../../../src/cluster/replication/action.ts";
import { RECOVERED, TAKEN_OVER } from "../../../src/cluster/replication/claim.ts";
import type { SetState } from "../../../src/cluster/replication/document-register.ts";
import { Member } from "../../../src/cluster/replication/member.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { recentRuns } from "../../../src/wal/epoch-runs.ts";

const LOG = { runs: [{ epoch: 1, first: 1 }], last: 4 };
const TAKEN_OVER_SET: SetState = {
  ...{ id: "set", epoch: 3, phase: "RECOVERING", writer: "a", claim: TAKEN_OVER },
  members: ["a", "b"].map((nodeId) => ({ nodeId, incarnation: 2 })),
  ...{ writeQuorum: 2, replicationFactor: 2, learners: [] },
};
const ANSWER = { type: "seal-answer", epoch: 4, incarnation: 2, isComplete: true } as const;

/** Member a has just started, and has won the claim that it makes at once; its own seal waits for the leases it granted. */
function claim(document: SetState, leaseMs = DEFAULT_REPLICATION_OPTIONS.leaseMs) {
  const options = { ...DEFAULT_REPLICATION_OPTIONS, leaseMs };
  const boot = { nodeId: "a", incarnation: 2, promise: { epoch: 3, leaseMs }, ...LOG, commit: 1 };
  const newClaimId = () => "c".repeat(32);
  const member = new Member(
    { ...boot, firstRetained: 1, isComplete: true },
    options,
    newClaimId,
    0,
  );
  const write = member
    .step({ type: "document", document, version: 8 }, 0)
    .find((each) => each.type === "write-document")!;
  const { request } = write;
  member.step({ type: "document-written", request, result: "ok", version: 9 }, 0);
  member.step({ type: "promise-persisted", promise: { epoch: 4, leaseMs } }, 0);
  /** Whether it begins its epoch then, b being silent. */
  const startsBetween = (fromMs: number, toMs: number): boolean => {
    const actions: Action[] = [];
    for (let nowMs = fromMs; nowMs <= toMs; nowMs += 50)
      actions.push(...member.step({ type: "tick" }, nowMs));
    return actions.some((each) => each.type === "append-epoch-start");
  };
  return { member, claimed: write.document, startsBetween };
}

test("all logs are waited for until a member that has just started can answer: its may be the best", () => {
  const { member, startsBetween } = claim(TAKEN_OVER_SET);
  expect(startsBetween(50, 1750)).toBe(false);
  const message = { ...ANSWER, ...LOG, last: 9 };
  const actions = member.step({ type: "message", from: "b", message }, 1751);
  expect(actions).toContainEqual(
    expect.objectContaining({ to: "b", message: expect.objectContaining({ type: "fetch" }) }),
  );
  expect(claim(TAKEN_OVER_SET).startsBetween(50, 1800)).toBe(true);
});

test("a lease longer than a claim may be idle does not end the claim", () => {
  for (const leaseMs of [4500, 10_000]) {
    const { startsBetween } = claim(TAKEN_OVER_SET, leaseMs);
    const untilMs = 1.1 * leaseMs + 700;
    expect(startsBetween(50, untilMs - 1)).toBe(false);
    expect(startsBetween(untilMs, untilMs + 50)).toBe(true);
  }
});

test("the claim after one that failed waits as well, but not one after there was a writer", () => {
  const claimed = { ...claim(TAKEN_OVER_SET).claimed, epoch: 3 };
  expect(claimed.claim).toBe("0".repeat(16) + "c".repeat(16));
  expect(claim(claimed).startsBetween(50, 1750)).toBe(false);
  expect(claim({ ...claimed, phase: "ACTIVE" }).startsBetween(50, 1150)).toBe(true);
});

test("a claim in a recovered set needs all members, however long it waits, until there was a writer", () => {
  const recovered = { ...TAKEN_OVER_SET, claim: RECOVERED };
  const { member, claimed, startsBetween } = claim(recovered);
  expect(startsBetween(50, 5000)).toBe(false);
  const actions = member.step({ type: "message", from: "b", message: { ...ANSWER, ...LOG } }, 5001);
  expect(actions).toContainEqual(expect.objectContaining({ type: "append-epoch-start" }));
  expect(claim({ ...claimed, epoch: 3 }).startsBetween(50, 5000)).toBe(false);
  expect(claim({ ...claimed, epoch: 3, phase: "ACTIVE" }).startsBetween(50, 1150)).toBe(true);
});

test("a claimant yields, and truncates nothing, if the best log has forgotten its epochs", () => {
  const { member, startsBetween } = claim(TAKEN_OVER_SET);
  startsBetween(50, 1750);
  const runs = Array.from({ length: 70_000 }, (_, at) => ({ epoch: at + 1, first: 4 * at + 1 }));
  const message = { ...ANSWER, runs: recentRuns(runs), last: 280_000 };
  const actions = member.step({ type: "message", from: "b", message }, 1751);
  expect(actions).toContainEqual({
    type: "send",
    to: "b",
    message: { type: "handover", epoch: 4 },
  });
  expect(actions.filter(({ type }) => type === "halt" || type === "truncate")).toEqual([]);
});
