/**
 * Sends units to the owners of their slots: collects them into one frame per node and turn, repeats refused units, and gives
 * each client its reply.
 *
 *     unit ──► lane (client, slot) ──► frame (node, turn) ──► Forwarder ──► settle ─┬─ reply ──► the client
 *                  ▲                                                                ├─ deferred ──► deferral.ts
 *                  │                                                                ├─ in doubt ──► once/doubts.ts: a reply, or refused
 *                  │                                                                └─ refused
 *                  └── lane settled: refused units again, in order, to the new owner ────┘
 *
 * A lane keeps the order of one client's commands for one slot. No command joins a lane that has been sent: later commands
 * wait until the lane has ended. In a plain cluster all keys count as one slot.
 *
 * Commands that follow each other in a lane travel as one unit, a run. It becomes single units again at anything but short replies
 * without an error, so the rules below are about single units.
 *
 * Each unit carries the state of its connection, so SELECT, HELLO, AUTH and their like hold up no command.
 *
 * Invariant: a write is sent again, or answered with an error on which clients retry, only if it is certain that no log will
 * ever commit it. Reads may be repeated. But no unit is sent again if a later write of its lane may have run.
 *
 * No unit goes to a third writer after two were lost under it (lost-owners.ts).
 */

import type { Clock } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import { ObjectPool } from "../base/memory/object-pool.ts";
import { CLUSTER_LOST, type CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologyNode, TopologySet } from "../cluster/topology.ts";
import { SYSTEM_USER, type User } from "../execution/access/user.ts";
import type { Users } from "../execution/access/users.ts";
import { type CommandSpec, FLAG_FAST } from "../execution/table/command-table.ts";
import { WITHDRAWN } from "../execution/withdraw-replies.ts";
import type { Piece } from "../resp/reply-writer.ts";
import { encodeWords } from "../resp/request-encoder.ts";
import { Deferral, type DeferralParts } from "./backpressure/deferral.ts";
import type { ClientRouting, RoutedClient } from "./client-routing.ts";
import {
  askNode,
  type Forwarder,
  type ForwardOutcome,
  type ForwardUnit,
  lengthOfRequests,
  REFUSED,
  replyOutcome,
  UNKNOWN,
  type UnitUser,
} from "./forward-unit.ts";
import { CLOSED, type ForwardPlan, isStateOf, Lane, LaneUnit, type UnitListener } from "./lane.ts";
import { isSameOwner, LOST_READ_REPLY, LOST_WRITE_REPLY, LostOwners } from "./lost-owners.ts";
import { Doubts } from "./once/doubts.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import { isInDoubt, REPLY_LOST, UNKNOWN_REPLY } from "./write-in-doubt.ts";

/** The wait of a refused unit doubles while its owner stays the same. */
const FIRST_WAIT_MS = 50;
const WAIT_MS_MAX = 1600;
/** Outlasts an ordinary failover. After this time a client that has left may have timed out, and sent its commands again. */
const HOLD_MS_MIN = 3000;
const UNWATCH_ATTEMPTS_MAX = 6;

/** A script without a reply for so long was dropped for the time limit of its unit. It would be again. */
const SCRIPT_MS_MAX = 25_000;
const SCRIPT_DROPPED = Buffer.from(
  "-ERR the script has not ended in time at the primary, and nothing was written: shorten it, or send it to the primary itself\r\n",
);

const UNWATCH = encodeWords("UNWATCH");

/** The errors of a command that may have written. The second is for a reply that is too large (peer-forwarding.ts). */
const AFTER_WRITING = /^-(UNKNOWN |ERR the command has run)/;
const ERROR_HEAD_BYTES = 32;
const NAME_END_MAX = 64;
const MINUS = 0x2d;
export const SLOT_NOT_SERVED = "CLUSTERDOWN Hash slot not served";

/** Every lane is begun in this file, for a RoutedClient. */
const clientOf = (lane: Lane): RoutedClient => {
  return lane.client as RoutedClient;
};

export function noWriter(slot: number, { isPlain, isLost }: CurrentTopology): string {
  const text = `TRYAGAIN ${isPlain ? "The replica set" : `Slot ${slot}`} has no primary at the moment`;
  return isLost ? `${text}. ${CLUSTER_LOST}` : text;
}

/** Returns true if a write with this outcome may be in the owner's log. */
function mayHaveRun({ hasScript }: LaneUnit, outcome: ForwardOutcome): boolean {
  if (outcome.kind !== "reply") return outcome.kind === "unknown";
  const { bytes } = outcome;
  // A script may write, and then answer any error.
  if (bytes[0] !== MINUS || hasScript) return true;
  return AFTER_WRITING.test(bytes.toString("latin1", 0, ERROR_HEAD_BYTES));
}

/** Returns true if the link has lost the reply to a write, or the owner has withdrawn it. */
function isWithoutReply(outcome: ForwardOutcome): boolean {
  if (outcome.kind !== "reply") return outcome.kind === "unknown";
  return outcome.bytes[0] === MINUS && outcome.bytes.equals(WITHDRAWN.write);
}

/** Returns undefined for a write, and for a read of constant cost. */
export const lostOwnersOf = (spec: CommandSpec): LostOwners | undefined => {
  return spec.mayWrite || spec.has(FLAG_FAST) ? undefined : new LostOwners();
};

/** Returns the name of a unit's command, for the log. */
function commandOfUnit({ plan, bytes, start = 0 }: LaneUnit): string | undefined {
  if (plan?.describe !== undefined) return plan.describe();
  const head = bytes[0]!.toString("latin1", start, start + NAME_END_MAX);
  return head.split("\r\n")[2]?.toLowerCase();
}

interface Frame {
  readonly node: TopologyNode;
  readonly units: ForwardUnit[];
}

/** Ends a watch at its owner. It belongs to no lane, since no command waits for its reply. */
class Unwatch implements ForwardUnit {
  readonly client: number;
  readonly slot: number;
  readonly epoch: number;
  readonly kind = "unwatch";
  readonly isWatched = false;
  readonly watch: RemoteWatch;
  readonly protocol = 2;
  readonly bytes = [UNWATCH];
  readonly requests = 1;
  readonly address: string | undefined;
  readonly clientName: string;
  attempts = 0;
  readonly #onRefused: (unit: Unwatch) => void;

  constructor(client: RoutedClient, watch: RemoteWatch, onRefused: (unit: Unwatch) => void) {
    this.address = client.address;
    this.clientName = client.name;
    this.client = watch.number;
    this.slot = watch.slot;
    this.epoch = watch.set!.epoch;
    this.watch = watch;
    this.#onRefused = onRefused;
  }

  settle(outcome: ForwardOutcome): void {
    if (outcome.kind === "refused") this.#onRefused(this);
  }
}

export interface ForwardingParts {
  readonly account: { readonly isTight: boolean };
  readonly clock: Clock;
  readonly logger: Logger;
  writerTimeoutMs(): number;
  /** How long a command waits for a writer that takes it. HOLD_MS_MIN takes the place of a shorter time. */
  holdMs(): number;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  /** The number by which receipts name this process. */
  readonly sender: number;
  readonly users: Pick<Users, "named" | "lease">;
  /** Whether a write in doubt ends the client's connection (write-in-doubt.ts). */
  endsInDoubt(client: RoutedClient, isSilent?: boolean): boolean;
  /** Called when all attempts to reach the writer of a set have failed. */
  onNoWriter(setId: string, waitedMs: number): void;
}

export class Forwarding implements UnitListener {
  readonly #parts: ForwardingParts;
  /** The frames of this turn, by node id. */
  readonly #frames = new Map<string, Frame>();
  /** The frame that got the last unit. */
  #lastFrame: Frame | undefined = undefined;
  /** The clients that have begun a lane in this turn. */
  #senders: ClientRouting[] = [];
  /** The number of clients that have lanes. */
  #waitingCount = 0;
  #turn = 1;
  #turnMs = 0;
  readonly #freeLanes = new ObjectPool<Lane>();
  readonly #freeUnits = new ObjectPool<LaneUnit>();
  /** The number of units in the frames that were deferred before. They are not counted again. */
  #deferredCount = 0;
  readonly #deferralParts: DeferralParts;
  readonly #doubts: Doubts | undefined;
  #isSendPlanned = false;
  #isStopped = false;
  /** The number of units sent, and of those refused. */
  sent = 0;
  refused = 0;
  /** See RoutingCounts. */
  settledWrites = 0;
  unknownWrites = 0;

  constructor(parts: ForwardingParts) {
    this.#parts = parts;
    this.#doubts = parts.forwarder.carriesReceipts === true ? new Doubts(parts) : undefined;
    this.#deferralParts = {
      clock: parts.clock,
      send: (units) => this.#sendDeferred(units),
      giveUp: (lane) => this.#giveUp(lane),
    };
  }

  get holdMs(): number {
    return Math.max(HOLD_MS_MIN, this.#parts.holdMs());
  }

  /**
   * Returns the lane that has to end before a command for `slot` may run here or, with `isForwarded`, be forwarded;
   * undefined if the command need not wait.
   */
  blocker(client: RoutedClient, slot: number, isForwarded: boolean): Lane | undefined {
    const { routing } = client;
    if (routing === undefined || routing.lanes.size === 0) return undefined;
    const lane = routing.lanes.get(slot);
    if (lane === undefined) return undefined;
    const isOpen = lane.turn === this.#turn;
    // All units of a lane go to one node: another node would not wait for the earlier units.
    if (isForwarded && isOpen && !this.#hasNewOwner(lane)) return undefined;
    return lane;
  }

  /**
   * Sends a unit to `set` at the end of the turn. If `set` is undefined or has no writer, the unit is held as if it had
   * been refused. REQUIRES: blocker() returned undefined; the client has a `routing`.
   */
  send(client: RoutedClient, plan: ForwardPlan, set: TopologySet | undefined): void {
    const lane = this.#laneOf(client, plan.slot);
    const unit = new LaneUnit(this);
    unit.beginPlan(lane, plan);
    this.#add(unit, set);
    // At the owner this unit runs in the watch's session, later units in the client's. They must wait until this one has
    // ended.
    if (unit.isWatched) lane.turn = CLOSED;
  }

  /** As send(), for the client's current request, which has no large arguments. Its reply goes into a hole as it is. Hot. */
  sendCommand(
    client: RoutedClient,
    spec: CommandSpec,
    slot: number,
    set: TopologySet | undefined,
  ): void {
    const lane = this.#laneOf(client, slot);
    const lostOwners = lostOwnersOf(spec);
    // Messages and invalidations find their place among the replies by the number of holes.
    const countsHoles = client.tracker !== undefined || client.subscriber !== undefined;
    const isPlain = lostOwners === undefined && !spec.isScript && !spec.actsBeyondUnit;
    const mayJoin = isPlain && !countsHoles && !client.work.hasLostWriter;
    if (mayJoin && this.#join(lane, spec, set)) return;
    const unit = this.#freeUnits.take() ?? new LaneUnit(this);
    unit.beginCommand(lane, spec, lostOwners);
    lane.joinable = mayJoin ? unit : undefined;
    this.#add(unit, set);
  }

  /** Returns true if the current request has joined the lane's newest unit. */
  #join(lane: Lane, spec: CommandSpec, set: TopologySet | undefined): boolean {
    const unit = lane.joinable;
    if (unit === undefined || unit.set !== set || set?.writer === undefined) return false;
    if (unit.joinedCount === 0 && this.#parts.forwarder.takesRuns?.(set.writer) !== true)
      return false;
    const bytes = unit.join(spec.mayWrite);
    if (bytes === 0) return false;
    lane.bytes += bytes;
    clientOf(lane).routing!.forwardedBytes += bytes;
    noteWrite(unit);
    this.sent++;
    return true;
  }

  /** Ends the connection in place of the reply to a write in doubt, if the client is to learn of it so. Returns true if it has. */
  endsAt(client: RoutedClient, hole: Piece, reply: Buffer, isSilent = false): boolean {
    const ends = isInDoubt(reply) && this.#parts.endsInDoubt(client, isSilent);
    if (ends) client.endAt(hole);
    return ends;
  }

  /** Ends a watch of the client at the watch's owner. */
  unwatch(client: RoutedClient, watch: RemoteWatch): void {
    const lane = client.routing!.lanes.get(watch.slot);
    // Later units run in another session at the owner, as in send().
    if (lane !== undefined) lane.turn = CLOSED;
    const node = watch.set?.writer;
    if (node === undefined) return;
    const onRefused = (unit: Unwatch): void => {
      if (++unit.attempts > UNWATCH_ATTEMPTS_MAX || this.#isStopped) return;
      this.#parts.clock.after(FIRST_WAIT_MS * 2 ** unit.attempts, () => this.#address(node, unit));
    };
    this.#address(node, new Unwatch(client, watch, onRefused));
  }

  /** Tells the owners that run scripts of a client that its connection has ended. They end a long script, as this node would. */
  leave(client: RoutedClient): void {
    const { clock, forwarder } = this.#parts;
    client.routing!.deferral?.onLaneDone();
    for (const { slot, owner, hasScript } of client.routing!.lanes.values()) {
      const node = owner?.writer;
      if (!hasScript || node === undefined) continue;
      const notice = { slot, kind: "unwait", client: client.id, words: ["UNWAIT"] } as const;
      // After the units of this turn.
      clock.immediate(() => askNode(forwarder, node, { ...notice, settle: () => undefined }));
    }
  }

  /** Gives up all replies that are still to come. */
  stop(): void {
    this.#isStopped = true;
    this.#doubts?.stop();
    this.#parts.forwarder.abandon();
  }

  #laneOf(client: RoutedClient, slot: number): Lane {
    const routing = client.routing!;
    if (!isStateOf(client, routing.state)) this.#noteState(client);
    const known = routing.lanes.get(slot);
    if (known !== undefined) return known;
    const { topology } = this.#parts;
    const lane = this.#freeLanes.take() ?? new Lane();
    lane.begin(client, slot, topology.isPlain, this.#turn);
    lane.owner = topology.value.ownerOf(slot);
    if (routing.lanes.size === 0) client.outbox.shareWith(this.#waitingCount++);
    routing.lanes.add(lane);
    if (routing.isTurnOpen) return lane;
    routing.isTurnOpen = lane.isFirstOfTurn = true;
    routing.turnsInFlight++;
    this.#senders.push(routing);
    return lane;
  }

  #noteState(client: RoutedClient): void {
    const { reply, database, name, isNoTouch, user } = client;
    const routing = client.routing!;
    const last = routing.state;
    const unitUser = last?.user === user ? last.unitUser : this.#unitUserOf(client, user);
    routing.state = { protocol: reply.protocol, database, name, isNoTouch, user, unitUser };
  }

  #unitUserOf(
    { address }: RoutedClient,
    user: User,
    isSent = !user.isUnrestricted,
  ): UnitUser | undefined {
    const version = this.#parts.users.lease.usersVersion;
    return isSent ? { name: user.name, version, address } : undefined;
  }

  /** Gives a unit the present rights of its user; none if that is deleted. The client may be another user by now. */
  #renewUser({ lane, state }: LaneUnit): void {
    const { user } = state;
    const present = user === SYSTEM_USER ? user : this.#parts.users.named(user.name);
    if (present === user) return;
    state.user = present ?? user;
    state.unitUser = this.#unitUserOf(clientOf(lane), state.user, present?.isUnrestricted !== true);
  }

  #add(unit: LaneUnit, set: TopologySet | undefined): void {
    const { lane } = unit;
    const bytes = lengthOfRequests(unit);
    lane.bytes += bytes;
    lane.hasScript ||= unit.hasScript;
    if (lane.client.work.hasLostWriter) {
      unit.lostOwners ??= new LostOwners();
      unit.lostOwners.addOwnNode();
    }
    clientOf(lane).routing!.forwardedBytes += bytes;
    this.#put(unit, set);
  }

  #hasNewOwner({ slot, owner }: Lane): boolean {
    return !isSameOwner(owner, this.#parts.topology.value.ownerOf(slot));
  }

  #put(unit: LaneUnit, set: TopologySet | undefined): void {
    unit.lane.open++;
    unit.isSettled = false;
    unit.set = set;
    unit.number = 0;
    noteWrite(unit);
    const node = set?.writer;
    unit.address = unit.lane.client.address;
    if (node !== undefined) this.#address(node, unit);
    else this.#refuseSoon(unit);
    unit.sentMs = this.#turnMs;
  }

  /** Settles the unit at the end of the turn, since more units of the lane may follow in this turn. */
  #refuseSoon(unit: LaneUnit): void {
    this.#planSend();
    this.#parts.clock.immediate(() => unit.settle(REFUSED));
  }

  #address(node: TopologyNode, unit: ForwardUnit): void {
    let frame = this.#lastFrame?.node === node ? this.#lastFrame : this.#frames.get(node.id);
    if (frame === undefined) {
      this.#planSend();
      frame = { node, units: [] };
      this.#frames.set(node.id, frame);
    }
    this.#lastFrame = frame;
    frame.units.push(unit);
  }

  #planSend(): void {
    if (this.#isSendPlanned) return;
    this.#isSendPlanned = true;
    this.#turnMs = this.#parts.clock.monotonicMs();
    this.#parts.clock.immediate(this.#sendFrames);
  }

  readonly #sendFrames = (): void => {
    this.#isSendPlanned = false;
    this.#turn++;
    for (const routing of this.#senders) routing.isTurnOpen = false;
    this.#senders = [];
    const frames = [...this.#frames.values()];
    this.#frames.clear();
    this.#lastFrame = undefined;
    for (const { units } of frames) this.sent += units.length;
    this.sent -= this.#deferredCount;
    this.#deferredCount = 0;
    for (const { node, units } of frames) {
      this.#doubts?.number(units, this.#turnMs);
      this.#parts.forwarder.forward(node, units);
    }
  };

  /** Hot. */
  onReply(unit: LaneUnit, bytes: Buffer, start: number, end: number): void {
    const { lane, hole, joinedCount } = unit;
    if (hole === undefined || bytes[start] === MINUS) {
      this.onSettled(unit, replyOutcome(bytes, start, end));
      return;
    }
    lane.open--;
    if (unit.isWrite) lane.lastWrite = Math.max(lane.lastWrite, unit.lastWritePlace);
    unit.clear();
    this.#freeUnits.give(unit);
    clientOf(lane).routing!.deferral?.noteReply();
    const isLast = lane.open === 0;
    lane.client.fillFrom(hole, bytes, start, end, joinedCount);
    if (isLast) this.#onLaneSettled(lane);
  }

  onSettled(unit: LaneUnit, outcome: ForwardOutcome): void {
    const { lane } = unit;
    const isLast = --lane.open === 0;
    lane.turn = CLOSED;
    unit.isInDoubt = unit.number > 0 && unit.isWrite && isWithoutReply(outcome);
    if (unit.isInDoubt) lane.addReturned(unit);
    else this.#take(unit, outcome);
    if (isLast) this.#onLaneSettled(lane);
  }

  #take(unit: LaneUnit, outcome: ForwardOutcome): void {
    const { lane, plan } = unit;
    if (unit.isWrite && mayHaveRun(unit, outcome))
      lane.lastWrite = Math.max(lane.lastWrite, unit.place);
    if (outcome.kind === "reply") {
      lane.isInDoubt ||= isInDoubt(outcome.bytes);
      clientOf(lane).routing!.deferral?.noteReply();
      this.#finish(unit, outcome.bytes);
    } else if (outcome.kind === "unknown" && plan?.whenUnknown !== undefined) {
      plan.finish(plan.whenUnknown);
    } else if (outcome.kind === "unknown" && unit.isWrite) {
      lane.isInDoubt = true;
      this.#finish(unit, UNKNOWN_REPLY);
    } else if (this.#isSecondLoss(unit, outcome)) {
      this.#giveUpLost(unit);
    } else {
      this.#takeBack(unit, outcome.kind === "deferred");
    }
  }

  /** Takes back a unit that has not run. */
  #takeBack(unit: LaneUnit, isDeferred: boolean): void {
    const { lane, plan } = unit;
    if (plan?.whenRefused !== undefined) {
      plan.finish(plan.whenRefused());
      return;
    }
    if (!isDeferred) this.refused++;
    lane.hasFailed ||= !isDeferred;
    lane.addReturned(unit);
  }

  /** Asks for all units of the lane that have no reply: the receipt of a write has the replies before it, too. */
  #inquire(lane: Lane): void {
    const sinceMs = this.#parts.clock.monotonicMs();
    const units = lane.takeReturned().sort((a, b) => a.place - b.place);
    this.#doubts!.add({
      terms: lane.terms!,
      numbers: units.map(({ number }) => number).filter((number) => number > 0),
      settle: (replies, areOthersAbsent) => {
        for (const unit of units)
          this.#conclude(unit, replies.get(unit.number), areOthersAbsent, sinceMs);
        this.#onLaneSettled(lane);
      },
    });
  }

  /** `reply` is that of the unit's receipt. `sinceMs` is when its doubt began. */
  #conclude(unit: LaneUnit, reply: Buffer | undefined, isAbsent: boolean, sinceMs: number): void {
    const { isInDoubt: wasInDoubt, isWrite } = unit;
    unit.isInDoubt = false;
    unit.number = 0;
    if (reply !== undefined && (reply.length > 0 || isWrite)) {
      if (wasInDoubt) this.settledWrites++;
      this.#take(unit, { kind: "reply", bytes: reply.length > 0 ? reply : REPLY_LOST });
    } else if (!wasInDoubt) {
      unit.lane.addReturned(unit);
    } else if (isAbsent && !unit.actsBeyondUnit) {
      this.settledWrites++;
      this.#repeat(unit, sinceMs - unit.sentMs);
    } else {
      this.#take(unit, UNKNOWN);
    }
  }

  /** Takes back a write that no log has, unless it may be the reason why it has got no reply for `waitedMs`. */
  #repeat(unit: LaneUnit, waitedMs: number): void {
    const set = unit.set!;
    const present = this.#parts.topology.value.sets.find(({ id }) => id === set.id);
    const isLost = !isSameOwner(set, present);
    if (isLost) unit.lostOwners ??= new LostOwners();
    if (isLost && unit.lostOwners!.add(set)) this.#giveUpLost(unit);
    else if (!isLost && unit.hasScript && waitedMs > SCRIPT_MS_MAX)
      this.#finish(unit, SCRIPT_DROPPED);
    else this.#takeBack(unit, false);
  }

  #isSecondLoss(unit: LaneUnit, { kind }: ForwardOutcome): boolean {
    const { clock, writerTimeoutMs } = this.#parts;
    const { set, sentMs, plan } = unit;
    if (kind === "unknown") return unit.lostOwners?.add(set!) === true;
    if (kind !== "refused" || set?.writer === undefined || plan?.onlyWaits === true) return false;
    if (clock.monotonicMs() - sentMs < writerTimeoutMs()) return false;
    unit.lostOwners ??= new LostOwners();
    return unit.lostOwners.addRefusal(set);
  }

  #giveUpLost(unit: LaneUnit): void {
    const { clientName, lane } = unit;
    this.#parts.logger.warn(
      { command: commandOfUnit(unit), address: lane.client.address, clientName },
      "two primaries were lost while they had one command, so it is not sent to a third: look at their logs",
    );
    this.#finish(unit, unit.isWrite ? LOST_WRITE_REPLY : LOST_READ_REPLY);
  }

  #finish({ plan, lane, hole, isWrite }: LaneUnit, reply: Buffer): void {
    if (isWrite && isInDoubt(reply)) this.unknownWrites++;
    if (plan !== undefined) plan.finish(reply);
    else if (!this.endsAt(clientOf(lane), hole!, reply)) lane.client.fill(hole!, reply);
  }

  #onLaneSettled(lane: Lane): void {
    if (lane.returned?.some((unit) => unit.isInDoubt)) {
      this.#inquire(lane);
      return;
    }
    if (lane.returned !== undefined) this.#answerOvertaken(lane);
    if (lane.returned === undefined) this.#endLane(lane);
    else if (lane.hasFailed) this.#sendAgain(lane);
    else this.#defer(lane);
  }

  /**
   * Answers refused units that stand before a write that may have run. If such a unit were sent again, a read would see
   * that later write. If the connection ends for a write in doubt, it ends at the first refused unit, and none is sent again.
   */
  #answerOvertaken(lane: Lane): void {
    const { topology, endsInDoubt } = this.#parts;
    const ends = endsInDoubt(clientOf(lane));
    // Sorted, since a unit that did not fit the message was refused before the units that were sent.
    for (const unit of lane.takeReturned().sort((a, b) => a.place - b.place)) {
      if (unit.place > lane.lastWrite && !(ends && lane.isInDoubt)) lane.addReturned(unit);
      else if (ends) this.#finish(unit, UNKNOWN_REPLY);
      else this.#finish(unit, Buffer.from(`-${noWriter(lane.slot, topology)}\r\n`));
    }
  }

  #endLane(lane: Lane): void {
    const client = clientOf(lane);
    const routing = client.routing!;
    const wasFull = routing.isFull;
    routing.lanes.delete(lane);
    routing.forwardedBytes -= lane.bytes;
    if (lane.isFirstOfTurn) routing.turnsInFlight--;
    if (routing.lanes.size === 0) {
      this.#waitingCount--;
      routing.requests.clear(!this.#parts.account.isTight);
      routing.deferral = undefined;
    }
    lane.end();
    this.#freeLanes.give(lane);
    routing.deferral?.onLaneDone();
    if (wasFull && !routing.isFull) client.sendNow();
  }

  #defer(lane: Lane): void {
    const routing = clientOf(lane).routing!;
    routing.deferral ??= new Deferral(lane.client, this.#deferralParts);
    routing.deferral.add(lane);
  }

  #sendDeferred(units: readonly LaneUnit[]): void {
    const sent = this.#putAgain(units);
    this.#deferredCount += sent.filter(({ set }) => set?.writer !== undefined).length;
  }

  /**
   * Sends units that have not run to the present owners of their slots, and returns them. REQUIRES: no unit of their lanes is in flight.
   */
  #putAgain(units: readonly LaneUnit[]): LaneUnit[] {
    const begun = new Map<Lane, Set<string>>();
    const sent: LaneUnit[] = [];
    for (const unit of units) {
      const { lane } = unit;
      if (!begun.has(lane)) {
        begun.set(lane, new Set());
        lane.hasFailed = false;
        lane.owner = this.#parts.topology.value.ownerOf(lane.slot);
      }
      this.#renewUser(unit);
      unit.renewPlan(begun.get(lane)!);
      this.#put(unit, lane.owner);
      sent.push(unit);
    }
    return sent;
  }

  /** Sends refused units again as soon as the slot has another owner, or after some time. */
  #sendAgain(lane: Lane): void {
    const { clock, topology } = this.#parts;
    const leftMs = this.holdMs - lane.waitedMs;
    if (leftMs <= 0 && lane.owner !== undefined) this.#parts.onNoWriter(lane.owner.id, this.holdMs);
    if (leftMs <= 0 || lane.client.isClosed || this.#isStopped) {
      this.#giveUp(lane);
      return;
    }
    if (lane.waitedMs === 0) lane.firstSentMs = lane.returned![0]!.sentMs;
    if (this.#hasNewOwner(lane)) {
      this.#endWait(lane, 0);
      return;
    }
    const startMs = clock.monotonicMs();
    const waitMs = Math.min(FIRST_WAIT_MS * 2 ** lane.attempts++, WAIT_MS_MAX, leftMs);
    const goOn = (waitedMs: number): void => {
      timer.cancel();
      unsubscribe();
      this.#endWait(lane, waitedMs);
    };
    const timer = clock.after(waitMs, () => goOn(waitMs));
    // While many slots move, most changes of the topology do not concern this slot.
    const unsubscribe = topology.onChange(() => {
      if (this.#hasNewOwner(lane)) goOn(clock.monotonicMs() - startMs);
    });
  }

  /** Each round costs some of the lane's time, so that owners which keep changing do not hold it for ever. */
  #endWait(lane: Lane, waitedMs: number): void {
    lane.waitedMs += Math.max(FIRST_WAIT_MS, waitedMs);
    if (this.#hasNewOwner(lane)) lane.attempts = 0;
    const isOld = this.#parts.clock.monotonicMs() - lane.firstSentMs > HOLD_MS_MIN;
    if (isOld && lane.client.hasLeft) this.#giveUp(lane);
    else this.#putAgain(lane.takeReturned());
  }

  #giveUp(lane: Lane): void {
    const { topology } = this.#parts;
    const isOwned = topology.isPlain || topology.value.ownerOf(lane.slot) !== undefined;
    const error = isOwned ? noWriter(lane.slot, topology) : SLOT_NOT_SERVED;
    for (const unit of lane.takeReturned()) this.#finish(unit, Buffer.from(`-${error}\r\n`));
    this.#endLane(lane);
  }
}

/** Notes a write in its lane, and the write quorum for WAIT: at least that many nodes hold the write once it is answered. */
const noteWrite = ({ isWrite, set, lane }: LaneUnit): void => {
  if (!isWrite || set === undefined) return;
  lane.hasWrite = true;
  const routing = clientOf(lane).routing!;
  routing.forwardedQuorum = Math.min(routing.forwardedQuorum, set.writeQuorum);
};
