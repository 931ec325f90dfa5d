/**
 * A replica's questions to its writer: "what is committed now?" One question serves all reads of a turn of the event loop.
 *
 *     open ── end of the turn ─► asked ── answer ─► answered ── its index is applied here ─► confirmed
 *       └──────────────────────────┴──────────────────┴── refused, or 50 ms have passed ─► failed
 *
 * Reads join only the open question. The answer to one that has left may be older than a write that was answered before they came.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { ReadIndexPort } from "../../cluster/member/read-index-port.ts";
import type { ReadIndexReply } from "../../cluster/replication/message.ts";
import type { Topology, TopologyNode } from "../../cluster/topology.ts";
import type { RoutedNode } from "../forward-unit.ts";

const WAIT_MS_MAX = 50;
/** Questions under way at a time. Further reads wait for the next one. */
const ASKED_MAX = 8;

/** A client's share in a question. */
export interface Confirmation {
  readonly question: ReadQuestion;
  /** The answer covers the client's input up to here. */
  readonly inputEnd: number;
  /** ClientRouting.unitCount at that time. */
  readonly unitCount: number;
  /** Whether the current request was taken back by a WritersRead. */
  needsWriter: boolean;
}

export class ReadQuestion {
  state: "waiting" | "confirmed" | "failed" = "waiting";
  /** The writer's clock at its answer. */
  clockMs = 0;
  /** The topology at the time of the question. A slot that the set has got since then may be missing in the answer's index. */
  topology: Topology | undefined = undefined;
  number = 0;
  /** The frame that has to be applied; infinite until the answer has come. */
  index = Number.POSITIVE_INFINITY;
  readonly openedMs: number;
  readonly #end = Promise.withResolvers<void>();

  constructor(openedMs: number) {
    this.openedMs = openedMs;
  }

  /** Resolves when the question is confirmed or has failed. */
  get ended(): Promise<void> {
    return this.#end.promise;
  }

  end(state: "confirmed" | "failed"): void {
    this.state = state;
    this.#end.resolve();
  }
}

export interface ReadQuestionsParts {
  readonly node: Pick<RoutedNode, "id" | "topology" | "replication">;
  readonly port: ReadIndexPort;
  readonly clock: Clock;
  /** Index of the newest frame that reads see. */
  appliedIndex(): number;
}

export class ReadQuestions {
  readonly #parts: ReadQuestionsParts;
  #open: ReadQuestion | undefined = undefined;
  /** Oldest first. */
  #asked: ReadQuestion[] = [];
  /** Runs while a question waits. */
  #timer: Timer | undefined = undefined;
  /** An index that was not applied in time. Until it is, reads go to the writer without a question. */
  #missedIndex = 0;
  #writer: TopologyNode | undefined = undefined;

  constructor(parts: ReadQuestionsParts) {
    this.#parts = parts;
    parts.port.onAnswer = (answer) => this.#onAnswer(answer);
    parts.node.topology.onChange(() => this.#noteWriter());
    this.#noteWriter();
  }

  /** Whether a question has a chance to be confirmed. */
  get isPromising(): boolean {
    const { node, appliedIndex } = this.#parts;
    if (this.#writer === undefined) return false;
    return (
      this.#open !== undefined ||
      (node.replication.hearsWriter && appliedIndex() >= this.#missedIndex)
    );
  }

  /** Returns the question that leaves next. */
  join(): ReadQuestion {
    if (this.#open !== undefined) return this.#open;
    const { clock } = this.#parts;
    this.#open = new ReadQuestion(clock.monotonicMs());
    clock.immediate(this.#ask);
    this.#timer ??= clock.after(WAIT_MS_MAX, this.#expire);
    return this.#open;
  }

  /** Called when more frames are applied. */
  onApplied(): void {
    if (this.#asked.length === 0) return;
    const applied = this.#parts.appliedIndex();
    this.#end("confirmed", ({ index }) => index <= applied);
  }

  #noteWriter(): void {
    const { id, topology } = this.#parts.node;
    const writer = topology.value.setOf(id)?.writer;
    if (writer?.id !== this.#writer?.id) {
      this.#missedIndex = 0;
      this.#end("failed", () => true);
    }
    this.#writer = writer?.id === id ? undefined : writer;
  }

  readonly #ask = (): void => {
    const question = this.#open;
    if (question === undefined || this.#asked.length >= ASKED_MAX) return;
    this.#open = undefined;
    question.topology = this.#parts.node.topology.value;
    if (this.#writer === undefined) {
      question.end("failed");
      return;
    }
    question.number = this.#parts.port.ask(this.#writer.id);
    this.#asked.push(question);
  };

  #onAnswer({ number, isConfirmed, commit, clockMs }: ReadIndexReply): void {
    const question = this.#asked.find((each) => each.number === number);
    if (question === undefined) return;
    if (!isConfirmed) {
      this.#end("failed", (each) => each === question);
      return;
    }
    question.index = commit;
    question.clockMs = clockMs;
    this.onApplied();
  }

  readonly #expire = (): void => {
    const { clock } = this.#parts;
    const dueMs = clock.monotonicMs() - WAIT_MS_MAX;
    for (const { index, openedMs } of this.#asked)
      if (openedMs <= dueMs && Number.isFinite(index)) this.#missedIndex = index;
    this.#end("failed", ({ openedMs }) => openedMs <= dueMs);
    const oldest = this.#asked[0] ?? this.#open;
    this.#timer = oldest && clock.after(Math.max(1, oldest.openedMs - dueMs), this.#expire);
  };

  /** Ends the questions under way that `isDue` selects. */
  #end(state: "confirmed" | "failed", isDue: (question: ReadQuestion) => boolean): void {
    const wasFull = this.#asked.length >= ASKED_MAX;
    for (const question of this.#asked) if (isDue(question)) question.end(state);
    this.#asked = this.#asked.filter((question) => question.state === "waiting");
    if (wasFull) this.#parts.clock.immediate(this.#ask);
  }
}
