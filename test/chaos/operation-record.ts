/** One operation of one client as it ended: a line of JSON from a client process to the campaign. */
import type { StringCall, StringResult } from "../sim/string-model.ts";

export const ANY_HOST = "*";

export interface OperationRecord {
  readonly client: number;
  /** The kind of client; undefined for the campaign's own operations. */
  readonly kind?: string;
  readonly key: string;
  readonly call: StringCall;
  /** ok: with a result; refused: certainly without effect; unknown: anything may have happened, or may yet. */
  readonly outcome: "ok" | "refused" | "unknown";
  readonly result?: StringResult;
  readonly error?: string;
  /** An earlier copy of a write that its library has sent again. The last copy has a record of its own. */
  readonly isCopy?: boolean;
  /** The reply may be from the client's cache. */
  readonly isCached?: boolean;
  /** The host that got the command on a READONLY connection; ANY_HOST if the library does not say which. */
  readonly readonlyAt?: string | undefined;
  readonly callMicros: number;
  readonly returnMicros: number;
}
