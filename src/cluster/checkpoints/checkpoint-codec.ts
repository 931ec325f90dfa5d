/**
 * The messages about checkpoints between the nodes of a set, for purpose `bulk`:
 *
 *     writer                              node
 *       ◄─ want ───────────────────────────         only from a node with corrupt tables
 *       ── offer (size, position) ─────────►        repeated until the node fetches
 *       ◄─ fetch (file, offset, length) ───         several at a time: these are the writer's credit
 *       ── chunk (bytes) ──────────────────►        at the writer's configured rate
 *       ◄─ end (installed, unneeded, failed) ─►     (gone)
 *
 * A fetch at the end of a table says that the node has all of it, perhaps from an earlier checkpoint.
 *
 * Any two members also exchange a question and its answer (range-exchange.ts). A node that does not know them logs and drops them.
 *
 * Messages may be lost, repeated or reordered. A message is one part, the head; these two and a chunk have their bytes as a second part:
 *
 *   offset  size
 *        0     8  checksum       XXH64 of head bytes [8, end)
 *        8     4  magic          "dkvC"
 *       12     1  type           index in TYPES
 *       13     1  version        1
 *       14     1  lost keys      1 in an offer with hasLostKeys, else 0
 *       15     1  zero
 *       16     8  bytes checksum XXH64 of the second part, else 0
 *       24     …  the fields in the order below: numbers are varints, runs as in epoch-table.ts
 *
 * All integers are little-endian.
 */
import { assert } from "../../base/assert.ts";
import { CHECKSUM_BYTES, checksumMatches, writeChecksum } from "../../base/bytes/checksum.ts";
import { varintBytes, writeVarint } from "../../base/bytes/varint.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import type { EpochRun } from "../../wal/epoch-runs.ts";
import { readRuns, runsBytes, writeRuns } from "../replication/epoch-table.ts";
import { FieldReader } from "../replication/field-reader.ts";

/** The size of a chunk as nodes request it, and the largest size allowed. */
export const CHUNK_BYTES = 256 * 1024;
export const CHUNK_BYTES_MAX = 1024 * 1024;
/** The largest size of manifest and log, which a node reads into memory as a whole. */
export const PART_BYTES_MAX = 1024 * 1024 * 1024;
const HEAD_BYTES = 24;
/** The largest head: an offer with the runs of an epoch table. */
const HEAD_BYTES_MAX = 1024 * 1024;
const MAGIC = 0x43766b64;
const VERSION = 1;
const TYPES = ["offer", "fetch", "chunk", "end", "want", "question", "answer"] as const;
const OUTCOMES = ["installed", "unneeded", "failed", "gone"] as const;

/** The end of a transfer. "gone": the writer no longer has the checkpoint. The node sends the others. */
export type CheckpointOutcome = (typeof OUTCOMES)[number];

export interface CheckpointOffer {
  readonly type: "offer";
  /** Identifies the checkpoint. */
  readonly id: number;
  /** The writer's epoch. */
  readonly epoch: number;
  readonly seed: HashSeed;
  readonly runs: readonly EpochRun[];
  readonly last: number;
  readonly manifestBytes: number;
  readonly logBytes: number;
  /** Bytes of all files. */
  readonly bytes: number;
  /** See CheckpointFacts. */
  readonly hasLostKeys?: boolean | undefined;
}

/** `file` is a number: manifest, log, then the tables in the order of the manifest. */
export interface CheckpointFetch {
  readonly type: "fetch";
  readonly id: number;
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

export interface CheckpointChunk {
  readonly type: "chunk";
  readonly id: number;
  readonly file: number;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

export interface CheckpointEnd {
  readonly type: "end";
  readonly id: number;
  readonly outcome: CheckpointOutcome;
}

interface CheckpointWant {
  readonly type: "want";
  /** 0: there is no checkpoint yet. */
  readonly id: number;
}

export interface RangeMessage {
  readonly type: "question" | "answer";
  /** Identifies the question. */
  readonly id: number;
  /** The sender's epoch. */
  readonly epoch: number;
  /** See lsm/keys/record-range.ts. */
  readonly bytes: Uint8Array;
}

export type CheckpointMessage =
  | RangeMessage
  | CheckpointWant
  | CheckpointOffer
  | CheckpointFetch
  | CheckpointChunk
  | CheckpointEnd;

/** Returns the parts of the message. Borrows the second one. */
export function encodeCheckpoint(message: CheckpointMessage): Uint8Array[] {
  const numbers = numbersOf(message);
  const runs = message.type === "offer" ? message : undefined;
  const fieldBytes = numbers.reduce((sum, value) => sum + varintBytes(value), 0);
  const head = new Uint8Array(
    HEAD_BYTES + fieldBytes + (runs === undefined ? 0 : runsBytes(runs.runs, runs.last)),
  );
  assert(head.length <= HEAD_BYTES_MAX, "an offer with too many epochs");
  const view = new DataView(head.buffer);
  view.setUint32(8, MAGIC, true);
  head[12] = TYPES.indexOf(message.type);
  head[13] = VERSION;
  if (message.type === "offer" && message.hasLostKeys) head[14] = 1;
  const bytes = "bytes" in message && message.type !== "offer" ? message.bytes : undefined;
  if (bytes !== undefined) writeChecksum(bytes, head, 16);
  let at = HEAD_BYTES;
  for (const value of numbers) at = writeVarint(head, at, value);
  if (runs !== undefined) writeRuns(head, at, runs.runs, runs.last);
  writeChecksum(head.subarray(CHECKSUM_BYTES), head, 0);
  return bytes === undefined ? [head] : [head, bytes];
}

function numbersOf(message: CheckpointMessage): number[] {
  switch (message.type) {
    case "offer": {
      const { id, epoch, seed, manifestBytes, logBytes, bytes } = message;
      return [id, epoch, seed.low >>> 0, seed.high >>> 0, manifestBytes, logBytes, bytes];
    }
    case "fetch":
      return [message.id, message.file, message.offset, message.length];
    case "chunk":
      return [message.id, message.file, message.offset];
    case "question":
    case "answer":
      return [message.id, message.epoch];
    case "want":
      return [message.id];
    case "end":
      return [message.id, OUTCOMES.indexOf(message.outcome)];
  }
}

/** Decodes a message and borrows its bytes; undefined if the parts are not a message. */
export function decodeCheckpoint(parts: readonly Uint8Array[]): CheckpointMessage | undefined {
  const [head, bytes] = parts;
  if (head === undefined || head.length < HEAD_BYTES || head.length > HEAD_BYTES_MAX)
    return undefined;
  const view = new DataView(head.buffer, head.byteOffset, head.length);
  if (view.getUint32(8, true) !== MAGIC || head[13] !== VERSION) return undefined;
  if (head[14]! > 1 || head[15] !== 0) return undefined;
  if (!checksumMatches(head.subarray(CHECKSUM_BYTES), head, 0)) return undefined;
  const type = TYPES[head[12]!];
  const hasBytes = type === "chunk" || type === "question" || type === "answer";
  if (type === undefined || parts.length !== (hasBytes ? 2 : 1)) return undefined;
  if (!hasBytes) {
    if (view.getBigUint64(16, true) !== 0n) return undefined;
  } else if (bytes!.length > CHUNK_BYTES_MAX || !checksumMatches(bytes!, head, 16))
    return undefined;
  const reader = new FieldReader(head, HEAD_BYTES, head.length);
  const message = readFields(type, reader, bytes);
  if (!reader.isDone || message === undefined || !isWellFormed(message)) return undefined;
  return head[14] === 0 ? message : withLostKeys(message);
}

function withLostKeys(message: CheckpointMessage): CheckpointOffer | undefined {
  return message.type === "offer" ? { ...message, hasLostKeys: true } : undefined;
}

/** Reads the fields. The order of the properties below is the order of the fields. */
function readFields(
  type: CheckpointMessage["type"],
  reader: FieldReader,
  bytes: Uint8Array | undefined,
): CheckpointMessage | undefined {
  const id = reader.varint();
  switch (type) {
    case "offer":
      return {
        type,
        id,
        epoch: reader.varint(),
        // Signed, as in a directory's identity.
        seed: { low: reader.varint() | 0, high: reader.varint() | 0 },
        manifestBytes: reader.varint(),
        logBytes: reader.varint(),
        bytes: reader.varint(),
        ...readRuns(reader),
      };
    case "fetch":
      return {
        type,
        id,
        file: reader.varint(),
        offset: reader.varint(),
        length: reader.varint(),
      };
    case "chunk":
      return { type, id, file: reader.varint(), offset: reader.varint(), bytes: bytes! };
    case "question":
    case "answer":
      return { type, id, epoch: reader.varint(), bytes: bytes! };
    case "want":
      return { type, id };
    case "end": {
      const outcome = OUTCOMES[reader.varint()];
      return outcome && { type, id, outcome };
    }
  }
}

function isWellFormed(message: CheckpointMessage): boolean {
  if (message.type === "fetch") return message.length > 0 && message.length <= CHUNK_BYTES_MAX;
  if (message.type !== "offer") return true;
  const { runs, last, manifestBytes, logBytes, bytes } = message;
  if (runs[0]?.first !== 1 || last === 0) return false;
  if (manifestBytes === 0 || manifestBytes > PART_BYTES_MAX) return false;
  if (logBytes === 0 || logBytes > PART_BYTES_MAX) return false;
  return manifestBytes + logBytes <= bytes;
}
