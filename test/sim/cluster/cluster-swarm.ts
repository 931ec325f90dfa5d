/**
 * What a seed of the scenario "cluster" is made of: how many replica sets, of how many nodes, with how many spares;
 * which faults; how its clients find their way; how wrong its clocks are.
 *
 *   mix      most seeds: each kind of fault with some probability and weight, all at random
 *   theme    the others: one kind alone, again and again, each time for seconds. What needs one fault undisturbed (a
 *            writer that is cut off with its clients) is rare in a mix
 *
 * A seed of the scenario "plain" is that of "cluster" with one set in the plain mode, whose clients use several databases.
 *
 * Clocks: within the bound that leases cover everything is promised. Beyond it ("wild") reads may be stale; no
 * acknowledged write may be lost even then.
 */

import type { SlotHash } from "../../../src/base/slots/slot.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import {
  DEFAULT_REPLICATION_OPTIONS,
  type ReplicationOptions,
} from "../../../src/cluster/replication/options.ts";
import { SLOTS_PER_MOVE } from "../../../src/cluster/resharding/move-requests.ts";
import { HeldUnit } from "../../../src/execution/held-unit.ts";
import { FAULT_KINDS, type FaultKind, RATE_ERROR_MAX } from "../faults.ts";
import type { SimRandom } from "../random.ts";
import { chooseSwarm, type Swarm, type SwarmLimits } from "../swarm.ts";
import { CLUSTER_FAULT_KINDS, type ClusterFaultKind, isAllowed } from "./cluster-faults.ts";
import type { SickMoment } from "./sick-disks.ts";

export type AnyFaultKind = FaultKind | ClusterFaultKind;

/** How a client finds the node that answers: cluster-client.ts. */
export const CLIENT_WAYS = ["documents", "redirects", "forwarding"] as const;
export type ClientWay = (typeof CLIENT_WAYS)[number];

export interface ClientMix {
  readonly count: number;
  readonly thinkMicros: number;
  readonly timeoutMs: number;
  /** How long a key is used. */
  readonly keyMs: number;
  readonly valueBytes: number;
  /** Of the values of registers, those so long that they are written over several turns. */
  readonly stagedShare: number;
  /** Share of the writes of pairs that are longer than a segment. */
  readonly wideShare?: number;
  /** Share of the reads and writes of pairs that a script makes. */
  readonly scriptShare?: number;
  /** Share of a client's steps that are pipelines over collections of its own. */
  readonly collectionShare?: number;
  /** The same for hashes and their search index. */
  readonly searchShare?: number;
  /** The same for time series. */
  readonly seriesShare?: number;
  /** The same for books (../once/own-books.ts). */
  readonly bookShare?: number;
  /** A hash tag for all keys of pipelines, which are then frequent. The operator moves only that slot. */
  readonly busyTag?: string;
  /** Clients do nothing but write and read a register and an expiring key. */
  readonly isNarrow?: boolean;
  /** Clients may be told of damaged data. */
  readonly meetsDamage?: boolean;
  /** Of the commands, those that are made updates under WATCH whatever they would have been. */
  readonly updateShare: number;
  /** Keys of each kind: more sets need more keys. */
  readonly keysPerKind: number;
  /** Of the reads and updates, those over a connection that has said READONLY, at any node. */
  readonly replicaShare: number;
  /** Time to live of what expires. */
  readonly expiryMs: number;
  /** Each client has one of them. */
  readonly ways: readonly ClientWay[];
}

export interface BackupMix {
  readonly intervalMs: number;
  readonly logBytesMax: number;
  /** Each new writer prunes what is older. Undefined: nothing is pruned. */
  readonly keepMs?: number;
  /** Of each way of a call to the repository, on average. */
  readonly delayMicros: number;
  readonly outageWeight: number;
  /** With more than 0, answered writes may be lost (take-overs.ts). */
  readonly takeOverWeight: number;
}

/** Small pieces and rates, so that the little data of a run fills windows and makes writes wait. */
export interface SwarmMovePace {
  readonly pieceBytesMax: number;
  readonly bytesPerSecond: number;
  readonly receivedBytesPerSecond: number;
}

export interface ClusterSwarm extends Swarm {
  readonly mode: ClusterMode;
  readonly slotHash: SlotHash;
  /** A write in doubt ends its connection; else it is answered UNKNOWN. */
  readonly endsInDoubt: boolean;
  /** In place of QUORUM_TIMEOUT_MS. */
  readonly quorumTimeoutMs?: number;
  /** Whether every transaction and script runs in a held unit, with a pause before each of its commands. */
  readonly holdsUnits?: boolean;
  /** Whether the logs begin with a format that has no receipts. */
  readonly keepsFormat?: boolean;
  /** Whether users change all the time. `default` lacks one command, so all forwarded units carry it. */
  readonly hasUsers?: boolean;
  /** Between losses of the ensemble's data, on average; undefined: there are none (ensemble-losses.ts). */
  readonly lossMs?: number;
  /** Whether nodes change their zones all the time, and sets are mended (zone-changes.ts). */
  readonly hasZones?: boolean;
  readonly spreadsPrimaries?: boolean;
  /** Whether nodes change their priorities all the time (priority-changes.ts). */
  readonly hasPriorities?: boolean;
  /** Whether links lose long messages, and nodes try their links (long-messages.ts). */
  readonly losesLongMessages?: boolean;
  /** Set in the scenario "disks" (small-disks.ts). */
  readonly smallDisks?: { readonly freeBytesMin: number; readonly copyBytesPerSecond: number };
  /** Set in the scenario "sick" (sick-disks.ts). */
  readonly sickDisks?: { readonly moments: readonly SickMoment[]; readonly scrubSeconds: number };
  /** Undefined: no node has backup-to. */
  readonly backup?: BackupMix;
  readonly initialSets: number;
  readonly spares: number;
  readonly clusterWeights: Partial<Record<ClusterFaultKind, number>>;
  readonly replication: ReplicationOptions;
  /** Little, and much is written: who was away needs a checkpoint. */
  readonly retainBytesMax: number;
  readonly clients: ClientMix;
  /** How long a node waits for what it has forwarded. */
  readonly forwardMs: number;
  readonly lengthMicros: number;
  /** After the last operation, before the last look. */
  readonly restMicros: number;
  /** Between an operator's moves of slots, on average; undefined: there are none. */
  readonly moveMs: number | undefined;
  /** Between an operator's drains of sets, on average; undefined: there are none. */
  readonly drainMs: number | undefined;
  /** Enough spares form one more set, which gets its share of the slots. */
  readonly rebalances: boolean;
  /** Where sets come and go, many slots move as one: a move each would take too long. */
  readonly slotsPerMove: number;
  /** Undefined: moves have no rates, and pieces as large as the store allows. */
  readonly movePace?: SwarmMovePace;
  readonly areClocksWild: boolean;
  /** No clock is wrong at any time. */
  readonly areClocksRight: boolean;
}

const SECOND = 1_000_000;
const RETAINED_BYTES_MAX = 128 * 1024;
const LIMITS: SwarmLimits = { nodesMax: 5, policies: ["always", "always", "everysec", "no"] };
const NODES_MAX = 9;
const FAULT_WEIGHT_MAX = 10;
const CLUSTER_KIND_SHARE = 0.35;
const THEME_SHARE = 0.25;
/** Themes that need a frequent look. */
const FAVOURITE_THEMES: readonly AnyFaultKind[] = ["cut off", "cut off", "pause", "isolation"];
/** Of the seeds with several sets. */
const MOVES_SHARE = 0.8;
const PACED_SHARE = 0.5;
const GROWTH_SHARE = 0.2;
/** Of the seeds with several sets, or that may get one more. */
const DRAIN_SHARE = 0.3;
/** Of the seeds in which slots move. */
const STAGED_SHARE = 0.3;
const STAGED_TIMEOUT_MS = 1000;
const PATIENT_MS = 10_000;
/** Of the plain seeds. */
const ENDS_IN_DOUBT_SHARE = 0.75;
/** Production's time limit. With one millisecond more, no unit is deferred or cut early (cluster-server.ts). */
export const FORWARD_MS = 30_001;
const WILD_SHARE = 0.05;
const WILD_RATE_ERROR = 0.4;

/** `theme`: a seed of that theme, whatever it would have been. */
export function chooseClusterSwarm(random: SimRandom, theme?: AnyFaultKind): ClusterSwarm {
  const base = chooseSwarm(random.fork("base"), LIMITS);
  const isThemed = random.chance(THEME_SHARE);
  const themes = [...FAULT_KINDS, ...CLUSTER_FAULT_KINDS, ...FAVOURITE_THEMES];
  const chosen = random.pick(themes);
  const initialSets = chooseSets(random, base.replicationFactor);
  const room = NODES_MAX - initialSets * base.replicationFactor;
  const areClocksWild = random.chance(WILD_SHARE);
  const swarm: ClusterSwarm = {
    ...base,
    ...(areClocksWild ? { clockRateError: 0, rateErrorMax: WILD_RATE_ERROR } : {}),
    mode: "sharded",
    slotHash: "crc32",
    endsInDoubt: false,
    initialSets,
    spares: Math.min(room, random.pick([0, 0, 1, 2])),
    clusterWeights: chooseWeights(random, base),
    replication: chooseReplication(random),
    retainBytesMax: Number.MAX_SAFE_INTEGER,
    clients: chooseClients(random, initialSets),
    forwardMs: random.magnitude(300, 10_000),
    lengthMicros: random.magnitude(4 * SECOND, 30 * SECOND),
    restMicros: random.magnitude(1 * SECOND, 60 * SECOND),
    moveMs: initialSets > 1 && random.chance(MOVES_SHARE) ? random.magnitude(50, 3000) : undefined,
    ...{ drainMs: undefined, rebalances: false, slotsPerMove: SLOTS_PER_MOVE },
    areClocksWild,
    areClocksRight: false,
  };
  const themed = theme ?? (isThemed ? chosen : undefined);
  const whole = themed === undefined ? swarm : withTheme(swarm, themed, random);
  const changing = withGrowth(whole, random.fork("growth"));
  const retained = random.chance(0.5) ? changing : withLittleLog(changing, random);
  const staging = withStagedValues(retained, random.fork("staged"));
  return { ...withMovePace(staging, random.fork("pace")), areClocksRight: areRight(staging) };
}

/** Spares may be enough for a second set, which must not form. */
export function choosePlainSwarm(random: SimRandom, theme?: AnyFaultKind): ClusterSwarm {
  const swarm = chooseClusterSwarm(random, theme);
  return {
    ...swarm,
    mode: "plain",
    endsInDoubt: random.chance(ENDS_IN_DOUBT_SHARE),
    initialSets: 1,
    moveMs: undefined,
    drainMs: undefined,
    clients: { ...swarm.clients, keysPerKind: 1 },
  };
}

function withMovePace(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  if (!random.chance(PACED_SHARE)) return swarm;
  const rate = () => random.pick([0, random.magnitude(200_000, 2_000_000)]);
  const movePace = {
    pieceBytesMax: random.magnitude(32, 1024),
    bytesPerSecond: rate(),
    receivedBytesPerSecond: rate(),
  };
  return { ...swarm, movePace };
}

/** Several sets move slots all the time, in pieces so small and slow that windows fill. */
export function withSlowMoves(swarm: ClusterSwarm): ClusterSwarm {
  const movePace = { pieceBytesMax: 32, bytesPerSecond: 20_000, receivedBytesPerSecond: 0 };
  return swarm.initialSets === 1 ? swarm : { ...swarm, moveMs: 50, movePace };
}

/**
 * Clients write to one slot, faster than it moves; other seeds move mostly slots whose keys are no longer used. The size of a piece
 * scales the limit of the lag, so writes soon wait. Syncs are slower than the coordinator, so the writes that are let go when
 * the freeze is announced are not committed when it begins. They leave several pieces for after it.
 */
export function withBusySlot(swarm: ClusterSwarm): ClusterSwarm {
  if (swarm.initialSets === 1) return swarm;
  const movePace = { pieceBytesMax: 1, bytesPerSecond: 10_000, receivedBytesPerSecond: 0 };
  const busy = { busyTag: "{busy}", count: 3, thinkMicros: 10_000, valueBytes: 16, stagedShare: 0 };
  const clients = { ...swarm.clients, ...busy };
  const syncs = { syncPolicy: "always", disk: { ...swarm.disk, syncMicros: 10_000 } } as const;
  return { ...swarm, ...syncs, moveMs: 200, movePace, clients, restMicros: SECOND };
}

/** Many clients read a few keys at the replicas of one set of five. Clocks are right, so the check knows when a key has expired. */
export function withReplicaReads(swarm: ClusterSwarm): ClusterSwarm {
  const { "clock rate": _rate, "clock jump": _jump, ...weights } = swarm.weights;
  const clocks = { clockRateError: 0, wallOffsetMs: 0, areClocksWild: false, areClocksRight: true };
  const reads = { isNarrow: true, count: 8, replicaShare: 1, thinkMicros: 20_000, keysPerKind: 1 };
  const rest = { keyMs: 1000, valueBytes: 16, stagedShare: 0, expiryMs: 50, timeoutMs: 300 };
  return {
    ...{ ...swarm, ...clocks, weights, clients: { ...swarm.clients, ...reads, ...rest } },
    ...{ initialSets: 1, replicationFactor: 5, writeQuorum: 3, spares: 0, rebalances: false },
    ...{ moveMs: undefined, drainMs: undefined, lengthMicros: 6 * SECOND, restMicros: SECOND },
  };
}

function withStagedValues(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  if (swarm.moveMs === undefined || !random.chance(STAGED_SHARE)) return swarm;
  // A reply with such a value is on its way for a quarter of a second.
  const timeoutMs = Math.max(STAGED_TIMEOUT_MS, swarm.clients.timeoutMs);
  const stagedShare = random.pick([0.05, 0.3]);
  return { ...swarm, clients: { ...swarm.clients, stagedShare, timeoutMs } };
}

export function withWideUnits(swarm: ClusterSwarm): ClusterSwarm {
  const timeoutMs = Math.max(STAGED_TIMEOUT_MS, swarm.clients.timeoutMs);
  return { ...swarm, clients: { ...swarm.clients, wideShare: 0.1, timeoutMs } };
}

/** Transactions and scripts run in held units, and some of them are wide. */
export function withHeldUnits(swarm: ClusterSwarm): ClusterSwarm {
  const wide = withWideUnits(swarm);
  return { ...wide, holdsUnits: true, clients: { ...wide.clients, scriptShare: 0.6 } };
}

/** With `holdsUnits`, held units pause before each command until the result is disposed of: no simulated time passes within a slice. */
export function pauseHeldUnits({ holdsUnits }: ClusterSwarm): Disposable {
  const { isDue } = HeldUnit.prototype;
  if (holdsUnits === true) HeldUnit.prototype.isDue = () => true;
  return { [Symbol.dispose]: () => void Object.assign(HeldUnit.prototype, { isDue }) };
}

/** As withCollections(), for hashes and their search indexes. */
export function withSearch(swarm: ClusterSwarm): ClusterSwarm {
  const { collectionShare: searchShare = 0, ...clients } = withCollections(swarm).clients;
  return { ...swarm, clients: { ...clients, searchShare } };
}

/** As withCollections(), for time series. */
export function withSeries(swarm: ClusterSwarm): ClusterSwarm {
  const { collectionShare: seriesShare = 0, ...clients } = withCollections(swarm).clients;
  return { ...swarm, clients: { ...clients, seriesShare } };
}

/** Clients change many collections, so that patches meet flushes. Their replies are checked at once, so no clock is wild. */
export function withCollections(swarm: ClusterSwarm): ClusterSwarm {
  const timeoutMs = Math.max(STAGED_TIMEOUT_MS, swarm.clients.timeoutMs);
  const collectionShare = swarm.areClocksWild ? 0 : 0.25;
  return { ...swarm, clients: { ...swarm.clients, collectionShare, timeoutMs } };
}

/**
 * Patient clients keep books through any node, also through spares. The log is kept, faults end soon, and links notice
 * a silent peer as production's do. So a forwarder has few reasons for an unknown outcome.
 */
export function withBooks(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  const room = NODES_MAX - swarm.initialSets * swarm.replicationFactor;
  const link = { ...swarm.network.link, lossShare: Math.min(0.001, swarm.network.link.lossShare) };
  const silentMicros = random.magnitude(SECOND, 5 * SECOND);
  const books = { bookShare: 0.7, count: 6, thinkMicros: 30_000, timeoutMs: 100_000 };
  return {
    ...swarm,
    spares: Math.max(swarm.spares, Math.min(room, 1)),
    holdsUnits: random.chance(0.3),
    forwardMs: FORWARD_MS + random.below(4),
    retainBytesMax: Number.MAX_SAFE_INTEGER,
    areClocksWild: false,
    rateErrorMax: RATE_ERROR_MAX,
    lengthMicros: random.magnitude(4 * SECOND, 10 * SECOND),
    restMicros: SECOND,
    network: { ...swarm.network, link, breakMicros: silentMicros, keepaliveMicros: silentMicros },
    clients: { ...swarm.clients, ...books, valueBytes: 200, ways: ["forwarding"] },
  };
}

/** No disk is wiped: an empty node may found another cluster, which only an operator can remove. */
export function withLostEnsemble(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  const { "wiped disk": _, ...clusterWeights } = swarm.clusterWeights;
  const lengthMicros = Math.max(swarm.lengthMicros, 10 * SECOND);
  const lossMs = random.magnitude(500, 4000);
  const hasUsers = random.chance(0.25);
  return { ...swarm, clusterWeights, lengthMicros, lossMs, hasUsers, restMicros: SECOND };
}

/** All nodes have a backup. Half of the seeds get right clocks, since only then a time says which frames there were. */
export function withBackup(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  const backup = {
    intervalMs: random.magnitude(100, 5000),
    logBytesMax: random.chance(0.15) ? random.below(RETAINED_BYTES_MAX) : Infinity,
    delayMicros: random.magnitude(200, 50_000),
    outageWeight: random.pick([0, 1, 10]),
    takeOverWeight: 0,
  };
  // A full disk excuses any gap.
  const { "full disk": _disk, ...roomy } = swarm.weights;
  const kinds = random.chance(0.7) ? roomy : swarm.weights;
  const hasUsers = random.chance(0.2);
  const whole = { ...swarm, backup, hasUsers, weights: kinds, restMicros: SECOND };
  if (random.chance(0.5)) return whole;
  const { "clock rate": _rate, "clock jump": _jump, ...weights } = kinds;
  const clocks = { clockRateError: 0, wallOffsetMs: 0, areClocksWild: false, areClocksRight: true };
  return { ...whole, ...clocks, weights };
}

/** REQUIRES: a swarm with a backup. */
export function withPrunes(swarm: ClusterSwarm): ClusterSwarm {
  const clusterWeights = { ...swarm.clusterWeights, handover: 10 };
  return { ...swarm, clusterWeights, backup: { ...swarm.backup!, keepMs: 1000 } };
}

/** REQUIRES: a swarm with a backup. */
export function withTakeOvers(swarm: ClusterSwarm): ClusterSwarm {
  return {
    ...swarm,
    ...{ initialSets: 1, replicationFactor: 3, writeQuorum: 2, spares: 2, rebalances: false },
    ...{ moveMs: undefined, drainMs: undefined, weights: {}, clusterWeights: { handover: 1 } },
    times: { gapMicros: SECOND, durationMicros: SECOND },
    syncPolicy: "everysec",
    hasUsers: false,
    clients: { ...swarm.clients, count: 0 },
    backup: { ...swarm.backup!, intervalMs: 100, outageWeight: 1, takeOverWeight: 3 },
  };
}

/** At least two spares, where there is room for them. */
export function withZones(swarm: ClusterSwarm): ClusterSwarm {
  const room = NODES_MAX - swarm.initialSets * swarm.replicationFactor;
  return { ...swarm, hasZones: true, spares: Math.max(swarm.spares, Math.min(room, 2)) };
}

/** Sets come, and go. */
function withGrowth(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  const { initialSets, replicationFactor } = swarm;
  const room = NODES_MAX - initialSets * replicationFactor;
  const rebalances = room >= replicationFactor && random.chance(GROWTH_SHARE);
  const drains = (initialSets > 1 || rebalances) && random.chance(DRAIN_SHARE);
  const spares = Math.min(room, replicationFactor + random.pick([0, 0, 1]));
  const drainMs = random.magnitude(1000, 10_000);
  const slotsPerMove = rebalances || drains ? random.magnitude(16, 256) : SLOTS_PER_MOVE;
  return {
    ...{ ...swarm, slotsPerMove },
    ...(rebalances ? { rebalances, spares } : {}),
    ...(drains ? { drainMs } : {}),
  };
}

function withLittleLog(swarm: ClusterSwarm, random: SimRandom): ClusterSwarm {
  const thinkMicros = random.magnitude(2000, 10_000);
  const valueBytes = random.magnitude(4000, 24_000);
  const retainBytesMax = random.below(RETAINED_BYTES_MAX);
  return { ...swarm, retainBytesMax, clients: { ...swarm.clients, thinkMicros, valueBytes } };
}

function chooseSets(random: SimRandom, replicationFactor: number): number {
  const wanted = random.pick([1, 1, 2, 2, 3]);
  return Math.max(1, Math.min(wanted, Math.floor(NODES_MAX / replicationFactor)));
}

function chooseWeights(random: SimRandom, swarm: Swarm): ClusterSwarm["clusterWeights"] {
  const weights: Partial<Record<ClusterFaultKind, number>> = {};
  const isCalm = Object.keys(swarm.weights).length === 0;
  for (const kind of CLUSTER_FAULT_KINDS) {
    const isOn = random.chance(CLUSTER_KIND_SHARE);
    const weight = random.magnitude(1, FAULT_WEIGHT_MAX);
    if (isOn && !isCalm && isAllowed(kind, swarm)) weights[kind] = weight;
  }
  return weights;
}

function chooseReplication(random: SimRandom): ReplicationOptions {
  const batchFramesMax = random.magnitude(2, 64);
  return {
    ...DEFAULT_REPLICATION_OPTIONS,
    lossMs: random.magnitude(400, 8000),
    learnerLagMax: random.magnitude(1, 64),
    batchFramesMax,
    windowFramesMax: batchFramesMax * random.between(1, 16),
  };
}

function chooseClients(random: SimRandom, sets: number): ClientMix {
  return {
    count: random.between(1, 5),
    thinkMicros: random.magnitude(2000, 50_000),
    timeoutMs: random.magnitude(200, 5000),
    keyMs: random.magnitude(1000, 4000),
    valueBytes: random.magnitude(16, 8000),
    stagedShare: 0,
    updateShare: random.pick([0, 0, 0.8]),
    keysPerKind: sets + 1,
    replicaShare: random.pick([0, 0.3, 0.8]),
    expiryMs: random.magnitude(20, 10_000),
    ways: random.chance(0.5) ? CLIENT_WAYS : [random.pick(CLIENT_WAYS)],
  };
}

/** Three copies of which two acknowledge, and one kind of fault that has its time. */
function withTheme(swarm: ClusterSwarm, theme: AnyFaultKind, random: SimRandom): ClusterSwarm {
  const times = {
    gapMicros: random.magnitude(0.3 * SECOND, 2 * SECOND),
    durationMicros: random.magnitude(0.5 * SECOND, 6 * SECOND),
  };
  const themed = { ...swarm, replicationFactor: 3, writeQuorum: 2, initialSets: 1, times };
  const isClusterKind = (CLUSTER_FAULT_KINDS as readonly string[]).includes(theme);
  const isFit = !isClusterKind || isAllowed(theme as ClusterFaultKind, themed);
  const syncPolicy = isFit ? swarm.syncPolicy : "everysec";
  const needsSync = theme === "power" || theme === "crash at a change" || theme === "failed sync";
  return {
    ...themed,
    syncPolicy: needsSync ? "always" : syncPolicy,
    spares: Math.min(swarm.spares, NODES_MAX - 3),
    // What a client has sent to a writer that sleeps is still there when that wakes, and is none any more.
    clients: theme === "pause" ? { ...swarm.clients, timeoutMs: PATIENT_MS } : swarm.clients,
    weights: isClusterKind ? {} : { [theme]: 1 },
    clusterWeights: isClusterKind ? { [theme]: 1 } : {},
  };
}

function areRight({ clockRateError, wallOffsetMs, weights }: ClusterSwarm): boolean {
  const isWrong = clockRateError > 0 || wallOffsetMs > 0;
  return !isWrong && weights["clock rate"] === undefined && weights["clock jump"] === undefined;
}

/** For messages. */
export function describeSwarm(swarm: ClusterSwarm): string {
  const { initialSets, replicationFactor, writeQuorum, spares, syncPolicy, rebalances } = swarm;
  const faults = Object.keys({ ...swarm.weights, ...swarm.clusterWeights }).join(", ");
  const clocks = swarm.areClocksWild ? ", wild clocks" : "";
  const sets = `${initialSets} sets of N ${replicationFactor}, Q ${writeQuorum}, ${spares} spares`;
  const growth = rebalances ? ", growing" : "";
  const drains = swarm.drainMs === undefined ? "" : ", drained";
  const doubt = swarm.endsInDoubt ? "close" : "error";
  const mode = swarm.mode === "plain" ? `plain, cluster-write-in-doubt ${doubt}, ` : "";
  const backup = swarm.backup === undefined ? "" : `; backup ${JSON.stringify(swarm.backup)}`;
  return `${mode}${sets}${growth}${drains}, ${swarm.slotHash}, appendfsync ${syncPolicy}${clocks}; faults: ${faults || "none"}${backup}`;
}
