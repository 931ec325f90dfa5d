/**
 * Messages between members, as bytes:
 *
 *   offset  size
 *        0     8  checksum        XXH64 of bytes [8, 24 + body length)
 *        8     4  magic           "dkvM"
 *       12     4  body length     at most 1 MiB
 *       16     4  payload length  at most 64 MiB + 64 KiB: frames, as they are in the log, behind the body
 *       20     1  type            index in TYPES
 *       21     1  version         1
 *       22     2  zero
 *       24     …  body: the message's fields in the order below; numbers are varints, times f64, booleans 0 or 1,
 *                 runs as in epoch-table.ts
 *
 * All integers are little-endian. The payload has the frames' own checksums. A receiver reads the header, refuses
 * what is longer than the bounds or has another magic before it allocates anything, then the body, then decodes:
 * what comes back is a message whose fields fit each other, or undefined, and then the connection is closed.
 */
import { assert } from "../../base/assert.ts";
import { copyFewBytes, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { CHECKSUM_BYTES, checksumMatches, writeChecksum } from "../../base/bytes/checksum.ts";
import { writeVarint } from "../../base/bytes/varint.ts";
import { isEpochTable, type Position, readRuns, runsBytes, writeRuns } from "./epoch-table.ts";
import { FieldReader } from "./field-reader.ts";
import { isConsistent, type Message } from "./message.ts";

export const MESSAGE_HEADER_BYTES = 24;
export const MESSAGE_BODY_BYTES_MAX = 1024 * 1024;
export const MESSAGE_PAYLOAD_BYTES_MAX = 64 * 1024 * 1024 + 64 * 1024;

const MAGIC = 0x4d766b64;
const VERSION = 1;
const TYPES = [
  "append",
  "append-ack",
  "append-reject",
  "seal",
  "seal-answer",
  "fetch",
  "fetch-reply",
  "refusal",
  "suspicion",
  "lease-revoked",
  "handover",
  "handover-request",
  "read-index",
  "read-index-reply",
] as const satisfies readonly Message["type"][];

type Runs = Pick<Extract<Message, { type: "append" }>, "runs" | "last">;

/** More than the header and the fields of any message, without its runs. */
const FIXED_BYTES_MAX = 256;

/** Lays out one message after the other in the same memory. */
class FieldWriter {
  bytes = Buffer.alloc(2 * FIXED_BYTES_MAX);
  at = 0;

  varint(value: number): this {
    this.at = writeVarint(this.bytes, this.at, value);
    return this;
  }

  boolean(value: boolean): this {
    return this.varint(value ? 1 : 0);
  }

  time(value: number): this {
    this.at = this.bytes.writeDoubleLE(value, this.at);
    return this;
  }

  position({ epoch, index }: Position): this {
    return this.varint(epoch).varint(index);
  }

  runs({ runs, last }: Runs): this {
    const bytes = FIXED_BYTES_MAX + runsBytes(runs, last);
    if (bytes > this.bytes.length) this.bytes = Buffer.concat([this.bytes], bytes);
    this.at = writeRuns(this.bytes, this.at, runs, last);
    return this;
  }
}

const writer = new FieldWriter();

function writeFields(message: Message): FieldWriter {
  writer.varint(message.epoch);
  switch (message.type) {
    case "append":
      writer.varint(message.sequence).varint(message.round);
      writer.varint(message.commit).varint(message.durableOnAll);
      writer.time(message.sendTime).varint(message.leaseMs);
      return writer.position(message.previous).boolean(message.isQuorate).runs(message);
    case "append-ack":
      writer.varint(message.incarnation).varint(message.sequence).varint(message.round);
      return writer.time(message.sendTime).varint(message.matched).varint(message.durable);
    case "append-reject":
      return writer.varint(message.incarnation).varint(message.sequence).runs(message);
    case "seal-answer":
      return writer.varint(message.incarnation).boolean(message.isComplete).runs(message);
    case "fetch":
      return writer.position(message.previous);
    case "fetch-reply":
      return writer.position(message.previous).boolean(message.isAvailable).runs(message);
    case "suspicion":
      return writer.varint(message.incarnation).position(message.last).boolean(message.isStalled);
    case "read-index":
      return writer.varint(message.number);
    case "read-index-reply":
      writer.varint(message.number).varint(message.commit);
      return writer.boolean(message.isConfirmed).time(message.clockMs);
    case "seal":
    case "refusal":
    case "lease-revoked":
    case "handover":
    case "handover-request":
      return writer;
  }
}

/** Header and body of `message`; `payloadBytes` bytes of frames are to follow. */
export function encodeMessage(message: Message, payloadBytes = 0): Uint8Array {
  assert(payloadBytes <= MESSAGE_PAYLOAD_BYTES_MAX, "a message with too long a payload");
  writer.at = MESSAGE_HEADER_BYTES;
  const { bytes, at: end } = writeFields(message);
  const bodyBytes = end - MESSAGE_HEADER_BYTES;
  assert(bodyBytes <= MESSAGE_BODY_BYTES_MAX, "a message with too long a body");
  putWord(bytes, 8, MAGIC);
  putWord(bytes, 12, bodyBytes);
  putWord(bytes, 16, payloadBytes);
  bytes[20] = TYPES.indexOf(message.type);
  bytes[21] = VERSION;
  writeChecksum(bytes.subarray(CHECKSUM_BYTES, end), bytes, 0);
  // A short array without a view of it has no ArrayBuffer, which the collector would have to finalize.
  const encoded = new Uint8Array(end);
  copyFewBytes(bytes, 0, end, encoded, 0);
  return encoded;
}

export interface MessageLengths {
  /** Header and body. */
  readonly messageBytes: number;
  readonly payloadBytes: number;
}

/** What the header at `offset` announces, or undefined when it is none. REQUIRES: MESSAGE_HEADER_BYTES there. */
export function readMessageLengths(bytes: Uint8Array, offset = 0): MessageLengths | undefined {
  const bodyBytes = wordAt(bytes, offset + 12) >>> 0;
  const payloadBytes = wordAt(bytes, offset + 16) >>> 0;
  if (wordAt(bytes, offset + 8) !== MAGIC) return undefined;
  if (bodyBytes > MESSAGE_BODY_BYTES_MAX) return undefined;
  if (payloadBytes > MESSAGE_PAYLOAD_BYTES_MAX) return undefined;
  return { messageBytes: MESSAGE_HEADER_BYTES + bodyBytes, payloadBytes };
}

/** The message whose header and body are exactly `bytes`, or undefined. */
export function decodeMessage(bytes: Uint8Array): Message | undefined {
  if (bytes.length < MESSAGE_HEADER_BYTES) return undefined;
  const lengths = readMessageLengths(bytes);
  if (lengths?.messageBytes !== bytes.length) return undefined;
  if (!checksumMatches(bytes.subarray(CHECKSUM_BYTES), bytes, 0)) return undefined;
  const type = TYPES[bytes[20]!];
  if (type === undefined || bytes[21] !== VERSION || bytes[22] !== 0 || bytes[23] !== 0)
    return undefined;
  const reader = new FieldReader(bytes, MESSAGE_HEADER_BYTES, bytes.length);
  const message = readFields(type, reader);
  return reader.isDone && isWellFormed(message) ? message : undefined;
}

function readPosition(reader: FieldReader): { epoch: number; index: number } {
  const epoch = reader.varint();
  return { epoch, index: reader.varint() };
}

/** The fields in writeFields()'s order: an object literal's properties are evaluated in the order written. */
function readFields(type: Message["type"], reader: FieldReader): Message {
  const epoch = reader.varint();
  switch (type) {
    case "append":
      return {
        type,
        epoch,
        sequence: reader.varint(),
        round: reader.varint(),
        commit: reader.varint(),
        durableOnAll: reader.varint(),
        sendTime: reader.float64(),
        leaseMs: reader.varint(),
        previous: readPosition(reader),
        isQuorate: reader.boolean(),
        ...readRuns(reader),
      };
    case "append-ack":
      return {
        type,
        epoch,
        incarnation: reader.varint(),
        sequence: reader.varint(),
        round: reader.varint(),
        sendTime: reader.float64(),
        matched: reader.varint(),
        durable: reader.varint(),
      };
    case "append-reject": {
      const incarnation = reader.varint();
      return { type, epoch, incarnation, sequence: reader.varint(), ...readRuns(reader) };
    }
    case "seal-answer": {
      const incarnation = reader.varint();
      return { type, epoch, incarnation, isComplete: reader.boolean(), ...readRuns(reader) };
    }
    case "fetch":
      return { type, epoch, previous: readPosition(reader) };
    case "fetch-reply": {
      const previous = readPosition(reader);
      return { type, epoch, previous, isAvailable: reader.boolean(), ...readRuns(reader) };
    }
    case "suspicion": {
      const incarnation = reader.varint();
      const last = readPosition(reader);
      return { type, epoch, incarnation, last, isStalled: reader.boolean() };
    }
    case "read-index":
      return { type, epoch, number: reader.varint() };
    case "read-index-reply":
      return {
        type,
        epoch,
        number: reader.varint(),
        commit: reader.varint(),
        isConfirmed: reader.boolean(),
        clockMs: reader.float64(),
      };
    case "seal":
    case "refusal":
    case "lease-revoked":
    case "handover":
    case "handover-request":
      return { type, epoch };
  }
}

function isWellFormed(message: Message): boolean {
  switch (message.type) {
    case "append":
    case "fetch-reply":
      return isConsistent(message);
    case "append-reject":
    case "seal-answer":
      return isEpochTable(message.runs, message.last);
    case "append-ack":
      return message.durable <= message.matched;
    case "read-index-reply":
      return Number.isFinite(message.clockMs);
    default:
      return true;
  }
}
