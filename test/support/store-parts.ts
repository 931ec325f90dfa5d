/**
 * The parts of stores, for tests that drive a flush or look at a table. openStore() here opens a store as the product
 * does, and remembers its parts for partsOf(). A ReplicatedStore and what is built on it take it as an option.
 */
import {
  type OpenedStore,
  type OpeningOptions,
  openStore as open,
} from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import type { StoreParts } from "../../src/store/store-parts.ts";

const partsByStore = new WeakMap<Store, StoreParts>();

export async function openStore(options: OpeningOptions): Promise<OpenedStore> {
  const opened = await open(options);
  partsByStore.set(opened.store, opened.parts);
  return opened;
}

/** REQUIRES: the store was opened by openStore() of this file. */
export function partsOf(store: Store): StoreParts {
  const parts = partsByStore.get(store);
  if (parts === undefined)
    throw new Error("this store was not opened by test/support/store-parts.ts");
  return parts;
}
