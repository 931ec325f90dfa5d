/** A store in memory for tests of collections, with a clock that the test moves. */
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import type { Collections } from "../../../src/store/collections/collections.ts";
import type { Store } from "../../../src/store/store.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

const MIB = 1024 * 1024;
const QUIET_TURNS = 50;

/** The check asks whether directories exist. */
class CheckableFiles extends MemoryFileSystem {
  override exists(path: string): boolean {
    return super.exists(path) || this.list(path).length > 0;
  }
}

export class CollectionsFixture {
  readonly #clock = new SimulatedClock(1_700_000_000_000, true);
  readonly #options = {
    ...memoryStoreOptions(new CheckableFiles()),
    clock: this.#clock,
    segmentBytes: MIB,
    segmentPoolBytes: 4 * MIB,
  };
  store!: Store;

  static async open(): Promise<CollectionsFixture> {
    const fixture = new CollectionsFixture();
    fixture.store = (await openStore(fixture.#options)).store;
    return fixture;
  }

  get nowMs(): number {
    return this.#clock.wallMs();
  }

  /** Runs a unit with `key` selected. */
  async run<T>(key: string, action: (collections: Collections) => T): Promise<T> {
    let result: T | undefined;
    await this.store.runUnit(() => {
      this.store.select(Buffer.from(key), 0, key.length);
      result = action(this.store.collections);
    });
    return result!;
  }

  /** Moves the clock, and ends the turn. */
  advance(ms: number): Promise<void> {
    this.#clock.advance(ms);
    return this.store.nextTurn();
  }

  /** Lets turns pass until the background writes no more. */
  async settle(): Promise<void> {
    const { log } = partsOf(this.store);
    for (let quiet = 0; quiet < QUIET_TURNS; ) {
      const sequence = log.nextSequence;
      await this.store.nextTurn();
      quiet = sequence === log.nextSequence ? quiet + 1 : 0;
    }
  }

  async flush(): Promise<void> {
    await partsOf(this.store).segments.flush();
  }

  async reopen(): Promise<void> {
    await this.store.close();
    this.store = (await openStore(this.#options)).store;
  }

  /** Returns the damage that `dkv check` finds. */
  async closeAndCheck(): Promise<string[]> {
    await this.store.close();
    return checkDirectory({ ...this.#options, onProgress: () => undefined }).damage.map(
      ({ message }) => message,
    );
  }
}
