/** The time from a call of start() in a fresh Node process until its promise resolves, and the CPU of all processes until then. */
import { join } from "node:path";
import { benchmarkCommand, type CommonFlags, commonOptions, count, exitAfter } from "./command.ts";
import { median, SetupError, Workspace, type WorkspaceOptions } from "./harness.ts";
import { cpuSeconds } from "./process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const READY_MS_MAX = 1000;
/** Prints the milliseconds, those of the import included, and ends with its input. */
const program = (nodes: number) => `
  const sinceMs = performance.now();
  const dkv = await (await import("dkv")).start({ nodes: ${nodes} });
  console.log(performance.now() - sinceMs);
  process.stdin.resume().on("end", dkv.stop);`;

interface StartBenchOptions extends WorkspaceOptions {
  rounds: number;
  /** A folder with the package installed; undefined for this checkout. */
  tree: string | undefined;
  out: string | undefined;
  isLocal: boolean;
}

async function measure(nodes: number, folder: string) {
  const child = Bun.spawn(["node", "--input-type=module", "--eval", program(nodes)], {
    cwd: folder,
    stdio: ["pipe", "pipe", "inherit"],
  });
  const { value } = await child.stdout.getReader().read();
  const cpuMs = cpuSeconds(child.pid) * 1000;
  await child.stdin.end();
  await child.exited;
  if (value === undefined) throw new SetupError(`start() has failed in ${folder}: see above`);
  return { wallMs: Number(Buffer.from(value).toString()), cpuMs };
}

/** Returns the number of missed budgets. */
async function startTimes(options: StartBenchOptions): Promise<number> {
  const { busyCoresBefore } = await Workspace.open(options);
  const cells = [];
  for (const [name, nodes] of Object.entries({ "one server": 1, "a set of three": 3 })) {
    const rounds = [];
    for (let round = 0; round < options.rounds; round++)
      rounds.push(await measure(nodes, options.tree ?? join(import.meta.dir, "..")));
    const wallMs = median(rounds.map((round) => round.wallMs));
    const cpuMs = median(rounds.map((round) => round.cpuMs));
    cells.push({ name, wallMs, firstMs: rounds[0]!.wallMs, cpuMs, rounds });
  }
  printTable(
    "start() until ready",
    ["", "ms", "ms of the first round", "ms of CPU"],
    cells.map(({ name, wallMs, firstMs, cpuMs }) => [
      name,
      ...[wallMs, firstMs, cpuMs].map((ms) => ms.toFixed(0)),
    ]),
  );
  const what = "one server is ready";
  const budgets = [{ ...atMost(what, cells[0]!.wallMs, READY_MS_MAX), unit: "ms" }];
  await saveResults(
    { benchmark: "start", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

export const startCommand = benchmarkCommand("start", { hasTarget: false })
  .description("start() of the package: time and CPU until a server, or a set of three, is ready")
  .option("--rounds <n>", "starts of each; medians are reported (default: 11; smoke 1)", count)
  .option("--tree <path>", "measure the package that is installed in this folder instead")
  .action(
    exitAfter((flags: CommonFlags & { rounds?: number; tree?: string }) => {
      const { rounds = flags.smoke ? 1 : 11, tree } = flags;
      return startTimes({ ...commonOptions(flags), rounds, tree });
    }),
  );
