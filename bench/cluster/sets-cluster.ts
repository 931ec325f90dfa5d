/**
 * Replica sets of some processes each on loopback with a real ZooKeeper, at default settings but for
 * cluster-auto-rebalance: as soon as nodes for one more set are there, they are one and get their share of the slots.
 */

import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import type { Zookeeper } from "../../test/support/zookeeper.ts";
import { command, info } from "../client.ts";
import type { ServerProcess, Workspace } from "../harness.ts";
import { DkvNodes, type GroupSettings, hasAllCopies, startZookeeper, until } from "./groups.ts";

/** Client slots for each slot. */
const CLIENT_SLOTS = 16;

export interface SetsShape {
  readonly sets: number;
  /** Nodes of each. */
  readonly copies: number;
}

export interface TrafficCounts {
  redirects: number;
  forwards: number;
  /** Sent to a node that had the slot no longer, and sent again. */
  refusedForwards: number;
}

export class SetsCluster extends DkvNodes {
  readonly #sets: number;
  readonly #copies: number;

  private constructor(
    zookeeper: Zookeeper,
    workspace: Workspace,
    settings: GroupSettings,
    { sets, copies }: SetsShape,
  ) {
    super(zookeeper, workspace, settings);
    this.#sets = sets;
    this.#copies = copies;
  }

  static async start(
    workspace: Workspace,
    settings: GroupSettings,
    shape: SetsShape,
  ): Promise<SetsCluster> {
    const cluster = new SetsCluster(await startZookeeper(), workspace, settings, shape);
    for (let set = 0; set < shape.sets; set++) await cluster.addNodes();
    await until("all slots are served, by complete sets", () => cluster.#isComplete());
    return cluster;
  }

  /** As many as one set has; what they become is the cluster's to decide. */
  async addNodes(): Promise<readonly ServerProcess[]> {
    const flags = ["--cluster-initial-sets", String(this.#sets), "--cluster-auto-rebalance", "yes"];
    return await this.startNodes(flags, this.#copies);
  }

  /** The port of each slot's writer, as the first node shows it; undefined: nobody's. */
  async writers(): Promise<(number | undefined)[]> {
    return await writersOf(this.processes[0]!.port);
  }

  /** Moves that have begun or wait. */
  async movesLeft(): Promise<number> {
    return Number(await command(this.processes[0]!.port, "CLUSTER", "MOVES"));
  }

  async traffic(): Promise<TrafficCounts> {
    const fields = await Promise.all(this.processes.map(({ port }) => info(port, "dkv")));
    const sum = (name: string): number =>
      fields.reduce((total, each) => total + Number(each.get(name) ?? 0), 0);
    return {
      redirects: sum("cluster_redirects"),
      forwards: sum("cluster_forwards"),
      refusedForwards: sum("cluster_forwards_refused"),
    };
  }

  async #isComplete(): Promise<boolean> {
    const writers = new Set(await this.writers());
    if (writers.has(undefined) || writers.size !== this.#sets) return false;
    for (const port of writers)
      if (!hasAllCopies(await info(port!, "dkv"), this.#copies)) return false;
    return true;
  }
}

/** Returns the port of each slot's writer, as the node at `askedPort` shows it; undefined for a slot without one. */
export async function writersOf(askedPort: number): Promise<(number | undefined)[]> {
  const writers: (number | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  const text = await command(askedPort, "CLUSTER", "NODES");
  for (const line of text.split("\n")) {
    const [, address, , , , , , , ...ranges] = line.split(" ");
    const port = Number(/:(\d+)/.exec(address ?? "")?.[1]);
    for (const range of ranges) {
      const [first, last = first] = range.split("-").map(Number);
      for (let slot = first! / CLIENT_SLOTS; slot <= last! / CLIENT_SLOTS; slot++)
        writers[slot] = port;
    }
  }
  return writers;
}
