/**
 * The bytes of a unit that is forwarded to another node (src/cluster/transport/forward-codec.ts has the message around it).
 *
 *   offset  size
 *        0     8  client    number at the sending node
 *        8     8  epoch     of the replica set, as the sender knows it
 *       16     2  slot      with flag 4: the database
 *       18     1  kind      0 command, 1 transaction, 2 watch, 3 unwatch; 4 poll, 5 unwait (wait-messages.ts)
 *       19     1  flags     1: under WATCH (a transaction), 2: answers in RESP3, 4: of a plain cluster
 *       20     4  requests  their number, at least one
 *       24     …  requests, in RESP, as a client would send them
 *
 * All integers are little-endian. The response is the reply to the unit's last request.
 */
import { DATABASE_COUNT_MAX } from "../base/database.ts";
import { SLOT_COUNT } from "../base/slot.ts";
import type { ForwardBatch } from "../cluster/transport/forward-codec.ts";
import { PLAIN_SLOT } from "../execution/router.ts";
import type { ForwardUnit } from "./forward-unit.ts";

export const UNIT_HEADER_BYTES = 24;

const KINDS: readonly ForwardUnit["kind"][] = [
  "command",
  "transaction",
  "watch",
  "unwatch",
  "poll",
  "unwait",
];
const FLAG_WATCHED = 1;
const FLAG_RESP3 = 2;
const FLAG_PLAIN = 4;
const FLAGS = FLAG_WATCHED | FLAG_RESP3 | FLAG_PLAIN;
const TWO_32 = 2 ** 32;

const header = Buffer.alloc(UNIT_HEADER_BYTES);

/** The number of bytes that writeUnit() appends. */
export function unitLength(unit: ForwardUnit): number {
  let length = UNIT_HEADER_BYTES;
  for (const part of unit.bytes) length += part.length;
  return length;
}

export function writeUnit(unit: ForwardUnit, batch: ForwardBatch): void {
  const { client, epoch, database } = unit;
  header.writeUInt32LE(client % TWO_32, 0);
  header.writeUInt32LE(Math.floor(client / TWO_32), 4);
  header.writeUInt32LE(epoch % TWO_32, 8);
  header.writeUInt32LE(Math.floor(epoch / TWO_32), 12);
  header.writeUInt16LE(database ?? unit.slot, 16);
  header[18] = KINDS.indexOf(unit.kind);
  header[19] =
    (unit.isWatched ? FLAG_WATCHED : 0) |
    (unit.protocol === 3 ? FLAG_RESP3 : 0) |
    (database === undefined ? 0 : FLAG_PLAIN);
  header.writeUInt32LE(unit.requests, 20);
  batch.append(header);
  for (const part of unit.bytes) batch.append(part);
}

/** Reads the unit in bytes[start, end); undefined if they are not a unit. The result borrows the bytes. */
export function readUnit(
  bytes: Buffer,
  start: number,
  end: number,
): Omit<ForwardUnit, "settle" | "watch"> | undefined {
  if (end - start <= UNIT_HEADER_BYTES) return undefined;
  const client = bytes.readUInt32LE(start) + bytes.readUInt32LE(start + 4) * TWO_32;
  const epoch = bytes.readUInt32LE(start + 8) + bytes.readUInt32LE(start + 12) * TWO_32;
  const place = bytes.readUInt16LE(start + 16);
  const kind = KINDS[bytes[start + 18]!];
  const flags = bytes[start + 19]!;
  const requests = bytes.readUInt32LE(start + 20);
  const isWatched = (flags & FLAG_WATCHED) !== 0;
  const areNumbers = Number.isSafeInteger(client) && Number.isSafeInteger(epoch);
  const isPlain = (flags & FLAG_PLAIN) !== 0;
  const isKnown =
    place < (isPlain ? DATABASE_COUNT_MAX : SLOT_COUNT) && flags <= FLAGS && kind !== undefined;
  if (!areNumbers || !isKnown || requests === 0) return undefined;
  if (isWatched && kind !== "transaction") return undefined;
  const protocol = (flags & FLAG_RESP3) !== 0 ? 3 : 2;
  const rest = bytes.subarray(start + UNIT_HEADER_BYTES, end);
  const slot = isPlain ? PLAIN_SLOT : place;
  const database = isPlain ? place : undefined;
  return { client, epoch, slot, database, kind, isWatched, protocol, requests, bytes: [rest] };
}
