/**
 * The bytes of a unit that is forwarded to another node (src/cluster/transport/forward-codec.ts has the message around it).
 *
 *   offset  size
 *        0     8  client    number at the sending node
 *        8     8  epoch     of the replica set, as the sender knows it
 *       16     2  slot      with flag 4: the database
 *       18     1  kind      0 command, 1 transaction, 2 watch, 3 unwatch; 4 poll, 5 unwait (wait-messages.ts); 6 run;
 *                            7 floor, 8 outcomes (once/outcome-messages.ts)
 *       19     1  flags     1: under WATCH (a transaction), 2: answers in RESP3, 4: of a plain cluster, 8: has a user,
 *                            16: the client uses TLS, 32: names its client, 64: CLIENT NO-TOUCH,
 *                            128: is numbered
 *       20     4  requests  their number, at least one
 *       24        with flag 128: sender (6), number (6), how many numbers from that on reach the lane's last write (4)
 *        …        with flag 8: the version of the users (8), the lengths of name and address (4 each), name, address
 *        …        with flag 32: the lengths of the client's address and name (2 each), address, name
 *        …     …  requests, in RESP, as a client would send them
 *
 * All integers are little-endian. The response is the reply to the unit's last request; that of a run has all its replies.
 *
 * A node ends the link at a kind or a flag that it does not know, so its version decides which it gets (base/record/formats.ts).
 */
import { putWord, uint48At, wordAt } from "../base/bytes/bytes.ts";
import { putNumber48 } from "../base/record/receipt.ts";
import { DATABASE_COUNT_MAX } from "../base/slots/database.ts";
import { SLOT_COUNT } from "../base/slots/slot.ts";
import { type ForwardBatch, RUN_REQUESTS_MAX } from "../cluster/transport/forward-codec.ts";
import { PLAIN_SLOT } from "../execution/router.ts";
import {
  copyRequests,
  type ForwardUnit,
  lengthOfRequests,
  type RequestBytes,
  type UnitUser,
} from "./forward-unit.ts";

export const UNIT_HEADER_BYTES = 24;

const KINDS: readonly ForwardUnit["kind"][] = [
  "command",
  "transaction",
  "watch",
  "unwatch",
  "poll",
  "unwait",
  "run",
  "floor",
  "outcomes",
];
const FLAG_WATCHED = 1;
const FLAG_RESP3 = 2;
const FLAG_PLAIN = 4;
const FLAG_USER = 8;
const FLAG_TLS = 16;
const FLAG_CLIENT = 32;
const FLAG_NO_TOUCH = 64;
const FLAG_NUMBERED = 128;
const NUMBERS_BYTES = 16;
const CLIENT_FIXED_BYTES = 4;
const USER_FIXED_BYTES = 16;
const TWO_32 = 2 ** 32;

/** The number of bytes that writeUnit() appends. */
export const unitLength = (unit: ForwardUnit, requests: RequestBytes = unit): number => {
  const { user, address } = unit;
  const clientBytes =
    address === undefined
      ? 0
      : CLIENT_FIXED_BYTES + address.length + (unit.clientName?.length ?? 0);
  const userBytes =
    user === undefined ? 0 : USER_FIXED_BYTES + user.name.length + user.address.length;
  const numbersBytes = unit.number ? NUMBERS_BYTES : 0;
  return UNIT_HEADER_BYTES + numbersBytes + userBytes + clientBytes + lengthOfRequests(requests);
};

const putNumber = (bytes: Buffer, at: number, value: number): void => {
  putWord(bytes, at, value);
  putWord(bytes, at + 4, value < TWO_32 ? 0 : Math.floor(value / TWO_32));
};

const numberAt = (bytes: Buffer, at: number): number => {
  const low = wordAt(bytes, at) >>> 0;
  const high = wordAt(bytes, at + 4) >>> 0;
  return high === 0 ? low : low + high * TWO_32;
};

/** Returns where the text ends. For short texts this is faster than Buffer.write. */
const putText = (bytes: Buffer, at: number, text: string): number => {
  for (let i = 0; i < text.length; i++) bytes[at + i] = text.charCodeAt(i);
  return at + text.length;
};

/** Returns bytes[start, end) as text; `last` itself if it is that text, which it mostly is. */
const textAt = (bytes: Buffer, start: number, end: number, last = ""): string => {
  let isSame = last.length === end - start;
  for (let i = 0; isSame && i < last.length; i++) isSame = last.charCodeAt(i) === bytes[start + i];
  return isSame ? last : bytes.toString("latin1", start, end);
};

/** Returns where the user ends. */
const putUser = (bytes: Buffer, at: number, { name, version, address }: UnitUser): number => {
  putNumber(bytes, at, version);
  putWord(bytes, at + 8, name.length);
  putWord(bytes, at + 12, address.length);
  return putText(bytes, putText(bytes, at + USER_FIXED_BYTES, name), address);
};

/** Returns where the client ends. CLIENT SETNAME takes no name that is too long for its field. */
const putClient = (bytes: Buffer, at: number, address: string, name: string): number => {
  putWord(bytes, at, address.length | (name.length << 16));
  return putText(bytes, putText(bytes, at + CLIENT_FIXED_BYTES, address), name);
};

/** Hot. */
export const writeUnit = (
  unit: ForwardUnit,
  batch: ForwardBatch,
  requests: RequestBytes = unit,
): void => {
  const { database, kind, user, address, number = 0 } = unit;
  const at = batch.extend(unitLength(unit, requests));
  const { buffer } = batch;
  const flags =
    (unit.isWatched ? FLAG_WATCHED : 0) |
    (unit.protocol === 3 ? FLAG_RESP3 : 0) |
    (user === undefined ? 0 : FLAG_USER) |
    (unit.isOnTls === true ? FLAG_TLS : 0) |
    (unit.isNoTouch === true ? FLAG_NO_TOUCH : 0) |
    (address === undefined ? 0 : FLAG_CLIENT) |
    (number === 0 ? 0 : FLAG_NUMBERED) |
    (database === undefined ? 0 : FLAG_PLAIN);
  const kindNumber = kind === "command" ? 0 : KINDS.indexOf(kind);
  putNumber(buffer, at, unit.client);
  putNumber(buffer, at + 8, unit.epoch);
  putWord(buffer, at + 16, (database ?? unit.slot) | (kindNumber << 16) | (flags << 24));
  putWord(buffer, at + 20, unit.requests);
  let end = at + UNIT_HEADER_BYTES;
  if (number !== 0) {
    putNumber48(buffer, end, unit.sender!);
    putNumber48(buffer, end + 6, number);
    putWord(buffer, end + 12, Math.max(0, unit.lastWriteNumber! + 1 - number));
    end += NUMBERS_BYTES;
  }
  if (user !== undefined) end = putUser(buffer, end, user);
  if (address !== undefined) end = putClient(buffer, end, address, unit.clientName ?? "");
  copyRequests(requests, buffer, end);
};

/** The texts that units have had last, by the low bits of their client. A unit then seldom needs new strings. */
const KNOWN_MASK = 1023;
const knownAddresses = new Array<string>(KNOWN_MASK + 1).fill("");
const knownNames = new Array<string>(KNOWN_MASK + 1).fill("");

/** The fields of a unit that has arrived. Hot. */
export class UnitHeader {
  client = 0;
  epoch = 0;
  slot = 0;
  database: number | undefined = undefined;
  kind: ForwardUnit["kind"] = "command";
  isWatched = false;
  protocol: 2 | 3 = 2;
  user: UnitUser | undefined = undefined;
  isOnTls = false;
  isNoTouch = false;
  requests = 0;
  sender = 0;
  number = 0;
  lastWriteNumber = 0;
  /** The offset of the requests in the bytes that were read. */
  start = 0;
  /** The bytes that were read, if they name the client. The name lies between the address and the requests. */
  #named: Buffer | undefined = undefined;
  #addressStart = 0;
  #nameStart = 0;

  /** Read on demand, as is the name: only a client's first unit in a message needs them. REQUIRES: the bytes are still there. */
  get address(): string | undefined {
    return this.#knownText(knownAddresses, this.#addressStart, this.#nameStart);
  }

  get clientName(): string | undefined {
    return this.#knownText(knownNames, this.#nameStart, this.start);
  }

  #knownText(known: string[], start: number, end: number): string | undefined {
    if (this.#named === undefined) return undefined;
    const at = this.client & KNOWN_MASK;
    known[at] = textAt(this.#named, start, end, known[at]);
    return known[at];
  }

  /** Reads the unit in bytes[start, end). Returns false if they are not a unit. */
  read(bytes: Buffer, start: number, end: number): boolean {
    if (end - start <= UNIT_HEADER_BYTES) return false;
    const place = bytes[start + 16]! | (bytes[start + 17]! << 8);
    const kind = KINDS[bytes[start + 18]!];
    const flags = bytes[start + 19]!;
    const isPlain = (flags & FLAG_PLAIN) !== 0;
    if (kind === undefined) return false;
    if (place >= (isPlain ? DATABASE_COUNT_MAX : SLOT_COUNT)) return false;
    this.client = numberAt(bytes, start);
    this.epoch = numberAt(bytes, start + 8);
    this.slot = isPlain ? PLAIN_SLOT : place;
    this.database = isPlain ? place : undefined;
    this.kind = kind;
    this.isWatched = (flags & FLAG_WATCHED) !== 0;
    this.protocol = (flags & FLAG_RESP3) !== 0 ? 3 : 2;
    this.isOnTls = (flags & FLAG_TLS) !== 0;
    this.isNoTouch = (flags & FLAG_NO_TOUCH) !== 0;
    this.requests = wordAt(bytes, start + 20) >>> 0;
    this.start = start + UNIT_HEADER_BYTES;
    this.number = 0;
    if ((flags & FLAG_NUMBERED) !== 0 && !this.#readNumbers(bytes, end)) return false;
    if ((flags & FLAG_USER) === 0) this.user = undefined;
    else if (!this.#readUser(bytes, end)) return false;
    this.#named = undefined;
    if ((flags & FLAG_CLIENT) !== 0 && !this.#readClient(bytes, end)) return false;
    if (Math.max(this.client, this.epoch) > Number.MAX_SAFE_INTEGER) return false;
    if (kind === "run" && this.requests > RUN_REQUESTS_MAX) return false;
    return this.requests > 0 && (!this.isWatched || kind === "transaction");
  }

  /** Reads the numbers at `start`, and moves that behind them. Returns false if no request follows. */
  #readNumbers(bytes: Buffer, end: number): boolean {
    const { start } = this;
    this.start += NUMBERS_BYTES;
    if (this.start >= end) return false;
    this.sender = uint48At(bytes, start);
    this.number = uint48At(bytes, start + 6);
    this.lastWriteNumber = this.number + (wordAt(bytes, start + 12) >>> 0) - 1;
    return this.number > 0;
  }

  /** Finds the client's address and name at `start`, and moves that behind them. Returns false if no request follows. */
  #readClient(bytes: Buffer, end: number): boolean {
    this.#addressStart = this.start + CLIENT_FIXED_BYTES;
    if (this.#addressStart >= end) return false;
    const lengths = wordAt(bytes, this.start);
    this.#nameStart = this.#addressStart + (lengths & 0xffff);
    this.start = this.#nameStart + (lengths >>> 16);
    this.#named = bytes;
    return this.start < end;
  }

  /** Reads the user at `start`, and moves that behind it. Returns false if no request follows. */
  #readUser(bytes: Buffer, end: number): boolean {
    const { start, user: last } = this;
    const nameStart = start + USER_FIXED_BYTES;
    if (nameStart >= end) return false;
    const nameEnd = nameStart + (wordAt(bytes, start + 8) >>> 0);
    this.start = nameEnd + (wordAt(bytes, start + 12) >>> 0);
    if (this.start >= end) return false;
    const version = numberAt(bytes, start);
    const name = textAt(bytes, nameStart, nameEnd, last?.name);
    const address = textAt(bytes, nameEnd, this.start, last?.address);
    if (version !== last?.version || name !== last.name || address !== last.address)
      this.user = { name, version, address };
    return true;
  }
}
