/** Time, CPU and memory of `dkv import --scan` and `dkv verify`, for many short strings and for one large hash. */
import { join } from "node:path";
import { command } from "./client.ts";
import { benchmarkCommand, type CommonFlags, commonOptions, count, exitAfter } from "./command.ts";
import {
  type ContenderOptions,
  peerKind,
  SetupError,
  targetKind,
  Violation,
  Workspace,
} from "./harness.ts";
import { mebibytes, printTable, saveResults } from "./report.ts";

const FILL_STEP = 50_000;
/** Lua that stores `text` as item `n`. */
const FILLS = {
  strings: "redis.call('SET', 'key:' .. n, text)",
  "one hash": "redis.call('HSET', 'hash', 'field:' .. n, text)",
};

interface ScanBenchOptions extends Omit<ContenderOptions, "rounds" | "seconds"> {
  items: number;
}

async function runTool(words: readonly string[]) {
  const startMs = performance.now();
  const program = [process.execPath, join(import.meta.dir, "../src/main.ts")];
  const tool = Bun.spawn([...program, ...words], { stdout: "pipe", stderr: "ignore" });
  const [output, status] = await Promise.all([tool.stdout.text(), tool.exited]);
  if (status !== 0) throw new Violation(`dkv ${words[0]} has ended with ${status}: ${output}`);
  const { cpuTime, maxRSS } = tool.resourceUsage()!;
  const seconds = (performance.now() - startMs) / 1000;
  return { tool: words[0]!, seconds, cpuSeconds: Number(cpuTime.total) / 1e6, maxRSS };
}

async function scan(options: ScanBenchOptions): Promise<number> {
  const { items, maxmemory } = options;
  const peer = peerKind(options.peer);
  if (peer === undefined) throw new SetupError("this benchmark needs a peer as the source");
  const workspace = await Workspace.open(options);
  const results = [];
  for (const [data, call] of Object.entries(FILLS)) {
    const source = await workspace.start(peer, { fsync: "everysec", maxmemory });
    const dkv = await workspace.start(targetKind(options.target), { fsync: "everysec", maxmemory });
    await command(source.port, "CONFIG", "SET", "appendonly", "no", "maxmemory", "0");
    const script = `for n = ARGV[1], ARGV[2] do local text = string.format('%099d.', n) ${call} end return 0`;
    for (let first = 1; first <= items; first += FILL_STEP) {
      const last = Math.min(items, first + FILL_STEP - 1);
      await command(source.port, "EVAL", script, "0", `${first}`, `${last}`);
    }
    const [from, to] = [source, dkv].map(({ port }) => `redis://127.0.0.1:${port}`);
    results.push({ data, ...(await runTool(["import", from!, "-u", to!, "--scan"])) });
    results.push({ data, ...(await runTool(["verify", from!, to!])) });
    await Promise.all([source.kill(), dkv.kill()]);
  }
  printTable(
    `${items} keys or fields of 100 bytes`,
    ["data", "tool", "seconds", "items/s", "tool's CPU s", "tool's peak"],
    results.map(({ data, tool, seconds, cpuSeconds, maxRSS }) => [
      ...[data, tool, seconds.toFixed(1), (items / seconds).toFixed(0)],
      ...[cpuSeconds.toFixed(1), mebibytes(maxRSS)],
    ]),
  );
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "scan", busyCoresBefore, settings: { ...options }, budgets: [], results },
    { path: options.out, isLocal: options.isLocal },
  );
  return 0;
}

export const scanCommand = benchmarkCommand("scan")
  .description("time, CPU and memory of dkv import --scan and dkv verify")
  .option("--items <n>", "number of keys, and of fields of one hash", count, 1_000_000)
  .action(
    exitAfter((flags: CommonFlags & { items: number }) =>
      scan({ ...commonOptions(flags), items: flags.items }),
    ),
  );
