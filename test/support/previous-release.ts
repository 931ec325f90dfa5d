/** The release from which the campaigns upgrade. scripts/previous-release.mjs provides it. */
import assert from "node:assert/strict";

export const PREVIOUS_VERSION = "0.14.0";

/** Returns the folder with its files. */
export const previousCheckout = (): string =>
  process.env["DKV_TEST_PREVIOUS"] ?? assert.fail("start this by its npm script");
