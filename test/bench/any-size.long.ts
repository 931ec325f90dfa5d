/** The benchmark of large collections as a tool: its commands get the replies that it expects; figures are not judged. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/dkv-process.ts";

const BENCH = join(import.meta.dir, "../../bench/main.ts");

test("bench any-size --smoke measures each step of a set's life", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-any-size-"));
  const out = join(directory, "results.json");
  const flags = ["--smoke", "--only", "members", "--port-base", `${freePort()}`, "--out", out];
  await Bun.$`${process.execPath} ${BENCH} any-size ${flags}`.quiet();
  const { results } = (await Bun.file(out).json()) as { results: { rows: { what: string }[] }[] };
  rmSync(directory, { recursive: true });
  const steps = results[0]!.rows.map(({ what }) => what.split(" ")[0]);
  expect(steps.join(" ")).toBe(
    "SADD SUNIONSTORE UNLINK SADD SISMEMBER SPOP COPY DEL PEXPIRE until",
  );
}, 300_000);
