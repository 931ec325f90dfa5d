/**
 * Whether dkv keeps up with a Redis that redis-benchmark writes to at full speed: by REPLICAOF, and by `dkv import --follow`.
 * On few cores the processes take time from each other, so the CPU for a command says more than the time to catch up.
 */
import { join } from "node:path";
import { command, info } from "./client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "./command.ts";
import {
  type ContenderOptions,
  peerKind,
  requireProgram,
  type ServerProcess,
  SetupError,
  targetKind,
  Workspace,
} from "./harness.ts";
import { runRedisBenchmark } from "./load/redis-benchmark.ts";
import { cpuSeconds } from "./process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const FOLLOW_WAYS = ["replicaof", "tool"] as const;
const CATCH_UP_SECONDS_MAX = 1;
const GIVE_UP_MS = 300_000;
const WARM_UP_SHARE = 0.2;

interface FollowOptions extends Omit<ContenderOptions, "rounds" | "seconds"> {
  only: readonly string[];
  requests: number;
}

/** Resolves when dkv has committed all that the source has now. */
async function catchUp(source: ServerProcess, dkv: ServerProcess): Promise<void> {
  const goal = Number((await info(source.port, "replication")).get("master_repl_offset"));
  const deadline = performance.now() + GIVE_UP_MS;
  for (;;) {
    const replica = (await info(source.port, "replication")).get("slave0") ?? "";
    if (Number(/state=online,offset=(\d+)/.exec(replica)?.[1] ?? -1) >= goal) return;
    if (performance.now() > deadline) throw new SetupError(`${dkv.name} does not catch up`);
    // Asks for an acknowledgement, which otherwise comes once a second.
    await command(source.port, "WAIT", "2", "20");
  }
}

async function measure(workspace: Workspace, way: string, options: FollowOptions) {
  const { requests, connections, maxmemory } = options;
  const peer = peerKind(options.peer);
  if (peer === undefined) throw new SetupError("this benchmark needs a peer as the source");
  const source = await workspace.start(peer, { fsync: "everysec", maxmemory });
  const dkv = await workspace.start(targetKind(options.target), { fsync: "everysec", maxmemory });
  await command(source.port, "CONFIG", "SET", "appendonly", "no", "repl-diskless-sync-delay", "0");
  const words = ["import", `redis://127.0.0.1:${source.port}`, "-p", `${dkv.port}`, "--follow"];
  const program = [process.execPath, join(import.meta.dir, "../src/main.ts")];
  const spool = ["--spool-dir", workspace.root];
  const tool =
    way === "tool" ? Bun.spawn([...program, ...words, ...spool], { stderr: "ignore" }) : undefined;
  const load = (count: number) =>
    runRedisBenchmark({
      executable: requireProgram("redis-benchmark", "redis-tools"),
      port: source.port,
      test: "set",
      pipeline: 16,
      valueBytes: 100,
      keyspace: 1_000_000,
      connections,
      requests: count,
      threads: 1,
    });
  const cpu = () => [source.cpuSeconds(), dkv.cpuSeconds(), tool ? cpuSeconds(tool.pid) : 0];
  try {
    if (tool === undefined) await command(dkv.port, "REPLICAOF", "127.0.0.1", `${source.port}`);
    await catchUp(source, dkv);
    await load(requests * WARM_UP_SHARE);
    await catchUp(source, dkv);
    const before = cpu();
    const { operations, seconds } = await load(requests);
    const endMs = performance.now();
    await catchUp(source, dkv);
    const catchUpSeconds = (performance.now() - endMs) / 1000;
    const [sourceMicros, dkvMicros, toolMicros] = cpu().map(
      (after, at) => ((after - before[at]!) * 1e6) / operations,
    ) as [number, number, number];
    const copies = Number((await info(source.port, "stats")).get("sync_full"));
    const rate = operations / seconds;
    return { way, rate, catchUpSeconds, copies, sourceMicros, dkvMicros, toolMicros };
  } finally {
    tool?.kill("SIGKILL");
    await Promise.all([tool?.exited, source.kill(), dkv.kill()]);
  }
}

/** Returns the number of missed budgets. */
async function follow(options: FollowOptions): Promise<number> {
  const workspace = await Workspace.open(options);
  const results: Awaited<ReturnType<typeof measure>>[] = [];
  for (const way of options.only) results.push(await measure(workspace, way, options));
  printTable(
    `Following ${options.requests} SETs of 100 bytes at pipeline 16; CPU in µs a command`,
    ["way", "source's SET/s", "catch-up s", "full copies", "source CPU", "dkv CPU", "tool CPU"],
    results.map((each) => [
      each.way,
      each.rate.toFixed(0),
      each.catchUpSeconds.toFixed(2),
      `${each.copies}`,
      ...[each.sourceMicros, each.dkvMicros, each.toolMicros].map((micros) => micros.toFixed(2)),
    ]),
  );
  const budgets = results.flatMap(({ way, catchUpSeconds, copies }) => [
    atMost(`${way}: seconds to catch up`, catchUpSeconds, CATCH_UP_SECONDS_MAX),
    atMost(`${way}: full copies`, copies, 1),
  ]);
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "follow", busyCoresBefore, settings: { ...options }, budgets, results },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const FOLLOW_REQUESTS = { full: 10_000_000, quick: 1_000_000, smoke: 10_000 };

interface FollowFlags extends CommonFlags {
  only: string[];
  requests?: number;
}

export const followCommand = benchmarkCommand("follow")
  .description("whether REPLICAOF and dkv import --follow keep up with redis-benchmark's SET")
  .option("--only <ways>", `of ${FOLLOW_WAYS.join(",")}`, words(FOLLOW_WAYS), [...FOLLOW_WAYS])
  .option("--requests <n>", "number of SETs", count)
  .action(
    exitAfter((flags: FollowFlags) => {
      const requests = flags.requests ?? FOLLOW_REQUESTS[sizeOf(flags)];
      return follow({ ...commonOptions(flags), only: flags.only, requests });
    }),
  );
