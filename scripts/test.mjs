/**
 * `npm test` and `npm run test:long`: installs what tests need, and runs the files that test-plan.mjs chooses.
 *
 * What failed or was skipped is repeated at the end, since the output above it is long. The last line is `N passed, N
 * failed`, a check counting as one. The exit code is 0 only if nothing failed and at least one test ran. With CI=true a
 * program that tests need and that cannot be installed is a failure.
 */
import { spawn, spawnSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { runChecks } from "./checks.mjs";
import { CpuLog, TIMINGS_FILE } from "./cpu-log.mjs";
import { Failures } from "./failures.mjs";
import { byTier, readPlan } from "./test-plan.mjs";
import {
  findBun,
  installMoto,
  installNeeds,
  installPackages,
  NO_COLLECTOR_TIMER,
  ROOT,
  say,
} from "./toolchain.mjs";

const USAGE = `Usage: npm test [-- <path>… <option of bun test>…]

  npm test                       types, lint, layers and unused code, then the quick tier: *.test.ts
  npm run test:long              the long tier: *.long.ts
  npm test -- --all              the checks and both tiers, as in CI
  npm test -- test/lsm golden    the files of both tiers that have one of these words in their path
  npm test -- -t DBSIZE          only the tests with such a name
  npm test -- --compiled         long files run dkv as machine code; the default from ten of them on
  npm test -- --no-compiled      all files run the program of npm run build
  npm test -- --update-timings   also writes each file's CPU time to test/timings.json, by which files start`;

/** For tests and hooks without one of their own: those that start processes take long on a busy machine. */
const TIMEOUT = "--timeout=300000";

/** Slow files start first, or one of them ends the run beside an idle core. A file without an entry counts as slow. */
const TIMINGS = `--timings=${TIMINGS_FILE}`;
/** The quick files of one process share its modules, and so their compiled code. That saves a third of their CPU time. */
const QUICK = [TIMEOUT, TIMINGS, "--parallel=4", "--no-isolate"];
/** Many tests wait for processes. More clusters at a time would live longer, and an idle one costs CPU time, too. */
const LONG = [TIMEOUT, TIMINGS, "--parallel=3"];
/** With --isolate, test/support/setup.ts runs for each file. */
const ALONE = [TIMEOUT, "--isolate"];
const SIMULATED = ["--timeout=3600000", TIMINGS, "--parallel=2"];
const LOWEST_PRIORITY = "19";

/**
 * Most processes of tests end before the last tier of the compiler has paid off. So it takes only code that runs 16 times
 * as often as it asks by default, which saves 3 to 9 % of the CPU time. The environment can set the default again: 64000.
 */
const LATE_COMPILER = { BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000" };

/** Builds a dkv that tests start (test/support/dkv-program.ts) and returns its path. Exits if the build fails. */
function buildProgram(folder, option) {
  const program = join(ROOT, "dist", folder, "dkv");
  const words = [join(ROOT, "scripts", "build.mjs"), `--outfile=${program}`, option];
  say(`dkv: building dist/${folder}/dkv`);
  const { status, stderr } = spawnSync(process.execPath, words, { encoding: "utf8" });
  if (status === 0) return program;
  say(`${stderr}dkv: no test ran, because npm run build -- ${option} fails`);
  process.stdout.write("0 passed, 1 failed\n");
  process.exit(1);
}

/**
 * Records Java's ahead-of-time cache, with which a ZooKeeper starts in half the CPU time. Returns the variable that names it
 * (test/support/zookeeper.ts). Before Java 25, and if the recording fails, ZooKeeper starts without a cache.
 */
function cacheZookeeper(variables) {
  const cache = join(ROOT, "dist", "compiled", "zookeeper.aot");
  const variableFor = (option) => ({
    DKV_TEST_JAVA_OPTIONS: `-XX:+IgnoreUnrecognizedVMOptions\n-XX:${option}=${cache}`,
  });
  say("dkv: recording dist/compiled/zookeeper.aot");
  spawnSync(findBun(), ["test/support/zookeeper-training.ts"], {
    cwd: ROOT,
    env: { ...process.env, ...variables, ...variableFor("AOTCacheOutput") },
    stdio: ["ignore", 2, 2],
  });
  return variableFor("AOTCache");
}

let isInterrupted = false;

/** Starts a command that gets only the CPU time that other processes leave. */
function spawnInBackground(words, options) {
  const child = spawn("nice", ["-n", LOWEST_PRIORITY, ...words], { ...options, detached: true });
  try {
    // Linux may share the cores among sessions first, and Chromium has a session of its own.
    writeFileSync(`/proc/${child.pid}/autogroup`, LOWEST_PRIORITY);
  } catch {
    // Without that file, nice is enough.
  }
  return child;
}

/** Signals a background command and its children, which Ctrl-C does not reach in their own session. */
function signalGroup(child, signal) {
  if (child.exitCode === null && child.signalCode === null) process.kill(-child.pid, signal);
}

/**
 * Runs bun test on `files`. Returns the counts of its summary (` 12 pass`, ` 1 fail`), and the lines about what failed or was skipped.
 * With `behind`, a promise, it runs in the background, and its output is held back until that has resolved.
 */
async function runPass(variables, files, args, behind) {
  if (files.length === 0 || isInterrupted) return { passed: 0, failed: 0, lines: [] };
  const words = [findBun(), "test", ...args, ...files.map((file) => `./${file}`)];
  const options = {
    cwd: ROOT,
    // Bun gives the servers that tests start its first environment, not what test/support/setup.ts adds.
    env: {
      ...LATE_COMPILER,
      ...NO_COLLECTOR_TIMER,
      ...process.env,
      DKV_INVARIANTS: "1",
      ...variables,
    },
    stdio: ["ignore", "inherit", "pipe"],
  };
  const child =
    behind === undefined
      ? spawn(words[0], words.slice(1), options)
      : spawnInBackground(words, options);
  const failures = new Failures();
  const mayShow = Promise.resolve(behind);
  let tail = "";
  child.stderr.setEncoding("utf8").on("data", (text) => {
    void mayShow.then(() => process.stderr.write(text));
    failures.add(text);
    tail = (tail + text).slice(-4096);
  });
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
    process.on(signal, () => {
      isInterrupted = true;
      if (behind === undefined) child.kill(signal);
      else signalGroup(child, signal);
    });
  const [code] = await once(child, "close");
  const count = (word) =>
    Number([...tail.matchAll(new RegExp(`^ *(\\d+) ${word}$`, "gm"))].at(-1)?.[1] ?? 0);
  const hasSummary = /^Ran \d+ tests? across /m.test(tail);
  // A name may match in another pass only.
  const isGood = (code === 0 && hasSummary) || /^error: regex .* matched 0 tests/m.test(tail);
  // A crash, a signal or process.exit(0) leaves no summary, and must not pass for success.
  const failed = Math.max(count("fail"), isGood && !isInterrupted ? 0 : 1);
  const lines = [...failures.report(failed > 0), ...failures.skipped()];
  return { passed: count("pass"), failed, lines };
}

/** Installs the programs that tests need, and runs all passes. Returns their counts and lines, and the programs that are absent. */
async function runTests(plan, checking) {
  const { options, updatesTimings } = plan;
  const isCompiled = plan.isCompiled && process.env.DKV_TEST_PROGRAM === undefined;
  const cpuLog = new CpuLog();
  const variables = {
    DKV_TEST_PROGRAM: process.env.DKV_TEST_PROGRAM ?? buildProgram("test", "--sourcemap"),
    DKV_TEST_CPU_LOG: cpuLog.path,
  };
  const compiled = isCompiled ? { DKV_TEST_COMPILED: buildProgram("compiled", "--for-tests") } : {};
  const foreground = new EventEmitter();
  const simulate = (files, args) =>
    runPass(variables, files, [...SIMULATED, ...args, ...options], once(foreground, "end"));
  // The simulations run while the installations wait for the network.
  const simulating = [
    simulate(plan.simulated, isCompiled ? ["--aot"] : []),
    simulate(plan.planted, []),
  ];
  const absent = [...installNeeds("test"), ...installMoto()];
  if (isCompiled) Object.assign(variables, cacheZookeeper(variables));
  await checking;
  const [quick, long] = byTier(plan.together);
  const passes = [
    await runPass(variables, quick, [...QUICK, ...options]),
    await runPass({ ...variables, ...compiled }, long, [...LONG, ...options]),
    await runPass({ ...variables, ...compiled }, plan.alone, [...ALONE, ...options]),
  ];
  foreground.emit("end");
  passes.push(...(await Promise.all(simulating)));
  say(cpuLog.summary());
  if (updatesTimings) cpuLog.updateTimings();
  return {
    absent,
    passed: passes.reduce((sum, { passed }) => sum + passed, 0),
    failed: passes.reduce((sum, { failed }) => sum + failed, 0),
    lines: passes.flatMap(({ lines }) => lines),
  };
}

const plan = readPlan(process.argv.slice(2), USAGE);
installPackages({ dev: true });
const checking = plan.hasChecks ? runChecks() : { passed: 0, failed: 0, lines: [] };
const tests = await runTests(plan, checking);
const checks = await checking;
const missing = process.env.CI === "true" ? tests.absent : [];
const noneRan = tests.passed === 0 && tests.failed === 0;
if (noneRan) say("dkv: no test ran");
const failed = checks.failed + tests.failed + missing.length;
for (const line of tests.lines) process.stdout.write(`${line}\n`);
for (const { program, debian } of missing)
  process.stdout.write(`missing: ${program} (Debian: ${debian}), which tests need\n`);
for (const line of checks.lines) process.stdout.write(`${line}\n`);
process.stdout.write(`${checks.passed + tests.passed} passed, ${failed} failed\n`);
process.exitCode = failed > 0 || noneRan ? 1 : 0;
