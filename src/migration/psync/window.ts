/** Bounds the batches that are under way, and keeps the first failure among them. */
import type { CommandBatch } from "./batch.ts";
import { Wakeup } from "./wakeup.ts";

const WINDOW_BYTES = 2 * 1024 * 1024;
/** Counted for each batch besides its commands. */
const BATCH_COST_BYTES = 2048;

export class BatchWindow {
  readonly #changed = new Wakeup();
  readonly #bytesMax: number;
  #bytes = 0;
  #failure: { readonly error: unknown } | undefined = undefined;

  constructor(bytesMax = WINDOW_BYTES) {
    this.#bytesMax = Math.min(bytesMax, WINDOW_BYTES);
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  add(batch: CommandBatch, applied: Promise<unknown>): void {
    const bytes = batch.bytes.length + BATCH_COST_BYTES;
    this.#bytes += bytes;
    const leave = () => {
      this.#bytes -= bytes;
      this.#changed.wake();
    };
    applied.then(leave, (error) => {
      this.#failure ??= { error };
      leave();
    });
  }

  /** Resolves when another batch may be added. Throws the first failure. */
  room(): Promise<void> {
    return this.#fallBelow(this.#bytesMax);
  }

  /** Resolves when all batches are applied. Throws the first failure. */
  drain(): Promise<void> {
    return this.#fallBelow(1);
  }

  async #fallBelow(bytes: number): Promise<void> {
    while (this.#failure === undefined && this.#bytes >= bytes) await this.#changed.wait();
    if (this.#failure !== undefined) throw this.#failure.error;
  }
}
