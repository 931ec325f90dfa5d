import { afterEach, beforeEach, expect, test } from "bun:test";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { CpuLog } from "../../scripts/cpu-log.mjs";

const ROOT = join(import.meta.dirname, "../..");
let log: CpuLog;

beforeEach(() => {
  log = new CpuLog();
});
afterEach(() => rmSync(dirname(log.path), { recursive: true }));

test.skipIf(process.platform !== "linux")(
  "a file's CPU time includes a child that ends in its last hook",
  () => {
    const file = `${log.path}.test.ts`;
    const child = JSON.stringify([
      process.execPath,
      "-e",
      "while (process.cpuUsage().user < 3e5);",
    ]);
    writeFileSync(file, `test("", () => {}); afterAll(() => Bun.spawn(${child}).exited);`);
    Bun.spawnSync([process.execPath, "test", "--timeout=200000", file], {
      cwd: ROOT,
      env: { DKV_TEST_CPU_LOG: log.path },
    });
    const [path, ms] = JSON.parse(readFileSync(log.path, "utf8"));
    expect(path).toBe(file);
    expect(ms).toBeGreaterThan(250);
  },
);

test("CpuLog.updateTimings replaces the figures of the run, keeps the others, and drops files that are gone", () => {
  const [ran, other] = ["test/tidy.test.ts", "test/deploy.test.ts"];
  const timings = `${log.path}.json`;
  writeFileSync(timings, JSON.stringify({ version: 1, files: { gone: 9, [other]: 5, [ran]: 1 } }));
  writeFileSync(log.path, `${JSON.stringify([join(ROOT, ran), 700])}\n`);
  log.updateTimings(timings);
  expect(Object.entries(JSON.parse(readFileSync(timings, "utf8")).files)).toEqual([
    [ran, 700],
    [other, 5],
  ]);
  expect(log.summary()).toContain(`0.7 s of CPU  ${ran}`);
});
