/** `npm run test:campaigns`: runs the campaigns that CI leaves out, and installs their programs from conda-forge. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { MODULES, pathLookup } from "./locate-bun.cjs";
import { previousProgram } from "./previous-release.mjs";
import { installPackages, ROOT, say } from "./toolchain.mjs";

/** Returns the folder that has `program`, after installing the packages if it is missing. */
function conda(program, ...packages) {
  const prefix = join(MODULES, ".conda", program);
  const folder = join(prefix, "bin");
  if (existsSync(join(folder, program))) return folder;
  if (pathLookup("micromamba").length === 0)
    throw new Error(`${program} comes from conda-forge: put micromamba on the PATH`);
  say(`dkv: installing ${packages.join(", ")}`);
  const channel = ["--override-channels", "--channel", "conda-forge"];
  const words = ["create", "--yes", "--quiet", "--prefix", prefix, ...channel, ...packages];
  if (spawnSync("micromamba", words, { stdio: ["ignore", 2, 2] }).status !== 0)
    throw new Error(`cannot install ${program}; see micromamba's message above`);
  return folder;
}

const condaProgram = (program, name) => join(conda(program, name), program);

function run(script, args = [], variables = {}) {
  const options = { cwd: ROOT, stdio: "inherit", env: { ...process.env, ...variables } };
  const { status, signal } = spawnSync(process.execPath, [`scripts/${script}`, ...args], options);
  if (status !== 0) throw new Error(`it ended with ${signal ?? status}; see its output above`);
}

const KUBERNETES = ["kubernetes-helm", "kubernetes-client", "kubernetes-server", "etcd"];

const CAMPAIGNS = {
  peers: {
    about: "imports, exports and newer commands, beside Redis 8.8 and Valkey 9.1",
    run: () =>
      run("peers.mjs", [
        condaProgram("redis-server", "redis-server=8.8"),
        condaProgram("valkey-server", "valkey-server=9.1"),
      ]),
  },
  seaweedfs: {
    about: "backups to an S3 server that checks signatures",
    run: () =>
      run("test.mjs", ["test/backup/s3-"], {
        DKV_TEST_SEAWEEDFS: condaProgram("weed", "seaweedfs"),
      }),
  },
  helm: {
    about: "the chart, with a real API server",
    run: () => run("helm.mjs", [conda("helm", ...KUBERNETES, "prometheus", "bubblewrap")]),
  },
  compose: {
    about: "the image and the compose files, in containers",
    run: () => run("compose.mjs"),
  },
  production: {
    about:
      "the Debian package and docs/production.md, on machines with systemd and sshd; takes --only",
    run() {
      run("build.mjs");
      const previous = options.includes("--previous")
        ? []
        : ["--previous", `${previousProgram()}.deb`];
      for (const flags of [
        ["--old-folder", "--whole-package", "--package", "dist/dkv.deb"],
        ["--only", "set-up,certificates,gateways,replace"],
        ["--tls", "--disturb"],
      ])
        run("run-campaign.mjs", ["test/production/main.ts", ...flags, ...previous, ...options]);
    },
  },
  upgrade: {
    about: "clusters of 0.14.0 that were set up by hand, under load; needs git's history",
    run() {
      previousProgram();
      run("bun.mjs", ["test", "--timeout=900000", "./test/upgrade/main.ts"]);
    },
  },
  sentinel: {
    about: "five client libraries through failovers, on dkv and on Redis",
    run: () => run("run-campaign.mjs", ["test/server/sentinel/campaign/main.ts"]),
  },
  clients: {
    about: "Java and Go libraries through failovers; needs a JDK, Maven, Go and haproxy",
    run: () => run("run-campaign.mjs", ["test/clients/campaign/main.ts"]),
  },
  sweep: {
    about: "every command at its limits, on three nodes that must keep their primary",
    run: () => run("bun.mjs", ["test/commands/sweep/main.ts"]),
  },
  histories: {
    about: "twenty sequences of failed reads, absent volumes, snapshots, clones and older metadata",
    run() {
      // Its nodes start hundreds of times.
      const program = join(ROOT, "dist", "compiled", "dkv");
      run("build.mjs", [`--outfile=${program}`, "--for-tests"]);
      run("run-campaign.mjs", ["test/disks/histories/main.ts"], { DKV_TEST_COMPILED: program });
    },
  },
  check: {
    about: "what `cluster check` promises, after random faults; `check --help` has its options",
    run() {
      const program = process.env.DKV_TEST_PROGRAM;
      if (program === undefined) run("build.mjs");
      run("run-campaign.mjs", ["test/health/campaign/main.ts", ...options], {
        DKV_TEST_PROGRAM: program ?? join(ROOT, "dist", "dkv"),
      });
    },
  },
  spread: {
    about:
      "four sets on three hosts lose one under load, and spread their primaries when it is back",
    run: () => run("run-campaign.mjs", ["test/chaos/lost-host.ts"]),
  },
  soak: {
    about:
      "two hours of sessions, jobs, streams, search and a backup, with a fault every ten minutes",
    run: () => run("bun.mjs", ["test/soak/main.ts"]),
  },
  workers: {
    about: "Sidekiq, Celery and BullMQ through failovers",
    run: () => run("run-campaign.mjs", ["test/workers/main.ts"]),
  },
  gateway: {
    about:
      "those queues and four libraries through a gateway: each command once; needs a JDK, Maven and Go",
    run() {
      const faults = ["--gateway", "--kills", "20", "--handovers", "0", "--silences", "5"];
      run("run-campaign.mjs", ["test/workers/main.ts", ...faults]);
      run("run-campaign.mjs", ["test/workers/main.ts", ...faults, "--tuned"]);
    },
  },
};

const USAGE = `Usage: npm run test:campaigns [-- <name>…]

Runs these campaigns, or the named ones, and continues after one that fails. They need root on Debian, and micromamba.

${Object.entries(CAMPAIGNS)
  .map(([name, { about }]) => `  ${name.padEnd(11)}${about}`)
  .join("\n")}`;

const given = process.argv.slice(2);
const optionsAt =
  ["check", "production"].includes(given[0]) && given[1]?.startsWith("--") ? 1 : given.length;
const args = given.slice(0, optionsAt);
/** Only the campaigns `check` and `production` have any. */
const options = given.slice(optionsAt);
const unknown = args.find((word) => !Object.hasOwn(CAMPAIGNS, word));
if (unknown !== undefined) {
  const wantsHelp = args.includes("--help");
  say(wantsHelp ? USAGE : `dkv: there is no campaign "${unknown}"\n\n${USAGE}`);
  process.exit(wantsHelp ? 0 : 2);
}
installPackages({ dev: true });
const names = args.length === 0 ? Object.keys(CAMPAIGNS) : args;
const failures = [];
for (const [at, name] of names.entries()) {
  say(`dkv: campaign ${at + 1} of ${names.length}: ${name}`);
  try {
    CAMPAIGNS[name].run();
  } catch (error) {
    failures.push(`${name} failed: ${error.message}\n`);
  }
}
process.stdout.write(
  `${failures.join("")}${names.length - failures.length} passed, ${failures.length} failed\n`,
);
process.exitCode = failures.length > 0 ? 1 : 0;
