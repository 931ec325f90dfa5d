/**
 * Decides which test files run, and beside which others.
 *
 *     *.test.ts   the quick tier, `npm test`
 *     *.long.ts   the long tier, `npm run test:long`
 *
 *     ── quick, then long files, several at a time ──►── ALONE, one at a time ──►
 *     ── SIMULATED and PLANTED, in the CPU time that those leave ──────────────────►
 */
import { existsSync, readdirSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { ROOT, say } from "./toolchain.mjs";

const TIERS = { quick: ".test.ts", long: ".long.ts" };

/** Needs programs of conda-forge: scripts/helm.mjs runs it. */
const CAMPAIGN_FOLDER = "test/helm/";

/** These need both cores, or bound a time. Beside other files their clients would only time out. */
export const ALONE = [
  "test/bench/cluster.long.ts",
  "test/chaos/control.long.ts",
  "test/chaos/counters.long.ts",
  "test/chaos/move-run.long.ts",
  "test/chaos/plain-run.long.ts",
  "test/chaos/short-run.long.ts",
  "test/e2e/noisy.long.ts",
  "test/console/overview-sizes.long.ts",
];

/** These use no port and no real time, so they may wait for a core as long as it takes. */
export const SIMULATED = [
  "test/backup/archiver-crashes.long.ts",
  "test/backup/cluster-plan.long.ts",
  "test/backup/rules.long.ts",
  "test/backup/simulation.long.ts",
  "test/cluster/replication/abstract-cluster.long.ts",
  "test/crash/crash-states.long.ts",
  "test/crash/replica-states.long.ts",
  "test/disks/give-up-blocks.long.ts",
  "test/disks/replica-set.long.ts",
  "test/disks/standalone.long.ts",
  "test/fuzz/lsm-kill.fuzz.long.ts",
  "test/scale/hundred-sets.long.ts",
  "test/sim/cluster/backup-scenario.long.ts",
  "test/sim/cluster/cluster-scenario.long.ts",
  "test/sim/cluster/long-messages.long.ts",
  "test/sim/cluster/sick-disks.long.ts",
  "test/sim/cluster/small-disks.long.ts",
  "test/sim/cluster/zones.long.ts",
  "test/sim/linearizability.long.ts",
  "test/sim/once/schedules.long.ts",
  "test/sim/once/write-commands.long.ts",
  "test/store/directory/checkpoint.long.ts",
  "test/store/log/replicated-patches.long.ts",
  "test/store/log/replication.long.ts",
  "test/store/types/collections/scan-order.long.ts",
  "test/store/upkeep/merge-pace.long.ts",
];

/** As SIMULATED. These load copies of the source, which a compiled test would only interpret. */
export const PLANTED = [
  "test/backup/rules-bugs.long.ts",
  "test/backup/simulation-bugs.long.ts",
  "test/cluster/replication/planted-bugs.long.ts",
  "test/sim/cluster/planted-bugs.long.ts",
  "test/sim/histories/histories.long.ts",
  "test/sim/once/planted-bugs.long.ts",
];

/** Compiling takes over a minute of CPU time, which fewer long files do not save. */
const COMPILED_FILES_MIN = 10;

const OWN_OPTIONS = ["--long", "--all", "--update-timings", "--compiled", "--no-compiled"];

/** Options of bun test whose value may be the next word. */
const TAKES_VALUE = /^(-t|--(test-name-pattern|timeout|rerun-each|seed|reporter(-outfile)?))$/;

/** Returns the files of a tier, from the root of the repository. */
export function filesOf(tier) {
  return readdirSync(join(ROOT, "test"), { recursive: true })
    .map((name) => `test/${name}`)
    .filter((file) => file.endsWith(TIERS[tier]))
    .filter((file) => tier === "quick" || !file.startsWith(CAMPAIGN_FOLDER))
    .sort();
}

/** Returns the quick files and the long ones. They run apart, so a quick test never waits for a large cluster's cores. */
export function byTier(files) {
  return Object.values(TIERS).map((ending) => files.filter((file) => file.endsWith(ending)));
}

/** Returns the files whose path contains `word`. Throws if there is none. */
function filesNamed(word, files) {
  const path = resolve(ROOT, word);
  const part = existsSync(path) ? relative(ROOT, path) : word;
  const named = files.filter((file) => file.includes(part));
  if (named.length === 0) throw new Error(`no test file has "${word}" in its path`);
  return named;
}

/** Returns the files that the arguments of `npm test` choose, and the options for bun test. Throws if a path names no file. */
export function planTests(args) {
  const words = args.filter((word) => !OWN_OPTIONS.includes(word));
  const isPath = (word, at) => !word.startsWith("-") && !TAKES_VALUE.test(words[at - 1]);
  const paths = words.filter(isPath);
  const tiers = args.includes("--long")
    ? ["long"]
    : paths.length > 0 || args.includes("--all")
      ? ["quick", "long"]
      : ["quick"];
  const all = tiers.flatMap(filesOf);
  const files =
    paths.length === 0 ? all : [...new Set(paths.flatMap((word) => filesNamed(word, all)))];
  const areMany = byTier(files)[1].length >= COMPILED_FILES_MIN;
  return {
    isCompiled: args.includes("--compiled") || (areMany && !args.includes("--no-compiled")),
    hasChecks: words.length === 0 && !args.includes("--long"),
    updatesTimings: args.includes("--update-timings"),
    options: words.filter((word, at) => !isPath(word, at)),
    files,
    together: files.filter((file) => ![...ALONE, ...SIMULATED, ...PLANTED].includes(file)),
    alone: files.filter((file) => ALONE.includes(file)),
    simulated: files.filter((file) => SIMULATED.includes(file)),
    planted: files.filter((file) => PLANTED.includes(file)),
  };
}

/** Like planTests(), but prints `usage` and ends the process after --help or a mistake. */
export function readPlan(args, usage) {
  if (args.includes("--help")) {
    say(usage);
    process.exit(0);
  }
  try {
    return planTests(args);
  } catch (error) {
    say(`dkv: ${error.message}\n\n${usage}`);
    return process.exit(2);
  }
}
