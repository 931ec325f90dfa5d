/** The values that a row takes from its document. */
import type { SearchIndex } from "../index/search-index.ts";
import type { QueryMemory } from "./query-memory.ts";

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
}

type TypedValue = string | number | null;

/** Replies show the text. Stages compute with the value, which is left out if it is the text. A node of 0.7.0 neither sends nor reads it. */
export type RowField = readonly [name: string, text: string, value?: TypedValue];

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

/** REQUIRES: the index's reader has the document open. */
export function readRowFields(
  { reader, definition: { isJson } }: SearchIndex,
  { loads, loadsAll, loadsArrays }: RowLoads,
  memory: QueryMemory,
): RowField[] {
  let rowBytes = 0;
  const admit = (bytes: number): void => {
    rowBytes += bytes;
    memory.reserve(2 * rowBytes);
  };
  const fields: RowField[] = loadsAll && !isJson ? reader.readFields(admit) : [];
  for (const { identifier, name } of loadsAll && isJson ? [...loads, WHOLE_DOCUMENT] : loads) {
    const texts = reader.read(identifier, admit);
    if (texts.length > 0)
      fields.push(isJson ? jsonField(name, texts, loadsArrays) : [name, texts[0]!]);
  }
  return fields;
}
