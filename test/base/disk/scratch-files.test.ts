/** Where large temporary files go. */
import { expect, test } from "bun:test";
import { loadServerConfig } from "../../../src/app/shared/server-config.ts";
import { scratchPlace } from "../../../src/base/disk/scratch-files.ts";

test("scratchPlace is TMPDIR, or else /var/tmp, which is no memory", () => {
  expect([{ TMPDIR: "/mnt/spare" }, { TMPDIR: "" }, {}].map(scratchPlace)).toEqual([
    "/mnt/spare",
    "/var/tmp",
    "/var/tmp",
  ]);
});

test("a gateway without dir buffers slow clients in that place", () => {
  const dirOf = (environment: Record<string, string>) =>
    loadServerConfig({ argv: [], environment }, "gateway").get("dir");
  expect([{ TMPDIR: "/mnt/spare" }, {}].map(dirOf)).toEqual(["/mnt/spare", "/var/tmp"]);
});
