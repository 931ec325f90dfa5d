/** The cost of checking rights: server CPU for GET by a user with five key patterns, over that for `default`, on one server. */

import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
} from "./command.ts";
import {
  type ContenderOptions,
  median,
  Progress,
  peerKinds,
  requireProgram,
  targetKind,
  Workspace,
} from "./harness.ts";
import { runRedisBenchmark } from "./load/redis-benchmark.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const PIPELINES = [1, 16];
/** A measurement with a pipeline sends this many times more commands. */
const PIPELINED_FACTOR = 8;
const LOGIN = { name: "bench", password: "bench" };
/** Only the last pattern matches the keys of redis-benchmark. */
const RULES = "~session:* ~cache:*:page %R~kept:* ~queue:[ab]* ~key:* +@read".split(" ");
const RATIO_MAX = 1.1;

interface UsersBenchOptions extends Omit<ContenderOptions, "seconds"> {
  /** Commands of one measurement without a pipeline. */
  requests: number;
}

/** Returns the number of missed budgets. */
async function users(options: UsersBenchOptions): Promise<number> {
  const executable = requireProgram("redis-benchmark", "redis-tools");
  const cli = requireProgram("redis-cli", "redis-tools");
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const own = targetKind(options.target);
  const cells = [];
  for (const kind of [own, ...peerKinds(options.peer)]) {
    const server = await workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory });
    const { port } = server;
    const { connections } = options;
    const load = { executable, port, connections, valueBytes: 64, keyspace: 10_000, threads: 1 };
    const rules = [LOGIN.name, "on", `>${LOGIN.password}`, ...RULES];
    Bun.spawnSync([cli, "-h", "127.0.0.1", "-p", `${port}`, "ACL", "SETUSER", ...rules]);
    await runRedisBenchmark({ ...load, test: "set", pipeline: 16, requests: options.requests });
    for (const pipeline of PIPELINES) {
      const requests = options.requests * (pipeline > 1 ? PIPELINED_FACTOR : 1);
      const measure = async (login: typeof LOGIN | undefined): Promise<number> => {
        const before = server.cpuSeconds();
        const run = await runRedisBenchmark({ ...load, test: "get", pipeline, requests, login });
        return ((server.cpuSeconds() - before) * 1e6) / run.operations;
      };
      const rounds: { plain: number; checked: number }[] = [];
      for (let round = 0; round <= options.rounds; round++) {
        progress.show(`${server.name}, P${pipeline}, round ${round}`);
        rounds.push({ plain: await measure(undefined), checked: await measure(LOGIN) });
      }
      // Round 0 warms up.
      rounds.shift();
      const name = `${server.name} GET P${pipeline}`;
      const micros = median(rounds.map(({ plain }) => plain));
      const ratio = median(rounds.map(({ plain, checked }) => checked / plain));
      cells.push({ name, isOwn: kind === own, micros, ratio, rounds });
    }
    await server.stop();
  }
  progress.done();
  printTable(
    "Server CPU a command",
    ["", "µs for default", "five patterns, over that"],
    cells.map(({ name, micros, ratio }) => [name, micros.toFixed(2), ratio.toFixed(2)]),
  );
  const budgets = cells
    .filter(({ isOwn }) => isOwn)
    .map(({ name, ratio }) => atMost(`${name}: CPU with five patterns`, ratio, RATIO_MAX));
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "users", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const USERS_SIZES = {
  full: { rounds: 5, requests: 50_000 },
  quick: { rounds: 3, requests: 20_000 },
  smoke: { rounds: 1, requests: 100 },
};

interface UsersFlags extends CommonFlags {
  rounds?: number;
}

export const usersCommand = benchmarkCommand("users")
  .description("server CPU for GET by a user with five key patterns, over that for default")
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .action(
    exitAfter((flags: UsersFlags) => {
      const { requests, rounds } = USERS_SIZES[sizeOf(flags)];
      return users({ ...commonOptions(flags), requests, rounds: flags.rounds ?? rounds });
    }),
  );
