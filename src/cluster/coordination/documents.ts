/**
 * The documents of a cluster: JSON in UTF-8, at most 256 KiB, with a `format` number each. This is their
 * specification; a node that cannot read one says why and changes nothing.
 *
 *     {"format":1,"id":"…","epoch":7,"phase":"ACTIVE","writer":"…","claim":"…","members":[…],…}
 *
 * A format grows by a new number, never by a field more: an old node that ignored a field would write the document
 * back without it. So unknown fields are refused, and a newer format is an error that says so.
 *
 * What parse returns has passed every check below, the ones across fields included; encode asserts the same, so no
 * node can write what others cannot read.
 */

import { z } from "zod";
import { assert } from "../../base/assert.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { DOCUMENT_BYTES_MAX } from "./coordinator.ts";
import { ID } from "./paths.ts";

export const DOCUMENT_FORMAT = 1;
/** The format of a plain cluster's document. An older node refuses it with the words that a newer dkv has written it. */
const PLAIN_FORMAT = 2;
/** Likewise for a cluster with the slot hash crc16, in either mode. */
const CRC16_FORMAT = 3;
/** Likewise for a cluster that has stored users, with either hash. */
const USERS_FORMAT = 4;
/** Members, learners: far more than any replication factor in use, so that documents stay small. */
const NODES_PER_SET_MAX = 32;
const TEXT_MAX = 255;
/** Documents of each kind that are kept as they were understood. */
const RECENT_MAX = 32;
/** A larger document is kept without others. */
const RECENT_BYTES_MAX = 32 * 1024;
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** sharded: clients see Redis Cluster. plain: one replica set has all keys and databases, and clients see one Redis. */
export type ClusterMode = "sharded" | "plain";

/** Bytes are not the document that should be there. */
export class DocumentError extends Error {
  override readonly name = "DocumentError";
  readonly path: string;
  /** As in `members.0.incarnation`; empty when it is about the whole. */
  readonly field: string;

  constructor(problem: string, place: { path: string; field?: string; cause?: unknown }) {
    const field = place.field ?? "";
    const where = field === "" ? place.path : `${place.path}, field ${field}`;
    super(`${where}: ${problem}`, { cause: place.cause });
    this.path = place.path;
    this.field = field;
  }
}

const id = z.string().regex(ID, "expected 40 hexadecimal digits");
const nonce = z.string().regex(/^[0-9a-f]{32}$/, "expected 32 hexadecimal digits");
const count = z.int().min(0);
/** Grows whenever a node cannot prove that it kept what it acknowledged. */
const incarnation = z.int().min(1);
const port = z.int().min(1).max(65_535);
const host = z
  .string()
  .max(TEXT_MAX)
  .regex(/^[A-Za-z0-9_.:-]+$/, "expected an address or a host name");
const slot = z
  .int()
  .min(0)
  .max(SLOT_COUNT - 1);
const uint32 = z.int().min(0).max(0xffff_ffff);
const format = z.literal(DOCUMENT_FORMAT);

/** Both ends included, ascending, neither overlapping nor touching: one way to write a set of slots. */
const slotRanges = z
  .array(z.strictObject({ start: slot, end: slot }))
  .max(SLOT_COUNT / 2)
  .superRefine((ranges, context) => {
    let next = 0;
    for (const [index, range] of ranges.entries()) {
      if (range.start < next || range.end < range.start) {
        const message = "ranges must ascend and not touch";
        context.addIssue({ code: "custom", message, path: [index] });
      }
      next = range.end + 2;
    }
  });

const clusterSchema = z
  .strictObject({
    format: z.literal([DOCUMENT_FORMAT, PLAIN_FORMAT, CRC16_FORMAT, USERS_FORMAT]),
    id,
    /** Fixed: keys are routed by it. */
    slotCount: z.literal(SLOT_COUNT),
    /** Fixed, too. Missing: crc32. */
    slotHash: z.literal("crc16").optional(),
    /** The order hash of every directory in the cluster, so that tables can be sent as they are. */
    hashSeed: z.strictObject({ low: uint32, high: uint32 }),
    /** Of every log in the cluster, so that each node has room for the frames of any other; missing: of the node's choice. */
    segmentBytes: count.optional(),
    /** Missing: sharded. So a node that does not know plain clusters refuses only those. */
    mode: z.literal("plain").optional(),
    /** The number of databases at every node of a plain cluster; missing until a node has written its own. */
    databases: z.int().min(1).max(DATABASE_COUNT_MAX).optional(),
    createdMs: count,
    /** Replica sets that were ever formed, so that no id is given twice; 0: the first ones are still to be formed. */
    setsFormed: count,
    /** As many of them have been retired: the others must have a document, or documents have been lost. */
    setsRetired: count,
  })
  .refine(
    ({ format, slotHash }) =>
      format === USERS_FORMAT || (format === CRC16_FORMAT) === (slotHash === "crc16"),
    { message: "goes with format 3", path: ["slotHash"] },
  )
  .refine(
    ({ format, mode }) =>
      format >= CRC16_FORMAT || (format === PLAIN_FORMAT) === (mode === "plain"),
    {
      message: "goes with format 2",
      path: ["mode"],
    },
  );

const nodeSchema = z.strictObject({
  format,
  id,
  /** What clients and peers are told; checked on every start, since addresses change. */
  host,
  port,
  peerPort: port,
  /** Empty: none. */
  hostname: z.union([z.literal(""), host]),
  incarnation,
  /** The kernel's boot id: a change without a clean stop means that unsynced data may be gone. */
  bootId: z.uuid(),
  /** Of dkv. It tells which formats of the log the node reads (base/record/formats.ts). */
  version: z.string().min(1).max(TEXT_MAX),
  /** For clients with TLS; the same as `port` if the node has no port in clear. */
  tlsPort: port.optional(),
  /** For nodes with TLS; the same as `peerPort` if the node accepts no other. */
  tlsPeerPort: port.optional(),
});

/**
 * Older nodes refuse a node's document with another field or format, and would lose that node. So the TLS ports are stored
 * as build metadata of the version, which those nodes ignore: `0.14.0+tls.6380.17379`, with 0 for a port that is missing.
 */
const TLS_PORTS = /\+tls\.(\d+)\.(\d+)$/;

function storedNode({ tlsPort = 0, tlsPeerPort = 0, ...node }: NodeDocument): object {
  if (tlsPort === 0 && tlsPeerPort === 0) return node;
  return { ...node, version: `${node.version}+tls.${tlsPort}.${tlsPeerPort}` };
}

const storedNodeSchema = nodeSchema
  .omit({ tlsPort: true, tlsPeerPort: true })
  .transform((node): NodeDocument => {
    const found = TLS_PORTS.exec(node.version);
    if (found === null) return node;
    const tlsPort = Number(found[1]);
    const tlsPeerPort = Number(found[2]);
    return {
      ...node,
      version: node.version.slice(0, found.index),
      ...(tlsPort !== 0 && { tlsPort }),
      ...(tlsPeerPort !== 0 && { tlsPeerPort }),
    };
  })
  .pipe(nodeSchema);

const presenceSchema = z.strictObject({
  format,
  nodeId: id,
  incarnation,
  /** The set that the node has a part in, or whose data its directory holds; empty: none. */
  setId: z.union([z.literal(""), id]),
  /** New with every session: tells a node's own leftover from another process with the same id. */
  sessionNonce: nonce,
});

const sessionSchema = z.strictObject({
  format,
  /** As the ensemble has granted it: it may keep what the session has made for so long after its process has ended. */
  timeoutMs: count,
});

const sentinelSchema = z.strictObject({
  format,
  nodeId: id,
  /** The Sentinel port that clients are told, at the host of the node's document. */
  port,
});

const member = z.strictObject({ nodeId: id, incarnation });

const replicaSetSchema = z
  .strictObject({
    format,
    id,
    epoch: count,
    phase: z.enum(["ACTIVE", "RECOVERING"]),
    /** While RECOVERING: the claimant. */
    writer: id.nullable(),
    /** Of the claim that made this epoch: its author recognises its own write by it. */
    claim: nonce.nullable(),
    members: z.array(member).max(NODES_PER_SET_MAX),
    /** Q, the writer included. */
    writeQuorum: z.int().min(1).max(NODES_PER_SET_MAX),
    /** The Q that a set grows to which began with one member. Only in a plain or a restored cluster, and only until it is reached. */
    targetQuorum: z.int().max(NODES_PER_SET_MAX).optional(),
    /** N, the writer included. */
    replicationFactor: z.int().min(1).max(NODES_PER_SET_MAX),
    learners: z.array(member).max(NODES_PER_SET_MAX),
    slots: slotRanges,
    /** It gets no slots any more, and goes when it has none. */
    isDraining: z.boolean(),
  })
  .superRefine((set, context) => {
    const refuse = (field: string, message: string) =>
      context.addIssue({ code: "custom", message, path: [field] });
    const members = new Set(set.members.map((each) => each.nodeId));
    const all = new Set([...members, ...set.learners.map((each) => each.nodeId)]);
    if (all.size !== set.members.length + set.learners.length) refuse("members", "a node twice");
    if (set.writeQuorum > set.replicationFactor)
      refuse("writeQuorum", "more than there are copies");
    const { targetQuorum: target } = set;
    if (target !== undefined && (target <= set.writeQuorum || target > set.replicationFactor))
      refuse("targetQuorum", "not above the write quorum, or more than there are copies");
    if (set.members.length < set.writeQuorum) refuse("members", "fewer than the write quorum");
    if (set.writer !== null && !members.has(set.writer)) refuse("writer", "not a member");
    if (set.writer === null && set.phase === "ACTIVE") refuse("writer", "none, but ACTIVE");
    if ((set.writer === null) !== (set.claim === null)) refuse("claim", "goes with the primary");
  });

const slotMoveSchema = z
  .strictObject({
    format,
    id,
    source: id,
    destination: id,
    slots: slotRanges.min(1),
    /** FLIPPED and ABORTED are decisions: final, whatever becomes of source and destination. */
    state: z.enum(["MIGRATING", "FREEZING", "FLIPPED", "ABORTED"]),
    /** Versions of both replica-set documents that the flip has demanded; before it, of when the move was planned. */
    sourceVersion: count,
    destinationVersion: count,
  })
  .superRefine((move, context) => {
    if (move.source === move.destination)
      context.addIssue({ code: "custom", message: "the source itself", path: ["destination"] });
  });

const holder = z.strictObject({
  nodeId: id,
  /** The nodes that may renew its lease (users/user-lease.ts). Empty: it needs no lease, and each change waits for it. */
  witnesses: z.array(id).max(NODES_PER_SET_MAX),
  /** The version of the change that found the node absent. Nothing renews its lease until it writes its entry again. */
  dismissedAt: count.optional(),
});

const usersSchema = z.strictObject({
  format,
  /** Grows with each write. It begins at the wall clock, so it also grows if the document is lost and made again. */
  version: count,
  /** The version at which `users` were last written. */
  usersVersion: count,
  /** Names and rules, one character a byte. Passwords are hashes. */
  users: z.array(z.tuple([z.string(), z.string()])),
  /** The nodes that may admit clients. */
  holders: z.array(holder),
});

export type ClusterDocument = z.infer<typeof clusterSchema>;
export type NodeDocument = z.infer<typeof nodeSchema>;
export type PresenceDocument = z.infer<typeof presenceSchema>;
export type SessionDocument = z.infer<typeof sessionSchema>;
export type SentinelDocument = z.infer<typeof sentinelSchema>;
export type ReplicaSetDocument = z.infer<typeof replicaSetSchema>;
export type SlotMoveDocument = z.infer<typeof slotMoveSchema>;
export type UsersDocument = z.infer<typeof usersSchema>;
export type UserHolder = z.infer<typeof holder>;

export interface DocumentCodec<T> {
  encode(document: T): Uint8Array;
  /** Throws DocumentError and nothing else; `path` is for its message. */
  parse(path: string, data: Uint8Array): T;
}

export const clusterDocument: DocumentCodec<ClusterDocument> = codec(clusterSchema, USERS_FORMAT);
export const nodeDocument: DocumentCodec<NodeDocument> = codec(
  storedNodeSchema,
  DOCUMENT_FORMAT,
  storedNode,
);
export const presenceDocument: DocumentCodec<PresenceDocument> = codec(presenceSchema);
export const sessionDocument: DocumentCodec<SessionDocument> = codec(sessionSchema);
export const sentinelDocument: DocumentCodec<SentinelDocument> = codec(sentinelSchema);
export const replicaSetDocument: DocumentCodec<ReplicaSetDocument> = codec(replicaSetSchema);
export const slotMoveDocument: DocumentCodec<SlotMoveDocument> = codec(slotMoveSchema);
export const usersDocument: DocumentCodec<UsersDocument> = codec(usersSchema);

export function hasUsers({ format }: ClusterDocument): boolean {
  return format === USERS_FORMAT;
}

export function withUsers(cluster: ClusterDocument): ClusterDocument {
  return { ...cluster, format: USERS_FORMAT };
}

export function modeOf({ mode }: ClusterDocument): ClusterMode {
  return mode ?? "sharded";
}

export function withMode(
  { mode: _, databases, ...rest }: ClusterDocument,
  mode: ClusterMode,
): ClusterDocument {
  const document: ClusterDocument =
    mode === "plain"
      ? { ...rest, format: PLAIN_FORMAT, mode, ...(databases !== undefined && { databases }) }
      : { ...rest, format: DOCUMENT_FORMAT };
  if (hasUsers(rest)) return withUsers(document);
  return rest.slotHash === "crc16" ? { ...document, format: CRC16_FORMAT } : document;
}

function codec<T>(
  schema: z.ZodType<T>,
  formatMax = DOCUMENT_FORMAT,
  toStored: (document: T) => unknown = (document) => document,
): DocumentCodec<T> {
  /** By their text, oldest first: several parts of a node read each change of a document. */
  const recent = new Map<string, T>();
  return {
    encode(document) {
      const stored = toStored(document);
      assert(schema.safeParse(stored).success, "document that no node could read");
      const data = new TextEncoder().encode(JSON.stringify(stored));
      assert(data.length <= DOCUMENT_BYTES_MAX, "document too large");
      return data;
    },
    parse(path, data) {
      const text = textOf(path, data);
      const known = recent.get(text);
      if (known !== undefined) return known;
      const value = parseJson(path, text);
      checkFormat(path, value, formatMax);
      const result = schema.safeParse(value);
      if (result.success) {
        if (text.length > RECENT_BYTES_MAX) recent.clear();
        if (recent.size === RECENT_MAX) recent.delete(recent.keys().next().value!);
        recent.set(text, deepFreeze(result.data));
        return result.data;
      }
      const issue = result.error.issues[0];
      const field = issue?.path.join(".") ?? "";
      throw new DocumentError(issue?.message ?? "invalid", { path, field });
    },
  };
}

/** What is shared stays as it is. */
function deepFreeze<T>(value: T): T {
  if (typeof value === "object" && value !== null) Object.values(value).forEach(deepFreeze);
  return Object.freeze(value);
}

function textOf(path: string, data: Uint8Array): string {
  if (data.length > DOCUMENT_BYTES_MAX) throw new DocumentError("too large", { path });
  try {
    return UTF8.decode(data);
  } catch (cause) {
    throw new DocumentError("not JSON", { path, cause });
  }
}

function parseJson(path: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new DocumentError("not JSON", { path, cause });
  }
}

/** Before the fields: a newer format explains itself better than the first field that is strange. */
function checkFormat(path: string, value: unknown, formatMax: number): void {
  if (typeof value !== "object" || value === null || Array.isArray(value))
    throw new DocumentError("not a JSON object", { path });
  const found = Object.hasOwn(value, "format") ? (value as { format: unknown }).format : undefined;
  if (typeof found === "number" && found > formatMax) {
    const problem = `format ${found} is of a newer version of dkv; this one reads up to ${formatMax}`;
    throw new DocumentError(problem, { path, field: "format" });
  }
}
