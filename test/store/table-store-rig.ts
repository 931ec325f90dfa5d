/** A store in memory, for tests that count the bytes of its tables. */
import { Glob } from "../../src/base/text/glob.ts";
import type { ScanPage } from "../../src/store/keyspace/scan.ts";
import { type OpenedStore, openStore } from "../../src/store/open-store.ts";
import type { StoreOptions } from "../../src/store/store-options.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { memoryStoreOptions } from "./memory-store.ts";

export class TableStoreRig {
  readonly files = new MemoryFileSystem();
  store!: OpenedStore["store"];
  parts!: OpenedStore["parts"];
  database = 0;

  /** Opens the store, or opens it again with an empty cache. */
  async open(options: Partial<StoreOptions> = {}): Promise<this> {
    await this.store?.close();
    const sizes = { segmentBytes: 2 << 20, segmentPoolBytes: 8 << 20 };
    const opened = await openStore({ ...memoryStoreOptions(this.files), ...sizes, ...options });
    this.store = opened.store;
    this.parts = opened.parts;
    return this;
  }

  /** Deletes the keys for which `make` returns no value. */
  async write(names: readonly string[], make: () => Buffer | undefined, expiry = 0): Promise<void> {
    for (const name of names) {
      const [key, value] = [Buffer.from(name), make()];
      await this.#run(() => {
        this.store.select(key, 0, key.length);
        if (value === undefined) this.store.remove();
        else this.store.strings.put(value, 0, value.length, expiry);
      });
    }
    await this.store.nextTurn();
  }

  async flush(): Promise<void> {
    const { segments, lsm, log } = this.parts;
    while (lsm.flushedSequence < log.nextSequence) {
      segments.flushAll();
      await this.store.nextTurn();
      await segments.flush();
    }
    await lsm.waitIdle();
  }

  /** Returns the keys of each page. */
  async pages(pattern: string, count: number): Promise<string[][]> {
    const pages: string[][] = [];
    let page: ScanPage = { next: 0, keys: [] };
    do {
      await this.#run(() => {
        page = this.store.keyspace.scan(
          page.next,
          count,
          undefined,
          new Glob(Buffer.from(pattern)),
        );
      });
      pages.push(page.keys.map(({ key }) => `${key}`));
    } while (page.next !== 0);
    return pages;
  }

  #run(action: () => void): Promise<void> {
    return this.store.runUnit(() => this.store.inDatabase(this.database, action));
  }
}

export function numbered(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, at) => `${prefix}${at}`);
}
