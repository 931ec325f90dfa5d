/** The types for which the key browser has views. */
import * as all from "../../../../base/record/data-types.ts";

export type DataType = Exclude<all.DataType, all.ModuleType>;

export const isDataType = (name: unknown): name is DataType =>
  all.isDataType(name) && !all.isModuleType(name);

export const DATA_TYPES = all.DATA_TYPES.filter(isDataType);
