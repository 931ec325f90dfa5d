/** The two tiers leave no test file out, and the commands that run them report what fails. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ALONE, byTier, filesOf, PLANTED, planTests, SIMULATED } from "../../scripts/test-plan.mjs";
import { NEVER_COMPILED } from "../support/dkv-program.ts";

const ROOT = join(import.meta.dirname, "../..");

function chosenBy(...args: string[]): string[] {
  const { together, alone, simulated, planted } = planTests(args);
  return [...byTier(together).flat(), ...alone, ...simulated, ...planted].sort();
}

function runScript(script: string, ...args: string[]) {
  const { exitCode, stdout, stderr } = Bun.spawnSync(["node", `scripts/${script}`, ...args], {
    cwd: ROOT,
    // The empty name keeps it from replacing the program that other tests are running.
    env: { PATH: process.env["PATH"], DKV_TEST_PROGRAM: "" },
  });
  return { exitCode, last: `${stdout}`.trimEnd().split("\n").at(-1), stderr: `${stderr}` };
}

test("each file that declares tests runs in exactly one tier, or in a campaign", () => {
  const declaring = [...new Bun.Glob("test/**/*.{ts,tsx,mjs}").scanSync(ROOT)].filter((file) =>
    /^(test|describe)[.(]/m.test(readFileSync(join(ROOT, file), "utf8")),
  );
  const both = [...chosenBy(), ...chosenBy("--long")];
  expect(new Set(both).size).toBe(both.length);
  const isOfCampaign = (file: string) =>
    /^test\/(helm\/.*\.long|peers\/.*\.peers|upgrade\/main)\.ts$/.test(file);
  expect(declaring.length).toBeGreaterThan(400);
  expect(declaring.filter((file) => both.includes(file) === isOfCampaign(file))).toEqual([]);
});

test("--all has the checks and both tiers", () => {
  expect(chosenBy("--all")).toEqual([...chosenBy(), ...chosenBy("--long")].sort());
  expect(planTests([])).toMatchObject({ hasChecks: true, updatesTimings: false });
  const plan = planTests(["--all", "--update-timings"]);
  expect(plan).toMatchObject({ hasChecks: true, updatesTimings: true, options: [] });
});

test("the files that run alone, in the background or never compiled exist", () => {
  expect(filesOf("long")).toEqual(
    expect.arrayContaining([...ALONE, ...SIMULATED, ...PLANTED, ...NEVER_COMPILED]),
  );
});

test.each([
  [["--all"], true],
  [["--all", "--no-compiled"], false],
  [[], false],
  [["scale/recover"], false],
  [["scale/recover", "--compiled"], true],
])("%j compiles dkv: %p", (args, isCompiled) => {
  expect(planTests(args)).toMatchObject({ isCompiled, options: [] });
});

test("a path chooses from both tiers, however it is typed", () => {
  const [long, quick] = ["long", "test"].map((tier) => `test/sim/cluster/planted-bugs.${tier}.ts`);
  expect(chosenBy("sim/cluster/planted")).toEqual([long, quick]);
  expect(chosenBy("--long", "sim/cluster/planted")).toEqual([long]);
  expect(chosenBy(`./${long}`, join(ROOT, long))).toEqual([long]);
  expect(chosenBy("./test/wal/")).toEqual(chosenBy("test/wal"));
});

test("the name after -t is no path", () => {
  expect(planTests(["-t", "wal"])).toEqual({
    ...planTests([]),
    hasChecks: false,
    options: ["-t", "wal"],
  });
});

test.each([
  ["test.mjs", ["test/wal", "test/wall"], 'no test file has "test/wall"'],
  ["fuzz.mjs", ["1", "test/wall"], 'no test file has "test/wall"'],
  ["campaigns.mjs", ["constructor"], 'there is no campaign "constructor"'],
])("%s refuses %j before anything runs", (script, args, problem) => {
  const stderr = expect.stringContaining(problem);
  expect(runScript(script, ...args)).toEqual({ exitCode: 2, last: "", stderr });
});

test("a run fails if no test has the name", () => {
  const result = runScript("test.mjs", "bytes/checksum", "-t", "no such name");
  expect(result).toMatchObject({ exitCode: 1, last: "0 passed, 0 failed" });
});

test("a run fails if bun test ends without a summary", () => {
  const result = runScript("test.mjs", "bytes/checksum", "--timeout=never");
  expect(result).toMatchObject({ exitCode: 1, last: "0 passed, 1 failed" });
});

test("a run fails if bun test exits with 0 before its summary", () => {
  const result = runScript("test.mjs", "bytes/checksum", "-h");
  expect(result).toMatchObject({ exitCode: 1, last: "0 passed, 1 failed" });
});
