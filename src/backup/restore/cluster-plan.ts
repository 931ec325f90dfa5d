/**
 * Turns a moment into the frame and the slots of each replica set: reads a history's spans, and has cluster-cuts.ts cut them.
 * Restore, export and verify all plan here, and prune asks here what it has to keep (repository/format.ts has the rules).
 *
 * The log is listed from the newest bases that fit. Only if those do not give the cut is it listed from further back.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { rangeText, type SlotRange } from "../../base/slots/slot-ranges.ts";
import {
  type LineCatalog,
  type ListedFlush,
  type ListingPart,
  moveStepsOf,
  type RestorableSpan,
  type RestorePoint,
  readCatalog,
  type SetCatalog,
} from "../repository/catalog.ts";
import { DamagedObjectError } from "../repository/format.ts";
import { SERVER_SET } from "../repository/names.ts";
import type { Repository } from "../repository/repository.ts";
import { mapSideBySide, SETS_AT_ONCE } from "../repository/side-by-side.ts";
import { chooseLines } from "./choose-lines.ts";
import {
  choosePoint,
  flushText,
  lastFlushText,
  newestPoint,
  type RestoreWish,
  readablePointAt,
} from "./choose-point.ts";
import { type ClusterCut, ClusterSpans, isCut, type NoCut, type SetSpan } from "./cluster-cuts.ts";
import { findLastFlushes, type LastFlushes } from "./last-flushes.ts";
import { momentText } from "./moment-text.ts";
import { RestoreError } from "./restore-error.ts";

const ALL_SLOTS = [{ start: 0, end: SLOT_COUNT - 1 }];
/** Several times the default of backup-interval. */
const NOTED_LAG_MS = 60_000;
const NAMED_RANGES_MAX = 8;
const NAMED_SETS_MAX = 4;
/** A cut may go back over a move, so the listing begins this much before its moment. */
const MOVE_MARGIN_MS = 60_000;

export interface CutSet {
  readonly point: RestorePoint;
  readonly slots: readonly SlotRange[];
}

export interface ClusterPlan {
  readonly history: string;
  /** The earliest moment at which a set is cut. */
  readonly momentMs: number;
  /** Only in a cluster's newest plan: true if its sets have no moment in common, so that `--at` can name none. */
  readonly lacksSharedMoment?: boolean;
  /** The sets that own slots, by their first slot. */
  readonly sets: readonly CutSet[];
}

type ListedSpan = SetSpan & RestorableSpan;

/** A time of one set that cannot be cut, since the object with its slots or with steps of its moves is damaged. */
interface LostTime extends Pick<SetSpan, "set" | "fromMs" | "untilMs"> {
  readonly error: DamagedObjectError;
}

interface ReadSpans {
  readonly catalog: readonly SetCatalog[];
  readonly spans: ClusterSpans<ListedSpan>;
  readonly lost: readonly LostTime[];
}

/** The two cuts that reach furthest; undefined where there is none. */
export interface NewestCuts {
  /** The last moment of the whole cluster. */
  readonly shared: ClusterCut<ListedSpan> | undefined;
  /** Has each set at its own end, or else is `shared`. */
  readonly newest: ClusterCut<ListedSpan> | undefined;
}

type Note = (text: string) => void;

/** A history, and the lines that the operator has named. */
interface Source {
  readonly history: string;
  readonly lines: readonly string[];
}

/**
 * Without a moment in `wish`, each set is taken to its last frame. A server's history gives one set with all slots.
 * Throws RestoreError, and the repository's errors.
 */
export async function planCluster(
  repository: Repository,
  history: string,
  wish: RestoreWish,
  note: Note,
): Promise<ClusterPlan> {
  if (!(await repository.history(history)).isCluster) {
    const point = await choosePoint(repository, { history, set: SERVER_SET }, wish, note);
    return { history, momentMs: point.timeMs, sets: [{ point, slots: ALL_SLOTS }] };
  }
  const { lines, check } = await chooseLines(repository, history, wish.line);
  const plan = await planWish(repository, { history, lines }, wish, note);
  await check(plan.sets.map(({ point }) => point));
  return plan;
}

async function planWish(
  repository: Repository,
  source: Source,
  wish: RestoreWish,
  note: Note,
): Promise<ClusterPlan> {
  if (wish.isBeforeFlush === true) return await planBeforeFlush(repository, source, note);
  if (wish.atMs !== undefined) return await planMoment(repository, source, wish.atMs, note);
  const { read, shared, newest } = await readNewestCuts(repository, source.history, source.lines);
  if (newest === undefined) throw noMomentError(read);
  const later = read.lost.filter(({ untilMs }) => untilMs > (shared?.atMs ?? newest.reachedMs));
  if (later.length > 0)
    throw shared === undefined
      ? noMomentError(read)
      : new RestoreError(
          `${damageText(later)}the newest writes cannot be restored. Restore the nearest moment instead: --at ${momentText(shared.atMs)}`,
        );
  noteEnds(read.catalog, newest, shared, note);
  const plan = await planOf(repository, read, newest, note);
  return { ...plan, ...(shared === undefined && { lacksSharedMoment: true }) };
}

/** Returns the latest moment at which a set is cut. The layout of that moment belongs to the plan. */
export function latestMsOf({ sets, momentMs }: ClusterPlan): number {
  return Math.max(momentMs, ...sets.map(({ point }) => point.timeMs ?? 0));
}

/** REQUIRES: the history is a cluster's. */
export async function readNewestCuts(
  repository: Repository,
  history: string,
  lines?: readonly string[],
): Promise<NewestCuts & { readonly read: ReadSpans }> {
  for (let fromMs = Infinity; ;) {
    const catalog = await readCatalog(repository, history, { fromMs, lines });
    const read = await readClusterSpans(repository, catalog);
    const shared = read.spans.newest();
    const ends = read.spans.ends(shared);
    if (fromMs === -Infinity || (ends !== undefined && isListedFor(read, shared)))
      return { read, shared, newest: ends ?? shared };
    // The newest base of one set may be later than the end of another.
    const endTimes = catalog.map(({ spans }) => spans.at(-1)?.untilMs ?? Infinity);
    const endMs = ends?.reachedMs ?? Math.min(...endTimes);
    fromMs = fromMs === Infinity && endMs < Infinity ? endMs - MOVE_MARGIN_MS : -Infinity;
  }
}

/** Cuts the spans around some moments, or else all spans. */
async function cutAround<Cut extends ClusterCut<ListedSpan> | NoCut | undefined>(
  repository: Repository,
  { history, lines }: Source,
  around: { readonly times: readonly number[]; readonly flushes?: readonly ListedFlush[] },
  cutOf: (spans: ClusterSpans<ListedSpan>) => Cut,
): Promise<{ read: ReadSpans; cut: Cut }> {
  const { times, flushes = [] } = around;
  const attempt = async (part: ListingPart) => {
    const catalog = await readCatalog(repository, history, { ...part, lines });
    const read = await readClusterSpans(repository, catalog, flushes);
    return { read, cut: cutOf(read.spans) };
  };
  const near = await attempt({
    fromMs: Math.min(...times) - MOVE_MARGIN_MS,
    untilMs: Math.max(...times) + MOVE_MARGIN_MS,
  });
  const { read, cut } = near;
  const hasFlushes = flushes.every((flush) => read.spans.all.some((span) => hasFlush(span, flush)));
  const isFound = hasFlushes && cut !== undefined && isCut(cut) && isListedFor(read, cut);
  return isFound ? near : await attempt({});
}

async function planMoment(repository: Repository, source: Source, atMs: number, note: Note) {
  const around = { times: [atMs] };
  const { read, cut } = await cutAround(repository, source, around, (spans) => spans.at(atMs));
  if (!isCut(cut)) throw noCutError(read, cut, false);
  return await planOf(repository, read, cut, note);
}

async function planBeforeFlush(repository: Repository, source: Source, note: Note) {
  const { history, lines } = source;
  const catalog = await readCatalog(repository, history, { fromMs: Infinity, lines });
  const flushes = await findLastFlushes(repository, catalog);
  const [last] = flushes.undone;
  if (last === undefined)
    throw new RestoreError("the backup has no FLUSHALL or FLUSHDB: name a moment with --at");
  const around = { times: flushes.undone.map(({ clockMs }) => clockMs), flushes: flushes.undone };
  const { read, cut } = await cutAround(repository, source, around, (all) => all.beforeFlush());
  // No earlier flush may be taken for the last one.
  if (cut === undefined || !read.spans.all.some((span) => hasFlush(span, last)))
    throw momentError(
      read,
      last.clockMs,
      `the backup lacks the moment before the ${flushText(last)}`,
    );
  if (!isCut(cut)) throw noCutError(read, cut, true);
  noteFlushes(flushes, cut, note);
  return await planOf(repository, read, cut, note);
}

/** Finds the last frame of each set. Throws RestoreError if damage has led to a cut from an older line. */
async function planOf(
  repository: Repository,
  { lost }: ReadSpans,
  cut: ClusterCut<ListedSpan>,
  note: Note,
): Promise<ClusterPlan> {
  const { atMs, reachedMs } = cut;
  const hidden = lostAt(lost, atMs).filter(({ set, fromMs }) =>
    cut.sets.some(({ span }) => span.set === set && span.fromMs < fromMs),
  );
  if (hidden.length > 0)
    throw new RestoreError(
      `${damageText(hidden)}${momentText(atMs)} cannot be restored. Restore an earlier moment instead: --at ${momentText(hidden[0]!.fromMs - 1)}`,
    );
  for (const message of new Set(lost.map(({ error }) => error.message)))
    note(`${message}, but this moment does not need it: run dkv backup verify`);
  if (reachedMs < atMs && atMs < Infinity)
    note(
      `slots were moving at ${momentText(atMs)}, so a replica set goes back to ${momentText(reachedMs)}`,
    );
  const sets = await mapSideBySide(cut.sets, SETS_AT_ONCE, async (each) => {
    const { span, before, timeMs, slots } = each;
    let index = before === undefined ? span.lastIndex : before.index - 1;
    if (before === undefined && timeMs < span.untilMs)
      ({ index } = await readablePointAt(repository, span, timeMs));
    const { history, set, line } = span;
    return { point: { history, set, line, index, timeMs }, slots };
  });
  return { history: sets[0]!.point.history, momentMs: reachedMs, sets };
}

/** Says what the newest cut leaves out, and which sets are behind. Throws RestoreError if the newest frames of a set are missing. */
function noteEnds(
  catalog: readonly SetCatalog[],
  { sets }: ClusterCut,
  shared: ClusterCut | undefined,
  note: Note,
): void {
  for (const { span, before, timeMs } of sets) {
    const end = newestPoint(catalog.find(({ set }) => set === span.set)!, note);
    if (before !== undefined || timeMs < end.timeMs)
      note(
        `replica set ${span.set} is restored to ${momentText(timeMs)}, without its writes up to ${momentText(end.timeMs)}: the backup has only one side of a move of slots`,
      );
  }
  const latestMs = Math.max(...sets.map(({ timeMs }) => timeMs));
  const behind = sets.filter(({ timeMs }) => timeMs < latestMs - NOTED_LAG_MS);
  if (behind.length === 0) return;
  const named = behind
    .slice(0, NAMED_SETS_MAX)
    .map(({ span, timeMs }) => `replica set ${span.set} ends at ${momentText(timeMs)}`);
  const more = behind.length > named.length ? ` (${behind.length} sets are behind)` : "";
  const advice =
    shared === undefined
      ? "They have no moment in common"
      : `The last moment that all have is --at ${momentText(shared.atMs)}`;
  note(
    `${named.join(", ")}${more}, and another at ${momentText(latestMs)}: a backup has stalled, or a clock is wrong. Each set is restored to its own end. ${advice}`,
  );
}

function noteFlushes(flushes: LastFlushes, cut: ClusterCut, note: Note): void {
  note(`${lastFlushText(flushes)} began at ${momentText(cut.atMs)}`);
  const earlier = flushes.earlier.at(-1);
  if (earlier !== undefined)
    note(
      `the ${flushText(earlier)} stays in effect in replica set ${earlier.set}: to undo that too, use --at ${momentText(earlier.clockMs - 1)}`,
    );
}

/** Returns true if a listing from further back would give the same cut. */
function isListedFor({ catalog, lost }: ReadSpans, cut: ClusterCut | undefined): boolean {
  const reachedMs = cut === undefined || lost.length > 0 ? -Infinity : cut.reachedMs;
  return catalog.every(({ lines }) => lines.every((line) => line.listedFromMs <= reachedMs));
}

export async function readClusterSpans(
  repository: Repository,
  catalog: readonly SetCatalog[],
  flushes: readonly ListedFlush[] = [],
): Promise<ReadSpans> {
  const lines = catalog.flatMap((set) => set.lines);
  const found = await mapSideBySide(lines, SETS_AT_ONCE, (line) =>
    readLineSpans(repository, line, flushes),
  );
  return {
    catalog,
    spans: new ClusterSpans(found.flatMap(({ spans }) => spans)),
    lost: found.flatMap(({ lost }) => lost),
  };
}

async function readLineSpans(
  repository: Repository,
  line: LineCatalog,
  flushes: readonly ListedFlush[],
): Promise<{ spans: ListedSpan[]; lost: LostTime[] }> {
  const spans: ListedSpan[] = [];
  const lost: LostTime[] = [];
  for (const span of line.spans) {
    // After damage, the span begins at its next base.
    for (const [at, base] of span.bases.entries()) {
      const { takenMs: fromMs, readyIndex: firstIndex } = base;
      const rest = { ...span, fromMs, firstIndex, bases: span.bases.slice(at) };
      try {
        const { slots } = await repository.readBaseObject(base);
        const start = slots ?? { index: firstIndex, owned: ALL_SLOTS, moves: [] };
        const steps = await moveStepsOf(repository, line, start.index, span.lastIndex);
        spans.push({ ...rest, start, steps, flushes: flushes.filter((f) => hasFlush(rest, f)) });
        break;
      } catch (error) {
        if (!(error instanceof DamagedObjectError)) throw error;
        const untilMs = (span.bases[at + 1]?.takenMs ?? span.untilMs + 1) - 1;
        lost.push({ set: span.set, fromMs, untilMs, error });
      }
    }
  }
  return { spans, lost };
}

function hasFlush(span: RestorableSpan, { set, line, index }: ListedFlush): boolean {
  const isOwn = set === span.set && line === span.line;
  return isOwn && span.firstIndex < index && index <= span.lastIndex;
}

function noMomentError({ lost }: ReadSpans): RestoreError {
  return new RestoreError(
    `${damageText(lost)}the backup has no moment at which all slots can be restored: each replica set needs a base. dkv backup list shows what each has`,
  );
}

function lostAt(lost: readonly LostTime[], atMs: number): LostTime[] {
  return lost.filter(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs);
}

/** Returns the beginning of a sentence; empty without damage. */
function damageText(lost: readonly LostTime[]): string {
  return lost.length === 0 ? "" : `${lost.at(-1)!.error.message}, so `;
}

function noCutError(
  read: ReadSpans,
  { atMs, problem, slots }: NoCut,
  isFlush: boolean,
): RestoreError {
  const ranges = `${slots.slice(0, NAMED_RANGES_MAX).map(rangeText).join(", ")}${slots.length > NAMED_RANGES_MAX ? " and more" : ""}`;
  const what =
    problem === "no owner"
      ? `the backup lacks slots ${ranges}`
      : `slots ${ranges} are in two replica sets of the backup`;
  const when = `${isFlush ? "before the flush of" : "at"} ${momentText(atMs)}`;
  return momentError(read, atMs, `${what} ${when}`);
}

function momentError(read: ReadSpans, atMs: number, problem: string): RestoreError {
  const { spans, lost } = read;
  const nearest = [spans.newest(atMs - 1)?.atMs, spans.nextMs(atMs)].flatMap((ms) =>
    ms === undefined ? [] : [`--at ${momentText(ms)}`],
  );
  if (nearest.length === 0)
    return spans.ends(undefined) === undefined
      ? noMomentError(read)
      : new RestoreError(
          `${problem}, and its replica sets have no moment in common: name no moment, which takes each set to its own end`,
        );
  return new RestoreError(
    `${damageText(lostAt(lost, atMs))}${problem}. Restore the nearest moment instead: ${nearest.join(" or ")}`,
  );
}
