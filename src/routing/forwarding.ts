/**
 * Sends units to the owners of their slots: collects them into one frame per node and turn, repeats refused units, and gives
 * each client its reply.
 *
 *     unit ──► lane (client, slot) ──► frame (node, turn) ──► Forwarder ──► settle ─┬─ reply ──► the client
 *                  ▲                                                                └─ refused
 *                  └── lane settled: refused units again, in order, to the new owner ────┘
 *
 * A lane keeps the order of one client's commands for one slot. No command joins a lane that has been sent: later commands
 * wait until the lane has ended. In a plain cluster all keys count as one slot, and a lane has one database.
 *
 * Invariant: a write is sent again, or answered with an error on which clients retry, only if it is certain that no node has
 * appended it. Reads may be repeated. But no unit is sent again if a later write of its lane may have run.
 *
 * A read may be the reason why its owner has ended. So a read that is not of constant cost is given up once two writers have
 * been lost under it. One loss is an ordinary failover.
 */

import { assert } from "../base/assert.ts";
import type { Clock } from "../base/clock.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologyNode, TopologySet } from "../cluster/topology.ts";
import { encodeWords } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import { askNode, type Forwarder, type ForwardOutcome, type ForwardUnit } from "./forward-unit.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import { isInDoubt, UNKNOWN_REPLY } from "./write-in-doubt.ts";

/** Attempts for a refused unit. The wait for another owner doubles each time; all waits together take 3 s. */
const ATTEMPTS_MAX = 6;
const FIRST_WAIT_MS = 50;

const UNWATCH = encodeWords("UNWATCH");

const TWO_LOSSES_REPLY = Buffer.from(
  "-UNKNOWN two writers were lost while they had this read, so it is not repeated: look at their logs before you send it again\r\n",
);
/** The errors of a command that may have written. The second is for a reply that is too large (peer-forwarding.ts). */
const AFTER_WRITING = /^-(UNKNOWN |ERR the command has run)/;
const ERROR_HEAD_BYTES = 32;
const MINUS = 0x2d;
export const SLOT_NOT_SERVED = "CLUSTERDOWN Hash slot not served";

export function noWriter(slot: number, { isPlain }: CurrentTopology): string {
  return `TRYAGAIN ${isPlain ? "The replica set" : `Slot ${slot}`} has no writer at the moment`;
}

/** Returns true if both show the same set with the same writer in the same epoch. */
export function isSameOwner(a: TopologySet | undefined, b: TopologySet | undefined): boolean {
  return a?.id === b?.id && a?.epoch === b?.epoch && a?.writer?.id === b?.writer?.id;
}

/** Returns true if a write with this outcome may be in the owner's log. */
function mayHaveRun({ hasScript }: ForwardPlan, outcome: ForwardOutcome): boolean {
  if (outcome.kind !== "reply") return outcome.kind === "unknown";
  const { bytes } = outcome;
  // A script may write, and then answer any error.
  if (bytes[0] !== MINUS || hasScript === true) return true;
  return AFTER_WRITING.test(bytes.toString("latin1", 0, ERROR_HEAD_BYTES));
}

/** The owners that were lost while they had one read. */
export class LostOwners {
  #first: TopologySet | undefined = undefined;

  /** Notes that `set` has not answered. Returns true if another owner has not answered before. */
  add(set: TopologySet): boolean {
    this.#first ??= set;
    return !isSameOwner(this.#first, set);
  }
}

/** A unit that has not been addressed to a node. */
export interface ForwardPlan {
  readonly slot: number;
  readonly kind: ForwardUnit["kind"];
  /** The watch that the unit begins, joins or relies on. */
  readonly watch: RemoteWatch | undefined;
  /** The wait of which the unit is an attempt (remote-waits.ts). */
  readonly ticket?: number;
  readonly isWrite: boolean;
  readonly hasScript?: boolean;
  /** Undefined for a write, and for a read of constant cost. */
  readonly lostOwners?: LostOwners | undefined;
  readonly bytes: readonly Buffer[];
  readonly requests: number;
  /**
   * Makes the plan that takes this one's place when the unit is sent again, perhaps to another node. `brought` has the names of
   * the scripts that earlier units of the lane bring along.
   */
  readonly again?: (brought: Set<string>) => ForwardPlan;
  /** Makes the reply to a refused unit; undefined if the unit is to be sent again. */
  readonly whenRefused: (() => Buffer) | undefined;
  finish(reply: Buffer): void;
}

/** The units in flight of one client for one slot. */
export class Lane {
  readonly slot: number;
  readonly protocol: 2 | 3;
  /** Undefined in a sharded cluster. */
  readonly database: number | undefined;
  isSent = false;
  /** The number of units that have not been settled. */
  open = 0;
  /** The number of units that the lane has ever had, and the bytes of their requests. */
  count = 0;
  bytes = 0;
  /** Place of the last write that may have run; 0 if there is none. */
  lastWrite = 0;
  attempts = 0;
  hasScript = false;
  /** Whether a write of the lane has an unknown outcome. */
  isInDoubt = false;
  /** The set that owned the slot when the lane was sent. */
  owner: TopologySet | undefined = undefined;
  readonly refused: Unit[] = [];
  readonly #waiters: (() => void)[] = [];

  constructor(slot: number, protocol: 2 | 3, database: number | undefined) {
    this.slot = slot;
    this.database = database;
    this.protocol = protocol;
  }

  /** Resolves when all units of the lane have been answered. */
  ended(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  end(): void {
    for (const resolve of this.#waiters.splice(0)) resolve();
  }
}

class Unit implements ForwardUnit {
  readonly client: number;
  plan: ForwardPlan;
  readonly protocol: 2 | 3;
  readonly database: number | undefined;
  /** Place in the lane, from 1 on. */
  readonly place: number;
  /** The set that the unit was last sent to. */
  set: TopologySet | undefined = undefined;
  isSettled = true;
  readonly #onSettled: (outcome: ForwardOutcome) => void;

  constructor(
    client: RoutedClient,
    plan: ForwardPlan,
    lane: Lane,
    onSettled: (unit: Unit, o: ForwardOutcome) => void,
  ) {
    const watch = plan.watch ?? client.routing!.watch;
    this.client = plan.ticket ?? (watch?.slot === plan.slot ? watch.number : client.id);
    this.protocol = client.reply.protocol;
    this.plan = plan;
    this.database = lane.database;
    this.place = ++lane.count;
    this.#onSettled = (outcome) => onSettled(this, outcome);
  }

  get epoch(): number {
    return this.set?.epoch ?? 0;
  }

  get slot(): number {
    return this.plan.slot;
  }

  get kind(): ForwardUnit["kind"] {
    return this.plan.kind;
  }

  get isWatched(): boolean {
    return this.plan.kind === "transaction" && this.plan.watch !== undefined;
  }

  get watch(): RemoteWatch | undefined {
    return this.plan.watch;
  }

  get bytes(): readonly Buffer[] {
    return this.plan.bytes;
  }

  get requests(): number {
    return this.plan.requests;
  }

  settle(outcome: ForwardOutcome): void {
    assert(!this.isSettled, "a unit is settled once each time it is sent");
    this.isSettled = true;
    this.#onSettled(outcome);
  }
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
  attempts = 0;
  readonly #onRefused: (unit: Unwatch) => void;

  constructor(watch: RemoteWatch, onRefused: (unit: Unwatch) => void) {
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
  readonly clock: Clock;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  /** Whether a write in doubt ends the client's connection (write-in-doubt.ts). */
  endsInDoubt(client: RoutedClient): boolean;
}

export class Forwarding {
  readonly #parts: ForwardingParts;
  /** The frames of this turn, by node id. */
  readonly #frames = new Map<string, Frame>();
  /** The lanes of this turn; units may still join them. */
  #lanes: Lane[] = [];
  #isSendPlanned = false;
  #isStopped = false;
  /** The number of units sent, and of those refused. */
  sent = 0;
  refused = 0;

  constructor(parts: ForwardingParts) {
    this.#parts = parts;
  }

  /**
   * Returns the lane that has to end before a command for `slot` may run here or, with `isForwarded`, be forwarded;
   * undefined if the command need not wait.
   */
  blocker(client: RoutedClient, slot: number, isForwarded: boolean): Lane | undefined {
    const lane = client.routing?.lanes.get(slot);
    if (lane === undefined) return undefined;
    const isAlike =
      lane.protocol === client.reply.protocol && (lane.database ?? 0) === client.database;
    const isOpen = !lane.isSent && isAlike;
    // All units of a lane go to one node: another node would not wait for the earlier units.
    if (isForwarded && isOpen && !this.#hasNewOwner(lane)) return undefined;
    return lane;
  }

  /**
   * Sends a unit to `set` at the end of the turn. If `set` is undefined or has no writer, the unit is held as if it had
   * been refused. REQUIRES: blocker() returned undefined; the client has a `routing`.
   */
  send(client: RoutedClient, plan: ForwardPlan, set: TopologySet | undefined): void {
    const { lanes } = client.routing!;
    noteQuorum(client, plan, set);
    let lane = lanes.get(plan.slot);
    if (lane === undefined) {
      const database = this.#parts.topology.isPlain ? client.database : undefined;
      lane = new Lane(plan.slot, client.reply.protocol, database);
      lanes.set(plan.slot, lane);
      this.#enlist(lane);
    }
    const bytes = plan.bytes.reduce((sum, piece) => sum + piece.length, 0);
    lane.bytes += bytes;
    lane.hasScript ||= plan.hasScript === true;
    client.routing!.forwardedBytes += bytes;
    const of = lane;
    const unit = new Unit(client, plan, lane, (settled, outcome) => {
      this.#onSettled(client, of, settled, outcome);
    });
    this.#put(lane, unit, set);
    // At the owner this unit runs in the watch's session, later units in the client's. They must wait until this one has
    // ended.
    if (unit.isWatched) lane.isSent = true;
  }

  /** Ends a watch of the client at the watch's owner. */
  unwatch(client: RoutedClient, watch: RemoteWatch): void {
    const lane = client.routing!.lanes.get(watch.slot);
    // Later units run in another session at the owner, as in send().
    if (lane !== undefined) lane.isSent = true;
    const node = watch.set?.writer;
    if (node === undefined) return;
    const onRefused = (unit: Unwatch): void => {
      if (++unit.attempts > ATTEMPTS_MAX || this.#isStopped) return;
      this.#parts.clock.after(FIRST_WAIT_MS * 2 ** unit.attempts, () => this.#address(node, unit));
    };
    this.#address(node, new Unwatch(watch, onRefused));
  }

  /** Tells the owners that run scripts of a client that its connection has ended. They end a long script, as this node would. */
  leave(client: RoutedClient): void {
    const { clock, forwarder } = this.#parts;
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
    this.#parts.forwarder.abandon();
  }

  #enlist(lane: Lane): void {
    lane.owner = this.#parts.topology.value.ownerOf(lane.slot);
    this.#lanes.push(lane);
  }

  #hasNewOwner({ slot, owner }: Lane): boolean {
    return !isSameOwner(owner, this.#parts.topology.value.ownerOf(slot));
  }

  #put(lane: Lane, unit: Unit, set: TopologySet | undefined): void {
    lane.open++;
    unit.isSettled = false;
    unit.set = set;
    this.#planSend();
    const node = set?.writer;
    // Settled at the end of the turn, since more units of the lane may follow in this turn.
    if (node === undefined) this.#parts.clock.immediate(() => unit.settle({ kind: "refused" }));
    else this.#address(node, unit);
  }

  #address(node: TopologyNode, unit: ForwardUnit): void {
    this.#planSend();
    const frame = this.#frames.get(node.id);
    if (frame === undefined) this.#frames.set(node.id, { node, units: [unit] });
    else frame.units.push(unit);
  }

  #planSend(): void {
    if (this.#isSendPlanned) return;
    this.#isSendPlanned = true;
    this.#parts.clock.immediate(() => this.#sendFrames());
  }

  #sendFrames(): void {
    this.#isSendPlanned = false;
    for (const lane of this.#lanes) lane.isSent = true;
    this.#lanes = [];
    const frames = [...this.#frames.values()];
    this.#frames.clear();
    for (const { node, units } of frames) {
      this.sent += units.length;
      this.#parts.forwarder.forward(node, units);
    }
  }

  #onSettled(client: RoutedClient, lane: Lane, unit: Unit, outcome: ForwardOutcome): void {
    const { plan } = unit;
    lane.open--;
    if (plan.isWrite && mayHaveRun(plan, outcome))
      lane.lastWrite = Math.max(lane.lastWrite, unit.place);
    if (outcome.kind === "reply") {
      lane.isInDoubt ||= isInDoubt(outcome.bytes);
      plan.finish(outcome.bytes);
    } else if (outcome.kind === "unknown" && plan.isWrite) {
      lane.isInDoubt = true;
      plan.finish(UNKNOWN_REPLY);
    } else if (outcome.kind === "unknown" && plan.lostOwners?.add(unit.set!) === true) {
      plan.finish(TWO_LOSSES_REPLY);
    } else if (plan.whenRefused !== undefined) {
      plan.finish(plan.whenRefused());
    } else {
      this.refused++;
      lane.refused.push(unit);
    }
    if (lane.open > 0) return;
    if (lane.refused.length > 0) this.#answerOvertaken(client, lane);
    if (lane.refused.length > 0) this.#sendAgain(client, lane);
    else this.#endLane(client, lane);
  }

  /**
   * Answers refused units that stand before a write that may have run. If such a unit were sent again, a read would see
   * that later write. If the connection ends for a write in doubt, it ends at the first refused unit, and none is sent again.
   */
  #answerOvertaken(client: RoutedClient, lane: Lane): void {
    const { topology, endsInDoubt } = this.#parts;
    const ends = endsInDoubt(client);
    // Sorted, since a unit that did not fit the message was refused before the units that were sent.
    for (const unit of lane.refused.splice(0).sort((a, b) => a.place - b.place)) {
      if (unit.place > lane.lastWrite && !(ends && lane.isInDoubt)) lane.refused.push(unit);
      else if (ends) unit.plan.finish(UNKNOWN_REPLY);
      else unit.plan.finish(Buffer.from(`-${noWriter(lane.slot, topology)}\r\n`));
    }
  }

  #endLane(client: RoutedClient, lane: Lane): void {
    const routing = client.routing!;
    const wasFull = routing.isFull;
    routing.lanes.delete(lane.slot);
    routing.forwardedBytes -= lane.bytes;
    lane.end();
    if (wasFull && !routing.isFull) client.sendNow();
  }

  /** Sends refused units again as soon as the slot has another owner, or after some time. */
  #sendAgain(client: RoutedClient, lane: Lane): void {
    const { clock, topology } = this.#parts;
    const waitMs = FIRST_WAIT_MS * 2 ** lane.attempts;
    lane.attempts++;
    if (lane.attempts > ATTEMPTS_MAX || client.isClosed || this.#isStopped) {
      this.#giveUp(client, lane);
      return;
    }
    const again = (): void => {
      const set = topology.value.ownerOf(lane.slot);
      this.#enlist(lane);
      const brought = new Set<string>();
      for (const unit of lane.refused.splice(0)) {
        unit.plan = unit.plan.again?.(brought) ?? unit.plan;
        noteQuorum(client, unit.plan, set);
        this.#put(lane, unit, set);
      }
    };
    if (this.#hasNewOwner(lane)) {
      again();
      return;
    }
    const goOn = (): void => {
      timer.cancel();
      unsubscribe();
      again();
    };
    const timer = clock.after(waitMs, goOn);
    // While many slots move, most changes of the topology do not concern this slot.
    const unsubscribe = topology.onChange(() => {
      if (this.#hasNewOwner(lane)) goOn();
    });
  }

  #giveUp(client: RoutedClient, lane: Lane): void {
    const { topology } = this.#parts;
    const isOwned = topology.isPlain || topology.value.ownerOf(lane.slot) !== undefined;
    const error = isOwned ? noWriter(lane.slot, topology) : SLOT_NOT_SERVED;
    for (const unit of lane.refused.splice(0)) unit.plan.finish(Buffer.from(`-${error}\r\n`));
    this.#endLane(client, lane);
  }
}

/** Notes the write quorum for WAIT: at least that many nodes hold the write once it is answered. */
function noteQuorum(
  client: RoutedClient,
  { isWrite }: ForwardPlan,
  set: TopologySet | undefined,
): void {
  if (!isWrite || set === undefined) return;
  const routing = client.routing!;
  routing.forwardedQuorum = Math.min(routing.forwardedQuorum, set.writeQuorum);
}
