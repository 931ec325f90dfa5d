/**
 * The types of values, named as TYPE replies them. Each layer keeps its facts about them in a table or a switch over DataType, so
 * the compiler names every place that lacks a new one: docs/internals/add-a-data-type.md.
 */

export const JSON_TYPE = "ReJSON-RL";
export const BLOOM_TYPE = "MBbloom--";

export const DATA_TYPES = ["string", "hash", "list", "set", "zset", "stream"] as const;
export type DataType = (typeof DATA_TYPES)[number];

export function isDataType(name: unknown): name is DataType {
  return DATA_TYPES.includes(name as DataType);
}
