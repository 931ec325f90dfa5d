/**
 * `npm run cluster`: a whole cluster on this machine by one command, to try things out: a ZooKeeper server and
 * two replica sets of three nodes, until Ctrl-C. Data stays, so the next run goes on with it.
 * With `--mode plain` it is one replica set that looks like one Redis, and each node has a Sentinel port.
 *
 * `npm run cluster -- add`, meanwhile: one more replica set. It only writes the configuration of its nodes; the run
 * starts what is configured (cluster-directory.ts), and ends it.
 */

import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { Command, Option } from "commander";
import { SystemClock } from "../src/base/clock.ts";
import { SLOT_COUNT, SLOT_HASHES, type SlotHash } from "../src/base/slots/slot.ts";
import { integerArgument } from "../src/tools/client/connection-options.ts";
import {
  allNodes,
  type ClusterPicture,
  ClusterPoller,
} from "../src/tools/cluster/cluster-poller.ts";
import { headline, statusTable } from "../src/tools/cluster/cluster-report.ts";
import { findingsIn, isGrave } from "../src/tools/cluster/picture-findings.ts";
import { styleFor } from "../src/tools/terminal/text-table.ts";
import { ToolError } from "../src/tools/tool-error.ts";
import { ClusterDirectory, type ClusterShape, type Mode } from "./cluster-directory.ts";
import { DetachedProcess } from "./detached-process.ts";
import { isListening } from "./start/ports.ts";
import { missingForZookeeper, zookeeperCommand } from "./zookeeper-server.ts";

const ROOT = join(import.meta.dirname, "..");
const MAIN = join(ROOT, "src", "main.ts");
const READY_MS_MAX = 120_000;
const SHARE_MS_MAX = 600_000;
/** A cluster that serves gets this long to become whole, too. */
const SETTLE_MS_MAX = 20_000;
const POLL_MS = 200;
const PROGRESS_MS = 2000;
const DIRECTORIES = { sharded: "data/cluster", plain: "data/plain" };
const SHARDED_SETS = 2;
/** As from Redis's 6379 to Sentinel's 26379. */
const SENTINEL_OFFSET = 20_000;
const PORT_MAX = 65_535;

interface Flags {
  readonly mode?: Mode;
  readonly slotHash?: SlotHash;
  readonly dir?: string;
  readonly port: number;
  readonly sentinelPort?: number;
  readonly sets?: number;
  readonly nodes: number;
  readonly spares: number;
  readonly maxmemory: string;
  readonly zookeeper?: string;
}

const program = new Command("npm run cluster --")
  .description(
    "A cluster on this machine: ZooKeeper, and replica sets of dkv nodes. Ctrl-C ends it.",
  )
  .action(runCluster)
  .addOption(
    new Option(
      "--mode <mode>",
      "sharded looks like Redis Cluster; plain is one replica set that looks like one Redis, and like Sentinel. " +
        "Default: as in the last run in --dir, else sharded",
    ).choices(["sharded", "plain"]),
  )
  .addOption(
    new Option(
      "--slot-hash <hash>",
      "the hash that places keys; with crc16, stock cluster clients reach the owner at once. Default: as in the last run in --dir, else crc32",
    ).choices(SLOT_HASHES),
  )
  .option(
    "--dir <dir>",
    `data, logs and configuration (default: ${DIRECTORIES.sharded}; with --mode plain ${DIRECTORIES.plain})`,
  )
  .option(
    "--port <port>",
    "of the first node; the others follow it. HTTP is 1000 above each, peers 10000, ZooKeeper 181 above the first",
    integerArgument(1, 50_000),
    7000,
  )
  .option(
    "--sentinel-port <port>",
    `in plain mode, Sentinel port of the first node; the others follow it; 0 for none (default: ${SENTINEL_OFFSET} above --port)`,
    integerArgument(0, PORT_MAX),
  )
  .option(
    "--sets <count>",
    `replica sets (default: ${SHARDED_SETS}; a plain cluster has 1)`,
    integerArgument(1, 16),
  )
  .option("--nodes <count>", "nodes of each set", integerArgument(1, 7), 3)
  .option(
    "--spares <count>",
    "nodes beyond those; in sharded mode, as many as a set has form one more",
    integerArgument(0, 16),
    0,
  )
  .option("--maxmemory <size>", "of each node", "256mb")
  .option("--zookeeper <servers>", "host:port[,host:port…] that run already, instead of an own one")
  .addHelpText(
    "after",
    "\nIn a terminal, Enter starts again what was killed.\n\nExit status: 0 stopped, 1 wrong arguments, or it cannot start.\n" +
      "\nExamples:\n  npm run cluster\n  npm run cluster -- --mode plain\n  npm run cluster -- --dir /tmp/cluster --port 7100 --sets 3\n" +
      "Then, in another terminal:\n  redis-cli -c -p 7000\n  bin/dkv cluster watch -p 7000\n" +
      "  npm run cluster -- add\n",
  );
program
  .command("add")
  .description(
    "one more replica set for the sharded cluster that runs; it takes its share of the slots",
  )
  .action(addSet);

const style = styleFor(process.stdout, process.env);
const say = (text: string) => process.stdout.write(`${text}\n`);

/** Shown as one would type it. */
function near(path: string): string {
  const short = relative(process.cwd(), path);
  return short.startsWith("..") ? path : short;
}

function fail(text: string): never {
  process.stderr.write(`${text}\n`);
  process.exit(1);
}

function startZookeeper({ path, zookeeperPort: port }: ClusterDirectory): DetachedProcess {
  const missing = missingForZookeeper();
  if (missing !== "") {
    fail(
      `There is no ZooKeeper here: ${missing}.\nOn Debian and Ubuntu:\n  apt-get install default-jre-headless libzookeeper-java\nOr name servers that run elsewhere:\n  npm run cluster -- --zookeeper host:2181`,
    );
  }
  const home = join(path, "zookeeper");
  mkdirSync(join(home, "data"), { recursive: true });
  const configFile = join(home, "zoo.cfg");
  writeFileSync(
    configFile,
    [
      ...["tickTime=500", `dataDir=${join(home, "data")}`, `clientPort=${port}`],
      ...["clientPortAddress=127.0.0.1", "admin.enableServer=false", "maxClientCnxns=0"],
      "",
    ].join("\n"),
  );
  const logFile = join(home, "log");
  const command = zookeeperCommand({ configFile, logFile, isDurable: true });
  return new DetachedProcess("ZooKeeper", command, join(home, "output"));
}

function startNode(directory: ClusterDirectory, port: number): DetachedProcess {
  const command = [process.execPath, ...process.execArgv, MAIN, directory.configFile(port)];
  const node = new DetachedProcess(`node ${port}`, command, directory.logFile(port));
  node.onLine = (line) => tell(port, line);
  return node;
}

/** Says what its log says of roles; the rest stays in the file. */
function tell(port: number, line: string): void {
  if (!line.includes("the primary of its replica set")) return;
  const { epoch } = JSON.parse(line) as { epoch: number };
  say(`${style.strong(`${port}`)} is the primary of its replica set (epoch ${epoch})`);
}

let zookeeper: DetachedProcess | undefined;
const nodes = new Map<number, DetachedProcess>();
let isStopping = false;

async function stopAll(): Promise<void> {
  isStopping = true;
  say("\nstopping: primaries hand over, everything is synced");
  // ZooKeeper last: nodes tell it that they go.
  await Promise.all([...nodes.values()].reverse().map((each) => each.stop()));
  await zookeeper?.stop();
}

/** Whatever is configured and has not been started by this run. */
function startNodes(directory: ClusterDirectory): DetachedProcess[] {
  if (isStopping) return [];
  const ports = directory.ports().filter((port) => !nodes.has(port));
  for (const port of ports) nodes.set(port, startNode(directory, port));
  return ports.map((port) => nodes.get(port)!);
}

function overview(picture: ClusterPicture): string {
  return `${headline(picture, style)}\n\n${statusTable(picture, style)}`;
}

/** Returns a picture that is `wanted`. A node may still be starting then, so it waits a while for one without faults. */
async function picturedWhen(
  poller: ClusterPoller,
  msMax: number,
  wanted: (picture: ClusterPicture) => boolean,
): Promise<ClusterPicture> {
  const deadline = performance.now() + msMax;
  let settledMs: number | undefined;
  for (;;) {
    const dead = [zookeeper, ...nodes.values()].find((each) => each?.isRunning === false);
    if (dead !== undefined) throw new ToolError(`${dead.name} has ended:\n${dead.lastWords}`);
    try {
      const picture = await poller.take();
      if (wanted(picture)) {
        const isWhole = !findingsIn(picture).some(isGrave);
        if (!isWhole && settledMs === undefined)
          say(`it serves; waiting up to ${SETTLE_MS_MAX / 1000} s until it is whole`);
        settledMs ??= Math.min(deadline, performance.now() + SETTLE_MS_MAX);
        if (isWhole || performance.now() >= settledMs) return picture;
      }
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
    }
    if (performance.now() > deadline) throw new ToolError("the cluster does not serve in time");
    await Bun.sleep(POLL_MS);
  }
}

function sayHowToConnect(directory: ClusterDirectory, sentinelPort: number): void {
  const { firstPort } = directory;
  say(`Connect as to one Redis, at any node: redis://127.0.0.1:${firstPort}`);
  if (sentinelPort === 0) return;
  const sentinels = directory.ports().map((port) => `127.0.0.1:${sentinelPort + port - firstPort}`);
  say(`Or by Sentinel, with the name mymaster: ${sentinels.join(" ")}`);
}

/** The running cluster decides, since `dkv cluster mode` may have changed it. */
function isPlain(picture: ClusterPicture): boolean {
  return picture.mode === "plain";
}

function advise({ path, firstPort: port, httpPort }: ClusterDirectory, canGrow: boolean): void {
  const lines = [
    [`redis-cli ${canGrow ? "-c " : ""}-p ${port}`, "a client"],
    [`bin/dkv cli -p ${port}`, "another one, with completion"],
    [`bin/dkv cluster watch -p ${port}`, "a live view"],
    [`curl localhost:${httpPort}/metrics`, "Prometheus; also /cluster, /readyz, /kv/<key>"],
    ...(canGrow ? [[`npm run cluster -s -- add${clusterFlags()}`, "one more replica set"]] : []),
  ];
  const width = Math.max(...lines.map(([command]) => command!.length));
  say("In another terminal:");
  for (const [command, what] of lines) say(`  ${command!.padEnd(width)}   ${what}`);
  say(`Data and logs are in ${near(path)}. Ctrl-C ends all of it; the next run finds every key.`);
}

/** Flags that name the cluster that this run is about, if any are needed. */
function clusterFlags(): string {
  const {
    mode,
    dir = mode === "plain" ? DIRECTORIES.plain : undefined,
    port,
  } = program.opts<Flags>();
  const isDefaultPort = program.getOptionValueSource("port") === "default";
  return (dir === undefined ? "" : ` --dir ${dir}`) + (isDefaultPort ? "" : ` --port ${port}`);
}

function startFlags(): string {
  const named = clusterFlags();
  return named === "" ? "" : ` --${named}`;
}

/** What is killed stays dead until Enter, so that one can watch what becomes of the cluster. */
function watchForEnd(each: DetachedProcess, again: string): void {
  void each.exited().then(() => {
    if (!isStopping) say(`${style.bad(`${each.name} has ended`)} (${each.howItEnded}); ${again}`);
  });
}

function watchZookeeper(): void {
  const again = process.stdin.isTTY ? "Enter starts it again" : "end this run, and begin it again";
  if (zookeeper !== undefined) watchForEnd(zookeeper, again);
}

function watchForEnds(started: readonly DetachedProcess[]): void {
  for (const each of started) {
    const byHand = `to start it again: bin/dkv server ${near(each.command.at(-1)!)}`;
    watchForEnd(each, process.stdin.isTTY ? "Enter starts it again" : byHand);
  }
}

function startAgainOnEnter(directory: ClusterDirectory): void {
  if (!process.stdin.isTTY) return;
  process.stdin.on("data", () => {
    if (zookeeper?.isRunning === false) {
      zookeeper = startZookeeper(directory);
      say("ZooKeeper starts again");
      watchZookeeper();
    }
    for (const [port, each] of nodes) if (!each.isRunning) nodes.delete(port);
    const started = startNodes(directory);
    for (const { name } of started) say(`${name} starts again`);
    watchForEnds(started);
  });
}

/** Nodes that `add` has configured. */
function watchForMore(directory: ClusterDirectory): void {
  setInterval(() => {
    const started = startNodes(directory);
    for (const { name } of started) say(`${name} is new`);
    watchForEnds(started);
  }, PROGRESS_MS);
}

function openDirectory(): ClusterDirectory {
  const { mode = "sharded", dir = DIRECTORIES[mode], port } = program.opts<Flags>();
  return new ClusterDirectory(resolve(dir), port);
}

/** Fills in the defaults of the mode. Ends the process if the flags contradict each other or the directory. */
function shapeOf(flags: Flags, directory: ClusterDirectory): ClusterShape {
  const mode = flags.mode ?? directory.mode() ?? "sharded";
  const sets = flags.sets ?? (mode === "plain" ? 1 : SHARDED_SETS);
  const sentinelPort = flags.sentinelPort ?? (mode === "plain" ? flags.port + SENTINEL_OFFSET : 0);
  if (mode === "plain" && directory.mode() === "sharded")
    fail(`${near(directory.path)} has a sharded cluster: choose another --dir`);
  const slotHash = directory.slotHash() ?? flags.slotHash ?? "crc32";
  if (slotHash !== (flags.slotHash ?? slotHash))
    fail(
      `${near(directory.path)} has a cluster with the slot hash ${slotHash}: choose another --dir`,
    );
  if (mode === "plain" && sets > 1) fail("A plain cluster has one replica set: remove --sets");
  if (mode === "sharded" && sentinelPort !== 0)
    fail("Sentinel names the primary of a plain cluster: add --mode plain");
  if (sentinelPort + flags.nodes + flags.spares - 1 > PORT_MAX)
    fail(
      `There are too few Sentinel ports from ${sentinelPort} on: choose a lower --sentinel-port`,
    );
  const servers = flags.zookeeper ?? `127.0.0.1:${directory.zookeeperPort}`;
  return {
    mode,
    slotHash,
    sets,
    nodes: flags.nodes,
    sentinelPort,
    maxmemory: flags.maxmemory,
    zookeeper: servers,
  };
}

function pollerOn({ firstPort: port }: ClusterDirectory): ClusterPoller {
  return new ClusterPoller([{ host: "127.0.0.1", port }], {
    clock: new SystemClock(),
    password: "",
  });
}

async function refuseIfRunning({ firstPort, zookeeperPort }: ClusterDirectory): Promise<void> {
  for (const port of [firstPort, zookeeperPort]) {
    if (!(await isListening(port))) continue;
    fail(
      `Port ${port} is in use: does this cluster run already? One more replica set: npm run cluster -- add${clusterFlags()}\nAnother cluster: npm run cluster -- --dir <dir> --port <port>`,
    );
  }
}

async function runCluster(): Promise<void> {
  const flags = program.opts<Flags>();
  const directory = openDirectory();
  const shape = shapeOf(flags, directory);
  await refuseIfRunning(directory);
  mkdirSync(directory.path, { recursive: true });
  const count = shape.sets * flags.nodes + flags.spares;
  const ports = new Set(Array.from({ length: count }, (_, at) => flags.port + at));
  for (const port of ports.union(new Set(directory.ports()))) directory.write(port, shape);
  const stop = () => {
    if (!isStopping) void stopAll().then(() => process.exit(0));
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, stop);
  if (flags.zookeeper === undefined) zookeeper = startZookeeper(directory);
  const started = startNodes(directory);
  const last = directory.ports().at(-1);
  say(`ZooKeeper at ${shape.zookeeper}; ${started.length} nodes at ports ${flags.port} to ${last}`);
  const poller = pollerOn(directory);
  try {
    const picture = await picturedWhen(poller, READY_MS_MAX, ({ isOk }) => isOk);
    say(overview(picture));
    if (isPlain(picture)) sayHowToConnect(directory, shape.sentinelPort);
    advise(directory, !isPlain(picture));
    watchZookeeper();
    watchForEnds(started);
    watchForMore(directory);
    startAgainOnEnter(directory);
  } catch (error) {
    // Nodes that end on request are no failure, and whoever has asked for it ends this process behind them.
    if (isStopping) return;
    if (!(error instanceof ToolError)) throw error;
    process.stderr.write(`${error.message}\n`);
    await stopAll();
    process.exit(1);
  } finally {
    poller.close();
  }
}

/** Slots of the set that has one of these nodes. */
function slotsOfSet({ sets }: ClusterPicture, ports: ReadonlySet<number>): number {
  const own = sets.find(({ nodes: each }) => each.some(({ port }) => ports.has(port)));
  return (own?.slots ?? []).reduce((sum, { start, end }) => sum + end - start + 1, 0);
}

/** New nodes take the places of those that are gone before they form a set. */
async function refuseUnlessWhole(poller: ClusterPoller): Promise<void> {
  try {
    const picture = await poller.take();
    if (isPlain(picture))
      fail(
        `A plain cluster has one replica set. Make it sharded first: bin/dkv cluster mode sharded -p ${program.opts<Flags>().port}`,
      );
    const gone = allNodes(picture).filter(({ isReachable }) => !isReachable);
    if (gone.length === 0) return;
    const ports = gone.map(({ port }) => port).join(", ");
    fail(
      `No answer from ${ports}: new nodes would take the place of those that are gone.\nStart them first: Enter, where the cluster runs.`,
    );
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    fail(`${error.message}\nStart the cluster first: npm run cluster${startFlags()}`);
  }
}

async function addSet(): Promise<void> {
  const directory = openDirectory();
  const poller = pollerOn(directory);
  await refuseUnlessWhole(poller);
  if (!existsSync(directory.configFile(directory.firstPort)))
    fail(
      `The cluster at port ${directory.firstPort} has its data elsewhere: no configuration in ${near(directory.path)}`,
    );
  if (
    existsSync(join(directory.path, "zookeeper")) &&
    !(await isListening(directory.zookeeperPort))
  )
    fail("ZooKeeper does not run, and without it no set is formed: Enter, where the cluster runs.");
  const ports = directory.add(directory.setSize());
  say(
    ports.length === 1
      ? `1 more node: port ${ports[0]}`
      : `${ports.length} more nodes: ports ${ports[0]} to ${ports.at(-1)}`,
  );
  try {
    say(overview(await picturedWithShare(poller, new Set(ports))));
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    fail(`${error.message}\nWhat the nodes say is in ${near(directory.path)}/*.log`);
  } finally {
    poller.close();
  }
}

/** Says now and then how many slots the set has that these nodes form. */
function picturedWithShare(
  poller: ClusterPoller,
  ports: ReadonlySet<number>,
): Promise<ClusterPicture> {
  let saidMs = performance.now();
  return picturedWhen(poller, SHARE_MS_MAX, (picture) => {
    const slots = slotsOfSet(picture, ports);
    const share = Math.floor(
      SLOT_COUNT / picture.sets.filter((set) => set.slots.length > 0).length,
    );
    if (slots > 0 && slots >= share) return picture.isOk;
    if (performance.now() - saidMs > PROGRESS_MS) {
      saidMs = performance.now();
      say(slots === 0 ? "they form a set" : `${slots} of ${share} slots are theirs`);
    }
    return false;
  });
}

await program.parseAsync();
