import { expect, test } from "bun:test";
import * as fc from "fast-check";
import type { DestinationStatus } from "../../../src/cluster/resharding/move-message.ts";
import {
  type SourceAction,
  type SourceEvent,
  SourceMove,
} from "../../../src/cluster/resharding/source-move.ts";
import { NO_CHAIN, pieceChain, type ResumePoint } from "../../../src/store/log/slot-moves.ts";

const ID = "a".repeat(40);
const KEYS: ResumePoint = { phase: "keys", slot: 1, cursor: 5, index: 10 };
const LOG: ResumePoint = { phase: "log", index: 12, skip: 0 };
const RECORDS = Buffer.from("records");
const FREEZE = { index: 20, clockMs: 1000 };

function start(freeze?: typeof FREEZE): SourceMove {
  return new SourceMove({ id: ID, freeze, retryMs: 100, frozenMsMax: 1000, pieceBytesMax: 10 });
}

function types(actions: readonly SourceAction[]): string[] {
  return actions.map(({ type }) => type);
}

function importing(
  pieces: number,
  chain: string,
  resume?: ResumePoint,
  more: Partial<DestinationStatus> = {},
): SourceEvent {
  return { type: "status", status: { state: "importing", pieces, chain, resume, ...more } };
}

function piece(resume: ResumePoint, isLast = false): SourceEvent {
  return { type: "read", piece: { records: RECORDS, resume, isLast } };
}

/** Returns the checksum after so many pieces of keys. */
function chainOf(pieces: number): string {
  return pieces === 0 ? NO_CHAIN : pieceChain(chainOf(pieces - 1), RECORDS, KEYS);
}

/** Answers each read with a piece of keys. Returns the numbers of the pieces that are sent. */
function sentAfter(move: SourceMove, event: SourceEvent, nowMs: number): number[] {
  return move.step(event, nowMs).flatMap((action) => {
    if (action.type === "read") return sentAfter(move, piece(KEYS), nowMs);
    return action.type === "send-piece" ? [action.message.number] : [];
  });
}

test("a move goes from its document to the next owner", () => {
  const move = start();
  expect(types(move.step({ type: "tick" }, 0))).toEqual(["send"]);
  expect(move.step(importing(0, NO_CHAIN), 1)).toEqual([
    { type: "read", resume: undefined, goesOn: false },
  ]);
  expect(types(move.step(piece(KEYS), 2))).toEqual(["send-piece"]);
  const first = pieceChain(NO_CHAIN, RECORDS, KEYS);
  expect(move.step(importing(1, first, KEYS), 3)).toEqual([
    { type: "read", resume: KEYS, goesOn: true },
  ]);
  move.step(piece(LOG), 4);
  const second = pieceChain(first, RECORDS, LOG);
  expect(move.step(importing(2, second, LOG), 5)).toEqual([
    { type: "read", resume: LOG, goesOn: true },
  ]);
  expect(types(move.step({ type: "caught-up" }, 5))).toEqual(["announce"]);
  expect(move.step({ type: "caught-up" }, 5)).toEqual([]);
  expect(move.step({ type: "announced", isDone: true }, 6)).toEqual([]);
  expect(types(move.step({ type: "caught-up" }, 6))).toEqual(["freeze"]);
  expect(move.step({ type: "frozen", freeze: FREEZE }, 7)).toEqual([]);
  const end: ResumePoint = { phase: "log", index: 20, skip: 0 };
  const [last] = move.step(piece(end, true), 8);
  expect(last).toMatchObject({ message: { sourceClockMs: FREEZE.clockMs } });
  const whole = pieceChain(second, RECORDS, end);
  const complete = { state: "complete", pieces: 3, chain: whole, resume: end } as const;
  expect(types(move.step({ type: "status", status: complete }, 9))).toEqual(["flip"]);
  const flipped = { state: "FLIPPED", owns: false } as const;
  const dropping = move.step({ type: "document", view: flipped }, 10);
  expect(dropping[0]).toEqual({ type: "end", removes: true });
  expect(types(move.step({ type: "ended" }, 11))).toEqual(["send"]);
  const over = { state: "over", pieces: 0, chain: NO_CHAIN } as const;
  expect(types(move.step({ type: "status", status: over }, 12))).toEqual(["remove-document"]);
  move.step({ type: "removed" }, 13);
  expect(move.phase).toBe("done");
});

test("a writer that finds the slot frozen goes on from what the destination has", () => {
  const move = start(FREEZE);
  move.step({ type: "tick" }, 0);
  expect(move.step(importing(7, "c", LOG), 1)).toEqual([
    { type: "read", resume: LOG, goesOn: false },
  ]);
});

test("what was known when a piece left is no answer to it: it is not sent again for each message that says so", () => {
  const move = start();
  move.step({ type: "tick" }, 0);
  move.step(importing(4, "d", KEYS), 1);
  move.step(piece(LOG), 2);
  expect(move.step(importing(4, "d", KEYS), 3)).toEqual([]);
  expect(move.step(importing(3, "c", KEYS), 4)).toEqual([]);
  expect(types(move.step({ type: "tick" }, 200))).toEqual(["send"]);
  expect(types(move.step(importing(4, "d", KEYS), 201))).toEqual(["send-piece"]);
});

test("what has arrived is gone on behind, however late that is told; what is lost is sent again, and other pieces make it read anew", () => {
  const move = start();
  move.step({ type: "tick" }, 0);
  move.step(importing(0, NO_CHAIN), 1);
  move.step(piece(KEYS), 2);
  expect(move.step({ type: "tick" }, 50)).toEqual([]);
  expect(types(move.step({ type: "tick" }, 200))).toEqual(["send"]);
  const [read] = move.step(importing(1, pieceChain(NO_CHAIN, RECORDS, KEYS), KEYS), 201);
  expect(read).toMatchObject({ type: "read", goesOn: true });
  move.step(piece(KEYS), 202);
  move.step({ type: "tick" }, 400);
  const [again] = move.step(importing(1, pieceChain(NO_CHAIN, RECORDS, KEYS), KEYS), 401);
  expect(again).toMatchObject({ type: "send-piece", message: { number: 1 } });
  // The pieces of an earlier writer have arrived.
  expect(move.step(importing(2, "e", LOG), 402)).toEqual([
    { type: "read", resume: LOG, goesOn: false },
  ]);
});

test("the window grows by the confirmed bytes up to the grant, and is one piece without a grant", () => {
  const move = start();
  move.step({ type: "tick" }, 0);
  const confirm = (pieces: number, windowBytes: number | undefined) =>
    sentAfter(move, importing(pieces, chainOf(pieces), KEYS, { windowBytes }), 1);
  const grant = 3 * RECORDS.length;
  expect([0, 1, 2, 4, 5].map((pieces) => confirm(pieces, grant))).toEqual([
    [0],
    [1],
    [2, 3],
    [4, 5, 6],
    [7],
  ]);
  // The new writer of the destination is of dkv 0.3.
  expect([6, 8, 9].map((pieces) => confirm(pieces, undefined))).toEqual([[], [8], [9]]);
});

test("pieces that wait at the destination are not sent again, and lost ones are, beginning with one", () => {
  const move = start();
  const confirm = (pieces: number, nowMs: number, isWaiting = false) =>
    sentAfter(
      move,
      importing(pieces, chainOf(pieces), KEYS, { windowBytes: 100, isWaiting }),
      nowMs,
    );
  move.step({ type: "tick" }, 0);
  expect([0, 1, 2, 4].map((pieces) => confirm(pieces, 1)).at(-1)).toEqual([4, 5, 6, 7]);
  move.step({ type: "tick" }, 200);
  expect(confirm(4, 201, true)).toEqual([]);
  move.step({ type: "tick" }, 400);
  expect(confirm(4, 401)).toEqual([4]);
  expect(confirm(7, 402)).toEqual([7, 8, 9]);
});

test("frozen slots whose piece waits for the destination's rate are not given up", () => {
  const move = start(FREEZE);
  move.step({ type: "tick" }, 0);
  move.step(importing(7, "c", LOG), 1);
  move.step(piece(LOG), 2);
  for (let ms = 200; ms < 3000; ms += 200) {
    expect(types(move.step({ type: "tick" }, ms))).toEqual(["send"]);
    move.step(importing(7, "c", LOG, { isWaiting: true }), ms);
  }
});

test("a log that no longer goes back so far makes the destination begin anew, if it is still there", () => {
  const move = start();
  move.step({ type: "tick" }, 0);
  move.step(importing(4, "f0", LOG), 1);
  expect(move.step({ type: "read", piece: undefined }, 2)).toEqual([
    { type: "send", message: { type: "ask", move: ID, hasWindow: true, restart: "f0" } },
  ]);
});

test("a move that is aborted thaws what may be frozen, and a set that does not own the slots aborts", () => {
  const aborted = { type: "document", view: { state: "ABORTED", owns: true } } as const;
  expect(start(FREEZE).step(aborted, 0)[0]).toEqual({ type: "end", removes: false });
  const foreign = { type: "document", view: { state: "MIGRATING", owns: false } } as const;
  expect(types(start().step(foreign, 0))).toEqual(["abort"]);
});

test("a move that is aborted waits for nobody once it has thawed: its destination may never answer again", () => {
  const aborted = { type: "document", view: { state: "ABORTED", owns: true } } as const;
  expect(types(start().step(aborted, 0))).toEqual(["send", "remove-document"]);
  const frozen = start(FREEZE);
  expect(types(frozen.step(aborted, 0))).not.toContain("remove-document");
  expect(types(frozen.step({ type: "ended" }, 1))).toEqual(["send", "remove-document"]);
  // The coordinator could not be reached.
  expect(types(frozen.step({ type: "tick" }, 200))).toEqual(["send", "remove-document"]);
  frozen.step({ type: "removed" }, 201);
  expect(frozen.phase).toBe("done");
});

test("a destination that takes nothing more while the slot is frozen has the move called off, and nothing thaws by that", () => {
  const move = start(FREEZE);
  expect(types(move.step({ type: "tick" }, 0))).toEqual(["send"]);
  move.step(importing(7, "c", LOG), 500);
  move.step(piece(LOG), 501);
  expect(types(move.step({ type: "tick" }, 1400))).toEqual(["send"]);
  // It answers, and has what it had: its disk may be full.
  move.step(importing(7, "c", LOG), 1401);
  move.step(piece(LOG), 1402);
  expect(types(move.step({ type: "tick" }, 1510))).toEqual(["send", "abort"]);
  // As long as the documents say nothing, once in a while.
  expect(types(move.step({ type: "tick" }, 1700))).toEqual(["send"]);
  expect(types(move.step({ type: "tick" }, 2520))).toEqual(["send", "abort"]);
  const aborted = { type: "document", view: { state: "ABORTED", owns: true } } as const;
  expect(move.step(aborted, 2530)[0]).toEqual({ type: "end", removes: false });
});

test("a destination that takes nothing while nobody waits is asked for ever", () => {
  const move = start();
  for (let ms = 0; ms < 10_000; ms += 200)
    expect(types(move.step({ type: "tick" }, ms))).toEqual(["send"]);
});

test("the document of slots that have moved stays until their destination serves them", () => {
  const move = start(FREEZE);
  move.step({ type: "document", view: { state: "FLIPPED", owns: false } }, 0);
  expect(types(move.step({ type: "ended" }, 1))).toEqual(["send"]);
  expect(types(move.step({ type: "tick" }, 200))).toEqual(["send"]);
});

const anyEvent: fc.Arbitrary<SourceEvent> = fc.oneof(
  fc.constant<SourceEvent>({ type: "tick" }),
  fc
    .record({
      state: fc.constantFrom("importing" as const, "complete" as const, "over" as const),
      pieces: fc.integer({ min: 0, max: 3 }),
      chain: fc.constantFrom(NO_CHAIN, "1", pieceChain(NO_CHAIN, RECORDS, LOG)),
      resume: fc.constantFrom(undefined, KEYS, LOG),
      windowBytes: fc.constantFrom(undefined, 100),
    })
    .map((status): SourceEvent => ({ type: "status", status })),
  fc.boolean().map((isLast) => piece(LOG, isLast)),
  fc.constant<SourceEvent>({ type: "caught-up" }),
  fc.constant<SourceEvent>({ type: "read", piece: undefined }),
  fc
    .record({
      state: fc.constantFrom("MIGRATING" as const, "FREEZING" as const),
      owns: fc.constant(true),
    })
    .map((view): SourceEvent => ({ type: "document", view })),
  fc.boolean().map((isDone): SourceEvent => ({ type: "announced", isDone })),
  fc.constant<SourceEvent>({ type: "frozen", freeze: FREEZE }),
);

test("whatever happens in whatever order: without a decision nothing thaws or is dropped, and only what is complete flips", async () => {
  const property = fc.property(
    fc.boolean(),
    fc.array(anyEvent, { maxLength: 60 }),
    (wasFrozen, events) => {
      const move = start(wasFrozen ? FREEZE : undefined);
      let isFrozen = wasFrozen;
      let isComplete = false;
      for (const [at, event] of events.entries()) {
        if (event.type === "frozen") isFrozen = true;
        if (event.type === "status" && event.status.state === "complete") isComplete = true;
        for (const action of move.step(event, at * 60)) {
          expect(action.type).not.toBe("end");
          if (action.type === "flip") expect([isFrozen, isComplete]).toEqual([true, true]);
        }
      }
    },
  );
  await fc.assert(property, { numRuns: 2000 });
});
