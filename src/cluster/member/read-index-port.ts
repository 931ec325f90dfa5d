/**
 * Carries a replica's questions for the read index to its writer, and the answers back (routing/reads). They travel like the
 * messages of replication, and may be lost like these. The member learns the commit index from each answer.
 */
import type { Message, ReadIndex, ReadIndexReply } from "../replication/message.ts";
import type { Peers } from "./frame-shipper.ts";
import type { SetMember } from "./set-member.ts";

const NUMBER_BYTES = 6;

export interface ReadIndexPortOptions {
  readonly peers: Pick<Peers, "send">;
  /** Undefined until the node is in a set. */
  member(): Pick<SetMember, "epoch" | "commitIndex" | "receive"> | undefined;
  random(bytes: number): Uint8Array;
}

export class ReadIndexPort {
  readonly #options: ReadIndexPortOptions;
  /** Begins at random, since an answer to an earlier process of this node may still be on its way. */
  #number: number | undefined = undefined;
  onQuestion: ((from: string, question: ReadIndex) => void) | undefined = undefined;
  /** Gets only answers of the epoch that this node follows. */
  onAnswer: ((answer: ReadIndexReply) => void) | undefined = undefined;

  constructor(options: ReadIndexPortOptions) {
    this.#options = options;
  }

  get epoch(): number {
    return this.#options.member()?.epoch ?? 0;
  }

  /** No node has been told of a later commit by this one. The store's own commit index may be behind this. */
  get commitIndex(): number {
    return this.#options.member()?.commitIndex ?? 0;
  }

  /** Sends a question, and returns its number. */
  ask(writerId: string): number {
    const { peers, random } = this.#options;
    this.#number ??= Buffer.from(random(NUMBER_BYTES)).readUIntLE(0, NUMBER_BYTES);
    const number = ++this.#number;
    peers.send(writerId, { type: "read-index", epoch: this.epoch, number }, undefined);
    return number;
  }

  answer(to: string, answer: ReadIndexReply): void {
    this.#options.peers.send(to, answer, undefined);
  }

  /** Returns false for the messages of replication, which are the member's. */
  receive(from: string, message: Message): boolean {
    if (message.type === "read-index") {
      this.onQuestion?.(from, message);
      return true;
    }
    if (message.type !== "read-index-reply") return false;
    if (message.epoch !== this.epoch) return true;
    if (message.commit > this.commitIndex)
      this.#options.member()?.receive(from, message, undefined);
    this.onAnswer?.(message);
    return true;
  }
}
