/** Reads the hash or the JSON document at a key of database 0, within the open unit. It changes nothing, and removes no expired key. */

import { latin1Of } from "../../base/bytes/bytes.ts";
import { earliestFieldExpiry, RecordType } from "../../base/record/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { atOnce } from "../../store/jobs/job.ts";
import type { Records } from "../../store/records/records.ts";
import type { Collections } from "../../store/types/collections/collections.ts";
import type { Hash } from "../../store/types/collections/hash.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { contentOf } from "../../store/types/collections/root.ts";
import type { JsonDocument } from "../../store/types/json/document.ts";
import { parsePath } from "../../store/types/json/path.ts";
import { JsonReader } from "../../store/types/json/reader.ts";
import { JsonSelection } from "../../store/types/json/selection.ts";
import type { JsonValue } from "../../store/types/json/stored-form.ts";
import { noteWork, Work } from "../shared/long-turns.ts";

/** A value counts as so many bytes more than it has. */
const VALUE_BYTES = 16;
/** So much work of a path (json/selection.ts) counts as one byte that is read. */
const WORK_PER_BYTE = 32;
const WORK_PER_MICRO = 128;
/** More work at once is a filter that loads a long string, and counts in full. */
const VISIT_WORK_MAX = 256 * 1024;
export const SHORT_BYTES_MAX = 96;

interface DocumentHost {
  database: number;
  readonly expiryMs: number;
  readonly collections: Collections;
  readonly json: JsonDocument;
}

/** Called before so many bytes are read. It may throw. */
export type AdmitBytes = (bytes: number) => void;

/** A path cannot pause here. So the values that it passes over count a little, and never more than the bytes that it can reach. */
class CountedSelection extends JsonSelection {
  readonly #admit: AdmitBytes;
  #leftBytes: number;

  constructor(json: JsonDocument, reachedBytes: number, admit: AdmitBytes) {
    super(new JsonReader(json.trees), json.value!);
    this.#admit = admit;
    this.#leftBytes = reachedBytes;
  }

  override spend(work: number): void {
    super.spend(work);
    noteWork(work / WORK_PER_MICRO);
    const bytes = Math.min(
      this.#leftBytes,
      work > VISIT_WORK_MAX ? work : Math.ceil(work / WORK_PER_BYTE),
    );
    this.#leftBytes -= bytes;
    this.#admit(bytes);
  }
}

export class DocumentReader {
  readonly #records: Records;
  readonly #store: DocumentHost;
  readonly #found = new RecordView();
  readonly #keyBytes = Buffer.alloc(SHORT_BYTES_MAX);
  readonly #nameBytes = Buffer.alloc(SHORT_BYTES_MAX);
  /** Undefined if the open document is JSON. */
  #hash: Hash | undefined = undefined;
  /** These four describe the key of the last find(). */
  slot = 0;
  expiry = 0;
  fieldExpiry = 0;
  hasParts = false;

  constructor(records: Records, store: DocumentHost) {
    this.#records = records;
    this.#store = store;
  }

  /** Returns true if the key has a document of that type. Reads only the key's own record. */
  find(key: string, isJson: boolean): boolean {
    const found = this.#found;
    noteWork(Work.LOOKUP);
    this.#store.database = 0;
    this.#records.select(bytesOf(key, this.#keyBytes), 0, key.length);
    this.slot = this.#records.slot;
    if (!this.#records.find(found)) return false;
    this.expiry = found.expiry;
    this.fieldExpiry = isJson ? 0 : earliestFieldExpiry(found.type, found.bytes, found.valueStart);
    this.hasParts = found.type === RecordType.PAGED;
    if (found.expiry !== 0 && found.expiry <= this.#store.expiryMs) return false;
    return contentOf(found) === (isJson ? PageContent.JSON : PageContent.HASH);
  }

  /** Opens the document that find() has found, until another key is selected. Returns false if all its fields have expired. */
  open(isJson: boolean): boolean {
    const { collections, json } = this.#store;
    this.#hash = undefined;
    if (isJson) return json.tryOpen();
    collections.release();
    this.#hash = collections.hash();
    this.#hash.skipsLongValues = true;
    return this.#hash.exists;
  }

  /** Returns the value of a hash's field if it has one, or the matches of a path as JSON. */
  read(identifier: string, admit: AdmitBytes): string[] {
    const hash = this.#hash;
    if (hash === undefined) return this.#readPath(identifier, admit);
    const exists = hash.select(bytesOf(identifier, this.#nameBytes), 0, identifier.length);
    return exists ? [shownValue(hash, admit)] : [];
  }

  /** Returns all fields with their values. REQUIRES: the document is a hash. */
  readFields(admit: AdmitBytes): [string, string][] {
    const hash = this.#hash!;
    admit(hash.count * VALUE_BYTES);
    return Array.from({ length: hash.count }, (_, index) => {
      hash.show(index);
      admit(hash.to - hash.from);
      return [latin1Of(hash.bytes, hash.from, hash.to), shownValue(hash, admit)];
    });
  }

  /** Writes all fields with their values as bulk strings, and returns their number. REQUIRES: the document is a hash without parts. */
  writeFields(writer: ReplyWriter): number {
    const hash = this.#hash!;
    for (let index = 0; index < hash.count; index++) {
      hash.show(index);
      writer.bulk(hash.bytes, hash.from, hash.to);
      hash.readValue();
      writer.bulk(hash.valueBytes, hash.valueFrom, hash.valueTo);
    }
    return hash.count;
  }

  #readPath(source: string, admit: AdmitBytes): string[] {
    const { json } = this.#store;
    const path = parsePath(source);
    const texts: string[] = [];
    const add = (value: JsonValue): boolean => {
      admit(VALUE_BYTES + value.textBytes);
      const { bytes, start, end } = json.textOf(value);
      texts.push(bytes.toString("latin1", start, end));
      return false;
    };
    const reached = json.find(path.route);
    if (reached === undefined) return texts;
    if (path.isStatic) add(reached);
    else {
      const selection = new CountedSelection(json, reached.textBytes, admit);
      atOnce(selection.visit(path, ({ value }) => add(value)));
    }
    return texts;
  }
}

/** A new buffer would cost as much as the lookup (`bench search`). */
export function bytesOf(text: string, room: Buffer): Buffer {
  if (text.length > room.length) return Buffer.from(text, "latin1");
  for (let at = 0; at < text.length; at++) room[at] = text.charCodeAt(at);
  return room;
}

function shownValue(hash: Hash, admit: AdmitBytes): string {
  admit(VALUE_BYTES + hash.valueTo - hash.valueFrom);
  hash.readValue();
  return latin1Of(hash.valueBytes, hash.valueFrom, hash.valueTo);
}
