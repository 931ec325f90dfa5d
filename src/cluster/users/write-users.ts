/**
 * Conditional writes of the users document.
 *
 * The first one also raises the format of the cluster's document. It lists every node as a holder without witnesses:
 * until a node has seen the document, it has no lease that could end.
 * Any write is refused while a registered node would not understand one of its new rules.
 */
import { OLDEST_PEER } from "../../base/oldest-peer.ts";
import { ruleUnknownTo } from "../../base/record/formats.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { refusalOfSize, type StoredLines } from "../../store/directory/users-file.ts";
import type { Coordinator, Document, Operation } from "../coordination/coordinator.ts";
import {
  clusterDocument,
  DocumentError,
  hasUsers,
  nodeDocument,
  type UserHolder,
  type UsersDocument,
  usersDocument,
  withUsers,
} from "../coordination/documents.ts";
import { CLUSTER_PATH, idsOf, NODES_PATH, nodePath, USERS_PATH } from "../coordination/paths.ts";
import { fitsCoordinator } from "./held-users.ts";

/** Attempts. Each conflict means that another write has succeeded. */
const TRIES_MAX = 64;

export const UNREACHABLE = new CommandError(
  "TRYAGAIN the coordinator cannot be asked now: the users are unchanged",
);
export const CONTENDED = new CommandError(
  "TRYAGAIN other changes of the users came first: this one is not stored",
);
const IN_DOUBT = new CommandError(
  "UNKNOWN the coordinator has not answered, so the users may have changed: send the command again",
);
const DENIED = new CommandError(
  "ERR the coordinator denies access to the cluster's documents: check cluster-secret and zookeeper-auth",
);
const NO_CLUSTER = new CommandError(
  "ERR the coordinator has no cluster at this address: check the directive zookeeper",
);
const LOST = new CommandError(
  `ERR the cluster has had users, and its document ${USERS_PATH} is missing: \`dkv users reset --all\` makes an empty one`,
);
const TOO_MANY_NODES = new CommandError(
  "ERR the users and the nodes do not fit one document: delete users, or CLUSTER FORGET nodes that are gone",
);

/** Returns true for an error after which the same write may succeed. */
export function isPassing(error: unknown): boolean {
  return error === UNREACHABLE || error === IN_DOUBT || error === CONTENDED;
}

export interface UsersEdit {
  /** Returns the new users. `lines` is undefined if there is no document; undefined as a result writes nothing. A cluster gets no document for no users. */
  edit(lines: StoredLines | undefined): StoredLines | undefined;
  /** Returns true for a holder that seems to be gone. */
  isAbsent?(nodeId: string): boolean;
  /** Whether a document that is lost or damaged is replaced. */
  readonly startsOver?: boolean;
  readonly wallMs: number;
}

export interface WrittenUsers {
  readonly document: UsersDocument;
  readonly data: Uint8Array;
  readonly isFirst: boolean;
}

/** Returns undefined if there was nothing to write. Throws CommandError or DocumentError. */
export async function writeUsers(
  coordinator: Coordinator,
  change: UsersEdit,
): Promise<WrittenUsers | undefined> {
  for (let tried = 0; tried < TRIES_MAX; tried++) {
    const planned = await plan(coordinator, change);
    if (planned === undefined) return undefined;
    const { kind } = await coordinator.multi(planned.operations);
    if (kind === "ok") return planned;
    if (kind !== "conflict") throw kind === "unknown" ? IN_DOUBT : UNREACHABLE;
  }
  throw CONTENDED;
}

async function plan(
  coordinator: Coordinator,
  change: UsersEdit,
): Promise<(WrittenUsers & { readonly operations: Operation[] }) | undefined> {
  // The cluster's document comes first: if it shows users, the read after it finds them.
  const cluster = await readFresh(coordinator, CLUSTER_PATH);
  if (cluster === undefined) throw NO_CLUSTER;
  const known = clusterDocument.parse(CLUSTER_PATH, cluster.data);
  const stored = await readFresh(coordinator, USERS_PATH);
  const before = stored && parseStored(stored, change);
  if (before === undefined && hasUsers(known) && change.startsOver !== true) throw LOST;
  const lines = change.edit(before && new Map(before.users));
  if (lines === undefined || (lines.size === 0 && !stored && !hasUsers(known))) return undefined;
  const refusal = refusalOfSize(lines);
  if (refusal !== undefined) throw new CommandError(refusal);
  const earlier = new Map(before?.users);
  const texts = [...lines].flatMap(([name, text]) => (earlier.get(name) === text ? [] : [text]));
  const isChecked = before === undefined || texts.some((text) => ruleUnknownTo(OLDEST_PEER, text));
  const nodes = isChecked ? await checkNodes(coordinator, texts) : new Map<string, never>();
  const document = nextDocument(before, lines, [...nodes.keys()], change);
  const data = usersDocument.encode(document);
  const operations: Operation[] = [
    stored === undefined
      ? { kind: "create", path: USERS_PATH, data, lifetime: "durable" }
      : { kind: "write", path: USERS_PATH, data, version: stored.version },
    ...nodes.values(),
  ];
  if (!hasUsers(known)) {
    const raised = clusterDocument.encode(withUsers(known));
    operations.push({ kind: "write", path: CLUSTER_PATH, data: raised, version: cluster.version });
  }
  return { document, data, isFirst: before === undefined, operations };
}

/** Removes holders, unless they have written their entries again. Gives up if the coordinator cannot be reached. */
export async function removeHolders(
  coordinator: Coordinator,
  isRemoved: (holder: UserHolder) => boolean,
): Promise<void> {
  for (let tried = 0; tried < TRIES_MAX; tried++) {
    const read = await coordinator.read(USERS_PATH, { fresh: true });
    const before = read.kind === "ok" ? parseStored(read, { startsOver: true }) : undefined;
    if (read.kind !== "ok" || before?.holders.some(isRemoved) !== true) return;
    const holders = before.holders.filter((holder) => !isRemoved(holder));
    const data = usersDocument.encode({ ...before, version: before.version + 1, holders });
    if ((await coordinator.write(USERS_PATH, data, read.version)).kind !== "conflict") return;
  }
}

/** Returns undefined if the document is missing. Throws UNREACHABLE. */
export async function readFresh(
  coordinator: Coordinator,
  path: string,
): Promise<Document | undefined> {
  const read = await coordinator.read(path, { fresh: true });
  if (read.kind === "unavailable") throw read.reason === "denied" ? DENIED : UNREACHABLE;
  return read.kind === "ok" ? read : undefined;
}

function parseStored(
  { data }: Document,
  { startsOver }: Pick<UsersEdit, "startsOver">,
): UsersDocument | undefined {
  let problem: string;
  try {
    return usersDocument.parse(USERS_PATH, data);
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    problem = damageOf(error);
  }
  if (startsOver === true) return undefined;
  throw new CommandError(problem);
}

/** Returns the error reply for a users document that cannot be read. */
export function damageOf({ message }: DocumentError): string {
  return `ERR ${message}. If the document is damaged, \`dkv users reset --all\` makes an empty one`;
}

function nextDocument(
  before: UsersDocument | undefined,
  lines: StoredLines,
  nodeIds: readonly string[],
  { isAbsent, wallMs }: UsersEdit,
): UsersDocument {
  const version = before === undefined ? Math.max(1, Math.floor(wallMs)) : before.version + 1;
  const dismiss = (holder: UserHolder): UserHolder =>
    holder.witnesses.length > 0 && isAbsent?.(holder.nodeId) === true
      ? { ...holder, dismissedAt: holder.dismissedAt ?? version }
      : holder;
  const holders =
    before?.holders.map(dismiss) ?? nodeIds.map((nodeId) => ({ nodeId, witnesses: [] }));
  const document = {
    format: 1 as const,
    version,
    usersVersion: version,
    users: [...lines],
    holders,
  };
  if (!fitsCoordinator(document)) throw TOO_MANY_NODES;
  return document;
}

/**
 * Returns for each node the condition that its document stays the same. Throws CommandError if a node does not know all
 * rules in `texts`.
 */
async function checkNodes(
  coordinator: Coordinator,
  texts: readonly string[],
): Promise<Map<string, Operation>> {
  const listed = await coordinator.list(NODES_PATH);
  if (listed.kind !== "ok") throw UNREACHABLE;
  const checks = new Map<string, Operation>();
  for (const nodeId of idsOf(listed.names)) {
    const path = nodePath(nodeId);
    const read = await coordinator.read(path);
    if (read.kind === "unavailable") throw UNREACHABLE;
    if (read.kind === "missing") continue;
    const { host, port, version } = nodeDocument.parse(path, read.data);
    const rule = texts.map((text) => ruleUnknownTo(version, text)).find(Boolean);
    if (rule !== undefined)
      throw new CommandError(
        `ERR node ${nodeId} at ${host}:${port} runs dkv ${version}, which does not know the rule '${rule}': upgrade it first, or CLUSTER FORGET it if it is gone for good`,
      );
    checks.set(nodeId, { kind: "check", path, version: read.version });
  }
  return checks;
}
