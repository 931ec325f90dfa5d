/**
 * The rate of one large move of slots, between two replica sets of one node each:
 *
 *     load one slot ─► the source comes to rest ─► CLUSTER MOVE ─► count the keys at the destination
 *
 * Each size of values moves twice, in a new cluster each time: over loopback, and through proxies that delay all bytes between
 * the nodes. No client runs meanwhile.
 */
import { randomBytes } from "node:crypto";
import { slotOfName } from "../../src/base/slots/slot.ts";
import { freePort } from "../../test/support/ports.ts";
import { TcpProxy } from "../../test/support/tcp-proxy.ts";
import { command, encodeCommand, info, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import {
  checkoutKind,
  Progress,
  type ServerProcess,
  Violation,
  Workspace,
  type WorkspaceOptions,
} from "../harness.ts";
import { type BudgetCheck, printBudgets, printTable, saveResults, valueName } from "../report.ts";
import {
  clusterAddress,
  clusterNodeKind,
  requireZookeeper,
  startZookeeper,
  until,
} from "./groups.ts";
import { type EndedMove, endedMoves } from "./move-log.ts";

const MIB = 1024 * 1024;
const RATE_SHARE_MIN = 0.8;
/** A request for several slots begins with a move of one, so all keys are in one slot. */
const SLOT = 0;
/** About the bytes of a record beside its value: the header and the key. */
const RECORD_BYTES = 32;
const RANDOM_BYTES = 16 * MIB;
const SETTLE_MS_MAX = 180_000;
const MOVE_MS_MAX = 3_600_000;
const POLL_MS = 200;

interface MoveRateOptions extends WorkspaceOptions {
  /** Bytes of records that move. */
  bytes: number;
  valueSizes: readonly number[];
  /** In each direction. */
  delayMs: number;
  /** cluster-move-rate */
  bytesPerSecond: number;
  /** The checkout whose nodes are measured; undefined: this one. */
  tree: string | undefined;
  maxmemory: string;
  out: string | undefined;
  isLocal: boolean;
}

interface Cell extends Omit<EndedMove, "slots"> {
  valueBytes: number;
  delayMs: number;
  sourceCpuSeconds: number;
  destinationCpuSeconds: number;
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function moveRate(options: MoveRateOptions): Promise<number> {
  requireZookeeper();
  const workspace = await Workspace.open(options);
  const zookeeper = await startZookeeper();
  const progress = new Progress();
  const cells: Cell[] = [];
  const budgets: BudgetCheck[] = [];
  for (const valueBytes of options.valueSizes) {
    for (const delayMs of [0, options.delayMs]) {
      progress.show(`values of ${valueName(valueBytes)}, ${delayMs} ms of delay`, true);
      const address = clusterAddress(zookeeper, `move${cells.length}`);
      cells.push(await measureCell(workspace, address, { valueBytes, delayMs }, options));
    }
    const [near, far] = cells.slice(-2) as [Cell, Cell];
    budgets.push({
      what: `${valueName(valueBytes)}, ${far.delayMs} ms: share of cluster-move-rate, or of the rate without delay if that is less than ${RATE_SHARE_MIN} of it`,
      measured: rateOf(far) / reachableRate(near, options.bytesPerSecond),
      relation: ">=",
      budget: RATE_SHARE_MIN,
      unit: "x",
    });
  }
  await zookeeper.stop();
  workspace.close();
  progress.done();
  printCells(cells);
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const run = { benchmark: "move-rate", busyCoresBefore, settings: { ...options }, budgets, cells };
  console.log(`\nsaved ${await saveResults(run, { path: options.out, isLocal: options.isLocal })}`);
  return missed;
}

function rateOf({ bytes, ms }: Cell): number {
  return (bytes / ms) * 1000;
}

function reachableRate(near: Cell, bytesPerSecond: number): number {
  return rateOf(near) >= RATE_SHARE_MIN * bytesPerSecond ? bytesPerSecond : rateOf(near);
}

function printCells(cells: readonly Cell[]): void {
  const msPerMib = (seconds: number, { bytes }: Cell) =>
    ((seconds * 1000 * MIB) / bytes).toFixed(1);
  printTable(
    "one move of one slot; the delay is in each direction; CPU in ms for each MiB",
    ["values", "delay ms", "MiB", "s", "MiB/s", "frozen ms", "source CPU", "destination CPU"],
    cells.map((cell) => [
      valueName(cell.valueBytes),
      String(cell.delayMs),
      (cell.bytes / MIB).toFixed(0),
      (cell.ms / 1000).toFixed(1),
      (rateOf(cell) / MIB).toFixed(1),
      String(cell.frozenMs),
      msPerMib(cell.sourceCpuSeconds, cell),
      msPerMib(cell.destinationCpuSeconds, cell),
    ]),
  );
}

async function measureCell(
  workspace: Workspace,
  address: string,
  { valueBytes, delayMs }: Pick<Cell, "valueBytes" | "delayMs">,
  options: MoveRateOptions,
): Promise<Cell> {
  const proxies: TcpProxy[] = [];
  const start = async (): Promise<ServerProcess> => {
    const flags = [
      "--cluster-initial-sets",
      "2",
      "--cluster-move-rate",
      `${options.bytesPerSecond}`,
    ];
    const peerPort = freePort();
    if (delayMs > 0) {
      const proxy = await TcpProxy.start(peerPort);
      proxy.delayMs = delayMs;
      proxies.push(proxy);
      flags.push("--cluster-announce-peer-port", `${proxy.port}`);
    }
    const single = options.tree === undefined ? undefined : checkoutKind("dkv", options.tree);
    const kind = clusterNodeKind(address, flags, 1, single, peerPort);
    return await workspace.start(kind, { fsync: "always", maxmemory: options.maxmemory });
  };
  const nodes = [await start(), await start()];
  for (const { port } of nodes) {
    const isServing = async () => (await info(port, "dkv")).has("cluster_moves_away");
    await until("both nodes are writers", isServing);
    await until("all slots are served", async () =>
      (await command(port, "CLUSTER", "INFO")).includes("cluster_state:ok"),
    );
  }
  const ownsFirst = /myself.* 0-/.test(await command(nodes[0]!.port, "CLUSTER", "NODES"));
  const [source, destination] = (ownsFirst ? nodes : nodes.toReversed()) as [
    ServerProcess,
    ServerProcess,
  ];
  const keys = Math.ceil(options.bytes / (valueBytes + RECORD_BYTES));
  await load(source.port, keys, valueBytes);
  await source.settle(SETTLE_MS_MAX);
  const [sourceBefore, destinationBefore] = [source.cpuSeconds(), destination.cpuSeconds()];
  const { bytes, ms, frozenMs } = await move(source, destination);
  const sourceCpuSeconds = source.cpuSeconds() - sourceBefore;
  const destinationCpuSeconds = destination.cpuSeconds() - destinationBefore;
  const arrived = Number(await command(destination.port, "DBSIZE"));
  if (arrived !== keys) throw new Violation(`${arrived} of ${keys} keys are there after the move`);
  for (const node of nodes) await node.kill();
  for (const proxy of proxies) proxy.stop();
  return { valueBytes, delayMs, bytes, ms, frozenMs, sourceCpuSeconds, destinationCpuSeconds };
}

/** Writes random values to keys of the slot. */
async function load(port: number, keys: number, valueBytes: number): Promise<void> {
  let tag = 0;
  while (slotOfName(`${tag}`, "crc32") !== SLOT) tag++;
  const random = randomBytes(RANDOM_BYTES + valueBytes);
  await pipeline(port, keys, (index) => {
    const at = Math.floor(Math.random() * RANDOM_BYTES);
    const key = `{${tag}}:${index}`;
    return encodeCommand(["SET", key, random.subarray(at, at + valueBytes)]);
  });
}

async function move(source: ServerProcess, destination: ServerProcess): Promise<EndedMove> {
  const startMs = Date.now();
  const to = await command(destination.port, "CLUSTER", "MYID");
  await command(source.port, "CLUSTER", "MOVE", `${SLOT}`, "TO", to);
  while (Date.now() - startMs < MOVE_MS_MAX) {
    const [ended] = endedMoves([source], startMs, Date.now());
    if (ended !== undefined) return ended;
    await Bun.sleep(POLL_MS);
  }
  throw new Violation("the move has not ended");
}

const MOVE_RATE_SIZES = { full: "2gb", quick: "256mb", smoke: "4mb" };

interface MoveRateFlags extends CommonFlags {
  size?: string;
  valueSizes: number[];
  delay: number;
  moveRate: string;
  tree?: string;
}

export const moveRateCommand = benchmarkCommand("move-rate", { hasTarget: false })
  .description(
    "two nodes and ZooKeeper: the rate of one large move of slots, with and without delay",
  )
  .option("--size <size>", "bytes that move (default: 2gb; 256mb with --quick)")
  .option("--value-sizes <bytes>", "sizes of the values, e.g. 100,1024", counts, [1024])
  .option("--delay <ms>", "delay between the nodes, in each direction", count, 20)
  .option("--move-rate <size>", "cluster-move-rate of the nodes", "64mb")
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .action(
    exitAfter((flags: MoveRateFlags) =>
      moveRate({
        ...commonOptions(flags),
        bytes: sizeBytes(flags.size ?? MOVE_RATE_SIZES[sizeOf(flags)]),
        valueSizes: flags.valueSizes,
        delayMs: flags.delay,
        bytesPerSecond: sizeBytes(flags.moveRate),
        tree: flags.tree,
      }),
    ),
  );
