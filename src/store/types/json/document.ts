/**
 * The JSON document that the current command works on. A store has one such object.
 *
 *     select(key) ─► open() ─► find(), update(), replace() ─► save()
 *
 * No other key may be selected in between. Each change writes the key's own record: WATCH, key events and jobs go by that.
 */

import { copyBytes } from "../../../base/bytes/bytes.ts";
import { JsonText, TEXT_BYTES_MAX } from "../../../base/json/json-text.ts";
import { RecordType } from "../../../base/record/record.ts";
import { CommandError, Refusal } from "../../../base/reply-errors.ts";
import { atOnce, type Steps } from "../../jobs/job.ts";
import { NOT_PATCHED } from "../../records/patches.ts";
import type { Records } from "../../records/records.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import type { KeySweeps } from "../collections/key-sweeps.ts";
import { PageContent } from "../collections/page.ts";
import { contentOf } from "../collections/root.ts";
import { pageSweeps, SWEEP_PAGES, type TreeHost } from "../trees/page-sweeps.ts";
import { viewOf } from "../trees/tree-key.ts";
import { TreePages } from "../trees/tree-pages.ts";
import { isFinished, type JsonChange, JsonEditor, type JsonRoute } from "./editor.ts";
import { JsonReader } from "./reader.ts";
import { DOCUMENT_ROOT_BYTES, DocumentRoot, JsonTree, type JsonValue } from "./stored-form.ts";
import { ValueTrees } from "./value-trees.ts";

/** Pages that a command frees, beside as many as it has created. */
const COMMAND_PAGES = 8;
/** A large document becomes a small one again at this length. Tuning, not format. */
const SHRUNK_BYTES = TEXT_BYTES_MAX / 2;

export class JsonDocument {
  readonly #records: Records;
  readonly #host: TreeHost;
  readonly #root = new DocumentRoot();
  readonly #pages: TreePages;
  readonly #sweeps: KeySweeps;
  /** The value of a small document's record. */
  readonly #packed = Buffer.alloc(1 + TEXT_BYTES_MAX, PageContent.JSON);
  readonly #packedValue = { bytes: this.#packed, view: viewOf(this.#packed), fieldBytes: 0 };
  readonly trees: ValueTrees;
  readonly editor: JsonEditor;
  /** Undefined if the key does not exist. Text, and any range of it, is valid until the next open() or save(). */
  value: JsonValue | undefined = undefined;
  expiry = 0;
  /** Where the memtable has the key's record; 0 if save() has to write a new one. */
  #position = 0;
  /** Whether the pages are those of #root. A small document leaves the copies of the last large one alone until it changes. */
  #hasRoot = false;
  #isRootStored = false;
  #isChanged = false;
  #partsStamp = 0;

  constructor(records: Records, host: TreeHost) {
    this.#records = records;
    this.#host = host;
    this.#pages = new TreePages(records, this.#root);
    this.#sweeps = pageSweeps(records, host, {
      root: this.#root,
      pages: this.#pages,
      tryOpen: () => this.tryOpen() && this.value instanceof JsonTree,
      save: () => this.#saveLarge(this.value as JsonTree),
    });
    this.trees = new ValueTrees(this.#pages);
    this.editor = new JsonEditor(this.trees);
  }

  /** Shows the selected key. Throws WRONG_TYPE. */
  open(): this {
    if (!this.tryOpen()) throw wrongTypeOf(this.#host.found);
    return this;
  }

  /** As open(), but returns false for a key of another type, and shows it as one that does not exist. */
  tryOpen(): boolean {
    const { found } = this.#host;
    const isThere = this.#host.findAny();
    this.#hasRoot = this.#isRootStored = this.#isChanged = false;
    this.#partsStamp = this.#records.partsStamp;
    if (!isThere || contentOf(found) !== PageContent.JSON) {
      this.value = undefined;
      this.expiry = this.#position = 0;
      return !isThere;
    }
    this.expiry = found.expiry;
    this.#position = this.#records.foundPosition;
    if (found.type === RecordType.PACKED) {
      copyBytes(found.bytes, found.valueStart, found.valueEnd, this.#packed, 0);
      this.value = new JsonText(this.#packed, 1, found.valueEnd - found.valueStart);
      return true;
    }
    this.value = this.#root.load(found.bytes, found.valueStart);
    this.#hasRoot = this.#isRootStored = true;
    this.#pages.open();
    if (this.#root.garbage !== 0) this.#sweeps.start(this.#root.version);
    return true;
  }

  /** Shows pages beside the selected key that no record names yet: none, or those of a result of saveStaged(). */
  openStaged(version: number, root: Buffer | undefined): void {
    if (root === undefined) this.#root.clear(version);
    else this.#root.load(root, 0);
    this.#pages.open();
  }

  /** Writes the pages, and returns a copy of the root instead of writing it. */
  saveStaged(value: JsonTree): Buffer {
    this.#flush(value);
    return Buffer.from(this.#root.bytes);
  }

  /** Called when the command pauses, and the result when it continues. Records may leave memory in between. */
  setAside(): () => void {
    const writes = this.#records.partsStamp - this.#partsStamp;
    return () => {
      this.#position = 0;
      this.#partsStamp = this.#records.partsStamp - writes;
    };
  }

  /** Called when a unit that has written is taken back. */
  forget(): void {
    this.#pages.forget();
  }

  /** Bytes of the key's record and of all pages in use. */
  get byteLength(): number {
    return this.value instanceof JsonText
      ? 1 + this.value.textBytes
      : DOCUMENT_ROOT_BYTES + this.#root.pageBytes;
  }

  find(route: JsonRoute): JsonValue | undefined {
    let { value } = this;
    for (let i = 0; i < route.length && value !== undefined; i++)
      value = this.editor.child(value, route[i]!);
    return value;
  }

  /** Returns the whole text of a value of this document. The caller admits its memory. */
  textOf(value: JsonValue): JsonText {
    return value instanceof JsonText ? value : atOnce(new JsonReader(this.trees).load(value));
  }

  /** Returns whether there is a value at the route, and `change` has changed it. REQUIRES: the document exists. */
  *update(route: JsonRoute, change: JsonChange): Steps<boolean> {
    const { editor } = this;
    if (!this.#hasRoot) this.#beginRoot();
    try {
      const place = editor.locate(this.value!, route);
      const begun = place && change(place.value);
      const changed = isFinished(begun) ? begun : yield* editor.finish(begun);
      if (changed === undefined) return false;
      this.value = editor.putAt(place!, changed);
    } catch (error) {
      // Pages may reach the log before save(), and only a Refusal takes them back.
      const hasWritten = this.#records.partsStamp !== this.#partsStamp;
      throw hasWritten && error instanceof CommandError ? new Refusal(error.reply) : error;
    }
    this.#isChanged = true;
    // Otherwise save() would free as many pages at once.
    for (
      const pages = this.#pages;
      pages.createdCount > SWEEP_PAGES;
      pages.createdCount -= SWEEP_PAGES
    ) {
      pages.collect(SWEEP_PAGES);
      yield;
    }
    return true;
  }

  /** Creates the document, or replaces all of it. A new version hides the old pages. Long text needs build() next. */
  replace(text: JsonText): void {
    this.#beginRoot();
    this.#position = 0;
    this.value = text;
    this.#isChanged = true;
  }

  /** Turns the text of replace() into a tree. */
  *build(): Steps {
    this.value = yield* this.editor.build(this.value!);
  }

  #beginRoot(): void {
    this.openStaged(this.#records.nextSequence, undefined);
    this.#hasRoot = true;
    this.#isRootStored = false;
  }

  /** Writes what has changed, if anything, once after each open(). */
  save(): void {
    if (!this.#isChanged) return;
    const value = this.value!;
    if (value instanceof JsonTree && value.textBytes > SHRUNK_BYTES) this.#saveLarge(value);
    else this.#saveSmall(this.textOf(value));
  }

  #saveSmall(text: JsonText): void {
    const records = this.#records;
    const { patches } = records;
    const { expiry } = this;
    const bytes = this.#packed;
    const end = text.copyTo(bytes, 1);
    // The record has to be newer than any page that it hides.
    const position = this.#root.given === 0 ? this.#position : 0;
    records.selectKey();
    if (
      position !== 0 &&
      records.changePage(position, RecordType.PACKED, bytes, 0, end, expiry, false)
    )
      return;
    patches.begin(0);
    if (patches.addPackedValue(position, expiry, this.#packedValue, end) !== NOT_PATCHED)
      patches.end();
    else records.append(RecordType.PACKED, 0, bytes, 0, end, expiry);
  }

  #saveLarge(value: JsonTree): void {
    const records = this.#records;
    const { patches } = records;
    const { expiry } = this;
    const root = this.#root;
    const end = DOCUMENT_ROOT_BYTES;
    const position = this.#isRootStored ? this.#position : 0;
    this.#flush(value);
    if (root.garbage !== 0) this.#sweeps.start(root.version);
    if (
      position !== 0 &&
      records.changePage(position, RecordType.PAGED, root.bytes, 0, end, expiry, false)
    )
      return;
    patches.begin(0);
    if (patches.addRoot(position, expiry, root, end) !== NOT_PATCHED) patches.end();
    else records.append(RecordType.PAGED, 0, root.bytes, 0, end, expiry);
  }

  #flush(value: JsonTree): void {
    const pages = this.#pages;
    if (pages.hasDropped || pages.createdCount > 0) pages.collectShare(COMMAND_PAGES);
    pages.flush();
    this.#root.encode(value);
  }
}
