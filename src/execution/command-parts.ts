/**
 * Divides a command with very many arguments into commands that have the same effect together, so that other work can run between.
 *
 *     ZADD key NX 1 a 2 b 3 c   ─►   ZADD key NX 1 a 2 b   ZADD key NX 3 c
 */
import { QUOTA_MS } from "../base/scheduler.ts";
import type { ReplyWriter } from "../resp/reply-writer.ts";
import { Request } from "../resp/request.ts";
import { integerArgument, isWord } from "./arguments.ts";
import type { CommandSpec } from "./table/command-table.ts";
import type { Division } from "./table/own-flags.ts";

/** A command with so many arguments takes some tens of milliseconds, and runs whole. */
export const WHOLE_ARGUMENTS_MAX = 8192;
/** The same for a command that only reads. Other clients run while a whole one waits for the disk, but not between parts. */
export const WHOLE_READ_ARGUMENTS_MAX = 65_536;
const HEAVY_ITEM_WEIGHT = 8;
/** No command with so few arguments is divided. */
export const FEW_ARGUMENTS_MAX = WHOLE_ARGUMENTS_MAX / HEAVY_ITEM_WEIGHT;
/** Words between the key and FIELDS, as in HSETEX key XX FNX EX 10 FIELDS, or after the items. */
const OPTION_WORDS_MAX = 4;
/** Words between the key and ITEMS of BF.INSERT. */
const SETTING_WORDS_MAX = 8;

/** Items of one part. Each may read a block from the disk; larger parts write a page less often. */
const PART_ITEMS_MIN = 32;
const PART_ITEMS_MAX = 2048;

/** Returns the number of words that each part repeats. */
function headWordsOf(
  { headWords, options, countWord, lastWord }: Division,
  request: Request,
): number {
  let at = headWords;
  if (lastWord !== undefined) {
    while (at < headWords + SETTING_WORDS_MAX && !isWord(request, at, lastWord)) at++;
    return at + 1;
  }
  if (countWord !== undefined) {
    while (at < headWords + OPTION_WORDS_MAX && !isWord(request, at, countWord)) at++;
    return at + 2;
  }
  const end = Math.min(request.count, headWords + options.length);
  while (at < end && options.some((option) => isWord(request, at, option))) at++;
  return at;
}

/** Returns the index after the last item. */
function endOfItems({ headWords, itemWords, hasTail }: Division, request: Request): number {
  if (hasTail !== true) return request.count;
  return headWords + integerArgument(request, headWords - 1) * itemWords;
}

export function isDivided({ division, mayWrite }: CommandSpec, request: Request): boolean {
  const wholeMax = mayWrite ? WHOLE_ARGUMENTS_MAX : WHOLE_READ_ARGUMENTS_MAX;
  if (division === undefined) return false;
  if (request.count * (division.hasHeavyItems ? HEAVY_ITEM_WEIGHT : 1) <= wholeMax) return false;
  const head = headWordsOf(division, request);
  const end = endOfItems(division, request);
  if (!(end <= request.count && request.count - end <= OPTION_WORDS_MAX)) return false;
  const items = (end - head) / division.itemWords;
  const { countWord, lastWord } = division;
  if (lastWord !== undefined) return isWord(request, head - 1, lastWord);
  if (countWord === undefined) return Number.isInteger(items);
  return isWord(request, head - 2, countWord) && integerArgument(request, head - 1) === items;
}

/** Replaces argument `index` of a part by `count`. The part then has bytes of its own. */
function setCount(part: Request, index: number, count: number): void {
  const words: Uint8Array[] = [];
  for (let at = 0, length = 0; at < part.count; at++) {
    if (part.isLarge(at)) continue;
    const word = at === index ? Buffer.from(`${count}`) : part.pieces(at)[0]!;
    words.push(word);
    part.starts[at] = length;
    length += word.length;
    part.ends[at] = length;
  }
  part.bytes = Buffer.concat(words);
}

export class CommandParts {
  readonly #division: Division;
  readonly #request: Request;
  readonly #headWords: number;
  readonly #end: number;
  #next: number;
  #items = PART_ITEMS_MIN;
  #sum = 0;
  /** The elements of a reply that may end early. They wait here until their number is known. */
  readonly #elements: Buffer[] = [];

  /** REQUIRES: isDivided(). */
  constructor(spec: CommandSpec, request: Request) {
    this.#division = spec.division!;
    this.#request = request;
    this.#headWords = this.#next = headWordsOf(this.#division, request);
    this.#end = endOfItems(this.#division, request);
  }

  get isDone(): boolean {
    return this.#next === this.#end;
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
    this.#next = Math.min(this.#end, from + this.#items * this.#division.itemWords);
    const part = new Request();
    const tail = head + this.#next - from;
    part.count = tail + count - this.#end;
    part.reserve(part.count);
    part.bytes = bytes;
    part.large = large;
    part.starts.set(starts.subarray(0, head));
    part.ends.set(ends.subarray(0, head));
    part.starts.set(starts.subarray(from, this.#next), head);
    part.ends.set(ends.subarray(from, this.#next), head);
    part.starts.set(starts.subarray(this.#end, count), tail);
    part.ends.set(ends.subarray(this.#end, count), tail);
    const { countWord, hasTail, itemWords } = this.#division;
    if (countWord !== undefined || hasTail === true)
      setCount(part, head - 1, (this.#next - from) / itemWords);
    return part;
  }

  /** Whether a part with this line as its reply has refused to write, so that no other part may. */
  isRefusal(line: string): boolean {
    return this.#division.reply === "all" && line === "0";
  }

  /** Writes what precedes the replies of the parts. */
  beginReply(writer: ReplyWriter): void {
    const { reply, itemWords } = this.#division;
    if (reply === "array") writer.array((this.#request.count - this.#headWords) / itemWords);
  }

  /** Called with a part's duration, and its reply, which begins at `start`. Leaves only what belongs to the whole reply. */
  note(writer: ReplyWriter, start: number, durationMs: number): void {
    const items = durationMs < QUOTA_MS ? this.#items * 2 : this.#items >> 1;
    this.#items = Math.max(PART_ITEMS_MIN, Math.min(PART_ITEMS_MAX, items));
    const { reply } = this.#division;
    if (reply === "array") {
      writer.removeLine(start);
      return;
    }
    const isSummed = reply === "sum" || reply === "any" || reply === "booleans";
    this.#sum = Number(writer.lineAt(start)) + (isSummed ? this.#sum : 0);
    if (reply === "booleans") this.#keepElements(writer, start);
    writer.truncate(start);
  }

  #keepElements(writer: ReplyWriter, start: number): void {
    writer.removeLine(start);
    const elements = Buffer.from(writer.buffer.subarray(start, writer.length));
    this.#elements.push(elements);
    const isShort = this.#sum < this.#next - this.#headWords;
    if (isShort || elements.includes("-")) this.#next = this.#end;
  }

  /** Writes what follows the replies of the parts. */
  endReply(writer: ReplyWriter): void {
    const { reply } = this.#division;
    if (reply === "ok") writer.ok();
    else if (reply === "booleans") {
      writer.array(this.#sum);
      for (const elements of this.#elements) writer.raw(elements);
    } else if (reply !== "array")
      writer.integer(reply === "any" ? Math.min(1, this.#sum) : this.#sum);
  }
}
