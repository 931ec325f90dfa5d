/** A store with an eviction policy, alone or as the writer of three. Its limit applies only while a test has it shrink. */

import type { EvictionPolicy } from "../../src/base/eviction-policy.ts";
import type { Store } from "../../src/store/store.ts";
import type { EvictionSettings } from "../../src/store/store-options.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { World } from "../store/replicated-nodes.ts";
import { seededRandom } from "../support/crash-states.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { openStore, partsOf } from "../support/store-parts.ts";

const KIB = 1024;
const TURNS_MAX = 200_000;
const UNIT_KEYS = 200;
const UNIT_BYTES = 64 * KIB;
const VALUES = Buffer.alloc(64 * KIB, "v");

export interface CachedKey {
  readonly name: string;
  readonly valueBytes: number;
  /** 0: none. */
  readonly expiry: number;
}

export class CacheRig {
  store!: Store;
  clock = new SimulatedClock(1_700_000_000_000, true);
  #world: World | undefined = undefined;
  #limitBytes = 0;

  async open(policy: EvictionPolicy, isSet = false): Promise<this> {
    const eviction = (): EvictionSettings => ({
      policy,
      limitBytes: () => this.#limitBytes,
      samples: 5,
      logFactor: 0,
      decayMinutes: 0,
      sketchBytes: 1024 * KIB,
    });
    if (isSet) {
      const sizes = { segmentCounts: [4, 4, 4], segmentBytes: 256 * KIB };
      this.#world = new World({ ...sizes, random: seededRandom(1), policy: "always", eviction });
      await this.#world.open();
      this.clock = this.#world.clock;
      this.store = this.#world.writer.session.store;
    } else {
      const options = { ...memoryStoreOptions(), clock: this.clock, eviction };
      this.store = (await openStore(options)).store;
    }
    this.store.housekeeping.checkDisk();
    return this;
  }

  get replicas(): Store[] {
    return this.#world?.replicas.map((node) => node.session.store) ?? [];
  }

  async write(keys: readonly CachedKey[]): Promise<void> {
    await this.each(keys, ({ valueBytes, expiry }) =>
      this.store.strings.put(VALUES, 0, valueBytes, expiry),
    );
  }

  /** Reads each key once, as a client does. */
  async use(keys: readonly CachedKey[]): Promise<void> {
    await this.each(keys, () => {
      this.store.uses!.begin(true);
      this.store.findAny();
      this.store.uses!.begin(false);
    });
  }

  /** Returns those of the keys that `store` has. */
  async held<Key extends CachedKey>(keys: readonly Key[], store = this.store): Promise<Key[]> {
    const found = new Set<Key>();
    await this.each(keys, (key) => store.findAny() && found.add(key), store);
    return [...found];
  }

  /** Selects each key and visits it, many keys a unit. */
  async each<Key extends CachedKey>(
    keys: readonly Key[],
    visit: (key: Key) => unknown,
    store = this.store,
  ): Promise<void> {
    for (let at = 0; at < keys.length;) {
      const unit: Key[] = [];
      for (let bytes = 0; bytes < UNIT_BYTES && unit.length < UNIT_KEYS && at < keys.length; at++) {
        unit.push(keys[at]!);
        bytes += keys[at]!.valueBytes;
      }
      const run = store.runUnit(() => {
        for (const key of unit) {
          store.select(Buffer.from(key.name), 0, key.name.length);
          visit(key);
        }
      });
      await this.finish(run);
    }
  }

  /** Puts all that is written into tables, and returns their bytes. */
  async flush(): Promise<number> {
    const { lsm, segments } = partsOf(this.store);
    while (segments.unflushed.some(({ memory }) => memory.recordCount > 0)) {
      segments.flushAll();
      await this.finish(segments.flush());
    }
    await this.finish(lsm.waitIdle());
    return lsm.bytes;
  }

  /** Runs one round of eviction at the writer, whose goal is `goalBytes`. */
  async shrink(goalBytes: number): Promise<void> {
    const { eviction } = this.store.housekeeping;
    const configure = (limitBytes: number): void => {
      this.#limitBytes = limitBytes;
      eviction.configure(2 ** 30);
    };
    configure(goalBytes / 0.8);
    await this.finish(eviction.run().then(() => configure(0)));
    const world = this.#world;
    while (world?.replicas.some((node) => node.replicated.replica.appliedIndex < world.writer.last))
      await this.#turn();
  }

  /** Moves the clock and the frames of the set until `work` has ended. */
  async finish(work: Promise<unknown>): Promise<void> {
    let isDone = false;
    const done = work.finally(() => {
      isDone = true;
    });
    done.catch(() => undefined);
    for (let turns = 0; !isDone; turns++) {
      if (turns === TURNS_MAX) throw new Error("the store does not finish its work");
      await this.#turn();
    }
    await done;
  }

  async close(): Promise<void> {
    await (this.#world ?? this.store).close();
  }

  async #turn(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    this.clock.advance(1);
    const world = this.#world;
    if (world === undefined) return;
    for (const node of world.replicas) await world.ship(node, 256 * KIB);
    world.commit(true);
  }
}
