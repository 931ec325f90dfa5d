/** Builds a list, set, hash or sorted set of any size from Redis's format, within a job. */

import { missingCase } from "../../base/assert.ts";
import { BAD_FORMAT, ensure } from "../../rdb/byte-reader.ts";
import type { RdbValue } from "../../rdb/rdb-values.ts";
import {
  type BuiltCollection,
  ListBuilder,
  NamedBuilder,
  saveFew,
} from "../../store/jobs/builders.ts";
import { JobElement } from "../../store/jobs/element.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import type { Collections } from "../../store/types/collections/collections.ts";
import { PageContent } from "../../store/types/collections/page.ts";

const STEP_ELEMENTS = 1024;
/** An expired field fills no builder. A longer one ends the step: it may have been decompressed. */
const LONG_BYTES = 1024;
const SHORT_BYTES_MAX = 64 * 1024;
const CONTENTS = {
  list: PageContent.LIST,
  set: PageContent.SET,
  hash: PageContent.HASH,
  "sorted set": PageContent.SORTED_SET,
};

export type CollectionValue = Extract<RdbValue, { type: keyof typeof CONTENTS }>;

export function isCollection(type: RdbValue["type"]): boolean {
  return Object.hasOwn(CONTENTS, type);
}

export interface RestoredCollection extends BuiltCollection {
  /** The number of elements that were read. `count` leaves out the fields that have expired. */
  readonly readCount: number;
}

function* elementsOf(
  value: CollectionValue,
  time: Store["pipeline"]["time"],
): Generator<JobElement> {
  const element = new JobElement();
  if (value.type === "sorted set") {
    for (const { member, score } of value.elements) {
      element.score = score;
      yield element.setName(member, 0, member.length);
    }
  } else if (value.type === "hash") {
    for (const { field, value: text, expiresAtMs } of value.elements) {
      element.score = time.imported(expiresAtMs);
      yield element.setName(field, 0, field.length).setValue(text, 0, text.length);
    }
  } else if (value.type === "list" || value.type === "set") {
    for (const text of value.elements) yield element.setName(text, 0, text.length);
  } else missingCase(value);
}

const isLive = ({ type }: CollectionValue, { score }: JobElement, expiryMs: number): boolean =>
  type !== "hash" || score === 0 || score > expiryMs;

const refuseRepeatedName = (): never => {
  throw BAD_FORMAT;
};

/** Returns the function that a reader calls before it decompresses a string. The job holds memory for the longest one. */
export function admitterOf(job: Job, checkLength: (bytes: number) => void) {
  let longest = 0;
  return (bytes: number): void => {
    checkLength(bytes);
    job.use(Math.max(0, bytes - longest));
    job.settleMemory();
    longest = Math.max(longest, bytes);
  };
}

/** Leaves out the fields that have expired at `expiryMs`. Yields only where it uses no element that it has read. */
export function* buildCollection(
  job: Job,
  value: CollectionValue,
  expiryMs: number,
  time: Store["pipeline"]["time"],
): Steps<RestoredCollection> {
  const builder =
    value.type === "list"
      ? new ListBuilder(job)
      : new NamedBuilder(job, CONTENTS[value.type], refuseRepeatedName);
  let readCount = 0;
  for (const element of elementsOf(value, time)) {
    if (isLive(value, element, expiryMs)) builder.add(element);
    else if (element.encodedBytesMax > LONG_BYTES) yield;
    if (builder.isFull) yield* builder.flush();
    if (++readCount % STEP_ELEMENTS === 0) yield;
  }
  return { ...(yield* builder.finish()), readCount };
}

export const TOO_MANY_ELEMENTS = new Error("the collection needs a job");

/**
 * As buildCollection() and save() for the selected key, without a job and in half the time: bench/import.ts. Throws
 * TOO_MANY_ELEMENTS if they are not few. The caller has to take the unit back after any error.
 */
export function saveShortCollection(
  collections: Collections,
  value: CollectionValue,
  expiry: number,
  expiryMs: number,
  time: Store["pipeline"]["time"],
): Omit<RestoredCollection, "save"> {
  const read = { count: 0, byteLength: 0 };
  let count = 0;
  const visit = (add: (element: JobElement) => void): void => {
    for (const element of elementsOf(value, time)) {
      read.count++;
      read.byteLength += element.encodedBytesMax;
      if (read.count > STEP_ELEMENTS || read.byteLength > SHORT_BYTES_MAX) throw TOO_MANY_ELEMENTS;
      if (!isLive(value, element, expiryMs)) continue;
      count++;
      add(element);
    }
  };
  ensure(saveFew(collections, CONTENTS[value.type], { visit }, expiry) === count);
  return { count, readCount: read.count };
}
