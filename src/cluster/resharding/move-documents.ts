/**
 * Reads and changes the documents of moves, for the writers of both sides.
 *
 * A decision is final, so a cached read that shows one is enough. Any other state is read freshly, which costs the ensemble
 * a write. The sets are read after the move, and the reads of one coordinator never go back in time. So if a move is gone,
 * the sets show its final result.
 *
 *     MIGRATING ──► FREEZING ──► FLIPPED      one multi, with both sets' documents
 *         └────────────┴───────► ABORTED
 */

import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { addSlots, hasAll, hasNone, removeSlots } from "../../base/slots/slot-ranges.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
  type SlotMoveDocument,
  slotMoveDocument,
} from "../coordination/documents.ts";
import { movePath, setPath } from "../coordination/paths.ts";
import { isUndecided, type MoveView } from "./move-view.ts";

/** Moves of other sets and changes of members write the same documents, so a flip may conflict several times. */
const FLIP_ATTEMPTS_MAX = 8;

export interface SeenMove {
  readonly view: MoveView;
  readonly move: FoundDocument<SlotMoveDocument> | undefined;
  /** This side's set and, after a flip, the set that has got its slots. */
  readonly sets: readonly FoundDocument<ReplicaSetDocument>[];
}

export class MoveDocuments {
  readonly #coordinator: Coordinator;
  readonly #setId: string;
  #flips: Promise<unknown> = Promise.resolve();

  constructor(coordinator: Coordinator, setId: string) {
    this.#coordinator = coordinator;
    this.#setId = setId;
  }

  /**
   * Reads the state of a move. `slots` are used if its document is gone. Returns undefined if the documents cannot be read
   * now.
   */
  async see(id: string, slots: readonly SlotRange[]): Promise<SeenMove | undefined> {
    const seen = await this.#readBoth(id, false);
    const isFinal = seen[0] != null && !isUndecided(seen[0].document);
    const [move, own] = isFinal ? seen : await this.#readBoth(id, true);
    if (move === undefined || own === undefined) return undefined;
    const document = move?.document;
    const moved = document?.slots ?? slots;
    const owns = moved.length > 0 && hasAll(own.document.slots, moved);
    const sets = [own];
    if (document?.state === "FLIPPED" && document.source === this.#setId) {
      // With this side's document alone, the topology would show the slots without an owner.
      const other = await this.#readSet(document.destination);
      if (other === undefined) return undefined;
      sets.push(other);
    }
    return {
      view: { state: document?.state ?? "GONE", owns },
      move: move ?? undefined,
      sets,
    };
  }

  /** Reads the move, then this side's set. */
  #readBoth(id: string, isFresh: boolean) {
    return Promise.all([this.#readMove(id, isFresh), this.#readSet(this.#setId)]);
  }

  /** Changes MIGRATING to FREEZING. Returns true if the document is known to be FREEZING now. */
  async announce(id: string): Promise<boolean> {
    const seen = await this.#readMove(id, false);
    const move = seen?.document.state === "MIGRATING" ? seen : await this.#readMove(id, true);
    if (move?.document.state === "FREEZING") return true;
    if (move?.document.state !== "MIGRATING") return false;
    return await this.#setState(move, "FREEZING");
  }

  /** Aborts the move. Returns true if the document is known to be ABORTED now. */
  async abort(id: string): Promise<boolean> {
    const move = await this.#readMove(id, true);
    const state = move?.document.state;
    if (state === "ABORTED") return true;
    if (!isUndecided(move?.document)) return false;
    return await this.#setState(move!, "ABORTED");
  }

  /**
   * Makes the destination the owner of the slots, if all documents allow it. Returns the new documents if that is known to
   * have succeeded; otherwise see() finds out. Flips run one at a time, since all moves of a set change its document.
   */
  flip(id: string, destinationId: string): Promise<SeenMove | undefined> {
    const flipped = this.#flips.then(async () => {
      for (let attempt = 0; attempt < FLIP_ATTEMPTS_MAX; attempt++) {
        const seen = await this.#flipOnce(id, destinationId, attempt > 0);
        if (seen !== "conflict") return seen;
      }
      return undefined;
    });
    this.#flips = flipped.catch(() => undefined);
    return flipped;
  }

  /**
   * Tries to flip once. Documents that were read from a cache are good enough for a conditional write. Any other conclusion
   * needs a fresh read.
   */
  async #flipOnce(
    id: string,
    destinationId: string,
    isFresh: boolean,
  ): Promise<SeenMove | "conflict" | undefined> {
    const [move, source, destination] = await Promise.all([
      this.#readMove(id, isFresh),
      this.#readSet(this.#setId),
      this.#readSet(destinationId),
    ]);
    if (source === undefined || destination === undefined) return undefined;
    if (move?.document.state !== "FREEZING") return isFresh ? undefined : "conflict";
    const { document } = move;
    const { slots } = document;
    const fits = hasAll(source.document.slots, slots) && hasNone(destination.document.slots, slots);
    if (!fits) {
      if (!isFresh) return "conflict";
      await this.abort(id);
      return undefined;
    }
    const flipped = next<SlotMoveDocument>(move, {
      ...document,
      state: "FLIPPED",
      sourceVersion: source.version,
      destinationVersion: destination.version,
    });
    const without = removeSlots(source.document.slots, slots);
    const withThem = addSlots(destination.document.slots, slots);
    const sets = [
      next(source, { ...source.document, slots: without }),
      next(destination, { ...destination.document, slots: withThem }),
    ];
    const outcome = await this.#coordinator.multi([
      write(movePath(id), slotMoveDocument.encode(flipped.document), move.version),
      ...sets.map((set) =>
        write(setPath(set.document.id), replicaSetDocument.encode(set.document), set.version - 1),
      ),
    ]);
    if (outcome.kind === "conflict") return "conflict";
    if (outcome.kind !== "ok") return undefined;
    return {
      view: { state: "FLIPPED", owns: document.destination === this.#setId },
      move: flipped,
      sets,
    };
  }

  /**
   * Removes the move's document. Returns true if it is known to be gone. REQUIRES: the move is over at the source and, if
   * it was FLIPPED, at the destination.
   */
  async remove(id: string): Promise<boolean> {
    const seen = await this.#readMove(id, false);
    const move = seen == null ? await this.#readMove(id, true) : seen;
    if (move === null) return true;
    if (move === undefined || isUndecided(move.document)) return false;
    const outcome = await this.#coordinator.remove(movePath(id), move.version);
    return outcome.kind === "ok";
  }

  async #setState(
    move: FoundDocument<SlotMoveDocument>,
    state: SlotMoveDocument["state"],
  ): Promise<boolean> {
    const data = slotMoveDocument.encode({ ...move.document, state });
    const path = movePath(move.document.id);
    const outcome = await this.#coordinator.write(path, data, move.version);
    return outcome.kind === "ok";
  }

  /** Returns null if there is no such move, undefined if the document cannot be read now. */
  async #readMove(
    id: string,
    isFresh: boolean,
  ): Promise<FoundDocument<SlotMoveDocument> | null | undefined> {
    const path = movePath(id);
    const read = await this.#coordinator.read(path, { fresh: isFresh });
    if (read.kind === "missing") return null;
    if (read.kind !== "ok") return undefined;
    return { document: slotMoveDocument.parse(path, read.data), version: read.version };
  }

  async #readSet(id: string): Promise<FoundDocument<ReplicaSetDocument> | undefined> {
    const path = setPath(id);
    const read = await this.#coordinator.read(path);
    if (read.kind !== "ok") return undefined;
    return { document: replicaSetDocument.parse(path, read.data), version: read.version };
  }
}

function next<T>(known: FoundDocument<unknown>, document: T): FoundDocument<T> {
  return { document, version: known.version + 1 };
}

function write(path: string, data: Uint8Array, version: number) {
  return { kind: "write", path, data, version } as const;
}
