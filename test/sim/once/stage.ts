/**
 * A simulated cluster without random faults, which a script disturbs at exact moments. The script is ordinary synchronous code:
 * until() runs events, and returns right after the one that made its condition true.
 *
 * The seed chooses disks, latencies and the store's shape. Links lose nothing, and notice a silent peer late.
 */
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { ClientLink, type Command, type Reply } from "../cluster/client-link.ts";
import { ClusterChecks } from "../cluster/cluster-checks.ts";
import { ClusterNodes } from "../cluster/cluster-nodes.ts";
import type { ClusterServer } from "../cluster/cluster-server.ts";
import { type ClusterSwarm, chooseClusterSwarm, FORWARD_MS } from "../cluster/cluster-swarm.ts";
import type { Pipeline } from "../cluster/own-keys.ts";
import { FAST_LINK } from "../link.ts";
import { NETWORK_DEFAULTS, type Network } from "../network.ts";
import type { Life } from "../process.ts";
import { SimRandom } from "../random.ts";
import { Simulation } from "../simulation.ts";
import { DoubtAudit } from "./doubt-audit.ts";

const SECOND = 1_000_000;
const WAIT_MICROS = 100 * SECOND;
const CLIENT_TIMEOUT_MS = 90_000;
/** Nodes have read all documents by then, and have links to each other. */
const SETTLE_MS = 400;

export interface StageOptions {
  readonly seed: number;
  readonly mode: ClusterMode;
  adjust?(swarm: ClusterSwarm): ClusterSwarm;
  readonly show?: ((line: string) => void) | undefined;
}

/** Commands that have been sent. */
export interface Exchange {
  replies: Reply[] | undefined;
}

function calmSwarm(random: SimRandom, mode: ClusterMode): ClusterSwarm {
  const swarm = chooseClusterSwarm(random);
  // Frames that overtake each other would be sent again and again.
  const link = { ...FAST_LINK, minMicros: random.magnitude(20, 1000), tailMicros: 0 };
  return {
    ...swarm,
    mode,
    endsInDoubt: false,
    syncPolicy: "always",
    hasRandomTies: false,
    initialSets: 1,
    replicationFactor: 3,
    writeQuorum: 2,
    spares: 1,
    rebalances: false,
    clockRateError: 0,
    wallOffsetMs: 0,
    forwardMs: FORWARD_MS,
    retainBytesMax: Number.MAX_SAFE_INTEGER,
    // No member is dropped while it is away.
    replication: { ...DEFAULT_REPLICATION_OPTIONS, lossMs: 600_000 },
    network: { ...NETWORK_DEFAULTS, link, breakMicros: 20 * SECOND, keepaliveMicros: 20 * SECOND },
    disk: { ...swarm.disk, syncMicros: random.magnitude(50, 2000), readMicros: 100 },
    store: { ...swarm.store, segmentBytes: 64 * 1024, segmentCount: 16 },
  };
}

export class Stage {
  readonly random: SimRandom;
  readonly swarm: ClusterSwarm;
  readonly world: Simulation;
  readonly network: Network;
  readonly nodes: ClusterNodes;
  readonly doubts: DoubtAudit;
  readonly #client: Life;
  readonly #spareName: string;
  /** The functions that end the network's faults, each with the node whose messages it lets pass again. */
  readonly #heals = new Map<() => void, string>();

  /** Returns when all sets serve. */
  constructor({ seed, mode, adjust = (swarm) => swarm, show }: StageOptions) {
    this.random = new SimRandom(seed);
    const swarm = adjust(calmSwarm(this.random.fork("swarm"), mode));
    const world = new Simulation(this.random.fork("world"), swarm, show);
    this.swarm = swarm;
    this.world = world;
    this.network = world.network;
    const client = world.addProcess("client-1", { boot: () => undefined });
    client.boot();
    this.#client = client.life!;
    const checks = new ClusterChecks(false);
    this.nodes = new ClusterNodes({
      world,
      swarm,
      ensemble: new MemoryEnsemble(this.#client.clock),
      observer: checks,
      archiverFor: () => undefined,
      onFailure: (error) => world.scheduler.after(0, "failure", () => raise(error)),
    });
    this.doubts = new DoubtAudit(this.nodes, swarm, true);
    this.heal();
    this.#spareName = this.nodes.up.find(({ setId }) => setId === undefined)!.name;
  }

  until(isDone: () => boolean, what: string): void {
    if (this.world.scheduler.runUntilDone(isDone, WAIT_MICROS)) return;
    throw new Error(`not within ${WAIT_MICROS / SECOND} s: ${what}\n${this.nodes.describe()}`);
  }

  pass(ms: number): void {
    const { scheduler } = this.world;
    let isOver = false;
    scheduler.after(ms * 1000, "the script continues", () => (isOver = true));
    this.until(() => isOver, "time passes");
  }

  healCuts(): void {
    for (const heal of this.#heals.keys()) heal();
  }

  /** Ends all cuts, starts the nodes that are down, and returns when all have all that is committed. */
  heal(): void {
    const { nodes, swarm } = this;
    this.healCuts();
    for (const process of nodes.processes) if (!process.isUp) process.boot();
    const isServed = () => nodes.up.filter(isServing).length === swarm.initialSets;
    const areUp = () => nodes.up.length === nodes.processes.length;
    this.until(() => areUp() && isServed() && nodes.haveCaughtUp, "the cluster is whole");
    this.pass(SETTLE_MS);
  }

  /** Returns the node that serves the slot of `key`, as soon as there is one other than `former`. */
  writerOf(key: string, former?: ClusterServer): ClusterServer {
    const slot = slotOfName(key, this.swarm.slotHash);
    const find = () =>
      this.nodes.up.find((each) => each !== former && isServing(each) && each.isOpen(slot));
    this.until(() => find() !== undefined, `${key} has a writer`);
    return find()!;
  }

  replicasOf(writer: ClusterServer): ClusterServer[] {
    return this.nodes.up.filter((each) => each !== writer && each.setId === writer.setId);
  }

  /** The node that has begun without a set. It is a learner once a member has been away for long. */
  get spare(): ClusterServer {
    return this.nodes.servers.get(this.#spareName)!;
  }

  connect({ name }: ClusterServer, count = 1, isAudited = true): ClientLink[] {
    const kind = {
      isReadonly: false,
      isNamed: true,
      hasMap: false,
      neverTold: undefined,
      takesErrors: true,
      doubts: isAudited ? this.doubts : undefined,
    };
    const open = () => new ClientLink(this.#client, name, kind, CLIENT_TIMEOUT_MS);
    const links = Array.from({ length: count }, open);
    let openCount = 0;
    for (const link of links) void link.open().then(() => openCount++);
    this.until(() => openCount === count, `${name} accepts clients`);
    return links;
  }

  send(link: ClientLink, commands: readonly Command[]): Exchange {
    const exchange: Exchange = { replies: undefined };
    void link.ask(commands).then((replies) => Object.assign(exchange, { replies }));
    return exchange;
  }

  repliesOf(exchange: Exchange): Reply[] {
    this.until(() => exchange.replies !== undefined, "a client is answered");
    return exchange.replies!;
  }

  /** Returns the replies, of which each has to be done. */
  ask(link: ClientLink, commands: readonly Command[]): Reply[] {
    return allDone(this.repliesOf(this.send(link, commands)));
  }

  play(link: ClientLink, { commands, check }: Pipeline): void {
    check(this.ask(link, commands));
  }

  /** From now on no frame of `writer` reaches a replica, until the returned function is called. */
  loseFrames({ name }: ClusterServer): () => void {
    return this.#untilHealed(name, this.network.loseLong([name], this.nodes.names, 0));
  }

  /** From now on nothing of `from` reaches `to`, until the returned function is called. */
  cut(from: readonly ClusterServer[], to: readonly ClusterServer[]): () => void {
    const names = to.map(({ name }) => name);
    const heals = from.map(({ name }) => this.#untilHealed(name, this.network.cut([name], names)));
    return () => {
      for (const heal of heals) heal();
    };
  }

  /** Cuts the ways between a node and all others. */
  isolate(server: ClusterServer): void {
    this.cut([server], this.nodes.up);
    for (const { name } of this.nodes.up)
      this.#untilHealed(server.name, this.network.cut([name], [server.name]));
  }

  #untilHealed(name: string, end: () => void): () => void {
    const heal = (): void => {
      if (this.#heals.delete(heal)) end();
    };
    this.#heals.set(heal, name);
    return heal;
  }

  /** Nothing that the node has sent arrives before heal(). By chance its connections end at once, or it is silent. */
  kill(server: ClusterServer): void {
    const isSilent = this.random.chance(0.5);
    this.cut([server], [...this.nodes.servers.values()]);
    server.life.crash(isSilent ? "power" : "kill");
    if (!isSilent) this.#resetLinks(server);
  }

  /** Starts a killed node again, and returns its new life. Nothing that the old one has sent arrives. */
  revive(server: ClusterServer): ClusterServer {
    const { name, life } = server;
    this.#resetLinks(server);
    for (const [heal, from] of this.#heals) if (from === name) heal();
    life.process.boot();
    const find = () => this.nodes.up.find((each) => each.name === name);
    this.until(() => find() !== undefined, `${name} starts`);
    return find()!;
  }

  #resetLinks({ name }: ClusterServer): void {
    for (const other of this.nodes.names) this.network.reset(other, name);
  }

  handOver(writer: ClusterServer, successor: ClusterServer): void {
    const { lastIndex } = writer.member!;
    this.until(() => successor.member!.commitIndex >= lastIndex, "the successor follows");
    void writer.node.handOver(successor.identity.nodeId);
    this.until(() => isServing(successor), `${successor.name} takes over`);
  }
}

function isServing({ member }: ClusterServer): boolean {
  return member?.isServing === true;
}

function raise(error: Error): never {
  throw error;
}

export function allDone(replies: Reply[]): Reply[] {
  const at = replies.findIndex(({ outcome }) => outcome !== "done");
  if (at < 0) return replies;
  const { outcome, text = "no reply" } = replies[at]!;
  throw new Error(`command ${at + 1} of ${replies.length} is ${outcome}: ${text}`);
}
