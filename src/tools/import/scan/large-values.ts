/** Reads a large collection of the source in pages, and yields the commands that build it under another name. */

import { missingCase } from "../../../base/assert.ts";
import { BloomShape } from "../../../base/record/bloom-shape.ts";
import {
  BLOOM_TYPE,
  CUCKOO_TYPE,
  type DataType,
  isSketchType,
  JSON_TYPE,
  type ModuleType,
  SERIES_TYPE,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import { elementExcess, quantizedBytesOf } from "../../../base/vectors/set-shape.ts";
import { BeyondLimit } from "../../../rdb/byte-reader.ts";
import { UnheldValue } from "../../../rdb/obstacles.ts";
import type { RdbValue } from "../../../rdb/rdb-values.ts";
import { readPayload } from "../../../rdb/rdb-values.ts";
import { startOf } from "../../../rdb/series/rdb-series.ts";
import type { Words } from "../../../resp/request-encoder.ts";
import { itemsOf, mapOf } from "../../client/reply-value.ts";
import { describeSeries, samplePages } from "../../remote/remote-series.ts";
import {
  type PendingReply,
  type RemoteValue,
  scoreOf,
  timeMsOf,
  ValueChanged,
} from "../../remote/remote-value.ts";
import {
  describeVectorSet,
  hasRanges,
  namePages,
  readElements,
} from "../../remote/remote-vector-set.ts";
import { documentCommands } from "../document-commands.ts";
import { seriesCommands } from "../series-commands.ts";
import type { TargetFacts } from "../target-facts.ts";
import { bitCommands, StreamOutline, valueCommands, vectorCommands } from "../value-commands.ts";

const PENDING_PAGE = 1000;
/** In a payload: twice the ID, the time and the count. */
const PENDING_BYTES = 41;
const DELIVERIES_MAX = 2n ** 63n - 1n;

export type PagedType = Exclude<DataType, "string">;

export const bytesOfText = (text: string): Buffer => Buffer.from(text, "latin1");

/** Throws BeyondLimit, and ValueChanged. Yields nothing if the collection is gone. */
export async function* largeValueCommands(
  value: RemoteValue,
  type: PagedType,
  name: Buffer,
  facts: TargetFacts,
): AsyncGenerator<Words> {
  const { valueBytesMax } = facts;
  for await (const words of commandsOf(value, type, name, facts)) {
    const long = words.find(({ length }) => length > valueBytesMax);
    if (long !== undefined) throw beyond("an element", long.length, valueBytesMax);
    yield words;
  }
}

async function* commandsOf(
  value: RemoteValue,
  type: PagedType,
  name: Buffer,
  facts: TargetFacts,
): AsyncGenerator<Words> {
  if (type === JSON_TYPE) return yield* documentCommands(name, [await documentOf(value)]);
  if (type === BLOOM_TYPE) return yield* filterCommands(value, name);
  if (type === CUCKOO_TYPE) return yield* cuckooCommands(value, name);
  if (isSketchType(type)) return yield* dumpedCommands(value, name);
  if (type === SERIES_TYPE) return yield* sampleCommands(value, name);
  if (type === VECTOR_SET_TYPE) return yield* vectorSetCommands(value, name);
  const { pageLength } = await value.size(type);
  if (type === "stream") yield* streamCommands(value, name, pageLength, facts.valueBytesMax);
  else yield* pageCommands(pagesOf(value, type, pageLength), name);
}

async function documentOf(value: RemoteValue): Promise<Buffer> {
  const text = await value.document();
  if (text === undefined)
    throw new BeyondLimit("ERR a document that the source cannot send at once");
  return bytesOfText(text);
}

/** Copies the layers that the filter has at the start. */
async function* filterCommands(value: RemoteValue, name: Buffer): AsyncGenerator<Words> {
  const encoded = bytesOfText(await value.filterShape());
  const shape = new BloomShape(encoded);
  if (!shape.isSound() || shape.length !== encoded.length)
    throw new UnheldValue({ kind: "modules", reason: "a Bloom filter of this format or size" });
  yield ["BF.LOADCHUNK", name, "1", encoded];
  let offset = 0;
  for (const { bytes } of shape.layers())
    for (const end = offset + bytes; offset < end;) {
      const bits = bytesOfText(await value.filterBits(offset));
      if (bits.length === 0 || offset + bits.length > end) throw new ValueChanged();
      yield* bitCommands(name, offset, bits);
      offset += bits.length;
    }
}

async function* dumpedCommands(value: RemoteValue, name: Buffer): AsyncGenerator<Words> {
  const payload = await value.read("DUMP");
  if (payload !== null)
    yield* valueCommands(name, () => readPayload(bytesOfText(payload as string)));
}

/** Fingerprints move between buckets, so the chunks of a filter that changes could lack old items. DUMP then reads it at once. */
async function* cuckooCommands(value: RemoteValue, name: Buffer): AsyncGenerator<Words> {
  const header = await value.filterShape("CF");
  // A filter without items has no chunks.
  if (header !== "") {
    yield ["CF.LOADCHUNK", name, "1", bytesOfText(header)];
    for (let offset = 0; ;) {
      const bits = bytesOfText(await value.filterBits(offset, "CF"));
      if ((await value.filterShape("CF")) !== header) break;
      if (bits.length === 0) return;
      yield* bitCommands(name, offset, bits, "CF");
      offset += bits.length;
    }
    yield ["DEL", name];
  }
  yield* dumpedCommands(value, name);
}

async function* vectorSetCommands(value: RemoteValue, name: Buffer): AsyncGenerator<Words> {
  const shape = await describeVectorSet(value);
  // Only DUMP shows the matrix of REDUCE.
  if (shape.inputDimensions > 0 || !(await hasRanges(value)))
    return yield* dumpedCommands(value, name);
  const head = { shape, matrix: undefined };
  for await (const names of namePages(value, shape.count)) {
    const elements = (await readElements(value, names)).filter((each) => each !== undefined);
    const excess = elements.map(elementExcess).find(Boolean);
    if (excess !== undefined) throw new BeyondLimit(excess);
    if (elements.some(({ vector }) => vector.length !== quantizedBytesOf(shape)))
      throw new ValueChanged();
    yield* vectorCommands(
      name,
      elements.map((element) => ({ head, element })),
    );
  }
}

/** Copies the samples up to the newest one at the start. */
async function* sampleCommands(value: RemoteValue, name: Buffer): AsyncGenerator<Words> {
  const { shape, lastTime } = await describeSeries(value);
  yield* seriesCommands(name, [startOf(shape)]);
  for await (const page of samplePages(value, lastTime))
    yield* seriesCommands(name, [{ kind: "samples", ...page }]);
  yield* seriesCommands(name, [{ kind: "end", shape, last: undefined }]);
}

export function beyond(what: string, bytes: number, bytesMax: number): BeyondLimit {
  return new BeyondLimit(`ERR ${what} of ${bytes} bytes, where ${bytesMax} are the most`);
}

async function* pageCommands(pages: AsyncIterable<RdbValue>, name: Buffer) {
  for await (const page of pages) yield* valueCommands(name, () => page);
}

async function* pagesOf(
  value: RemoteValue,
  type: Exclude<PagedType, "stream" | ModuleType>,
  count: number,
): AsyncGenerator<RdbValue> {
  if (type === "set") {
    for await (const page of value.scan("SSCAN", count))
      yield { type, elements: page.map(bytesOfText) };
  } else if (type === "zset") {
    for await (const page of value.scan("ZSCAN", count)) {
      const elements = [...mapOf<string>(page)].map(([member, score]) => ({
        member: bytesOfText(member),
        score: scoreOf(score),
      }));
      yield { type: "sorted set", elements };
    }
  } else if (type === "hash") {
    for await (const page of value.scan("HSCAN", count)) yield await hashPage(value, page);
  } else if (type === "list") {
    for (let start = 0, isLast = false; !isLast; start += count) {
      const page = await value.range(type, start, count);
      isLast = page.length < count;
      yield { type: "list", elements: page.map(bytesOfText) };
    }
  } else missingCase(type);
}

async function hashPage(value: RemoteValue, page: readonly string[]): Promise<RdbValue> {
  const pairs = [...mapOf<string>(page)];
  const expiries = await value.fieldExpiries(pairs.map(([field]) => field));
  // −2: the field has gone meanwhile. It may have expired, so it must not stay without an expiry.
  const elements = pairs.flatMap(([field, text], at) => {
    const expiresAtMs = Math.max(0, expiries[at]!);
    return expiries[at] === -2
      ? []
      : { field: bytesOfText(field), value: bytesOfText(text), expiresAtMs };
  });
  return { type: "hash", elements };
}

function idBytes(id: string): Buffer {
  const bytes = Buffer.alloc(16);
  for (const [at, part] of id.split("-").entries()) bytes.writeBigUInt64BE(BigInt(part), at * 8);
  return bytes;
}

/** Copies the entries up to the last ID at the start, so that the counters fit them. */
async function* streamCommands(value: RemoteValue, name: Buffer, count: number, bytesMax: number) {
  const { key } = value;
  const [info, groups] = await value.ask(["XINFO", "STREAM", key], ["XINFO", "GROUPS", key]);
  const fields = mapOf(info);
  // Only DUMP shows the names of producers.
  if (Number(fields.get("iids-tracked") ?? 0) > 0) return yield* dumpedCommands(value, name);
  const length = fields.get("length") as number;
  const state = {
    kind: "state",
    lastId: idBytes(fields.get("last-generated-id") as string),
    deletedIdMax: idBytes(`${fields.get("max-deleted-entry-id") ?? "0-0"}`),
    entriesAdded: Math.min(Number(fields.get("entries-added") ?? length), Number.MAX_SAFE_INTEGER),
    count: length,
    statedCount: length,
  } as const;
  const outline = new StreamOutline();
  const [firstId = "0-0"] = itemsOf<string>(fields.get("first-entry"));
  outline.add({ kind: "entry", id: idBytes(firstId), strings: [] });
  outline.add(state);
  if (fields.has("idmp-duration")) {
    const state = {
      seconds: Number(fields.get("idmp-duration")),
      namesMax: Number(fields.get("idmp-maxsize")),
      added: Number(fields.get("iids-added")),
      duplicates: Number(fields.get("iids-duplicates")),
    };
    outline.add({ kind: "producers", state });
  }
  const rows = itemsOf(groups).map((group) => mapOf(group));
  const pendingBytes =
    rows.reduce((sum, row) => sum + Number(row.get("pending")), 0) * PENDING_BYTES;
  if (pendingBytes > bytesMax) throw beyond("pending entries", pendingBytes, bytesMax);
  for (const row of rows) await addGroup(outline, value, row);
  yield ["RESTORE", name, "0", outline.payload()];
  let copied = 0;
  for await (const page of value.entries(count, fields.get("last-generated-id") as string)) {
    for (const [id, strings] of page) yield ["XADD", name, id, ...strings.map(bytesOfText)];
    copied += page.length;
  }
  outline.add({ ...state, count: copied });
  yield outline.lastCommand(name);
}

async function addGroup(
  outline: StreamOutline,
  value: RemoteValue,
  row: ReadonlyMap<string, unknown>,
) {
  const group = row.get("name") as string;
  const entriesRead = row.get("entries-read") as number | null | undefined;
  outline.add({
    kind: "group",
    name: bytesOfText(group),
    lastId: idBytes(row.get("last-delivered-id") as string),
    entriesRead: entriesRead === null ? -1 : entriesRead,
  });
  const pending: PendingReply[] = [];
  for await (const page of value.pending(group, PENDING_PAGE)) pending.push(...page);
  const [time, listed] = await value.ask(["TIME"], ["XINFO", "CONSUMERS", value.key, group]);
  const nowMs = timeMsOf(time);
  const owned = Map.groupBy(pending, ({ consumer, delivered }) => delivered && consumer);
  const add = (kind: "pending" | "released", { id, delivered, deliveries }: PendingReply) =>
    outline.add({
      kind,
      id: idBytes(id),
      deliveredMs: delivered?.earliestMs ?? 0,
      deliveries: deliveries < DELIVERIES_MAX ? BigInt(deliveries) : DELIVERIES_MAX,
    });
  for (const consumer of itemsOf(listed).map((each) => mapOf<number>(each))) {
    const name = `${consumer.get("name")}`;
    const idleMs = consumer.get("idle")!;
    const inactiveMs = consumer.get("inactive") ?? idleMs;
    const activeMs = inactiveMs < 0 ? -1 : nowMs - inactiveMs;
    outline.add({ kind: "consumer", name: bytesOfText(name), seenMs: nowMs - idleMs, activeMs });
    for (const entry of owned.get(name) ?? []) add("pending", entry);
  }
  for (const entry of owned.get(undefined) ?? []) add("released", entry);
}
