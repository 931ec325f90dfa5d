/**
 * Divides a write with very many arguments into commands that have the same effect together, so that other work can run between.
 *
 *     ZADD key NX 1 a 2 b 3 c   ─►   ZADD key NX 1 a 2 b   ZADD key NX 3 c
 */
import { Request } from "../resp/request.ts";
import { isWord } from "./arguments.ts";
import type { CommandSpec } from "./table/command-table.ts";
import type { Division } from "./table/own-flags.ts";

/** A command with so many arguments takes some tens of milliseconds, and runs whole. */
export const WHOLE_ARGUMENTS_MAX = 8192;

/** Items of one part. Each may read a block from the disk; larger parts write a page less often. */
const PART_ITEMS_MIN = 32;
const PART_ITEMS_MAX = 2048;
const PART_MS = 4;

/** Returns the number of words that each part repeats. */
function headWordsOf({ headWords, options }: Division, request: Request): number {
  const end = Math.min(request.count, headWords + options.length);
  let at = headWords;
  while (at < end && options.some((option) => isWord(request, at, option))) at++;
  return at;
}

export function isDivided({ division }: CommandSpec, request: Request): boolean {
  if (request.count <= WHOLE_ARGUMENTS_MAX || division === undefined) return false;
  return (request.count - headWordsOf(division, request)) % division.itemWords === 0;
}

export class CommandParts {
  readonly #division: Division;
  readonly #request: Request;
  readonly #headWords: number;
  #next: number;
  #items = PART_ITEMS_MIN;
  #sum = 0;

  /** REQUIRES: isDivided(). */
  constructor(spec: CommandSpec, request: Request) {
    this.#division = spec.division!;
    this.#request = request;
    this.#headWords = this.#next = headWordsOf(this.#division, request);
  }

  get isDone(): boolean {
    return this.#next === this.#request.count;
  }

  /** Whether the next part would begin with a word that its handler takes for an option. */
  get isAtOption(): boolean {
    return this.#division.options.some((option) => isWord(this.#request, this.#next, option));
  }

  /** Returns the next part, which borrows the bytes of the whole. */
  take(): Request {
    const { bytes, starts, ends, large, count } = this.#request;
    const head = this.#headWords;
    const from = this.#next;
    this.#next = Math.min(count, from + this.#items * this.#division.itemWords);
    const part = new Request();
    part.count = head + this.#next - from;
    part.reserve(part.count);
    part.bytes = bytes;
    part.large = large;
    part.starts.set(starts.subarray(0, head));
    part.ends.set(ends.subarray(0, head));
    part.starts.set(starts.subarray(from, this.#next), head);
    part.ends.set(ends.subarray(from, this.#next), head);
    return part;
  }

  /** Whether a part with this line as its reply has refused to write, so that no other part may. */
  isRefusal(line: string): boolean {
    return this.#division.reply === "all" && line === "0";
  }

  /** Called with the line of a part's reply, without its marker, and the part's duration. Returns the reply to all parts so far. */
  note(line: string, durationMs: number): string {
    const items = durationMs < PART_MS ? this.#items * 2 : this.#items >> 1;
    this.#items = Math.max(PART_ITEMS_MIN, Math.min(PART_ITEMS_MAX, items));
    const { reply } = this.#division;
    if (reply === "ok") return `+${line}\r\n`;
    this.#sum = Number(line) + (reply === "sum" ? this.#sum : 0);
    return `:${this.#sum}\r\n`;
  }
}
