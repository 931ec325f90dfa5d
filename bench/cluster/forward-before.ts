/**
 * `bench forward --before`: what direct and forwarded commands have lost since an earlier checkout.
 *
 * Each checkout has an owner and a spare (forwarding.ts). They take turns in short rounds, and a ratio is the median of the rounds'
 * ratios, so drift of the machine cancels out. The latency is that of an application's requests at a fixed rate.
 */
import { inTurn } from "../compare/rounds.ts";
import { median, type Progress, requireProgram, type ServerProcess } from "../harness.ts";
import { PacedGenerator } from "../latency/generator.ts";
import { fillUsers } from "../latency/requests.ts";
import { runRedisBenchmark } from "../load/redis-benchmark.ts";
import { atMost, type BudgetCheck, printTable } from "../report.ts";

const WAYS = ["direct", "forwarded"] as const;
type Way = (typeof WAYS)[number];

const RATIO_MAX = { direct: 1.02, forwarded: 1.1 };
const KEYSPACE = 100_000;
const VALUE_BYTES = 64;
/** Requests of a round, for each command in flight, up to eight. */
const ROUND_REQUESTS = 4000;
/** So many further rounds come first, and do not count. */
const WARM_SHARE = 0.2;
/** A flush that an earlier load has left would count for the next one. */
const SETTLE_MS_MAX = 5000;
/** The rounds of latency are this much longer and fewer. */
const LATENCY_FACTOR = 5;
const PACED = { kind: "mixed", users: 10_000, rate: 3000, connections: 20 } as const;

interface Checkout {
  readonly owner: ServerProcess;
  readonly entry: ServerProcess;
}

interface BeforeRun {
  readonly now: Checkout;
  readonly before: Checkout;
  readonly pipelines: readonly number[];
  readonly connections: number;
  readonly rounds: number;
  /** 1 for rounds of full length. */
  readonly scale: number;
  readonly progress: Progress;
}

interface Change {
  readonly what: string;
  readonly way: Way;
  readonly before: number;
  readonly now: number;
  /** The rounds' ratios, ascending. */
  readonly ratios: readonly number[];
}

/** `measure` returns one figure for each of `names`. */
async function alternate(
  run: BeforeRun,
  way: Way,
  names: readonly string[],
  measure: (checkout: Checkout, through: ServerProcess) => Promise<number[]>,
): Promise<Change[]> {
  const figures = new Map([run.before, run.now].map((each) => [each, [] as number[][]]));
  for (const { owner } of figures.keys()) await owner.settle(SETTLE_MS_MAX * run.scale);
  for (let round = -Math.ceil(run.rounds * WARM_SHARE); round < run.rounds; round++)
    for (const [checkout, own] of inTurn([...figures], round)) {
      run.progress.show(`${way} ${names[0]}`);
      const measured = await measure(checkout, way === "direct" ? checkout.owner : checkout.entry);
      if (round >= 0) own.push(measured);
    }
  return names.map((what, at) => {
    const [before, now] = [...figures.values()].map((own) => own.map((each) => each[at]!));
    const ratios = now!.map((figure, round) => figure / before![round]!).sort((a, b) => a - b);
    return { what, way, before: median(before!), now: median(now!), ratios };
  });
}

function cpuOf(run: BeforeRun, way: Way, test: "set" | "incr" | "get", pipeline: number) {
  const name = `${test.toUpperCase()} P${pipeline}, µs of CPU`;
  return alternate(run, way, [name], async ({ owner }, through) => {
    const seconds = () => owner.cpuSeconds() + (through === owner ? 0 : through.cpuSeconds());
    const start = seconds();
    const { operations } = await runRedisBenchmark({
      executable: requireProgram("redis-benchmark", "redis-tools"),
      port: through.port,
      test,
      pipeline,
      requests: Math.ceil(ROUND_REQUESTS * Math.min(pipeline, 8) * run.scale),
      connections: run.connections,
      valueBytes: VALUE_BYTES,
      keyspace: KEYSPACE,
      threads: 1,
    });
    return [((seconds() - start) * 1e6) / operations];
  });
}

async function latencies(run: BeforeRun): Promise<Change[]> {
  const generator = new PacedGenerator();
  const changes: Change[] = [];
  for (const { owner } of [run.before, run.now]) await fillUsers(owner.port, PACED.users);
  const names = ["p99 of writes, ms", "p99 of reads, ms"];
  for (const way of WAYS) {
    const ofWay = await alternate(run, way, names, async (_, through) => {
      await generator.prepare({ ...PACED, seconds: Math.max(run.scale, 0.2), seed: 1 });
      const { writes, reads } = await generator.run(through.port);
      return [writes[99], reads[99]];
    });
    changes.push(...ofWay);
  }
  generator.close();
  return changes;
}

/** Measures and prints. */
export async function compareBefore(
  run: BeforeRun,
): Promise<{ cells: Change[]; budgets: BudgetCheck[] }> {
  const cells: Change[] = [];
  for (const pipeline of run.pipelines.toSorted((a, b) => b - a))
    for (const test of ["set", "incr", "get"] as const)
      for (const way of WAYS) cells.push(...(await cpuOf(run, way, test, pipeline)));
  cells.push(...(await latencies({ ...run, rounds: Math.ceil(run.rounds / LATENCY_FACTOR) })));
  run.progress.done();
  const quartile = (ratios: readonly number[], which: number) =>
    ratios[Math.round(((ratios.length - 1) * which) / 4)]!.toFixed(2);
  printTable(
    `CPU a command at both nodes together; latency at ${PACED.rate} mixed requests a second`,
    ["", "before", "now", "ratio", "middle half of the rounds"],
    cells.map(({ what, way, before, now, ratios }) => [
      `${way} ${what}`,
      ...[before, now, median(ratios)].map((figure) => figure.toFixed(2)),
      `${quartile(ratios, 1)} to ${quartile(ratios, 3)}`,
    ]),
  );
  const budgets = cells.map(({ what, way, ratios }) =>
    atMost(`${way} ${what}: ratio`, median(ratios), RATIO_MAX[way]),
  );
  return { cells, budgets };
}
