/**
 * The users document as one node holds it, and the node's lease on it (user-lease.ts).
 *
 *     watch, another topology ──► fresh read ──► take ──► lease ──► write the own entry if its witnesses are others now
 *     every TICK_MS ──► ask the witnesses ──► take, if one has a newer document ──► lease
 *                        └─ too few answer: fresh read
 *
 * Many nodes may have to write their entries at once, and each write wakes all of them. So in a large cluster a node waits before
 * it reads for that reason. No lease depends on the wait, and a change of users arrives by the links.
 *
 * A cluster without the document has no leases, messages or timers. A process holds nothing from before its start.
 *
 * A gateway never reads the document here, and writes no entry. It borrows its lease from nodes, also while there is no document
 * (lent-leases.ts). A loan ends with its link, since a node that restarts has forgotten it.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { StoredLines } from "../../store/directory/users-file.ts";
import { type Coordinator, DOCUMENT_BYTES_MAX } from "../coordination/coordinator.ts";
import {
  DocumentError,
  type UserHolder,
  type UsersDocument,
  usersDocument,
} from "../coordination/documents.ts";
import { USERS_PATH } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { LentLeases } from "./lent-leases.ts";
import { chooseWitnesses, LEASE_MS, leaseEndOf } from "./user-lease.ts";
import type { UserMessage, UserPort } from "./user-links.ts";

const TICK_MS = 500;
/** The coordinator is asked when less than this is left of the lease. */
const SHORT_LEASE_MS = LEASE_MS - 2.5 * TICK_MS;
/** A cluster of up to so many nodes reads each change at once. */
const UNPACED_NODES_MAX = 16;
/** A larger one spreads the reads over this time for each node: a few times what a read and a write take. */
const PACE_MS = 10;
/** A gateway asks so many nodes at every second tick, and the others once for each link. */
const LENDERS_MAX = 4;
const NEVER = Number.POSITIVE_INFINITY;
const UNLINKED =
  "this gateway reaches no node that can confirm its users: it serves no client until it does";
const LAPSED =
  "this node reaches neither the coordinator nor enough other nodes, so its users may have changed: it serves no client until it does";

export interface HeldUsersOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly port: UserPort;
  /** Resolves when this process is known to be the node (node/registration.ts). */
  readonly admitted: Promise<void>;
  readonly isGateway?: boolean;
  /** Puts the users into effect. Throws CommandError if their rules are not understood. */
  install(lines: StoredLines, usersVersion: number): void;
}

/** Returns the document's next version with other holders. */
export function withHolders(document: UsersDocument, holders: UserHolder[]): UsersDocument {
  return { ...document, version: document.version + 1, holders };
}

export function fitsCoordinator(document: UsersDocument): boolean {
  return Buffer.byteLength(JSON.stringify(document)) <= DOCUMENT_BYTES_MAX;
}

export class HeldUsers {
  readonly #options: HeldUsersOptions;
  #document: UsersDocument | undefined = undefined;
  #data: Uint8Array | undefined = undefined;
  #leaseEndMs = NEVER;
  /** Witnesses that this node has written with an unknown outcome. A lease needs a majority of these, too. */
  #proposed: string[] | undefined = undefined;
  /** By node: when the last question was sent that it has answered, and the newest version that it has reported. */
  readonly #askedMs = new Map<string, number>();
  readonly #versions = new Map<string, number>();
  readonly #loans: LentLeases;
  /** The nodes that were told an older version than this node has, because of its gateways. */
  readonly #misinformed = new Set<string>();
  /** At a gateway: the end of each node's loan. */
  readonly #borrowedMs = new Map<string, number>();
  #tickCount = 0;
  #news: PromiseWithResolvers<void> | undefined = undefined;
  #ticker: Timer | undefined = undefined;
  #retry: Timer | undefined = undefined;
  #pause: Timer | undefined = undefined;
  #unsubscribe: (() => void) | undefined = undefined;
  #isAdmitted = false;
  #isReading = false;
  #isChanged = false;
  #lapseSeenMs: number | undefined = undefined;
  #tickMs = NEVER;
  #stalledMs = 0;
  #hasWarned = false;
  #isStopped = false;
  #complaint = "";

  constructor(options: HeldUsersOptions) {
    this.#options = options;
    this.#loans = new LentLeases(options.clock);
    if (options.isGateway) this.#leaseEndMs = Number.NEGATIVE_INFINITY;
  }

  /** REQUIRES: take() has had the result of a fresh read, if there is a document. */
  start(): void {
    const { port, topology, admitted, clock, isGateway } = this.#options;
    port.start(
      (from, message) => this.#receive(from, message),
      (nodeId) => this.#onLinkLost(nodeId),
    );
    this.#unsubscribe = topology.onChange(() => this.#onTopology());
    if (isGateway) {
      this.#ticker = clock.every(TICK_MS, () => this.#tick());
      return;
    }
    void admitted.then(() => {
      this.#isAdmitted = true;
      this.#read();
    });
  }

  /** The lease ends, and no more is read or answered. */
  stop(): void {
    this.#isStopped = true;
    if (this.#document !== undefined) this.#leaseEndMs = Number.NEGATIVE_INFINITY;
    this.#ticker?.cancel();
    this.#retry?.cancel();
    this.#pause?.cancel();
    this.#unsubscribe?.();
    this.#announce();
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get hasDocument(): boolean {
    return this.#document !== undefined;
  }

  /** The version of the users that are in effect; 0 without a document. */
  get usersVersion(): number {
    return this.#document?.usersVersion ?? 0;
  }

  /** Whether no complete change is missing here. Hot. */
  get isCurrent(): boolean {
    return this.#leaseEndMs === NEVER || this.#options.clock.monotonicMs() < this.#leaseEndMs;
  }

  /** When this process has first seen that its lease is over; infinite while it has one. */
  get lapsedAtMs(): number {
    if (this.isCurrent) return NEVER;
    this.#lapseSeenMs ??= this.#options.clock.monotonicMs();
    return this.#lapseSeenMs;
  }

  /** The time since lapsedAtMs in which long turns have delayed the ticks. */
  get stalledMs(): number {
    if (this.isCurrent) return 0;
    const sinceMs = Math.max(this.#tickMs, this.lapsedAtMs);
    const nowMs = this.#options.clock.monotonicMs();
    const isLate = nowMs - this.#tickMs > 2 * TICK_MS && !this.#isStopped;
    return this.#stalledMs + (isLate ? nowMs - sinceMs : 0);
  }

  /** Resolves when this node or another one may have another version or lease, or within TICK_MS. REQUIRES: a document. */
  changed(): Promise<void> {
    if (this.#isStopped) return new Promise((done) => this.#options.clock.after(TICK_MS, done));
    this.#news ??= Promise.withResolvers();
    return this.#news.promise;
  }

  /** Returns the newest version that the node is known to have. */
  versionAt(nodeId: string): number {
    if (nodeId === this.#options.nodeId) return this.#confirmedVersion;
    return this.#versions.get(nodeId) ?? 0;
  }

  /** Sends the document to nodes, which answer with their versions. */
  offer(nodeIds: readonly string[]): void {
    for (const nodeId of nodeIds) this.#ask(nodeId, this.#data);
  }

  /** Puts a document into effect, unless this node has a newer one. Throws DocumentError or CommandError. `data` is borrowed. */
  take(data: Uint8Array): UsersDocument {
    const document = usersDocument.parse(USERS_PATH, data);
    const before = this.#document;
    if (this.#isStopped || (before !== undefined && before.version >= document.version))
      return document;
    if (before?.usersVersion !== document.usersVersion)
      this.#options.install(new Map(document.users), document.usersVersion);
    this.#document = document;
    this.#data = Uint8Array.from(data);
    if (this.#leaseEndMs === NEVER) this.#leaseEndMs = Number.NEGATIVE_INFINITY;
    this.#renewByWitnesses();
    if (before?.usersVersion !== document.usersVersion) {
      this.#loans.onChange(before?.version ?? 0);
      this.offer([...this.#loans.linked]);
    }
    if (before === undefined)
      this.#ticker ??= this.#options.clock.every(TICK_MS, () => this.#tick());
    this.#announce();
    return document;
  }

  /** As take(), but logs the error and returns undefined. This node then confirms no change, so none counts on it. */
  #tryToTake(data: Uint8Array): UsersDocument | undefined {
    try {
      return this.take(data);
    } catch (error) {
      if (!(error instanceof DocumentError || error instanceof CommandError)) throw error;
      this.#complain(`the cluster's users are not understood: ${error.message}`);
      return undefined;
    }
  }

  #complain(text: string): void {
    if (text !== this.#complaint) this.#options.logger.error({ path: USERS_PATH }, text);
    this.#complaint = text;
  }

  #announce(): void {
    this.#news?.resolve();
    this.#news = undefined;
  }

  /** The version that this node and the gateways with its loans have. */
  get #confirmedVersion(): number {
    return this.#loans.confirmable(this.#document?.version ?? 0);
  }

  /** This node's entry; undefined while nothing may renew its lease. */
  get #entry(): UserHolder | undefined {
    const entry = this.#document?.holders.find(({ nodeId }) => nodeId === this.#options.nodeId);
    const isValid = this.#isAdmitted && !this.#isStopped && entry?.dismissedAt === undefined;
    return isValid ? entry : undefined;
  }

  #renew(endMs: number): void {
    const mayRenew = this.#options.isGateway ? !this.#isStopped : this.#entry !== undefined;
    if (!mayRenew || endMs <= this.#leaseEndMs) return;
    this.#leaseEndMs = endMs;
    if (this.isCurrent) {
      this.#lapseSeenMs = undefined;
      this.#stalledMs = 0;
    }
    this.#announce();
  }

  #renewByWitnesses(): void {
    const witnesses = this.#entry?.witnesses;
    if (witnesses === undefined) return;
    const lists = [witnesses, this.#proposed ?? []];
    this.#renew(Math.min(...lists.map((list) => leaseEndOf(list, this.#askedMs))));
  }

  #tick(): void {
    const { clock, logger, topology, nodeId } = this.#options;
    this.#stalledMs = this.stalledMs;
    this.#tickMs = clock.monotonicMs();
    this.#loans.expire();
    this.offer(this.#loans.laggards);
    this.#correctVersions();
    const witnesses = [
      ...(this.#entry?.witnesses ?? this.#dueLenders()),
      ...(this.#proposed ?? []),
    ];
    // Any node may bring the change for which this one is fenced.
    const others = this.isCurrent ? [] : topology.value.othersThan(nodeId).map(({ id }) => id);
    for (const id of new Set([...witnesses, ...others])) this.#ask(id, undefined);
    if (this.#leaseEndMs - clock.monotonicMs() < SHORT_LEASE_MS) this.#read();
    // A long command outlasts the lease, too, and the next answers renew it.
    const patienceMs = this.#options.isGateway ? LEASE_MS : TICK_MS;
    const isLasting = this.#tickMs - this.lapsedAtMs - this.#stalledMs >= patienceMs;
    if (this.#hasWarned ? this.isCurrent : isLasting) {
      this.#hasWarned = !this.#hasWarned;
      if (this.#hasWarned) logger.warn({}, this.#options.isGateway ? UNLINKED : LAPSED);
      else logger.info({}, "the users are confirmed: this node serves clients again");
    }
    this.#announce();
  }

  #ask(nodeId: string, document: Uint8Array | undefined): void {
    const { port, clock } = this.#options;
    const askedMs = clock.monotonicMs();
    port.send(nodeId, { ...this.#standing, isAnswer: false, askedMs, document });
  }

  get #standing(): Pick<UserMessage, "version" | "isGateway"> {
    return { version: this.#confirmedVersion, ...(this.#options.isGateway && { isGateway: true }) };
  }

  /** Returns the nodes that a gateway asks at this tick. */
  #dueLenders(): string[] {
    const { topology, nodeId, port, isGateway } = this.#options;
    if (!isGateway || this.#tickCount++ % 2 !== 0) return [];
    // A node without a session at the coordinator is shown as failed, and may still serve.
    const { nodes, spares } = topology.value;
    const linked = [...nodes, ...spares].map(({ id }) => id).filter((id) => port.isLinked(id));
    const ring = [...linked.filter((id) => id > nodeId), ...linked.filter((id) => id < nodeId)];
    return ring.filter((id, at) => at < LENDERS_MAX || !this.#borrowedMs.has(id));
  }

  #borrow(from: string, { askedMs, loan }: UserMessage): void {
    if (loan === undefined || loan.usersVersion > this.usersVersion) return;
    this.#borrowedMs.set(from, askedMs + loan.ms);
    this.#renew(askedMs + loan.ms);
  }

  #onLinkLost(nodeId: string): void {
    this.#loans.linked.delete(nodeId);
    if (this.#borrowedMs.delete(nodeId) && !this.#isStopped)
      this.#leaseEndMs = Math.max(...this.#borrowedMs.values());
  }

  /** Returns undefined while this node has no lease. */
  #lend(gatewayId: string): UserMessage["loan"] {
    this.#loans.linked.add(gatewayId);
    const ms = Math.min(LEASE_MS, this.#leaseEndMs - this.#options.clock.monotonicMs());
    if (ms <= 0) return undefined;
    this.#loans.lend(gatewayId);
    return { ms, usersVersion: this.usersVersion };
  }

  /** Tells the nodes that wait for this one, once its gateways have the change. */
  #correctVersions(): void {
    if (this.#loans.laggards.length > 0) return;
    for (const nodeId of this.#misinformed) this.#ask(nodeId, undefined);
    this.#misinformed.clear();
  }

  #noteVersion(from: string, { version, isGateway }: UserMessage): void {
    if (isGateway) {
      if (version < this.usersVersion || this.#loans.laggards.length === 0) return;
      this.#loans.onConfirmed(from);
      this.#correctVersions();
    } else if (version > this.versionAt(from)) this.#versions.set(from, version);
    else return;
    this.#announce();
  }

  #receive(from: string, message: UserMessage): UserMessage | undefined {
    if (this.#isStopped) return undefined;
    const { isAnswer, askedMs, document } = message;
    if (document !== undefined) this.#tryToTake(document);
    this.#noteVersion(from, message);
    const version = this.#document?.version ?? 0;
    if (!isAnswer) {
      const newer = version > message.version ? this.#data : undefined;
      const loan = message.isGateway ? this.#lend(from) : undefined;
      if (this.#confirmedVersion < version) this.#misinformed.add(from);
      return { ...this.#standing, isAnswer: true, askedMs, document: newer, ...(loan && { loan }) };
    }
    if (message.isGateway) return undefined;
    this.#borrow(from, message);
    if (message.version <= version) {
      this.#askedMs.set(from, askedMs);
      this.#renewByWitnesses();
    }
    return undefined;
  }

  #onTopology(): void {
    if (this.#document === undefined) return;
    const { nodes, spares } = this.#options.topology.value;
    const known = new Set([...nodes, ...spares].map(({ id }) => id));
    for (const nodeId of this.#versions.keys()) if (!known.has(nodeId)) this.#forget(nodeId);
    if (this.#newWitnesses() !== undefined) this.#readSoon();
  }

  #forget(nodeId: string): void {
    this.#versions.delete(nodeId);
    this.#askedMs.delete(nodeId);
  }

  /** Returns the witnesses that this node has to write; undefined if its entry is right, or if it knows no nodes yet. */
  #newWitnesses(): string[] | undefined {
    const { topology, nodeId } = this.#options;
    if (topology.value.version === 0) return undefined;
    const witnesses = chooseWitnesses(topology.value, nodeId);
    return this.#entry?.witnesses.join() === witnesses.join() ? undefined : witnesses;
  }

  readonly #readSoon = (): void => {
    const { clock, nodeId } = this.#options;
    const { holders = [], version = 0 } = this.#document ?? {};
    if (holders.length <= UNPACED_NODES_MAX || this.#isStopped) {
      this.#read();
      return;
    }
    const share = 0.5 + Bun.hash.crc32(`${nodeId} ${version}`) / 2 ** 32;
    this.#pause ??= clock.after(share * holders.length * PACE_MS, () => {
      this.#pause = undefined;
      this.#read();
    });
  };

  readonly #read = (): void => {
    if (this.#isReading) this.#isChanged = true;
    else if (this.#isAdmitted && !this.#isStopped) void this.#readAll();
  };

  async #readAll(): Promise<void> {
    this.#isReading = true;
    this.#retry?.cancel();
    let isDone: boolean;
    do {
      this.#isChanged = false;
      isDone = await this.#readOnce();
    } while (this.#isChanged && isDone && !this.#isStopped);
    this.#isReading = false;
    if (!isDone && !this.#isStopped) this.#retry = this.#options.clock.after(TICK_MS, this.#read);
  }

  /** Returns false if the coordinator cannot be reached. */
  async #readOnce(): Promise<boolean> {
    const { coordinator, clock } = this.#options;
    const askedMs = clock.monotonicMs();
    const read = await coordinator.read(USERS_PATH, { fresh: true, onChange: this.#readSoon });
    if (read.kind === "unavailable") return false;
    if (read.kind === "missing") return true;
    const document = this.#tryToTake(read.data);
    if (document === undefined || this.#isStopped) return true;
    this.#proposed = undefined;
    this.#renew(askedMs + LEASE_MS);
    this.#renewByWitnesses();
    // Another node has brought a newer document meanwhile, so the watch fires.
    if (document.version !== this.#document!.version) return true;
    const witnesses = this.#newWitnesses();
    return witnesses === undefined || (await this.#enter(witnesses, read.version));
  }

  /** Writes this node's entry. Returns false if the coordinator cannot be reached. */
  async #enter(witnesses: string[], storedVersion: number): Promise<boolean> {
    const { coordinator, clock, nodeId } = this.#options;
    const others = this.#document!.holders.filter((each) => each.nodeId !== nodeId);
    const next = withHolders(this.#document!, [...others, { nodeId, witnesses }]);
    if (!fitsCoordinator(next)) {
      this.#complain("the users document has no room for this node: delete some users");
      return true;
    }
    this.#proposed = witnesses;
    this.#leaseEndMs = Math.min(this.#leaseEndMs, clock.monotonicMs() + LEASE_MS);
    const { kind } = await coordinator.write(USERS_PATH, usersDocument.encode(next), storedVersion);
    if (kind === "conflict") this.#readSoon();
    else this.#isChanged = true;
    return kind === "ok" || kind === "conflict";
  }
}
