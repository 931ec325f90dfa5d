/**
 * The writer's side of confirmed reads: it tells a replica up to which index that has to apply the log.
 *
 *     question ─► commit index and clock are taken ─► the lease is valid │ a round confirms ─► answer
 *
 * The order is that of the writer's own reads (execution/node-authority.ts): a process that was paused between the two steps
 * finds its lease run out.
 */
import type { ReadIndexPort } from "../../cluster/member/read-index-port.ts";
import type { ReadIndex, ReadIndexReply } from "../../cluster/replication/message.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { NodeAuthority } from "../../execution/node-authority.ts";

/** Answers that wait for a round. Without a quorum no round ends, and the replicas have long given up the oldest ones. */
const WAITING_MAX = 64;

interface Waiting {
  readonly to: string;
  readonly answer: ReadIndexReply;
  readonly round: number;
}

export class ReadAnswers {
  readonly #port: ReadIndexPort;
  readonly #server: ServerContext;
  readonly #authority: NodeAuthority;
  readonly #waiting: Waiting[] = [];

  constructor(port: ReadIndexPort, server: ServerContext, authority: NodeAuthority) {
    this.#port = port;
    this.#server = server;
    this.#authority = authority;
    port.onQuestion = (from, question) => this.#answer(from, question);
  }

  /** Sends the answers whose round is confirmed. */
  onConfirmed(): void {
    while (this.#waiting.length > 0 && this.#waiting[0]!.round <= this.#authority.confirmed) {
      const { to, answer } = this.#waiting.shift()!;
      // A round of a later epoch says nothing about the time between the two.
      if (answer.epoch === this.#port.epoch) this.#port.answer(to, answer);
    }
  }

  #answer(to: string, { epoch, number }: ReadIndex): void {
    const { store, loading } = this.#server;
    // While a copy of Redis's data is loaded, the log has a part of it. A forwarded read gets -LOADING.
    const isConfirmed =
      this.#authority.isServing && epoch === this.#port.epoch && loading === undefined;
    const answer: ReadIndexReply = {
      type: "read-index-reply",
      epoch,
      number,
      isConfirmed,
      commit: isConfirmed ? this.#port.commitIndex : 0,
      clockMs: isConfirmed ? store.pipeline.time.nowMs() : 0,
    };
    const round = isConfirmed ? this.#authority.roundOfReads() : 0;
    if (round === 0) this.#port.answer(to, answer);
    else if (this.#waiting.push({ to, answer, round }) > WAITING_MAX) this.#waiting.shift();
  }
}
