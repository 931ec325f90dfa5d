/**
 * `npm test`: installs what tests need, then runs the checks and every test. `npm test -- test/wal` runs only
 * the tests of these paths (arguments go to bun test) and leaves the checks out.
 *
 * What failed or was skipped is repeated at the end, since the output above it is long. The last line is `N passed, N
 * failed`, a check counting as one. The exit code is 0 only if nothing failed and at least one test ran. With CI=true a
 * program that tests need and that cannot be installed is a failure.
 */
import { spawn, spawnSync } from "node:child_process";
import { join } from "node:path";
import { StringDecoder } from "node:string_decoder";
import { runChecks } from "./checks.mjs";
import { Failures } from "./failures.mjs";
import { findBun, installMoto, installNeeds, installPackages, ROOT, say } from "./toolchain.mjs";

/** For tests and hooks without one of their own: those that start processes take long on a busy machine. */
const TIMEOUT = "--timeout=120000";

/**
 * Many tests wait for processes: three files at a time keep two cores busy. Slow files start first, or one of them ends the
 * run beside an idle core. `npm test -- --update-timings` measures them again; a file without an entry counts as slow.
 */
const PARALLEL = ["--parallel=3", `--timings=${join("test", "timings.json")}`];

/** These start a whole cluster under load, which takes both cores. Beside other files its clients would only time out. */
const ALONE = ["control", "counters", "move-run", "plain-run", "short-run"].map((name) =>
  join("test", "chaos", `${name}.test.ts`),
);

/** The arguments of each run of bun test. */
function passesOf(args) {
  if (args.some((word) => !word.startsWith("-"))) return [[...PARALLEL, ...args]];
  const others = ALONE.map((file) => `--path-ignore-patterns=${file}`);
  return [[...PARALLEL, ...others, ...args], ALONE.map((file) => `./${file}`)];
}

/**
 * Most processes of tests end before the last tier of the compiler has paid off. So it takes only code that runs 16 times
 * as often as it asks by default, which saves 3 to 9 % of the CPU time. The environment can set the default again: 64000.
 */
const LATE_COMPILER = { BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000" };

/** Builds the dkv that tests start (test/support/dkv-program.ts) and returns its path. Exits if the build fails. */
function buildProgram() {
  const program = join(ROOT, "dist", "test", "dkv");
  const words = [join(ROOT, "scripts", "build.mjs"), `--outfile=${program}`, "--sourcemap"];
  const { status, stderr } = spawnSync(process.execPath, words, { encoding: "utf8" });
  if (status === 0) return program;
  say(`${stderr}dkv: no test ran, because npm run build fails`);
  process.stdout.write("0 passed, 1 failed\n");
  process.exit(1);
}

/** Runs bun test, shows what it prints, and reads its summary (` 12 pass`, ` 1 fail`). */
function runPass(bun, program, args, failures) {
  return new Promise((resolve) => {
    const child = spawn(bun, ["test", TIMEOUT, ...args], {
      cwd: ROOT,
      // Bun gives the servers that tests start its first environment, not what test/support/setup.ts adds.
      env: { ...LATE_COMPILER, ...process.env, DKV_INVARIANTS: "1", DKV_TEST_PROGRAM: program },
      stdio: ["ignore", "inherit", "pipe"],
    });
    let tail = "";
    const decoder = new StringDecoder("utf8");
    child.stderr.on("data", (chunk) => {
      process.stderr.write(chunk);
      failures.add(decoder.write(chunk));
      tail = (tail + chunk.toString("latin1")).slice(-4096);
    });
    let isInterrupted = false;
    const interrupt = (signal) => {
      isInterrupted = true;
      child.kill(signal);
    };
    for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, interrupt);
    child.on("close", (code) => {
      const count = (word) => {
        const found = [...tail.matchAll(new RegExp(`^ *(\\d+) ${word}$`, "gm"))].at(-1);
        return found === undefined ? 0 : Number(found[1]);
      };
      // A crash or a signal leaves no summary, and must not pass for success.
      const failed = Math.max(count("fail"), code === 0 && !isInterrupted ? 0 : 1);
      resolve({ passed: count("pass"), failed, isInterrupted });
    });
  });
}

/** Returns the counts of all passes, and the lines about what failed or was skipped. */
async function runTests(bun, args) {
  const program = process.env.DKV_TEST_PROGRAM ?? buildProgram();
  const total = { passed: 0, failed: 0, lines: [] };
  for (const words of passesOf(args)) {
    const failures = new Failures();
    const { passed, failed, isInterrupted } = await runPass(bun, program, words, failures);
    total.passed += passed;
    total.failed += failed;
    total.lines.push(...failures.report(failed > 0), ...failures.skipped());
    if (isInterrupted) break;
  }
  return total;
}

const args = process.argv.slice(2);
installPackages({ dev: true });
// The checks run while the installations wait for the network.
const checking = args.length === 0 ? runChecks() : { passed: 0, failed: 0, names: [] };
const absent = [...installNeeds("test"), ...installMoto()];
const missing = process.env.CI === "true" ? absent : [];
const checks = await checking;
const tests = await runTests(findBun(), args);
const noneRan = tests.passed === 0 && tests.failed === 0;
if (noneRan) say("dkv: no test ran");
const failed = checks.failed + tests.failed + missing.length;
for (const line of tests.lines) process.stdout.write(`${line}\n`);
for (const { program, debian } of missing)
  process.stdout.write(`missing: ${program} (Debian: ${debian}), which tests need\n`);
for (const name of checks.names) process.stdout.write(`check failed: ${name}; see the top\n`);
process.stdout.write(`${checks.passed + tests.passed} passed, ${failed} failed\n`);
process.exitCode = failed > 0 || noneRan ? 1 : 0;
