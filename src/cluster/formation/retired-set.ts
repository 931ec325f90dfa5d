/**
 * How a drained replica set is retired, and how its nodes learn of it.
 *
 *     draining, without slots, named by no move ──► one multi: its document is removed, and the cluster's document counts it
 *     a node does not find its set's document ────► retired only if the cluster's document accounts for the missing one
 *
 * - A move is created in a multi that checks both of its sets: the source still owns the slots, and the destination does not
 *   drain. So once a set's document shows that it drains and has no slots, every move that names the set can be seen. A flip
 *   depends on the version of the document, as the removal does.
 * - If a document is missing but not counted, it was lost, or this is another ensemble, or an older state of it. Then
 *   nothing happens: a writer continues to serve, and nothing is deleted.
 */
import type { Coordinator, Document } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ClusterDocument,
  clusterDocument,
  DocumentError,
  replicaSetDocument,
  slotMoveDocument,
} from "../coordination/documents.ts";
import {
  CLUSTER_PATH,
  idsOf,
  MOVES_PATH,
  movePath,
  SETS_PATH,
  setPath,
} from "../coordination/paths.ts";

/** Returns the id of a new set. `formed`: the number of sets that were formed before it. */
export function setIdOf(clusterId: string, formed: number): string {
  return new Bun.CryptoHasher("sha1").update(`${clusterId}/${formed}`).digest("hex");
}

/** Returns the number of sets that must exist now. */
export function countSets({ setsFormed, setsRetired }: ClusterDocument): number {
  return setsFormed - setsRetired;
}

/**
 * Removes the document of a set that drains and has no slots. The set's writer calls this, but any node may: a set without
 * slots serves no client. The set's nodes notice by fateOfSet() whether it has happened. May throw DocumentError.
 */
export async function retireSet(coordinator: Coordinator, setId: string): Promise<void> {
  const cluster = await readCluster(coordinator);
  const path = setPath(setId);
  const read = await coordinator.read(path);
  if (cluster === undefined || cluster === null || read.kind !== "ok") return;
  const set = replicaSetDocument.parse(path, read.data);
  if (!set.isDraining || set.slots.length > 0) return;
  // Read after the set's document, so that all moves from before are seen.
  if ((await isInMove(coordinator, setId)) !== false) return;
  const { document, version } = cluster;
  const counted = { ...document, setsRetired: document.setsRetired + 1 };
  await coordinator.multi([
    { kind: "remove", path, version: read.version },
    { kind: "write", path: CLUSTER_PATH, version, data: clusterDocument.encode(counted) },
  ]);
}

/** Finds out what has happened to a set whose document was not found. Undefined: call again. */
export async function fateOfSet(
  coordinator: Coordinator,
  clusterId: string,
  setId: string,
): Promise<"there" | "retired" | "lost" | undefined> {
  const before = await readCluster(coordinator);
  const listed = await coordinator.list(SETS_PATH);
  const after = await readCluster(coordinator);
  if (before === undefined || after === undefined || listed.kind === "unavailable")
    return undefined;
  if (before === null || after === null || listed.kind === "missing") return "lost";
  // Each change of the sets changes this document, too.
  if (after.version !== before.version) return undefined;
  const ids = idsOf(listed.names);
  if (ids.includes(setId)) return "there";
  const { id, setsFormed } = after.document;
  const isWhole = id === clusterId && ids.length === countSets(after.document);
  return isWhole && wasFormed(id, setsFormed, setId) ? "retired" : "lost";
}

/**
 * Returns true if the cluster has ever formed this set. An ensemble that was restored to an older state may not know the
 * set yet.
 */
function wasFormed(clusterId: string, setsFormed: number, setId: string): boolean {
  for (let at = 0; at < setsFormed; at++) if (setIdOf(clusterId, at) === setId) return true;
  return false;
}

/** Returns null if there is no valid document, undefined if it cannot be read now. */
export async function readCluster(
  coordinator: Coordinator,
): Promise<FoundDocument<ClusterDocument> | null | undefined> {
  const read = await coordinator.read(CLUSTER_PATH, { fresh: true });
  if (read.kind === "missing") return null;
  if (read.kind !== "ok") return undefined;
  try {
    return { document: clusterDocument.parse(CLUSTER_PATH, read.data), version: read.version };
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    return null;
  }
}

/** Returns undefined if the moves cannot be read now. */
async function isInMove(coordinator: Coordinator, setId: string): Promise<boolean | undefined> {
  const listed = await coordinator.list(MOVES_PATH);
  if (listed.kind !== "ok") return undefined;
  for (const id of idsOf(listed.names)) {
    const read = await coordinator.read(movePath(id));
    if (read.kind === "missing") continue;
    if (read.kind !== "ok") return undefined;
    if (names(id, read, setId)) return true;
  }
  return false;
}

function names(id: string, { data }: Document, setId: string): boolean {
  const { source, destination } = slotMoveDocument.parse(movePath(id), data);
  return source === setId || destination === setId;
}
