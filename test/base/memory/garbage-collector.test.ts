import { expect, test } from "bun:test";

const SOURCE = Bun.resolveSync("../../../src/base/memory/garbage-collector.ts", import.meta.dir);

/** Returns the number of compiled functions after dropCompiled(), in a new process that has run 1,000. */
function compiledAfterDrop(prelude: string): number {
  const program = `
    import { heapStats } from "bun:jsc";
    import { dropCompiled, forcedCollections } from ${JSON.stringify(SOURCE)};
    ${prelude}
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
  expect(compiledAfterDrop("")).toBeLessThan(100);
});

test("dropCompiled still collects in a runtime without Bun.shrink", () => {
  expect(compiledAfterDrop("Bun.shrink = undefined;")).toBeGreaterThan(0);
});
