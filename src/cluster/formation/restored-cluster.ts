/**
 * Makes the documents of a cluster that is restored from a backup, in one multi, and only where no cluster is.
 *
 * Each set waits for its data (restored-set.ts). The document /restore has the restore's plan, so that all machines restore the same cut.
 * No node reads it.
 */

import type { Clock } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { StoredLines } from "../../store/directory/users-file.ts";
import type { Coordinator, Document, Operation } from "../coordination/coordinator.ts";
import {
  type ClusterDocument,
  type ClusterMode,
  clusterDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
  usersDocument,
  withMode,
  withUsers,
} from "../coordination/documents.ts";
import { ensurePath } from "../coordination/ensure-path.ts";
import {
  CLUSTER_PATH,
  FOLDER_PATHS,
  RESTORE_PATH,
  setPath,
  USERS_PATH,
} from "../coordination/paths.ts";
import { newSet } from "./placement.ts";
import { awaitsData, placeholderOf } from "./restored-set.ts";
import { setIdOf } from "./retired-set.ts";

const UNREACHABLE = "ZooKeeper does not answer: run this command again";

export interface RestoredShape {
  readonly clusterId: string;
  readonly hashSeed: ClusterDocument["hashSeed"];
  readonly segmentBytes: number;
  readonly slotHash: SlotHash;
  readonly mode: ClusterMode;
  readonly databases: number | undefined;
  readonly users: StoredLines;
  readonly sets: readonly {
    readonly slots: readonly SlotRange[];
    readonly replicationFactor: number;
    readonly writeQuorum: number;
  }[];
}

export interface RestoredCluster {
  readonly clusterId: string;
  readonly plan: Uint8Array;
}

/** Returns undefined if there is no cluster. Throws StartupError if there is one that no restore has made. */
export async function readRestoredCluster(
  coordinator: Coordinator,
): Promise<RestoredCluster | undefined> {
  const cluster = await read(coordinator, CLUSTER_PATH);
  if (cluster === undefined) return undefined;
  const { id } = clusterDocument.parse(CLUSTER_PATH, cluster.data);
  const plan = await read(coordinator, RESTORE_PATH);
  if (plan === undefined)
    throw new StartupError(
      `ZooKeeper has cluster ${id} at this path, and a restore never overwrites one: name a new path, as in host:2181/dkv-restored, and start no node with it before this command has run`,
    );
  return { clusterId: id, plan: plan.data };
}

/** Returns the cluster that is there afterwards: that of another machine, if that came first. Throws StartupError. */
export async function makeRestoredCluster(
  coordinator: Coordinator,
  clock: Clock,
  shape: RestoredShape,
  plan: Uint8Array,
): Promise<RestoredCluster> {
  for (const path of FOLDER_PATHS) {
    const outcome = await ensurePath(coordinator, path);
    if (outcome.kind !== "ok") throw errorOf(outcome);
  }
  const create = (path: string, data: Uint8Array): Operation => ({
    kind: "create",
    path,
    data,
    lifetime: "durable",
  });
  const nowMs = Math.floor(clock.wallMs());
  const users = {
    format: 1 as const,
    version: nowMs,
    usersVersion: nowMs,
    users: [...shape.users],
    holders: [],
  };
  const outcome = await coordinator.multi([
    create(CLUSTER_PATH, clusterDocument.encode(clusterOf(shape, nowMs))),
    create(RESTORE_PATH, plan),
    ...setsOf(shape).map((set) => create(setPath(set.id), replicaSetDocument.encode(set))),
    ...(shape.users.size > 0 ? [create(USERS_PATH, usersDocument.encode(users))] : []),
  ]);
  const made = await readRestoredCluster(coordinator);
  if (made !== undefined) return made;
  if (outcome.kind !== "conflict") throw errorOf(outcome);
  throw new StartupError(
    "ZooKeeper has documents of another cluster at this path: name a new path",
  );
}

/** Returns true if no node has brought the set's data yet. `number` counts from 0. Throws StartupError. */
export async function isAwaitingData(
  coordinator: Coordinator,
  clusterId: string,
  number: number,
): Promise<boolean> {
  const path = setPath(setIdOf(clusterId, number));
  const set = await read(coordinator, path);
  return set !== undefined && awaitsData(replicaSetDocument.parse(path, set.data));
}

function clusterOf(shape: RestoredShape, createdMs: number): ClusterDocument {
  const { clusterId, hashSeed, segmentBytes, slotHash, databases } = shape;
  const document: ClusterDocument = {
    format: 1,
    id: clusterId,
    slotCount: 1024,
    ...(slotHash === "crc16" && { slotHash }),
    hashSeed: { low: hashSeed.low >>> 0, high: hashSeed.high >>> 0 },
    segmentBytes,
    databases,
    createdMs,
    setsFormed: shape.sets.length,
    setsRetired: 0,
  };
  return withMode(shape.users.size > 0 ? withUsers(document) : document, shape.mode);
}

function setsOf({ clusterId, sets }: RestoredShape): ReplicaSetDocument[] {
  return sets.map((set, number) => {
    const id = setIdOf(clusterId, number);
    return newSet(id, [placeholderOf(id)], set.slots, set);
  });
}

async function read(coordinator: Coordinator, path: string): Promise<Document | undefined> {
  const outcome = await coordinator.read(path, { fresh: true });
  if (outcome.kind === "unavailable") throw errorOf(outcome);
  return outcome.kind === "ok" ? outcome : undefined;
}

function errorOf({ reason }: { readonly kind: string; readonly reason?: string }): StartupError {
  return new StartupError(
    reason === "denied"
      ? "ZooKeeper denies access to this path: give the nodes' cluster-secret or zookeeper-auth, with --config"
      : UNREACHABLE,
  );
}
