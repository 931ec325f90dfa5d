/** A store in memory for tests of collections, with a clock that the test moves. */

import { MemoryAccount } from "../../../../src/base/memory/memory-account.ts";
import { checkDirectory } from "../../../../src/store/check/check-directory.ts";
import type { Store } from "../../../../src/store/store.ts";
import type { Collections } from "../../../../src/store/types/collections/collections.ts";
import { OrderedPages } from "../../../../src/store/types/collections/ordered-pages.ts";
import { MemoryFileSystem } from "../../../support/memory-file-system.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../../support/store-parts.ts";
import { memoryStoreOptions } from "../../memory-store.ts";

const MIB = 1024 * 1024;
const QUIET_TURNS = 50;

/** Until the result is called, leaves get their members whole, as in format 2. */
export function writeWholeMembers(): () => void {
  const { addCut } = OrderedPages.prototype;
  OrderedPages.prototype.addCut = function (key, length) {
    return this.add(key, 0, length);
  };
  return () => void Object.assign(OrderedPages.prototype, { addCut });
}

export class CollectionsFixture {
  readonly #clock = new SimulatedClock(1_700_000_000_000, true);
  readonly #options = {
    ...memoryStoreOptions(new MemoryFileSystem()),
    clock: this.#clock,
    account: new MemoryAccount(8 * MIB),
    segmentBytes: MIB,
    segmentPoolBytes: 4 * MIB,
  };
  store!: Store;

  /** `largeBytes` is the budget for large values and jobs. */
  static async open(largeBytes = MIB): Promise<CollectionsFixture> {
    const fixture = new CollectionsFixture();
    fixture.#options.account = new MemoryAccount(8 * largeBytes);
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
    for (let quiet = 0; quiet < QUIET_TURNS;) {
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
