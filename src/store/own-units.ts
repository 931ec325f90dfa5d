/**
 * Runs units outside of commands: those of jobs, imports and upkeep. The dispatcher does the same for a client's units.
 */

import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { Feeds } from "./keyspace/feeds.ts";
import type { KeyUses } from "./records/key-uses.ts";
import type { Hold } from "./units/hold.ts";
import type { IndexHook } from "./units/index-hook.ts";
import { PREPARING, UnitWork } from "./units/interrupt.ts";
import type { Rest } from "./units/rest.ts";
import type { WriteHooks } from "./write-hooks.ts";

interface UnitStore {
  database: number;
  readonly account: MemoryAccount;
  readonly hold: Readonly<Pick<Hold, "isTaken" | "released">>;
  readonly feeds: Feeds;
  readonly uses: KeyUses | undefined;
  readonly indexes: IndexHook;
  beginBatch(): void;
  beginUnit(work: UnitWork): void;
  endUnit(): void;
  abortUnit(reason: unknown): void;
  isInterrupt(error: unknown): boolean;
  resolve(interrupt: unknown): Promise<void> | undefined;
}

export class OwnUnits {
  readonly #store: UnitStore;
  readonly #rest: Rest;
  readonly #hooks: WriteHooks;

  constructor(store: UnitStore, rest: Rest, hooks: WriteHooks) {
    this.#store = store;
    this.#rest = rest;
    this.#hooks = hooks;
  }

  /** Runs `action` as a unit outside of any command, in database 0. Repeats it after each interrupt. */
  run(action: () => void): Promise<void> {
    return this.#rest.during(this.#repeat(action, new UnitWork()));
  }

  /** As run(), for an action that may call prepare() or run a job, as a command does. */
  async runPreparing(action: () => void): Promise<void> {
    const work = new UnitWork();
    try {
      for (;;) {
        try {
          return await this.#rest.during(this.#repeat(action, work));
        } catch (error) {
          if (error !== PREPARING) throw error;
          await work.finish();
        }
      }
    } finally {
      work.abandon();
      this.#store.account.slabs.giveAll(work.slabs);
      this.#store.account.give(work, work.heldBytes);
    }
  }

  async #repeat(action: () => void, work: UnitWork): Promise<void> {
    const store = this.#store;
    for (;;) {
      while (store.hold.isTaken) await store.hold.released;
      work.findsExpired = store.feeds.sources.areSome;
      this.#rest.check();
      store.beginBatch();
      store.beginUnit(work);
      store.database = 0;
      store.uses?.begin(false);
      try {
        action();
        if (store.indexes.hasNotes) store.indexes.settle();
        store.endUnit();
        break;
      } catch (error) {
        store.abortUnit(error);
        this.#hooks.onOwnUnit(false);
        if (!store.isInterrupt(error) || error === PREPARING) throw error;
        await store.resolve(error);
      }
    }
    this.#hooks.onOwnUnit(true);
  }
}
