/**
 * Runs all moves of slots in which this node's replica set takes part, while this node is its writer.
 *
 *     own-moves.ts ──────┐
 *     the log's state ───┴─► SourceMoveDriver, one per move away (one at a time) ─┐
 *     messages ────────────► DestinationMoveDriver, one per move to this set ─────┴─► store, documents, other writers
 *
 * A move begins with its document, which any node may write. It continues whenever the set has a writer: a new writer
 * begins with the state in its log and in the documents. No other state of a move exists.
 */

import { assert } from "../../base/assert.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { REST_MS } from "../../base/shared-ticks.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import {
  addSlots,
  hasNone,
  hasSlot,
  type SlotRange,
  slotsOf,
} from "../../base/slots/slot-ranges.ts";
import type { SlotMoves } from "../../store/log/slot-moves.ts";
import type { Store } from "../../store/store.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { DocumentFolder, type FoundDocument } from "../coordination/document-folder.ts";
import {
  DocumentError,
  type ReplicaSetDocument,
  type SlotMoveDocument,
  slotMoveDocument,
} from "../coordination/documents.ts";
import { MOVES_PATH } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { FormatGate } from "../format-gate.ts";
import type { TopologyNode } from "../topology.ts";
import { DestinationMoveDriver } from "./destination-move-driver.ts";
import { MoveDocuments } from "./move-documents.ts";
import { MoveIntake } from "./move-intake.ts";
import { decodeMoveMessage, encodeMoveMessage, type MoveMessage } from "./move-message.ts";
import type { MoveServices } from "./move-services.ts";
import { isUndecided } from "./move-view.ts";
import { ownMoves } from "./own-moves.ts";
import { PiecePace } from "./piece-pace.ts";
import { SourceMoveDriver } from "./source-move-driver.ts";

const TICK_MS = 50;
/** The documents are read again this often, in addition to the changes that watches report. */
const LOOK_MS = 2000;
/**
 * The pause between two moves away from this set, as a multiple of the time for which the last one's slots were frozen.
 * That time shows how short of processors and disks the nodes are, and clients need these, too.
 */
const REST_FACTOR = 10;
const REST_MS_MAX = 500;
/** A piece is one unit. It takes at most the size of a segment divided by this number. */
const PIECE_SEGMENT_SHARE = 4;

/** Messages between writers. */
export interface MoveLinks {
  sendMove(to: string, head: Uint8Array, second: Uint8Array | undefined): void;
}

/** The progress of the moves of this set. */
export interface MoveProgress {
  /** Moves away that have not begun. */
  readonly waiting: number;
  /** Moves to this set. */
  readonly importing: number;
  /** Moves away that have ended since this process started, and the bytes sent for them. */
  readonly done: number;
  readonly sentBytes: number;
  /** The longest time for which the slots of one move were frozen. */
  readonly frozenMsMax: number;
  /** How often a move away has started again, and for how long writes to moving slots have had to wait. */
  readonly restarts: number;
  readonly brakedMs: number;
  /** Estimated time until no move is left; undefined if there is no basis for an estimate. */
  readonly etaMs: number | undefined;
  readonly away: readonly {
    readonly slots: readonly SlotRange[];
    readonly destination: string;
    readonly phase: string;
    readonly sentBytes: number;
  }[];
}

export interface MovePace {
  /** The rates of all moves away from a set and of all moves to it. 0 means no limit. */
  bytesPerSecond(): number;
  receivedBytesPerSecond(): number;
  /** Makes pieces, and with them windows and lags, smaller than the store allows. */
  readonly pieceBytesMax?: number | undefined;
  /** Returns true if enough spares form one more set, and if a new set gets its share of the slots by itself. */
  rebalances(): boolean;
  /** New sets request their shares one after the other (set-balance.ts). */
  readonly takesTurns?: boolean;
  readonly slotsPerMove?: number;
}

export interface SlotMoverOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly setId: string;
  readonly topology: CurrentTopology;
  readonly links: MoveLinks;
  readonly gate: Pick<FormatGate, "logFormat" | "maySendToSet">;
  store(): Store;
  noteSets(sets: readonly FoundDocument<ReplicaSetDocument>[]): void;
  /** Keeps the log from this frame on. Infinity: moves do not need the log. */
  holdLog(from: number): void;
  readonly pace: MovePace;
  onFatal(error: Error): void;
}

interface Waiter {
  readonly index: number;
  resolve(isCommitted: boolean): void;
}

/** A period in which this node is the writer. */
interface Term {
  readonly store: Store;
  readonly services: MoveServices;
  readonly folder: DocumentFolder<SlotMoveDocument>;
  readonly ticker: Timer;
  readonly waiters: Waiter[];
}

export class SlotMover {
  readonly #options: SlotMoverOptions;
  readonly #sources = new Map<string, SourceMoveDriver>();
  readonly #destinations = new Map<string, DestinationMoveDriver>();
  /** Moves away that have ended, but whose documents the folder still shows. */
  readonly #ended = new Set<string>();
  /** Runs until the next move away may begin. */
  #rest: Timer | undefined = undefined;
  /** Totals of the moves away that have ended in this process. */
  readonly #done = { moves: 0, bytes: 0, ms: 0, frozenMsMax: 0 };
  readonly #totals = { restarts: 0, brakedMs: 0 };
  #term: Term | undefined = undefined;
  #unlookedMs = 0;
  /** The set's document, as its member has last read it. */
  #set: FoundDocument<ReplicaSetDocument> | undefined = undefined;

  constructor(options: SlotMoverOptions) {
    this.#options = options;
  }

  /** Starts, since this node is the writer now. */
  serve(): void {
    assert(this.#term === undefined, "a primary that becomes the primary");
    const { coordinator, clock, logger, setId } = this.#options;
    const store = this.#options.store();
    const waiters: Waiter[] = [];
    // A move of the last writer may continue.
    store.slots.keepWhole([{ start: 0, end: SLOT_COUNT - 1 }]);
    this.#term = {
      store,
      waiters,
      services: this.#newServices(store, waiters),
      folder: new DocumentFolder({
        coordinator,
        clock,
        logger,
        folder: MOVES_PATH,
        codec: slotMoveDocument,
        selection: ownMoves(setId, () => (this.#set?.document.slots.length ?? 0) > 0),
        delayMs: 0,
        onChange: () => this.#look(),
      }),
      ticker: clock.every(
        TICK_MS,
        (willRest) => this.#tick(willRest),
        () => this.#sources.size + this.#destinations.size === 0,
      ),
    };
    this.#resume(store);
  }

  /** Ends the term. Running work ends without effect. */
  stop(): void {
    const term = this.#term;
    if (term === undefined) return;
    this.#term = undefined;
    term.ticker.cancel();
    term.folder.stop();
    this.#rest?.cancel();
    this.#rest = undefined;
    for (const source of this.#sources.values()) source.stop();
    for (const destination of this.#destinations.values()) destination.stop();
    this.#sources.clear();
    this.#destinations.clear();
    this.#ended.clear();
    for (const { resolve } of term.waiters.splice(0)) resolve(false);
    term.store.slots.moves.letGo();
  }

  /** Called with each document of the own set. A new version may have come with new moves. */
  onSetDocument(document: ReplicaSetDocument, version: number): void {
    if (version !== this.#set?.version) this.#term?.folder.listAgain();
    this.#set = { document, version };
  }

  /** Called when more frames are committed. */
  onCommitted(): void {
    const term = this.#term;
    if (term === undefined) return;
    const { waiters, store } = term;
    for (const source of this.#sources.values()) source.onCommitted();
    const done = waiters.filter(({ index }) => index <= store.committed);
    if (done.length === 0) return;
    const rest = waiters.filter(({ index }) => index > store.committed);
    waiters.splice(0, waiters.length, ...rest);
    for (const { resolve } of done) resolve(true);
  }

  /** Handles a message of another set's writer. Its parts are borrowed. */
  receive(from: string, head: Uint8Array, second: Uint8Array | undefined): void {
    const message = decodeMoveMessage(head, second);
    if (message === undefined) {
      this.#options.logger.warn({ peer: from }, "a message about moving slots that cannot be read");
      return;
    }
    if (this.#term === undefined) return;
    if (message.type === "status") {
      this.#sources.get(message.move)?.onStatus(message);
      return;
    }
    const destination = this.#destinationOf(message.move, this.#term);
    if (message.type === "ask") destination.onAsk(from, message);
    else destination.onPiece(from, message, second ?? new Uint8Array(0));
  }

  /**
   * Returns true if the slot must be neither read nor written here now, even if this node is its owner: it is being given
   * away, has not been opened yet, or has left. A replica answers by its own log. A plain replica asks for one slot and means all. Hot.
   */
  isHeld(slot: number): boolean {
    const { moves } = (this.#term?.store ?? this.#options.store()).slots;
    if (moves.isIdle && this.#destinations.size === 0) return false;
    if (this.#term === undefined && this.#options.topology.isPlain) return true;
    return moves.isHeld(slot) || this.#isOpening(slot);
  }

  /** Resolves when isHeld() may have changed for a slot. REQUIRES: this node is the writer, or is about to be. */
  heldSlotsChanged(): Promise<void> {
    return (this.#term?.store ?? this.#options.store()).slots.moves.changed();
  }

  /** True if no move names this set, as far as own-moves.ts lets the writer know. */
  get isResting(): boolean {
    const folder = this.#term?.folder;
    if (folder?.isKnown !== true) return false;
    const { setId } = this.#options;
    const isOwn = ({ document: { source, destination } }: FoundDocument<SlotMoveDocument>) =>
      source === setId || destination === setId;
    return !folder.documents.some(isOwn);
  }

  /** True if this set has never been part of a move. REQUIRES: this node is the writer. */
  get hasNeverMoved(): boolean {
    return this.#options.store().slots.moves.isIdle;
  }

  /** The running moves away. */
  get sources(): Iterable<SourceMoveDriver> {
    return this.#sources.values();
  }

  /** The progress that INFO shows. */
  get progress(): MoveProgress {
    const { setId } = this.#options;
    const documents = this.#term?.folder.documents ?? [];
    const waiting = documents.filter(
      ({ document: { id, source } }) => source === setId && !this.#isKnown(id),
    ).length;
    const held = this.#term?.store.slots.moves.all ?? [];
    const left = waiting + this.#sources.size;
    const { moves, bytes, ms, frozenMsMax } = this.#done;
    const etaMs = moves === 0 ? undefined : (left * ms) / moves;
    return {
      waiting,
      done: moves,
      sentBytes: bytes,
      frozenMsMax,
      ...this.#totals,
      etaMs: left === 0 ? 0 : etaMs,
      importing: held.filter(({ kind }) => kind === "importing").length,
      away: [...this.#sources.values()].map(({ slots, destination, phase, sentBytes }) => ({
        slots,
        destination,
        phase,
        sentBytes,
      })),
    };
  }

  #isOpening(slot: number): boolean {
    for (const { opening } of this.#destinations.values()) if (hasSlot(opening, slot)) return true;
    return false;
  }

  /** Continues the imports that the log shows as unfinished. */
  #resume(store: Store): void {
    for (const move of store.slots.moves.all)
      if (move.kind === "importing") this.#destinationOf(move.id, this.#term!).lookAgain();
  }

  #destinationOf(id: string, { store, services, folder }: Term): DestinationMoveDriver {
    let destination = this.#destinations.get(id);
    if (destination === undefined) {
      destination = new DestinationMoveDriver({ id, setId: this.#options.setId, store, services });
      this.#destinations.set(id, destination);
      if (![...folder.ids].includes(id)) folder.listAgain();
    }
    return destination;
  }

  #look(): void {
    const term = this.#term;
    if (term === undefined) return;
    const documents = new Map(term.folder.documents.map(({ document }) => [document.id, document]));
    if (term.folder.isKnown) {
      const leaving = [...documents.values()].filter(
        ({ source }) => source === this.#options.setId,
      );
      term.store.slots.keepWhole(
        addSlots(
          [],
          leaving.flatMap(({ slots }) => slots),
        ),
      );
    }
    for (const source of this.#sources.values()) {
      if (!isUndecided(documents.get(source.id))) source.lookAgain();
    }
    for (const { id, kind } of term.store.slots.moves.all) {
      if (kind === "importing" && !isUndecided(documents.get(id)))
        this.#destinationOf(id, term).lookAgain();
    }
    this.#begin(term, documents);
  }

  /**
   * Begins moves away: first those whose slots are frozen, then one other. Two moves at once take no less time, and delay
   * each other while slots are frozen. A move whose destination accepts nothing now does not hold up the others.
   */
  #begin(term: Term, documents: ReadonlyMap<string, SlotMoveDocument>): void {
    const { moves } = term.store.slots;
    for (const id of this.#ended) if (!documents.has(id)) this.#ended.delete(id);
    for (const move of moves.all) {
      if (move.kind !== "frozen" || this.#sources.has(move.id)) continue;
      const destination = documents.get(move.id)?.destination ?? "";
      this.#addSource(term, { id: move.id, slots: move.slots, destination, isFrozen: true });
    }
    const running = [...this.#sources.values()];
    const standing = running.filter(
      (source) => source.isStandingStill || this.#isStuck(documents.get(source.id)),
    );
    if (this.#rest !== undefined || standing.length < running.length) return;
    // Each set has its own marks, so a key that changed its set would get commands twice, or never.
    if (term.store.feeds.sources.areSome) return;
    const unable = new Set(standing.map(({ destination }) => destination));
    const next = [...documents.values()]
      .filter(({ id, source }) => source === this.#options.setId && !this.#isKnown(id))
      .sort((a, b) => a.slots[0]!.start - b.slots[0]!.start)
      .filter((move) => !this.#isStuck(move) && !unable.has(move.destination))
      .find(({ slots }) => !this.#isBusy(moves, slots));
    if (next !== undefined) this.#addSource(term, { ...next, isFrozen: false });
  }

  /** Returns true if the move waits for a destination that may never come back, or that has to be upgraded. */
  #isStuck(move: SlotMoveDocument | undefined): boolean {
    if (move === undefined || !isUndecided(move)) return false;
    const writer = this.#writerOf(move.destination);
    if (writer === undefined || writer.health === "fail") return true;
    return !this.#options.gate.maySendToSet(move.destination);
  }

  /** Returns true if the move away is running or has ended. */
  #isKnown(id: string): boolean {
    return this.#sources.has(id) || this.#ended.has(id);
  }

  /**
   * Returns true if another move has some of these slots. By the documents, a set owns slots before they are opened in its
   * log. Until then their keys are invisible, so a move away would find none.
   */
  #isBusy(moves: SlotMoves, slots: readonly SlotRange[]): boolean {
    if (slotsOf(slots).some((slot) => moves.isMoving(slot))) return true;
    return [...this.#sources.values()].some((source) => !hasNone(source.slots, slots));
  }

  #addSource(
    { store, services }: Term,
    move: { id: string; slots: readonly SlotRange[]; destination: string; isFrozen: boolean },
  ): void {
    this.#options.logger.info(
      { move: move.id, slots: move.slots, to: move.destination },
      "slots begin to move away",
    );
    this.#sources.set(move.id, new SourceMoveDriver({ ...move, store, services }));
  }

  #tick(willRest = false): void {
    const term = this.#term;
    if (term === undefined) return;
    let neededFrom = Number.POSITIVE_INFINITY;
    for (const source of this.#sources.values()) {
      source.tick();
      if (source.phase === "done") this.#endSource(source);
      else neededFrom = Math.min(neededFrom, source.neededFrom ?? Number.POSITIVE_INFINITY);
    }
    for (const destination of this.#destinations.values()) {
      if (!destination.isIdle || destination.opening.length > 0) continue;
      destination.stop();
      this.#destinations.delete(destination.id);
    }
    this.#options.holdLog(neededFrom);
    // Wakes the commands that wait for a slot, so that they check their time limit.
    term.store.slots.moves.letGo();
    this.#unlookedMs += willRest ? REST_MS : TICK_MS;
    if (this.#unlookedMs < LOOK_MS) return;
    this.#unlookedMs = 0;
    if (term.folder.isKnown) this.#look();
  }

  #endSource(source: SourceMoveDriver): void {
    const { clock, logger } = this.#options;
    const ms = Math.round(clock.monotonicMs() - source.startedMs);
    const { id, slots, sentBytes: bytes, outcome } = source;
    this.#done.moves++;
    this.#done.bytes += bytes;
    const frozenMs = source.frozenMs === undefined ? undefined : Math.round(source.frozenMs);
    const restMs = Math.min((frozenMs ?? 0) * REST_FACTOR, REST_MS_MAX);
    this.#done.ms += ms + restMs;
    this.#done.frozenMsMax = Math.max(this.#done.frozenMsMax, frozenMs ?? 0);
    const text = outcome === "flipped" ? "slots have moved away" : "slots stay: their move is off";
    logger.info({ move: id, slots, bytes, ms, frozenMs }, text);
    source.stop();
    this.#sources.delete(source.id);
    this.#ended.add(source.id);
    this.#rest?.cancel();
    this.#rest = clock.after(restMs, () => {
      this.#rest = undefined;
      this.#look();
    });
  }

  #newServices(store: Store, waiters: Waiter[]): MoveServices {
    const { coordinator, clock, logger, setId, links, gate, pace } = this.#options;
    const send = (to: string | undefined, message: MoveMessage, records?: Uint8Array) => {
      if (to !== undefined) links.sendMove(to, ...encodeMoveMessage(message, records));
    };
    const sendToSet = (id: string, message: MoveMessage, records: Uint8Array | undefined) => {
      const isPiece = message.type === "piece";
      if (isPiece && !gate.maySendToSet(id)) return;
      const told = isPiece ? { ...message, format: gate.logFormat } : message;
      send(this.#writerOf(id)?.id, told, records);
    };
    const bytesMax = Math.min(
      store.log.unitBytesMax / PIECE_SEGMENT_SHARE,
      pace.pieceBytesMax ?? Number.POSITIVE_INFINITY,
    );
    const paceOf = (bytesPerSecond: () => number) =>
      new PiecePace({ clock, bytesPerSecond, bytesMax });
    return {
      clock,
      logger,
      documents: new MoveDocuments(coordinator, setId),
      pace: paceOf(() => pace.bytesPerSecond()),
      intake: new MoveIntake(
        clock,
        paceOf(() => pace.receivedBytesPerSecond()),
      ),
      totals: this.#totals,
      sendToSet,
      reply: (peer, message) => send(peer, message),
      committed: (index) => this.#whenCommitted(store, waiters, index),
      noteSets: (sets) => {
        this.#options.noteSets(sets);
        store.slots.moves.letGo();
      },
      assertNotOwned: (slots) => this.#assertNotOwned(slots),
      attempt: (work) => this.#attempt(work),
    };
  }

  #writerOf(setId: string): TopologyNode | undefined {
    return this.#options.topology.value.sets.find(({ id }) => id === setId)?.writer;
  }

  #whenCommitted(store: Store, waiters: Waiter[], index: number): Promise<boolean> {
    if (this.#term?.store !== store) return Promise.resolve(false);
    if (index <= store.committed) return Promise.resolve(true);
    return new Promise((resolve) => waiters.push({ index, resolve }));
  }

  #assertNotOwned(slots: readonly SlotRange[]): void {
    const { topology, nodeId } = this.#options;
    for (const slot of slotsOf(slots))
      assert(
        topology.value.ownerOf(slot)?.writer?.id !== nodeId,
        "a slot whose keys go is not served here",
      );
  }

  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (error === SUSPENDED || this.#term === undefined) return;
      if (error instanceof DocumentError) {
        this.#options.logger.error({ error }, "a document that moves of slots need");
        return;
      }
      this.#options.onFatal(error as Error);
    }
  }
}
