/**
 * Carries out what operators request: it plans moves and creates their documents. Any node can do this; the writers of the
 * sets carry out the moves.
 *
 * A move has only a few slots. While they are frozen, only their clients wait, and moved slots are served at once. Slots
 * that are already in a move are left out.
 *
 * A plan is refused if a destination has a node that could not read the slots. Only a drain passes over such a set.
 *
 * A draining set gets no slots, unless an operator requests just that: then it stops draining. A move is created only if
 * the documents of both of its sets are unchanged since it was planned, so the move cannot miss that a set has been retired
 * (retired-set.ts). The source's document is written again, unchanged, with the move: so a plan that was made at the same
 * time for the same slots has to be made again, and the source's writer learns of the move (own-moves.ts).
 */
import {
  hasAll,
  rangesOfSlots,
  removeSlots,
  type SlotRange,
  slotsOf,
} from "../../base/slots/slot-ranges.ts";
import type { Coordinator, Operation } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
  type SlotMoveDocument,
  slotMoveDocument,
} from "../coordination/documents.ts";
import { idsOf, MOVES_PATH, movePath, SETS_PATH, setPath } from "../coordination/paths.ts";
import type { FormatGate } from "../format-gate.ts";
import { retireSet } from "../formation/retired-set.ts";
import { isUndecided } from "./move-view.ts";
import { moveIdOf } from "./own-moves.ts";
import { type PlannedMove, type PlannedSet, planDrain, planMove, planShares } from "./planner.ts";

/**
 * Slots in one move. Each change of owner costs all nodes a new topology, and the clients of the slots a wait, however many
 * slots it has.
 */
export const SLOTS_PER_MOVE = 4;
/** The first moves from one set to another are smaller, by these shares. */
const SLOW_START = [1 / 4, 1 / 4, 1 / 2, 1 / 2];
/** Documents that are created in one multi. */
const CREATIONS_MAX = 64;
/** Attempts. Each change of an owner changes the documents of two sets, and so causes a conflict. */
const TRIES_MAX = 32;

/** The result of a request: the moves, or the reason why there are none. */
export type MoveReply = { readonly moves: readonly PlannedMove[] } | { readonly problem: string };

export interface MoveRequestsOptions {
  readonly coordinator: Coordinator;
  /** Returns 40 new hexadecimal digits. */
  newId(): string;
  readonly slotsPerMove?: number | undefined;
  /** Undefined: all nodes read all formats. */
  readonly gate?: Pick<FormatGate, "whyNoMove">;
}

interface Seen {
  readonly sets: readonly KnownSet[];
  readonly moves: readonly FoundDocument<SlotMoveDocument>[];
}

type KnownSet = FoundDocument<ReplicaSetDocument>;

const UNREACHABLE = "the coordinator cannot be reached now";
const CONTENDED = "the replica sets' documents change all the time: try again";
const LAST_SET =
  "it is the last replica set that is not draining: no other set could take its slots";

export class MoveRequests {
  readonly #coordinator: Coordinator;
  readonly #newId: () => string;
  readonly #slotsPerMove: number;
  readonly #gate: MoveRequestsOptions["gate"];

  constructor(options: MoveRequestsOptions) {
    this.#coordinator = options.coordinator;
    this.#slotsPerMove = options.slotsPerMove ?? SLOTS_PER_MOVE;
    this.#gate = options.gate;
    this.#newId = () => options.newId();
  }

  /** Moves slots to one set. */
  async move(slots: readonly SlotRange[], setId: string, isDry: boolean): Promise<MoveReply> {
    return await this.#request([setId], isDry ? [] : [setId], async (seen) => {
      const sets = seen.sets.map(({ document }) => document);
      return await this.#carryOut(seen, planMove(sets, slots, setId), isDry);
    });
  }

  /** Gives every set its share. A set without a weight counts as 1, or as 0 if it drains. */
  async rebalance(weights: ReadonlyMap<string, number>, isDry: boolean): Promise<MoveReply> {
    const wanted = [...weights].filter(([, weight]) => weight > 0).map(([id]) => id);
    return await this.#request([...weights.keys()], isDry ? [] : wanted, (seen) =>
      this.#share(seen, weights, isDry),
    );
  }

  /**
   * Makes the set give all of its slots away. It is retired when it has none. If it has none now, that happens at once,
   * even without a writer.
   */
  async drain(setId: string, isDry: boolean): Promise<MoveReply> {
    const reply = await this.#request([setId], [], async (seen) => {
      if (seen.sets.every(({ document: { id, isDraining } }) => id === setId || isDraining))
        return { problem: LAST_SET };
      const problem = this.#whyNoTaker(seen, setId);
      if (problem !== undefined) return { problem };
      const marked = isDry ? seen : await this.#markDraining(seen, setId);
      return marked === "again" ? marked : await this.#giveAway(marked, setId, isDry);
    });
    if (!isDry && !("problem" in reply)) await retireSet(this.#coordinator, setId);
    return reply;
  }

  /** Plans more moves for a draining set, unless the drain was called off. */
  async goOnDraining(setId: string): Promise<MoveReply> {
    return await this.#request([setId], [], async (seen) => {
      const { isDraining } = seen.sets.find(({ document }) => document.id === setId)!.document;
      if (!isDraining) return { moves: [] };
      const problem = this.#whyNoTaker(seen, setId);
      return problem === undefined ? await this.#giveAway(seen, setId, false) : { problem };
    });
  }

  /** Returns a problem if the set has slots, and each set that could take them has to be upgraded first. */
  #whyNoTaker({ sets }: Seen, setId: string): string | undefined {
    const documents = sets.map(({ document }) => document);
    if (documents.find(({ id }) => id === setId)!.slots.length === 0) return undefined;
    const problems = documents
      .filter(({ id, isDraining }) => id !== setId && !isDraining)
      .map(({ id }) => this.#gate?.whyNoMove(setId, id));
    return problems.includes(undefined) ? undefined : problems[0];
  }

  /** Plans the moves of a draining set, to the sets that can read its slots. */
  #giveAway(seen: Seen, setId: string, isDry: boolean): Promise<MoveReply> {
    const isAble = ({ id, weight }: PlannedSet) =>
      weight === 0 || this.#gate?.whyNoMove(setId, id) === undefined;
    const plan = (sets: readonly PlannedSet[]) => planDrain(sets.filter(isAble)) ?? planDrain(sets);
    return this.#share(seen, new Map([[setId, 0]]), isDry, plan);
  }

  /** Runs `attempt` until no document changes under it. The sets in `named` must exist; those in `wanted` stop draining. */
  async #request(
    named: readonly string[],
    wanted: readonly string[],
    attempt: (seen: Seen) => Promise<MoveReply | "again">,
  ): Promise<MoveReply> {
    for (let tried = 0; tried < TRIES_MAX; tried++) {
      const seen = await this.#see();
      if (seen === undefined) return { problem: UNREACHABLE };
      const ids = new Set(seen.sets.map(({ document }) => document.id));
      for (const id of named) if (!ids.has(id)) return { problem: `no replica set ${id}` };
      const open = await this.#endDrains(seen, wanted);
      const reply = open === "again" ? open : await attempt(open);
      if (reply !== "again") return reply;
    }
    return { problem: CONTENDED };
  }

  async #endDrains(seen: Seen, wanted: readonly string[]): Promise<Seen | "again"> {
    let open = seen;
    for (const known of seen.sets) {
      const { id, isDraining } = known.document;
      if (!isDraining || !wanted.includes(id)) continue;
      const next = await this.#setDraining(open, known, false);
      if (next === "again") return next;
      open = next;
    }
    return open;
  }

  /**
   * Marks the set as draining, on the condition that another set does not drain. So at least one set never drains, whatever
   * is requested at the same time.
   */
  async #markDraining(seen: Seen, setId: string): Promise<Seen | "again"> {
    const known = seen.sets.find(({ document }) => document.id === setId)!;
    if (known.document.isDraining) return seen;
    const other = seen.sets.find(
      ({ document: { id, isDraining } }) => id !== setId && !isDraining,
    )!;
    return await this.#setDraining(seen, known, true, [checkOf(other)]);
  }

  async #setDraining(
    seen: Seen,
    known: KnownSet,
    isDraining: boolean,
    checks: readonly Operation[] = [],
  ): Promise<Seen | "again"> {
    const { version } = known;
    const document = { ...known.document, isDraining };
    const path = setPath(document.id);
    const data = replicaSetDocument.encode(document);
    const outcome = await this.#coordinator.multi([
      { kind: "write", path, version, data },
      ...checks,
    ]);
    if (outcome.kind !== "ok") return "again";
    const sets = seen.sets.map((each) =>
      each === known ? { document, version: version + 1 } : each,
    );
    return { ...seen, sets };
  }

  async #share(
    seen: Seen,
    weights: ReadonlyMap<string, number>,
    isDry: boolean,
    plan: (sets: readonly PlannedSet[]) => PlannedMove[] | undefined = planShares,
  ): Promise<MoveReply> {
    const busy = new Map(slotsInMoves(seen.moves));
    // Slots in a move count for its destination.
    const planned = plan(
      seen.sets.map(({ document: { id, slots, isDraining } }) => {
        const arriving = [...busy].filter(([, to]) => to === id).map(([slot]) => single(slot));
        const staying = slotsOf(slots).filter((slot) => !busy.has(slot));
        const weight = weights.get(id) ?? (isDraining ? 0 : 1);
        return { id, weight, arriving, slots: [...arriving, ...staying.map(single)] };
      }),
    );
    if (planned === undefined) return { problem: "every replica set has weight 0" };
    return await this.#carryOut(seen, planned, isDry);
  }

  /** Returns true if it is known that no move is open. It costs one request. */
  async isCalm(): Promise<boolean> {
    const listed = await this.#coordinator.list(MOVES_PATH, { fresh: true });
    return listed.kind === "ok" && idsOf(listed.names).length === 0;
  }

  /** Returns all moves, those that wait included. */
  async list(): Promise<readonly SlotMoveDocument[] | undefined> {
    const seen = await this.#see();
    return seen?.moves.map(({ document }) => document);
  }

  /** Aborts the moves that are undecided: one, or all. Returns their number. To abort all of them also ends all drains. */
  async abort(id: string | undefined): Promise<number | undefined> {
    if (id === undefined && !(await this.#endAllDrains())) return undefined;
    let count = 0;
    for (let tried = 0; tried < TRIES_MAX; tried++) {
      const seen = await this.#see();
      if (seen === undefined) return undefined;
      let isDone = true;
      for (const { document, version } of seen.moves) {
        if (!isUndecided(document) || (id !== undefined && document.id !== id)) continue;
        const data = slotMoveDocument.encode({ ...document, state: "ABORTED" });
        const outcome = await this.#coordinator.write(movePath(document.id), data, version);
        if (outcome.kind === "ok") count++;
        else isDone = false;
      }
      if (isDone) return count;
    }
    return undefined;
  }

  async #endAllDrains(): Promise<boolean> {
    for (let tried = 0; tried < TRIES_MAX; tried++) {
      const seen = await this.#see();
      if (seen === undefined) return false;
      const all = seen.sets.map(({ document }) => document.id);
      if ((await this.#endDrains(seen, all)) !== "again") return true;
    }
    return false;
  }

  async #carryOut(seen: Seen, wanted: readonly PlannedMove[], isDry: boolean): Promise<MoveReply> {
    const busy = slotsInMoves(seen.moves).map(([slot]) => single(slot));
    const planned = wanted
      .map((move) => ({ ...move, slots: removeSlots(move.slots, busy) }))
      .filter(({ slots }) => slots.length > 0);
    for (const { source, destination } of planned) {
      const problem = this.#gate?.whyNoMove(source, destination);
      if (problem !== undefined) return { problem };
    }
    if (isDry) return { moves: planned };
    const versions = new Map(seen.sets.map(({ document, version }) => [document.id, version]));
    const documents = planned.flatMap(({ source, destination, slots }) =>
      this.#parts(slotsOf(slots)).map(
        (part): SlotMoveDocument => ({
          format: 1,
          id: moveIdOf(this.#newId(), source, destination),
          source,
          destination,
          slots: part,
          state: "MIGRATING",
          sourceVersion: versions.get(source)!,
          destinationVersion: versions.get(destination)!,
        }),
      ),
    );
    let now = seen;
    for (let at = 0; at < documents.length; at += CREATIONS_MAX) {
      const next = await this.#create(documents.slice(at, at + CREATIONS_MAX), now);
      if (typeof next === "string") return { problem: `${at} moves have begun, and then: ${next}` };
      now = next;
    }
    return { moves: planned };
  }

  /** Divides the slots into moves. The first ones are smaller, since nodes that have just started are slow. */
  #parts(slots: readonly number[]): SlotRange[][] {
    const parts: SlotRange[][] = [];
    for (let at = 0; at < slots.length;) {
      const share = SLOW_START[parts.length] ?? 1;
      const end = at + Math.ceil(this.#slotsPerMove * share);
      parts.push(rangesOfSlots(slots.slice(at, end)));
      at = end;
    }
    return parts;
  }

  /**
   * Creates the moves that are still possible: slots that have got into other moves are left out, as are sets that have
   * changed too much. Returns the documents after that, or a problem.
   */
  async #create(documents: readonly SlotMoveDocument[], first: Seen): Promise<Seen | string> {
    let seen = first;
    for (let tried = 0; tried < TRIES_MAX; tried++) {
      const moves = stillPossible(documents, seen);
      if (moves.length === 0) return seen;
      const sources = new Set(moves.map(({ source }) => source));
      const destinations = new Set(moves.map(({ destination }) => destination));
      const outcome = await this.#coordinator.multi([
        ...seen.sets.flatMap((known) => {
          const { id } = known.document;
          if (sources.has(id)) return [rewriteOf(known)];
          return destinations.has(id) ? [checkOf(known)] : [];
        }),
        ...moves.map((document) => ({
          kind: "create" as const,
          path: movePath(document.id),
          lifetime: "durable" as const,
          data: slotMoveDocument.encode(document),
        })),
      ]);
      if (outcome.kind === "ok") return { ...seen, sets: rewritten(seen.sets, sources) };
      if (outcome.kind !== "conflict") return UNREACHABLE;
      const next = await this.#see();
      if (next === undefined) return UNREACHABLE;
      seen = next;
    }
    return CONTENDED;
  }

  async #see(): Promise<Seen | undefined> {
    const sets = await this.#readAll(SETS_PATH, setPath, replicaSetDocument);
    const moves = await this.#readAll(MOVES_PATH, movePath, slotMoveDocument);
    return sets === undefined || moves === undefined ? undefined : { sets, moves };
  }

  async #readAll<T>(
    folder: string,
    pathOf: (id: string) => string,
    codec: { parse(path: string, data: Uint8Array): T },
  ): Promise<FoundDocument<T>[] | undefined> {
    const listed = await this.#coordinator.list(folder, { fresh: true });
    if (listed.kind !== "ok") return undefined;
    const paths = idsOf(listed.names).map(pathOf);
    const reads = await Promise.all(paths.map((path) => this.#coordinator.read(path)));
    const found: FoundDocument<T>[] = [];
    for (const [at, read] of reads.entries()) {
      if (read.kind === "missing") continue;
      if (read.kind !== "ok") return undefined;
      found.push({ document: codec.parse(paths[at]!, read.data), version: read.version });
    }
    return found;
  }
}

/** Returns all slots that are in moves, with their destinations. */
function slotsInMoves(moves: Seen["moves"]): [number, string][] {
  return moves
    .filter(({ document }) => isUndecided(document))
    .flatMap(({ document: { slots, destination } }) =>
      slotsOf(slots).map((slot): [number, string] => [slot, destination]),
    );
}

function checkOf({ document, version }: KnownSet): Operation {
  return { kind: "check", path: setPath(document.id), version };
}

/** Writes the document unchanged, if it has not changed since it was read. */
function rewriteOf({ document, version }: KnownSet): Operation {
  const data = replicaSetDocument.encode(document);
  return { kind: "write", path: setPath(document.id), version, data };
}

function rewritten(sets: readonly KnownSet[], ids: ReadonlySet<string>): KnownSet[] {
  return sets.map(({ document, version }) => ({
    document,
    version: ids.has(document.id) ? version + 1 : version,
  }));
}

/**
 * Returns the moves whose source still has the slots and whose destination does not drain, without slots that are in other
 * moves.
 */
function stillPossible(moves: readonly SlotMoveDocument[], seen: Seen): SlotMoveDocument[] {
  const byId = new Map(seen.sets.map((known) => [known.document.id, known]));
  const busy = slotsInMoves(seen.moves).map(([slot]) => single(slot));
  return moves.flatMap((move) => {
    const slots = removeSlots(move.slots, busy);
    const source = byId.get(move.source);
    const destination = byId.get(move.destination);
    if (slots.length === 0) return [];
    if (source === undefined || !hasAll(source.document.slots, slots)) return [];
    if (destination === undefined || destination.document.isDraining) return [];
    const versions = {
      sourceVersion: source.version,
      destinationVersion: destination.version,
    };
    return [{ ...move, slots, ...versions }];
  });
}

function single(slot: number): SlotRange {
  return { start: slot, end: slot };
}
