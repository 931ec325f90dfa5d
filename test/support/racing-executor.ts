/** Runs each merge as if it had a thread of its own: the jobs advance, and end, in a random order. */
import { assert } from "../../src/base/assert.ts";
import type { FileSystem } from "../../src/base/disk/file-system.ts";
import { overlaps, type Span, spanOf } from "../../src/lsm/manifest/version-edit.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import type { StorageJob, StorageResult } from "../../src/lsm/worker/storage-job.ts";

export class RacingExecutor extends InlineExecutor {
  /** Three run while merges keep up. */
  readonly mergesMax = 12;
  /** The most merges that have run at once. */
  mostMerges = 0;
  readonly #fileSystem: FileSystem;
  readonly #random: () => number;
  readonly #merges = new Map<InlineExecutor, Span>();

  constructor(fileSystem: FileSystem, random: () => number) {
    super(fileSystem, { stepwise: true });
    this.#fileSystem = fileSystem;
    this.#random = random;
  }

  override run(job: StorageJob): Promise<StorageResult> {
    if (job.kind !== "compact") return super.run(job);
    const thread = new InlineExecutor(this.#fileSystem, { stepwise: true });
    const span = spanOf(job.runs.flat());
    for (const other of this.#merges.values())
      assert(!overlaps(span, other), "merges share no position");
    this.#merges.set(thread, span);
    this.mostMerges = Math.max(this.mostMerges, this.#merges.size);
    return thread.run(job).finally(() => this.#merges.delete(thread));
  }

  override step(): boolean {
    const merges = [...this.#merges.keys()];
    const chosen = merges[merges.length && Math.floor(this.#random() * (merges.length + 1))];
    return chosen?.step() || super.step() || merges.some((merge) => merge.step());
  }
}
