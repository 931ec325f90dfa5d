/**
 * Shows how far long work is, on standard error: one line that is redrawn on a terminal, elsewhere a line now and then.
 *
 *     copying ██████░░░░░░░░░░░░░░░░░░ 25%, 1,204,311 keys, 1m 7s left
 */

import { durationText } from "../../base/text/figures.ts";
import { TimeLeft } from "../../base/text/time-left.ts";
import type { ToolEnvironment } from "../environment.ts";

const BAR_WIDTH = 24;
const REDRAW_MS = 200;
const LINE_MS = 5000;
/** To the start of the line, and erase it. */
const ERASE = "\r\x1b[K";

export class ProgressLine {
  readonly #environment: Pick<ToolEnvironment, "clock" | "stderr">;
  readonly #title: string;
  readonly #timeLeft: TimeLeft;
  readonly #intervalMs: number;
  #nextMs: number;
  #isDrawn = false;

  constructor(environment: Pick<ToolEnvironment, "clock" | "stderr">, title: string) {
    const nowMs = environment.clock.monotonicMs();
    this.#environment = environment;
    this.#title = title;
    this.#timeLeft = new TimeLeft(nowMs);
    this.#intervalMs = environment.stderr.isTTY === true ? REDRAW_MS : LINE_MS;
    this.#nextMs = nowMs + this.#intervalMs;
  }

  /** May be called often: `detail` is called only when a line is due. A `total` of 0 means that the end is not known. */
  show(done: number, total: number, detail: () => string): void {
    const { clock, stderr } = this.#environment;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + this.#intervalMs;
    const figures = total === 0 ? detail() : this.#figures(nowMs, done, total, detail());
    if (stderr.isTTY !== true) {
      stderr.write(`${this.#title}: ${figures}\n`);
      return;
    }
    const filled = Math.floor(Math.min(1, done / total) * BAR_WIDTH);
    const bar = total === 0 ? ":" : ` ${"█".repeat(filled).padEnd(BAR_WIDTH, "░")}`;
    // A line that wraps cannot be redrawn.
    stderr.write(ERASE + `${this.#title}${bar} ${figures}`.slice(0, (stderr.columns || 80) - 1));
    this.#isDrawn = true;
  }

  /** Erases the line from a terminal. Called at the end, and before other output. */
  clear(): void {
    if (this.#isDrawn) this.#environment.stderr.write(ERASE);
    this.#isDrawn = false;
  }

  #figures(nowMs: number, done: number, total: number, detail: string): string {
    const seconds = this.#timeLeft.secondsAt(nowMs, done, total);
    const left =
      seconds === undefined ? "time left not known yet" : `${durationText(seconds)} left`;
    return `${Math.floor(Math.min(1, done / total) * 100)}%, ${detail}, ${left}`;
  }
}
