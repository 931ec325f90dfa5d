/** What `npm test` does about programs that its tests need. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { chmodSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const ROOT = join(import.meta.dirname, "../..");
const NODE = Bun.which("node")!;
let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "dkv-toolchain-"));
});
afterAll(() => rmSync(directory, { recursive: true }));

/** Calls aptGet with an apt-get that fails so often with `message`; what it returns, and how often it was run. */
function runApt(failures: number, message: string): { hasSucceeded: boolean; runs: number } {
  const runs = join(directory, "runs");
  writeFileSync(runs, "");
  const program = join(directory, "apt-get");
  const lines = [
    "#!/bin/sh",
    `echo run >> ${runs}`,
    `[ $(wc -l < ${runs}) -gt ${failures} ] && exit 0`,
    `echo "E: ${message}" >&2`,
    "exit 100",
  ];
  writeFileSync(program, `${lines.join("\n")}\n`);
  chmodSync(program, 0o755);
  const script = `import { aptGet } from "${ROOT}/scripts/toolchain.mjs"; process.stdout.write(String(aptGet(["update"], 1)))`;
  const result = Bun.spawnSync([NODE, "--input-type=module", "-e", script], {
    env: { PATH: `${directory}:${process.env["PATH"]}` },
  });
  const count = readFileSync(runs, "utf8").split("\n").length - 1;
  return { hasSucceeded: result.stdout.toString() === "true", runs: count };
}

test("aptGet waits until nobody else has apt's or dpkg's lock", () => {
  const apt = "Could not get lock /var/lib/apt/lists/lock. It is held by process 1 (apt-get)";
  expect(runApt(3, apt)).toEqual({ hasSucceeded: true, runs: 4 });
  const dpkg = "dpkg frontend lock was locked by another process with pid 1";
  expect(runApt(1, dpkg)).toEqual({ hasSucceeded: true, runs: 2 });
  expect(runApt(9, "Unable to locate package x")).toEqual({ hasSucceeded: false, runs: 1 });
});

test("a program that is missing and cannot be installed fails the run with CI=true, and else is named", () => {
  const path = mkdtempSync(join(directory, "path-"));
  symlinkSync(NODE, join(path, "node"));
  const run = (variables: Record<string, string>) =>
    Bun.spawnSync([NODE, join(ROOT, "scripts/test.mjs"), "test/base/bytes/checksum.test.ts"], {
      // The empty name keeps it from replacing the program that other tests are running.
      env: { PATH: path, DKV_TEST_PROGRAM: "", ...variables },
    });
  const ci = run({ CI: "true" });
  expect(ci.exitCode).toBe(1);
  expect(ci.stdout.toString()).toMatch(/^missing: strace \(Debian: strace\), which tests need$/m);
  const alone = run({});
  expect(alone.exitCode).toBe(0);
  expect(alone.stderr.toString()).toContain("no strace (Debian: strace), so this is skipped");
});
