/** The scrub's pass over the files of the log that have left memory. The log's reader verifies their frames, and acts on damage. */
import { DiskError } from "../../base/errors.ts";
import type { StoreParts } from "../store-parts.ts";

const STEP_BYTES = 1024 * 1024;

export class LogScrub {
  readonly #parts: Pick<StoreParts, "log" | "options">;
  /** The frames [next, end) are left. */
  #next = 0;
  #end = 0;
  /** Undefined unless a file is being read. Never rejects. */
  #running: Promise<void> | undefined = undefined;

  constructor(parts: Pick<StoreParts, "log" | "options">) {
    this.#parts = parts;
  }

  /** Begins a pass, unless one runs. */
  start(): void {
    if (this.#next < this.#end || this.#running !== undefined) return;
    this.#next = 0;
    this.#end = this.#parts.log.segments.find(({ isResident }) => isResident)?.firstIndex ?? 0;
  }

  /** Called once a second. */
  tick(): void {
    if (this.#next >= this.#end) return;
    this.#running ??= this.#step()
      .catch((error: Error) => {
        if (!(error instanceof DiskError)) this.#parts.options.onFatal(error);
      })
      .finally(() => {
        this.#running = undefined;
      });
  }

  async #step(): Promise<void> {
    const { log } = this.#parts;
    const from = Math.max(this.#next, log.firstIndex);
    const begun = log.segments.find(({ firstIndex }) => firstIndex === from);
    if (begun?.isFileOpen && !begun.isResident) begun.file.dropCached?.();
    const frames = await log.readFrames(from, this.#end - 1, STEP_BYTES);
    // The log begins after a file that was damaged or deleted.
    if (frames === undefined) this.#next = log.firstIndex > from ? log.firstIndex : this.#end;
    else this.#next = frames.last + 1;
  }
}
