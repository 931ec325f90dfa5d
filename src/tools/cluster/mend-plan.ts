/**
 * The steps by which `cluster mend` spreads a cluster over its zones and machines.
 *
 *     release    a learner that its set does not need becomes a spare
 *     swap       a spare joins a set at risk; when it has caught up, the writer swaps it for a member of a crowded domain
 *     handover   a writer hands over to a member whose zone, or else machine, has at least two writers fewer
 *
 * The member that a swap replaces is released next, so one spare can mend many sets. Each swap lowers the crowding of its set, and
 * each handover evens out the writers, so a plan ends. The first step follows from the layout alone: a run that was interrupted
 * continues with a new plan.
 */

import {
  bestSwap,
  type ListedNode,
  type MemberSwap,
  risksOf,
} from "../../base/placement/failure-domains.ts";
import { isWhole, spreadingHandovers } from "../../base/placement/writer-spread.ts";
import type {
  ReportedCopies,
  ReportedLayout,
  ReportedPlace,
} from "../../base/reports/layout-report.ts";
import { formatAddress } from "../client/resp-client.ts";

export type MendStep =
  | { readonly kind: "release"; readonly setId: string; readonly node: ReportedPlace }
  /** `node` takes the place, or the writer role, of `from`. */
  | {
      readonly kind: "swap" | "handover";
      readonly setId: string;
      readonly node: ReportedPlace;
      readonly from: ReportedPlace;
    };

export interface MendPlan {
  readonly steps: readonly MendStep[];
  /** The layout after all steps. */
  readonly outcome: ReportedLayout;
}

export interface MendWish {
  /** The ids of the spares that can join a set. */
  readonly spareIds: readonly string[];
  readonly keepsWriters: boolean;
}

export function planMend(layout: ReportedLayout, wish: MendWish): MendPlan {
  const draft = new Draft(layout, wish);
  return { steps: [...draft.steps()], outcome: draft.layout };
}

export function firstMendStep(layout: ReportedLayout, wish: MendWish): MendStep | undefined {
  const [step] = new Draft(layout, wish).steps();
  return step;
}

/** The layout as the steps so far leave it. */
class Draft {
  layout: ReportedLayout;
  readonly #spareIds: Set<string>;
  readonly #keepsWriters: boolean;

  constructor(layout: ReportedLayout, { spareIds, keepsWriters }: MendWish) {
    this.layout = layout;
    this.#spareIds = new Set(spareIds);
    this.#keepsWriters = keepsWriters;
  }

  *steps(): Generator<MendStep> {
    for (;;) {
      const step = this.#settleLearner() ?? this.#swapSpare() ?? this.#handOver();
      if (step === undefined) return;
      yield step;
    }
  }

  get #wholeSets(): ReportedCopies[] {
    return this.layout.sets.filter((set) => isWhole(this.layout, set) && !set.isDraining);
  }

  #node(id: string): ReportedPlace {
    return this.layout.nodes.get(id)!;
  }

  #change(set: ReportedCopies, change: Partial<ReportedCopies>): void {
    const sets = this.layout.sets.map((each) => (each === set ? { ...set, ...change } : each));
    this.layout = { ...this.layout, sets };
  }

  /** A learner is swapped in if that helps, which its writer does unasked. Otherwise it is released. */
  #settleLearner(): MendStep | undefined {
    for (const set of this.#wholeSets) {
      const learners = set.learners.filter(
        ({ nodeId }) => this.layout.nodes.get(nodeId)?.isPresent,
      );
      const swap = this.#bestSwap(set, learners);
      if (swap !== undefined) return this.#swap(set, swap);
      if (learners.length === 0) continue;
      const node = this.#node(learners[0]!.nodeId);
      this.#change(set, { learners: without(set.learners, node.id) });
      this.#spareIds.add(node.id);
      return { kind: "release", setId: set.id, node };
    }
    return undefined;
  }

  #swapSpare(): MendStep | undefined {
    const atRisk = new Set(risksOf(this.layout).map(({ setId }) => setId));
    // A released node gets another id, and keeps its address.
    const spares = [...this.#spareIds]
      .map((id) => this.#node(id))
      .toSorted((a, b) => (formatAddress(a) < formatAddress(b) ? -1 : 1))
      .map(({ id }) => ({ nodeId: id }));
    const [best] = this.#wholeSets
      .filter(({ id }) => atRisk.has(id))
      .flatMap((set) => {
        const swap = this.#bestSwap(set, spares);
        return swap === undefined ? [] : { set, swap };
      })
      .toSorted((a, b) => b.swap.gain - a.swap.gain);
    return best && this.#swap(best.set, best.swap);
  }

  #bestSwap(set: ReportedCopies, candidates: readonly ListedNode[]): MemberSwap | undefined {
    return bestSwap(set, candidates, (id) => this.layout.nodes.get(id));
  }

  #swap(set: ReportedCopies, { leaves, joins }: MemberSwap): MendStep {
    this.#spareIds.delete(joins.nodeId);
    this.#change(set, {
      members: [...without(set.members, leaves.nodeId), joins],
      learners: [...without(set.learners, joins.nodeId), leaves],
    });
    const from = this.#node(leaves.nodeId);
    return { kind: "swap", setId: set.id, node: this.#node(joins.nodeId), from };
  }

  #handOver(): MendStep | undefined {
    if (this.#keepsWriters) return undefined;
    const [best] = spreadingHandovers(this.layout);
    if (best === undefined) return undefined;
    const { set, successor } = best;
    const node = this.#node(successor);
    const from = this.#node(set.writer!);
    this.#change(set, { writer: node.id });
    return { kind: "handover", setId: set.id, node, from };
  }
}

function without(nodes: readonly ListedNode[], id: string): ListedNode[] {
  return nodes.filter(({ nodeId }) => nodeId !== id);
}
