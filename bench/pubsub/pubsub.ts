/** Publish and subscribe on dkv and redis-server, side by side, and the delay of dkv's event `expired`. */

import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import {
  type Contenders,
  compareCell,
  contenderKinds,
  contenderList,
  startContenders,
} from "../compare/rounds.ts";
import { type ContenderOptions, Progress, type ServerProcess, Workspace } from "../harness.ts";
import {
  type BudgetCheck,
  type Comparison,
  isDisturbed,
  printBudgets,
  printComparisons,
  printTable,
  ratiosOf,
  saveResults,
} from "../report.ts";
import { ChannelLoad, PAYLOAD_BYTES } from "./channel-load.ts";
import { type ExpiryDelays, measureExpiry } from "./expiry-delay.ts";

/** `budget`: the least ratio of throughputs. */
const WORKLOADS: Readonly<
  Record<string, { subscribers: number; patterns: number; budget: number }>
> = {
  "to-1": { subscribers: 1, patterns: 0, budget: 1.3 },
  "to-10": { subscribers: 10, patterns: 0, budget: 1.3 },
  "to-1000": { subscribers: 1000, patterns: 0, budget: 1.3 },
  "to-9000": { subscribers: 9000, patterns: 0, budget: 1.3 },
  patterns: { subscribers: 1, patterns: 5000, budget: 1.3 },
  subscribe: { subscribers: 0, patterns: 0, budget: 1 },
};
const EXPIRED = "expired";
const EXPIRY_SECONDS = 15;
const EXPIRY_DELAY_MS_MAX = 3000;

const PUBSUB_PARTS = [...Object.keys(WORKLOADS), EXPIRED];
const USUAL_PUBSUB_PARTS = PUBSUB_PARTS.filter((part) => part !== EXPIRED && part !== "to-9000");

interface PubsubOptions extends ContenderOptions {
  parts: readonly string[];
  pipelines: readonly number[];
  /** Keys with an expiry, for the part `expired`. */
  keyspace: number;
}

/** Runs the parts, prints and saves their results. Returns the number of missed budgets. */
async function pubsub(options: PubsubOptions): Promise<number> {
  const { parts, pipelines, maxmemory } = options;
  const kinds = contenderKinds(options);
  const workspace = await Workspace.open(options);
  const servers = await startContenders(workspace, kinds, { fsync: "everysec", maxmemory });
  const progress = new Progress();
  const cells: Comparison[] = [];
  let expiry: ExpiryDelays | undefined;
  for (const part of parts) {
    progress.show(part, true);
    if (part === EXPIRED)
      expiry = await measureExpiry(servers.target.port, options.keyspace, EXPIRY_SECONDS);
    else for (const depth of pipelines) cells.push(await compare(servers, options, part, depth));
  }
  workspace.close();
  progress.done();
  if (cells.length > 0) printComparisons(cells, kinds);
  const budgets = cells.map(budgetOf);
  if (expiry !== undefined) {
    const what = `delay of the event expired among ${options.keyspace} keys`;
    printTable(what, Object.keys(expiry), [Object.values(expiry).map(String)]);
    budgets.push({
      what,
      measured: expiry.maxMs,
      relation: "<=",
      budget: EXPIRY_DELAY_MS_MAX,
      unit: "ms",
    });
  }
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "pubsub",
    ...kinds,
    busyCoresBefore,
    settings: { ...options },
    budgets,
    cells,
    expiry,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

async function compare(
  servers: Contenders,
  { connections, seconds, rounds }: PubsubOptions,
  workload: string,
  pipeline: number,
): Promise<Comparison> {
  const loads = new Map<ServerProcess, ChannelLoad>();
  for (const server of contenderList(servers)) {
    const load = new ChannelLoad({ ...WORKLOADS[workload]!, connections, pipeline });
    loads.set(server, load);
    await load.connect(server.port);
    // Warms the server up.
    await load.run(seconds);
  }
  const cell = { workload, valueBytes: PAYLOAD_BYTES, pipeline, fsync: "everysec" };
  const compared = await compareCell(cell, servers, rounds, (server) =>
    loads.get(server)!.run(seconds),
  );
  for (const load of loads.values()) await load.close();
  return compared;
}

function budgetOf(cell: Comparison): BudgetCheck {
  return {
    what: `${cell.workload} pipeline ${cell.pipeline}: throughput ratio`,
    measured: ratiosOf(cell)?.throughput,
    relation: ">=",
    budget: WORKLOADS[cell.workload]!.budget,
    unit: "x",
    isDisturbed: isDisturbed(cell),
  };
}

const PUBSUB_SIZES = {
  full: { rounds: 3, seconds: 0.5, pipelines: [1, 16, 64], keyspace: 10_000_000 },
  quick: { rounds: 1, seconds: 0.6, pipelines: [16], keyspace: 1_000_000 },
  smoke: { rounds: 1, seconds: 0.02, pipelines: [16], keyspace: 10_000 },
};

interface PubsubFlags extends CommonFlags {
  only: string[];
  pipeline?: number[];
  keyspace?: number;
}

export const pubsubCommand = benchmarkCommand("pubsub")
  .description("publish and subscribe against redis-server, and the delay of the event expired")
  .option("--only <parts>", `of ${PUBSUB_PARTS.join(",")}`, words(PUBSUB_PARTS), USUAL_PUBSUB_PARTS)
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16,64", counts)
  .option("--keyspace <n>", "keys with an expiry, for the part expired", count)
  .action(
    exitAfter((flags: PubsubFlags) => {
      const size = PUBSUB_SIZES[sizeOf(flags)];
      return pubsub({
        ...commonOptions(flags),
        ...size,
        parts: flags.only,
        pipelines: flags.pipeline ?? size.pipelines,
        keyspace: flags.keyspace ?? size.keyspace,
      });
    }),
  );
