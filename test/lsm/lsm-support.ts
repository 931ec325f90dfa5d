/** An engine on a file system in memory, which gathers what it reports as errors. */
import { Lsm } from "../../src/lsm/lsm.ts";
import type { LsmOptions } from "../../src/lsm/lsm-options.ts";
import { SEED } from "../support/arena.ts";

type Given = Pick<LsmOptions, "fileSystem" | "executor" | "tuning"> & Partial<LsmOptions>;

export function openLsm(options: Given): { readonly lsm: Lsm; readonly errors: readonly Error[] } {
  const errors: Error[] = [];
  const lsm = Lsm.open({
    directory: "/lsm",
    nowMicros: () => 0,
    clockMs: () => 0,
    hashSeed: SEED,
    onError: (error) => errors.push(error),
    ...options,
  });
  return { lsm, errors };
}
