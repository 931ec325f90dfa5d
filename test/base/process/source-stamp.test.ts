import { expect, mock, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { fromSameSource } from "../../../src/base/process/source-stamp.ts";

test("fromSameSource closes a Worker that has started after its source was updated", async () => {
  const folder = mkdtempSync(`${tmpdir()}/dkv-source-`);
  try {
    const worker = { close: mock(async () => undefined) };
    await Bun.write(`${folder}/table/format.ts`, "1");
    const start = await fromSameSource([folder, `${folder}/missing`], async () => worker);
    expect(await start(0)).toBe(worker);
    await Bun.write(`${folder}/table/format.ts`, "22");
    await expect(start(0)).rejects.toThrow("restart it");
    expect(worker.close).toHaveBeenCalledTimes(1);
  } finally {
    rmSync(folder, { recursive: true });
  }
});
