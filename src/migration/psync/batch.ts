/**
 * A batch is a stretch of a stream of commands that is applied as one unit. Its bytes are the stream's own, without MULTI, EXEC
 * and the commands that only advance the offset. A table has a row for each command, so that a batch can be cut after any of them.
 *
 *   stream   SET a 1 │ PING │ MULTI │ INCR b │ INCR c │ EXEC │ PING
 *   bytes    SET a 1                  INCR b   INCR c
 *   offsets          ^                       ^               ^      ^ endOffset
 *   joined   no                       yes      no
 */
import { EncodedCommand } from "./encoded-command.ts";

const END = 0;
const OFFSET = 1;
const DATABASE = 2;
const JOINED = 3;
const COLUMNS = 4;

/** The table of a batch that is being made. Hot: add() runs once for each command. */
export class BatchRows {
  #rows = new Float64Array(64 * COLUMNS);
  count = 0;

  /** `end` counts from the start of the batch's bytes; `offset` and `database` are those after the command. */
  add(end: number, offset: number, database: number, isJoined: boolean): void {
    const at = this.count++ * COLUMNS;
    if (at === this.#rows.length) {
      const larger = new Float64Array(2 * at);
      larger.set(this.#rows);
      this.#rows = larger;
    }
    this.#rows[at + END] = end;
    this.#rows[at + OFFSET] = offset;
    this.#rows[at + DATABASE] = database;
    this.#rows[at + JOINED] = isJoined ? 1 : 0;
  }

  /** Ends a transaction with the last row, at `offset`. */
  endTransaction(offset: number): void {
    if (this.count === 0) return;
    const at = (this.count - 1) * COLUMNS;
    if (this.#rows[at + JOINED] === 0) return;
    this.#rows[at + OFFSET] = offset;
    this.#rows[at + JOINED] = 0;
  }

  /** Removes the first `count` rows and returns them. The ends of the others then count from the end of those. */
  take(count: number): Float64Array {
    const rows = this.#rows;
    const taken = rows.slice(0, count * COLUMNS);
    const bytes = count === 0 ? 0 : rows[(count - 1) * COLUMNS + END]!;
    rows.copyWithin(0, count * COLUMNS, this.count * COLUMNS);
    this.count -= count;
    for (let row = 0; row < this.count; row++) rows[row * COLUMNS + END]! -= bytes;
    return taken;
  }
}

export interface BatchParts {
  /** Begins with the commands, and may be longer. */
  readonly bytes: Buffer;
  readonly rows: Float64Array;
  /** The database that is selected before the first command. */
  readonly database: number;
  readonly endOffset: number;
  /** The stream's database at `endOffset`, if a SELECT has been left out. */
  readonly endDatabase?: number | undefined;
  /** The source has asked for an acknowledgement within the batch. */
  readonly wantsAck: boolean;
}

export class CommandBatch {
  readonly bytes: Buffer;
  readonly count: number;
  readonly database: number;
  readonly endOffset: number;
  readonly endDatabase: number;
  readonly wantsAck: boolean;
  readonly #rows: Float64Array;

  constructor({ bytes, rows, database, endOffset, endDatabase, wantsAck }: BatchParts) {
    this.#rows = rows;
    this.count = rows.length / COLUMNS;
    this.bytes = bytes.subarray(0, this.startOf(this.count));
    this.database = database;
    this.endOffset = endOffset;
    this.endDatabase = endDatabase ?? this.databaseBefore(this.count);
    this.wantsAck = wantsAck;
  }

  static empty(endOffset: number, database: number): CommandBatch {
    const rows = new Float64Array(0);
    return new CommandBatch({ bytes: Buffer.alloc(0), rows, database, endOffset, wantsAck: false });
  }

  /** Returns a batch of one command that is no part of a stream. */
  static of(bytes: Buffer, database: number, endOffset = 0): CommandBatch {
    const rows = Float64Array.of(bytes.length, endOffset, database, 0);
    return new CommandBatch({ bytes, rows, database, endOffset, wantsAck: false });
  }

  /** Returns where a command begins in `bytes`; for `count`, where the last one ends. */
  startOf(index: number): number {
    return index === 0 ? 0 : this.#rows[(index - 1) * COLUMNS + END]!;
  }

  offsetAfter(index: number): number {
    return this.#rows[index * COLUMNS + OFFSET]!;
  }

  databaseBefore(index: number): number {
    return index === 0 ? this.database : this.#rows[(index - 1) * COLUMNS + DATABASE]!;
  }

  /** Whether the command's transaction continues after it. */
  isJoined(index: number): boolean {
    return this.#rows[index * COLUMNS + JOINED] === 1;
  }

  /** Returns the commands [from, to) of the transaction that has the command, or that command alone. */
  transactionAround(index: number): { readonly from: number; readonly to: number } {
    let from = index;
    let to = index + 1;
    while (from > 0 && this.isJoined(from - 1)) from--;
    while (to < this.count && this.isJoined(to - 1)) to++;
    return { from, to };
  }

  words(index: number): Buffer[] {
    return new EncodedCommand().read(this.bytes, this.startOf(index)).all();
  }

  /** Returns the commands [from, to), which share their bytes with this batch. REQUIRES: to > 0, or it is `count`. */
  slice(from: number, to: number): CommandBatch {
    const start = this.startOf(from);
    const rows = this.#rows.slice(from * COLUMNS, to * COLUMNS);
    for (let at = END; at < rows.length; at += COLUMNS) rows[at]! -= start;
    const isLast = to === this.count;
    return new CommandBatch({
      bytes: this.bytes.subarray(start),
      rows,
      database: this.databaseBefore(from),
      endOffset: isLast ? this.endOffset : this.offsetAfter(to - 1),
      endDatabase: isLast ? this.endDatabase : undefined,
      wantsAck: isLast && this.wantsAck,
    });
  }

  /** Returns a copy that lacks some commands, and ends at the same offset. REQUIRES: none of them is a SELECT. */
  without(isLeftOut: (index: number) => boolean): CommandBatch {
    const { database, endOffset, endDatabase, wantsAck } = this;
    const bytes = Buffer.allocUnsafe(this.bytes.length);
    const kept = new BatchRows();
    for (let index = 0, end = 0; index < this.count; index++) {
      const offset = this.offsetAfter(index);
      if (!isLeftOut(index)) {
        end += this.bytes.copy(bytes, end, this.startOf(index), this.startOf(index + 1));
        kept.add(end, offset, this.databaseBefore(index + 1), this.isJoined(index));
      } else if (!this.isJoined(index)) kept.endTransaction(offset);
    }
    const rows = kept.take(kept.count);
    return new CommandBatch({ bytes, rows, database, endOffset, endDatabase, wantsAck });
  }

  /** Returns the commands that end after `offset`. */
  after(offset: number): CommandBatch {
    let from = 0;
    while (from < this.count && this.offsetAfter(from) <= offset) from++;
    return from === 0 ? this : this.slice(from, this.count);
  }
}
