/**
 * Drives the core of one member: it turns everything that happens into events, and carries out the actions of each step in
 * order, before the next step.
 *
 *     peers, clock, document, log ──► events ──► Member.step ──► actions ─┬─► now: messages, documents, promises
 *                                                                         └─► WorkQueue: everything that the log does
 *
 * The core treats an action of the log as done when it has asked for it. Usually that is true. While the log has to wait
 * (for a flush, a truncation, or a store that opens after a step-down), further actions queue behind it in order. Frames
 * that arrive meanwhile are dropped, and the core gets their message as a heartbeat; the writer sends them again.
 *
 * A sync belongs to the log's generation at its start. The log reaches the core's generation only after the truncation that
 * begins it. Events of the log before that carry the old generation, so the core ignores them.
 *
 * Reads: pin, then check isLeaseValid; if it is false, await confirm(). Writes: only while admission is "accept".
 */

import { assert } from "../../base/assert.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { takeCopy } from "../../base/memory/loans.ts";
import type { EpochRun } from "../../wal/epoch-runs.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import type { Action } from "../replication/action.ts";
import type { Position } from "../replication/epoch-table.ts";
import type { Event, LogOrigin, PersistedPromise } from "../replication/event.ts";
import type { Fork } from "../replication/log-state.ts";
import { Member } from "../replication/member.ts";
import type { Admission, MemberStatus, Role } from "../replication/member-status.ts";
import type { Append, Message } from "../replication/message.ts";
import type { ReplicationOptions } from "../replication/options.ts";
import { BaseWait, type WaitStanding } from "./base-wait.ts";
import { FrameList, hasFrames } from "./frame-list.ts";
import { FrameShipper, type Peers } from "./frame-shipper.ts";
import type { InstallableCheckpoint, RenewingCheckpoint, ReplicatedLog } from "./replicated-log.ts";
import { type MemberCoordinator, SetDocument } from "./set-document.ts";
import { WorkQueue } from "./work-queue.ts";

const TICKS_PER_HEARTBEAT = 4;
export const OUTDATED =
  "this node's directory is an older copy, such as a snapshot: it lacks writes that the node has acknowledged. It counts for no election until the primary has sent them again. If the primary is lost before that, start it, or give up those writes: send CLUSTER FAILOVER TAKEOVER to this node";

/** The calls that a member makes to the rest of its node. */
export interface SetMemberEvents {
  /** This node is the writer and takes commands from now on. */
  onServe(epoch: number): void;
  /** This node is elected, but cannot serve before it has read the base of a patch (base-wait.ts). It should hand over. Repeated. */
  onUnfit?(epoch: number): void;
  /** New writes have to wait while the role is handed over. onResume: the handover was called off. */
  onPause(): void;
  onResume(): void;
  /** Returns false while a step-down would withdraw a reply although all closed frames are committed. A handover then waits. Hot. */
  isSettled?(): boolean;
  /**
   * This node is not the writer any more, or a checkpoint is about to replace the store. Replies that wait for a commit
   * must not be sent, since the outcome of their writes is unknown. Resolves when no unit runs any more.
   */
  onStepDown(): Promise<void>;
  /** The log takes frames of other nodes again, maybe with another store. Called once after each onStepDown. */
  onFollow(): void;
  /** The set's document was read, or written by this node. */
  onDocument(document: ReplicaSetDocument, version: number): void;
  /** The set's document is missing. Repeated. */
  onDocumentMissing(): void;
  /** `nodeId` needs a checkpoint, since the log no longer has the frames that it lacks. Repeated. */
  onCheckpointNeeded(nodeId: string): void;
  /** SetMember.fork has been set, or has become final. */
  onFork?(): void;
  /** The node must end and leave its disk as it is. */
  onFatal(error: Error): void;
}

export interface SetMemberOptions {
  readonly nodeId: string;
  readonly incarnation: number;
  readonly setId: string;
  readonly promise: PersistedPromise;
  readonly origin?: LogOrigin | undefined;
  readonly replication: ReplicationOptions;
  readonly log: ReplicatedLog;
  readonly coordinator: MemberCoordinator;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly events: SetMemberEvents;
  /** Returns true if this node takes no frames now, so that its writer drops it (checkpoints/renewal.ts). Hot. */
  declines?(append: Append): boolean;
  /** Returns true while this node receives a checkpoint. */
  isCopying?(): boolean;
  /** Returns an id that no claim ever had. */
  newClaimId(): string;
  /** Stores the promise. Resolves when it is durable; calls take effect in order. */
  persist(promise: PersistedPromise): Promise<void>;
}

interface Step {
  readonly event: Event;
  readonly frames: FrameList | undefined;
}

export class SetMember {
  readonly #options: SetMemberOptions;
  readonly #member: Member;
  readonly #document: SetDocument;
  readonly #work: WorkQueue;
  /** The log was busy and has dropped frames. */
  #hasMissed = false;
  readonly #shipper: FrameShipper;
  readonly #baseWait: BaseWait;
  /** The epoch in which this node is the writer but cannot serve yet; undefined otherwise. */
  #unfitEpoch: number | undefined = undefined;
  readonly #ticker: Timer;
  readonly #steps: Step[] = [];
  #isStepping = false;
  #isStopped = false;
  /** The log's generation, which may be behind the core's. */
  #generation: number;
  /** The number of roles that have ended. Work that was begun for an earlier role is void. */
  #term = 0;
  #isLeading = false;
  /** Cached answers of the core, valid until its next step. Every command asks, and the core has to sort to answer. */
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  #acceptUntilMs = Number.NEGATIVE_INFINITY;
  /** The set has as many members as its replication factor. */
  #isSetComplete = false;
  /** Of the document that was last read or written. */
  #version = -1;
  #outdatedReport: Timer | undefined = undefined;
  /** The document that was last written to the coordinator, or is being written. */
  #proposed: ReplicaSetDocument | undefined = undefined;
  /** The newest frame of this node's own that the core has been told of. */
  #toldIndex = 0;
  /** True if the last message was an acknowledgement: the writer sends frames without waiting for the next one. */
  #isStreaming = false;
  #lastToken = 0;
  readonly #confirmations = new Map<number, (isConfirmed: boolean) => void>();
  /** The last epoch whose writer has told this node that it gives its role away; 0 if none has. */
  revokedEpoch = 0;
  /** Called when another node has acknowledged frames; undefined if there is no listener. */
  onProgress: (() => void) | undefined = undefined;

  constructor(options: SetMemberOptions) {
    const { nodeId, incarnation, promise, origin, replication, log, clock, logger } = options;
    this.#options = options;
    const boot = { nodeId, incarnation, promise, origin, ...log.standing, isComplete: true };
    this.#member = new Member(boot, replication, options.newClaimId, clock.monotonicMs());
    this.#generation = this.#member.logGeneration;
    this.#work = new WorkQueue((error) => this.#fail(error));
    this.#shipper = new FrameShipper(log, options.peers, (error) => this.#fail(error));
    this.#baseWait = new BaseWait({
      clock,
      logger,
      unreadBase: () => log.unreadBase,
      standing: () => this.#waitStanding(),
      reopen: (givenUpPaths, onDone) => this.#reopen(givenUpPaths, onDone),
      onError: (error) => this.#fail(error),
    });
    this.#document = new SetDocument(options.coordinator, options.setId, logger, {
      onDocument: (document, version) => {
        this.#noteDocument(document, version);
        this.#deliver({ type: "document", document, version });
      },
      onMissing: () => options.events.onDocumentMissing(),
      onWritten: (request, result, version) => {
        if (result === "ok" && this.#proposed !== undefined)
          this.#noteDocument(this.#proposed, version);
        this.#deliver({ type: "document-written", request, result, version });
      },
    });
    log.bind({
      onWritten: (index) => this.#onWritten(index),
      onDurable: (index) => this.#onDurable(index),
      onDeleted: (first) => this.#deliver({ type: "retained", first }),
    });
    this.#document.read();
    this.#ticker = clock.every(
      replication.heartbeatMs / TICKS_PER_HEARTBEAT,
      (willRest) => this.#tick(willRest),
      () => this.#member.isCalm(clock.monotonicMs()),
    );
  }

  get role(): Role {
    return this.#member.role;
  }

  /** The phase of a claimant or writer. */
  get phase(): Member["phase"] {
    return this.#member.phase;
  }

  get epoch(): number {
    return this.#member.epoch;
  }

  get commitIndex(): number {
    return this.#member.commitIndex;
  }

  get lastIndex(): number {
    return this.#member.lastIndex;
  }

  get lastPosition(): Position {
    return this.#member.epochTable.last;
  }

  get fork(): Fork | undefined {
    return this.#member.fork;
  }

  get doubt(): Member["doubt"] {
    return this.#member.doubt;
  }

  /** True while the log waits for something, and takes no frames. */
  get isLogBusy(): boolean {
    return this.#work.isBusy;
  }

  status(): MemberStatus {
    return this.#member.status(this.#options.clock.monotonicMs());
  }

  /** The number of other nodes known to hold everything up to frame `index` durably; 0 unless this node serves. */
  countHolders(index: number): number {
    return this.#isLeading
      ? this.#member.countHolders(index, this.#options.clock.monotonicMs())
      : 0;
  }

  get hearsWriter(): boolean {
    return this.#member.hearsWriter(this.#options.clock.monotonicMs());
  }

  get hearsQuorum(): boolean {
    return this.#member.hearsQuorum(this.#options.clock.monotonicMs());
  }

  /** True while this node takes commands as the writer. */
  get isServing(): boolean {
    return this.#isLeading;
  }

  get admission(): Admission {
    if (!this.#isLeading) return "not-writer";
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs <= this.#acceptUntilMs) return "accept";
    this.#acceptUntilMs = this.#member.acceptUntilMs(nowMs);
    return this.#member.admission(nowMs);
  }

  /** Returns true if data that was pinned before the call may be sent to a client. */
  get isLeaseValid(): boolean {
    if (!this.#isLeading) return false;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs < this.#leaseUntilMs) return true;
    this.#leaseUntilMs = this.#member.leaseUntilMs(nowMs);
    return nowMs < this.#leaseUntilMs;
  }

  /**
   * Resolves with true when data that was pinned before the call may be sent to a client, or with false if this node is no
   * longer the writer.
   */
  confirm(): Promise<boolean> {
    if (!this.#isLeading || this.#isStopped) return Promise.resolve(false);
    const token = ++this.#lastToken;
    return new Promise((resolve) => {
      this.#confirmations.set(token, resolve);
      this.#deliver({ type: "confirm", token });
    });
  }

  /**
   * Hands over the writer role to `successor`, or to the most advanced member. onPause is called first, then onStepDown or
   * onResume.
   */
  handOver(successor?: string, timeoutMs?: number): void {
    if (!this.#canBeSucceeded()) return;
    // The successor gets the open frame, too. Then no client has to hear that the outcome of its write is unknown.
    if (this.#isLeading) this.#options.log.closeFrame();
    this.#deliver({ type: "handover", successor, timeoutMs });
  }

  /** Gives up the writer role at once. The outcome of the writes that are not committed is unknown. */
  resign(successor: string): void {
    this.#deliver({ type: "resign", successor });
  }

  abortHandover(): void {
    this.#deliver({ type: "abort-handover" });
  }

  /** Returns true if another node could take over the role. That needs the coordinator. */
  #canBeSucceeded(): boolean {
    const { coordinator, logger } = this.#options;
    const isReachable = coordinator.session.state === "connected";
    if (!isReachable)
      logger.warn({ epoch: this.epoch }, "no handover: the coordinator cannot be reached now");
    return isReachable;
  }

  /** Asks the writer to hand over to this node. There is no reply if it refuses. */
  requestHandover(): void {
    this.#deliver({ type: "request-handover" });
  }

  /**
   * Handles a message of another member with its frames, which are borrowed. Must not be called from within another call to
   * this object.
   */
  receive(from: string, message: Message, payload: Uint8Array | undefined): void {
    assert(!this.#isStepping, "a message that arrives within a step");
    if (message.type === "lease-revoked") this.revokedEpoch = message.epoch;
    if (message.type === "handover-request" && this.#isLeading) {
      if (!this.#canBeSucceeded()) return;
      // As in handOver(): one step may both pause and step down.
      this.#options.log.closeFrame();
    }
    // The message may have no frames but refer to frames that the busy log has dropped. Answering it now would have them
    // all sent again, each time.
    const isBeyond = message.type === "append" && message.previous.index > this.lastIndex;
    if (message.type === "append" && this.#options.declines?.(message) === true) {
      this.#deliver({ type: "message", from, message, isMissed: true });
      return;
    }
    if (this.#work.isBusy && (isBeyond || hasFrames(message))) {
      if (message.type === "append") this.#miss(from, message);
      return;
    }
    if (!hasFrames(message)) {
      this.#deliver({ type: "message", from, message });
      return;
    }
    const frames = payload === undefined ? undefined : FrameList.read(message, payload);
    if (frames === undefined) {
      this.#options.logger.warn(
        { from, first: message.previous.index + 1 },
        "not the frames announced",
      );
      return;
    }
    this.#deliver({ type: "message", from, message }, frames);
  }

  /** Notes that the log could not take frames. The writer is told once, when the log is free again, where to go on. */
  #miss(from: string, message: Append): void {
    if (!this.#hasMissed) {
      this.#work.add(() => {
        this.#hasMissed = false;
        this.#deliver({ type: "log-free" });
      });
    }
    this.#hasMissed = true;
    this.#deliver({ type: "message", from, message, isMissed: true });
  }

  /** Returns true if a checkpoint that `epoch`'s writer made, ending at `position`, may and should replace the log. Its `runs` may show a fork. */
  needsCheckpoint(epoch: number, position: Position, runs?: readonly EpochRun[]): boolean {
    if (runs !== undefined)
      this.#deliver({ type: "checkpoint-offered", epoch, runs, last: position.index });
    return !this.#isStopped && this.#member.needsCheckpoint(epoch, position);
  }

  /**
   * Replaces the log by a checkpoint and calls `onDone` after that. Returns false if the log is busy; call it again later.
   * REQUIRES: needsCheckpoint() has just returned true, or the fork is final.
   */
  install(checkpoint: InstallableCheckpoint, onDone: () => void): boolean {
    const { log, events } = this.#options;
    // Work that waits for room on the disk may never end by itself.
    if (this.#work.isBusy && !log.abandonIfFull()) return false;
    this.#deliver({ type: "checkpoint-begun" });
    this.#work.add(async () => {
      await events.onStepDown();
      const { runs, last } = await log.install(checkpoint);
      this.#deliver({ type: "checkpoint-installed", runs, last });
      this.#generation = this.#member.logGeneration;
      events.onFollow();
      onDone();
    });
    return true;
  }

  /**
   * Replaces the tables by those of a checkpoint whose frame is at `last`. The log keeps all later frames, so the core only sees it
   * busy. Returns false if that cannot begin now.
   */
  renew(
    checkpoint: RenewingCheckpoint,
    last: number,
    onDone: (isRenewed: boolean) => void,
  ): boolean {
    const { log, events } = this.#options;
    const { commitIndex } = this;
    if (this.#isStopped || !this.hearsWriter || commitIndex < last) return false;
    this.#work.add(async () => {
      await events.onStepDown();
      const isRenewed = await log.renew(checkpoint, commitIndex);
      events.onFollow();
      onDone(isRenewed);
    });
    return true;
  }

  #waitStanding(): WaitStanding {
    if (this.#unfitEpoch !== undefined) return "elected";
    if (this.#options.isCopying?.() === true) return "copying";
    return this.hearsWriter ? "following" : "alone";
  }

  /** As renew(), with the tables that are there. */
  #reopen(givenUpPaths: readonly string[], onDone: () => void): void {
    const { log, events } = this.#options;
    const { commitIndex } = this;
    this.#work.add(async () => {
      // A copy may have come first.
      if (log.unreadBase !== undefined) {
        await events.onStepDown();
        await log.reopen(commitIndex, givenUpPaths);
        events.onFollow();
      }
      onDone();
    });
  }

  /** A connection to `node` was made or has closed. */
  onLink(node: string, isUp: boolean): void {
    this.#shipper.onLink(node, isUp);
    this.#deliver({ type: "link", node, isUp });
  }

  /** `node` has room for frames again, after a send that was refused. */
  onRoom(node: string): void {
    this.#shipper.onRoom(node);
  }

  /**
   * The replica set has been retired. If this node leads, it steps down; it does nothing more after that. Its data stays.
   */
  retire(): void {
    this.#deliver({ type: "retired" });
    this.#ticker.cancel();
    this.#outdatedReport?.cancel();
    this.#document.stop();
    this.#shipper.stop();
  }

  /** Gives up the role, and takes no frames of an epoch below `epoch` any more. */
  fence(epoch: number): void {
    this.#deliver({ type: "fence", epoch });
  }

  /** Resolves when the log has done all that was asked of it so far. Never resolves after stop(). */
  settled(): Promise<void> {
    return new Promise((resolve) => this.#work.add(resolve));
  }

  /** Stops all events and messages. Resolves when the log has finished the work for this member. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.#isLeading = false;
    this.#ticker.cancel();
    this.#outdatedReport?.cancel();
    this.#document.stop();
    this.#shipper.stop();
    this.#steps.length = 0;
    this.#endConfirmations();
    return this.#work.stop();
  }

  #tick(willRest = false): void {
    this.#deliver({ type: "tick", willRest });
    if (this.#unfitEpoch !== undefined && !this.#work.isBusy) this.#serve(this.#unfitEpoch);
    if (!this.#isStopped) this.#baseWait.tick();
    // A member that was dropped can catch up by the log until another node has its place. So the log is freed only while
    // the set is complete.
    if (this.#isSetComplete && !this.#isStopped) this.#options.log.retain(this.#member.retainFrom);
  }

  #onWritten(index: number): void {
    if (!this.#isLeading || index <= this.#toldIndex) return;
    this.#toldIndex = index;
    this.#deliver({ type: "appended", index });
  }

  #onDurable(index: number): void {
    this.#onWritten(index);
    this.#deliver({ type: "durable", index, generation: this.#generation });
  }

  /** Gives the event to the core, after all earlier events. */
  #deliver(event: Event, frames?: FrameList): void {
    if (this.#isStopped) return;
    this.#steps.push({ event, frames });
    if (this.#isStepping) return;
    this.#isStepping = true;
    try {
      for (let step = this.#steps.shift(); step !== undefined; step = this.#steps.shift())
        this.#step(step);
    } finally {
      this.#isStepping = false;
    }
  }

  #step({ event, frames }: Step): void {
    // Frames appended just before a step-down were never announced. Ignore them: the log drops them.
    if (event.type === "appended" && !this.#isLeading) return;
    if (event.type === "durable" && event.index > this.#member.lastIndex) return;
    this.#leaseUntilMs = Number.NEGATIVE_INFINITY;
    this.#acceptUntilMs = Number.NEGATIVE_INFINITY;
    const { clock, events } = this.#options;
    const isSettled = !this.#isLeading || events.isSettled?.() !== false;
    const actions = this.#member.step(event, clock.monotonicMs(), isSettled);
    let isSyncDue = false;
    for (const action of actions) {
      if (this.#isStopped) return;
      // The acknowledgement after the sync says the same, and more. If that sync hangs, heartbeats still get theirs.
      if (isSyncDue && action.type === "send" && action.message.type === "append-ack") continue;
      this.#carryOut(action, frames);
      if (action.type === "append") isSyncDue = this.#isStreaming && !this.#work.isBusy;
    }
    if (event.type === "message" && event.message.type === "append-ack") this.onProgress?.();
  }

  #carryOut(action: Action, frames: FrameList | undefined): void {
    const { events, log, logger, peers } = this.#options;
    switch (action.type) {
      case "persist":
        this.#persist(action.promise);
        break;
      case "append":
        this.#append(frames!.slice(action.first, action.last));
        break;
      case "append-epoch-start":
        this.#work.add(() => log.appendEpochStart(action.epoch));
        break;
      case "truncate":
        this.#work.add(() => this.#truncate(action.last, action.generation));
        break;
      case "sync":
        this.#work.add(() => log.sync());
        break;
      case "commit":
        this.#work.add(() => log.commit(action.index));
        break;
      case "serve":
        this.#serve(action.epoch);
        break;
      case "step-down":
        this.#stepDown(action);
        break;
      case "send":
        this.#isStreaming = action.message.type === "append-ack";
        peers.send(action.to, action.message, undefined);
        break;
      case "ship":
        this.#shipper.ship(action.to, action.message);
        break;
      case "read-document":
        this.#document.read();
        break;
      case "write-document":
        this.#writeDocument(action);
        break;
      case "pause":
        log.closeFrame();
        events.onPause();
        break;
      case "resume":
        events.onResume();
        break;
      case "confirmed":
        this.#confirmations.get(action.token)?.(true);
        this.#confirmations.delete(action.token);
        break;
      case "need-checkpoint":
        logger.debug({ node: action.node }, "a node needs frames that are gone from the log");
        events.onCheckpointNeeded(action.node);
        break;
      case "forked":
        events.onFork?.();
        break;
      case "outdated":
        this.#reportOutdated(action.end, action.version);
        break;
      case "log":
        logger.info({ role: this.role, epoch: this.epoch }, action.text);
        break;
    }
  }

  /** A node that returns while the writer drops it has a false alarm, until it has read the new document. So the report waits. */
  #reportOutdated(needed: number, version: number): void {
    const { clock, logger, replication } = this.#options;
    const last = this.lastIndex;
    this.#outdatedReport = clock.after(replication.refreshMs, () => {
      if (this.doubt.isOutdated || this.#version === version)
        logger.error({ last, needed }, OUTDATED);
    });
  }

  #noteDocument(document: ReplicaSetDocument, version: number): void {
    this.#version = version;
    this.#isSetComplete = document.members.length >= document.replicationFactor;
    this.#options.events.onDocument(document, version);
  }

  #persist(promise: PersistedPromise): void {
    this.#options.persist(promise).then(
      () => this.#deliver({ type: "promise-persisted", promise }),
      (error: Error) => this.#fail(error),
    );
  }

  #append(frames: Uint8Array): void {
    const { log } = this.#options;
    // A claimant fetches at full speed, since its set has no writer meanwhile.
    const isPaced = this.role === "replica";
    const bytes = this.#work.isBusy ? takeCopy(frames) : frames;
    this.#work.add(() => log.appendFrames(bytes, isPaced));
  }

  async #truncate(last: number, generation: number): Promise<void> {
    await this.#options.log.truncateAfter(last);
    this.#generation = generation;
    this.#deliver({ type: "truncated", generation });
    this.#deliver({ type: "durable", index: last, generation });
  }

  #serve(epoch: number): void {
    const { log, events } = this.#options;
    const term = this.#term;
    this.#work.add(() => {
      if (term !== this.#term) return;
      this.#unfitEpoch = log.lead() ? undefined : epoch;
      if (this.#unfitEpoch !== undefined) return events.onUnfit?.(epoch);
      this.#toldIndex = this.#member.lastIndex;
      this.#isLeading = true;
      events.onServe(epoch);
    });
  }

  #stepDown({ epoch, commit, reason }: Extract<Action, { type: "step-down" }>): void {
    const { log, logger, events } = this.#options;
    const last = this.#member.lastIndex;
    logger.info({ epoch, commit, reason }, "not the primary any more");
    this.#term++;
    this.#unfitEpoch = undefined;
    this.#isLeading = false;
    this.#shipper.forget();
    this.#endConfirmations();
    const isQuiet = events.onStepDown();
    this.#work.add(async () => {
      await isQuiet;
      await log.follow(commit, last);
      events.onFollow();
    });
  }

  #endConfirmations(): void {
    for (const end of this.#confirmations.values()) end(false);
    this.#confirmations.clear();
  }

  #writeDocument(action: Extract<Action, { type: "write-document" }>): void {
    // The core preserves fields that it does not know, so this is a complete document.
    const document = action.document as ReplicaSetDocument;
    this.#proposed = document;
    this.#document
      .write(action.request, document, action.version)
      .catch((error: Error) => this.#fail(error));
  }

  #fail(error: Error): void {
    if (this.#isStopped) return;
    void this.stop();
    this.#options.events.onFatal(error);
  }
}
