/** The directives that a query obeys. They travel with its question, so all replica sets use those of the node that asks. */

import { ROWS_MAX } from "../query/value-parser.ts";

/** It is sent as JSON, so each number is finite. */
export interface QueryTuning {
  /** 0: no limit. */
  readonly timeoutMs: number;
  readonly affixBytesMin: number;
  readonly tanhFactor: number;
  readonly searchRowsMax: number;
  /** Undefined: no limit. */
  readonly aggregateRowsMax: number | undefined;
  readonly cursorIdleMsMax: number;
}

export const DEFAULT_TUNING: QueryTuning = {
  timeoutMs: 30_000,
  affixBytesMin: 1,
  tanhFactor: 4,
  searchRowsMax: ROWS_MAX,
  aggregateRowsMax: undefined,
  cursorIdleMsMax: 300_000,
};
