/**
 * The messages about users. They use the links of the purpose `forward`, which join all nodes, in either direction.
 *
 *     part 1   JSON: {"isAnswer":false,"version":7,"askedMs":1234.5}
 *     part 2   the users document, if the receiver may lack it
 *
 * `version` is that of the sender's document, 0 without one. An answer repeats `askedMs`, a time on the asking node's clock.
 * Nodes send each other nothing in a cluster that has no users.
 *
 * A gateway adds `"isGateway":true`. The answer to its question has a `loan`, which holds only with those users (lent-leases.ts).
 */
import { z } from "zod";
import type { Link, LinkHandlers } from "../transport/transport.ts";

const CHANNEL_USERS = 4;

const headSchema = z.object({
  isAnswer: z.boolean(),
  version: z.int(),
  askedMs: z.number(),
  isGateway: z.boolean().optional(),
  loan: z.object({ ms: z.number(), usersVersion: z.int() }).optional(),
});

export type UserMessage = z.infer<typeof headSchema> & {
  readonly document?: Uint8Array | undefined;
};

/** Returns the answer to a message, if it has one. `message.document` is borrowed. */
export type UserReceiver = (from: string, message: UserMessage) => UserMessage | undefined;

/** Messages may be lost. */
export interface UserPort {
  /** `onLost` is called when a link to that node has ended. */
  start(receiver: UserReceiver, onLost?: (nodeId: string) => void): void;
  send(to: string, message: UserMessage): void;
  isLinked(nodeId: string): boolean;
}

export class UserLinks implements UserPort {
  readonly #links = new Set<Link>();
  #receiver: UserReceiver | undefined = undefined;
  #onLost: ((nodeId: string) => void) | undefined = undefined;

  /** Returns handlers that take the messages about users, and pass everything else on to `others`. */
  around(others: LinkHandlers): LinkHandlers {
    return {
      onMessage: (message) => {
        const { link } = message;
        if (message.channel === CHANNEL_USERS) this.#receive(link, message.parts);
        else others.onMessage(message);
      },
      onUp: (link) => {
        this.#links.add(link);
        others.onUp(link);
      },
      onDown: (link, reason) => {
        this.#links.delete(link);
        this.#onLost?.(link.peer);
        others.onDown(link, reason);
      },
      onDrain: (link) => others.onDrain(link),
      isAwaited: (link) => others.isAwaited?.(link) === true,
    };
  }

  start(receiver: UserReceiver, onLost?: (nodeId: string) => void): void {
    this.#onLost = onLost;
    this.#receiver = receiver;
  }

  send(to: string, message: UserMessage): void {
    const link = this.#linkTo(to);
    if (link !== undefined) sendOn(link, message);
  }

  isLinked(nodeId: string): boolean {
    return this.#linkTo(nodeId) !== undefined;
  }

  /** Returns the newest link: an older one may lead to a process that has ended. */
  #linkTo(nodeId: string): Link | undefined {
    return [...this.#links].findLast(({ peer }) => peer === nodeId);
  }

  #receive(link: Link, [head, document]: readonly Uint8Array[]): void {
    const fields = head && parseHead(head);
    if (fields === undefined) {
      link.close("a message that cannot be read");
      return;
    }
    const answer = this.#receiver?.(link.peer, { ...fields, document });
    if (answer !== undefined) sendOn(link, answer);
  }
}

function sendOn(link: Link, { document, ...fields }: UserMessage): void {
  const head = Buffer.from(JSON.stringify(fields));
  link.send(CHANNEL_USERS, document === undefined ? [head] : [head, document]);
}

function parseHead(head: Uint8Array): UserMessage | undefined {
  try {
    return headSchema.parse(JSON.parse(Buffer.from(head).toString("utf8")));
  } catch {
    return undefined;
  }
}
