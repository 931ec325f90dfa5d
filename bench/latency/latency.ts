/** How long an application waits that sends at its own rate: the command, and the order of its parts. */

import { requireZookeeper } from "../cluster/groups.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import {
  checkoutKind,
  Progress,
  peerKinds,
  SetupError,
  targetKind,
  Violation,
  Workspace,
} from "../harness.ts";
import { printBudgets, saveResults } from "../report.ts";
import { BESIDE_PARTS, besideParts, GETS_PER_SECOND, loadPart } from "./beside-parts.ts";
import { PacedGenerator } from "./generator.ts";
import { VALUE_BYTES } from "./growing-data.ts";
import { growthPart } from "./growth-part.ts";
import { latencyBudgets } from "./latency-report.ts";
import type { LatencyRun } from "./latency-run.ts";
import { setParts, standaloneParts } from "./mixed-parts.ts";
import { percentileChart } from "./percentile-chart.ts";
import { scrubPart } from "./scrub-part.ts";

const FULL = {
  rounds: 5,
  seconds: 10,
  warmSeconds: 10,
  coldSeconds: 10,
  rate: 10_000,
  users: 200_000,
  loadKeys: 25_000_000,
  loadRounds: 1,
  minutes: 20,
  growthRate: 5000,
};

const SIZES = {
  full: FULL,
  quick: { ...FULL, rounds: 3, seconds: 5, warmSeconds: 5, loadKeys: 5_000_000, minutes: 2 },
  smoke: {
    rounds: 1,
    seconds: 0.3,
    warmSeconds: 0.1,
    coldSeconds: 0.3,
    rate: 1000,
    users: 1000,
    loadKeys: 10_000,
    loadRounds: 1,
    minutes: 0.02,
    growthRate: 300,
  },
};

const SIZE_HELP: Record<keyof typeof FULL, string> = {
  rounds: "alternating rounds; medians are reported",
  seconds: "length of a steady round",
  warmSeconds:
    "unmeasured load before a server's first steady round, and around a failover's round",
  coldSeconds: "length of a round after a restart or a failover",
  rate: "mixed commands a second",
  users: "size of the data: each user has a string, a hash and a rank",
  loadKeys: "keys of the part load",
  loadRounds: "rounds of the part load",
  minutes: "length of the part growth",
  growthRate: `writes of ${VALUE_BYTES} bytes a second in the part growth`,
};

const ALIASES: Record<string, string[]> = {
  steady: ["everysec", "always", "set"],
  beside: BESIDE_PARTS,
};
const DEFAULT_PARTS = ["steady", "restart", "failover", "beside", "load"];

const PARTS_HELP = `
A wait counts from when its request was due. "sent late" is the generator's own share of it.

Parts with the mixed load (70 % reads; strings, hashes, a list, a sorted set, a stream):
  steady       these three, with a chart beside the results:
    everysec   a standalone server with appendfsync everysec
    always     the same with appendfsync always
    set        the primary of a plain set with appendfsync always; a peer does not wait for its two replicas
  restart      from the first PONG after SIGTERM and a new start, with appendfsync everysec
  failover     from the first write of a new primary after kill -9, and again later; dkv only

Parts with ${GETS_PER_SECOND} GETs a second, for as long as other work takes:
  load         --load-keys new keys at full speed, with the default maxmemory
  beside       these five, on a server with backup-to; dkv only:
    keys       KEYS with a pattern that matches one key in a hundred
    backup     BGSAVE BASE
    expiry     as many keys as --users expire at one moment
    maxmemory  CONFIG SET maxmemory to half (at least 256mb), and back
    backfill   FT.CREATE on the users' hashes

Only if it is named:
  scrub        the part everysec with the scrub off, and at 4 MiB a second. Fails if a SCRUB uses the block cache.
  growth       stock ioredis writes six types through all nodes of a plain set at its defaults: 6 GB in 20 minutes.
               Then kill -9 of the primary, and every acknowledged write is read back.

set, failover and growth need Java and ZooKeeper.
Exit status: 1 after an error reply or a closed connection, or if growth has a failover, loses a write or stays a tenth
below its rate; with --assert also after a missed budget. 2 if the benchmark could not run.`;

interface LatencyFlags extends CommonFlags, Partial<typeof FULL> {
  only?: string[];
  before?: string;
  growthMaxmemory: string;
}

async function openRun(flags: LatencyFlags): Promise<LatencyRun> {
  const size = { ...SIZES[sizeOf(flags)] };
  for (const name of Object.keys(size) as (keyof typeof size)[])
    size[name] = flags[name] ?? size[name];
  const options = { ...commonOptions(flags), ...size, growthMaxmemory: flags.growthMaxmemory };
  if (!Number.isInteger(options.connections) || options.connections < 2)
    throw new SetupError(
      "reads and writes have connections of their own; give --connections 2 or more",
    );
  const before = flags.before === undefined ? [] : [checkoutKind("before", flags.before)];
  return {
    options,
    checkouts: [targetKind(options.target), ...before],
    peers: peerKinds(options.peer),
    workspace: await Workspace.open(options),
    progress: new Progress(),
    generator: new PacedGenerator(),
    rows: [],
    failures: [],
  };
}

/** Returns the figures of the part growth, if that ran. */
async function runParts(run: LatencyRun, parts: readonly string[]) {
  // The parts of one stage share their servers and one fill.
  const stage = async <Result>(
    offered: string[],
    measure: (chosen: string[]) => Promise<Result>,
  ) => {
    const chosen = offered.filter((part) => parts.includes(part));
    return chosen.length === 0 ? undefined : await measure(chosen);
  };
  await stage(["everysec", "restart"], (chosen) => standaloneParts(run, "everysec", chosen));
  await stage(["always"], (chosen) => standaloneParts(run, "always", chosen));
  await stage(BESIDE_PARTS, (chosen) => besideParts(run, chosen));
  await stage(["scrub"], () => scrubPart(run));
  await stage(["load"], () => loadPart(run));
  await stage(["set", "failover"], (chosen) => setParts(run, chosen));
  return await stage(["growth"], () => growthPart(run));
}

/** Returns the number of missed budgets. */
async function latency(flags: LatencyFlags): Promise<number> {
  const parts = (flags.only ?? DEFAULT_PARTS).flatMap((name) => ALIASES[name] ?? name);
  if (["set", "failover", "growth"].some((part) => parts.includes(part))) requireZookeeper();
  if (process.env["DKV_INVARIANTS"]) console.error("WARNING: DKV_INVARIANTS slows dkv; unset it");
  const run = await openRun(flags);
  const { options, checkouts, peers, workspace, rows, failures } = run;
  const growth = await runParts(run, parts).catch((error: Error) => {
    if (error instanceof SetupError && rows.length === 0) throw error;
    // The finished parts are still saved.
    failures.push(error.message);
  });
  run.generator.close();
  workspace.close();
  const budgets = latencyBudgets(
    rows,
    checkouts[0]!.name,
    peers.map(({ name }) => name),
  );
  const missed = budgets.length === 0 ? 0 : printBudgets(budgets);
  const path = await saveResults(
    {
      benchmark: "latency",
      busyCoresBefore: workspace.busyCoresBefore,
      servers: [...checkouts, ...peers],
      settings: { ...options },
      budgets,
      rows,
      growth,
      failures,
    },
    { path: options.out, isLocal: options.isLocal || flags.only !== undefined },
  );
  console.log(`\nsaved ${path}`);
  const chart = percentileChart(rows, options.rate);
  if (chart !== undefined) {
    const chartPath = `${path.replace(/\.json$/, "")}.svg`;
    await Bun.write(chartPath, chart);
    console.log(`      ${chartPath}`);
  }
  if (failures.length > 0) throw new Violation(failures.join("\n"));
  return missed;
}

export const latencyCommand = benchmarkCommand("latency", { maxmemory: "1gb" })
  .description("percentiles of waits at a fixed rate: steady, after a start, and beside other work")
  .option(
    "--only <parts>",
    `see below (default: ${DEFAULT_PARTS})`,
    words([...DEFAULT_PARTS, ...Object.values(ALIASES).flat(), "scrub", "growth"]),
  )
  .option("--before <checkout>", "measure dkv of this checkout too, except in the part growth")
  .option("--growth-maxmemory <size>", "maxmemory of each node in the part growth", "6gb")
  .addHelpText("after", PARTS_HELP)
  .action(exitAfter(latency));

for (const name of Object.keys(FULL) as (keyof typeof FULL)[]) {
  const flag = name.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`);
  latencyCommand.option(`--${flag} <n>`, `${SIZE_HELP[name]} (default: ${FULL[name]})`, count);
}
