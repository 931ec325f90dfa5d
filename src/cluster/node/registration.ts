/**
 * A node's own documents: its address (durable) and its presence (ephemeral).
 *
 *     connected, a new session ──► write /nodes/<id> if it differs ──► create /presence/<id>, and write /nodes/<id> again
 *               ▲                                                               │ exists already: another session made it,
 *               └──────────────── the session is over ◄─────────────────────────┘ and it ends soon; then try again
 *
 * The presence shows other nodes which nodes they can use to form sets, and whose data is in the directory. It shows that
 * before the directory has any data. No authority depends on it.
 *
 * A directory may have been copied, and both copies be started. So a node is admitted, and takes part in anything, only
 * after it has written its own document. Only a process with the same boot id and address as the last one need not wait for
 * that one's session. The address alone proves nothing: a clone has the original's configuration.
 *
 * Any other process waits until the old session has ended. That session's timeout may be longer than its
 * own, so each node announces its timeout beside its presence. If the presence stays longer, its process is alive, and this
 * process runs from a copy. It then ends now, before a restart of the other one leaves a gap. A process that finds that
 * another one has become this node since it was admitted ends at once, unless it still works in its set. While a process
 * waits, the other one leaves if it has the worse log (rivalry.ts).
 *
 * To forget a node, its document is removed in the version that was read before its presence was looked for (forget-
 * node.ts). So the presence is created together with a write of the document. Either the document was removed, and is
 * created again, or the removal fails.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { NodePlace } from "../../base/placement/failure-domains.ts";
import { DEFAULT_PRIORITY } from "../../base/placement/replica-priority.ts";
import { isSameBoot } from "../../base/process/host.ts";
import type { Coordinator, Operation, Subscription } from "../coordination/coordinator.ts";
import {
  DocumentError,
  type NodeDocument,
  nodeDocument,
  presenceDocument,
  sentinelDocument,
  sessionDocument,
} from "../coordination/documents.ts";
import {
  NODES_PATH,
  nodePath,
  PRESENCE_PATH,
  presencePath,
  sentinelPath,
  sessionPath,
} from "../coordination/paths.ts";
import { placeChanges, UNNAMED_PLACE } from "../coordination/places.ts";
import { priorityChanges } from "../coordination/priorities.ts";
import { type CopyStanding, mayBeBeaten, Rivalry } from "./rivalry.ts";

const RETRY_MS = 500;
/** The number of no session. */
const ENDED = -1;
/** A presence may be a leftover for this many timeouts: an ensemble ends a session up to half a timeout late. */
export const LEFTOVER_TIMEOUTS = 2;
/** The timeout of a session whose node does not announce it: the longest that an ensemble grants by default. */
const UNTOLD_TIMEOUT_MS = 40_000;
const ELSEWHERE =
  "this node is there already, on another machine or at another address, or was a moment ago: this process takes no part until the session of that one has ended, and ends if it does not. If this is a copy of its directory, stop it: it lacks what the node has acknowledged since";
const BEATEN =
  "another process waits to run as this node, and this one has not caught up with that one's log: it leaves";

export interface RegistrationOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly node: NodeDocument;
  /** The names of the node's zone and machine. Either may be empty. */
  readonly place?: NodePlace | undefined;
  /** Announced with the presence; undefined if the node has none. */
  readonly sentinelPort?: number | undefined;
  /** Returns the priority to announce; by default DEFAULT_PRIORITY. Call announce() when it changes. */
  priority?(): number;
  /** The set whose data the directory has when the process starts; empty if there is none. */
  readonly setId: string;
  /** Returns how this process's log stands; undefined while the node has no set. */
  standing?(): CopyStanding | undefined;
  /** Returns 32 new hexadecimal digits. */
  newNonce(): string;
  /** Another process runs as this node, from another copy of the directory, so this one must end. Called at most once. */
  onRival(): void;
}

export class Registration {
  readonly #options: RegistrationOptions;
  readonly #subscription: Subscription;
  #retry: Timer | undefined = undefined;
  #isRunning = false;
  /** The number of the session that made the presence. */
  #presentIn = 0;
  /** The nonce in the presence of the newest session. It shows whether a create with an unknown outcome has succeeded. */
  #nonce = "";
  #nonceOf = 0;
  #isStopped = false;
  #setId: string;
  /** The set that the presence announces. */
  #toldSetId = "";
  #toldPriority = DEFAULT_PRIORITY;
  readonly #onTold: (() => void)[] = [];
  readonly #admission = Promise.withResolvers<void>();
  #isAdmitted = false;
  #hasComplained = false;
  readonly #rivalry: Rivalry;
  #rivalLook: Timer | undefined = undefined;
  /** The document that this process has replaced, if that was of another boot or address. */
  #replaced: Uint8Array | undefined = undefined;
  /**
   * Start of the present connection to the ensemble. After an outage, the ensemble gives all sessions their full time
   * again.
   */
  #connectedMs: number;

  constructor(options: RegistrationOptions) {
    this.#options = options;
    this.#setId = options.setId;
    this.#rivalry = new Rivalry(options.coordinator, options.node.id);
    this.#connectedMs = options.clock.monotonicMs();
    this.#subscription = options.coordinator.onSession((event) => {
      if (event.state !== "connected") return;
      // A session is also new if the cluster's documents were deleted and made again while it lasted.
      if (event.isNew && this.#presentIn !== 0) this.#presentIn = ENDED;
      this.#connectedMs = options.clock.monotonicMs();
      this.#run();
    });
    this.#run();
  }

  /** True if both documents exist, as far as this node knows. */
  get isRegistered(): boolean {
    const { state, number } = this.#options.coordinator.session;
    return this.#presentIn === number && (state === "connected" || state === "suspended");
  }

  /** True once this process has been admitted as the node. */
  get isAdmitted(): boolean {
    return this.#isAdmitted;
  }

  /** True if the node's last process had another boot id or address. REQUIRES: it is admitted. */
  get hasMoved(): boolean {
    return this.#replaced !== undefined;
  }

  get admitted(): Promise<void> {
    return this.#admission.promise;
  }

  /**
   * Announces that the directory will have data of this set. Resolves when the node is admitted and the presence shows the
   * set. The node never changes to another set after that.
   */
  enter(setId: string): Promise<void> {
    if (this.#setId === setId) return this.admitted;
    this.#setId = setId;
    return new Promise((resolve) => {
      this.#onTold.push(resolve);
      this.#run();
    });
  }

  /** Announces the priority, if it has changed. */
  announce(): void {
    this.#run();
  }

  stop(): void {
    this.#isStopped = true;
    this.#subscription.cancel();
    this.#rivalLook?.cancel();
    this.#retry?.cancel();
  }

  #run(): void {
    const { state } = this.#options.coordinator.session;
    const isTold = this.#toldSetId === this.#setId && this.#toldPriority === this.#priority;
    const isDone = this.isRegistered && isTold;
    if (this.#isRunning || this.#isStopped || state !== "connected" || isDone) return;
    this.#isRunning = true;
    this.#retry?.cancel();
    void this.#register().then((isDone) => {
      this.#isRunning = false;
      if (this.#isStopped) return;
      // Runs again even after success, since a new session may have begun meanwhile.
      if (isDone) this.#run();
      else this.#retry = this.#options.clock.after(RETRY_MS, () => this.#run());
    });
  }

  get #priority(): number {
    return this.#options.priority?.() ?? DEFAULT_PRIORITY;
  }

  async #register(): Promise<boolean> {
    const { coordinator, node, newNonce } = this.#options;
    const { number } = coordinator.session;
    const version = await this.#describe();
    if (version === undefined) return false;
    if (!this.#isAdmitted) this.#lookForRivalLater(coordinator.session.timeoutMs);
    this.#isAdmitted = true;
    this.#admission.resolve();
    if (this.#nonceOf !== number) {
      this.#nonceOf = number;
      this.#nonce = newNonce();
    }
    const setId = this.#setId;
    const priority = this.#priority;
    // A change with an unknown outcome may have been made. Then the next round must run, whatever the priority is by then.
    this.#toldPriority = Number.NaN;
    const presence = { format: 1, nodeId: node.id, incarnation: node.incarnation, setId } as const;
    const data = presenceDocument.encode({ ...presence, sessionNonce: this.#nonce });
    const path = presencePath(node.id);
    const outcome = await coordinator.multi([
      { kind: "write", path: nodePath(node.id), data: nodeDocument.encode(node), version },
      { kind: "create", path, data, lifetime: "ephemeral" },
      {
        kind: "create" as const,
        path: sessionPath(node.id),
        lifetime: "ephemeral" as const,
        data: sessionDocument.encode({ format: 1, timeoutMs: coordinator.session.timeoutMs }),
      },
      ...this.#sentinelCreation(),
      ...priorityChanges([], node.id, priority),
    ]);
    const isTold =
      outcome.kind === "ok" ||
      ((await this.#rewrite(path, data)) && (await this.#replacePriority(priority)));
    if (!isTold) return false;
    this.#toldPriority = priority;
    this.#presentIn = number;
    this.#toldSetId = setId;
    if (setId === this.#setId) for (const resolve of this.#onTold.splice(0)) resolve();
    return true;
  }

  #sentinelCreation(): Operation[] {
    const { node, sentinelPort: port } = this.#options;
    if (port === undefined) return [];
    const data = sentinelDocument.encode({ format: 1, nodeId: node.id, port });
    return [{ kind: "create", path: sentinelPath(node.id), data, lifetime: "ephemeral" }];
  }

  /** Updates the presence if this session made it. The presence of another session is removed when that session ends. */
  async #rewrite(path: string, data: Uint8Array): Promise<boolean> {
    const { coordinator } = this.#options;
    const waitedMs = this.#waitedMs;
    const read = await coordinator.read(path, { fresh: true });
    if (read.kind !== "ok") return false;
    if (Buffer.from(read.data).equals(data)) return true;
    if (this.#nonceIn(path, read.data) !== this.#nonce) {
      await this.#contest(waitedMs);
      return false;
    }
    return (await coordinator.write(path, data, read.version)).kind === "ok";
  }

  /** REQUIRES: this session has made the presence. */
  async #replacePriority(priority: number): Promise<boolean> {
    const { coordinator, node } = this.#options;
    const listed = await coordinator.list(PRESENCE_PATH);
    if (listed.kind !== "ok") return false;
    const changes = priorityChanges(listed.names, node.id, priority);
    return changes.length === 0 || (await coordinator.multi(changes)).kind === "ok";
  }

  #nonceIn(path: string, data: Uint8Array): string | undefined {
    try {
      return presenceDocument.parse(path, data).sessionNonce;
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      return undefined;
    }
  }

  /** Writes the node document if it differs, together with the place: no node is seen without its zone. Returns its version. */
  async #describe(): Promise<number | undefined> {
    const { coordinator, node, place = UNNAMED_PLACE } = this.#options;
    const path = nodePath(node.id);
    const data = nodeDocument.encode(node);
    const [read, listed] = await Promise.all([
      coordinator.read(path, { fresh: true }),
      coordinator.list(NODES_PATH),
    ]);
    if (read.kind === "unavailable" || listed.kind !== "ok") return undefined;
    const changes = placeChanges(listed.names, node.id, place);
    const isSame = read.kind === "ok" && Buffer.from(read.data).equals(data);
    if (isSame && changes.length === 0) return read.version;
    if (read.kind === "ok" && !isSame && !(await this.#mayReplace(path, read.data)))
      return undefined;
    const written = await coordinator.multi([
      read.kind === "missing"
        ? { kind: "create", path, data, lifetime: "durable" }
        : { kind: "write", path, data, version: read.version },
      ...changes,
    ]);
    if (written.kind !== "ok") return undefined;
    if (read.kind === "ok") return read.version + 1;
    // A multi tells no versions, and after a recovery the first one is not 0 (guarded-coordinator.ts).
    const made = await coordinator.read(path);
    return made.kind === "ok" && Buffer.from(made.data).equals(data) ? made.version : undefined;
  }

  /** Returns true if this process may replace the node's document. */
  async #mayReplace(path: string, data: Uint8Array): Promise<boolean> {
    const { coordinator, logger, node } = this.#options;
    try {
      const known = nodeDocument.parse(path, data);
      const { incarnation } = known;
      if (incarnation <= node.incarnation) {
        const hasMoved = isElsewhere(known, node);
        if (!this.#isAdmitted && hasMoved) this.#replaced = data;
        return (this.#presentIn === 0 && !hasMoved) || (await this.#isGone());
      }
      if (!(await this.#isGone())) return false;
      // A process that was beaten puts the former document back before it leaves.
      const again = await coordinator.read(path);
      if (again.kind !== "ok" || !Buffer.from(again.data).equals(data)) return false;
      logger.error(
        { incarnation },
        "an older copy of this node's directory: it does not take part",
      );
      this.#giveWay();
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      logger.error({ error }, "this node's own document is not understood");
    }
    return false;
  }

  /**
   * Returns true if no other process is present as this node. If one is, and its presence is no leftover, this process
   * ends.
   */
  async #isGone(): Promise<boolean> {
    const { coordinator, logger, node } = this.#options;
    const path = presencePath(node.id);
    const waitedMs = this.#waitedMs;
    const read = await coordinator.read(path);
    if (read.kind !== "ok") return read.kind === "missing";
    if (this.#nonceIn(path, read.data) === this.#nonce) return true;
    if (!this.#hasComplained) logger.warn({ path }, ELSEWHERE);
    this.#hasComplained = true;
    if (this.#isAdmitted && this.#standing()?.state !== "working") this.#giveWay();
    else await this.#contest(waitedMs);
    return false;
  }

  readonly #standing = (): CopyStanding | undefined => this.#options.standing?.();

  /** Called while another session has the presence. Shows this log once most leftovers would be gone, and ends this process later. */
  async #contest(waitedMs: number): Promise<void> {
    const standing = this.#standing();
    if (!(await this.#mayBeLeftover(waitedMs))) this.#giveWay();
    else if (standing !== undefined && waitedMs >= this.#options.coordinator.session.timeoutMs)
      await this.#rivalry.show(standing);
  }

  #lookForRivalLater(afterMs: number): void {
    if (!this.#isStopped)
      this.#rivalLook = this.#options.clock.after(afterMs, () => void this.#lookForRival());
  }

  /** Looks for a waiting process with a better log, as long as this one can be beaten. */
  async #lookForRival(): Promise<void> {
    if (!mayBeBeaten(this.#standing())) return;
    if (this.isRegistered && (await this.#rivalry.isBeaten(this.#standing))) await this.#leave();
    else this.#lookForRivalLater(RETRY_MS);
  }

  /** Ends the session before the process, since the other one would not wait until it expires. */
  async #leave(): Promise<void> {
    const { coordinator, logger, node, onRival } = this.#options;
    if (this.#isStopped) return;
    this.stop();
    logger.error({}, BEATEN);
    const path = nodePath(node.id);
    const read = await coordinator.read(path);
    if (read.kind === "ok" && this.#replaced !== undefined)
      await coordinator.write(path, this.#replaced, read.version);
    await coordinator.close();
    onRival();
  }

  /** The time that old sessions have had to end. Read it before the document that may show one. */
  get #waitedMs(): number {
    return this.#options.clock.monotonicMs() - this.#connectedMs;
  }

  /** Returns true if a presence that still existed after `waitedMs` may be a leftover of a process that has ended. */
  async #mayBeLeftover(waitedMs: number): Promise<boolean> {
    const { coordinator, node } = this.#options;
    return waitedMs <= (await leftoverMsOf(coordinator, node.id));
  }

  #giveWay(): void {
    if (this.#isStopped) return;
    this.stop();
    this.#options.onRival();
  }
}

/** Returns how long the node's presence may stay after its process has ended; Infinity if the coordinator cannot be asked. */
export async function leftoverMsOf(coordinator: Coordinator, nodeId: string): Promise<number> {
  const path = sessionPath(nodeId);
  const read = await coordinator.read(path);
  if (read.kind === "unavailable") return Number.POSITIVE_INFINITY;
  let timeoutMs = UNTOLD_TIMEOUT_MS;
  try {
    if (read.kind === "ok") timeoutMs = sessionDocument.parse(path, read.data).timeoutMs;
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
  }
  return LEFTOVER_TIMEOUTS * Math.max(timeoutMs, coordinator.session.timeoutMs);
}

function isElsewhere(known: NodeDocument, node: NodeDocument): boolean {
  const isSameHost = known.host === node.host;
  // Containers may get a new address with each start, but keep their name.
  const isSameName = node.hostname !== "" && known.hostname === node.hostname;
  const isSamePlace = known.peerPort === node.peerPort && (isSameHost || isSameName);
  return !(isSameBoot(known.bootId, node.bootId) && isSamePlace);
}
