/** Compares JSON documents, whose members may have any order; Bloom filters, bit by bit; and time series. */
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import {
  DuplicatePolicy,
  nameOfAggregation,
  nameOfPolicy,
  type SeriesShape,
} from "../../base/record/series-shape.ts";
import type { SampleList } from "../../rdb/series/series-chunks.ts";
import { describeSeries, samplePages } from "../remote/remote-series.ts";
import { PAGE_BYTES, type RemoteValue } from "../remote/remote-value.ts";
import { type Difference, differs, NOTHING, shown } from "./difference.ts";

type Sides = readonly [source: RemoteValue, target: RemoteValue];
type Comparison = Promise<Difference | undefined>;
type Members = Readonly<Record<string, unknown>>;

/** Redis sends so many bits of a filter at once. */
export const CHUNK_BYTES_MAX = 16 << 20;
/** A longer document is not read: it would be in memory whole, at both servers and here. */
const DOCUMENT_BYTES_MAX = 256 << 20;

export async function holding(
  budget: ByteBudget,
  wanted: number,
  compare: () => Comparison,
): Comparison {
  const bytes = Math.min(wanted, budget.capacity);
  await budget.acquire(bytes);
  try {
    return await compare();
  } finally {
    budget.release(bytes);
  }
}

export async function compareDocuments(sides: Sides, budget: ByteBudget): Comparison {
  const [a, b] = await Promise.all([sides[0].weigh(), sides[1].weigh()]);
  const tooLarge = differs("opaque", "size of a document too large to read", a.bytes, b.bytes);
  const bytes = Math.max(a.bytes, b.bytes);
  if (bytes > DOCUMENT_BYTES_MAX) return tooLarge;
  return holding(budget, bytes, async () => {
    const [ours, theirs] = await Promise.all(sides.map((side) => side.document()));
    if (ours === undefined || theirs === undefined) return tooLarge;
    return ours === theirs ? undefined : compareAt("$", parseExactly(ours), parseExactly(theirs));
  });
}

/** Integers become bigints. So they keep all digits, and 1 differs from 1.0. */
function parseExactly(text: string): unknown {
  const revive = (_name: string, value: unknown, context?: { source: string }) =>
    typeof value === "number" && /^-?\d+$/.test(context!.source) ? BigInt(context!.source) : value;
  return JSON.parse(Buffer.from(text, "latin1").toString(), revive);
}

const isContainer = (value: unknown): value is Members =>
  typeof value === "object" && value !== null;

const memberOf = (members: Members, name: string): unknown =>
  Object.hasOwn(members, name) ? members[name] : undefined;

function textOf(value: unknown): string {
  if (isContainer(value)) return Array.isArray(value) ? "an array" : "an object";
  if (typeof value === "string") return shown(Buffer.from(value).toString("latin1"));
  if (Number.isSafeInteger(value)) return `${value}.0`;
  return value === undefined ? NOTHING : `${value}`;
}

function compareAt(path: string, a: unknown, b: unknown): Difference | undefined {
  if (!isContainer(a) || !isContainer(b) || Array.isArray(a) !== Array.isArray(b))
    return a === b ? undefined : differs("contents", `value at ${path}`, textOf(a), textOf(b));
  for (const name of new Set([...Object.keys(a), ...Object.keys(b)])) {
    const [ours, theirs] = [memberOf(a, name), memberOf(b, name)];
    if (ours === theirs) continue;
    const difference = compareAt(
      `${path}[${Array.isArray(a) ? name : textOf(name)}]`,
      ours,
      theirs,
    );
    if (difference !== undefined) return difference;
  }
  return undefined;
}

export async function compareFilters(sides: Sides, budget: ByteBudget): Comparison {
  const [ours, theirs] = await Promise.all(sides.map((side) => side.filterShape()));
  if (ours !== theirs) {
    const [a, b] = await Promise.all(sides.map((side) => side.read("BF.CARD")));
    if (a !== b) return differs("contents", "number of items", `${a}`, `${b}`);
    return differs("contents", "layers", shown(ours), shown(theirs));
  }
  const { bytes } = await sides[0].weigh();
  return holding(budget, Math.min(bytes, CHUNK_BYTES_MAX), () => compareBits(sides));
}

/** Each side chooses the length of its chunks. */
export async function compareBits([source, target]: Sides, prefix = "BF"): Comparison {
  for (let offset = 0, a = "", b = ""; ;) {
    [a, b] = await Promise.all([
      a || source.filterBits(offset, prefix),
      b || target.filterBits(offset, prefix),
    ]);
    if (a === "" && b === "") return undefined;
    const length = Math.max(1, Math.min(a.length, b.length));
    if (a.slice(0, length) !== b.slice(0, length)) {
      let at = 0;
      while (a[at] === b[at]) at++;
      return differs("contents", `byte ${offset + at} of the bits`, shown(a[at]), shown(b[at]));
    }
    [a, b] = [a.slice(length), b.slice(length)];
    offset += length;
  }
}

/** Labels and rules may have any order. Redis 8 shows the default policy where others show none. */
function settingsOf(shape: SeriesShape): Readonly<Record<string, string>> {
  const listed = (texts: string[]) => texts.sort().join(", ") || NOTHING;
  return {
    retention: `${shape.retention}`,
    "policy for duplicates": nameOfPolicy(shape.policy ?? DuplicatePolicy.block),
    "limits of IGNORE": `${shape.ignoredTime} ${shape.ignoredValue}`,
    labels: listed(shape.labels.map(([name, value]) => `${shown(name)}=${shown(value)}`)),
    "source key": shown(shape.source),
    rules: listed(
      shape.rules.map(
        ({ destination, aggregation, duration, alignment }) =>
          `${shown(destination)} ${nameOfAggregation(aggregation)} ${duration} ${alignment}`,
      ),
    ),
  };
}

/** Throws UnheldValue for a series that dkv could not hold. */
export async function compareSeries(sides: Sides, budget: ByteBudget): Comparison {
  const [a, b] = await Promise.all([describeSeries(sides[0]), describeSeries(sides[1])]);
  const theirs = settingsOf(b.shape);
  for (const [name, ours] of Object.entries(settingsOf(a.shape)))
    if (ours !== theirs[name]) return differs("contents", name, ours, theirs[name]!);
  return holding(budget, PAGE_BYTES, async () => {
    const lastTime = Math.max(a.lastTime, b.lastTime);
    const targetPages = samplePages(sides[1], lastTime);
    for await (const page of samplePages(sides[0], lastTime)) {
      const difference = compareSamples(page, (await targetPages.next()).value);
      if (difference !== undefined) return difference;
    }
    return undefined;
  });
}

function compareSamples(a: SampleList, b: SampleList): Difference | undefined {
  for (let at = 0; at < Math.max(a.times.length, b.times.length); at++) {
    // NaN equals itself here, and the sum turns −0 into 0.
    if (a.times[at] === b.times[at] && Object.is(a.values[at]! + 0, b.values[at]! + 0)) continue;
    const time = Math.min(a.times[at] ?? Infinity, b.times[at] ?? Infinity);
    const text = ({ times, values }: SampleList) =>
      times[at] === time ? `${values[at]}` : NOTHING;
    return differs("contents", `sample at ${time}`, text(a), text(b));
  }
  return undefined;
}
