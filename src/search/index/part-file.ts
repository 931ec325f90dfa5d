/**
 * A key of the system database that holds parts by number: the catalog, or the vectors of a field. Its record is a root of
 * collections/root.ts with nothing but a version and PageContent.PARTS.
 *
 * All methods work within the open unit, and leave the system database selected.
 */
import { CHUNK_BYTES, RecordType } from "../../base/record/record.ts";
import { SYSTEM_DATABASE } from "../../base/slots/database.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { Records } from "../../store/records/records.ts";
import { NO_BYTES, PageContent } from "../../store/types/collections/page.ts";
import { decodeRoot, encodeRoot, newRoot } from "../../store/types/collections/root.ts";
import { viewOf } from "../../store/types/trees/tree-key.ts";
import type { VectorParts } from "../vectors/field-parts.ts";

/** A patch compares so many bytes at the start of a part word by word. */
const FIELD_BYTES = 16;
const found = new RecordView();
const written = Buffer.alloc(CHUNK_BYTES);
const WRITTEN = { bytes: written, view: viewOf(written), fieldBytes: FIELD_BYTES };

export function selectSystemKey(records: Records, key: Buffer): void {
  records.space = SYSTEM_DATABASE;
  records.select(key, 0, key.length);
}

export function removeSystemKey(records: Records, key: Buffer): void {
  selectSystemKey(records, key);
  records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
}

export class PartFile implements VectorParts {
  readonly #records: Records;
  readonly #key: Buffer;
  /** Undefined until the root has been read; 0 if there is none. */
  #version: number | undefined = undefined;

  constructor(records: Records, name: string) {
    this.#records = records;
    this.#key = Buffer.from(name, "latin1");
  }

  /** Replaces any earlier file of this name. The object must not outlive a unit that is taken back after this. */
  create(): void {
    this.#version = this.#records.nextSequence;
    const root = encodeRoot({ ...newRoot(PageContent.PARTS, 0, 0), version: this.#version });
    this.#select();
    this.#records.append(RecordType.PAGED, 0, root, 0, root.length, 0);
  }

  drop(): void {
    removeSystemKey(this.#records, this.#key);
  }

  read(number: number): Uint8Array | undefined {
    const part = this.#records.parts.find(this.#select(), number);
    return part?.bytes.subarray(part.valueStart, part.valueEnd);
  }

  write(number: number, bytes: Uint8Array): void {
    written.set(bytes);
    this.#records.parts.putValue(this.#select(), number, WRITTEN, bytes.length, false);
  }

  remove(number: number): void {
    this.#records.parts.select(this.#select(), number);
    this.#records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
  }

  /** Returns the version of the parts. */
  #select(): number {
    selectSystemKey(this.#records, this.#key);
    if (this.#version === undefined) {
      const exists = this.#records.find(found) && found.type === RecordType.PAGED;
      this.#version = exists ? decodeRoot(found.bytes, found.valueStart).version : 0;
    }
    return this.#version;
  }
}
