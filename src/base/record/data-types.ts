/**
 * The types of values, named as TYPE replies them. Each layer keeps its facts about them in a table or a switch over DataType, so
 * the compiler names every place that lacks a new one: docs/internals/add-a-data-type.md.
 */

export const JSON_TYPE = "ReJSON-RL";
export const BLOOM_TYPE = "MBbloom--";
export const SERIES_TYPE = "TSDB-TYPE";
export const VECTOR_SET_TYPE = "vectorset";
export const CUCKOO_TYPE = "MBbloomCF";
export const COUNT_MIN_TYPE = "CMSk-TYPE";
export const TOP_K_TYPE = "TopK-TYPE";
export const DIGEST_TYPE = "TDIS-TYPE";

/** These share one mechanism (sketch-shape.ts). */
export const SKETCH_TYPES = [CUCKOO_TYPE, COUNT_MIN_TYPE, TOP_K_TYPE, DIGEST_TYPE] as const;
export type SketchType = (typeof SKETCH_TYPES)[number];
/** The names of a type's commands begin with this word and a dot. */
export const SKETCH_PREFIXES: Readonly<Record<SketchType, string>> = {
  [CUCKOO_TYPE]: "CF",
  [COUNT_MIN_TYPE]: "CMS",
  [TOP_K_TYPE]: "TOPK",
  [DIGEST_TYPE]: "TDIGEST",
};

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
  ...SKETCH_TYPES,
] as const;
export type DataType = (typeof DATA_TYPES)[number];
/** Redis has these in modules. They have no elements that could be read in pages. */
export type ModuleType =
  typeof JSON_TYPE | typeof BLOOM_TYPE | typeof SERIES_TYPE | typeof VECTOR_SET_TYPE | SketchType;

export function isDataType(name: unknown): name is DataType {
  return DATA_TYPES.includes(name as DataType);
}

export function isModuleType(name: DataType): name is ModuleType {
  return (
    name === JSON_TYPE ||
    name === BLOOM_TYPE ||
    name === SERIES_TYPE ||
    name === VECTOR_SET_TYPE ||
    isSketchType(name)
  );
}

export function isSketchType(name: unknown): name is SketchType {
  return SKETCH_TYPES.includes(name as SketchType);
}

/** Returns the sketches' rows of a table over DataType. */
export function sketchRows<Row>(rowOf: (type: SketchType) => Row): Record<SketchType, Row> {
  const rows = SKETCH_TYPES.map((type) => [type, rowOf(type)]);
  return Object.fromEntries(rows);
}
