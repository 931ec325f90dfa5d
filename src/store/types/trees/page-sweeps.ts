/** Frees in the background the pages that a command has left linked from its root (tree-pages.ts). */
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import type { Records } from "../../records/records.ts";
import { KeySweeps, type RunAside } from "../collections/key-sweeps.ts";
import type { PagesRoot, TreePages } from "./tree-pages.ts";

/** Pages that one turn frees. */
export const SWEEP_PAGES = 128;

/** The part of the store that a type with trees needs. */
export interface TreeHost {
  readonly found: RecordView;
  readonly runAside: RunAside;
  findAny(): boolean;
}

interface SweptValue {
  readonly root: PagesRoot;
  readonly pages: TreePages;
  /** Loads the root of the selected key. Returns false if the key cannot have such pages. */
  tryOpen(): boolean;
  save(): void;
}

export function pageSweeps(records: Records, host: TreeHost, value: SweptValue): KeySweeps {
  return new KeySweeps(records, host.runAside, (version) => {
    const { root, pages } = value;
    if (!value.tryOpen() || root.garbage === 0 || root.version !== version) return false;
    pages.collectShare(SWEEP_PAGES);
    value.save();
    return root.garbage !== 0;
  });
}
