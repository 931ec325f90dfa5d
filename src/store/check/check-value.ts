/** The check of one record's value, by the type that it belongs to. check-collections.ts checks the parts of a key together. */

import { RecordType } from "../../base/record/record.ts";
import { SYSTEM_DATABASE, spaceOfSlot } from "../../base/slots/database.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { isSoundFilter } from "../types/bloom/bloom-record.ts";
import { PageContent, pageProblem } from "../types/collections/page.ts";
import { contentOf } from "../types/collections/root.ts";
import { isSoundSketch, sketchKindOf } from "../types/sketches/sketch-record.ts";
import { packedProblem } from "./check-json.ts";
import { isSoundSeriesRoot } from "./check-series.ts";
import { isBrokenStreamRecord } from "./check-stream.ts";
import { isSoundSetRoot } from "./check-vector-set.ts";

type RecordValue = Pick<
  RecordView,
  "type" | "slot" | "bytes" | "subKeyEnd" | "valueStart" | "valueEnd"
>;

/** Completes "the record has …"; undefined if the value is well formed. */
export function valueProblem(record: RecordValue): string | undefined {
  const { type, bytes, subKeyEnd, valueStart, valueEnd } = record;
  const content = contentOf(record);
  const kind = sketchKindOf(content);
  if (kind !== undefined)
    return isSoundSketch(kind, type, Buffer.from(bytes.subarray(valueStart, valueEnd)))
      ? undefined
      : "a malformed sketch";
  if (content === PageContent.BLOOM)
    return isSoundFilter(type, bytes.subarray(valueStart, valueEnd))
      ? undefined
      : "a malformed Bloom filter";
  if (content === PageContent.SERIES)
    return type === RecordType.PAGED && isSoundSeriesRoot(bytes.subarray(valueStart, valueEnd))
      ? undefined
      : "a malformed time series";
  if (content === PageContent.VECTOR_SET)
    return type === RecordType.PAGED && isSoundSetRoot(bytes.subarray(valueStart, valueEnd))
      ? undefined
      : "a malformed vector set";
  if (type === RecordType.PACKED)
    return (content === PageContent.JSON ? packedProblem : pageProblem)(
      bytes,
      valueStart,
      valueEnd,
    );
  // A part with vectors may begin with any bytes.
  if (spaceOfSlot(record.slot) === SYSTEM_DATABASE) return undefined;
  const isBroken = isBrokenStreamRecord(type, bytes, subKeyEnd, valueStart, valueEnd);
  return isBroken ? "a malformed part of a stream" : undefined;
}
