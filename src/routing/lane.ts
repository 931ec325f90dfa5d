/**
 * The units that one client has in flight for one slot, and the table of a client's lanes. forwarding.ts has the rules.
 *
 * Hot: lanes and units are pooled, so their fields are set by begin() and not by a constructor (bench forward).
 */
import { assert } from "../base/assert.ts";
import type { ByteChunks } from "../base/memory/byte-chunks.ts";
import type { MemoryHolder } from "../base/memory/memory-account.ts";
import type { TopologySet } from "../cluster/topology.ts";
import { RUN_REQUESTS_MAX } from "../cluster/transport/forward-codec.ts";
import type { User } from "../execution/access/user.ts";
import type { Client, RoutingView } from "../execution/client.ts";
import type { CommandSpec } from "../execution/table/command-table.ts";
import type { Piece } from "../resp/reply-writer.ts";
import { encodedBytesMax, moveRequest, writeRequest } from "../resp/request-encoder.ts";
import type { ForwardOutcome, ForwardUnit, UnitUser } from "./forward-unit.ts";
import type { LostOwners } from "./lost-owners.ts";
import type { ReceiptTerms } from "./once/receipt-watermarks.ts";
import type { RemoteWatch } from "./remote-watch.ts";

/** Lane.turn of a lane that no unit may join. */
export const CLOSED = -1;
/** Longer requests gain little by a run. */
const RUN_BYTES_MAX = 8 * 1024;
const NO_BYTES: readonly Buffer[] = [];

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
  /** See CommandSpec. */
  readonly actsBeyondUnit?: boolean;
  /** True for a question that stands for another command, which this node has checked. It carries no user. */
  readonly isChecked?: boolean;
  /** Undefined for a write, and for a read of constant cost. */
  readonly lostOwners?: LostOwners | undefined;
  /** True if the owner keeps the unit for long without any work, as it does WAIT. */
  readonly onlyWaits?: boolean;
  /** Names its commands, for the log. */
  describe?(): string;
  readonly bytes: readonly Buffer[];
  readonly requests: number;
  /**
   * Makes the plan that takes this one's place when the unit is sent again, perhaps to another node. `brought` has the names of
   * the scripts that earlier units of the lane bring along.
   */
  readonly again?: (brought: Set<string>) => ForwardPlan;
  /** Makes the reply to a refused unit; undefined if the unit is to be sent again. */
  readonly whenRefused: (() => Buffer) | undefined;
  /** The reply to a unit that may have run, though it is no write; undefined if the unit is to be sent again. */
  readonly whenUnknown?: Buffer | undefined;
  finish(reply: Buffer): void;
}

/** The state of a connection that its units carry to their owner. Units share one object while that state does not change. */
export interface ConnectionState {
  readonly protocol: 2 | 3;
  readonly database: number;
  readonly name: string;
  readonly isNoTouch: boolean;
  /** The user, and what units carry of it. Both are renewed when a unit is sent again. */
  user: User;
  unitUser: UnitUser | undefined;
}

/** Returns true if `state` is still that of the client. Hot. */
export const isStateOf = (client: Client, state: ConnectionState | undefined): boolean =>
  state !== undefined &&
  state.user === client.user &&
  state.database === client.database &&
  state.protocol === client.reply.protocol &&
  state.name === client.name &&
  state.isNoTouch === client.isNoTouch;

/** The part of a client's routing state (client-routing.ts) that its lanes use. */
interface LaneRouting extends RoutingView {
  readonly lanes: Lanes;
  readonly requests: ByteChunks;
  readonly watch: RemoteWatch | undefined;
  readonly state: ConnectionState | undefined;
  unitCount: number;
}

export interface LaneClient extends Client {
  routing: LaneRouting | undefined;
}

/** Takes the outcomes of units. */
export interface UnitListener {
  onSettled(unit: LaneUnit, outcome: ForwardOutcome): void;
  /** The reply bytes[start, end) is borrowed. */
  onReply(unit: LaneUnit, bytes: Buffer, start: number, end: number): void;
}

export class Lane {
  client!: LaneClient;
  slot = 0;
  /** Whether the cluster was plain when the lane began. Only then its units carry a database. */
  isPlain = false;
  /** Units may join the lane in this turn only, since it is sent at its end. */
  turn = CLOSED;
  /** Whether the lane counts in ClientRouting.turnsInFlight. */
  isFirstOfTurn = false;
  /** The number of units that have been sent and not settled. */
  open = 0;
  /** Bytes of the requests of all units that the lane has had. */
  bytes = 0;
  /** Place of the last write that may have run; 0 if there is none. */
  lastWrite = 0;
  /** The refusals by its present owner, its waits after all refusals, and when it was first sent. */
  attempts = 0;
  waitedMs = 0;
  firstSentMs = 0;
  hasScript = false;
  hasWrite = false;
  /** The terms under which the lane was last sent with numbers, and the number of its last write then. */
  terms: ReceiptTerms | undefined = undefined;
  lastWriteNumber = 0;
  /** Whether a write of the lane has an unknown outcome. */
  isInDoubt = false;
  /** The set that owned the slot when the lane was sent. */
  owner: TopologySet | undefined = undefined;
  /** Units that have not run and are to be sent again; undefined if there are none. */
  returned: LaneUnit[] | undefined = undefined;
  /** Whether one of `returned` was refused or lost. Otherwise all were deferred. */
  hasFailed = false;
  /** The newest unit, if the next command may make a run with it. */
  joinable: LaneUnit | undefined = undefined;
  /** The next lane in the same bucket of Lanes. */
  next: Lane | undefined = undefined;
  #waiters: (() => void)[] | undefined = undefined;

  begin(client: LaneClient, slot: number, isPlain: boolean, turn: number): void {
    this.client = client;
    this.slot = slot;
    this.isPlain = isPlain;
    this.turn = turn;
    this.joinable = undefined;
    this.bytes = this.lastWrite = this.attempts = this.waitedMs = 0;
    this.isFirstOfTurn = this.hasScript = this.isInDoubt = this.hasFailed = this.hasWrite = false;
  }

  /** Removes and returns the units that are to be sent again. */
  takeReturned(): LaneUnit[] {
    const units = this.returned ?? [];
    this.returned = undefined;
    return units;
  }

  addReturned(unit: LaneUnit): void {
    this.returned ??= [];
    this.returned.push(unit);
  }

  /** Resolves when all units of the lane have been answered. */
  ended(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters ??= [];
      this.#waiters.push(resolve);
    });
  }

  end(): void {
    const waiters = this.#waiters;
    this.client = undefined!;
    if (waiters === undefined) return;
    this.#waiters = undefined;
    for (const resolve of waiters) resolve();
  }
}

/** A unit has a plan, or it is a command or a run of them whose replies go into `hole`. Few have a plan. */
export class LaneUnit implements ForwardUnit {
  lane!: Lane;
  state!: ConnectionState;
  client = 0;
  /** Place among all units of the client, from 1 on. */
  place = 0;
  plan: ForwardPlan | undefined = undefined;
  hole: Piece | undefined = undefined;
  isWrite = false;
  hasScript = false;
  lostOwners: LostOwners | undefined = undefined;
  bytes = NO_BYTES;
  start: number | undefined = undefined;
  end: number | undefined = undefined;
  /** The set that the unit was last sent to, and when. */
  set: TopologySet | undefined = undefined;
  sentMs = 0;
  address: string | undefined = undefined;
  isSettled = true;
  /** 0 unless the writer can be asked for the outcome. */
  number = 0;
  /** Whether it is a write that has got no reply, and waits among the lane's returned units for the writer's answer. */
  isInDoubt = false;
  actsBeyondUnit = false;
  /** The number of commands that have joined the first one, where each begins, and a bit for each command that writes. */
  joinedCount = 0;
  #joinedStarts: number[] | undefined = undefined;
  #writeBits = 0;
  readonly #listener: UnitListener;

  constructor(listener: UnitListener) {
    this.#listener = listener;
  }

  beginPlan(lane: Lane, plan: ForwardPlan): void {
    this.#begin(lane, plan.watch);
    this.client = plan.ticket ?? this.client;
    this.plan = plan;
    this.isWrite = plan.isWrite;
    this.hasScript = plan.hasScript === true;
    this.actsBeyondUnit = plan.actsBeyondUnit === true;
    this.lostOwners = plan.lostOwners;
    this.bytes = plan.bytes;
    this.start = this.end = undefined;
  }

  /** Takes the client's current request, and keeps the place of its reply. REQUIRES: no large arguments. */
  beginCommand(lane: Lane, spec: CommandSpec, lostOwners: LostOwners | undefined): void {
    const { request, reply, routing } = lane.client;
    const { requests } = routing!;
    this.#begin(lane, undefined);
    this.hole = reply.openHole();
    this.isWrite = spec.mayWrite;
    this.#writeBits = spec.mayWrite ? 1 : 0;
    this.hasScript = spec.isScript;
    this.actsBeyondUnit = spec.actsBeyondUnit;
    this.lostOwners = lostOwners;
    if (requests.chunk.length === 0) requests.expect(request.bytes.length);
    this.start = requests.take(encodedBytesMax(request));
    this.end = moveRequest(request, requests.chunk, this.start);
    this.bytes = requests.list;
    requests.trim(this.end);
  }

  /** Adds the client's current request, if it follows this unit's in order, replies and memory. Returns its bytes, or 0. */
  join(isWrite: boolean): number {
    const { request, reply, routing, outbox } = this.lane.client;
    const { requests, unitCount, state } = routing!;
    const bytesMax = encodedBytesMax(request);
    const count = this.joinedCount + 1;
    const start = this.end!;
    if (this.state !== state) return 0;
    if (this.place + this.joinedCount !== unitCount || !reply.endsWith(this.hole!)) return 0;
    if (count === RUN_REQUESTS_MAX || start + bytesMax - this.start! > RUN_BYTES_MAX) return 0;
    if (start + bytesMax > requests.chunk.length) return 0;
    this.end = writeRequest(request, requests.chunk, requests.take(bytesMax));
    requests.trim(this.end);
    this.#joinedStarts ??= [];
    this.#joinedStarts[this.joinedCount++] = start;
    if (isWrite) this.#writeBits |= 1 << count;
    this.isWrite ||= isWrite;
    routing!.unitCount++;
    outbox.joinedCount++;
    return this.end - start;
  }

  /** The place of the last command that writes. REQUIRES: there is one, and no plan. */
  get lastWritePlace(): number {
    return this.place + 31 - Math.clz32(this.#writeBits);
  }

  /** Gives its commands the numbers from `first` on. Returns the next one. */
  takeNumbers(first: number, terms: ReceiptTerms): number {
    const { lane, joinedCount } = this;
    this.number = first;
    lane.terms = terms;
    if (this.isWrite)
      lane.lastWriteNumber = joinedCount === 0 ? first : first + this.lastWritePlace - this.place;
    return first + joinedCount + 1;
  }

  split(): LaneUnit[] {
    const { lane, joinedCount } = this;
    const bounds = [this.start, ...this.#joinedStarts!.slice(0, joinedCount), this.end];
    this.#noteSettled();
    lane.open += joinedCount;
    lane.client.outbox.joinedCount -= joinedCount;
    return lane.client.reply.divideHole(this.hole!, joinedCount).map((hole, at) => {
      const unit = new LaneUnit(this.#listener);
      unit.lane = lane;
      unit.state = this.state;
      unit.client = this.client;
      unit.place = this.place + at;
      unit.number = this.number === 0 ? 0 : this.number + at;
      unit.hole = hole;
      unit.#writeBits = (this.#writeBits >>> at) & 1;
      unit.isWrite = unit.#writeBits === 1;
      unit.bytes = this.bytes;
      unit.start = bounds[at];
      unit.end = bounds[at + 1];
      unit.set = this.set;
      unit.sentMs = this.sentMs;
      unit.isSettled = false;
      return unit;
    });
  }

  #begin(lane: Lane, ownWatch: RemoteWatch | undefined): void {
    const routing = lane.client.routing!;
    const watch = ownWatch ?? routing.watch;
    this.lane = lane;
    this.state = routing.state!;
    this.client = watch?.slot === lane.slot ? watch.number : lane.client.id;
    this.place = ++routing.unitCount;
  }

  /** Called before the unit is sent again. `brought`: see ForwardPlan.again. */
  renewPlan(brought: Set<string>): void {
    if (this.plan?.again === undefined) return;
    this.plan = this.plan.again(brought);
    this.bytes = this.plan.bytes;
  }

  /** Lets go of what the pool must not keep. REQUIRES: no plan. */
  clear(): void {
    this.joinedCount = 0;
    this.hole = undefined;
    this.state = undefined!;
    this.bytes = NO_BYTES;
  }

  get epoch(): number {
    return this.number === 0 ? (this.set?.epoch ?? 0) : this.lane.terms!.epoch;
  }

  get sender(): number {
    return this.lane.terms?.sender ?? 0;
  }

  get lastWriteNumber(): number {
    return this.lane.lastWriteNumber;
  }

  get slot(): number {
    return this.lane.slot;
  }

  get protocol(): 2 | 3 {
    return this.state.protocol;
  }

  get user(): UnitUser | undefined {
    return this.plan?.isChecked === true ? undefined : this.state.unitUser;
  }

  get clientName(): string {
    return this.state.name;
  }

  /** A node that takes the client's address has a version that knows the flag. */
  get isNoTouch(): boolean {
    return this.state.isNoTouch && this.address !== undefined;
  }

  /** A node that announces a TLS port has a version that knows the flag. */
  get isOnTls(): boolean {
    return this.lane.client.isOnTls && this.set?.writer?.tlsPort !== undefined;
  }

  get database(): number | undefined {
    return this.lane.isPlain ? this.state.database : undefined;
  }

  get kind(): ForwardUnit["kind"] {
    return this.plan?.kind ?? (this.joinedCount === 0 ? "command" : "run");
  }

  get isWatched(): boolean {
    return this.plan?.kind === "transaction" && this.plan.watch !== undefined;
  }

  get watch(): RemoteWatch | undefined {
    return this.plan?.watch;
  }

  get hasClientLeft(): boolean {
    return this.lane.client.hasLeft;
  }

  get mayDefer(): boolean {
    return this.plan?.whenRefused === undefined;
  }

  get requests(): number {
    return this.plan?.requests ?? 1 + this.joinedCount;
  }

  settle(outcome: ForwardOutcome): void {
    if (this.joinedCount > 0) {
      for (const unit of this.split()) unit.settle(outcome);
      return;
    }
    this.#noteSettled();
    this.#listener.onSettled(this, outcome);
  }

  answer(bytes: Buffer, start: number, end: number): void {
    this.#noteSettled();
    this.#listener.onReply(this, bytes, start, end);
  }

  answerLong(bytes: Buffer, holder: MemoryHolder): void {
    const { client } = this.lane;
    this.settle({ kind: "reply", bytes });
    client.adoptArrival(holder);
  }

  #noteSettled(): void {
    assert(!this.isSettled, "a unit is settled once each time it is sent");
    this.isSettled = true;
  }
}

const BUCKET_MASK = 63;

/** Lanes by slot. A Map would be rebuilt all the time, since most lanes last for one command (bench forward). */
export class Lanes {
  size = 0;
  /** A plain cluster needs only the first. */
  readonly #buckets: (Lane | undefined)[] = [];

  get(slot: number): Lane | undefined {
    if (this.size === 0) return undefined;
    let lane = this.#buckets[slot & BUCKET_MASK];
    while (lane !== undefined && lane.slot !== slot) lane = lane.next;
    return lane;
  }

  add(lane: Lane): void {
    while (this.#buckets.length <= (lane.slot & BUCKET_MASK)) this.#buckets.push(undefined);
    lane.next = this.#buckets[lane.slot & BUCKET_MASK];
    this.#buckets[lane.slot & BUCKET_MASK] = lane;
    this.size++;
  }

  /** REQUIRES: the table has the lane. */
  delete(lane: Lane): void {
    let before = this.#buckets[lane.slot & BUCKET_MASK]!;
    this.size--;
    if (before === lane) {
      this.#buckets[lane.slot & BUCKET_MASK] = lane.next;
      return;
    }
    while (before.next !== lane) before = before.next!;
    before.next = lane.next;
  }

  *values(): Generator<Lane> {
    for (const first of this.#buckets)
      for (let lane = first; lane !== undefined; lane = lane.next) yield lane;
  }
}
