/**
 * Compares one key of two servers. Payloads of DUMP cannot be compared, since order and compression differ, so values are read
 * with their own commands. Sides are read at different moments: a difference is a suspicion until second-look.ts confirms it.
 */

import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import {
  BLOOM_TYPE,
  type DataType,
  isDataType,
  isSketchType,
  JSON_TYPE,
  type ModuleType,
  SERIES_TYPE,
  VECTOR_SET_TYPE,
} from "../../base/record/data-types.ts";
import { UnheldValue } from "../../rdb/obstacles.ts";
import { itemsOf } from "../client/reply-value.ts";
import {
  type RemoteValue,
  scoreOf,
  ValueChanged,
  type ValueHead,
  type ValueSize,
} from "../remote/remote-value.ts";
import { compareDocuments, compareFilters, compareSeries } from "./compare-modules.ts";
import { compareSketches } from "./compare-sketches.ts";
import { compareStreams } from "./compare-streams.ts";
import { compareStrings } from "./compare-strings.ts";
import { compareVectorSets } from "./compare-vector-sets.ts";
import { type Difference, differs, isSameTime, NOTHING, shown, timeText } from "./difference.ts";

/** A payload ends with its version and checksum. */
const FOOTER_BYTES = 10;
const NO_KEY: ValueHead = { type: "none", expiry: undefined };

/** A side is undefined if it does not have the database. `budget` bounds the pages of all comparisons that run at one time. */
export async function compareValues(
  source: RemoteValue | undefined,
  target: RemoteValue | undefined,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const [a, b] = await Promise.all([source?.head() ?? NO_KEY, target?.head() ?? NO_KEY]);
  try {
    if (a.type !== b.type) return await compareTypes([source, target], a, b);
    if (a.type === "none") return undefined;
    if (!isSameTime(a.expiry, b.expiry)) {
      const text = (head: ValueHead, side: RemoteValue) =>
        timeText(head.expiry, side.hasExactTimes);
      return differs("expiry", "expiry", text(a, source!), text(b, target!));
    }
    if (!isDataType(a.type)) return await compareOpaque(source!, target!, a.type, budget);
    if (a.type === "string") return await compareStrings(source!, target!, budget);
    if (a.type === VECTOR_SET_TYPE) return await compareVectorSets(source!, target!, budget);
    if (a.type === JSON_TYPE) return await compareDocuments([source!, target!], budget);
    if (a.type === BLOOM_TYPE) return await compareFilters([source!, target!], budget);
    if (isSketchType(a.type)) return await compareSketches([source!, target!], a.type, budget);
    if (a.type === SERIES_TYPE) return await compareSeries([source!, target!], budget);
    return await compareCollections(source!, target!, a.type, budget);
  } catch (error) {
    if (error instanceof UnheldValue) return compareOpaque(source!, target!, a.type, budget);
    if (!(error instanceof ValueChanged)) throw error;
    return differs("changing", "type while it was read", a.type, b.type);
  }
}

async function compareTypes(
  [source, target]: readonly (RemoteValue | undefined)[],
  a: ValueHead,
  b: ValueHead,
): Promise<Difference | undefined> {
  if (a.type !== "none" && b.type !== "none") return differs("type", "type", a.type, b.type);
  const [head, holder] = a.type === "none" ? [b, target!] : [a, source!];
  // A hash whose fields have all expired keeps its type until the server removes it.
  if (head.type === "hash" && (await holder.scan("HSCAN", 1).next()).done === true)
    return undefined;
  return differs(a.type === "none" ? "extra" : "missing", "key", a.type, b.type);
}

/** Other modules' values and arrays. Equal payloads mean equal values; others mean nothing. Their size is not known. */
async function compareOpaque(
  source: RemoteValue,
  target: RemoteValue,
  type: string,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  await budget.acquire(budget.capacity);
  try {
    const payloads = await Promise.all([source.read("DUMP"), target.read("DUMP")]);
    const [a, b] = payloads.map((payload) => `${payload}`.slice(0, -FOOTER_BYTES));
    return a === b ? undefined : differs("opaque", "payload", type, type);
  } finally {
    budget.release(budget.capacity);
  }
}

async function compareCollections(
  source: RemoteValue,
  target: RemoteValue,
  type: Exclude<DataType, "string" | ModuleType>,
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const [a, b] = await Promise.all([source.size(type), target.size(type)]);
  const pageLength = Math.min(a.pageLength, b.pageLength);
  const bytes = Math.ceil(Math.max(a.pageBytes, b.pageBytes));
  if (type === "stream")
    return compareStreams([source, target], { length: pageLength, bytes }, budget);
  await budget.acquire(bytes);
  try {
    if (type === "hash" || type === "set")
      return await compareUnordered([source, target], type, { ...b, pageLength });
    if (a.length !== b.length) return differs("contents", "length", a.length, b.length);
    for (let start = 0; start < a.length; start += pageLength) {
      const pages = [source, target].map((side) => side.range(type, start, pageLength));
      const [ours, theirs] = await Promise.all(pages);
      const difference = (type === "list" ? compareItems : compareRanks)(start, ours!, theirs!);
      if (difference !== undefined) return difference;
    }
    return undefined;
  } finally {
    budget.release(bytes);
  }
}

function compareItems(start: number, a: readonly string[], b: readonly string[]) {
  for (let at = 0; at < Math.max(a.length, b.length); at++)
    if (a[at] !== b[at])
      return differs("contents", `element ${start + at}`, shown(a[at]), shown(b[at]));
  return undefined;
}

/** Scores are compared as numbers: Redis 7.2 changed their text. */
function compareRanks(start: number, a: readonly string[], b: readonly string[]) {
  for (let at = 0; at < Math.max(a.length, b.length); at += 2) {
    if (a[at] === b[at] && scoreOf(a[at + 1]) === scoreOf(b[at + 1])) continue;
    const text = (page: readonly string[]) =>
      at < page.length ? `${shown(page[at])} with score ${scoreOf(page[at + 1])}` : NOTHING;
    return differs("contents", `rank ${start + at / 2}`, text(a), text(b));
  }
  return undefined;
}

/**
 * Looks up the source's elements in the target, and the target's in the source if the target has more. Lengths alone
 * prove nothing: HLEN of Redis counts fields that have expired.
 */
async function compareUnordered(
  [source, target]: readonly [RemoteValue, RemoteValue],
  type: "hash" | "set",
  { length, pageLength }: ValueSize,
): Promise<Difference | undefined> {
  const [command, lookUp, stride] =
    type === "hash"
      ? (["HSCAN", lookUpFields, 2] as const)
      : (["SSCAN", lookUpMembers, 1] as const);
  let count = 0;
  for await (const page of source.scan(command, pageLength)) {
    const difference = await lookUp(page, source, target);
    if (difference !== undefined) return difference;
    count += page.length / stride;
  }
  // A scan may repeat elements, so the count is trusted only if it is the source's length, too.
  if (count === length && (count <= pageLength || count === (await source.size(type)).length))
    return undefined;
  for await (const page of target.scan(command, pageLength)) {
    const found = await lookUp(page, target, source);
    if (found !== undefined) return { ...found, source: found.target, target: found.source };
  }
  return undefined;
}

async function lookUpMembers(page: readonly string[], _holder: RemoteValue, other: RemoteValue) {
  const at = (await other.memberships(page)).indexOf(0);
  return at < 0 ? undefined : differs("contents", `member ${shown(page[at])}`, "present", NOTHING);
}

async function lookUpFields(page: readonly string[], holder: RemoteValue, other: RemoteValue) {
  const fields = page.filter((_, at) => at % 2 === 0);
  const [values, ours, theirs] = await Promise.all([
    other.read("HMGET", ...fields).then(itemsOf<string | null>),
    holder.fieldExpiries(fields),
    other.fieldExpiries(fields),
  ]);
  for (const [at, field] of fields.entries()) {
    const value = page[at * 2 + 1];
    if (value !== values[at])
      return differs("contents", `field ${shown(field)}`, shown(value), shown(values[at]));
    if (ours[at] === theirs[at]) continue;
    const [a, b] = [ours[at]!, theirs[at]!].map((atMs) => (atMs < 0 ? NOTHING : atMs));
    return differs("field expiry", `expiry of field ${shown(field)}`, a!, b!);
  }
  return undefined;
}
