/** Estimates how long a piece of work will still take, from its pace in the last half minute. */

const WINDOW_MS = 30_000;
const SAMPLE_MS = 1000;

export class TimeLeft {
  /** Oldest first, at most one a second. */
  readonly #samples: { readonly atMs: number; readonly done: number }[];

  constructor(startMs: number, done = 0) {
    this.#samples = [{ atMs: startMs, done }];
  }

  /** Notes that `done` of `total` are done. Returns whole seconds, or undefined while the pace is not known. */
  secondsAt(nowMs: number, done: number, total: number): number | undefined {
    const samples = this.#samples;
    if (nowMs - samples.at(-1)!.atMs >= SAMPLE_MS) samples.push({ atMs: nowMs, done });
    while (samples.length > 2 && nowMs - samples[1]!.atMs >= WINDOW_MS) samples.shift();
    const oldest = samples[0]!;
    if (nowMs - oldest.atMs < SAMPLE_MS || done <= oldest.done) return undefined;
    const msEach = (nowMs - oldest.atMs) / (done - oldest.done);
    return Math.ceil((Math.max(0, total - done) * msEach) / 1000);
  }
}
