/**
 * `bench sets`: what many replica sets of three real nodes cost the machine and one ZooKeeper server, without clients.
 *
 *     first start ─► rest ─► a move of one slot ─► kill -9 of a writer ─► one more set, which gets its share of the slots
 *
 * The counts of an event are without the requests that the nodes make at rest in the same time. They hardly depend on the
 * machine. The times do: all nodes share its cores.
 */
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { encodeRequest, RawConnection } from "../../test/support/raw-connection.ts";
import { command, info } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
} from "../command.ts";
import {
  checkoutKind,
  median,
  Progress,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  SetupError,
  targetKind,
  Workspace,
  type WorkspaceOptions,
} from "../harness.ts";
import { printTable, saveResults } from "../report.ts";
import {
  COPIES,
  clusterNodeKind,
  hasAllCopies,
  requireZookeeper,
  startZookeeper,
  until,
} from "./groups.ts";
import { writersOf } from "./sets-cluster.ts";
import { type ZookeeperCounts, ZookeeperMeter } from "./zookeeper-meter.ts";

const ROOT = "/dkv";
const POLL_MS = 100;
/** All nodes have read the last change of an event by then. */
const SETTLE_MS = 2000;
const SESSION_MS = 10_000;

interface ManySetsOptions extends WorkspaceOptions {
  sets: number;
  restSeconds: number;
  maxmemory: string;
  /** Another checkout, or the command line of another program, to measure instead of this tree. */
  tree: string | undefined;
  target: string | undefined;
  out: string | undefined;
  isLocal: boolean;
}

interface EventCost extends Omit<ZookeeperCounts, "heartbeats"> {
  ms: number;
}

/** The median of the writers, and that of the replicas. */
type ByRole = [writer: number, replica: number];

interface RestCost {
  cpuMsPerSecond: ByRole;
  peerSockets: ByRole;
  packetsPerSecond: ByRole;
  /** Of one node, with heartbeats. */
  requestsPerSecond: number;
  /** Of all nodes. */
  readsPerSecond: number;
  watches: number;
  slotsReplyBytes: number;
}

interface ManySetsResult {
  rest: RestCost;
  events: Record<"start" | "move" | "failover" | "growth", EventCost>;
  grownSlotsReplyBytes: number;
}

interface PeerTraffic {
  sockets: number;
  packets: number;
}

class ManySets {
  readonly #options: ManySetsOptions;
  readonly #kind: ServerKind;
  readonly #workspace: Workspace;
  readonly #meter: ZookeeperMeter;
  readonly #nodes: ServerProcess[] = [];
  readonly #progress = new Progress();
  /** In a second. */
  #restReadsPerNode = 0;

  constructor(
    options: ManySetsOptions,
    kind: ServerKind,
    workspace: Workspace,
    meter: ZookeeperMeter,
  ) {
    this.#options = options;
    this.#kind = kind;
    this.#workspace = workspace;
    this.#meter = meter;
  }

  async run(): Promise<ManySetsResult> {
    const start = await this.#measure("first start", () => this.#form());
    const rest = await this.#rest();
    this.#restReadsPerNode = rest.readsPerSecond / this.#nodes.length;
    const move = await this.#measure("a move", () => this.#moveOneSlot());
    const writers = await this.#writers();
    const victim = this.#nodes.slice(1).findLast(({ port }) => writers.includes(port))!;
    // The end of the writer's session belongs to the failover.
    const failover = await this.#measure("a failover", () => this.#kill(victim), SESSION_MS);
    await victim.launch();
    await this.#untilComplete(this.#options.sets);
    await Bun.sleep(SETTLE_MS);
    const growth = await this.#measure("one more set", () => this.#grow());
    this.#progress.done();
    const grownSlotsReplyBytes = await this.#slotsReplyBytes();
    return { rest, events: { start, move, failover, growth }, grownSlotsReplyBytes };
  }

  /** Counts for at least `spanMs` from the start of the event, and until the nodes have settled. */
  async #measure(name: string, event: () => Promise<void>, spanMs = 0): Promise<EventCost> {
    this.#progress.show(name, true);
    const before = await this.#meter.counts();
    const startMs = performance.now();
    await event();
    const ms = performance.now() - startMs;
    await Bun.sleep(Math.max(0, spanMs - ms) + SETTLE_MS);
    const running = this.#nodes.filter(({ isRunning }) => isRunning).length;
    const atRest = (running * this.#restReadsPerNode * (performance.now() - startMs)) / 1000;
    const after = await this.#meter.counts();
    const grown = (count: keyof ZookeeperCounts) => after[count] - before[count];
    return {
      ms,
      requests: Math.round(grown("requests") - grown("heartbeats") - atRest),
      transactions: grown("transactions"),
      notifications: grown("notifications"),
      reads: Math.round(grown("reads") - atRest),
    };
  }

  async #form(): Promise<void> {
    for (let set = 0; set < this.#options.sets; set++) await this.#addNodes();
    await this.#untilComplete(this.#options.sets);
  }

  async #rest(): Promise<RestCost> {
    this.#progress.show("rest", true);
    const nodes = this.#nodes;
    const writers = await this.#writers();
    const sample = async () => ({
      traffic: await this.#peerTraffic(),
      counts: await this.#meter.counts(),
      cpu: nodes.map((node) => node.cpuSeconds()),
      ms: performance.now(),
    });
    const before = await sample();
    await Bun.sleep(this.#options.restSeconds * 1000);
    const after = await sample();
    const seconds = (after.ms - before.ms) / 1000;
    const byRole = (figureOf: (at: number) => number): ByRole => {
      const of = (isWriter: boolean) =>
        median(
          nodes.flatMap(({ port }, at) =>
            writers.includes(port) === isWriter ? figureOf(at) : [],
          ),
        );
      return [of(true), of(false)];
    };
    return {
      cpuMsPerSecond: byRole((at) => (1000 * (after.cpu[at]! - before.cpu[at]!)) / seconds),
      peerSockets: byRole((at) => after.traffic[at]!.sockets),
      packetsPerSecond: byRole(
        (at) => (after.traffic[at]!.packets - before.traffic[at]!.packets) / seconds,
      ),
      requestsPerSecond: (after.counts.requests - before.counts.requests) / seconds / nodes.length,
      readsPerSecond: (after.counts.reads - before.counts.reads) / seconds,
      watches: await this.#meter.watches(),
      slotsReplyBytes: await this.#slotsReplyBytes(),
    };
  }

  async #moveOneSlot(): Promise<void> {
    const to = (await this.#writers())[SLOT_COUNT - 1]!;
    await command(this.#port, "CLUSTER", "MOVE", "0", "TO", await command(to, "CLUSTER", "MYID"));
    await poll("the slot has moved", async () => (await this.#writers())[0] === to);
  }

  async #kill(victim: ServerProcess): Promise<void> {
    await victim.kill();
    await poll("another writer serves", async () => {
      const writers = await this.#writers();
      return !writers.includes(victim.port) && !writers.includes(undefined);
    });
  }

  async #grow(): Promise<void> {
    const sets = this.#options.sets + 1;
    const ports = (await this.#addNodes()).map(({ port }) => port);
    const countOwn = async () =>
      (await this.#writers()).filter((port) => ports.includes(port ?? 0)).length;
    for (let own = 0; own < Math.floor(SLOT_COUNT / sets); own = await countOwn())
      await poll("the new set gets more slots", async () => (await countOwn()) > own);
  }

  async #addNodes(): Promise<ServerProcess[]> {
    const { sets, maxmemory } = this.#options;
    const address = `127.0.0.1:${this.#meter.port}${ROOT}`;
    const flags = [
      ...["--cluster-initial-sets", `${sets}`, "--cluster-auto-rebalance", "yes"],
      ...["--cluster-zookeeper-session-timeout", `${SESSION_MS}`],
    ];
    const start = () =>
      this.#workspace.start(clusterNodeKind(address, flags, COPIES, this.#kind), {
        fsync: "everysec",
        maxmemory,
      });
    const added = await Promise.all(Array.from({ length: COPIES }, start));
    this.#nodes.push(...added);
    return added;
  }

  #untilComplete(sets: number): Promise<void> {
    return poll("all slots are served, by complete sets", async () => {
      const writers = new Set(await this.#writers());
      if (writers.has(undefined) || writers.size !== sets) return false;
      for (const port of writers) if (!hasAllCopies(await info(port!, "dkv"))) return false;
      return true;
    });
  }

  /** The port of the node that is asked about the cluster. Its answers cost ZooKeeper nothing. */
  get #port(): number {
    return this.#nodes[0]!.port;
  }

  #writers(): Promise<(number | undefined)[]> {
    return writersOf(this.#port);
  }

  async #slotsReplyBytes(): Promise<number> {
    const connection = await RawConnection.open(this.#port);
    connection.send(encodeRequest(["CLUSTER", "SLOTS"]));
    const reply = await connection.reply();
    connection.close();
    return reply!.length;
  }

  /** Returns each node's connections to other nodes, and the packets with data that it has sent on them. */
  async #peerTraffic(): Promise<PeerTraffic[]> {
    const listing = Bun.spawn(["ss", "-HOtinp", "state", "established"]);
    const lines = (await new Response(listing.stdout).text()).split("\n");
    return this.#nodes.map(({ pid, port }) => {
      const isToPeer = (line: string) =>
        !line.includes(`:${port} `) && !line.includes(`:${this.#meter.port} `);
      const own = lines.filter((line) => line.includes(`pid=${pid},`) && isToPeer(line));
      const packets = own.map((line) => Number(/data_segs_out:(\d+)/.exec(line)?.[1] ?? 0));
      return { sockets: own.length, packets: packets.reduce((sum, count) => sum + count, 0) };
    });
  }
}

/** Like `until`, but leaves the cores to the nodes. */
function poll(what: string, isDone: () => Promise<boolean>): Promise<void> {
  return until(what, async () => {
    if (await isDone()) return true;
    await Bun.sleep(POLL_MS);
    return false;
  });
}

function print({ rest, events, grownSlotsReplyBytes }: ManySetsResult, sets: number): void {
  const both = (figures: ByRole) => figures.map(Math.round).join(" / ");
  printTable(
    `${sets} sets of ${COPIES} nodes at rest`,
    ["", "writer / replica"],
    [
      ["CPU, ms a second", both(rest.cpuMsPerSecond)],
      ["peer sockets", both(rest.peerSockets)],
      ["packets to peers, a second", both(rest.packetsPerSecond)],
      ["requests to ZooKeeper, a second", rest.requestsPerSecond.toFixed(1)],
      ["watches of all nodes", `${rest.watches}`],
      ["CLUSTER SLOTS, bytes", `${rest.slotsReplyBytes}`],
      ["the same with one more set", `${grownSlotsReplyBytes}`],
    ],
  );
  const names = {
    start: "first start",
    move: "a move of one slot",
    failover: "kill -9 of a writer",
    growth: "one more set, with its share",
  } as const;
  const counts = ["requests", "transactions", "notifications", "reads"] as const;
  printTable(
    "ZooKeeper's work, without heartbeats",
    ["event", "s", ...counts],
    Object.entries(events).map(([event, cost]) => [
      names[event as keyof typeof names],
      (cost.ms / 1000).toFixed(1),
      ...counts.map((count) => `${cost[count]}`),
    ]),
  );
}

/** Runs, prints and saves. Returns the number of missed budgets, of which this benchmark has none. */
async function manySets(options: ManySetsOptions): Promise<number> {
  if (options.sets < 2) throw new SetupError("a move needs two sets; give --sets 2 or more");
  requireZookeeper();
  requireProgram("ss", "iproute2");
  const { tree, target } = options;
  const kind = tree === undefined ? targetKind(target) : checkoutKind("dkv", tree);
  const workspace = await Workspace.open(options);
  const zookeeper = await startZookeeper();
  const meter = await ZookeeperMeter.start(zookeeper.servers[0]!);
  const result = await new ManySets(options, kind, workspace, meter).run();
  workspace.close();
  print(result, options.sets);
  const { busyCoresBefore } = workspace;
  const run = { benchmark: "sets", busyCoresBefore, settings: { ...options }, budgets: [] };
  const where = { path: options.out, isLocal: options.isLocal };
  console.log(`\nsaved ${await saveResults({ ...run, measured: kind.version, ...result }, where)}`);
  return 0;
}

const SETS_SIZES = {
  full: { sets: 10, restSeconds: 16 },
  quick: { sets: 4, restSeconds: 8 },
  smoke: { sets: 2, restSeconds: 4 },
};

export const setsCommand = benchmarkCommand("sets", { maxmemory: "128mb" })
  .description(
    "many replica sets: CPU, sockets and ZooKeeper's work at rest, in a failover, in growth",
  )
  .option("--sets <n>", "replica sets of three nodes (default: 10; quick 4; smoke 2)", count)
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .action(
    exitAfter((flags: CommonFlags & { sets?: number; tree?: string }) => {
      const { sets, restSeconds } = { ...SETS_SIZES[sizeOf(flags)], ...flags };
      return manySets({ ...commonOptions(flags), sets, restSeconds, tree: flags.tree });
    }),
  );
