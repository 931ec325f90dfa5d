/** Encodes the requests of one template (row.ts). They are cached as text, and each pass fills in only its own number. */
import { decodeBytes } from "../../src/tools/client/reply-value.ts";
import { commandsIn, type DataSize, memberAt, NUMBER_DIGITS, REQUESTS_MAX } from "./row.ts";

/** <n> is the number of the pass, followed by that of the request. */
export const FIRST_PASS = 400_000;
const INDEX_DIGITS = `${REQUESTS_MAX}`.length;
/** Has the length of the number of a pass. */
const PASS_MARK = "~".repeat(NUMBER_DIGITS - INDEX_DIGITS);
const PLACEHOLDER = /<(key|next|result|new|at|member|n|reply)>/;

const bulk = (word: string) => `$${word.length}\r\n${word}\r\n`;

export class RowStep {
  /** Commands in one request. */
  readonly commandCount: number;
  readonly #size: DataSize;
  readonly #hasReply: boolean;
  /** Encoded text, or a word in which text and names of placeholders alternate. */
  readonly #pieces: (string | string[])[] = [];
  readonly #cached: string[] = [];

  constructor(template: string, size: DataSize) {
    const commands = commandsIn(template);
    this.commandCount = commands.length;
    this.#size = size;
    this.#hasReply = template.includes("<reply>");
    let text = "";
    for (const words of commands) {
      text += `*${words.length}\r\n`;
      for (const word of words) {
        if (PLACEHOLDER.test(word)) {
          this.#pieces.push(text, word.split(PLACEHOLDER));
          text = "";
        } else text += bulk(word);
      }
    }
    this.#pieces.push(text);
  }

  /** Returns the requests [start, end) of a pass. `previous` has the replies of the step before. */
  encode(start: number, end: number, pass: number, previous: readonly Buffer[]): Buffer {
    let text = "";
    for (let index = start; index < end; index++) {
      if (this.#hasReply || this.#cached[index] === undefined)
        this.#cached[index] = this.#request(index, previous[index]);
      text += this.#cached[index];
    }
    return Buffer.from(text.replaceAll(PASS_MARK, `${pass}`), "latin1");
  }

  #request(index: number, previous: Buffer | undefined): string {
    const { keys, elements } = this.#size;
    const key = index % keys;
    // The first position is left out, because the reply 0 means that nothing was found. A hash has counters at the last two.
    const at = 1 + ((key * 37 + Math.floor(index / keys) * 61) % (elements - 3));
    const values: Record<string, string> = {
      key: `key:${key}`,
      next: `key:${(key + 1) % keys}`,
      result: `result:${key}`,
      new: `new:${index}`,
      at: `${at}`,
      member: memberAt(at),
      n: PASS_MARK + `${index}`.padStart(INDEX_DIGITS, "0"),
      reply: this.#hasReply ? lastItem(previous!) : "",
    };
    const fill = (parts: string[]) =>
      parts.map((part, place) => (place % 2 === 0 ? part : values[part])).join("");
    return this.#pieces
      .map((piece) => (typeof piece === "string" ? piece : bulk(fill(piece))))
      .join("");
  }
}

function lastItem(reply: Buffer): string {
  const value = decodeBytes(reply);
  return `${Array.isArray(value) ? value.at(-1) : value}`;
}
