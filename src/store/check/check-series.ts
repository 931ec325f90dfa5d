/**
 * Time series in `dkv check`: the root is well formed, each run has the samples that its key counts, times ascend from the first
 * run to the end of the tail, and the counts of the nodes and the root add up. check-stream.ts checks the form and links of pages.
 *
 * Pages come in any order, so a tally keeps an outline of each.
 */
import {
  Aggregation,
  DuplicatePolicy,
  excessOf,
  type SeriesRule,
} from "../../base/record/series-shape.ts";
import { isSoundRun, RUN_KEY_BYTES, RUN_SAMPLES_MAX, Samples } from "../types/series/runs.ts";
import { SeriesRoot } from "../types/series/series-root.ts";
import type { ItemPage } from "../types/trees/item-page.ts";
import { CHILD_BYTES, countBelow } from "../types/trees/item-tree.ts";
import { StreamTally } from "./check-stream.ts";

interface Leaf {
  readonly count: number;
  readonly firstKey: string;
  readonly lastKey: string;
  readonly firstTime: number;
  readonly lastTime: number;
}

interface Child {
  readonly number: number;
  readonly count: number;
  readonly key: string;
}

const OUT_OF_ORDER = "samples out of order";
const root = new SeriesRoot();
const run = new Samples();

const keyOf = (page: ItemPage, index: number): string =>
  page.bytes.toString("latin1", page.keyAt(index), page.valueAt(index));

function ascendsAfter(time: number, { times, count }: Samples): boolean {
  for (let at = 0, before = time; at < count; before = times[at++]!)
    if (!Number.isSafeInteger(times[at]) || times[at]! <= before) return false;
  return true;
}

const isSoundRule = ({ aggregation, duration, alignment, start, count }: SeriesRule): boolean =>
  Object.values(Aggregation).includes(aggregation) &&
  [duration - 1, alignment, count].every((number) => Number.isInteger(number) && number >= 0) &&
  Number.isInteger(start);

/** Leaves the value in `root`, and its tail in `run`. */
export function isSoundSeriesRoot(value: Uint8Array): boolean {
  if (!root.tryLoad(value)) return false;
  const { count, tailCount, top, shape } = root;
  root.readTail(run);
  return (
    [top, root.free, root.garbage].every((number) => number >= 0 && number <= root.given) &&
    tailCount <= Math.min(count, RUN_SAMPLES_MAX) &&
    (count === tailCount || (top !== 0 && tailCount > 0)) &&
    ascendsAfter(-1, run) &&
    [shape.retention, shape.ignoredTime, shape.ignoredValue].every((limit) => limit >= 0) &&
    (shape.policy === undefined || Object.values(DuplicatePolicy).includes(shape.policy)) &&
    shape.rules.every(isSoundRule) &&
    excessOf(shape) === undefined
  );
}

export class SeriesTally extends StreamTally {
  #tree: { top: number; count: number; tailStart: number } | undefined = undefined;
  readonly #outlines = new Map<number, Leaf | Child[]>();
  /** Pages of other types set it at once, so they get no outlines. */
  #problem: string | undefined = undefined;
  /** The newest time that the walk has met. */
  #walkedTime = -1;

  override addRoot(value: Uint8Array): void {
    if (!isSoundSeriesRoot(value)) return;
    this.#tree = { top: root.top, count: root.count - root.tailCount, tailStart: root.tailStart };
    this.addRootLinks([root.top, root.free, root.garbage], root.pageBytes);
  }

  protected override addPage(page: ItemPage, number: number): void {
    super.addPage(page, number);
    if (page.count === 0) this.#outlines.set(number, []);
    else if (page.isNode) this.#problem ??= this.#addNode(page, number);
    // Only the list of removed pages is a leaf with links.
    else if (page.linkCount(0) === 0) this.#problem ??= this.#addLeaf(page, number);
  }

  /** Returns what is wrong with the page, as #addLeaf() does. */
  #addNode(page: ItemPage, number: number): string | undefined {
    const children: Child[] = [];
    for (let index = 0; index < page.count; index++) {
      const key = keyOf(page, index);
      const valueBytes = page.valueEnd(index) - page.valueAt(index);
      if (key.length !== RUN_KEY_BYTES || valueBytes !== CHILD_BYTES) return "a malformed node";
      children.push({ number: page.link(index), count: countBelow(page, index), key });
    }
    this.#outlines.set(number, children);
    return undefined;
  }

  #addLeaf(page: ItemPage, number: number): string | undefined {
    let count = 0;
    let firstTime = 0;
    let lastTime = -1;
    for (let index = 0; index < page.count; index++) {
      if (!isSoundRun(page, index, run)) return "a malformed run of samples";
      if (!ascendsAfter(lastTime, run)) return OUT_OF_ORDER;
      if (index === 0) firstTime = run.times[0]!;
      lastTime = run.times[run.count - 1]!;
      count += run.count;
    }
    const [firstKey, lastKey] = [keyOf(page, 0), keyOf(page, page.count - 1)];
    this.#outlines.set(number, { count, firstKey, lastKey, firstTime, lastTime });
    return undefined;
  }

  /** Returns the number of samples below a page with keys in [low, high). NaN: a page or a count is wrong. */
  #walk(number: number, low = "", high = "\uffff"): number {
    const outline = this.#outlines.get(number);
    this.#outlines.delete(number);
    if (outline === undefined) return Number.NaN;
    if (Array.isArray(outline))
      return outline.reduce((sum, child, at) => {
        const below = this.#walk(
          child.number,
          at === 0 ? low : child.key,
          outline[at + 1]?.key ?? high,
        );
        return below === child.count && below > 0 ? sum + below : Number.NaN;
      }, 0);
    if (outline.firstTime <= this.#walkedTime) this.#problem ??= OUT_OF_ORDER;
    if (outline.firstKey < low || outline.lastKey >= high)
      this.#problem ??= "samples that no lookup finds";
    this.#walkedTime = outline.lastTime;
    return outline.count;
  }

  /** It may be read once. */
  override get problem(): string | undefined {
    if (this.#tree === undefined) return "a malformed root";
    const { top, count, tailStart } = this.#tree;
    if (top !== 0 && this.#walk(top) !== count) this.#problem ??= "counts that do not add up";
    if (this.#walkedTime >= tailStart) this.#problem ??= OUT_OF_ORDER;
    return super.problem ?? this.#problem;
  }
}
