/** Turns replies of RESP2 into ConsoleReply while they arrive. The rest of a string that is cut is never in memory. */
import type { ConsoleReply, RunOptions } from "./answers.ts";

const LF = 0x0a;
const LINE_END_BYTES = 2;
/** About what a value takes in memory and in JSON, besides its bytes. */
const VALUE_BYTES = 16;

export class ReplyDecoder {
  readonly replies: ConsoleReply[] = [];
  readonly bytesMax = 16 * 1024 * 1024;
  /** About the size of all values so far as JSON. */
  keptBytes = 0;
  readonly #stringBytesMax: number;
  readonly #cutFrom: number;
  readonly #arrays: { readonly values: ConsoleReply[]; readonly length: number }[] = [];
  /** The unfinished line, or the kept part of the unfinished string. */
  #text = "";
  #stringLength = 0;
  /** Bytes of the string that are still to come, its line end included. */
  #bytesLeft = 0;

  constructor({ stringBytesMax = Number.POSITIVE_INFINITY, cutFrom = 0 }: RunOptions = {}) {
    this.#cutFrom = cutFrom;
    this.#stringBytesMax = stringBytesMax;
  }

  push(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;)
      at = this.#bytesLeft > 0 ? this.#readString(chunk, at) : this.#readLine(chunk, at);
  }

  #readString(chunk: Buffer, at: number): number {
    const length = this.#stringLength;
    const end = Math.min(chunk.length, at + this.#bytesLeft);
    const from = length > this.#stringBytesMax ? this.#cutFrom : 0;
    const to = Math.min(length, from + this.#stringBytesMax);
    // The place of the string's first byte is before the chunk if earlier chunks had a part.
    const start = at + this.#bytesLeft - LINE_END_BYTES - length;
    const within = (offset: number) => Math.max(at, Math.min(end, start + offset));
    const kept = chunk.toString("latin1", within(from), within(to));
    this.#text += kept;
    // A control byte has six characters in JSON.
    this.keptBytes += JSON.stringify(kept).length;
    this.#bytesLeft -= end - at;
    if (this.#bytesLeft > 0) return end;
    const text = this.#takeText();
    this.#add(text.length < length ? { cut: text, length } : text);
    return end;
  }

  #readLine(chunk: Buffer, at: number): number {
    const end = chunk.indexOf(LF, at) + 1 || chunk.length;
    this.#text += chunk.toString("latin1", at, end);
    this.keptBytes += end - at;
    if (chunk[end - 1] !== LF) return end;
    const line = this.#takeText();
    this.#begin(line[0]!, line.slice(1, -LINE_END_BYTES));
    return end;
  }

  #takeText(): string {
    const text = this.#text;
    this.#text = "";
    return text;
  }

  #begin(marker: string, rest: string): void {
    const number = Number(rest);
    if (marker === "+") this.#add(rest);
    else if (marker === "-") this.#add({ error: rest });
    else if (marker === ":") this.#add(Number.isSafeInteger(number) ? number : rest);
    else if (number < 0) this.#add(null);
    else if (marker === "$") {
      this.#stringLength = number;
      this.#bytesLeft = number + LINE_END_BYTES;
    } else if (number === 0) this.#add([]);
    else this.#arrays.push({ values: [], length: number });
  }

  #add(first: ConsoleReply): void {
    let value = first;
    for (;;) {
      this.keptBytes += VALUE_BYTES;
      const array = this.#arrays.at(-1);
      (array?.values ?? this.replies).push(value);
      if (array === undefined || array.values.length < array.length) return;
      value = this.#arrays.pop()!.values;
    }
  }
}
