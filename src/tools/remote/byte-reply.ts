/** Replies as values for tools that read keys. Strings are latin1, one character for each byte, so binary data stays whole. */

/** An error reply. It is no Error: a stack for each would be costly. */
export class RefusedCommand {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** An integer beyond 2^53 is rounded. A map of RESP3 is an array of names and values. */
export type ByteReply = string | number | null | RefusedCommand | readonly ByteReply[];

/** The words of a command, as latin1. */
export type ByteWords = readonly string[];

/** REQUIRES: one whole reply. */
export function decodeBytes(reply: Buffer): ByteReply {
  const text = reply.toString("latin1");
  let at = 0;
  const next = (): ByteReply => {
    const marker = text[at];
    const end = text.indexOf("\r", at);
    const line = text.slice(at + 1, end);
    at = end + 2;
    if (marker === "+") return line;
    if (marker === "-") return new RefusedCommand(line);
    const count = Number(line);
    if (marker === ":") return count;
    if (marker === "_" || count < 0) return null;
    if (marker === "$") {
      at += count + 2;
      return text.slice(end + 2, at - 2);
    }
    if (!"*>~%".includes(marker!)) return line;
    const items: ByteReply[] = [];
    for (let left = marker === "%" ? count * 2 : count; left > 0; left--) items.push(next());
    return items;
  };
  return next();
}

/** Returns the elements of an array; none for any other reply. */
export function itemsOf<T = ByteReply>(reply: ByteReply | undefined): readonly T[] {
  return Array.isArray(reply) ? reply : [];
}

/** Returns an array of names and values as a map. */
export function pairsOf<T = ByteReply>(reply: ByteReply | undefined): Map<string, T> {
  const items = itemsOf(reply);
  const pairs = new Map<string, T>();
  for (let at = 0; at + 1 < items.length; at += 2) pairs.set(`${items[at]}`, items[at + 1] as T);
  return pairs;
}

export function isUnknownCommand(reply: ByteReply | undefined): boolean {
  return reply instanceof RefusedCommand && /^ERR unknown (sub)?command/i.test(reply.text);
}
