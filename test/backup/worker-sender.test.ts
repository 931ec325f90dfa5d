import { expect, spyOn, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { WorkerSender } from "../../src/backup/archiver/worker-sender.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { watchSource } from "../../src/base/process/source-stamp.ts";

test("the backup's Worker starts again after its end, unless its source was updated", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-sender-`);
  const objects = { kind: "directory", path: `${directory}/repository` } as const;
  mkdirSync(objects.path);
  const setup = { objects, directory, secret: undefined, pieceBytes: 1 << 20 };
  const check = await watchSource([`${directory}/src`]);
  let ended = Promise.withResolvers<string>();
  const sender = new WorkerSender(setup, new SystemClock(), (text) => ended.resolve(text), check);
  const posts = spyOn(Worker.prototype, "postMessage");
  const endWorker = async () => {
    ended = Promise.withResolvers<string>();
    (posts.mock.contexts.at(-1) as Worker).terminate();
    expect(await ended.promise).toContain("has ended");
  };
  try {
    await sender.open();
    await endWorker();
    await sender.open();
    await Bun.write(`${directory}/src/sender.ts`, "2");
    await sender.open();
    await endWorker();
    expect(await sender.open().catch(String)).toContain("restart it");
  } finally {
    posts.mockRestore();
    await sender.close();
    rmSync(directory, { recursive: true });
  }
});
