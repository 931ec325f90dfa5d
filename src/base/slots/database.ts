/**
 * Where the keys of databases lie. A key space is a range of slots; database n uses space n until SWAPDB exchanges two.
 *
 *   space       slots each   from slot
 *   0                1,024           0   the only one that clients of a sharded cluster see
 *   1 … 15              32       1,024
 *   16 … 255             2       1,504
 *   256                 32       1,984   the server's own keys, which no client can select
 *
 * A key's slot is the first one of its space plus slotOf(key) modulo the number of slots. Its order hash is XORed with a constant
 * of the space, since the memtable finds a key by hash and bytes alone. Both are part of the format. Only space 0 is ever
 * routed by slots, so the others use crc32 in every directory.
 *
 * Hot: hashInSpace, slotInSpace and storedSlotOf.
 */
import { SLOT_COUNT, type SlotHash, slotOf } from "./slot.ts";

export const DATABASE_COUNT_MAX = 256;
/** The database, and the space, of the server's own keys. FLUSHALL keeps them. */
export const SYSTEM_DATABASE = DATABASE_COUNT_MAX;
export const SPACE_COUNT = DATABASE_COUNT_MAX + 1;
/** No space but the first has more than 2^SPACE_SLOT_BITS slots, or crosses a multiple of that. */
export const SPACE_SLOT_BITS = 5;

const WIDE_SPACES = 16;
const NARROW_SLOTS = 2;
const HASH_SALT = 0x9e3779b1;
/** Above all characters that stand for a byte. */
const NAME_MARK = 0x100;

const slotCountOf = (space: number): number => {
  if (space === 0) return SLOT_COUNT;
  return space < WIDE_SPACES || space === SYSTEM_DATABASE ? 1 << SPACE_SLOT_BITS : NARROW_SLOTS;
};

const FIRST_SLOTS = new Uint16Array(SPACE_COUNT + 1);
for (let space = 0; space < SPACE_COUNT; space++)
  FIRST_SLOTS[space + 1] = FIRST_SLOTS[space]! + slotCountOf(space);

/** Slots of all spaces. */
export const STORED_SLOT_COUNT = FIRST_SLOTS[SPACE_COUNT]!;

const SPACES = new Uint16Array(STORED_SLOT_COUNT);
for (let space = 0; space < SPACE_COUNT; space++)
  SPACES.fill(space, FIRST_SLOTS[space], FIRST_SLOTS[space + 1]);

export const firstSlotOf = (space: number): number => FIRST_SLOTS[space]!;

export const endSlotOf = (space: number): number => FIRST_SLOTS[space + 1]!;

export const spaceOfSlot = (slot: number): number => SPACES[slot]!;

/** `slot` is the result of slotOf(). */
export const slotInSpace = (space: number, slot: number): number =>
  space === 0 ? slot : FIRST_SLOTS[space]! + (slot & (slotCountOf(space) - 1));

/** The slot in which a space stores the key bytes[start, end). */
export const storedSlotOf = (
  space: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  hash: SlotHash,
): number => slotInSpace(space, slotOf(bytes, start, end, space === 0 ? hash : "crc32"));

/** `hash` is the result of orderHash(). Returns an unsigned number. */
export const hashInSpace = (space: number, hash: number): number =>
  (hash ^ Math.imul(space, HASH_SALT)) >>> 0;

/** Names a key together with its database or space, for maps. `key` has one character per byte, and is its own name in number 0. */
export const qualifiedKey = (database: number, key: string): string =>
  database === 0 ? key : String.fromCharCode(NAME_MARK + database) + key;

export const databaseOfQualified = (name: string): number =>
  name.charCodeAt(0) > NAME_MARK ? name.charCodeAt(0) - NAME_MARK : 0;

export const keyOfQualified = (name: string): string =>
  name.charCodeAt(0) > NAME_MARK ? name.slice(1) : name;
