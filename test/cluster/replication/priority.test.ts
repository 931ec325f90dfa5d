/** Priorities decide which member claims, and to which one a writer hands over. */
import { expect, test } from "bun:test";
import type { Action } from "../../../src/cluster/replication/action.ts";
import type { SetState } from "../../../src/cluster/replication/document-register.ts";
import type { Event } from "../../../src/cluster/replication/event.ts";
import { Member } from "../../../src/cluster/replication/member.ts";
import { type Message, NO_GRANT } from "../../../src/cluster/replication/message.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";

type Priorities = Readonly<Record<string, number>>;

const LOG = { runs: [{ epoch: 1, first: 1 }], last: 4 };
const DOCUMENT: SetState = {
  id: "set",
  epoch: 1,
  phase: "ACTIVE",
  writer: "w",
  claim: "old",
  members: ["w", "a", "b"].map((nodeId) => ({ nodeId, incarnation: 1 })),
  writeQuorum: 2,
  replicationFactor: 3,
  learners: [],
};

const writeIn = (actions: readonly Action[]) =>
  actions.find((action) => action.type === "write-document");

/** The member "a", whose link to the writer has closed. */
function start(priorities: Priorities, document = DOCUMENT) {
  const boot = { nodeId: "a", incarnation: 1, promise: { epoch: 1, leaseMs: 0 }, ...LOG };
  const member = new Member(
    { ...boot, commit: 1, firstRetained: 1, isComplete: true },
    { ...DEFAULT_REPLICATION_OPTIONS, priorityOf: (nodeId) => priorities[nodeId] ?? 100 },
    () => "new",
    0,
  );
  const clock = { nowMs: 0 };
  const step = (event: Event) => member.step(event, clock.nowMs);
  const receive = (from: string, message: Message) => step({ type: "message", from, message });
  step({ type: "document", document, version: 1 });
  step({ type: "link", node: "w", isUp: false });
  /** Lets "b" suspect, with a log that ends at `index`, until "a" claims. */
  const claim = (index: number) => {
    const last = { epoch: 1, index };
    const report = { type: "suspicion", epoch: 1, incarnation: 1, last, isStalled: false } as const;
    for (; clock.nowMs < 10_000; clock.nowMs += 50) {
      const write = writeIn(receive("b", report));
      if (write !== undefined) return write;
    }
    throw new Error("a never claims");
  };
  return { member, clock, step, receive, claim };
}

test.each<[Priorities, number, number]>([
  [{}, 3, 0],
  [{}, 5, 150],
  [{ a: 1 }, 5, 0],
  [{ b: 0 }, 5, 0],
  [{ b: 1 }, 3, 1050],
  [{ a: 0 }, 3, 1050],
  [{ a: 0, b: 0 }, 3, 0],
  [{ w: 1 }, 3, 0],
])(
  "with %j, a log of 4 and another of %d, a member claims after %d ms",
  (priorities, index, ms) => {
    const { clock, claim } = start(priorities);
    claim(index);
    expect(clock.nowMs).toBe(ms);
  },
);

test("a member waits for a preferred one that has not suspected yet", () => {
  const { clock, claim } = start(
    { a: 0, b: 0 },
    { ...DOCUMENT, phase: "RECOVERING", writer: null },
  );
  claim(3);
  expect(clock.nowMs).toBe(900);
});

test("a preferred member whose claim came to nothing waits longer than the others wait for it", () => {
  const { clock, claim } = start({ a: 1 }, { ...DOCUMENT, phase: "RECOVERING", writer: "a" });
  claim(5);
  expect(clock.nowMs).toBeGreaterThan(1050);
});

/** Makes "a" the writer, with frames up to 2000 committed. "w" has them all, and "b" those up to `durableOfB`. */
function serving(priorities: Priorities, durableOfB: number) {
  const a = start(priorities);
  const written = ({ request }: { request: number }, version: number) =>
    a.step({ type: "document-written", request, result: "ok", version });
  const acknowledge = (from: string, durable: number) => {
    const ack = { epoch: 2, incarnation: 1, sequence: 1, round: 0, sendTime: NO_GRANT };
    return a.receive(from, { type: "append-ack", ...ack, matched: durable, durable });
  };
  written(a.claim(4), 2);
  a.step({ type: "promise-persisted", promise: { epoch: 2, leaseMs: 0 } });
  a.receive("b", { type: "seal-answer", epoch: 2, incarnation: 1, isComplete: true, ...LOG });
  a.step({ type: "durable", index: 5, generation: 0 });
  written(writeIn(acknowledge("w", 5))!, 3);
  a.step({ type: "appended", index: 2000 });
  a.step({ type: "durable", index: 2000, generation: 0 });
  acknowledge("w", 2000);
  acknowledge("b", durableOfB);
  return { ...a, acknowledge };
}

test.each<[Priorities, number, string]>([
  [{}, 1990, "w"],
  [{ b: 1 }, 1990, "b"],
  [{ w: 0 }, 1990, "b"],
  [{ w: 0 }, 10, "w"],
])("with %j and b at frame %d of 2000, a writer hands over to %s", (priorities, durable, to) => {
  const { member, clock, step, acknowledge } = serving(priorities, durable);
  expect(member.status(clock.nowMs).successors[0]).toBe(to);
  const actions = [...step({ type: "handover", successor: undefined }), ...acknowledge("b", 2000)];
  expect(actions).toContainEqual({ type: "send", to, message: { type: "handover", epoch: 2 } });
});

test("a preferred member that answers but stores nothing more is no successor", () => {
  const { member, clock, acknowledge } = serving({ b: 1 }, 1990);
  for (let round = 0; round < 8; round++) {
    clock.nowMs += 100;
    acknowledge("w", 2000);
    acknowledge("b", 1990);
  }
  expect(member.status(clock.nowMs).successors).toEqual(["w"]);
});
