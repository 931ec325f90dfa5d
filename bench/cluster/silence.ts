/**
 * `bench silence`: how long writes stop when a writer falls silent, as when its machine is lost. SIGSTOP leaves its connections open.
 * One of the three ZooKeeper servers may fall silent with it.
 */
import { modeOf, untilServing, Zookeeper } from "../../test/support/zookeeper.ts";
import { command } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeOf,
} from "../command.ts";
import { Progress, Workspace } from "../harness.ts";
import { printTable, saveResults } from "../report.ts";
import { DkvGroup, requireZookeeper, until } from "./groups.ts";

const ENSEMBLES = [
  { tickTime: 500, syncLimit: 4, stopped: ["none", "follower", "leader"] },
  { tickTime: 2000, syncLimit: 5, stopped: ["leader"] },
];
const ROUNDS = { full: 5, quick: 3, smoke: 1 };
const PROBE_MS = 20;
/** Time for all nodes to find a ZooKeeper server again. */
const REST_MS = 1500;

/** Returns the seconds until a SET is answered that was sent after the silence began. */
async function measure(group: DkvGroup, zookeeper: Zookeeper, mode: string): Promise<number> {
  const writer = await group.writer();
  const { port } = group.processes.find((each) => each !== writer)!;
  let modes: unknown[] = [];
  // A leader that was stopped keeps its mode for up to a tick after it continues.
  await until("ZooKeeper has one leader and two followers", async () => {
    modes = await Promise.all(zookeeper.servers.map(modeOf));
    return modes.toSorted().join() === "follower,follower,leader";
  });
  const server = zookeeper.servers[modes.indexOf(mode)];
  const answeredMs: number[] = [];
  const probe = async (): Promise<void> => {
    const reply = await command(port, "SET", "probe", "1").catch(String);
    if (reply === "OK") answeredMs.push(performance.now());
  };
  process.kill(writer.pid, "SIGSTOP");
  server?.pause();
  const startMs = performance.now();
  const timer = setInterval(probe, PROBE_MS);
  try {
    await until("a write is answered", async () => answeredMs.length > 0);
  } finally {
    clearInterval(timer);
    server?.go();
    process.kill(writer.pid, "SIGCONT");
  }
  await Bun.sleep(REST_MS);
  for (const each of zookeeper.servers) await untilServing(each);
  await group.untilComplete();
  return (answeredMs[0]! - startMs) / 1000;
}

async function silence(flags: CommonFlags): Promise<number> {
  requireZookeeper();
  const options = commonOptions(flags);
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const settings = { fsync: "always", maxmemory: options.maxmemory } as const;
  const results: { mode: string; times: string; seconds: number[] }[] = [];
  const ensembles = flags.smoke ? [{ ...ENSEMBLES[0]!, stopped: ["none"] }] : ENSEMBLES;
  for (const { stopped, tickTime, syncLimit } of ensembles) {
    const zookeeper = await Zookeeper.start(3, undefined, { tickTime, syncLimit });
    process.on("exit", () => zookeeper.killNow());
    const group = await DkvGroup.start(workspace, settings, ["--cluster-mode", "plain"], zookeeper);
    for (const mode of stopped) {
      const times = `tickTime=${tickTime} syncLimit=${syncLimit}`;
      const seconds: number[] = [];
      progress.show(`${times}: ${mode}`);
      while (seconds.length < ROUNDS[sizeOf(flags)])
        seconds.push(await measure(group, zookeeper, mode));
      results.push({ mode, times, seconds });
    }
    await Promise.all(group.processes.map((node) => node.kill()));
    await zookeeper.stop();
  }
  workspace.close();
  progress.done();
  printTable(
    "a silent writer",
    ["ZooKeeper server stopped with it", "zoo.cfg", "writes stop for, s"],
    results.map(({ mode, times, seconds }) => [
      mode,
      times,
      seconds.map((each) => each.toFixed(1)).join(", "),
    ]),
  );
  const { busyCoresBefore } = workspace;
  const run = { benchmark: "silence", busyCoresBefore, settings, budgets: [], results };
  console.log(`\nsaved ${await saveResults(run, { path: options.out, isLocal: options.isLocal })}`);
  return 0;
}

export const silenceCommand = benchmarkCommand("silence", { hasTarget: false })
  .description("three nodes and three ZooKeeper servers: the failover after a writer falls silent")
  .action(exitAfter(silence));
