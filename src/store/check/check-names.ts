/** Compares the name blocks of a table with the records of its keys. Reports the first damage. */
import { equalBytes } from "../../base/bytes/bytes.ts";
import type { File } from "../../base/disk/file-system.ts";
import { CorruptionError } from "../../base/errors.ts";
import { compareRecords, prefixOf, type RecordView } from "../../lsm/keys/order-key.ts";
import { nameEndOf } from "../../lsm/table/name-blocks.ts";
import type { TableIndex } from "../../lsm/table/table-index.ts";
import { SequentialBlocks, TableIterator } from "../../lsm/table/table-iterator.ts";
import type { Findings } from "./findings.ts";

const READ_AHEAD_BYTES = 64 * 1024;

export class NameCheck {
  isDamaged = false;
  readonly #path: string;
  readonly #index: TableIndex;
  readonly #findings: Findings;
  readonly #names: TableIterator;

  /** REQUIRES: the table has name blocks. */
  constructor(file: File, index: TableIndex, findings: Findings) {
    this.#path = file.path;
    this.#index = index;
    this.#findings = findings;
    const blocks = new SequentialBlocks(file, index, READ_AHEAD_BYTES);
    this.#names = new TableIterator(blocks, index.names!);
  }

  /** Called with each record that has no sub-key, as long as no data block is missing. */
  compare(record: RecordView): void {
    this.#attempt(() => {
      if (!this.#advance() || !isNameOf(this.#names.current, record))
        this.#fail("a name block differs from its keys");
    });
  }

  /** Reads the remaining names. With `hasSeenAllKeys` there must be none. */
  finish(hasSeenAllKeys: boolean): void {
    this.#attempt(() => {
      while (this.#advance()) if (hasSeenAllKeys) this.#fail("a name block has too many keys");
    });
  }

  #attempt(step: () => void): void {
    if (this.isDamaged) return;
    this.isDamaged = true;
    this.#findings.attempt(() => {
      step();
      this.isDamaged = false;
    });
  }

  /** Returns false after the last name. */
  #advance(): boolean {
    const names = this.#names;
    const { block } = names;
    if (block < 0) names.seek(0);
    else names.next();
    const prefix = prefixOf(names.current.slot, names.current.hash);
    if (names.block !== block && this.#index.prefixOfBlock(names.block) !== prefix)
      this.#fail("the index does not lead to a block's first name");
    return names.isValid();
  }

  #fail(message: string): never {
    const offset = this.#index.offsetOf(this.#names.block);
    throw new CorruptionError(message, { path: this.#path, offset });
  }
}

function isNameOf(name: RecordView, record: RecordView): boolean {
  const headBytes = nameEndOf(record) - record.valueStart;
  return (
    name.type === record.type &&
    name.sequence === record.sequence &&
    name.expiry === record.expiry &&
    name.valueEnd - name.valueStart === headBytes &&
    compareRecords(name, record) === 0 &&
    equalBytes(name.bytes, name.valueStart, record.bytes, record.valueStart, headBytes)
  );
}
