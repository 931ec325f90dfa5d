/** Single members, step by step: what each rule of the protocol lets out, and what it holds back. */

import { expect, test } from "bun:test";
import { type Action, StepActions } from "../../../src/cluster/replication/action.ts";
import { wasHandedOver } from "../../../src/cluster/replication/claim.ts";
import type { SetState } from "../../../src/cluster/replication/document-register.ts";
import { EpochTable } from "../../../src/cluster/replication/epoch-table.ts";
import type { Boot, Event } from "../../../src/cluster/replication/event.ts";
import { LogState } from "../../../src/cluster/replication/log-state.ts";
import { Member } from "../../../src/cluster/replication/member.ts";
import {
  type Append,
  type AppendAck,
  type Message,
  NO_GRANT,
} from "../../../src/cluster/replication/message.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { Progress } from "../../../src/cluster/replication/progress.ts";
import { KEPT_RUNS } from "../../../src/wal/epoch-runs.ts";

const LOG = {
  runs: [
    { epoch: 1, first: 1 },
    { epoch: 2, first: 3 },
  ],
  last: 4,
};

function start(nodeId: string, boot: Partial<Boot> = {}, isMute = false, times = {}) {
  const promise = { epoch: 2, leaseMs: 0 };
  const base = { nodeId, incarnation: 1, promise, ...LOG, commit: 1, firstRetained: 1 };
  let claims = 0;
  const newClaimId = () => `${nodeId}-${++claims}`;
  const options = { ...DEFAULT_REPLICATION_OPTIONS, ...times, isMute: () => isMute };
  const member = new Member({ ...base, isComplete: true, ...boot }, options, newClaimId, 0);
  const step = (event: Event, nowMs = 0): Action[] => member.step(event, nowMs);
  const receive = (from: string, message: Message, nowMs = 0): Action[] =>
    step({ type: "message", from, message }, nowMs);
  return { member, step, receive };
}

function append(more: Partial<Append>): Append {
  const base = { sequence: 1, round: 0, commit: 1, durableOnAll: 0, sendTime: 50, leaseMs: 1000 };
  const previous = { epoch: 2, index: 4 };
  return {
    type: "append",
    epoch: 2,
    previous,
    runs: [],
    last: 4,
    isQuorate: true,
    ...base,
    ...more,
  };
}

function ack(durable: number, more: Partial<AppendAck> = {}): AppendAck {
  const base = { epoch: 4, incarnation: 1, sequence: 1, round: 0, sendTime: NO_GRANT };
  return { type: "append-ack", matched: durable, durable, ...base, ...more };
}

const DOCUMENT: SetState = {
  id: "set",
  epoch: 3,
  phase: "RECOVERING",
  writer: "a",
  claim: "old",
  members: ["a", "b", "c"].map((nodeId) => ({ nodeId, incarnation: 1 })),
  writeQuorum: 2,
  replicationFactor: 3,
  learners: [],
};

const sent = (actions: readonly Action[]): Message[] =>
  actions.flatMap((each) => (each.type === "send" || each.type === "ship" ? [each.message] : []));
const typesOf = (actions: readonly Action[]) => actions.map((each) => each.type);
const acknowledged = (actions: readonly Action[]) =>
  sent(actions).filter((each) => each.type === "append-ack");

test("a replica refuses an append below its promise and says what it has promised", () => {
  const { receive } = start("c");
  expect(sent(receive("a", append({ epoch: 1 })))).toEqual([{ type: "refusal", epoch: 2 }]);
});

test("a replica of a higher epoch persists the promise first, then says where its log stands", () => {
  const { receive, step } = start("c");
  const promise = { epoch: 3, leaseMs: 1000 };
  const actions = receive("b", append({ epoch: 3 }));
  expect(typesOf(actions)).toEqual(["read-document", "persist"]);
  const [standing] = sent(step({ type: "promise-persisted", promise }));
  expect(standing).toMatchObject({ type: "append-reject", epoch: 3, ...LOG });
});

test("a replica grants no lease before the largest L is persisted", () => {
  const { receive, step } = start("c");
  const [first] = acknowledged(receive("a", append({})));
  expect(first).toMatchObject({ matched: 4, sendTime: NO_GRANT });
  step({ type: "promise-persisted", promise: { epoch: 2, leaseMs: 1000 } });
  const [second] = acknowledged(receive("a", append({ sendTime: 60 })));
  expect(second).toMatchObject({ sendTime: 60 });
});

test("a replica acknowledges at once what arrived, and as durable only what is synced", () => {
  const { receive, step } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  const frames = { runs: [{ epoch: 2, first: 5 }], last: 7 };
  const actions = receive("a", append({ ...frames, commit: 9 }));
  expect(typesOf(actions)).toContain("append");
  expect(acknowledged(actions)[0]).toMatchObject({ matched: 7, durable: 4 });
  expect(actions).toContainEqual({ type: "commit", index: 7 });
  const [synced] = acknowledged(step({ type: "durable", index: 6, generation: 0 }));
  expect(synced).toMatchObject({ matched: 7, durable: 6 });
});

test("a seal is answered when the grant has run out, 1.1 L after receipt, and again when asked again", () => {
  const { receive, step } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  for (let nowMs = 0; nowMs < 2000; nowMs += 100) step({ type: "tick" }, nowMs);
  receive("a", append({}), 2000);
  receive("b", { type: "seal", epoch: 3 }, 2100);
  const promise = { epoch: 3, leaseMs: 1000 };
  step({ type: "promise-persisted", promise }, 2101);
  expect(sent(step({ type: "tick" }, 3099))).toEqual([]);
  expect(sent(step({ type: "tick" }, 3100))).toMatchObject([{ type: "seal-answer", ...LOG }]);
  const again = receive("b", { type: "seal", epoch: 3 }, 3101);
  expect(sent(again)).toMatchObject([{ type: "seal-answer", epoch: 3 }]);
  expect(sent(receive("a", append({}), 3102))).toEqual([{ type: "refusal", epoch: 3 }]);
});

test("a restarted replica answers no seal before 1.1 times the largest L it ever granted", () => {
  const { receive, step } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  receive("b", { type: "seal", epoch: 3 }, 1);
  step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 1000 } }, 2);
  expect(sent(step({ type: "tick" }, 1099))).toEqual([]);
  expect(sent(step({ type: "tick" }, 1100))).toHaveLength(1);
});

test("a node whose long messages are lost answers a seal late, but before the claimant gives up", () => {
  const { receive, step } = start("c", {}, true);
  receive("b", { type: "seal", epoch: 3 }, 1);
  step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 0 } }, 2);
  expect(sent(step({ type: "tick" }, 5000))).toEqual([]);
  expect(sent(step({ type: "tick" }, 6000))).toMatchObject([{ type: "seal-answer", ...LOG }]);
});

test("a node that has moved answers a seal after the grants of the others have run out", () => {
  const { receive, step } = start("c", { origin: "moved" });
  receive("b", { type: "seal", epoch: 3 }, 1);
  step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 0 } }, 2);
  expect(sent(step({ type: "tick" }, 1450))).toEqual([]);
  expect(sent(step({ type: "tick" }, 1451))).toMatchObject([{ type: "seal-answer", ...LOG }]);
});

test.each([
  ["has less than", 6, false],
  ["has all that", 4, true],
])(
  "a restarted member that %s its writer counts on says so in its seal",
  (_, durableOnAll, isComplete) => {
    const { receive, step } = start("c", { origin: "restarted" });
    step({ type: "document", document: { ...DOCUMENT, epoch: 2, phase: "ACTIVE" }, version: 7 });
    receive("a", append({ previous: { epoch: 2, index: 6 }, last: 6, commit: 6, durableOnAll }));
    step({ type: "document", document: { ...DOCUMENT, writer: "b" }, version: 8 });
    receive("b", { type: "seal", epoch: 3 });
    const actions = step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 1000 } });
    expect(sent(actions)).toMatchObject([{ type: "seal-answer", isComplete }]);
  },
);

test("a writer no longer counts on frames that a node has lost, unless its reject is an old one", () => {
  const log = new LogState({ ...LOG, commit: 1, firstRetained: 1 } as Boot, new StepActions("a"));
  const peer = new Progress("b", 5);
  peer.onAck(ack(4, { sequence: 5 }), log, 0);
  const reject = { type: "append-reject", epoch: 4, incarnation: 1, ...LOG, last: 3 } as const;
  peer.onReject({ ...reject, sequence: 4 }, log, 0);
  expect(peer.durable).toBe(4);
  peer.onReject({ ...reject, sequence: 6 }, log, 0);
  expect(peer.durable).toBe(3);
});

test("a member with a final fork gives a sign of life, and promises nothing more", () => {
  const { member, receive, step } = start("c", { commit: 4 });
  step({ type: "checkpoint-offered", epoch: 3, runs: [{ epoch: 1, first: 1 }], last: 9 });
  expect(member.fork).toEqual({ first: 3, isFinal: true });
  const previous = { epoch: 0, index: 0 };
  expect(receive("a", { type: "fetch", epoch: 3, previous })).toEqual([]);
  expect(sent(receive("a", { type: "fetch", epoch: 0, previous }))).toEqual([
    { type: "refusal", epoch: 2 },
  ]);
});

test("a revoked lease frees the seal", () => {
  const { receive, step } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  receive("a", append({}), 1);
  receive("a", { type: "lease-revoked", epoch: 2 }, 2);
  receive("b", { type: "seal", epoch: 3 }, 3);
  const actions = step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 1000 } }, 4);
  expect(sent(actions)).toMatchObject([{ type: "seal-answer" }]);
});

test("a conflict truncates to before it; nothing is acknowledged until that is done", () => {
  const { receive, step } = start("c", { promise: { epoch: 3, leaseMs: 1000 } });
  const other = append({
    epoch: 3,
    previous: { epoch: 2, index: 3 },
    runs: [{ epoch: 3, first: 4 }],
    last: 4,
  });
  const cut = receive("b", other);
  expect(cut).toContainEqual({ type: "truncate", last: 3, generation: 1 });
  expect(sent(cut)).toEqual([]);
  expect(sent(receive("b", other))).toEqual([]);
  const [standing] = sent(step({ type: "truncated", generation: 1 }));
  expect(standing).toMatchObject({ type: "append-reject", last: 3 });
  expect(typesOf(receive("b", other))).toContain("append");
  expect(sent(step({ type: "durable", index: 4, generation: 0 }))[0]).toMatchObject({ durable: 3 });
});

const FORKING = append({
  epoch: 3,
  previous: { epoch: 2, index: 3 },
  runs: [{ epoch: 3, first: 4 }],
});

test("a node takes no part rather than truncate below its commit index", () => {
  const { member, receive } = start("c", { promise: { epoch: 3, leaseMs: 1000 }, commit: 4 });
  expect(typesOf(receive("b", FORKING))).toEqual(["read-document", "forked"]);
  expect(receive("b", append({ epoch: 3 }))).toEqual([]);
  expect(member.fork).toEqual({ first: 4, isFinal: false });
  expect(typesOf(receive("b", { ...FORKING, commit: 4 }))).toEqual(["forked"]);
  expect(member.fork).toEqual({ first: 4, isFinal: true });
  expect(receive("b", { type: "seal", epoch: 4 }, 5000)).toEqual([]);
  expect(member.needsCheckpoint(3, { epoch: 3, index: 9 })).toBe(false);
});

/** Brings `a` to a claim of epoch 4, its document write on the way. */
function claimant() {
  const a = start("a", { promise: { epoch: 3, leaseMs: 0 } });
  a.step({ type: "document", document: DOCUMENT, version: 8 });
  const last = { epoch: 2, index: 4 };
  const report = { type: "suspicion", epoch: 3, incarnation: 1, last, isStalled: false } as const;
  const actions = a.receive("b", report, 1);
  const write = actions.find((each) => each.type === "write-document")!;
  return { ...a, write };
}

/** Brings `a` to EPOCH_START(4) at index 5, sealed by itself and `b`. */
function writer() {
  const a = claimant();
  const { request } = a.write;
  a.step({ type: "document-written", request, result: "ok", version: 9 }, 2);
  a.step({ type: "promise-persisted", promise: { epoch: 4, leaseMs: 0 } }, 3);
  const answer = { type: "seal-answer", epoch: 4, incarnation: 1, isComplete: true } as const;
  const actions = a.receive("b", { ...answer, ...LOG }, 4);
  expect(actions).toContainEqual({ type: "append-epoch-start", epoch: 4, index: 5 });
  return a;
}

test("a claim whose write has an unknown outcome is decided by its claim id", () => {
  for (const isOwn of [true, false]) {
    const a = claimant();
    const { request, document, version } = a.write;
    expect(version).toBe(8);
    const result = "unknown";
    a.step({ type: "document-written", request, result, version: -1 }, 2);
    const found = isOwn ? document : { ...document, writer: "c", claim: "c-1" };
    const actions = a.step({ type: "document", document: found, version: 9 }, 3);
    expect(sent(actions).some((each) => each.type === "seal")).toBe(isOwn);
    expect(a.member.role).toBe(isOwn ? "claimant" : "replica");
  }
});

test("a claim that the coordinator was out of reach for is made again as soon as it is back", () => {
  const a = claimant();
  const { request } = a.write;
  a.step({ type: "document-written", request, result: "unavailable", version: -1 }, 2);
  const last = { epoch: 2, index: 4 };
  const report = { type: "suspicion", epoch: 3, incarnation: 1, last, isStalled: false } as const;
  const isClaim = (action: Action) => action.type === "write-document";
  for (let nowMs = 100; nowMs <= 4000; nowMs += 100)
    expect(a.receive("b", report, nowMs).some(isClaim)).toBe(false);
  const actions = a.step({ type: "document", document: DOCUMENT, version: 8 }, 4001);
  expect(actions.some(isClaim)).toBe(true);
});

test("a write of unknown outcome is repeated while the version has not moved", () => {
  const a = claimant();
  const { request, document } = a.write;
  a.step({ type: "document-written", request, result: "unknown", version: -1 }, 2);
  const actions = a.step({ type: "document", document: DOCUMENT, version: 8 }, 3);
  const again = { type: "write-document", request: request + 1, document, version: 8 };
  expect(actions).toContainEqual(again as Action);
});

test("copies of older epochs commit nothing until a frame of the own epoch does (Raft's figure 8)", () => {
  const a = writer();
  a.step({ type: "durable", index: 5, generation: 0 }, 5);
  a.receive("b", ack(4), 6);
  a.receive("c", ack(4), 7);
  expect(a.member.commitIndex).toBe(1);
  a.receive("b", ack(5), 8);
  expect(a.member.commitIndex).toBe(5);
});

test("acknowledgements of another epoch or incarnation commit nothing", () => {
  const a = writer();
  a.step({ type: "durable", index: 5, generation: 0 }, 5);
  a.receive("b", ack(5, { epoch: 3 }), 6);
  a.receive("b", ack(5, { incarnation: 2 }), 7);
  expect(a.member.commitIndex).toBe(1);
});

test("a writer serves once ACTIVE is written, and has a lease from its members' grants", () => {
  const a = writer();
  a.step({ type: "durable", index: 5, generation: 0 }, 5);
  const actions = a.receive("b", ack(5, { sendTime: 6 }), 8);
  const write = actions.find((each) => each.type === "write-document")!;
  expect(write.document.phase).toBe("ACTIVE");
  expect(a.member.leaseUntilMs(9)).toBeLessThan(9);
  const { request } = write;
  const served = a.step({ type: "document-written", request, result: "ok", version: 10 }, 9);
  expect(served).toContainEqual({ type: "serve", epoch: 4 });
  expect(a.member.leaseUntilMs(1005)).toBeGreaterThan(1005);
  expect(a.member.leaseUntilMs(1006)).toBe(1006);
});

/** Brings `a` to serve in epoch 4, everything durable at itself and `b`. */
function serving() {
  const a = writer();
  a.step({ type: "durable", index: 5, generation: 0 }, 5);
  const actions = a.receive("b", ack(5, { sendTime: 6 }), 8);
  const { request } = actions.find((each) => each.type === "write-document")!;
  a.step({ type: "document-written", request, result: "ok", version: 10 }, 9);
  return a;
}

test("a writer's status shows its peers, and who holds a frame counts only while it is heard", () => {
  const a = serving();
  a.step({ type: "appended", index: 7 }, 20);
  a.receive("b", ack(6, { matched: 7 }), 30);
  const status = a.member.status(31);
  expect(status).toMatchObject({ role: "writer", phase: "serving", epoch: 4, admission: "accept" });
  expect(status).toMatchObject({ commit: 5, durable: 5, last: 7, isComplete: true, writer: "a" });
  const b = { nodeId: "b", state: "replicate", matched: 7, durable: 6, lastHeardMs: 30 };
  const never = { lastHeardMs: Number.NEGATIVE_INFINITY };
  expect(status.peers.toSorted((x, y) => (x.nodeId < y.nodeId ? -1 : 1))).toEqual([
    b,
    { nodeId: "c", state: "probe", matched: 0, durable: 0, ...never },
  ] as never);
  expect([0, 5, 6, 7].map((index) => a.member.countHolders(index, 31))).toEqual([1, 1, 1, 0]);
  const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
  expect(a.member.countHolders(6, 30 + lossMs)).toBe(1);
  expect(a.member.countHolders(6, 31 + lossMs)).toBe(0);
  a.receive("c", { type: "seal", epoch: 5 }, 40);
  expect(a.member.countHolders(5, 40)).toBe(0);
  expect(a.member.status(40)).toMatchObject({
    role: "replica",
    peers: [],
    admission: "not-writer",
  });
});

test("a checkpoint is asked for a node that is heard, again and again, and for no other", () => {
  const a = serving();
  const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
  const asked = (nowMs: number) =>
    a.step({ type: "tick" }, nowMs).filter(({ type }) => type === "need-checkpoint");
  const standing = { runs: [], last: 0, incarnation: 1 } as const;
  const reject = { type: "append-reject", epoch: 4, sequence: 1000, ...standing } as const;
  a.step({ type: "retained", first: 5 }, 10);
  a.receive("c", reject, 11);
  expect(asked(12)).toEqual([{ type: "need-checkpoint", node: "c" }]);
  a.receive("c", { ...reject, sequence: 2000 }, lossMs);
  expect(asked(11 + lossMs)).toEqual([]);
  expect(asked(12 + lossMs)).toEqual([{ type: "need-checkpoint", node: "c" }]);
  expect(asked(12 + 2 * lossMs)).toEqual([]);
});

test("a node that answers and takes no frames gets a checkpoint once its next frame is deleted", () => {
  const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
  const isAsked = (first: number, endMs: number) => {
    const a = serving();
    a.receive("c", ack(3), 10);
    a.step({ type: "retained", first }, 10);
    const actions: Action[] = [];
    for (let nowMs = 100; nowMs <= endMs; nowMs += 100) {
      a.receive("b", ack(5), nowMs);
      a.receive("c", ack(3), nowMs);
      actions.push(...a.step({ type: "tick" }, nowMs));
    }
    return typesOf(actions).includes("need-checkpoint");
  };
  expect(isAsked(5, 2 * lossMs)).toBe(true);
  expect(isAsked(5, lossMs / 2), "the frames may be on their way").toBe(false);
  expect(isAsked(4, 2 * lossMs)).toBe(false);
});

test("a node that needs a checkpoint is asked about the log's end as it is now, not as it was", () => {
  const a = serving();
  const standing = { runs: [], last: 0, incarnation: 1 } as const;
  a.step({ type: "retained", first: 5 }, 10);
  a.receive("c", { type: "append-reject", epoch: 4, sequence: 1000, ...standing }, 11);
  a.step({ type: "appended", index: 9 }, 12);
  // A checkpoint that ends between the two would match the old end, and show nothing of what it has beyond that.
  const heartbeats = a
    .step({ type: "tick" }, 500)
    .filter((action) => action.type === "send" && action.to === "c");
  expect(sent(heartbeats)).toMatchObject([{ type: "append", previous: { epoch: 4, index: 9 } }]);
});

test("a replica shows what is current only once it has committed a frame of the writer's epoch", () => {
  const { member, receive, step } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  receive("a", append({ commit: 1 }), 10);
  expect(member.hearsWriter(11)).toBe(false);
  receive("a", append({ sequence: 2, commit: 4 }), 20);
  expect(member.hearsWriter(21)).toBe(true);
  expect(member.hearsWriter(21 + DEFAULT_REPLICATION_OPTIONS.suspicionMs)).toBe(false);
  const next = {
    epoch: 3,
    previous: { epoch: 2, index: 4 },
    runs: [{ epoch: 3, first: 5 }],
    last: 5,
  };
  receive("b", append({ ...next, commit: 4 }), 30);
  step({ type: "promise-persisted", promise: { epoch: 3, leaseMs: 1000 } }, 31);
  receive("b", append({ ...next, commit: 4 }), 32);
  expect(member.hearsWriter(33)).toBe(false);
  receive("b", append({ ...next, sequence: 2, commit: 5 }), 34);
  expect(member.hearsWriter(35)).toBe(true);
});

test("a replica's status says when its writer was last heard, in this epoch", () => {
  const { member, receive, step } = start("c");
  const active = { ...DOCUMENT, epoch: 2, phase: "ACTIVE" } as const;
  const never = Number.NEGATIVE_INFINITY;
  step({ type: "document", document: active, version: 8 }, 10);
  expect(member.status(10)).toMatchObject({ role: "replica", writer: "a", writerHeardMs: never });
  receive("a", append({}), 20);
  expect(member.status(30)).toMatchObject({ writerHeardMs: 20, isWriterGone: false, last: 4 });
  step({ type: "link", node: "a", isUp: false }, 40);
  expect(member.status(40)).toMatchObject({ writerHeardMs: 20, isWriterGone: true });
  step({ type: "document", document: { ...active, epoch: 3, writer: "b" }, version: 9 }, 50);
  expect(member.status(50)).toMatchObject({ writer: "b", writerHeardMs: never });
  expect(member.status(50).isWriterGone).toBe(false);
});

test("a replica's lag is the time that it takes to commit what its writer has committed", () => {
  const { member, receive } = start("c");
  const upTo = (index: number, commit: number) =>
    append({
      ...{ previous: { epoch: 2, index: member.lastIndex }, last: index, commit },
      runs: [{ epoch: 2, first: member.lastIndex + 1 }],
    });
  const lagAt = (nowMs: number) => member.status(nowMs).lagMs;
  // This writer has not committed in its own epoch yet, so its commit index says too little.
  receive("a", append({ commit: 1 }), 0);
  receive("a", append({ commit: 50 }), 100);
  expect(lagAt(100)).toBe(100);
  receive("a", upTo(20, 50), 200);
  receive("a", upTo(50, 90), 8000);
  expect(lagAt(8000)).toBe(7800);
  receive("a", upTo(90, 90), 9000);
  expect([lagAt(9000), lagAt(60_000)]).toEqual([0, 0]);
  receive("a", append({ commit: 200 }), 60_000);
  expect(lagAt(65_000)).toBe(5000);
});

test("taking a vacant role counts as a failover, one that was handed over as a handover", () => {
  expect(serving().member.status(10).takeovers).toEqual({ handovers: 0, failovers: 1 });
  const b = start("b", { promise: { epoch: 3, leaseMs: 0 } });
  b.step({ type: "document", document: { ...DOCUMENT, phase: "ACTIVE" }, version: 8 });
  const claim = b.receive("a", { type: "handover", epoch: 3 }, 1);
  const { request, document } = claim.find((each) => each.type === "write-document")!;
  expect([claimant().write.document, document].map(wasHandedOver)).toEqual([false, true]);
  b.step({ type: "document-written", request, result: "ok", version: 9 }, 2);
  b.step({ type: "promise-persisted", promise: { epoch: 4, leaseMs: 0 } }, 3);
  const answer = { type: "seal-answer", epoch: 4, incarnation: 1, isComplete: true } as const;
  b.receive("a", { ...answer, ...LOG }, 4);
  b.step({ type: "durable", index: 5, generation: 0 }, 5);
  const written = b.receive("a", ack(5), 6).find((each) => each.type === "write-document")!;
  b.step({ type: "document-written", request: written.request, result: "ok", version: 10 }, 7);
  expect(b.member.isServing).toBe(true);
  expect(b.member.status(8).takeovers).toEqual({ handovers: 1, failovers: 0 });
});

test("a sealed writer steps down before it answers", () => {
  const a = writer();
  const types = typesOf(a.receive("c", { type: "seal", epoch: 5 }, 6));
  expect(types).toContain("step-down");
  expect(types.indexOf("step-down")).toBeLessThan(types.indexOf("persist"));
  expect(a.member.role).toBe("replica");
});

test("a heartbeat names what has arrived, and one behind the frames asks whether they have", () => {
  const a = serving();
  a.step({ type: "appended", index: 7 }, 20);
  const toB = a
    .step({ type: "tick" }, 20 + DEFAULT_REPLICATION_OPTIONS.heartbeatMs)
    .filter((action) => (action.type === "send" || action.type === "ship") && action.to === "b");
  expect(typesOf(toB)).toEqual(["send", "ship"]);
  expect(sent(toB)).toMatchObject([
    { type: "append", previous: { epoch: 4, index: 5 }, last: 5 },
    { type: "append", previous: { epoch: 4, index: 7 }, last: 7 },
  ]);
  a.receive("b", ack(7), 150);
  const later = a.step({ type: "tick" }, 300).filter(({ type }) => type === "ship");
  expect(later).toEqual([]);
});

test("whether lost frames have arrived is asked however many heartbeats go past them", () => {
  const a = serving();
  a.step({ type: "appended", index: 7 }, 20);
  const questions: number[] = [];
  for (let nowMs = 30; nowMs < 400; nowMs += 10) {
    const confirm = a.step({ type: "confirm", token: nowMs }, nowMs);
    const actions = [...confirm, ...a.step({ type: "tick" }, nowMs)];
    if (actions.some(({ type }) => type === "ship")) questions.push(nowMs);
  }
  const { heartbeatMs } = DEFAULT_REPLICATION_OPTIONS;
  expect(questions).toEqual([1, 2, 3].map((times) => 20 + times * heartbeatMs));
});

test("heartbeats go on beside frames, which may wait for a slow link", () => {
  const a = serving();
  const heartbeats: number[] = [];
  for (let nowMs = 20; nowMs < 400; nowMs += 10) {
    const appended = a.step({ type: "appended", index: nowMs }, nowMs);
    const actions = [...appended, ...a.step({ type: "tick" }, nowMs)];
    if (actions.some((each) => each.type === "send" && each.to === "b")) heartbeats.push(nowMs);
  }
  expect(heartbeats.length).toBeGreaterThanOrEqual(3);
});

test("a reject names the append that it answers: heartbeats may have overtaken it", () => {
  const { receive } = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
  receive("a", append({ sequence: 50 }), 10);
  const behindGap = { sequence: 7, previous: { epoch: 2, index: 9 }, last: 9 };
  expect(sent(receive("a", append(behindGap), 11))).toMatchObject([
    { type: "append-reject", sequence: 7 },
  ]);
});

test("a document that stays behind what was promised is told of, once", () => {
  const { step } = start("b", { promise: { epoch: 5, leaseMs: 0 } });
  step({ type: "document", document: DOCUMENT, version: 1 });
  const told = (nowMs: number) =>
    step({ type: "tick" }, nowMs).filter(({ type }) => type === "log" || type === "write-document");
  const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
  expect(told(lossMs - 1)).toEqual([]);
  expect(told(lossMs)).toMatchObject([{ type: "log" }]);
  expect(told(3 * lossMs)).toEqual([]);
});

test("who has given its role away does not take it back at once, though it could without others", () => {
  const members = ["a", "b"].map((nodeId) => ({ nodeId, incarnation: 1 }));
  const document = { ...DOCUMENT, members, replicationFactor: 2 };
  const a = start("a", { promise: { epoch: 3, leaseMs: 0 } });
  const claims = (actions: readonly Action[]) =>
    actions.flatMap((each) => (each.type === "write-document" ? [each.request] : []));
  const [claim] = claims(a.step({ type: "document", document, version: 8 }, 0));
  a.step({ type: "document-written", request: claim!, result: "ok", version: 9 }, 2);
  a.step({ type: "promise-persisted", promise: { epoch: 4, leaseMs: 0 } }, 3);
  a.step({ type: "durable", index: 5, generation: 0 }, 5);
  const [activation] = claims(a.receive("b", ack(5, { sendTime: 6 }), 8));
  a.step({ type: "document-written", request: activation!, result: "ok", version: 10 }, 9);
  expect(a.member.isServing).toBe(true);
  const handedOver = a.step({ type: "handover", successor: "b" }, 20);
  expect(typesOf(handedOver)).toContain("step-down");
  const { suspicionMs } = DEFAULT_REPLICATION_OPTIONS;
  const early = a.step({ type: "tick" }, 20 + suspicionMs / 2);
  expect(claims([...handedOver, ...early])).toEqual([]);
  expect(claims(a.step({ type: "tick" }, 21 + suspicionMs))).toHaveLength(1);
});

test("a writer whose set is due a higher quorum commits by it already, so that the new member catches up", () => {
  const [first, second] = DOCUMENT.members;
  const document = { ...DOCUMENT, members: [first!], writeQuorum: 1, targetQuorum: 2 };
  const a = start("a", { promise: { epoch: 3, leaseMs: 0 } });
  const writeOf = (actions: readonly Action[]) =>
    actions.find((each) => each.type === "write-document");
  const claim = writeOf(a.step({ type: "document", document, version: 8 }, 0))!;
  a.step({ type: "document-written", request: claim.request, result: "ok", version: 9 }, 2);
  a.step({ type: "promise-persisted", promise: { epoch: 4, leaseMs: 0 } }, 3);
  const active = writeOf(a.step({ type: "durable", index: 5, generation: 0 }, 5))!;
  a.step({ type: "document-written", request: active.request, result: "ok", version: 10 }, 6);
  const joined = { ...active.document, members: [first!, second!] };
  a.step({ type: "document", document: joined, version: 11 }, 7);
  a.step({ type: "appended", index: 6 }, 8);
  expect(writeOf(a.step({ type: "durable", index: 6, generation: 0 }, 250))).toBeUndefined();
  expect(a.member.commitIndex).toBe(5);
  expect(writeOf(a.receive("b", ack(5), 260))!.document.writeQuorum).toBe(2);
});

/** Returns the time at which a replica, which has heard its writer at 0, first suspects it. */
function firstSuspicion(tickTimes: readonly number[], closedMs?: number): number | undefined {
  const { step } = start("c");
  step({ type: "document", document: { ...DOCUMENT, phase: "ACTIVE" }, version: 1 });
  return tickTimes.find((nowMs) => {
    const event: Event =
      nowMs === closedMs ? { type: "link", node: "a", isUp: false } : { type: "tick" };
    return sent(step(event, nowMs)).some(({ type }) => type === "suspicion");
  });
}

const every = (ms: number, fromMs = 0) => Array.from({ length: 30 }, (_, at) => fromMs + at * ms);

test("a replica that was delayed reads its sockets once before it judges silence", () => {
  expect(firstSuspicion(every(50))).toBe(750);
  expect(firstSuspicion(every(300))).toBe(1200);
});

test("a closed connection counts at once, unless it follows the replica's own pause", () => {
  expect(firstSuspicion(every(50), 100)).toBe(100);
  expect(firstSuspicion(every(50, 6000), 6000)).toBe(6700);
  expect(firstSuspicion(every(400), 400)).toBe(2000);
});

test("a replica that pauses again before it has reconnected still excuses the closed connection", () => {
  expect(firstSuspicion([6000, ...every(50, 7000)], 6000)).toBe(7700);
});

test("a pause does not excuse a connection that had closed before it", () => {
  const { step } = start("c");
  step({ type: "document", document: { ...DOCUMENT, phase: "ACTIVE" }, version: 1 });
  step({ type: "link", node: "a", isUp: false }, 50);
  expect(sent(step({ type: "tick" }, 1000))[0]?.type).toBe("suspicion");
});

test("a replica that always pauses suspects a writer that stays without its quorum", () => {
  const { step, receive } = start("c");
  step({ type: "document", document: { ...DOCUMENT, phase: "ACTIVE" }, version: 1 });
  const suspectedMs = every(400).find((nowMs) => {
    const heartbeat = append({ epoch: 3, isQuorate: nowMs <= 4000 });
    return sent(receive("a", heartbeat, nowMs)).some(({ type }) => type === "suspicion");
  });
  expect(suspectedMs).toBe(6000);
});

test("a member of 70,000 epochs sends and keeps only the newest, and takes no forgotten frame for a conflict", () => {
  const last = 70_000;
  const runs = Array.from({ length: last }, (_, at) => ({ epoch: at + 1, first: at + 1 }));
  const promise = { epoch: last, leaseMs: 1000 };
  const { member, step, receive } = start("c", { runs, last, commit: last, promise });
  const previous = { epoch: last, index: last + 1 };
  const [standing] = sent(receive("a", append({ epoch: last, previous, last: last + 1 })));
  const [answer] = sent(receive("a", { type: "seal", epoch: last }, 5000));
  expect([standing.runs.length, answer.runs.length]).toEqual([KEPT_RUNS + 1, KEPT_RUNS + 1]);
  expect(member.epochTable.commonPrefix(new EpochTable(standing.runs, last))).toBe(last);
  step({ type: "retained", first: last - 9 }, 5000);
  expect(member.epochTable.runs).toEqual([{ epoch: 0, first: 1 }, ...runs.slice(-KEPT_RUNS - 10)]);
  const late = append({ epoch: last, previous: { epoch: 0, index: 0 }, runs: [runs[0]], last: 1 });
  expect(acknowledged(receive("a", late, 5000))).toHaveLength(1);
});

test("a member sends and keeps all its epochs as long as an older claimant can read them", () => {
  const last = 65_535;
  const runs = Array.from({ length: last }, (_, at) => ({ epoch: at + 1, first: at + 1 }));
  const promise = { epoch: last, leaseMs: 1000 };
  const { step, receive } = start("c", { runs, last, commit: last, promise });
  step({ type: "retained", first: last }, 5000);
  const [answer] = sent(receive("a", { type: "seal", epoch: last }, 5000));
  // Version 0.9.0 halts if this prefix is below its commit.
  expect(new EpochTable([runs[0]], 1).commonPrefix(new EpochTable(answer.runs, last))).toBe(1);
});

test("a replica is calm only while it hears a writer with its quorum, and no timeout is near", () => {
  const following = () => {
    const node = start("c", { promise: { epoch: 2, leaseMs: 1000 } });
    expect(node.member.isCalm(0)).toBe(false);
    node.receive("a", append({ commit: 4 }));
    return node;
  };
  expect([450, 550].map((nowMs) => following().member.isCalm(nowMs))).toEqual([true, false]);
  for (const message of [append({ isQuorate: false }), { type: "seal", epoch: 3 }] as const) {
    const { member, receive } = following();
    receive("a", message);
    expect(member.isCalm(0)).toBe(false);
  }
});

test("a writer is not calm while its change of the members is open", () => {
  const a = serving();
  a.receive("c", ack(5), 10);
  let hasProposed = false;
  for (let nowMs = 100; !hasProposed && nowMs < 10_000; nowMs += 100) {
    expect(a.member.isCalm(nowMs)).toBe(true);
    hasProposed = typesOf(a.receive("b", ack(5), nowMs)).includes("write-document");
  }
  expect([hasProposed, a.member.isCalm(10_000)]).toEqual([true, false]);
});

test("a writer is calm while all peers follow it, and sends its heartbeats before it rests", () => {
  const a = serving();
  expect(a.member.isCalm(10)).toBe(false);
  a.receive("c", ack(5), 10);
  expect(a.member.isCalm(10)).toBe(true);
  expect(sent(a.step({ type: "tick" }, 20))).toHaveLength(0);
  expect(sent(a.step({ type: "tick", willRest: true }, 30))).toHaveLength(2);
  a.step({ type: "appended", index: 6 }, 40);
  a.step({ type: "handover", successor: "b" }, 40);
  expect(a.member.isCalm(40)).toBe(false);
});

test("a member with a short timeout is never calm", () => {
  const isCalm = (suspicionMs) => {
    const node = start("c", { promise: { epoch: 2, leaseMs: 1000 } }, false, { suspicionMs });
    node.receive("a", append({ commit: 4 }));
    return node.member.isCalm(0);
  };
  expect([400, 500].map(isCalm)).toEqual([false, true]);
});
