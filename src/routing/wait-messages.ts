/**
 * The messages of a client that waits for elements at another node (remote-waits.ts, server/peers/peer-waits.ts).
 *
 *     unit, and its `client`      reply
 *     command   the ticket        the command's own, or  +WAITS <link> <timeout in ms> [<argument index>=<text> …]
 *     poll      0                 +READY <link> [<ticket> …]
 *     unwait    the ticket        +READY <link>. A WAIT with that ticket is answered now (copy-wait.ts)
 *     unwait    a client's id     the same; that client has gone (peer-link.ts)
 *
 * A ticket names one wait. `link` names the owner's list of the sender's waits: another name means that the list was lost.
 * No command that can wait answers with a simple string. A node sends poll only to a node that has answered WAITS.
 */
import type { ResolvedArguments } from "../execution/clients/elements-missing.ts";

/** Tickets lie between the ids of clients and the numbers of watches. */
export const FIRST_TICKET = 2 ** 51;
const PLUS = 0x2b;

export function isTicket(number: number): boolean {
  return number >= FIRST_TICKET && number < 2 * FIRST_TICKET;
}

export interface WaitsReply {
  readonly link: string;
  /** 0: for ever. */
  readonly timeoutMs: number;
  readonly resolved: ResolvedArguments;
}

export function waitsLine({ link, timeoutMs, resolved }: WaitsReply): string {
  return ["WAITS", link, timeoutMs, ...resolved.map((each) => each.join("="))].join(" ");
}

/** Returns undefined for the command's own reply. */
export function decodeWaits(reply: Buffer): WaitsReply | undefined {
  if (reply[0] !== PLUS) return undefined;
  const [link = "", timeout, ...rest] = wordsOf(reply);
  const pairs = rest.map((each) => each.split("="));
  return {
    link,
    timeoutMs: Number(timeout),
    resolved: pairs.map(([index, text = ""]) => [Number(index), text]),
  };
}

export function encodeReady(link: string, tickets: Iterable<number>): Buffer {
  return Buffer.from(`${["+READY", link, ...tickets].join(" ")}\r\n`);
}

export function decodeReady(reply: Buffer): { link: string; tickets: number[] } {
  const [link = "", ...tickets] = wordsOf(reply);
  return { link, tickets: tickets.map(Number) };
}

function wordsOf(reply: Buffer): string[] {
  return reply.toString("latin1").trimEnd().split(" ").slice(1);
}
