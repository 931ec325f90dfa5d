/** Runs paced loads, one at a time, on a thread with a heap of its own. The thread lives through all rounds, so its code stays compiled. */

import type { PacedReport, PacedSpec } from "./paced-load.ts";

export type GeneratorOrder =
  { type: "prepare"; spec: PacedSpec } | { type: "run"; port: number; stop: Int32Array };

export type GeneratorAnswer =
  | { type: "prepared" }
  | { type: "started" }
  | { type: "report"; report: PacedReport }
  | { type: "failed"; message: string };

export class PacedGenerator {
  readonly #worker = new Worker(new URL("./generator-worker.ts", import.meta.url));

  /** Has to precede each run. */
  async prepare(spec: PacedSpec): Promise<void> {
    await this.#order({ type: "prepare", spec });
  }

  /** Runs the load to its end, or else for as long as `work` takes. Rejects after an error reply or a closed connection. */
  async run(port: number, work?: () => Promise<unknown>): Promise<PacedReport> {
    const stop = new Int32Array(new SharedArrayBuffer(4));
    const started = Promise.withResolvers<void>();
    const report = this.#order({ type: "run", port, stop }, started.resolve);
    await Promise.race([started.promise, report]);
    await work?.().finally(() => {
      Atomics.store(stop, 0, 1);
      return report;
    });
    return (await report)!;
  }

  close(): void {
    this.#worker.terminate();
  }

  #order(order: GeneratorOrder, onStart?: () => void): Promise<PacedReport | undefined> {
    return new Promise((resolve, reject) => {
      this.#worker.onerror = ({ message }) => reject(new Error(message));
      this.#worker.onmessage = ({ data }: MessageEvent<GeneratorAnswer>) => {
        if (data.type === "started") onStart?.();
        else if (data.type === "failed") reject(new Error(data.message));
        else resolve(data.type === "report" ? data.report : undefined);
      };
      this.#worker.postMessage(order);
    });
  }
}
