/**
 * The messages between a gateway and a node, on the gateway's link of the purpose `forward`. A node never dials a gateway, and knows
 * one only while that link lasts.
 *
 *     part 1   JSON with a `type`
 *     part 2   a body, for some types
 *
 *     type      from     fields                  body
 *     hello     gateway  address, version                               the first message of the link
 *     settings  node     values, needsPassword, passwords               all shared directives, and later each change
 *     commands  node     hidden                                         its `rename-command`; also to other nodes (node-rules.ts)
 *     set       node     version                 the document of its replica set
 *     question  either   number                  a request              a gateway runs it; a node asks its other gateways
 *     answers   either   number, senders         their replies in a row
 *
 * A reader skips a type or a field that it does not know.
 */
import { z } from "zod";
import type { Clock } from "../../base/clock.ts";
import type { Link, LinkHandlers } from "../../cluster/transport/transport.ts";
import type { NodeAnswer } from "../../execution/other-nodes.ts";

const CHANNEL_GATEWAYS = 16;
const TEXT_LENGTH_MAX = 300;
/** Further replies are left out, so that all fit one message. */
const ANSWER_BYTES_MAX = 60 * 2 ** 20;
const NO_BODY = Buffer.alloc(0);

const text = z.string().max(TEXT_LENGTH_MAX);
const headSchema = z.discriminatedUnion("type", [
  z.object({ type: z.literal("hello"), address: text, version: text }),
  z.object({
    type: z.literal("settings"),
    values: z.record(z.string(), z.string()),
    needsPassword: z.boolean(),
    /** The rules for `requirepass` and `requirepass-also`. dkv 0.14.0 leaves them out. */
    passwords: z.array(z.string().regex(/^#[0-9a-f]{64}$/)).optional(),
  }),
  z.object({ type: z.literal("commands"), hidden: z.record(z.string(), z.string()) }),
  z.object({ type: z.literal("set"), version: z.int() }),
  z.object({ type: z.literal("question"), number: z.int() }),
  z.object({
    type: z.literal("answers"),
    number: z.int(),
    senders: z.array(z.object({ nodeId: text, length: z.int().min(0) })),
  }),
]);

export type GatewayMessage = z.infer<typeof headSchema>;

export interface GatewayHandlers {
  onUp?(link: Link): void;
  onDown(link: Link): void;
  /** `body` is the receiver's own. */
  onMessage(link: Link, message: GatewayMessage, body: Buffer): void;
}

/** Returns handlers that give the messages of this file to `own`, and everything else to `others`. */
export function withGatewayMessages(own: GatewayHandlers, others: LinkHandlers): LinkHandlers {
  return {
    onMessage: (message) => {
      if (message.channel !== CHANNEL_GATEWAYS) {
        others.onMessage(message);
        return;
      }
      const [head = NO_BODY, body = NO_BODY] = message.parts;
      const parsed = parseHead(head);
      if (parsed !== undefined) own.onMessage(message.link, parsed, Buffer.from(body));
    },
    onUp: (link) => {
      own.onUp?.(link);
      others.onUp(link);
    },
    onDown: (link, reason) => {
      own.onDown(link);
      others.onDown(link, reason);
    },
    onDrain: (link) => others.onDrain(link),
    isAwaited: (link) => others.isAwaited?.(link) === true,
  };
}

/** Returns false if the link is down or full. `body` must never change. */
export function sendMessage(link: Link, message: GatewayMessage, body?: Uint8Array): boolean {
  const head = Buffer.from(JSON.stringify(message));
  return link.send(CHANNEL_GATEWAYS, body === undefined ? [head] : [head, body]);
}

export function sendAnswers(link: Link, number: number, answers: readonly NodeAnswer[]): void {
  const sent: NodeAnswer[] = [];
  let bytes = 0;
  for (const answer of answers) {
    bytes += answer.reply.length;
    if (bytes <= ANSWER_BYTES_MAX) sent.push(answer);
  }
  const senders = sent.map(({ nodeId, reply }) => ({ nodeId, length: reply.length }));
  const body = Buffer.concat(sent.map(({ reply }) => reply));
  sendMessage(link, { type: "answers", number, senders }, body);
}

function parseHead(head: Uint8Array): GatewayMessage | undefined {
  try {
    return headSchema.parse(JSON.parse(Buffer.from(head).toString("utf8")));
  } catch {
    return undefined;
  }
}

interface Question {
  readonly link: Link;
  end(answers: NodeAnswer[]): void;
}

/** The questions that one end has sent, until their answers come. */
export class OpenQuestions {
  readonly #clock: Clock;
  readonly #open = new Map<number, Question>();
  #lastNumber = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves with no answers if the link ends, or after `waitMs`. */
  ask(link: Link, request: Buffer, waitMs: number): Promise<NodeAnswer[]> {
    return new Promise((resolve) => {
      const number = ++this.#lastNumber;
      const end = (answers: NodeAnswer[]): void => {
        timer.cancel();
        this.#open.delete(number);
        resolve(answers);
      };
      const timer = this.#clock.after(waitMs, () => end([]));
      this.#open.set(number, { link, end });
      if (!sendMessage(link, { type: "question", number }, request)) end([]);
    });
  }

  onAnswers({ number, senders }: Extract<GatewayMessage, { type: "answers" }>, body: Buffer): void {
    let at = 0;
    const answers = senders.map(({ nodeId, length }) => {
      at += length;
      return { nodeId, reply: body.subarray(at - length, at) };
    });
    this.#open.get(number)?.end(answers);
  }

  onDown(link: Link): void {
    for (const question of this.#open.values()) if (question.link === link) question.end([]);
  }
}
