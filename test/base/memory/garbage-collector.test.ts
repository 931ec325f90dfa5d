import { expect, test } from "bun:test";

const SOURCE = Bun.resolveSync("../../../src/base/memory/garbage-collector.ts", import.meta.dir);

/** Returns the number of compiled functions after dropCompiled(), in a new process that has run 1,000. */
function compiledAfterDrop(): number {
  const program = `
    import { heapStats } from "bun:jsc";
    import { dropCompiled, forcedCollections } from ${JSON.stringify(SOURCE)};
    globalThis.kept = Array.from({ length: 1000 }, (_, at) => new Function("return " + at));
    for (const run of kept) run();
    dropCompiled();
    while (forcedCollections.fullCount === 0) await Bun.sleep(5);
    process.stdout.write(String(heapStats().objectTypeCounts.FunctionCodeBlock ?? 0));`;
  const { stdout, exitCode } = Bun.spawnSync([process.execPath, "-e", program], {
    timeout: 30_000,
  });
  expect(exitCode).toBe(0);
  return Number(`${stdout}`);
}

test("dropCompiled drops the code of live functions in this runtime", () => {
  expect(compiledAfterDrop()).toBeLessThan(100);
});

test("trimHeap returns the holes between live buffers, in a thread that never waits", () => {
  const program = `
    import { collectAll, trimHeap } from ${JSON.stringify(SOURCE)};
    const all = Array.from({ length: 4000 }, () => Buffer.allocUnsafeSlow(16_000).fill(1));
    const wantedBytes = process.memoryUsage.rss() - 30e6;
    for (let at = 0; at < all.length; at++) if (at % 4 > 0) all[at] = undefined;
    collectAll();
    let bytes = process.memoryUsage.rss();
    for (let left = 100; left > 0 && bytes > wantedBytes; bytes = process.memoryUsage.rss()) if (trimHeap(true)) left--;
    process.stdout.write(String(bytes <= wantedBytes && all.length));`;
  const { stdout } = Bun.spawnSync([process.execPath, "-e", program], { timeout: 30_000 });
  expect(`${stdout}`).toBe("4000");
});
