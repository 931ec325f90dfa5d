/**
 * The samples of the open series: older ones in a tree of runs, the newest in the root's tail. Ranges of times include both ends.
 *
 * The tree counts samples. So any range is counted or removed by two paths through it.
 *
 * Hot: allocates nothing.
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import { ItemTree } from "../trees/item-tree.ts";
import type { TreePages } from "../trees/tree-pages.ts";
import { decodeRun, encodedRun, encodeRun, RUN_SAMPLES_MAX, RunKey, Samples } from "./runs.ts";
import type { SeriesRoot } from "./series-root.ts";

/** Tuning, not format. */
const LEAF_BYTES = 2048;
const ABOVE_ALL_COUNTS = 0xff;
const key = new RunKey();
const run = new Samples();

export class StoredSamples {
  readonly #root: SeriesRoot;
  readonly tree: ItemTree;
  /** Set whenever the tree gets another run. */
  hasGrown = false;

  constructor(root: SeriesRoot, pages: TreePages) {
    this.#root = root;
    this.tree = new ItemTree(pages, true, LEAF_BYTES, true);
  }

  /** The retention hides all earlier samples. retention.ts drops them later. */
  get keptFrom(): number {
    const { retention, lastTime } = this.#root;
    return retention === 0 ? 0 : Math.max(0, lastTime - retention);
  }

  get #treeCount(): number {
    return this.#root.count - this.#root.tailCount;
  }

  /** Goes to the last run that does not begin after `time`, or else to the first one. Returns false if there is none. */
  #seek(time: number): boolean {
    this.tree.find(key.set(time, ABOVE_ALL_COUNTS));
    return this.tree.previous() || this.tree.first();
  }

  #decode(): void {
    decodeRun(this.tree.page, this.tree.index, run);
  }

  /** Reads the run that `time` belongs in. Returns true if that is the tail. */
  #load(time: number): boolean {
    const isTail = time >= this.#root.tailStart;
    if (isTail) this.#root.readTail(run);
    else if (this.#seek(time)) this.#decode();
    return isTail;
  }

  #insertRun(start: number, end: number): void {
    if (start === end) return;
    const { tree } = this;
    const length = encodeRun(run, start, end, this.#root.isCompressed);
    tree.find(key.set(run.times[start]!, end - start));
    tree.insert(key, 0, length);
    const leaf = tree.change();
    copyBytes(encodedRun, 0, length, leaf.bytes, leaf.valueAt(tree.index));
  }

  /** Writes the loaded run back, after it has changed by `growth` samples. */
  #store(isTail: boolean, growth: number): void {
    const root = this.#root;
    const isSplit = run.count > RUN_SAMPLES_MAX;
    root.count += growth;
    if (isTail) {
      root.writeTail(run, isSplit ? RUN_SAMPLES_MAX : 0);
      if (isSplit) this.#insertRun(0, RUN_SAMPLES_MAX);
      else if (run.count === 0) this.#refillTail();
    } else {
      const middle = isSplit ? run.count >>> 1 : 0;
      this.tree.remove();
      this.#insertRun(0, middle);
      this.#insertRun(middle, run.count);
    }
    this.hasGrown ||= isSplit;
  }

  /** Removes the runs before that of `time`. */
  removeRunsBefore(time: number): void {
    if (this.#seek(time)) this.#removeRuns(0, this.tree.rank);
  }

  #refillTail(): void {
    if (!this.tree.last()) return;
    this.#decode();
    this.tree.remove();
    this.#root.writeTail(run);
  }

  /** Adds or replaces a sample. */
  put(time: number, value: number): void {
    const root = this.#root;
    if (time > root.lastTime && root.tailCount < RUN_SAMPLES_MAX) {
      root.addToTail(time, value);
      root.count++;
    } else this.#store(this.#load(time), run.put(time, value));
  }

  valueAt(time: number): number | undefined {
    this.#load(time);
    const at = run.countBefore(time);
    return at < run.count && run.times[at] === time ? run.values[at] : undefined;
  }

  /** Loads the run of `time`, and returns the number of samples before that run. */
  #rankOfRun(time: number): number {
    return this.#load(time) ? this.#treeCount : this.tree.rank;
  }

  #countBefore(time: number): number {
    return time === 0 ? 0 : this.#rankOfRun(time) + run.countBefore(time);
  }

  countBetween(from: number, to: number): number {
    return Math.max(
      0,
      this.#countBefore(to + 1) - this.#countBefore(Math.max(from, this.keptFrom)),
    );
  }

  /** REQUIRES: runs begin at both ranks, and another run stays. */
  #removeRuns(from: number, to: number): void {
    if (from >= to) return;
    this.tree.removeRanks(from, to);
    this.#root.count -= to - from;
  }

  /** Also removes hidden samples. */
  remove(from: number, to: number): void {
    if (from > to) return;
    this.#removeRuns(this.#rankOfRun(from) + run.count, this.#rankOfRun(to));
    this.#cut(to, from, to);
    this.#cut(from, from, to);
  }

  /** Removes a range from the run of `time`. */
  #cut(time: number, from: number, to: number): void {
    const isTail = this.#load(time);
    const count = run.remove(from, to);
    if (count > 0) this.#store(isTail, -count);
  }

  /** Adds the oldest samples of a range to `into`, until that has `countMax`. */
  read(from: number, to: number, countMax: number, into: Samples): void {
    this.readStored(Math.max(from, this.keptFrom), to, countMax, into);
  }

  /** As read(), with the hidden samples. */
  readStored(first: number, to: number, countMax: number, into: Samples): void {
    for (let isTail = this.#load(first), at = run.countBefore(first); ; at = 0) {
      for (; at < run.count; at++) {
        if (run.times[at]! > to || into.count >= countMax) return;
        into.add(run.times[at]!, run.values[at]!);
      }
      if (isTail) return;
      isTail = !this.tree.next();
      if (isTail) this.#root.readTail(run);
      else this.#decode();
    }
  }

  /** As read(), the newest first. */
  readBackward(from: number, to: number, countMax: number, into: Samples): void {
    this.readStoredBackward(Math.max(from, this.keptFrom), to, countMax, into);
  }

  readStoredBackward(first: number, to: number, countMax: number, into: Samples): void {
    if (first > to) return;
    for (let isTail = this.#load(to); ; isTail = false) {
      for (let at = run.countBefore(to + 1) - 1; at >= 0; at--) {
        if (run.times[at]! < first || into.count >= countMax) return;
        into.add(run.times[at]!, run.values[at]!);
      }
      if (!(isTail ? this.tree.last() : this.tree.previous())) return;
      this.#decode();
    }
  }
}
