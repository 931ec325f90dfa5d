/** The state of a client that gets messages: its subscriptions, and the messages that are not in its reply buffer yet. */
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { type TopicKind, TopicNames } from "./topics.ts";

/** The part of a client that messages need. */
export interface Recipient {
  readonly reply: ReplyWriter;
  readonly isClosing: boolean;
  /** Sends the messages that were appended to `reply`. REQUIRES: no command of the client is running. */
  sendMessages(): void;
}

export class Subscriber {
  readonly client: Recipient;
  readonly names = new TopicNames();
  /** Memory of the subscriptions. */
  bytes = 0;
  /** Whether the client gets the key events of all replica sets, or only those of this node's set. */
  hearsAllSets = true;
  /** The newest run of messages in the buffer of Deliveries: [start, end). `end` is −1 if there is none. */
  start = 0;
  end = -1;
  /** Starts and ends of the runs before it. */
  readonly earlier: number[] = [];

  constructor(client: Recipient) {
    this.client = client;
  }

  /** The number in a confirmation. Redis counts channels and patterns together, and shard channels apart. */
  count(kind: TopicKind): number {
    const { channel, pattern, shard } = this.names;
    return kind === "shard" ? shard.size : channel.size + pattern.size;
  }
}
