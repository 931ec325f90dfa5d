/**
 * What all caches of search share: their memory, and the background work that fills them.
 *
 * One rule keeps them right: a write only notes or discards, and a unit that has written fills nothing. So an abort needs no undo.
 */
import type { DerivedMemory } from "../../base/memory/derived-memory.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { Store } from "../../store/store.ts";

/** A unit ends with its quota, or after so many steps. */
const UNIT_STEPS = 64;

/** Does a short step within a unit that has not written. Returns true if there is more to do. It runs again after an interrupt. */
export type FillStep = () => boolean;

export interface CacheHost {
  readonly memory: DerivedMemory;
  /** False if the open unit has written: what it reads may be taken back. */
  readonly mayFill: boolean;
  /** Repeats the step in the background. A step that is waiting is not added again. It is dropped at an error, and when any index goes. */
  fillLater(step: FillStep): void;
}

export class StoreCacheHost implements CacheHost {
  readonly memory: DerivedMemory;
  readonly #store: Store;
  readonly #unit: { readonly hasWrites: boolean };
  readonly #onFatal: (error: Error) => void;
  readonly #steps = new Set<FillStep>();
  #isRunning = false;

  constructor(
    store: Store,
    unit: { readonly hasWrites: boolean },
    onFatal: (error: Error) => void,
  ) {
    this.memory = store.caches.derived;
    this.#store = store;
    this.#unit = unit;
    this.#onFatal = onFatal;
  }

  get mayFill(): boolean {
    return !this.#unit.hasWrites;
  }

  get isFilling(): boolean {
    return this.#isRunning;
  }

  fillLater(step: FillStep): void {
    this.#steps.add(step);
    if (!this.#isRunning) this.#run().catch(this.#onFatal);
  }

  dropSteps(): void {
    this.#steps.clear();
  }

  async #run(): Promise<void> {
    const store = this.#store;
    this.#isRunning = true;
    while (this.#steps.size > 0) {
      await store.nextTurn(WorkGroup.UPKEEP);
      await store
        .runUnit(() => this.#fillSome())
        .catch((error) => {
          this.#steps.clear();
          store.boundary.refusalOf(error, { work: "index" });
        });
    }
    this.#isRunning = false;
  }

  /** The steps take turns by unit. */
  #fillSome(): void {
    let left = UNIT_STEPS;
    for (const step of this.#steps) {
      let hasMore: boolean;
      let isOver: boolean;
      do {
        hasMore = step();
        isOver = --left === 0 || !this.mayFill || this.#store.shouldYield();
      } while (hasMore && !isOver);
      this.#steps.delete(step);
      if (hasMore) this.#steps.add(step);
      if (isOver) return;
    }
  }
}
