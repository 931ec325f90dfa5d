/**
 * Finds out whether long messages pass from this node to each other node of its set. Heartbeats do not tell: a path with a wrong MTU
 * passes them, and loses every full packet.
 *
 *     sender ── long message, on a connection for frames ───────────────► receiver
 *            ── at each look, on the control link: what has arrived? ──►
 *            ◄─ report: the last trial's number, and the bytes so far ──
 *
 * No time limit decides. A message is lost when the receiver has answered at several looks, and has got no bytes in between. So a slow
 * link or a starved machine makes a trial longer, and never makes it fail.
 *
 * A lost message blocks its connection until the transport ends that for silence. So the writer sends its trials on the connections
 * that its replicas have dialled, and small frames continue to pass on its own.
 *
 * A report also has its sender's outcomes and fitness. From these a node learns whether others can do better (step-down-policy.ts).
 */

import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import {
  decodeLong,
  decodeReport,
  encodeReport,
  encodeTrialNumber,
  type Fitness,
  type LinkOutcome,
  type LinkReport,
  LONG_BYTES,
} from "./link-report.ts";
import type { TrialLane, TrialPort, TrialReceiver } from "./trial-port.ts";

export const LOOK_MS = 500;
/** A link that has passed is tried again after this time; any other at once. */
const PERIOD_MS = 30_000;
/** An outcome that is younger is not tried again for another node. */
const FRESH_MS = 1000;
const LOST_AFTER_REPORTS = 6;
const UNANSWERED_AFTER_LOOKS = 10;
/** More than the pings and empty appends between two looks, and than the packet that may still pass. */
const FLOW_BYTES_MIN = 2048;

const LOST =
  "long messages to another node are lost, though short ones pass. Check the MTU of both machines and of the path between them";

export interface LinkResult {
  readonly outcome: LinkOutcome;
  readonly atMs: number;
}

export interface HeardReport extends LinkReport {
  readonly atMs: number;
}

export interface LinkTrialsOptions {
  readonly port: TrialPort;
  readonly clock: Clock;
  readonly logger: Logger;
  random(bytes: number): Uint8Array;
  /** Returns the other nodes of the set that understand trials, and whether each is a member. */
  peers(): ReadonlyMap<string, { readonly isMember: boolean }>;
  isWriter(): boolean;
  fitness(): Fitness;
}

interface Trial {
  readonly number: number;
  readonly ended: PromiseWithResolvers<void>;
  /** Undefined until a connection has taken the message. */
  lane: TrialLane | undefined;
  /** The peer's newest report at the last look. */
  report: HeardReport | undefined;
  idleReports: number;
  silentLooks: number;
}

interface Peer {
  readonly id: string;
  isMember: boolean;
  trial: Trial | undefined;
  result: LinkResult | undefined;
  isDue: boolean;
  /** The number of its last long message. */
  arrived: number;
  report: HeardReport | undefined;
}

/** Returns true if the sender of both reports has received a part of a long message on `lane` between them. */
export function hasFlowed(
  before: LinkReport | undefined,
  after: LinkReport,
  lane: TrialLane,
): boolean {
  const at = lane === "dialled" ? 0 : 1;
  return before !== undefined && after.heardBytes[at] - before.heardBytes[at] >= FLOW_BYTES_MIN;
}

/** Returns the outcome of the link from the report's sender to `nodeId`, on this node's clock. */
export function reportedResult(
  report: HeardReport | undefined,
  nodeId: string,
): LinkResult | undefined {
  const link = report?.links.find(([id]) => id === nodeId);
  return link && { outcome: link[1], atMs: report!.atMs - link[2] };
}

export class LinkTrials implements TrialReceiver {
  readonly #options: LinkTrialsOptions;
  readonly #peers = new Map<string, Peer>();
  /** Random, so that no tunnel compresses it. Made for the first trial. */
  #padding: Uint8Array | undefined = undefined;
  /** Begins at random, since a peer may still have a number of this node's last process. */
  #number: number;
  #isSuspicious = false;

  constructor(options: LinkTrialsOptions) {
    this.#options = options;
    this.#number = Buffer.from(options.random(6)).readUIntLE(0, 6);
    options.port.receiver = this;
  }

  get nodeIds(): string[] {
    return [...this.#peers.keys()];
  }

  /** Undefined before the first trial of that link has ended. */
  resultOf(nodeId: string): LinkResult | undefined {
    return this.#peers.get(nodeId)?.result;
  }

  /** Returns the node's last report. It is another object whenever one has come. */
  reportOf(nodeId: string): HeardReport | undefined {
    return this.#peers.get(nodeId)?.report;
  }

  /** Resolves when each link has an outcome that is newer than the call. */
  async tryAll(): Promise<void> {
    this.#followSet();
    const peers = [...this.#peers.values()];
    await Promise.all(peers.map((peer) => (peer.trial ?? this.#begin(peer)).ended.promise));
  }

  /** Has all nodes of the set try their links at the next look. */
  suspect(): void {
    this.#isSuspicious = true;
  }

  /** Called every LOOK_MS. `wants`: what to ask of all other nodes. */
  look(wants: LinkReport["wants"]): void {
    this.#followSet();
    const nowMs = this.#options.clock.monotonicMs();
    const isSuspicious = this.#isSuspicious;
    this.#isSuspicious = false;
    const wish = isSuspicious ? "trials" : wants;
    for (const peer of this.#peers.values()) {
      const { trial, result } = peer;
      const isAsked = wish !== "nothing" || trial !== undefined;
      const isConnected = isAsked && this.#report(peer, wish === "nothing" ? "report" : wish);
      if (trial !== undefined) this.#judge(peer, trial, isConnected);
      else if (result?.outcome !== "passed" || nowMs - result.atMs >= PERIOD_MS) this.#begin(peer);
      else if (peer.isDue || isSuspicious) this.#begin(peer);
    }
  }

  /** Ends all trials without an outcome. */
  stop(): void {
    this.#options.port.receiver = undefined;
    for (const { trial } of this.#peers.values()) trial?.ended.resolve();
    this.#peers.clear();
  }

  onLong(from: string, parts: readonly Uint8Array[]): void {
    const peer = this.#peerOf(from);
    const number = decodeLong(parts);
    if (peer === undefined || number === undefined) return;
    peer.arrived = number;
    this.#report(peer, "nothing");
  }

  onReport(from: string, bytes: Uint8Array): void {
    const peer = this.#peerOf(from);
    const report = decodeReport(bytes);
    if (peer === undefined || report === undefined) return;
    const atMs = this.#options.clock.monotonicMs();
    peer.report = { ...report, atMs };
    if (report.arrived === peer.trial?.number) this.#end(peer, "passed");
    if (report.wants !== "nothing") this.#report(peer, "nothing");
    if (report.wants !== "trials") return;
    for (const each of this.#peers.values())
      if (each.trial === undefined && atMs - (each.result?.atMs ?? -Infinity) >= FRESH_MS)
        this.#begin(each);
  }

  onConnected(nodeId: string): void {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return;
    if (peer.trial === undefined) peer.isDue = true;
    else peer.trial.lane = undefined;
  }

  #peerOf(nodeId: string): Peer | undefined {
    if (!this.#peers.has(nodeId)) this.#followSet();
    return this.#peers.get(nodeId);
  }

  #followSet(): void {
    const wanted = this.#options.peers();
    for (const { id, trial } of this.#peers.values()) {
      if (wanted.has(id)) continue;
      trial?.ended.resolve();
      this.#peers.delete(id);
    }
    for (const [id, { isMember }] of wanted) {
      const peer = this.#peers.get(id) ?? newPeer(id);
      peer.isMember = isMember;
      this.#peers.set(id, peer);
    }
  }

  #begin(peer: Peer): Trial {
    peer.isDue = false;
    peer.trial = {
      number: ++this.#number,
      ended: Promise.withResolvers(),
      lane: undefined,
      report: peer.report,
      idleReports: 0,
      silentLooks: 0,
    };
    this.#send(peer, peer.trial);
    return peer.trial;
  }

  #send({ id }: Peer, trial: Trial): void {
    const { port, random, isWriter } = this.#options;
    this.#padding ??= random(LONG_BYTES);
    const lane = isWriter() ? "accepted" : "dialled";
    if (port.sendLong(id, lane, [encodeTrialNumber(trial.number), this.#padding]))
      trial.lane = lane;
  }

  #judge(peer: Peer, trial: Trial, isConnected: boolean): void {
    const { report } = peer;
    if (report === undefined || report === trial.report || !isConnected) {
      trial.silentLooks++;
    } else {
      const isFlowing = trial.lane !== undefined && hasFlowed(trial.report, report, trial.lane);
      trial.idleReports = isFlowing ? 0 : trial.idleReports + 1;
      trial.silentLooks = 0;
      trial.report = report;
    }
    if (trial.idleReports >= LOST_AFTER_REPORTS) this.#end(peer, "lost");
    else if (trial.silentLooks >= UNANSWERED_AFTER_LOOKS && !isConnected)
      this.#end(peer, "unanswered");
    else if (trial.lane === undefined) this.#send(peer, trial);
  }

  #end(peer: Peer, outcome: LinkOutcome): void {
    const { clock, logger } = this.#options;
    const wasLost = peer.result?.outcome === "lost";
    peer.result = { outcome, atMs: clock.monotonicMs() };
    peer.trial!.ended.resolve();
    peer.trial = undefined;
    if (outcome === "lost" && !wasLost) {
      logger.warn({ peer: peer.id }, LOST);
      this.suspect();
    } else if (outcome === "passed" && wasLost) {
      logger.info({ peer: peer.id }, "long messages to another node pass again");
      this.#report(peer, "nothing");
    }
  }

  /** Returns false if there is no connection. */
  #report(to: Peer, wants: LinkReport["wants"]): boolean {
    const { port, clock, fitness } = this.#options;
    const nowMs = clock.monotonicMs();
    const links = [...this.#peers.values()].flatMap(({ id, isMember, result }) =>
      result !== undefined && (isMember || id === to.id)
        ? [[id, result.outcome, Math.round(nowMs - result.atMs)] as const]
        : [],
    );
    const heardBytes = port.heardBytes(to.id);
    const report = { ...fitness(), wants, arrived: to.arrived, heardBytes, links };
    const isConnected = port.sendReport(to.id, encodeReport(report));
    if (isConnected && to.result?.outcome === "unanswered") to.result = undefined;
    return isConnected;
  }
}

function newPeer(id: string): Peer {
  return {
    id,
    isMember: false,
    trial: undefined,
    result: undefined,
    isDue: false,
    arrived: 0,
    report: undefined,
  };
}
