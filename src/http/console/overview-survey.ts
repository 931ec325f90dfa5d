/**
 * Asks all nodes for their figures, in rounds that all open pages share. No node is asked while no page is open.
 *
 *     a page asks ──► the last round is recent? ── yes ──► its readings
 *                                               └─ no ───► INFO to each node ──► all have answered, or WAIT_MS is over
 *
 * - A reading counts only in the round in which it has arrived, so an old figure is never shown as current.
 * - A round does not wait for a node that has missed the round before, and a node has one open question at most.
 */
import type { Clock } from "../../base/clock.ts";
import type { ConsoleReply } from "./call.ts";
import { NodeReading } from "./overview-reading.ts";

export const WAIT_MS = 1000;
const EVERY_MS_MIN = 2000;
/** The asking node reads four answers a second at most, whatever the size of the cluster (`npm run bench -- console`). */
const EVERY_MS_PER_NODE = 250;
/** A page's timer may be early by this share of the interval, and still gets a new round. */
const EARLY_SHARE = 0.1;

const SUMMARY = ["INFO", "summary"];
/** For nodes without INFO summary. */
const SECTIONS = "INFO server clients memory persistence stats replication keyspace dkv".split(" ");

export type AskNode = (nodeId: string, words: readonly string[]) => Promise<ConsoleReply>;

interface Surveyed {
  reading: NodeReading | undefined;
  problem: string | undefined;
  isAsked: boolean;
  /** The run of the node that has no INFO summary. */
  olderRunId: string | undefined;
}

export function everyMsFor(nodeCount: number): number {
  return Math.max(EVERY_MS_MIN, nodeCount * EVERY_MS_PER_NODE);
}

export class FigureSurvey {
  readonly #clock: Clock;
  readonly #onReading: (nodeId: string, reading: NodeReading) => void;
  #nodes = new Map<string, Surveyed>();
  #round: Promise<void> = Promise.resolve();
  /** The start of the latest round, on the monotonic clock and on the wall clock. */
  #beganMs = Number.NEGATIVE_INFINITY;
  askedMs = 0;

  constructor(clock: Clock, onReading: (nodeId: string, reading: NodeReading) => void) {
    this.#clock = clock;
    this.#onReading = onReading;
  }

  /** Resolves when the readings of these nodes are recent, or the nodes have had their time. */
  async refresh(nodeIds: readonly string[], ask: AskNode): Promise<void> {
    const ageMs = this.#clock.monotonicMs() - this.#beganMs;
    if (ageMs >= everyMsFor(nodeIds.length) * (1 - EARLY_SHARE)) this.#begin(nodeIds, ask);
    const added = nodeIds.filter((id) => !this.#nodes.has(id));
    if (added.length > 0) this.#round = this.#within([this.#round, ...this.#askAll(added, ask)]);
    // Another page may begin a round meanwhile, in which the readings so far do not count.
    for (let round: Promise<void> | undefined; round !== this.#round; await round)
      round = this.#round;
  }

  /** Returns undefined unless the node has answered in the latest round. */
  readingOf(nodeId: string): NodeReading | undefined {
    const reading = this.#nodes.get(nodeId)?.reading;
    return reading !== undefined && reading.atMs >= this.#beganMs ? reading : undefined;
  }

  isSurveyed(nodeId: string): boolean {
    return this.#nodes.has(nodeId);
  }

  /** Returns the error that the node's last question has ended with. */
  problemOf(nodeId: string): string | undefined {
    return this.#nodes.get(nodeId)?.problem;
  }

  #begin(nodeIds: readonly string[], ask: AskNode): void {
    const wanted = new Set(nodeIds);
    this.#nodes = new Map([...this.#nodes].filter(([id]) => wanted.has(id)));
    const answers = this.#askAll(nodeIds, ask);
    this.#beganMs = this.#clock.monotonicMs();
    this.askedMs = Math.round(this.#clock.wallMs());
    this.#round = this.#within(answers);
  }

  /** Returns the answers that are worth waiting for. */
  #askAll(nodeIds: readonly string[], ask: AskNode): Promise<void>[] {
    return nodeIds.flatMap((id) => {
      const isAwaited = !this.#nodes.has(id) || this.readingOf(id) !== undefined;
      const node = this.#nodes.get(id) ?? {
        reading: undefined,
        problem: undefined,
        isAsked: false,
        olderRunId: undefined,
      };
      this.#nodes.set(id, node);
      if (node.isAsked) return [];
      const answer = this.#ask(id, node, ask);
      return isAwaited ? [answer] : [];
    });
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
    node.isAsked = true;
    const attempt = (words: readonly string[]) =>
      ask(id, words).catch((error: Error) => ({ error: error.message }));
    let reply = node.olderRunId === undefined ? await attempt(SUMMARY) : "";
    const isOlder = reply === "";
    if (isOlder) reply = await attempt(SECTIONS);
    node.isAsked = false;
    if (typeof reply !== "string") {
      node.problem = reply instanceof Object && "error" in reply ? reply.error : undefined;
      return;
    }
    node.problem = undefined;
    node.reading = new NodeReading(reply, this.#clock.monotonicMs(), node.reading);
    const runId = node.reading.text("run_id");
    // After a restart the node may be a newer one.
    node.olderRunId = isOlder && (node.olderRunId ?? runId) === runId ? runId : undefined;
    this.#onReading(id, node.reading);
  }
}
