/**
 * The types of values, named as TYPE replies them. Each layer keeps its facts about them in a table or a switch over DataType, so
 * the compiler names every place that lacks a new one: docs/internals/add-a-data-type.md.
 */

export const JSON_TYPE = "ReJSON-RL";
export const BLOOM_TYPE = "MBbloom--";
export const SERIES_TYPE = "TSDB-TYPE";
export const VECTOR_SET_TYPE = "vectorset";

export const DATA_TYPES = [
  "string",
  "hash",
  "list",
  "set",
  "zset",
  "stream",
  JSON_TYPE,
  BLOOM_TYPE,
  SERIES_TYPE,
  VECTOR_SET_TYPE,
] as const;
export type DataType = (typeof DATA_TYPES)[number];
/** Redis has these in modules. They have no elements that could be read in pages. */
export type ModuleType =
  | typeof JSON_TYPE
  | typeof BLOOM_TYPE
  | typeof SERIES_TYPE
  | typeof VECTOR_SET_TYPE;

export function isDataType(name: unknown): name is DataType {
  return DATA_TYPES.includes(name as DataType);
}

export function isModuleType(name: DataType): name is ModuleType {
  return (
    name === JSON_TYPE || name === BLOOM_TYPE || name === SERIES_TYPE || name === VECTOR_SET_TYPE
  );
}
