/**
 * `bench console`: the CPU time that open overview pages cost the node that serves them, and each other node.
 *
 * A page is played by its calls. Spans with pages and without alternate, on a cluster without clients. The span without comes
 * last, so that what is left of the nodes' start counts against the pages. An idle node is the worst case: each call finds its caches cold.
 */
import type { Overview, UnchangedOverview } from "../src/console/api/overview-answer.ts";
import { POLL_MS } from "../src/console/api/overview-survey.ts";
import { ConsoleCalls } from "../test/console/calls.ts";
import { freePort } from "../test/support/ports.ts";
import {
  COPIES,
  clusterAddress,
  clusterNodeKind,
  requireZookeeper,
  startZookeeper,
  until,
} from "./cluster/groups.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeOf,
} from "./command.ts";
import {
  median,
  Progress,
  type ServerKind,
  type ServerProcess,
  SetupError,
  targetKind,
  Workspace,
  type WorkspaceOptions,
} from "./harness.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const WARM_UP_SECONDS_MAX = 16;
const PERCENT_MAX = 1;

interface ConsoleBenchOptions extends WorkspaceOptions {
  /** The size of each cluster, in sets of three nodes; 1 is a server by itself. */
  nodes: number[];
  pages: number[];
  rounds: number;
  seconds: number;
  maxmemory: string;
  out: string | undefined;
  isLocal: boolean;
}

/** Percent of one core, at the serving node and at the median of the others. */
interface Cost {
  readonly serving: number;
  readonly other: number;
}

/** Calls as a page does: again one interval after each answer. */
async function poll(calls: ConsoleCalls, startMs: number, endMs: number): Promise<void> {
  let stamp = "";
  for (let waitMs = startMs; performance.now() + waitMs < endMs; waitMs = POLL_MS) {
    await Bun.sleep(waitMs);
    ({ stamp } = await calls.call<UnchangedOverview>("overview", { stamp }));
  }
}

async function costOf(
  nodes: readonly ServerProcess[],
  seconds: number,
  pages: (endMs: number) => Promise<void>[],
): Promise<Cost> {
  const before = nodes.map((node) => node.cpuSeconds());
  const startMs = performance.now();
  await Promise.all([Bun.sleep(1000 * seconds), ...pages(startMs + 1000 * seconds)]);
  const spanSeconds = (performance.now() - startMs) / 1000;
  const [serving, ...others] = nodes.map(
    (node, at) => (100 * (node.cpuSeconds() - before[at]!)) / spanSeconds,
  );
  return { serving: serving!, other: others.length === 0 ? 0 : median(others) };
}

async function startNodes(
  workspace: Workspace,
  options: ConsoleBenchOptions,
  kinds: readonly ServerKind[],
  httpPort: number,
) {
  const nodes: ServerProcess[] = [];
  for (const [at, kind] of kinds.entries()) {
    const http = at === 0 ? ["--http-port", `${httpPort}`] : [];
    const own: ServerKind = { ...kind, commandLine: (it) => [...kind.commandLine(it), ...http] };
    nodes.push(await workspace.start(own, { fsync: "everysec", maxmemory: options.maxmemory }));
  }
  return nodes;
}

async function measure(
  workspace: Workspace,
  options: ConsoleBenchOptions,
  kinds: readonly ServerKind[],
) {
  const httpPort = freePort();
  const nodes = await startNodes(workspace, options, kinds, httpPort);
  const calls = new ConsoleCalls(httpPort);
  const progress = new Progress();
  let everyMs = 0;
  await until("every node answers the overview", async () => {
    if (everyMs > 0) await Bun.sleep(POLL_MS);
    const overview = await calls.call<Overview>("overview");
    everyMs = overview.figuresEveryMs;
    const answering = overview.nodes.filter(({ figures, role }) => figures && role !== "spare");
    return answering.length === nodes.length;
  });
  const costWith = (count: number, seconds = options.seconds) =>
    costOf(nodes, seconds, (endMs) =>
      Array.from({ length: count }, (_, at) => poll(calls, (at * POLL_MS) / count, endMs)),
    );
  // The nodes' start, and the first compilation of the console's code, are not measured.
  await costWith(1, Math.min(WARM_UP_SECONDS_MAX, 2 * options.seconds));
  const rounds: Cost[][] = [];
  for (let round = 1; round <= options.rounds; round++) {
    progress.show(`${nodes.length} nodes, round ${round}`);
    rounds.push([]);
    for (const count of [...options.pages, 0]) rounds.at(-1)!.push(await costWith(count));
  }
  progress.done();
  await Promise.all(nodes.map((node) => node.stop()));
  const added = (at: number, of: keyof Cost) =>
    median(rounds.map((it) => it[at]![of] - it.at(-1)![of]));
  return options.pages.map((pages, at) => ({
    nodes: nodes.length,
    pages,
    everyMs,
    atRest: median(rounds.map((it) => it.at(-1)!.serving)),
    serving: added(at, "serving"),
    other: added(at, "other"),
  }));
}

async function measureNodes(workspace: Workspace, options: ConsoleBenchOptions, count: number) {
  if (count === 1) return await measure(workspace, options, [targetKind(undefined)]);
  const sets = count / COPIES;
  requireZookeeper();
  const zookeeper = await startZookeeper();
  const address = clusterAddress(zookeeper);
  const kind = () => clusterNodeKind(address, ["--cluster-initial-sets", `${sets}`]);
  const cells = await measure(workspace, options, Array.from({ length: count }, kind));
  await zookeeper.stop();
  return cells;
}

/** Returns the number of missed budgets. */
async function consoleCost(options: ConsoleBenchOptions): Promise<number> {
  if (options.nodes.some((count) => count !== 1 && count % COPIES !== 0))
    throw new SetupError(`give --nodes as 1 or as multiples of ${COPIES}`);
  const workspace = await Workspace.open(options);
  const cells = [];
  for (const count of options.nodes) cells.push(...(await measureNodes(workspace, options, count)));
  printTable(
    "Percent of one core",
    ["nodes", "pages", "figures every", "at rest", "more at the serving node", "more at another"],
    cells.map(({ nodes, pages, everyMs, atRest, serving, other }) => [
      ...[`${nodes}`, `${pages}`, `${everyMs / 1000} s`],
      ...[atRest.toFixed(2), serving.toFixed(2), nodes === 1 ? "" : other.toFixed(2)],
    ]),
  );
  const budgets = cells.map(({ nodes, pages, serving, other }) =>
    atMost(
      `nodes ${nodes}, pages ${pages}: percent of a core`,
      Math.max(serving, other),
      PERCENT_MAX,
    ),
  );
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "console", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const CONSOLE_SIZES = {
  full: { nodes: [1, 6, 60], pages: [1, 5], rounds: 3, seconds: 32 },
  quick: { nodes: [1, 6], pages: [1], rounds: 3, seconds: 8 },
  smoke: { nodes: [1], pages: [1], rounds: 1, seconds: 2 },
};

export const consoleCommand = benchmarkCommand("console", { maxmemory: "128mb", hasTarget: false })
  .description("CPU that open pages of the console cost a server by itself, and nodes of clusters")
  .option("--nodes <counts>", "1 for a server by itself, or multiples of 3, e.g. 1,6,60", counts)
  .option("--pages <counts>", "pages that are open at once, e.g. 1,5", counts)
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement; for 60 nodes a multiple of 16", count)
  .action(
    exitAfter((flags: CommonFlags) => {
      const { nodes, pages, rounds, seconds } = { ...CONSOLE_SIZES[sizeOf(flags)], ...flags };
      return consoleCost({ ...commonOptions(flags), nodes, pages, rounds, seconds });
    }),
  );
