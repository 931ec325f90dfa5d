/**
 * Loads the blocks that lookups have missed, in the order of the misses. So the blocks of one client arrive together, and its
 * commands run before other clients' blocks push them out of the cache.
 *
 * Hot: once a block.
 */
import { DIRECT_READS_MAX } from "../../base/disk/direct-reads.ts";
import type { BlockOrigin } from "../table/table-reader.ts";
import type { TableHandle, Version } from "./version.ts";

/** With more loads, a unit waits only for the block that it has missed. */
const CROWDED_LOADS = 4096;

/** The loads that one unit waits for. If one fails, the unit misses its block again, and in the end meets the error itself. */
export class BlockWait {
  readonly loaded = Promise.withResolvers<void>();
  count = 0;
}

interface QueuedLoad {
  readonly handle: TableHandle;
  readonly block: number;
  readonly source: BlockOrigin;
  readonly wait: BlockWait;
}

export class BlockLoads {
  readonly #queue: QueuedLoad[] = [];
  #runningCount = 0;

  get isCrowded(): boolean {
    return this.#queue.length >= CROWDED_LOADS;
  }

  /** Adds the block to `wait` for which version.find() has just answered COLD. Adds nothing if the table's index was missing. */
  addMissed({ coldReader, handles }: Version, wait: BlockWait): void {
    if (coldReader === undefined || coldReader.missedBlock < 0) return;
    const handle = handles.get(coldReader.id)!;
    const source = coldReader.isMissDirect ? "direct" : "probed";
    const load: QueuedLoad = { handle, block: coldReader.missedBlock, source, wait };
    handle.retain();
    wait.count++;
    if (this.#runningCount === DIRECT_READS_MAX) this.#queue.push(load);
    else void this.#serve(load);
  }

  async #serve(first: QueuedLoad): Promise<void> {
    this.#runningCount++;
    for (let load: QueuedLoad | undefined = first; load; load = this.#queue.shift()) {
      try {
        await load.handle.reader.startLoad(load.block, load.source);
      } catch {
        // See BlockWait.
      }
      load.handle.release();
      if (--load.wait.count === 0) load.wait.loaded.resolve();
    }
    this.#runningCount--;
  }
}
