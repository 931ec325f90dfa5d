/**
 * The unit of a client's command that stays open over several turns, while the store is held for it (store/units/hold.ts).
 *
 *     begin ─► enter ─► commands ─► leave ─► a later turn ─► enter … ─┬─► end
 *                                                                     └─► takeBack
 *
 * Between leave() and enter() other clients run commands that need no data. So all that belongs to the open unit is set aside:
 * its writes, its messages, and its reply so far. REQUIRES: leave() comes before every `await`.
 */

import { counted } from "../base/progress.ts";
import { WorkGroup } from "../base/scheduler.ts";
import { freePiece, type Piece } from "../resp/reply-writer.ts";
import type { Request } from "../resp/request.ts";
import type { Store } from "../store/store.ts";
import type { RevokeHold } from "../store/units/hold.ts";
import { COLD_READ, Interrupt } from "../store/units/interrupt.ts";
import type { User } from "./access/user.ts";
import type { UnitSlices } from "./client.ts";
import { PAUSED } from "./command-steps.ts";
import type { RunningClient, ServerContext } from "./handler.ts";
import { keyIndexes } from "./table/command-keys.ts";
import type { CommandSpec } from "./table/command-table.ts";

/** The unit was taken back from outside, and its command begins again with the dispatcher's checks. */
export const REVOKED = new Interrupt("the held unit was taken back");

/** A command runs again after each wait for blocks. After so many waits it reads synchronously. */
const COLD_WAITS_MAX = 8;

export class HeldUnit implements UnitSlices {
  paused: UnitSlices["paused"] = undefined;
  readonly #client: RunningClient;
  readonly #server: ServerContext;
  readonly #store: Store;
  readonly #onReleased: () => void;
  /** The client's database and user before the command. */
  readonly #database: number;
  readonly #user: User;
  #isOpen = true;
  /** Whether the unit is taken back. The store stays held until takeBack(). */
  #isAborted = false;
  /** Brings back what leave() has set aside; undefined within a slice. */
  #takeUp: (() => void) | undefined = undefined;
  /** Thrown by enter() once the hold has been revoked. */
  #revoked: Error | undefined = undefined;
  /** The unit's own writes break the client's watches only when it ends. */
  #wasWatchBroken = false;
  #breaksWatch = false;
  /** The reply of earlier slices: copies of the writer's bytes, and its pieces. */
  readonly #reply: (Buffer | Piece)[] = [];
  /** The current command's waits for blocks, and what loads those that it has just missed. */
  #coldWaits = 0;
  #load: (() => Promise<void> | undefined) | undefined = undefined;

  /** Holds the store. The unit has the time of the current batch. `onReleased` is called when the hold has ended. */
  constructor(client: RunningClient, onReleased: () => void) {
    const { server, store } = client.context;
    this.#client = client;
    this.#server = server;
    this.#store = store;
    this.#onReleased = onReleased;
    this.#database = client.database;
    this.#user = client.user;
    const { nowMs } = store;
    store.held.take(this.#revoke);
    client.slices = this;
    this.#takeUp = () => {
      store.nowMs = nowMs;
      store.beginUnit(client.work);
    };
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get isEntered(): boolean {
    return this.#isOpen && !this.#isAborted && this.#takeUp === undefined;
  }

  /** The reason why the hold was revoked; undefined if it was not. */
  get revoked(): Error | undefined {
    return this.#revoked;
  }

  /** Whether the slice has to end before the next command. */
  isDue(): boolean {
    return this.#load !== undefined || this.#server.clock.scheduler.shouldYield();
  }

  /** Begins a slice, unless one is under way. */
  enter(): void {
    if (this.#revoked !== undefined) throw this.#revoked;
    this.#resume();
  }

  #resume(): void {
    if (this.#takeUp === undefined) return;
    const client = this.#client;
    this.#takeUp();
    this.#takeUp = undefined;
    this.#store.database = client.database;
    client.work.replyStart = client.reply.length;
    client.work.isRunning = true;
    this.#wasWatchBroken = client.isWatchBroken;
  }

  /** Ends the slice, if one is under way. Throws if there is no memory for the reply. */
  leave(): void {
    if (!this.isEntered) return;
    this.within(() => this.#keepReply());
    this.abandonSlice();
  }

  /** Runs `step` within a slice. An error takes the unit back at once: the wait of an interrupt begins before takeBack() is reached. */
  within<T>(step: () => T): T {
    try {
      this.enter();
      return step();
    } catch (error) {
      this.#abort(error);
      throw error;
    }
  }

  /** Ends the slice, if one is under way, and drops its reply. */
  abandonSlice(): void {
    if (!this.isEntered) return;
    const client = this.#client;
    client.reply.truncate(client.work.replyStart);
    client.work.isRunning = false;
    this.#breaksWatch ||= client.isWatchBroken;
    client.isWatchBroken = this.#wasWatchBroken;
    const takeUpWrites = this.#store.held.setUnitAside();
    const takeUpMessages = this.#server.broker.setAside();
    this.#takeUp = () => {
      takeUpWrites();
      takeUpMessages();
    };
  }

  /** Takes the slice's reply out of the writer, which may send earlier replies and messages meanwhile. */
  #keepReply(): void {
    const { reply, work } = this.#client;
    const start = work.replyStart;
    if (reply.length === start) return;
    let from = start;
    for (const piece of reply.pieces.splice(
      reply.pieces.findLastIndex(({ at }) => at <= start) + 1,
    )) {
      this.#reply.push(Buffer.from(reply.buffer.subarray(from, piece.at)), piece);
      work.asideOwnBytes += piece.own?.length ?? 0;
      work.asideBytes += piece.bytes.length;
      from = piece.at;
    }
    this.#reply.push(Buffer.from(reply.buffer.subarray(from, reply.length)));
    work.asideOwnBytes += reply.length - start;
    work.asideBytes += reply.length - start;
    reply.truncate(start);
    // The writer does not ask for the short reply of one slice.
    reply.guard?.admit(0);
  }

  /** Ends the slice. Resolves in a later turn, when the blocks that a command has missed are loaded. */
  async pause(): Promise<void> {
    const load = this.#load;
    this.#load = undefined;
    // The selection tells which key was missed, and leave() keeps it.
    this.leave();
    await load?.();
    await this.#store.nextTurn(WorkGroup.URGENT);
  }

  /**
   * Runs one command. Returns false if it has paused, or has missed a block before its first write: call pause(), and then this again.
   * Later blocks are read synchronously, since only the whole unit can be taken back. REQUIRES: a slice is under way.
   */
  attempt(spec: CommandSpec, request: Request, run: () => void): boolean {
    const store = this.#store;
    const { reply } = this.#client;
    const start = reply.length;
    const isLast =
      this.paused !== undefined || this.#load !== undefined || this.#coldWaits === COLD_WAITS_MAX;
    // A command that runs again would have its `keymiss` events twice.
    store.held.beginCommand(!isLast && !this.#server.keyEvents.wants("m"));
    this.#load = undefined;
    try {
      run();
    } catch (error) {
      if (error === PAUSED) return false;
      if (!store.waits.isColdRead(error) || !store.held.mayCommandWait) throw error;
      reply.truncate(start);
      this.#coldWaits++;
      const keys = keysOf(spec, request);
      this.#load = () =>
        error === COLD_READ ? store.waits.resolveCold(() => keys) : store.resolve(error);
      return false;
    }
    this.#coldWaits = 0;
    return true;
  }

  /** Logs the reply for the node that has forwarded the command. REQUIRES: the command is complete, and its last slice has ended. */
  logReceipt(): void {
    const receipts = this.#client.routing?.receipts;
    if (receipts === undefined) return;
    const parts = this.#reply.map((part) =>
      Buffer.isBuffer(part) ? part : part.bytes.subarray(part.start, part.end),
    );
    this.within(() => receipts.logHeld(parts));
    this.leave();
  }

  /** Appends the reply, ends the unit and releases the store. The batch's replies then wait for what the unit has seen. */
  end(): void {
    const { reply, work } = this.#client;
    this.enter();
    this.#client.isWatchBroken ||= this.#breaksWatch;
    // The reply has its memory already.
    work.isRunning = false;
    work.asideBytes = work.asideOwnBytes = 0;
    for (const part of this.#reply.splice(0)) {
      if (Buffer.isBuffer(part)) reply.raw(part);
      else reply.pieces.push({ ...part, at: reply.length });
    }
    this.#store.held.endUnit();
    this.#release();
  }

  /** Takes the unit back and releases the store, unless that is done. Throws `reason` if that is a fault of the store's core. */
  takeBack(reason?: unknown): void {
    if (!this.#isOpen) return;
    this.#abort(reason);
    this.#release();
  }

  #abort(reason: unknown): void {
    if (!this.#isOpen || this.#isAborted) return;
    const client = this.#client;
    this.#resume();
    this.paused?.steps.return();
    this.paused = undefined;
    this.#store.abortUnit(reason);
    this.#isAborted = true;
    client.routing?.receipts?.onTakenBack();
    client.work.asideBytes = client.work.asideOwnBytes = 0;
    this.#server.broker.takeBack();
    client.reply.truncate(client.work.replyStart);
    for (const part of this.#reply.splice(0)) if (!Buffer.isBuffer(part)) freePiece(part);
    client.database = this.#database;
    this.#server.users.restore(client, this.#user);
    client.isWatchBroken = this.#wasWatchBroken;
  }

  #release(): void {
    this.#isOpen = false;
    this.#client.slices = undefined;
    this.#revoked ??= REVOKED;
    this.#store.held.release();
    this.#onReleased();
  }

  /** A command of the unit itself may be the cause, such as CLUSTER FAILOVER. The next enter() throws then. */
  readonly #revoke: RevokeHold = (refusal) => {
    this.#revoked ??= refusal ?? REVOKED;
    if (!this.isEntered) this.takeBack();
  };
}

function keysOf(spec: CommandSpec, request: Request): Buffer[] {
  return counted(keyIndexes(spec, request))
    .filter((at) => !request.isLarge(at))
    .map((at) => Buffer.from(request.bytes.subarray(request.starts[at], request.ends[at])))
    .toArray();
}
