/** Compares two streams: counters, groups, entries, consumers, pending entries and producers. */

import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import { itemsOf, mapOf, type ReplyValue } from "../client/reply-value.ts";
import type { PendingReply, RemoteValue, StreamEntryReply } from "../remote/remote-value.ts";
import { holding } from "./compare-modules.ts";
import { compareProducers, compareSettings } from "./compare-producers.ts";
import {
  type Difference,
  differs,
  isSameTime,
  NOTHING,
  shown,
  timeText,
  tolerable,
} from "./difference.ts";

/** Redis 6 has only the first two. */
const COUNTERS = ["last-generated-id", "length", "max-deleted-entry-id", "entries-added"];
const PENDING_PAGE = 500;
/** A delivery's time is computed from an idle time, which the server may take from a cached clock. */
const DELIVERY_SLACK_MS = 1000;

type Fields = ReadonlyMap<string, ReplyValue>;
type Sides = readonly [source: RemoteValue, target: RemoteValue];

interface Outline {
  readonly counters: Fields;
  readonly groups: ReadonlyMap<string, Fields>;
}

/** Returns the first difference that is not tolerable, or else the first one that is. */
export async function compareStreams(
  sides: Sides,
  page: { readonly length: number; readonly bytes: number },
  budget: ByteBudget,
): Promise<Difference | undefined> {
  let counters: Fields[] = [];
  const found = await holding(budget, page.bytes, async () => {
    const [a, b] = await both(sides, outlineOf);
    counters = [a.counters, b.counters];
    let tolerated: Difference | undefined;
    for await (const difference of differencesOf(sides, a, b, page.length)) {
      if (difference.isTolerable !== true) return difference;
      tolerated ??= difference;
    }
    return tolerated;
  });
  if (found !== undefined && found.isTolerable !== true) return found;
  return (await compareProducers(sides, counters, budget)) ?? found;
}

async function outlineOf(side: RemoteValue): Promise<Outline> {
  const [info, groups] = await side.ask(
    ["XINFO", "STREAM", side.key],
    ["XINFO", "GROUPS", side.key],
  );
  return { counters: mapOf(info), groups: byName(groups) };
}

async function* differencesOf(
  sides: Sides,
  a: Outline,
  b: Outline,
  pageLength: number,
): AsyncGenerator<Difference> {
  for (const name of COUNTERS) {
    const [ours, theirs] = [a.counters.get(name), b.counters.get(name)];
    if (ours !== undefined && theirs !== undefined && ours !== theirs)
      yield differs("stream counter", name, `${ours}`, `${theirs}`);
  }
  yield* compareSettings(a.counters, b.counters);
  const names = new Set([...a.groups.keys(), ...b.groups.keys()]);
  for (const name of names) yield* compareGroups(name, a.groups.get(name), b.groups.get(name));
  for await (const [ours, theirs] of zipped(sides, (side) => side.entries(pageLength)))
    if (!Bun.deepEquals(ours, theirs))
      yield differs("contents", "entry", entryText(ours), entryText(theirs));
  for (const name of names) {
    yield* compareConsumers(sides, name);
    for await (const [ours, theirs] of zipped(sides, (side) => side.pending(name, PENDING_PAGE)))
      yield* comparePending(`group ${shown(name)}`, ours, theirs);
  }
}

function* compareGroups(name: string, a: Fields | undefined, b: Fields | undefined) {
  const subject = `group ${shown(name)}`;
  if (a === undefined || b === undefined) {
    yield differs("group", subject, a ? "present" : NOTHING, b ? "present" : NOTHING);
    return;
  }
  for (const field of ["last-delivered-id", "entries-read"]) {
    const [ours, theirs] = [a.get(field), b.get(field)];
    if (ours === undefined || theirs === undefined || ours === theirs) continue;
    const difference = differs("group", `${subject}, ${field}`, `${ours}`, `${theirs}`);
    yield field === "entries-read" ? tolerable(difference) : difference;
  }
}

function* comparePending(group: string, a: PendingReply | undefined, b: PendingReply | undefined) {
  const kind = "pending entry";
  if (a === undefined || b === undefined || a.id !== b.id) {
    yield differs(kind, `${group}, next pending entry`, a?.id ?? NOTHING, b?.id ?? NOTHING);
    return;
  }
  const subject = `${group}, pending entry ${a.id}`;
  if (a.consumer !== b.consumer)
    yield differs(kind, `${subject}, consumer`, shown(a.consumer), shown(b.consumer));
  if (a.deliveries !== b.deliveries)
    yield tolerable(differs(kind, `${subject}, deliveries`, a.deliveries, b.deliveries));
  if (!isSameTime(a.delivered, b.delivered, DELIVERY_SLACK_MS)) {
    const [ours, theirs] = [timeText(a.delivered, false), timeText(b.delivered, false)];
    yield tolerable(differs(kind, `${subject}, time of delivery`, ours, theirs));
  }
}

/** Consumers with pending entries are compared with those, too. */
async function* compareConsumers(sides: Sides, group: string) {
  const [a, b] = await both(sides, async (side) =>
    byName((await side.ask(["XINFO", "CONSUMERS", side.key, group]))[0]),
  );
  for (const name of [...a.keys(), ...b.keys()]) {
    if (a.has(name) && b.has(name)) continue;
    const subject = `group ${shown(group)}, consumer ${shown(name)}`;
    const [ours, theirs] = a.has(name) ? ["present", NOTHING] : [NOTHING, "present"];
    yield tolerable(differs("consumer", subject, ours, theirs));
  }
}

function both<T>([source, target]: Sides, read: (side: RemoteValue) => Promise<T>) {
  return Promise.all([read(source), read(target)]);
}

/** Yields the elements of both sides in pairs, with undefined after the end of one. */
async function* zipped<T>(
  [source, target]: Sides,
  pagesOf: (side: RemoteValue) => AsyncGenerator<readonly T[]>,
): AsyncGenerator<readonly [T | undefined, T | undefined]> {
  const [ours, theirs] = [pagesOf(source), pagesOf(target)];
  for (;;) {
    const [a, b] = await Promise.all([ours.next(), theirs.next()]);
    if (a.done === true && b.done === true) return;
    const count = Math.max(a.value?.length ?? 0, b.value?.length ?? 0);
    for (let at = 0; at < count; at++) yield [a.value?.[at], b.value?.[at]];
  }
}

function byName(reply: ReplyValue | undefined): ReadonlyMap<string, Fields> {
  const rows = itemsOf(reply).map((row) => mapOf(row));
  return new Map(rows.map((row) => [row.get("name") as string, row]));
}

function entryText(entry: StreamEntryReply | undefined): string {
  return entry === undefined ? NOTHING : `${entry[0]} ${shown(entry[1].join(" "))}`;
}
