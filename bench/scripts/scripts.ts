/** EVALSHA at pipeline 16 on dkv and redis-server, side by side (appendfsync everysec). Both get the very same requests. */
import { command } from "../client.ts";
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
  compareCell,
  contenderKinds,
  contenderList,
  SETTLE_DEADLINE_MS,
  startContenders,
} from "../compare/rounds.ts";
import { type ContenderOptions, Progress, type ServerProcess, Workspace } from "../harness.ts";
import {
  type BudgetCheck,
  type Comparison,
  isDisturbed,
  printBudgets,
  printComparisons,
  ratiosOf,
  saveResults,
} from "../report.ts";
import { runPrepared } from "./prepared-load.ts";
import { SCRIPT_WORKLOADS, textsOf } from "./workloads.ts";

const PIPELINE = 16;
/** These runs compile dkv's code. */
const WARMING_RUNS = 2;

interface ScriptsOptions extends ContenderOptions {
  workloads: readonly string[];
}

/** Returns the batches of each connection. */
export function encodeLoad(
  name: string,
  text: string,
  { connections, seconds }: Pick<ScriptsOptions, "connections" | "seconds">,
): Buffer[][] {
  const { request, perSecond } = SCRIPT_WORKLOADS[name]!;
  const sha = Bun.SHA1.hash(text, "hex");
  const encode = (connection: number, index: number) => {
    const { keys, args } = request(connection, index);
    const words = ["EVALSHA", sha, `${keys.length}`, ...keys, ...args];
    return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
  };
  const times = <T>(length: number, make: (index: number) => T) =>
    Array.from({ length }, (_, index) => make(index));
  const batches = Math.ceil((perSecond * seconds) / connections / PIPELINE);
  return times(connections, (connection) =>
    times(batches, (batch) =>
      Buffer.from(
        times(PIPELINE, (at) => encode(connection, batch * PIPELINE + at)).join(""),
        "latin1",
      ),
    ),
  );
}

function budgetOf(cell: Comparison): BudgetCheck {
  return {
    what: `${cell.workload}: throughput ratio`,
    measured: ratiosOf(cell)?.throughput,
    relation: ">=",
    budget: SCRIPT_WORKLOADS[cell.workload]!.budget,
    unit: "x",
    isDisturbed: isDisturbed(cell),
  };
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
export async function scripts(options: ScriptsOptions): Promise<number> {
  const stepsOf = (name: string) => [...(SCRIPT_WORKLOADS[name]!.after ?? []), name];
  const texts = await textsOf(options.workloads.flatMap(stepsOf));
  const kinds = contenderKinds(options);
  const progress = new Progress();
  const workspace = await Workspace.open(options);
  const servers = await startContenders(workspace, kinds, {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  for (const { port } of contenderList(servers))
    for (const text of texts.values()) await command(port, "SCRIPT", "LOAD", text);
  const cells: Comparison[] = [];
  for (const workload of options.workloads) {
    progress.show(workload);
    const steps = stepsOf(workload).map((name) => encodeLoad(name, texts.get(name)!, options));
    const measured = steps.pop()!;
    const load = ({ port }: ServerProcess) => runPrepared(port, measured, PIPELINE);
    const prepare = async (server: ServerProcess) => {
      await command(server.port, "FLUSHALL");
      for (const step of steps) await runPrepared(server.port, step, PIPELINE);
      await server.settle(SETTLE_DEADLINE_MS);
    };
    for (let run = 0; run < WARMING_RUNS; run++) {
      await prepare(servers.target);
      await load(servers.target);
    }
    cells.push(
      await compareCell(
        { workload, valueBytes: 0, pipeline: PIPELINE, fsync: "everysec" },
        servers,
        options.rounds,
        load,
        prepare,
      ),
    );
  }
  workspace.close();
  progress.done();
  printComparisons(cells, kinds);
  const budgets = kinds.peers.length === 0 ? [] : cells.map(budgetOf);
  const missed = budgets.length === 0 ? 0 : printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const results = {
    benchmark: "scripts",
    ...kinds,
    busyCoresBefore,
    settings: { ...options },
    budgets,
    cells,
  };
  console.log(
    `\nsaved ${await saveResults(results, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

const SCRIPT_NAMES = Object.keys(SCRIPT_WORKLOADS);

const SCRIPTS_SIZES = {
  full: { rounds: 3, seconds: 1 },
  quick: { rounds: 1, seconds: 1 },
  smoke: { rounds: 1, seconds: 0.001 },
};

interface ScriptsFlags extends CommonFlags {
  only: string[];
  rounds?: number;
  seconds?: number;
}

export const scriptsCommand = benchmarkCommand("scripts")
  .description("rate limiters, locks and BullMQ's scripts against redis-server")
  .option("--only <workloads>", `of ${SCRIPT_NAMES.join(",")}`, words(SCRIPT_NAMES), SCRIPT_NAMES)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "rough time of one measurement", count)
  .action(
    exitAfter((flags: ScriptsFlags) => {
      const { rounds, seconds } = { ...SCRIPTS_SIZES[sizeOf(flags)], ...flags };
      return scripts({ ...commonOptions(flags), workloads: flags.only, rounds, seconds });
    }),
  );
