/**
 * With cluster-spread-primaries, a writer hands over if that spreads the writers (base/placement/writer-spread.ts).
 *
 *     a topology ──► the sets that could help, the best first ──► this set's turn ──► the members keep up ──► Candidacy
 *
 * No node leads this. All writers find the same list, and count turns from its last change, so one set hands over at a time. A writer
 * that cannot or will not, such as an older one, lets its turn pass. No timer runs while this node's set is not on the list.
 *
 * No safety depends on it. Two handovers at once, from different topologies, cost a third at worst.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { domainOf } from "../../base/placement/failure-domains.ts";
import { type SpreadingHandover, spreadingHandovers } from "../../base/placement/writer-spread.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { SetMember } from "../member/set-member.ts";
import type { Candidacy } from "./candidacy.ts";
import { SpreadCooldown } from "./spread-cooldown.ts";
import { Steadiness } from "./steadiness.ts";

export const SPREAD_TIMES = {
  /** A node that has come back waits so long. It has warmed up by then, and a rolling restart has reached the next machine. */
  steadyMs: 30_000,
  /** Longer than a handover and its news take. */
  turnMs: 3000,
  /** A handover for another reason stands for so long (spread-cooldown.ts). */
  cooldownMs: 600_000,
};
/** The successor must get within this time what was committed at its beginning. */
const LAG_MS_MAX = 250;
/** Writes wait no longer for the successor. The handover is called off then. */
const PAUSE_MS_MAX = 1000;

export interface SpreadSettings {
  isOn(): boolean;
  readonly times?: typeof SPREAD_TIMES;
}

export interface SpreaderOptions extends SpreadSettings {
  readonly nodeId: string;
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly topology: CurrentTopology;
  /** Returns true while the writer moves slots or sends a copy. Its successor would have to begin again. */
  isBusy(): boolean;
}

interface Term {
  readonly member: SetMember;
  readonly candidacy: Pick<Candidacy, "handOver">;
}

export class Spreader {
  readonly #options: SpreaderOptions;
  readonly #times: typeof SPREAD_TIMES;
  readonly #cooldown: SpreadCooldown;
  readonly #stopFollowing: () => void;
  /** Undefined while spreading is off. */
  #steadiness: Steadiness | undefined = undefined;
  /** Undefined unless this node serves. */
  #term: Term | undefined = undefined;
  #ownHandovers: readonly SpreadingHandover[] = [];
  /** The writers and the list for which turns are counted. */
  #picture = "";
  #timer: Timer | undefined = undefined;
  #isHandingOver = false;

  constructor(options: SpreaderOptions) {
    this.#options = options;
    this.#times = options.times ?? SPREAD_TIMES;
    this.#cooldown = new SpreadCooldown(options.coordinator, options.clock, options.nodeId);
    this.#stopFollowing = options.topology.onChange(() => this.look());
  }

  beginTerm(term: Term): void {
    this.#term = term;
    this.#isHandingOver = false;
    this.#cooldown.clear();
    this.look();
  }

  endTerm(): void {
    this.#term = undefined;
    this.#rest();
  }

  /** Called when any handover of this node has ended. `isDone`: the role was handed over. */
  onHandoverEnd(isDone: boolean): void {
    if (isDone && !this.#isHandingOver && this.#isOn) this.#cooldown.setFor(this.#times.cooldownMs);
    this.#isHandingOver = false;
  }

  stop(): void {
    this.endTerm();
    this.#stopFollowing();
    this.#cooldown.stop();
  }

  /** Plans again. Called for each topology, and when the directive changes. */
  look(): void {
    const { topology, clock, nodeId } = this.#options;
    if (!this.#isOn) {
      this.#steadiness = undefined;
      this.#rest();
      return;
    }
    const { layout } = topology.value;
    const sets = layout.sets.toSorted((a, b) => (a.id < b.id ? -1 : 1));
    const handovers = spreadingHandovers({ ...layout, sets });
    this.#steadiness ??= new Steadiness(this.#times.steadyMs);
    this.#steadiness.note(layout, handovers, clock.monotonicMs());
    this.#ownHandovers = handovers.filter(({ set }) => set.writer === nodeId);
    const queue = [...new Set(handovers.map(({ set }) => set.writer))];
    const picture = [...sets.map(({ writer, phase }) => `${writer} ${phase}`), ...queue].join();
    if (picture === this.#picture) return;
    this.#rest();
    if (this.#term === undefined || !queue.includes(nodeId)) return;
    this.#picture = picture;
    const { turnMs } = this.#times;
    this.#awaitTurn((1 + queue.indexOf(nodeId)) * turnMs, queue.length * turnMs);
  }

  get #isOn(): boolean {
    return this.#options.isOn() && this.#options.topology.value.sets.length > 1;
  }

  #rest(): void {
    this.#timer?.cancel();
    this.#picture = "";
  }

  #awaitTurn(delayMs: number, roundMs: number): void {
    const { clock } = this.#options;
    this.#timer = clock.after(delayMs - LAG_MS_MAX, () => {
      const { member, candidacy } = this.#term!;
      const { commitIndex } = member;
      const askedMs = clock.monotonicMs();
      this.#timer = clock.after(LAG_MS_MAX, () => {
        this.#awaitTurn(roundMs, roundMs);
        const keepingUp = member
          .status()
          .peers.filter(
            ({ durable, lastHeardMs }) => durable >= commitIndex && lastHeardMs > askedMs,
          )
          .map(({ nodeId }) => nodeId);
        this.#takeTurn(candidacy, keepingUp);
      });
    });
  }

  #takeTurn(candidacy: Term["candidacy"], keepingUp: readonly string[]): void {
    const { clock, coordinator, logger, topology, isBusy } = this.#options;
    if (isBusy() || coordinator.session.state !== "connected" || topology.isLost) return;
    const nowMs = clock.monotonicMs();
    candidacy.handOver({
      reason: "spreading",
      among: this.#ownHandovers
        .filter((each) => keepingUp.includes(each.successor) && this.#isAdvisable(each, nowMs))
        .map(({ successor }) => successor),
      timeoutMs: PAUSE_MS_MAX,
      retryMs: this.#times.steadyMs,
      onBegin: (successor) => {
        this.#isHandingOver = true;
        logger.info({ successor }, "hands over to spread the primaries");
      },
    });
  }

  #isAdvisable({ set, successor }: SpreadingHandover, nowMs: number): boolean {
    const topology = this.#options.topology.value;
    const { nodes } = topology.layout;
    const steadiness = this.#steadiness!;
    // During an upgrade, or its way back, one of the two is about to restart.
    if (topology.nodeOf(successor)?.version !== topology.nodeOf(set.writer!)?.version) return false;
    const machineOf = (id: string) => domainOf(nodes.get(id)!, "machine");
    const beside = [...nodes.keys()].filter((id) => machineOf(id) === machineOf(successor));
    const members = set.members.map(({ nodeId }) => nodeId);
    return (
      ![...members, ...beside].some((id) => nodes.get(id)?.isRelieved) &&
      members.every((id) => steadiness.isSteady(id, nowMs)) &&
      beside.every((id) => steadiness.isTrusted(id, nowMs))
    );
  }
}
