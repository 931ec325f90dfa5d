/** The values that a row takes from its document. Queries with many rows keep short values of the schema's fields in columns. */

import { latin1Of } from "../../base/bytes/bytes.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import type { CodedTexts } from "../caches/columns.ts";
import type { ValueColumns } from "../caches/index-caches.ts";
import type { IndexView } from "./index-view.ts";

/** A value that rows have. */
export interface LoadedField {
  readonly identifier: string;
  readonly name: string;
}

export interface RowLoads {
  readonly loads: readonly LoadedField[];
  /** Whether rows have all fields of a hash, or the whole JSON document as `$`. */
  readonly loadsAll: boolean;
  /** Whether the text of a path is an array of all its matches, instead of the first. */
  readonly loadsArrays: boolean;
  /** Whether the reply shows each hash as it is. A small one is then encoded at once, instead of having fields. */
  readonly encodesHashes?: boolean;
}

type TypedValue = string | number | null;

/** Replies show the text. Stages compute with the value, which is left out if it is the text. */
export type RowField = readonly [name: string, text: string, value?: TypedValue];

/** The names and values of a hash, as bulk strings. */
export interface EncodedHash {
  readonly count: number;
  readonly bulks: string;
}

/** A query with fewer rows uses no columns. */
const COLUMN_ROWS_MIN = 64;
export const BATCH_ROWS = 1024;
const COLUMN_TEXT_BYTES_MAX = 64;
/** Stands in a column for a missing value. A document with this very text is read each time. */
const ABSENT = "\0";
const encoder = new ReplyWriter();
const WHOLE_DOCUMENT: LoadedField = { identifier: "$", name: "$" };

/** As in Redis, a boolean becomes 1 or 0, and an array or an object stays JSON. */
function typedValueOf(json: string): TypedValue {
  if (json.startsWith("[") || json.startsWith("{")) return json;
  const value: TypedValue | boolean = JSON.parse(json);
  return typeof value === "boolean" ? Number(value) : value;
}

function jsonField(name: string, matches: readonly string[], isArray: boolean): RowField {
  const first = matches[0]!;
  const value = typedValueOf(first);
  if (isArray)
    return value === first ? [name, `[${matches.join()}]`] : [name, `[${matches.join()}]`, value];
  if (typeof value === "string") return [name, value];
  return [name, first === "true" || first === "false" ? `${value}` : first, value];
}

/** The text of a value in a column. A number stands for its shortest text. */
export type CachedValue = string | number;

export function cachedField(
  name: string,
  value: CachedValue,
  isJson: boolean,
  loadsArrays: boolean,
): RowField | undefined {
  if (value === ABSENT) return undefined;
  return isJson ? jsonField(name, [`${value}`], loadsArrays) : [name, `${value}`];
}

/** The loaded values of some rows, with a column for each load. It is valid within one step. */
export class ValueBatch {
  count = 0;
  /** NaN where the value is a text. */
  readonly numbers: Float64Array[] = [];
  readonly coded: CodedTexts[] = [];

  valueAt(column: number, row: number): CachedValue {
    const number = this.numbers[column]![row]!;
    const { codes, texts } = this.coded[column]!;
    return Number.isNaN(number) ? texts[codes[row]!]! : number;
  }

  fill(columns: readonly ValueColumns[], documents: Int32Array, count: number): void {
    this.count = count;
    for (const [column, known] of columns.entries()) {
      this.numbers[column] ??= new Float64Array(BATCH_ROWS);
      this.coded[column] ??= { codes: new Int32Array(BATCH_ROWS), texts: [] };
      this.coded[column].texts = [];
      let at = 0;
      for (let from = -1; from < at;) {
        from = known.numbers.copy(documents, at, this.count, this.numbers[column]);
        at = known.texts.copy(documents, from, this.count, this.coded[column]);
        this.numbers[column].fill(Number.NaN, from, at);
      }
      this.count = at;
    }
  }
}

const BATCH_VALUES = new ValueBatch();

/** All methods are for use within a step. */
export class RowFieldReader {
  readonly #view: IndexView;
  readonly #wanted: RowLoads;
  readonly #isJson: boolean;
  /** For each load; undefined unless all have columns. */
  readonly #columns: readonly ValueColumns[] | undefined;

  constructor(view: IndexView, wanted: RowLoads, rowCount: number) {
    const { fields, isJson } = view.index.definition;
    this.#view = view;
    this.#wanted = wanted;
    this.#isJson = isJson;
    if (wanted.loadsAll || (rowCount < COLUMN_ROWS_MIN && wanted.loads.length > 0)) return;
    const loaded = wanted.loads.map((load) =>
      fields.find(({ identifier }) => identifier === load.identifier),
    );
    if (loaded.every((field) => field !== undefined))
      this.#columns = loaded.map((field) => view.caches.values(field));
  }

  /** Returns undefined if the document has to be read. */
  cached(document: number): RowField[] | undefined {
    const columns = this.#columns;
    if (columns === undefined || (columns.length > 0 && !this.#view.isIntact(document)))
      return undefined;
    const { loads } = this.#wanted;
    const fields: RowField[] = [];
    for (let at = 0; at < columns.length; at++) {
      const value = columns[at]!.numbers.get(document) ?? columns[at]!.texts.get(document);
      if (value === undefined) return undefined;
      const field = cachedField(loads[at]!.name, value, this.#isJson, this.#wanted.loadsArrays);
      if (field !== undefined) fields.push(field);
    }
    return fields;
  }

  /** Returns the values of the first `count` documents, or of as many as are cached in a row. REQUIRES: they are intact. */
  cachedBatch(documents: Int32Array, count: number): ValueBatch | undefined {
    if (this.#columns === undefined) return undefined;
    BATCH_VALUES.fill(this.#columns, documents, count);
    return BATCH_VALUES;
  }

  /** Returns undefined if the row needs read() instead. REQUIRES: the index's reader has the document open, as for read(). */
  encode(): EncodedHash | undefined {
    const { reader } = this.#view.index;
    if (this.#wanted.encodesHashes !== true || reader.hasParts) return undefined;
    encoder.length = 0;
    const count = reader.writeFields(encoder);
    return { count, bulks: latin1Of(encoder.buffer, 0, encoder.length) };
  }

  read(document: number): RowField[] {
    const {
      index: { reader },
      memory,
    } = this.#view;
    const { loads, loadsAll, loadsArrays } = this.#wanted;
    const isJson = this.#isJson;
    const columns = this.#view.isIntact(document) ? this.#columns : undefined;
    let rowBytes = 0;
    const admit = (bytes: number): void => {
      rowBytes += bytes;
      memory.reserve(2 * rowBytes);
    };
    const fields: RowField[] = loadsAll && !isJson ? reader.readFields(admit) : [];
    (loadsAll && isJson ? [...loads, WHOLE_DOCUMENT] : loads).forEach(
      ({ identifier, name }, at) => {
        const texts = reader.read(identifier, admit);
        if (columns !== undefined) remember(columns[at]!, document, texts);
        if (texts.length > 0)
          fields.push(isJson ? jsonField(name, texts, loadsArrays) : [name, texts[0]!]);
      },
    );
    return fields;
  }
}

function remember(
  { numbers, texts }: ValueColumns,
  document: number,
  matches: readonly string[],
): void {
  const [text = ABSENT] = matches;
  if (matches.length > 1 || matches[0] === ABSENT || text.length > COLUMN_TEXT_BYTES_MAX) return;
  const number = Number(text);
  if (Number.isFinite(number) && `${number}` === text) numbers.put(document, number);
  else texts.put(document, text);
}
