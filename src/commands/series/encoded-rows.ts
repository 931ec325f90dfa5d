/**
 * Rows as bytes, written and read in the steps of a query. A replica set answers another node in this form:
 *
 *     [slots]\n   then for each row, in the order of the keys:   [key, labels, count, width, isPart]\n   its samples (SeriesRow.pieces)
 *
 * Parts of groups come last.
 *
 * The lines are JSON. Why not one JSON text: it would be made and parsed in one step, however long it is.
 */
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import {
  pieceBytesOf,
  type SeriesRow,
  sampleBytesOf,
  type TakeRow,
} from "../../search/labels/series-rows.ts";
import type { QueryMemory } from "../../search/query/query-memory.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { decodeMessage, type SlotAnswer } from "../shared/set-questions.ts";

const WRITER_BYTES = 32 * 1024;
const LF = 0x0a;

type RowHead = readonly [
  key: string,
  labels: SeriesRow["labels"],
  count: number,
  width?: number,
  isPart?: boolean,
];

export interface RowsOfSet extends SlotAnswer {
  readonly bytes: Buffer;
}

export class EncodedRows {
  readonly #memory: QueryMemory;
  readonly #pieces: Buffer[] = [];
  readonly writer = new ReplyWriter();
  /** The user of the writer counts the rows. */
  count = 0;

  constructor(memory: QueryMemory, protocol: 2 | 3 = 2) {
    this.#memory = memory;
    this.writer.protocol = protocol;
  }

  /** Called before more is written. So the last byte is never in a long piece, which is sent before the byte after it. */
  makeRoom(): void {
    if (this.writer.length >= WRITER_BYTES) this.#pieces.push(this.#takePiece());
  }

  #takePiece(): Buffer {
    const { buffer, length } = this.writer;
    this.#memory.use(length);
    const piece = Buffer.from(buffer.subarray(0, length));
    this.writer.truncate(0);
    return piece;
  }

  /** Writes one item a step. */
  *writeEach<T>(items: Iterable<T>, write: (item: T) => void): Steps {
    for (const item of items) {
      this.makeRoom();
      write(item);
      yield;
    }
  }

  end(): { pieces: readonly Buffer[]; last: Buffer } {
    return { pieces: this.#pieces, last: this.#takePiece() };
  }
}

const lineOf = (value: RowHead | readonly SlotRange[]): string => `${JSON.stringify(value)}\n`;

/** Returns the answer of a set, in pieces. */
export function* encodeRowsOfSet(
  slots: readonly SlotRange[],
  eachRow: (take: TakeRow) => Steps,
  memory: QueryMemory,
): Steps<Buffer[]> {
  const rows = new EncodedRows(memory);
  rows.writer.rawLatin1(lineOf(slots));
  yield* eachRow(({ key, labels, count, pieces, width = 1, isPart = false }) => {
    rows.makeRoom();
    rows.writer.rawLatin1(lineOf([key, labels, count, width, isPart]));
    return rows.writeEach(pieces, (piece) => rows.writer.raw(piece));
  });
  const { pieces, last } = rows.end();
  return [...pieces, last];
}

/** The answer of a set that has lost slots during the query. */
export const NO_SLOTS = [Buffer.from(lineOf([]))];

export function decodeRowsOfSet(answer: Buffer): RowsOfSet {
  const end = answer.indexOf(LF);
  return { slots: decodeMessage(answer.subarray(0, end)), bytes: answer.subarray(end + 1) };
}

function* rowsIn({ bytes }: RowsOfSet): Generator<SeriesRow, undefined> {
  for (let end = 0; end < bytes.length;) {
    const start = bytes.indexOf(LF, end) + 1;
    const [key, labels, count, width = 1, isPart = false] = decodeMessage<RowHead>(
      bytes.subarray(end, start),
    );
    const pieces: Buffer[] = [];
    end = start + count * sampleBytesOf(width);
    for (let at = start; at < end; at += pieceBytesOf(width))
      pieces.push(bytes.subarray(at, Math.min(end, at + pieceBytesOf(width))));
    yield { key, labels, count, pieces, width, isPart };
  }
}

/** Passes on the rows of all sets, in the order of their keys. */
export function* mergeRowsOfSets(answers: readonly RowsOfSet[], take: TakeRow): Steps {
  const sets = answers.map(rowsIn).map((rest) => ({ row: rest.next().value, rest }));
  for (;;) {
    const open = sets.filter(({ row }) => row !== undefined);
    if (open.length === 0) return;
    const first = open.reduce((one, other) => (other.row!.key < one.row!.key ? other : one));
    yield* take(first.row!);
    first.row = first.rest.next().value;
    yield;
  }
}
