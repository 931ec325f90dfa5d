/**
 * How tests start dkv. `npm test` makes the file of `npm run build` once and names it in DKV_TEST_PROGRAM, because that
 * starts in a third of the time. Without the variable, as under `bun test`, dkv starts from its source.
 */
import { join } from "node:path";

const MAIN = join(import.meta.dirname, "..", "..", "src", "main.ts");
const BUILT = process.env["DKV_TEST_PROGRAM"];

/** The words before dkv's arguments. */
export const DKV: readonly string[] = BUILT ? [BUILT] : [process.execPath, MAIN];

/** Like DKV. A `preload` script changes dkv's modules before the start, which needs the source. */
export function dkvWith(preload: string | undefined): readonly string[] {
  return preload === undefined ? DKV : [process.execPath, "--preload", preload, MAIN];
}
