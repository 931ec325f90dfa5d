/** Adds up how replicas have answered reads, over all lives of all nodes. What a node counts just before a kill is missed. */
import { command } from "./cluster-view.ts";
import type { LabNode } from "./target.ts";

const POLL_MS = 1000;
const WAYS = ["confirmed", "forwarded", "stale"] as const;

export type ReplicaReadCounts = Record<(typeof WAYS)[number], number>;

export class ReplicaReads {
  /** By host and process. */
  readonly #lives = new Map<string, string>();
  readonly #watching: readonly Promise<void>[];
  #isStopping = false;

  constructor(nodes: readonly LabNode[]) {
    this.#watching = nodes.map((node) => this.#watch(node));
  }

  async stop(): Promise<ReplicaReadCounts> {
    this.#isStopping = true;
    await Promise.all(this.#watching);
    const counts = { confirmed: 0, forwarded: 0, stale: 0 };
    for (const info of this.#lives.values())
      for (const way of WAYS) counts[way] += Number(fieldOf(info, `replica_reads_${way}`) ?? 0);
    return counts;
  }

  async #watch(node: LabNode): Promise<void> {
    for (let isLast = false; !isLast;) {
      await Bun.sleep(POLL_MS);
      isLast = this.#isStopping;
      const info = `${await command(node, "INFO", "server", "stats").catch(String)}`;
      const id = fieldOf(info, "process_id");
      if (id !== undefined) this.#lives.set(`${node.host} ${id}`, info);
    }
  }
}

function fieldOf(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(\\d+)`, "m").exec(info)?.[1];
}

/** A cluster that forwards all reads shows nothing old either, so a run has to show that replicas have answered. */
export function complaintsAboutReads({ confirmed, stale }: ReplicaReadCounts): string[] {
  return [
    ...(confirmed === 0 ? ["replicas have served no confirmed read"] : []),
    ...(stale > 0 ? [`replicas have served ${stale} reads as stale, unasked`] : []),
  ];
}
