/** Turns what an operator asks for into a history and a frame. It never picks another moment than the one that was asked for. */
import {
  flushesOf,
  type ListedFlush,
  type ListingPart,
  missingFrames,
  pointAt,
  type RestorableSpan,
  type RestorePoint,
  readCatalog,
  readSetCatalog,
  type SetCatalog,
  spanAt,
} from "../repository/catalog.ts";
import { DamagedObjectError } from "../repository/format.ts";
import type { SetRef } from "../repository/names.ts";
import { ignoreDamage, type Repository } from "../repository/repository.ts";
import { mapSideBySide } from "../repository/side-by-side.ts";
import { chooseLines } from "./choose-lines.ts";
import { Damage } from "./damage.ts";
import { findLastFlushes, type LastFlushes } from "./last-flushes.ts";
import { momentText } from "./moment-text.ts";
import { extentText, nearestText, RestoreError } from "./restore-error.ts";

/** A line that ends this long before a moment was not written beside the chosen one then. */
const BESIDE_MS_MAX = 10 * 60_000;

/** Without `atMs` and `isBeforeFlush`: the newest moment. */
export interface RestoreWish {
  readonly atMs?: number | undefined;
  readonly isBeforeFlush?: boolean | undefined;
  /** Only these lines, with commas between them: at most one of each set. */
  readonly line?: string | undefined;
}

/**
 * Returns the history whose id begins with `start`. Without that, it returns the only one that has the moment: the newest may be
 * that of a drill. Of several with commas, it returns the first that has the moment, or else the first. Throws RestoreError.
 */
export async function chooseHistory(
  repository: Repository,
  start: string | undefined,
  { atMs }: RestoreWish,
): Promise<string> {
  const all = await repository.historyIds();
  const { address } = repository.objects;
  if (all.length === 0)
    throw new RestoreError(
      `${address} has no data yet: send BGSAVE to the server that backs up there`,
    );
  if (start?.includes(",")) {
    const starts = start
      .split(",")
      .map((each) => each.trim())
      .filter(Boolean);
    const ids = starts.flatMap((each) => all.filter((id) => id.startsWith(each)));
    const fitting = atMs === undefined ? undefined : await firstWith(repository, ids, atMs);
    return fitting ?? (await chooseHistory(repository, starts[0], { atMs }));
  }
  const named = all.filter((id) => id.startsWith(start ?? ""));
  if (named.length === 1) return named[0]!;
  const read = (part: ListingPart) =>
    mapSideBySide(named.length === 0 ? all : named, 1, async (id) => ({
      id,
      spans: (await readCatalog(repository, id, part)).flatMap(({ spans }) => spans),
    }));
  const near = start === undefined ? await read({ fromMs: atMs ?? Infinity, untilMs: atMs }) : [];
  const fitting = near.filter(({ spans }) =>
    atMs === undefined ? spans.length > 0 : spanAt(spans, atMs) !== undefined,
  );
  if (fitting.length === 1) return fitting[0]!.id;
  const histories = await read({});
  const problem =
    named.length === 0
      ? `has no history ${start}`
      : "has several histories, since each server and each restore begins one";
  const lines = histories.map(({ id, spans }) => `\n  --history ${id}   ${extentText(spans)}`);
  throw new RestoreError(`${address} ${problem}. Name one:${lines.join("")}`);
}

async function firstWith(repository: Repository, ids: readonly string[], atMs: number) {
  for (const id of ids) {
    const sets = await readCatalog(repository, id, { fromMs: atMs, untilMs: atMs });
    if (sets.some(({ spans }) => spanAt(spans, atMs) !== undefined)) return id;
  }
  return undefined;
}

/** `note` gets what the operator should know about the choice. Throws RestoreError. REQUIRES: a hold keeps prune away. */
export async function choosePoint(
  repository: Repository,
  set: SetRef,
  wish: RestoreWish,
  note: (text: string) => void,
): Promise<RestorePoint & { readonly timeMs: number }> {
  const { lines, check } = await chooseLines(repository, set.history, wish.line);
  const catalog = await readSetCatalog(repository, set, { lines });
  const point = await pointIn(repository, catalog, wish, note);
  await check([point]);
  for (const { line, untilMs } of spansBeside(catalog, point))
    note(
      `a copy of the directory has written to this history, or a clock was set back. This is the data of the line that ends last, ${point.line}. The other ends at ${momentText(untilMs)}: --line ${line} takes that`,
    );
  return point;
}

/** Returns the spans of other lines that were written beside the point's, or have begun later and ended sooner. */
function spansBeside({ spans }: SetCatalog, { line, timeMs }: RestorePoint & { timeMs: number }) {
  const own = spans.find((span) => span.line === line)!;
  const sinceMs = Math.max(own.fromMs, timeMs - BESIDE_MS_MAX);
  return spans.filter(
    ({ line: other, fromMs, untilMs }) =>
      other !== line && fromMs < timeMs && (other > line || untilMs > sinceMs),
  );
}

async function pointIn(
  repository: Repository,
  catalog: SetCatalog,
  { atMs, isBeforeFlush }: RestoreWish,
  note: (text: string) => void,
): Promise<RestorePoint & { readonly timeMs: number }> {
  if (catalog.spans.length === 0)
    throw new RestoreError(
      "the backup has no whole base yet, so nothing can be restored: send BGSAVE to its server, and see dkv backup verify",
    );
  if (isBeforeFlush === true)
    return beforeFlush(catalog, await findLastFlushes(repository, [catalog]), note);
  if (atMs === undefined) return newestPoint(catalog, note);
  const span = spanAt(catalog.spans, atMs);
  if (span === undefined) throw outsideError(catalog, atMs);
  // An operator may have copied the time of a flush from dkv backup list.
  const [flush] = (await flushesOf(repository, catalog, 1, atMs).catch(ignoreDamage)) ?? [];
  if (flush?.clockMs === atMs)
    note(
      `this moment includes the ${flushText(flush)}: to undo it, use --at ${momentText(atMs - 1)}`,
    );
  return await readablePointAt(repository, span, atMs);
}

/** Like pointAt(), but passes over a damaged log object if others have its frames. Throws RestoreError otherwise. */
export async function readablePointAt(
  repository: Repository,
  span: RestorableSpan,
  atMs: number,
): Promise<RestorePoint & { readonly timeMs: number }> {
  const damage = new Damage(repository);
  for (;;) {
    try {
      return { ...(await pointAt(repository, span, atMs, damage.names)), timeMs: atMs };
    } catch (error) {
      if (!(error instanceof DamagedObjectError)) throw error;
      const { history, set } = span;
      if (!damage.add(error)) throw await damage.explain({ history, set, timeMs: atMs });
    }
  }
}

/** Returns the error for the frames that are missing after the last span, in its own line; undefined if the line ends there. */
function lossAtEnd({ spans, lines }: SetCatalog): DamagedObjectError | undefined {
  const span = spans.at(-1)!;
  const { runs, seen } = lines.find(({ line }) => line === span.line)!;
  const next = runs.find(({ last }) => last > span.lastIndex);
  const isWhole = next === undefined && (seen?.index ?? 0) <= span.lastIndex;
  return isWhole ? undefined : missingFrames(span, span.lastIndex + 1, next?.first);
}

/** Throws RestoreError if frames are missing at the end. */
export function newestPoint(catalog: SetCatalog, note: (text: string) => void) {
  const { history, set, line, lastIndex, untilMs } = catalog.spans.at(-1)!;
  const loss = lossAtEnd(catalog);
  if (loss !== undefined)
    throw new RestoreError(
      `${loss.message}, so the newest writes cannot be restored. ${nearestText([{ fromMs: untilMs, untilMs }], Number.POSITIVE_INFINITY)}`,
    );
  const laterMs = catalog.lines.at(-1)!.runs.at(-1)?.lastMs ?? 0;
  if (laterMs > untilMs)
    note(
      `the writes up to ${momentText(laterMs)} cannot be restored: they follow a gap, and their base is not whole`,
    );
  return { history, set, line, index: lastIndex, timeMs: untilMs };
}

function outsideError({ spans }: SetCatalog, atMs: number): RestoreError {
  const isEarly = spans.every(({ fromMs }) => atMs < fromMs);
  const isLate = spans.every(({ untilMs }) => atMs > untilMs);
  const inner = isLate ? "after the end of" : "in a gap of";
  return new RestoreError(
    `${momentText(atMs)} is ${isEarly ? "before the start of" : inner} the backup. ${nearestText(spans, atMs)}`,
  );
}

function beforeFlush(catalog: SetCatalog, flushes: LastFlushes, note: (text: string) => void) {
  const [flush] = flushes.undone;
  if (flush === undefined)
    throw new RestoreError(
      `the backup has no FLUSHALL or FLUSHDB up to ${momentText(catalog.spans.at(-1)!.untilMs)}. If one has just happened, send BGSAVE and try again; or name a moment with --at`,
    );
  const { history, set, line, index, clockMs, canUndo } = flush;
  if (!canUndo) {
    const earlier = catalog.spans.filter(({ untilMs }) => untilMs < clockMs);
    throw new RestoreError(
      `the backup lacks the moment before the ${flushText(flush)}. ${nearestText(earlier, clockMs)}`,
    );
  }
  note(`${lastFlushText(flushes)} is the ${flushText(flush)}`);
  const [earlier] = flushes.earlier;
  if (earlier !== undefined)
    note(
      `the ${flushText(earlier)} stays in effect: to undo that too, use --at ${momentText(earlier.clockMs - 1)}`,
    );
  return { history, set, line, index: index - 1, timeMs: clockMs };
}

/** Returns the subject of a sentence about the flush that is undone. */
export function lastFlushText({ emptyCount }: LastFlushes): string {
  if (emptyCount === 0) return "the last flush";
  const later = emptyCount === 1 ? "the last flush has" : `the last ${emptyCount} flushes have`;
  return `${later} removed nothing. The one before`;
}

export function flushText({ databases, clockMs }: ListedFlush): string {
  const numbers = databases.length === 0 ? "a database" : `database ${[...databases].join(", ")}`;
  return `${databases === "all" ? "FLUSHALL" : `flush of ${numbers}`} at ${momentText(clockMs)}`;
}
