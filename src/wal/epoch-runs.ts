/**
 * Which epoch each frame of the log belongs to, those that are deleted included: runs [(epoch, first index)].
 *
 *     index   1 2 3 4 5 6 7 8 9
 *     epoch   1 1 1 3 3 3 3 4 4      runs (1,1) (3,4) (4,8)
 *
 * Invariant: epochs and first indexes ascend strictly; unless it is empty, the first run starts at 1.
 *
 * The frames themselves say it. Of deleted ones the file EPOCHS does, in the log's directory: its runs are those that
 * start before some frame that could be the log's first one, and it is replaced, durably, before the last frame goes that
 * shows where a run starts. A flush stores the runs of its frames first. Those are committed, so no truncation reaches them.
 * A log that has never left epoch 0, as of a node by itself, has no such file.
 *
 * From epoch EPOCH_RUNS_MAX on, only the newest KEPT_RUNS runs of deleted frames are kept. The frames before them count as epoch 0.
 * They are committed, and no log can be continued from there: a node that is so far behind needs a copy.
 *
 *   {"format":1,"runs":[[epoch,first],…],"checksum":"<XXH64 of the text of runs, 16 hex digits>"}
 */
import { z } from "zod";
import { checksumText } from "../base/bytes/checksum.ts";
import type { FileSystem } from "../base/disk/file-system.ts";
import {
  isDamagedFile,
  readConfirmedFile,
  replaceSmallFile,
  writeSmallFileAsync,
} from "../base/disk/whole-files.ts";
import { CorruptionError } from "../base/errors.ts";

/** Frames from `first` up to the next run's are of `epoch`. */
export interface EpochRun {
  readonly epoch: number;
  readonly first: number;
}

export const EPOCHS_FILE = "EPOCHS";
const FORMAT = 1;
const number = z.number().int().nonnegative();
const schema = z.strictObject({
  format: z.literal(FORMAT),
  runs: z.array(z.tuple([number, number])).min(1),
  checksum: z.string(),
});

/** What a peer's table may have. Earlier versions send all their runs. */
export const EPOCH_RUNS_MAX = 65_536;
export const KEPT_RUNS = 4096;

/** Returns the runs with at most KEPT_RUNS that start before frame `end`, after one of epoch 0 for all older ones. */
export function recentRuns(runs: readonly EpochRun[], end = Number.POSITIVE_INFINITY): EpochRun[] {
  // All runs stay while they surely fit a message.
  if ((runs.at(-1)?.epoch ?? 0) < EPOCH_RUNS_MAX) return [...runs];
  const oldCount = runs.findLastIndex((run) => run.first < end) + 1 - KEPT_RUNS;
  return oldCount > 1 ? runs.toSpliced(0, oldCount, { epoch: 0, first: 1 }) : [...runs];
}

export class EpochRuns {
  #runs: EpochRun[];
  /** How many of them EPOCHS holds. */
  #storedCount: number;
  /** True while keepBeforeAsync() runs. No other write of the file begins then. */
  #isWriting = false;

  /** `stored`: what EPOCHS holds; `runs`: all of them. */
  constructor(runs: readonly EpochRun[] = [], storedCount = 0) {
    this.#runs = [...runs];
    this.#storedCount = storedCount;
  }

  get all(): readonly EpochRun[] {
    return this.#runs;
  }

  get storedCount(): number {
    return this.#storedCount;
  }

  /** The frame at `index` is of `epoch`, which is no older than that of the frame before it. */
  note(epoch: number, index: number): void {
    // Only frames of epoch 0 are appended without a word about it.
    if (this.#runs.length === 0 && index > 1) this.#runs.push({ epoch: 0, first: 1 });
    if (this.#runs.at(-1)?.epoch !== epoch) this.#runs.push({ epoch, first: index });
  }

  /** Drops the runs that start behind `last`. */
  truncate(last: number): void {
    this.#runs = this.#runs.filter((run) => run.first <= last);
  }

  /** REQUIRES: the frames before `first` are deleted. */
  forgetBefore(first: number): void {
    const runs = recentRuns(this.#runs, first);
    this.#storedCount -= this.#runs.length - runs.length;
    this.#runs = runs;
  }

  /** Returns true if the frames before `first` can be deleted without a write of EPOCHS. */
  isKeptBefore(first: number): boolean {
    if ((this.#runs[this.#storedCount]?.first ?? first) >= first) return true;
    // Only a first frame of epoch 0 shows that those before it are of epoch 0, too.
    return this.#runs.every((run) => run.epoch === 0 || run.first > first);
  }

  /** Returns true if the file was damaged, and has been written again. */
  repair(fileSystem: FileSystem, directory: string): boolean {
    if (this.#storedCount === 0 || this.#isWriting) return false;
    const path = `${directory}/${EPOCHS_FILE}`;
    if (!isDamagedFile(fileSystem, path, () => readEpochs(fileSystem, directory))) return false;
    replaceSmallFile(fileSystem, path, encodeEpochs(this.#runs.slice(0, this.#storedCount)));
    return true;
  }

  /** Drops the stored runs that start after frame `last`, since a repair or damage has cut the log there. */
  cutStored(fileSystem: FileSystem, directory: string, last: number): void {
    const stored = readEpochs(fileSystem, directory);
    const runs = stored.filter((run) => run.first <= last);
    if (runs.length === stored.length) return;
    replaceSmallFile(fileSystem, `${directory}/${EPOCHS_FILE}`, encodeEpochs(runs));
    this.#storedCount = Math.min(this.#storedCount, runs.length);
  }

  /** Stores the runs before `first`, unless a write is running. isKeptBefore() tells the outcome. */
  keepBefore(fileSystem: FileSystem, directory: string, first: number): void {
    if (this.#isWriting || this.isKeptBefore(first)) return;
    replaceSmallFile(fileSystem, `${directory}/${EPOCHS_FILE}`, encodeEpochs(this.#before(first)));
    this.#storedCount = this.#before(first).length;
  }

  /** As keepBefore(), with the syncs on other threads. `syncNames` syncs the directory. REQUIRES: no write is running. */
  async keepBeforeAsync(
    fileSystem: FileSystem,
    directory: string,
    first: number,
    syncNames: () => Promise<void>,
  ): Promise<void> {
    const path = `${directory}/${EPOCHS_FILE}`;
    this.#isWriting = true;
    try {
      await writeSmallFileAsync(fileSystem, `${path}.new`, encodeEpochs(this.#before(first)));
      fileSystem.rename(`${path}.new`, path);
      await syncNames();
      this.#storedCount = this.#before(first).length;
    } finally {
      this.#isWriting = false;
    }
  }

  #before(first: number): EpochRun[] {
    return this.#runs.filter((run) => run.first < first);
  }
}

/**
 * The runs of a log whose first frame has `index` and `epoch`, as far as they start before it or with it. Throws
 * CorruptionError when they cannot be known.
 */
export function runsBefore(
  fileSystem: FileSystem,
  directory: string,
  first: { readonly epoch: number; readonly index: number },
): EpochRuns {
  const stored = readEpochs(fileSystem, directory);
  const runs = stored.filter((run) => run.first < first.index);
  const newest = runs.at(-1);
  if (newest === undefined && first.index > 1) {
    // Epochs never descend, so all frames before one of epoch 0 are of epoch 0.
    if (first.epoch === 0) return new EpochRuns([{ epoch: 0, first: 1 }]);
    const path = `${directory}/${EPOCHS_FILE}`;
    throw new CorruptionError(`the epochs of frames before ${first.index} are not known`, { path });
  }
  if (newest !== undefined && newest.epoch > first.epoch) {
    const path = `${directory}/${EPOCHS_FILE}`;
    const message = `epoch ${newest.epoch} comes before epoch ${first.epoch} of frame ${first.index}`;
    throw new CorruptionError(message, { path });
  }
  const epochs = new EpochRuns(runs, stored.length);
  epochs.note(first.epoch, first.index);
  return epochs;
}

/** What EPOCHS holds; nothing when there is no such file. */
export function readEpochs(fileSystem: FileSystem, directory: string): EpochRun[] {
  const path = `${directory}/${EPOCHS_FILE}`;
  if (!fileSystem.exists(path)) return [];
  const bytes = readConfirmedFile(fileSystem, path);
  try {
    const content = schema.parse(JSON.parse(bytes.toString("utf8")));
    if (checksumText(JSON.stringify(content.runs)) !== content.checksum)
      throw new Error("wrong checksum");
    return content.runs.map(([epoch, first]) => ({ epoch, first }));
  } catch (cause) {
    throw new CorruptionError("the log's epochs cannot be read", { path, offset: 0, cause });
  }
}

function encodeEpochs(all: readonly EpochRun[]): string {
  const runs = all.map(({ epoch, first }) => [epoch, first] as const);
  const content = { format: FORMAT, runs, checksum: checksumText(JSON.stringify(runs)) };
  return `${JSON.stringify(content)}\n`;
}
