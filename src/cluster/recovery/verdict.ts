/** The operator's wish for a recovery, and what the decision has to tell the operator (plan.ts). */

import { addressOf } from "../../base/text/typed-words.ts";
import type { NodeDocument } from "../coordination/documents.ts";
import type { NodeReport } from "../orphan/node-report.ts";

const ID_SHOWN = 8;

export interface RecoveryWish {
  /** The ids of nodes and of whole sets that are gone for good. */
  readonly without: readonly string[];
  /** Continues with what is on the disks, where that may lack answered writes. */
  readonly isTakeover: boolean;
  /** The number of sets. It is used only if no node has kept the cluster's document. */
  readonly setCount?: number | undefined;
}

export interface RecoveryRefusal {
  readonly problem: string;
  readonly advice: string;
  /** The ids of the nodes whose reports would settle it, as far as they are known. */
  readonly missing: readonly string[];
}

export function shortName(id: string): string {
  return id.slice(0, ID_SHOWN);
}

/** Returns all nodes that a report names, by id. A reporter has the address that it announces now. */
export function knownNodes(reports: readonly NodeReport[]): Map<string, NodeDocument> {
  const nodes = new Map<string, NodeDocument>();
  for (const { kept } of reports) for (const node of kept?.nodes ?? []) nodes.set(node.id, node);
  for (const { node } of reports) nodes.set(node.id, node);
  return nodes;
}

export class Verdict {
  readonly wish: RecoveryWish;
  readonly refusals: RecoveryRefusal[] = [];
  readonly losses: string[] = [];
  readonly notes: string[] = [];
  readonly #nodes: ReadonlyMap<string, NodeDocument>;

  constructor(reports: readonly NodeReport[], wish: RecoveryWish) {
    this.wish = wish;
    this.#nodes = knownNodes(reports);
  }

  get isRefused(): boolean {
    return this.refusals.length > 0;
  }

  isGivenUp(id: string): boolean {
    return this.wish.without.includes(id);
  }

  /** Returns the beginning of each node's id, with its last known address. */
  nameOf(...nodeIds: readonly string[]): string {
    const names = nodeIds.map((id) => {
      const node = this.#nodes.get(id);
      return node === undefined ? shortName(id) : `${shortName(id)} (${addressOf(node)})`;
    });
    return names.join(", ");
  }

  refuse(problem: string, advice: string, missing: readonly string[] = []): void {
    this.refusals.push({ problem, advice, missing });
  }

  /** Notes a loss if the wish is a takeover, and refuses otherwise. */
  doubt(problem: string, advice: string): void {
    if (this.wish.isTakeover) this.lose(problem);
    else this.refuse(problem, advice);
  }

  lose(problem: string): void {
    this.losses.push(problem);
  }

  note(text: string): void {
    this.notes.push(text);
  }
}
