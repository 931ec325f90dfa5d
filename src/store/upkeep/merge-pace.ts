/**
 * The rate at which writers may fill the log while merges are behind.
 *
 *     sustained = bytes that merges are seen to read a second / bytes that they will read for a byte of the log
 *     goal      = sustained × a factor: 3 when the pressure begins, 1 at about half of it, 3/8 at full pressure
 *
 * The factor corrects the errors of the estimate: the pressure settles where merges just keep up. The allowed rate starts at the
 * writers' own, and moves towards the goal by a few percent a second. So a jump of the debt is no jump for clients.
 */
import type { MergeDebt } from "../../lsm/compaction/merge-debt.ts";

const FACTOR_FIRST = 3;
/** Full pressure divides the factor by this. */
const FACTOR_DIVISOR = 8;
/** The most that the rate changes in a second. Far beyond full pressure it falls faster. */
const FALL = 0.96;
const RISE = 1.05;
const PRESSURE_SMOOTH = 4;
/** A rate far below its goal, as after a full disk, returns to this share of it at once. */
const GOAL_SHARE_MIN = 1 / 8;
/** Writers keep this rate even if no merge can run. */
export const BYTES_PER_SECOND_MIN = 128 * 1024;
/** Assumed until a merge has been seen. */
const MERGED_PER_SECOND_FIRST = 64 * 2 ** 20;
/** Seconds over which the rates of merges and of writers are averaged. */
const MERGE_SECONDS = 15;
const WRITE_SECONDS = 4;
/** A limit of so many times the writers' own rate does not slow them. */
const SLACK = 1.5;

export type PacedDebt = Pick<
  MergeDebt,
  "pressure" | "pendingBytes" | "isMerging" | "mergedBytes" | "bytesPerLogByte"
>;

export class MergePace {
  /** Infinity if there is no limit. */
  bytesPerSecond = Number.POSITIVE_INFINITY;
  mergedPerSecond = MERGED_PER_SECOND_FIRST;
  #writtenPerSecond = 0;
  #mergedBytes = 0;
  #wasMerging = false;

  /** Called about once a second, with the time and the bytes of log since the last call. */
  look(debt: PacedDebt, seconds: number, writtenBytes: number): void {
    if (seconds > 0) this.#measure(debt, seconds, writtenBytes);
    const { pressure } = debt;
    const slackRate = SLACK * this.#writtenPerSecond;
    const sustained = this.mergedPerSecond / debt.bytesPerLogByte;
    const divisor = pressure < 1 ? FACTOR_DIVISOR ** pressure : FACTOR_DIVISOR * pressure;
    const goal = (sustained * FACTOR_FIRST) / divisor;
    const highest = Math.max(goal * GOAL_SHARE_MIN, this.bytesPerSecond * RISE ** seconds);
    if (pressure === 0) {
      const isOver = highest > slackRate || debt.pendingBytes === 0;
      this.bytesPerSecond = isOver ? Number.POSITIVE_INFINITY : highest;
      return;
    }
    const fall = FALL ** (seconds * Math.max(1, pressure - PRESSURE_SMOOTH + 1));
    const lowest = Math.min(this.bytesPerSecond, slackRate) * fall;
    this.bytesPerSecond = Math.max(BYTES_PER_SECOND_MIN, lowest, Math.min(goal, highest));
  }

  #measure({ isMerging, mergedBytes }: PacedDebt, seconds: number, writtenBytes: number): void {
    const mean = (old: number, bytes: number, overSeconds: number): number =>
      (old * overSeconds + bytes) / (overSeconds + seconds);
    this.#writtenPerSecond = mean(this.#writtenPerSecond, writtenBytes, WRITE_SECONDS);
    // Time without a merge says nothing about their speed.
    if (isMerging && this.#wasMerging) {
      const bytes = mergedBytes - this.#mergedBytes;
      this.mergedPerSecond = mean(this.mergedPerSecond, bytes, MERGE_SECONDS);
    }
    this.#mergedBytes = mergedBytes;
    this.#wasMerging = isMerging;
  }
}
