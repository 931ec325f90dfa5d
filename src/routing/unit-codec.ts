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
 *
 * The flags 8 to 128 are free. Such a flag can announce a field between the header and the requests, as for the client's user.
 * A node ends the link at a flag that it does not know, so a new one has to wait for a format (base/formats.ts).
 */
import { putWord, wordAt } from "../base/bytes.ts";
import { DATABASE_COUNT_MAX } from "../base/database.ts";
import { SLOT_COUNT } from "../base/slot.ts";
import type { ForwardBatch } from "../cluster/transport/forward-codec.ts";
import { PLAIN_SLOT } from "../execution/router.ts";
import { copyRequests, type ForwardUnit, lengthOfRequests } from "./forward-unit.ts";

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

/** The number of bytes that writeUnit() appends. */
export function unitLength(unit: ForwardUnit): number {
  return UNIT_HEADER_BYTES + lengthOfRequests(unit);
}

function putNumber(bytes: Buffer, at: number, value: number): void {
  putWord(bytes, at, value);
  putWord(bytes, at + 4, value < TWO_32 ? 0 : Math.floor(value / TWO_32));
}

function numberAt(bytes: Buffer, at: number): number {
  const low = wordAt(bytes, at) >>> 0;
  const high = wordAt(bytes, at + 4) >>> 0;
  return high === 0 ? low : low + high * TWO_32;
}

/** Hot. */
export function writeUnit(unit: ForwardUnit, batch: ForwardBatch): void {
  const { database, kind } = unit;
  const at = batch.extend(unitLength(unit));
  const { buffer } = batch;
  const flags =
    (unit.isWatched ? FLAG_WATCHED : 0) |
    (unit.protocol === 3 ? FLAG_RESP3 : 0) |
    (database === undefined ? 0 : FLAG_PLAIN);
  const kindNumber = kind === "command" ? 0 : KINDS.indexOf(kind);
  putNumber(buffer, at, unit.client);
  putNumber(buffer, at + 8, unit.epoch);
  putWord(buffer, at + 16, (database ?? unit.slot) | (kindNumber << 16) | (flags << 24));
  putWord(buffer, at + 20, unit.requests);
  copyRequests(unit, buffer, at + UNIT_HEADER_BYTES);
}

/** The fields of a unit that has arrived. Hot. */
export class UnitHeader {
  client = 0;
  epoch = 0;
  slot = 0;
  database: number | undefined = undefined;
  kind: ForwardUnit["kind"] = "command";
  isWatched = false;
  protocol: 2 | 3 = 2;
  requests = 0;

  /** Reads the unit in bytes[start, end). Returns false if they are not a unit. */
  read(bytes: Buffer, start: number, end: number): boolean {
    if (end - start <= UNIT_HEADER_BYTES) return false;
    const place = bytes[start + 16]! | (bytes[start + 17]! << 8);
    const kind = KINDS[bytes[start + 18]!];
    const flags = bytes[start + 19]!;
    const isPlain = (flags & FLAG_PLAIN) !== 0;
    if (kind === undefined || flags > FLAGS) return false;
    if (place >= (isPlain ? DATABASE_COUNT_MAX : SLOT_COUNT)) return false;
    this.client = numberAt(bytes, start);
    this.epoch = numberAt(bytes, start + 8);
    this.slot = isPlain ? PLAIN_SLOT : place;
    this.database = isPlain ? place : undefined;
    this.kind = kind;
    this.isWatched = (flags & FLAG_WATCHED) !== 0;
    this.protocol = (flags & FLAG_RESP3) !== 0 ? 3 : 2;
    this.requests = wordAt(bytes, start + 20) >>> 0;
    if (Math.max(this.client, this.epoch) > Number.MAX_SAFE_INTEGER) return false;
    return this.requests > 0 && (!this.isWatched || kind === "transaction");
  }
}
