/**
 * Asks all nodes for their figures, in rounds that all open pages share. No node is asked while no page is open.
 *
 *     a page asks ──► the last round is recent? ── yes ──► its readings
 *                                               └─ no ───► INFO to each node ──► all have answered, or WAIT_MS is over
 *
 * - A reading counts only until its node is asked again, so the figures of a silent node are never shown as current.
 * - The rounds of a large cluster are far apart. So a node whose standing has changed is asked at once, and at each poll until
 *   it has had time to settle: its old reading would contradict the topology.
 * - A page does not wait for a node that has missed its last question, and a node has one open question at most.
 */
import type { Clock } from "../../base/clock.ts";
import { NodeReading } from "../../health/node-reading.ts";
import type { ConsoleReply } from "./call.ts";

/** The time between an answer and a page's next call, as in overview-page.tsx. */
export const POLL_MS = 2000;
export const WAIT_MS = 1000;
export const SETTLE_MS = 8000;
/** A round takes four nodes a second at most, whatever the size of the cluster (`npm run bench -- console`). */
const NODES_PER_POLL = 8;
/** A page's timer may be this early, and still gets a new round. */
const EARLY_MS = 200;
/** These errors concern the user whose page has asked, and not the node. */
const OF_USER = /^(NOPERM|NOAUTH)/;

const SUMMARY = ["INFO", "summary"];

export type AskNode = (nodeId: string, words: readonly string[]) => Promise<ConsoleReply>;

/** By node id: a text that changes with the roles and the presence of the nodes in its set. */
export type Standings = ReadonlyMap<string, string>;

/** Times are on the monotonic clock. */
class Surveyed {
  standing: string | undefined = undefined;
  askedMs = Number.NEGATIVE_INFINITY;
  /** The node is asked at each poll until then. */
  settledMs = Number.NEGATIVE_INFINITY;
  hasOpenQuestion = false;
  reading: NodeReading | undefined = undefined;
  problem: string | undefined = undefined;
}

/** Returns the time between two rounds. */
export function everyMsFor(nodeCount: number): number {
  return POLL_MS * Math.max(1, Math.ceil(nodeCount / NODES_PER_POLL));
}

export class FigureSurvey {
  /** Grows whenever a reading or a problem may have changed. */
  revision = 0;
  readonly #clock: Clock;
  readonly #onReading: (nodeId: string, reading: NodeReading) => void;
  readonly #nodes = new Map<string, Surveyed>();
  #answered: Promise<void> = Promise.resolve();
  #beganMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, onReading: (nodeId: string, reading: NodeReading) => void) {
    this.#clock = clock;
    this.#onReading = onReading;
  }

  /** The time since the latest round began. */
  get ageMs(): number {
    return this.#clock.monotonicMs() - this.#beganMs;
  }

  /** Resolves when the readings of these nodes are recent, or the nodes have had their time. */
  async refresh(standings: Standings, ask: AskNode): Promise<void> {
    for (const id of this.#nodes.keys()) if (!standings.has(id)) this.#nodes.delete(id);
    const isRound = this.ageMs >= everyMsFor(standings.size) - EARLY_MS;
    if (isRound) this.#beganMs = this.#clock.monotonicMs();
    const answers: Promise<void>[] = [];
    for (const [id, standing] of standings) {
      const answer = this.#askIfDue(id, standing, isRound, ask);
      if (answer !== undefined) answers.push(answer);
    }
    if (answers.length > 0) this.#answered = this.#within([this.#answered, ...answers]);
    // Another page may ask meanwhile, and then the readings so far do not count.
    for (let seen: Promise<void> | undefined; seen !== this.#answered; await seen)
      seen = this.#answered;
  }

  /** Returns undefined unless the node has answered since it was last asked. */
  readingOf(nodeId: string): NodeReading | undefined {
    const node = this.#nodes.get(nodeId);
    return node?.reading && node.reading.atMs >= node.askedMs ? node.reading : undefined;
  }

  isSurveyed(nodeId: string): boolean {
    return this.#nodes.has(nodeId);
  }

  /** Returns the error that the node's last question has ended with. */
  problemOf(nodeId: string): string | undefined {
    return this.#nodes.get(nodeId)?.problem;
  }

  /** Returns the answer if it is worth waiting for. */
  #askIfDue(id: string, standing: string, isRound: boolean, ask: AskNode) {
    const nowMs = this.#clock.monotonicMs();
    const node = this.#nodes.get(id) ?? new Surveyed();
    const isChanged = node.standing !== standing;
    const isSettling = node.askedMs < node.settledMs && nowMs - node.askedMs >= POLL_MS - EARLY_MS;
    if (!isRound && !isChanged && !isSettling) return undefined;
    const isAwaited = isChanged || this.readingOf(id) !== undefined;
    if (isChanged && node.standing !== undefined) node.settledMs = nowMs + SETTLE_MS;
    node.standing = standing;
    node.askedMs = nowMs;
    this.#nodes.set(id, node);
    this.revision++;
    const answer = node.hasOpenQuestion ? undefined : this.#ask(id, node, ask);
    return isAwaited ? answer : undefined;
  }

  #within(answers: readonly Promise<void>[]): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.after(WAIT_MS, resolve);
      void Promise.all(answers).then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  async #ask(id: string, node: Surveyed, ask: AskNode): Promise<void> {
    node.hasOpenQuestion = true;
    const reply = await ask(id, SUMMARY).catch((error: Error) => ({ error: error.message }));
    node.hasOpenQuestion = false;
    this.revision++;
    if (typeof reply !== "string") {
      const error = reply instanceof Object && "error" in reply ? reply.error : undefined;
      const isOfUser = OF_USER.test(error ?? "");
      node.problem = isOfUser ? undefined : error;
      // The next page asks again, as its own user.
      if (isOfUser) node.standing = undefined;
      return;
    }
    node.problem = undefined;
    node.reading = new NodeReading(reply, this.#clock.monotonicMs(), node.reading);
    this.#onReading(id, node.reading);
  }
}
