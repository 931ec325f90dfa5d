/**
 * The entries that nodes exchange for publish and subscribe. A message of the peer port has one part, with any number of them:
 *
 *   offset  size
 *        0     1  type    index in ENTRY_TYPES
 *        1     4  number  its meaning depends on the type
 *        5     4  n       length of the name
 *        9     4  b       length of the body
 *       13     n  name
 *   13 + n     b  body
 *
 *   type      from the  number                   name     body
 *   channel   listener  its subscribers, or 0    channel
 *   pattern   listener  its subscribers, or 0    pattern
 *   shard     listener  its subscribers, or 0    channel
 *   sync      listener
 *   synced    source
 *   message   source    index in TOPIC_KINDS     channel  payload
 *   events    listener  notify-keyspace-events
 *   event     source                             channel  payload
 *   follow    listener                           key                a client caches the key
 *   prefix    listener  1 wanted, 0 no longer    prefix             a client tracks in BCAST mode
 *   untrack   listener                                              its last tracking client has gone
 *   changed   source                             key
 *   flushed   source                                      slots     any key of these slots may have changed
 *
 * The slots of `flushed` are one byte each, 0 if the slot is not concerned. No bytes stand for all slots.
 *
 * Only the nodes of a plain cluster send these (shared-state.ts explains stamps):
 *
 *   setting   listener                           stamp    notify-keyspace-events
 *   directive listener                           stamp    name, value, replaced value, age in ms, and pairs of node id and
 *                                                         baseline with the sender's first; in hex, divided by spaces
 *   script    listener  2 * flags, + 1 if loaded stamp    text
 *   unscript  listener                           stamp              SCRIPT FLUSH
 *   track     listener                                              its first tracking client has come
 *   monitor   listener  1 wanted, 0 no longer                       a client has sent MONITOR
 *   line      source                                      line of MONITOR
 *   redirect  listener                           id       keys      an invalidation for the source's client; see invalidations.ts
 *   gone      source                             id                 it has no such client
 *
 * All integers are little-endian. A reader skips entries of a type that it does not know.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";

const ENTRY_TYPES = [
  "channel",
  "pattern",
  "shard",
  "sync",
  "synced",
  "message",
  "events",
  "event",
  "follow",
  "prefix",
  "untrack",
  "changed",
  "flushed",
  "setting",
  "script",
  "unscript",
  "monitor",
  "line",
  "redirect",
  "gone",
  "directive",
  "track",
] as const;
export type MeshEntryType = (typeof ENTRY_TYPES)[number];

const HEADER_BYTES = 13;

/** bytes[start, end), which are borrowed. */
export interface MeshBody {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

export interface MeshEntry extends MeshBody {
  readonly type: MeshEntryType;
  readonly number: number;
  readonly name: string;
}

export type Tell = (type: MeshEntryType, number: number, name: string, body?: MeshBody) => void;

export function bodyOf(bytes: Buffer): MeshBody {
  return { bytes, start: 0, end: bytes.length };
}

export const NO_BODY = bodyOf(Buffer.alloc(0));

export function writeEntry(
  target: ReplyWriter,
  type: MeshEntryType,
  number: number,
  name: string,
  { bytes, start, end }: MeshBody,
): void {
  const entryBytes = HEADER_BYTES + name.length + end - start;
  target.ensure(entryBytes);
  const { buffer, length: at } = target;
  buffer[at] = ENTRY_TYPES.indexOf(type);
  buffer.writeUInt32LE(number, at + 1);
  buffer.writeUInt32LE(name.length, at + 5);
  buffer.writeUInt32LE(end - start, at + 9);
  buffer.write(name, at + HEADER_BYTES, "latin1");
  copyBytes(bytes, start, end, buffer, at + HEADER_BYTES + name.length);
  target.length += entryBytes;
}

/** Calls `visit` with each entry. Returns false if the bytes end within an entry. */
export function readEntries(bytes: Buffer, visit: (entry: MeshEntry) => void): boolean {
  for (let at = 0; at < bytes.length;) {
    if (bytes.length - at < HEADER_BYTES) return false;
    const start = at + HEADER_BYTES + bytes.readUInt32LE(at + 5);
    const end = start + bytes.readUInt32LE(at + 9);
    if (end > bytes.length) return false;
    const type = ENTRY_TYPES[bytes[at]!];
    const name = bytes.toString("latin1", at + HEADER_BYTES, start);
    const number = bytes.readUInt32LE(at + 1);
    if (type !== undefined) visit({ type, number, name, bytes, start, end });
    at = end;
  }
  return true;
}
