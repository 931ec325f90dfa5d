/** Where large temporary files go. */
import { expect, test } from "bun:test";
import { scratchPlace } from "../../../src/base/disk/scratch-files.ts";

test("scratchPlace is TMPDIR, or else /var/tmp, which is no memory", () => {
  expect([{ TMPDIR: "/mnt/spare" }, { TMPDIR: "" }, {}].map(scratchPlace)).toEqual([
    "/mnt/spare",
    "/var/tmp",
    "/var/tmp",
  ]);
});
