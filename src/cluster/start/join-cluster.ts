/**
 * Decides whether a directory may take part in a cluster, before its store opens:
 *
 *     cluster document │ MEMBER │ data │
 *     missing          │   –    │  –   │ create the cluster, with a new order hash
 *     missing          │   –    │ yes  │ create the cluster, with the directory's order hash
 *     missing          │  yes   │      │ start as an orphan (orphan/orphan.ts)
 *     exists           │   –    │  –   │ a new node
 *     exists           │   –    │ yes  │ refuse, unless a start of this directory has created the cluster
 *     exists           │  yes   │      │ the same node as before, if it is of this cluster
 *
 * A directory that has never had a set or a write is not bound by a mistyped path: it becomes a new node of the cluster that it
 * is given. Only a spare stays an orphan where no cluster has formed, since spares alone must not replace a lost cluster.
 * Users that the configuration would not bring back bind a directory as data does.
 *
 * No cluster is created while orphans or a recovery are there. An empty node may have come before them: its cluster counts as
 * missing for an orphan until it has a set.
 *
 * Data begins a sharded cluster only as its single node. A plain cluster grows from it (founder.ts). A directory that was restored
 * for a set of a cluster joins that set, and no other cluster (restored-set.ts).
 *
 * All directories of a cluster have the same order hash, so that tables can be copied between them unchanged.
 * They have the same slot hash, too: a node with the other one is refused before it writes anything.
 *
 * A directory with a file COPY (which is empty) is always refused: the same node was found running from another copy of the
 * directory (registration.ts). Otherwise a service manager that restarts processes would one day put this copy in the
 * other's place.
 */

import { type Clock, sleep } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { readIdentity } from "../../store/directory/identity.ts";
import { COPY_FILE, IDENTITY_FILE } from "../../store/directory/layout.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import {
  type ClusterDocument,
  type ClusterMode,
  clusterDocument,
  modeOf,
  withMode,
} from "../coordination/documents.ts";
import { ensurePath } from "../coordination/ensure-path.ts";
import {
  CLUSTER_PATH,
  FOLDER_PATHS,
  ORPHANS_PATH,
  RECOVERY_PATH,
  SECRET_PATH,
} from "../coordination/paths.ts";
import { requireSecret, secretOperations } from "../coordination/secret-keeper.ts";
import {
  type Founder,
  type FounderLog,
  foundSet,
  isAwaited,
  lateFounderError,
  readFounderNote,
  removeFounderNote,
  writeFounderNote,
} from "../formation/founder.ts";
import type { SetShape } from "../formation/placement.ts";
import {
  otherClusterError,
  type RestoredSetNote,
  readRestoredSetNote,
  removeRestoredSetNote,
  takePlace,
} from "../formation/restored-set.ts";
import { giveUpData } from "../operator/leave-set.ts";
import { type KeptContent, readKept } from "../orphan/kept-documents.ts";
import { MemberFile, type StartConditions } from "./member-file.ts";
import { type ConfiguredUsers, usageOf } from "./unused-directory.ts";

const RETRY_MS = 200;
const ID_BYTES = 20;
const DIRECTORY_ID_BYTES = 16;
const SEED_BYTES = 8;
const AWAITS_RECOVERY =
  "ZooKeeper has no cluster, but nodes of a former one are there: this node waits for `dkv cluster recover`. To make a new cluster, use another path in the directive zookeeper";
const BEGINS_AGAIN =
  "this directory has no data, and its former cluster is not at this ZooKeeper path: it joins as a new node";
const KEEPS_USERS =
  "this node has no data, but users that its configuration lacks, so it joins no other cluster. To give them up, stop it, set requirepass or aclfile, and empty its directory";
const ORPHANED_SPARE =
  "this node has no replica set and no data: if it is meant for a new cluster, stop it and empty its directory";

export interface JoinOptions {
  readonly coordinator: Coordinator;
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly conditions: StartConditions;
  /** The shape of the cluster if this node creates it. */
  readonly shape: SetShape;
  /** The slot hash of this node; crc32 by default. */
  readonly slotHash?: SlotHash | undefined;
  /** Set if the directory is a founder (founder.ts), or was restored for a set. */
  readonly founderLog?: FounderLog | undefined;
  readonly configuredUsers?: ConfiguredUsers | undefined;
  /** The secrets that this node's links may have (secret-keeper.ts). Undefined: they are not compared. */
  readonly secrets?: readonly string[] | undefined;
  /** The size of segments that this node would choose, and the largest for which it has memory. */
  readonly segmentBytes: number;
  readonly segmentBytesMax: number;
  /** Throws StartupError if this node cannot work with the nodes that run (old-peers.ts). A new node has no id yet. */
  readonly checkPeers?: ((ownId: string | undefined) => Promise<void>) | undefined;
  random(bytes: number): Uint8Array;
}

export interface JoinedCluster {
  readonly clusterId: string;
  readonly mode: ClusterMode;
  /** The number of databases; undefined if the cluster's document has none. */
  readonly databases: number | undefined;
  readonly file: MemberFile;
  /** The documents that the directory has kept; undefined if there are none. */
  readonly kept: KeptContent | undefined;
  /** True if the ensemble lacks the cluster. The other values are then those of `kept`, or else of the node's directives. */
  readonly isLost: boolean;
  readonly segmentBytes: number;
  /** The random bytes for a new directory (StoreOptions.random). */
  readonly storeRandom: Uint8Array;
}

/** Waits for the coordinator. Throws StartupError if the directory must not take part in the cluster. */
export async function joinCluster(options: JoinOptions): Promise<JoinedCluster> {
  const { fileSystem, directory, conditions, random } = options;
  if (fileSystem.exists(`${directory}/${COPY_FILE}`)) throw copyError(directory);
  const stored = MemberFile.open(fileSystem, directory);
  const seed = seedOf(options);
  const restored = stored === undefined ? readRestoredSetNote(fileSystem, directory) : undefined;
  const hasOwnData = stored === undefined && restored === undefined && seed !== undefined;
  const founder = hasOwnData ? founderOf(options) : undefined;
  const kept = stored && readKept(options, stored.state.clusterId);
  const found = await findCluster(options, { stored, seed, founder, restored });
  if (found !== undefined) await options.checkPeers?.(stored?.state.nodeId);
  if (stored !== undefined && releaseUnused(options, stored, found)) return joinCluster(options);
  const cluster = found ?? kept?.cluster ?? presumedCluster(options, stored!, seed);
  requireSlotHash(options, cluster);
  if (founder !== undefined) await requireAwaited(options, founder, cluster);
  else if (hasOwnData && cluster.mode === "plain") throw lateFounderError(directory);
  if (hasOwnData && !isSameSeed(seed, cluster.hashSeed))
    throw new StartupError(`${directory} holds data that is not of this cluster`);
  if (stored !== undefined && stored.state.clusterId !== cluster.id)
    throw new StartupError(
      `${directory} belongs to cluster ${stored.state.clusterId}, not to ${cluster.id}`,
    );
  const { segmentBytes = options.segmentBytes } = cluster;
  requireMemory(options, segmentBytes);
  if (restored !== undefined) await enterRestoredSet(options, restored, cluster);
  const nodeId = (founder ?? restored)?.nodeId ?? hex(random(ID_BYTES));
  const ids = { nodeId, clusterId: cluster.id, bootId: conditions.bootId };
  const file = stored ?? MemberFile.create(fileSystem, directory, ids);
  file.begin(conditions);
  removeFounderNote(fileSystem, directory);
  removeRestoredSetNote(fileSystem, directory);
  const storeRandom = Buffer.alloc(DIRECTORY_ID_BYTES + SEED_BYTES);
  storeRandom.set(random(DIRECTORY_ID_BYTES));
  storeRandom.writeUInt32LE(cluster.hashSeed.low, DIRECTORY_ID_BYTES);
  storeRandom.writeUInt32LE(cluster.hashSeed.high, DIRECTORY_ID_BYTES + 4);
  return {
    clusterId: cluster.id,
    mode: modeOf(cluster),
    databases: cluster.databases,
    file,
    kept,
    isLost: found === undefined,
    segmentBytes,
    storeRandom,
  };
}

/** Empties an unused directory of another cluster. Returns true if it has done so. */
function releaseUnused(
  options: JoinOptions,
  { state }: MemberFile,
  found: ClusterDocument | undefined,
): boolean {
  const usage = found?.id === state.clusterId ? "used" : usageOf(options);
  if (usage === "has users") options.logger.warn({ cluster: state.clusterId }, KEEPS_USERS);
  if (usage === "used" || usage === "has users") return false;
  const isReleased = usage === "unformed" || found !== undefined;
  options.logger.warn({ cluster: state.clusterId }, isReleased ? BEGINS_AGAIN : ORPHANED_SPARE);
  if (isReleased) giveUpData(options.fileSystem, options.directory);
  return isReleased;
}

/** Makes the cluster's document for an orphan that has kept none. Throws StartupError if the directory has no store yet. */
function presumedCluster(
  { directory, shape, slotHash }: JoinOptions,
  { state }: MemberFile,
  hashSeed: Seed | undefined,
): ClusterDocument {
  if (hashSeed === undefined)
    throw new StartupError(
      `the coordinator does not know cluster ${state.clusterId}: is it the right one? ${directory} has no data of that cluster, and may be emptied`,
    );
  const document: ClusterDocument = {
    format: 1,
    slotCount: 1024,
    ...(slotHash === "crc16" && { slotHash }),
    id: state.clusterId,
    hashSeed,
    createdMs: 0,
    setsFormed: 0,
    setsRetired: 0,
  };
  return withMode(document, shape.mode ?? "sharded");
}

/** Returns undefined if the directory's data begins a cluster without being a founder. Throws StartupError if it can begin none. */
function founderOf(options: JoinOptions): Founder | undefined {
  const { fileSystem, directory, founderLog, shape, random } = options;
  const isSingle = shape.replicationFactor === 1 && shape.initialSets === 1;
  if (shape.mode !== "plain" && !isSingle)
    throw new StartupError(
      `${directory} holds data of a node by itself: it can only begin a cluster with cluster-mode plain, or one of one set with replication-factor 1`,
    );
  if (founderLog === undefined) return undefined;
  requireMemory(options, founderLog.segmentBytes);
  const ids = readFounderNote(fileSystem, directory) ?? {
    nodeId: hex(random(ID_BYTES)),
    clusterId: hex(random(ID_BYTES)),
  };
  return { ...founderLog, ...ids };
}

/** Throws StartupError unless the cluster waits for this founder. */
async function requireAwaited(
  { coordinator, clock, fileSystem, directory }: JoinOptions,
  founder: Founder,
  cluster: ClusterDocument,
): Promise<void> {
  for (;;) {
    const outcome = await isAwaited(coordinator, founder, cluster);
    if (outcome === true) return;
    if (outcome === false) break;
    await sleep(clock, RETRY_MS);
  }
  // Copies that are made from now on must not share the ids.
  removeFounderNote(fileSystem, directory);
  throw lateFounderError(directory);
}

/** Throws StartupError unless the set waits for this directory. */
async function enterRestoredSet(
  { coordinator, clock, directory, founderLog }: JoinOptions,
  note: RestoredSetNote,
  cluster: ClusterDocument,
): Promise<void> {
  if (cluster.id !== note.clusterId) throw otherClusterError(directory, note);
  if (founderLog === undefined)
    throw new StartupError(
      `${directory} has lost the data that was restored into it: empty it, and restore the set again`,
    );
  while (!(await takePlace(coordinator, directory, note, founderLog.epoch)))
    await sleep(clock, RETRY_MS);
}

function requireSlotHash({ slotHash = "crc32" }: JoinOptions, cluster: ClusterDocument): void {
  const wanted = cluster.slotHash ?? "crc32";
  if (slotHash === wanted) return;
  throw new StartupError(
    `the cluster was made with cluster-slot-hash ${wanted}, and this node has ${slotHash}: set cluster-slot-hash ${wanted}. To change the hash, copy the keys into a new cluster`,
  );
}

/** A store has at least three segments, so the pool may exceed its share by half, which is bearable. */
export function segmentBytesMaxOf(plan: {
  readonly segmentBytes: number;
  readonly segmentPoolBytes: number;
}): number {
  return Math.max(plan.segmentBytes, plan.segmentPoolBytes / 2);
}

function requireMemory({ segmentBytesMax }: JoinOptions, segmentBytes: number): void {
  if (segmentBytes <= segmentBytesMax) return;
  throw new StartupError(
    `the cluster's logs have segments of ${segmentBytes} bytes, and this node has memory for ${segmentBytesMax}: give it more maxmemory`,
  );
}

/** Marks the directory durably, so that it is not started again. Returns the error for the operator. */
export function markAsCopy(fileSystem: FileSystem, directory: string): StartupError {
  const file = fileSystem.open(`${directory}/${COPY_FILE}`, "create");
  file.sync();
  file.close();
  fileSystem.syncDirectory(directory);
  return copyError(directory);
}

function copyError(directory: string): StartupError {
  return new StartupError(
    `the node of ${directory} was found running from another copy of this directory. Only the one that has all that the node acknowledged may go on: empty the other one, and start it as a new node. If this is the one to keep, stop the other first, then remove ${directory}/${COPY_FILE} and start this one`,
  );
}

type Seed = ClusterDocument["hashSeed"];

/** What a directory has before it joins. */
interface Contents {
  readonly stored: MemberFile | undefined;
  readonly seed: Seed | undefined;
  readonly founder: Founder | undefined;
  readonly restored: RestoredSetNote | undefined;
}

/** Returns the order hash of the directory; undefined if it is new. */
function seedOf({ fileSystem, directory }: JoinOptions): Seed | undefined {
  if (!fileSystem.exists(`${directory}/${IDENTITY_FILE}`)) return undefined;
  const [low, high] = readIdentity(fileSystem, directory).hashSeed;
  return { low: low >>> 0, high: high >>> 0 };
}

function isSameSeed(a: Seed, b: Seed): boolean {
  return a.low === b.low && a.high === b.high;
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

/** Reads the cluster's document, or creates it. Returns undefined if the node is an orphan. */
async function findCluster(
  options: JoinOptions,
  contents: Contents,
): Promise<ClusterDocument | undefined> {
  const { stored, restored } = contents;
  const { coordinator, clock, logger } = options;
  for (let hasWarned = false; ;) {
    const read = await coordinator.read(CLUSTER_PATH, { fresh: true });
    if (read.kind === "ok" && (await compareSecret(options)))
      return unlessIntruding(clusterDocument.parse(CLUSTER_PATH, read.data), contents);
    refuseDenied(read);
    const isMissing = read.kind === "missing";
    if (isMissing && stored !== undefined) return undefined;
    if (isMissing && restored !== undefined) throw otherClusterError(options.directory, restored);
    const isLost = isMissing ? await awaitsRecovery(coordinator) : undefined;
    if (isLost === false && (await makeCluster(options, contents))) continue;
    if (isLost === true && !hasWarned) logger.warn({}, AWAITS_RECOVERY);
    hasWarned ||= isLost === true;
    await sleep(clock, RETRY_MS);
  }
}

/** Returns false if the coordinator cannot be asked now. Throws StartupError if the cluster has another secret. */
async function compareSecret({ coordinator, secrets }: JoinOptions): Promise<boolean> {
  if (secrets === undefined) return true;
  const stored = await coordinator.read(SECRET_PATH);
  refuseDenied(stored);
  requireSecret(stored, secrets);
  return stored.kind !== "unavailable";
}

/** Returns undefined for a cluster without sets that may have been begun in the place of this directory's. */
function unlessIntruding(cluster: ClusterDocument, { stored, seed }: Contents) {
  const isOther = stored !== undefined && stored.state.clusterId !== cluster.id;
  return isOther && seed !== undefined && cluster.setsFormed === 0 ? undefined : cluster;
}

/** Returns true if the ensemble has orphans or a recovery; undefined if it cannot be asked now. */
async function awaitsRecovery(coordinator: Coordinator): Promise<boolean | undefined> {
  const [orphans, recovery] = await Promise.all([
    coordinator.list(ORPHANS_PATH),
    coordinator.read(RECOVERY_PATH),
  ]);
  refuseDenied(orphans);
  refuseDenied(recovery);
  if (orphans.kind === "unavailable" || recovery.kind === "unavailable") return undefined;
  return recovery.kind === "ok" || (orphans.kind === "ok" && orphans.names.length > 0);
}

export function refuseDenied(outcome: { readonly kind: string; readonly reason?: string }): void {
  if (outcome.kind !== "unavailable" || outcome.reason !== "denied") return;
  throw new StartupError(
    "the coordinator denies access to the cluster's documents: check cluster-secret and zookeeper-auth, which all nodes need alike. To change the secret, give the former one as cluster-secret-also",
  );
}

/** Returns false if the coordinator cannot do it now. */
async function makeCluster(options: JoinOptions, { seed, founder }: Contents): Promise<boolean> {
  const { coordinator, clock, random, shape, secrets } = options;
  for (const path of FOLDER_PATHS) {
    const outcome = await ensurePath(coordinator, path);
    refuseDenied(outcome);
    if (outcome.kind !== "ok") return false;
  }
  const words = new DataView(Uint8Array.from(random(SEED_BYTES)).buffer);
  const document: ClusterDocument = {
    format: 1,
    slotCount: 1024,
    ...(options.slotHash === "crc16" && { slotHash: options.slotHash }),
    id: founder?.clusterId ?? hex(random(ID_BYTES)),
    hashSeed: seed ?? { low: words.getUint32(0, true), high: words.getUint32(4, true) },
    segmentBytes: founder?.segmentBytes ?? options.segmentBytes,
    createdMs: clock.wallMs(),
    setsFormed: founder === undefined ? 0 : 1,
    setsRetired: 0,
  };
  const data = clusterDocument.encode(withMode(document, shape.mode ?? "sharded"));
  if (founder !== undefined) writeFounderNote(options.fileSystem, options.directory, founder);
  const others = [
    ...(founder === undefined ? [] : [foundSet(founder, shape)]),
    ...(secrets === undefined
      ? []
      : secretOperations(await coordinator.read(SECRET_PATH), secrets)),
  ];
  const outcome = await (others.length === 0
    ? coordinator.create(CLUSTER_PATH, data, "durable")
    : coordinator.multi([
        { kind: "create", path: CLUSTER_PATH, data, lifetime: "durable" },
        ...others,
      ]));
  refuseDenied(outcome);
  return outcome.kind === "ok" || outcome.kind === "conflict";
}
