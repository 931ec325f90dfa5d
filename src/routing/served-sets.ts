/**
 * Finds out which replica sets serve clients. It sends ROLE to their writers over the peer port:
 *
 *     at each tick       to a writer that has not reported that it serves
 *     after a second     to the writer of the own set, to one without a session at the coordinator, and to one whose link has changed
 *     one a second       to the others, in turn, so that the cost does not grow with the cluster. Their last answers count meanwhile
 *
 * The coordinator's documents alone do not tell: the writer that they name may run and be connected, yet serve nothing. That
 * happens after a start, while too few members of its set are present to elect it again.
 */
import type { Clock, Timer } from "../base/clock.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologySet } from "../cluster/topology.ts";
import { askNode, type Forwarder, type ForwardOutcome } from "./forward-unit.ts";

const ASK_MS = 1000;
const TICK_MS = 100;
/** How long an answer counts. A busy writer may be late with the next one. */
const ANSWER_MS_MAX = 5000;
/** Outlasts the session of a dead writer. */
const DEPOSED_MS = 60_000;
const NEVER = Number.NEGATIVE_INFINITY;
/** Start of the reply to ROLE from a writer that serves. */
const MASTER = Buffer.from("*3\r\n$6\r\nmaster\r\n");

export interface ServedSetsOptions {
  /** Id of this node. */
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  /** Returns the link that questions for a node go over now. */
  linkTo(nodeId: string): object | undefined;
}

/** A set's writer in one epoch. */
interface Term {
  set: TopologySet;
  /** The last time at which the writer counted as serving. */
  heardMs: number;
  askedMs: number;
  /** True while a question has no outcome. */
  isAsked: boolean;
  /** The link of its last answer; undefined if the last question got none. */
  link: object | undefined;
}

export class ServedSets {
  readonly #options: ServedSetsOptions;
  readonly #timer: Timer;
  readonly #unsubscribe: () => void;
  /** By set id. */
  #terms = new Map<string, Term>();
  /** When the last writer was asked because its turn had come. */
  #turnMs = NEVER;
  /** When each set was last known to serve, by set id. */
  readonly #servedMs = new Map<string, number>();
  /** When nodes ceased to be writers, by node id. */
  readonly #deposedMs = new Map<string, number>();

  constructor(options: ServedSetsOptions) {
    this.#options = options;
    this.#timer = options.clock.every(TICK_MS, () => this.#askAll());
    this.#unsubscribe = options.topology.onChange(() => this.#onTopology());
    this.#adoptSets();
  }

  stop(): void {
    this.#timer.cancel();
    this.#unsubscribe();
  }

  isServed(set: TopologySet): boolean {
    const { nodeId, clock } = this.#options;
    if (set.writer === undefined) return false;
    // The topology shows this node as a writer only while it serves.
    if (set.writer.id === nodeId) return true;
    const term = this.#termOf(set);
    return term !== undefined && clock.monotonicMs() - term.heardMs <= ANSWER_MS_MAX;
  }

  /** Milliseconds since the set last served: 0 if it serves now, infinite if it never did. */
  unservedMs(set: TopologySet): number {
    if (this.isServed(set)) return 0;
    const servedMs = this.#servedMs.get(set.id) ?? NEVER;
    return Math.max(1, this.#options.clock.monotonicMs() - servedMs);
  }

  /** Returns true if the node has recently lost the writer's role, and this node has no link to it. */
  isLostWriter(id: string): boolean {
    const { nodeId, linkTo } = this.#options;
    return this.#deposedMs.has(id) && id !== nodeId && linkTo(id) === undefined;
  }

  #termOf(set: TopologySet): Term | undefined {
    const term = this.#terms.get(set.id);
    const isSame = term?.set.epoch === set.epoch && term.set.writer?.id === set.writer?.id;
    return isSame ? term : undefined;
  }

  #onTopology(): void {
    this.#adoptSets();
    this.#askAll();
  }

  #adoptSets(): void {
    const terms = new Map<string, Term>();
    for (const set of this.#options.topology.value.sets) {
      const former = this.#terms.get(set.id)?.set.writer?.id;
      if (former !== undefined && former !== set.writer?.id)
        this.#deposedMs.set(former, this.#options.clock.monotonicMs());
      const term = this.#termOf(set) ?? {
        set,
        heardMs: NEVER,
        askedMs: NEVER,
        isAsked: false,
        link: undefined,
      };
      term.set = set;
      terms.set(set.id, term);
    }
    this.#terms = terms;
  }

  #askAll(): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const [id, ms] of this.#deposedMs) if (nowMs - ms > DEPOSED_MS) this.#deposedMs.delete(id);
    let next: Term | undefined;
    for (const term of this.#terms.values()) {
      if (this.isServed(term.set)) this.#servedMs.set(term.set.id, nowMs);
      if (term.isAsked) continue;
      if (this.#isTrusted(term)) {
        term.heardMs = nowMs;
        if (next === undefined || term.askedMs < next.askedMs) next = term;
      } else if (nowMs - term.heardMs >= ASK_MS) this.#ask(term);
    }
    if (next === undefined || nowMs - Math.max(this.#turnMs, next.askedMs) < ASK_MS) return;
    this.#turnMs = nowMs;
    this.#ask(next);
  }

  /** Returns true if nothing has happened that casts doubt on the writer's last answer. */
  #isTrusted({ set, link }: Term): boolean {
    const { nodeId, topology, linkTo } = this.#options;
    const { writer } = set;
    if (link === undefined || writer?.health !== "online") return false;
    return link === linkTo(writer.id) && topology.value.setOf(nodeId) !== set;
  }

  #ask(term: Term): void {
    const { nodeId, forwarder, clock } = this.#options;
    const { writer, slots } = term.set;
    if (writer === undefined || writer.id === nodeId) return;
    term.isAsked = true;
    term.askedMs = clock.monotonicMs();
    askNode(forwarder, writer, {
      // A set without slots is asked, too. Otherwise it would count as unserved just after its first move.
      slot: slots[0]?.start ?? 0,
      // Other questions may wait for a long script. The reply is the same in both protocols.
      protocol: 3,
      words: ["ROLE"],
      settle: (outcome) => this.#onAnswer(term, writer.id, outcome),
    });
  }

  #onAnswer(term: Term, writerId: string, outcome: ForwardOutcome): void {
    const { clock, linkTo } = this.#options;
    const isServing =
      outcome.kind === "reply" && outcome.bytes.subarray(0, MASTER.length).equals(MASTER);
    term.isAsked = false;
    term.link = isServing ? linkTo(writerId) : undefined;
    if (isServing) term.heardMs = clock.monotonicMs();
    // A writer that could not be reached may only be late. A reply that it does not serve counts at once.
    else if (outcome.kind !== "unknown") term.heardMs = NEVER;
  }
}
