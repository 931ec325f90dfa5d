/** Bloom filters of three sizes: server CPU for a command with pipeline 16, beside that for SET and GET on the same server. */

import { benchmarkCommand, type CommonFlags, commonOptions, exitAfter, sizeOf } from "./command.ts";
import {
  type ContenderOptions,
  median,
  Progress,
  requireProgram,
  targetKind,
  Workspace,
} from "./harness.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const MICROS_MAX = 4;
/** redis-benchmark replaces this by a random number. */
const RANDOM = "__rand_int__";
const MANY = 2_000_000_000;
const FEW = 10_000;

interface Cell {
  readonly name: string;
  /** Runs once before each round, on an empty server. */
  readonly setup?: string;
  /** Runs as often as `command` before the measurement. */
  readonly fill?: string;
  readonly command: string;
  /** The number of different random numbers. */
  readonly keyspace: number;
  readonly hasBudget?: boolean;
}

function cellsOf(size: string, capacity: number, hasBudget: boolean): Cell[] {
  const fill = `BF.ADD f ${RANDOM}`;
  const test = `BF.EXISTS f ${RANDOM}`;
  const common = { setup: `BF.RESERVE f 0.01 ${capacity}`, fill, hasBudget };
  return [
    { ...common, name: `BF.ADD of a new item, ${size}`, command: fill, keyspace: MANY },
    { ...common, name: `BF.EXISTS of an absent item, ${size}`, command: test, keyspace: MANY },
    { ...common, name: `BF.EXISTS of a present item, ${size}`, command: test, keyspace: FEW },
  ];
}

const SET = `SET k${RANDOM} ${RANDOM}`;
const SMALL = { fill: `BF.ADD f${RANDOM} ${RANDOM}`, keyspace: FEW, hasBudget: true };
const CELLS: readonly Cell[] = [
  { name: "SET", command: SET, keyspace: FEW },
  { name: "GET", fill: SET, command: `GET k${RANDOM}`, keyspace: FEW },
  { ...SMALL, name: "BF.ADD, 10,000 small filters", command: SMALL.fill },
  { ...SMALL, name: "BF.EXISTS, 10,000 small filters", command: `BF.EXISTS f${RANDOM} ${RANDOM}` },
  ...cellsOf("1 MB", 725_000, true),
  ...cellsOf("14 MB", 10_000_000, false),
];

interface BloomOptions extends Omit<ContenderOptions, "seconds"> {
  /** Commands of one measurement. */
  requests: number;
}

async function run(words: string[]): Promise<void> {
  const status = await Bun.spawn(words, { stdout: "ignore" }).exited;
  if (status !== 0) throw new Error(`${words.join(" ")} has ended with ${status}`);
}

/** Returns the number of missed budgets. */
async function bloom(options: BloomOptions): Promise<number> {
  const { requests, connections, maxmemory } = options;
  const benchmark = requireProgram("redis-benchmark", "redis-tools");
  const cli = requireProgram("redis-cli", "redis-tools");
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory,
  });
  const send = (program: string, line: string) =>
    run([program, ...`-h 127.0.0.1 -p ${server.port} ${line}`.split(" ")]);
  const cells = [];
  for (const { name, setup, fill, command, keyspace, hasBudget } of CELLS) {
    const load = `-c ${connections} -P 16 -n ${requests} -r ${keyspace}`;
    const rounds: number[] = [];
    while (rounds.length < options.rounds) {
      progress.show(`${name}, round ${rounds.length + 1}`);
      await send(cli, "FLUSHALL");
      if (setup !== undefined) await send(cli, setup);
      if (fill !== undefined) await send(benchmark, `${load} ${fill}`);
      const before = server.cpuSeconds();
      await send(benchmark, `${load} ${command}`);
      rounds.push(((server.cpuSeconds() - before) * 1e6) / requests);
    }
    cells.push({ name, hasBudget, micros: median(rounds), rounds });
  }
  await server.stop();
  progress.done();
  const rows = cells.map(({ name, micros }) => [name, micros.toFixed(2)]);
  printTable("Server CPU a command", ["", "µs"], rows);
  const budgets = cells
    .filter(({ hasBudget }) => hasBudget)
    .map(({ name, micros }) => atMost(`${name}: µs`, micros, MICROS_MAX));
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "bloom", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const SIZES = {
  full: { rounds: 5, requests: 320_000 },
  quick: { rounds: 3, requests: 160_000 },
  smoke: { rounds: 1, requests: 160 },
};

export const bloomCommand = benchmarkCommand("bloom")
  .description("server CPU for BF.ADD and BF.EXISTS, with filters of three sizes")
  .action(
    exitAfter((flags: CommonFlags) => bloom({ ...commonOptions(flags), ...SIZES[sizeOf(flags)] })),
  );
