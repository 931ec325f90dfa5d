/**
 * Where the documents of a cluster are, below its chroot:
 *
 *     /cluster              cluster document: made once; what changes is its mode, its number of databases, and how many sets it has had
 *     /nodes/<node id>      node document: durable, what the node says of itself
 *     /nodes/<node id>@<zone>@<machine>   empty and durable: the node's place, if it names one (places.ts)
 *     /presence/<node id>   node presence: ephemeral, ends with the node's session
 *     /presence/<node id>.session   how long that session lasts without a word; ephemeral as well
 *     /presence/<node id>.sentinel  the node's Sentinel port, if it has one; ephemeral as well
 *     /presence/<node id>.rival     a second process of the node waits, with this log (node/rivalry.ts); ephemeral as well
 *     /presence/<node id>.plain     empty: the node acts in the plain mode; ephemeral as well
 *     /presence/<node id>.priority.<number>   empty: its replica-priority, unless that is the default (priorities.ts); ephemeral as well
 *     /presence/<node id>.relieved  empty: it has lately handed over for a reason (leadership/spread-cooldown.ts); ephemeral as well
 *     /sets/<set id>        replica-set document: who holds the data, who writes; gone when it is retired
 *     /given-up/<set id>    the epoch in which an operator has last given up writes of the set (given-up.ts)
 *     /moves/<move id>      slot-move document: one running move
 *     /users                users document: made with the first user, and never removed
 *     /loaded-users         the configurations of users that the cluster has loaded (users/loaded-users.ts)
 *     /secret               the fingerprints of the cluster's secrets (secret-keeper.ts)
 *     /probe-<number>       empty and ephemeral, for a moment: it shows a node the access list for its logins
 *     /restore              the plan of the restore that has made the cluster, if one has
 *     /recovery             the turn of `dkv cluster recover`, if that has run here (recovery/recover-cluster.ts)
 *     /orphans/<node id>    node document of a node that misses its cluster here; ephemeral
 *
 * The chroot is the one of the connection string, or else `/dkv`. Clusters whose string names none, and that were made
 * when it was the root then, stay there.
 */
import { assert } from "../../base/assert.ts";

export const CHROOT_DEFAULT = "/dkv";
export const CLUSTER_PATH = "/cluster";
export const NODES_PATH = "/nodes";
export const PRESENCE_PATH = "/presence";
export const SETS_PATH = "/sets";
export const MOVES_PATH = "/moves";
export const GIVEN_UP_PATH = "/given-up";
export const USERS_PATH = "/users";
export const LOADED_USERS_PATH = "/loaded-users";
export const SECRET_PATH = "/secret";
export const RESTORE_PATH = "/restore";
export const RECOVERY_PATH = "/recovery";
export const ORPHANS_PATH = "/orphans";
export const SENTINEL_SUFFIX = ".sentinel";
const PLAIN_MARK = ".plain";
const COOLDOWN_SUFFIX = ".relieved";

/** The folders that the first node makes (ensurePath). */
export const FOLDER_PATHS: readonly string[] = [NODES_PATH, PRESENCE_PATH, SETS_PATH, MOVES_PATH];

/** All that a cluster keeps in its chroot, which may also have the paths of other clusters. Only these get its access list. */
export const OWN_PATHS: readonly string[] = [
  ...[CLUSTER_PATH, USERS_PATH, LOADED_USERS_PATH, SECRET_PATH, RESTORE_PATH, RECOVERY_PATH],
  ...[...FOLDER_PATHS, GIVEN_UP_PATH, ORPHANS_PATH],
];

/** Nodes, sets, moves and the cluster itself are named by 40 hexadecimal digits. */
export const ID = /^[0-9a-f]{40}$/;

export function nodePath(nodeId: string): string {
  return below(NODES_PATH, nodeId);
}

export function probePath(fraction: number): string {
  return `/probe-${Math.floor(fraction * Number.MAX_SAFE_INTEGER)}`;
}

export function orphanPath(nodeId: string): string {
  return below(ORPHANS_PATH, nodeId);
}

export function presencePath(nodeId: string): string {
  return below(PRESENCE_PATH, nodeId);
}

/** Nodes that know nothing of it pass it over, since its name is no id. */
export function sessionPath(nodeId: string): string {
  return `${presencePath(nodeId)}.session`;
}

/** Passed over in the same way. As a field of the node's document, the port would make that unreadable for older nodes. */
export function sentinelPath(nodeId: string): string {
  return `${presencePath(nodeId)}${SENTINEL_SUFFIX}`;
}

export function rivalPath(nodeId: string): string {
  return `${presencePath(nodeId)}.rival`;
}

export function givenUpPath(setId: string): string {
  return below(GIVEN_UP_PATH, setId);
}

export function plainMarkPath(nodeId: string): string {
  return `${presencePath(nodeId)}${PLAIN_MARK}`;
}

/** `names`: the children of PRESENCE_PATH. */
export function hasPlainMark(names: readonly string[]): boolean {
  return names.some((name) => name.endsWith(PLAIN_MARK));
}

export function spreadCooldownPath(nodeId: string): string {
  return `${presencePath(nodeId)}${COOLDOWN_SUFFIX}`;
}

/** Returns the ids of the nodes with that mark. `names`: the children of PRESENCE_PATH. */
export function relievedNodesOf(names: readonly string[]): Set<string> {
  const marks = names.filter((name) => name.endsWith(COOLDOWN_SUFFIX));
  return new Set(marks.map((name) => name.slice(0, -COOLDOWN_SUFFIX.length)));
}

export function setPath(setId: string): string {
  return below(SETS_PATH, setId);
}

export function movePath(moveId: string): string {
  return below(MOVES_PATH, moveId);
}

/** Children that are no ids were put there by somebody else: they are not looked at. */
export function idsOf(names: readonly string[], suffix = ""): string[] {
  const stems = names.filter((name) => name.endsWith(suffix));
  return stems
    .map((name) => name.slice(0, name.length - suffix.length))
    .filter((id) => ID.test(id));
}

function below(folder: string, id: string): string {
  assert(ID.test(id), "id of a document");
  return `${folder}/${id}`;
}
