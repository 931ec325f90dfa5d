/**
 * Counters and job queues in a cluster of real processes, while writers hand over, processes are paused or killed, and slots move.
 * After so many of these, every counter is read through every node, and every queue is audited.
 */
import { type SlotHash, slotOfName } from "../../src/base/slots/slot.ts";
import { SimRandom } from "../sim/random.ts";
import { peerTlsFlags } from "../support/certificates.ts";
import { type ClusterProcess, DkvCluster, IMPATIENT } from "../support/dkv-cluster.ts";
import { Counters, type WrongCounter } from "./counters.ts";
import { Queues } from "./queues.ts";

export interface CounterRunOptions {
  readonly seed: number;
  /** Handovers, pauses, kills and moves, together. */
  readonly disturbances: number;
  readonly clientsPerNode: number;
  readonly slotHash?: SlotHash;
  readonly hasTls?: boolean;
  readonly say: (line: string) => void;
}

export interface CounterReport {
  readonly seed: number;
  readonly disturbances: Readonly<Record<Disturbance, number>>;
  /** Transactions, by what EXEC has answered. */
  readonly outcomes: Counters["outcomes"];
  readonly wrong: readonly WrongCounter[];
  readonly deliveredJobs: number;
  readonly acknowledgedEntries: number;
  readonly queueFaults: readonly string[];
  readonly seconds: number;
}

type Disturbance = "handovers" | "pauses" | "kills" | "moves";

const SETS = 2;
const NODES_PER_SET = 3;
const TAGS = Array.from({ length: 12 }, (_, index) => `t${index}`);
/** From a hiccup to what costs a writer its role. */
const PAUSES_MS = [300, 1300, 2300];
const CALM_MS_MAX = 300;
const EFFECT_MS_MAX = 15_000;
const POLL_MS = 20;
/** A restart takes seconds, so a short run has no kill. */
const KILLED_EVERY = 15;
const SAID_EVERY = 25;
/** A run continues for at most so many more while it lacks a handover, a pause or a move. */
const SPARE_DISTURBANCES = 100;

class Disturber {
  readonly #cluster: DkvCluster;
  readonly #random: SimRandom;
  readonly done = { handovers: 0, pauses: 0, kills: 0, moves: 0 };

  constructor(cluster: DkvCluster, random: SimRandom) {
    this.#cluster = cluster;
    this.#random = random;
  }

  get count(): number {
    return this.done.handovers + this.done.pauses + this.done.kills + this.done.moves;
  }

  /** One after the other, with slots that move meanwhile. */
  async run(count: number, say: (line: string) => void): Promise<void> {
    const { done } = this;
    const hasEachKind = () => Math.min(done.handovers, done.pauses, done.moves) > 0;
    const isOver = () => this.count >= count + (hasEachKind() ? 0 : SPARE_DISTURBANCES);
    const report = () => {
      if (this.count % SAID_EVERY === 0) say(JSON.stringify(this.done));
    };
    const moves = async () => {
      while (!isOver()) if (await this.#move()) report();
    };
    const roles = async () => {
      while (!isOver()) {
        if (this.count >= KILLED_EVERY * (this.done.kills + 1)) await this.#killWriter();
        if (await (this.#random.chance(0.5) ? this.#handOver() : this.#pause())) report();
        await Bun.sleep(this.#random.below(CALM_MS_MAX));
      }
    };
    await Promise.all([moves(), roles()]);
  }

  /** A replica becomes the writer. Returns false if it did not come to that. */
  async #handOver(): Promise<boolean> {
    const node = this.#random.pick(this.#cluster.nodes);
    if ((await node.ask("CLUSTER", "FAILOVER")) !== "OK") return false;
    const isDone = await soon(async () => {
      const role = await node.ask("ROLE");
      return Array.isArray(role) && role[0] === "master";
    });
    if (isDone) this.done.handovers++;
    return isDone;
  }

  async #killWriter(): Promise<void> {
    const node = await this.#ownerOf(this.#random.pick(TAGS));
    if (node === undefined) return;
    await node.kill();
    node.launch();
    await this.#cluster.untilServing();
    this.done.kills++;
  }

  async #pause(): Promise<boolean> {
    const node = this.#random.chance(0.7)
      ? await this.#ownerOf(this.#random.pick(TAGS))
      : this.#random.pick(this.#cluster.nodes);
    if (node === undefined) return false;
    node.signal("SIGSTOP");
    await Bun.sleep(this.#random.pick(PAUSES_MS));
    node.signal("SIGCONT");
    this.done.pauses++;
    return true;
  }

  /** The slot of some counters goes to another set. */
  async #move(): Promise<boolean> {
    const tag = this.#random.pick(TAGS);
    const [asked, target] = this.#random.shuffle(this.#cluster.nodes);
    const slot = slotOfName(tag, this.#cluster.slotHash);
    const plan = await asked!.ask("CLUSTER", "MOVE", `${slot}`, "TO", await idOf(target!));
    if (!Array.isArray(plan) || plan.length === 0) {
      await Bun.sleep(POLL_MS);
      return false;
    }
    const isDone = await soon(async () => {
      const moves = await asked!.ask("CLUSTER", "MOVES");
      return Array.isArray(moves) && moves.length === 0;
    });
    if (isDone) this.done.moves++;
    return isDone;
  }

  async #ownerOf(tag: string): Promise<ClusterProcess | undefined> {
    return await this.#cluster.writerOf(tag).catch(() => undefined);
  }
}

async function idOf(node: ClusterProcess): Promise<string> {
  return String(await node.ask("CLUSTER", "MYID"));
}

/** Returns whether it came to be within some time. */
async function soon(isDone: () => Promise<boolean>): Promise<boolean> {
  const deadline = performance.now() + EFFECT_MS_MAX;
  while (performance.now() < deadline) {
    if (await isDone()) return true;
    await Bun.sleep(POLL_MS);
  }
  return false;
}

export async function runCounters(options: CounterRunOptions): Promise<CounterReport> {
  const { seed, disturbances, clientsPerNode, say } = options;
  const startMs = performance.now();
  const cluster = await DkvCluster.start({
    ...{ sets: SETS, slotHash: options.slotHash, nodesPerSet: NODES_PER_SET, writeQuorum: 2 },
    flags: [...IMPATIENT, ...(options.hasTls === true ? peerTlsFlags() : [])],
  });
  const ports = cluster.nodes.map(({ port }) => port);
  const queues = new Queues(TAGS.slice(0, ports.length), ports);
  try {
    const counters = new Counters(seed, TAGS);
    for (let round = 0; round < clientsPerNode; round++)
      for (const { port } of cluster.nodes) counters.addClient(port);
    const disturber = new Disturber(cluster, new SimRandom(seed));
    await disturber.run(disturbances, say);
    await cluster.untilServing();
    await counters.stop();
    const wrong: WrongCounter[] = [];
    for (const { port } of cluster.nodes) wrong.push(...(await counters.wrong(port)));
    return {
      ...{ seed, disturbances: disturber.done, outcomes: counters.outcomes, wrong },
      queueFaults: await queues.audit(ports[0]!),
      deliveredJobs: queues.delivered,
      acknowledgedEntries: queues.acknowledgedEntries,
      seconds: Math.round((performance.now() - startMs) / 1000),
    };
  } finally {
    queues.stop();
    await cluster.stop();
  }
}
