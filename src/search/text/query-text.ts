/** A position in the text of a query or an expression, and the tokens there. Errors name the position. */
import { CommandError } from "../../base/reply-errors.ts";
import { isBlank, wordEnd } from "./words.ts";

const DEPTH_MAX = 128;
const SHOWN_BYTES = 24;

/** The error for a part of Redis's search that dkv lacks. */
export function unsupported(name: string): CommandError {
  return new CommandError(`ERR ${name} is not supported by dkv's search`);
}

export class QueryText {
  readonly source: string;
  at = 0;
  #depth = 0;

  constructor(source: string) {
    this.source = source;
  }

  /** Passes white space. Returns the next character; undefined at the end. */
  peek(): string | undefined {
    while (isBlank(this.source[this.at])) this.at++;
    return this.source[this.at];
  }

  isAt(token: string): boolean {
    this.peek();
    return this.source.startsWith(token, this.at);
  }

  take(token: string): boolean {
    this.peek();
    return this.takeAdjacent(token);
  }

  /** As take(), but no white space may come first. */
  takeAdjacent(token: string): boolean {
    if (!this.source.startsWith(token, this.at)) return false;
    this.at += token.length;
    return true;
  }

  expect(token: string): void {
    if (!this.take(token)) throw this.error();
  }

  expectEnd(): void {
    if (this.peek() !== undefined) throw this.error();
  }

  /** Takes a match of a sticky pattern. */
  match(pattern: RegExp): string | undefined {
    this.peek();
    pattern.lastIndex = this.at;
    const token = pattern.exec(this.source)?.[0];
    this.at += token?.length ?? 0;
    return token;
  }

  get isAtWord(): boolean {
    return wordEnd(this.source, this.at) > this.at;
  }

  /** Takes the word that begins right here, with its escapes. */
  word(): string {
    const start = this.at;
    this.at = wordEnd(this.source, start);
    if (this.at === start) throw this.error();
    return this.source.slice(start, this.at);
  }

  /** Takes all before the first of the characters `ends` that has no backslash. White space at the end is left out. */
  until(ends: string): string {
    const { source, at: start } = this;
    let end = start;
    while (this.at < source.length && !ends.includes(source[this.at]!)) {
      const character = source[this.at];
      this.at = Math.min(source.length, this.at + (character === "\\" ? 2 : 1));
      if (!isBlank(character)) end = this.at;
    }
    return source.slice(start, end);
  }

  /** Takes a text in quotes, with its escapes; undefined if none begins here. */
  quoted(): string | undefined {
    const quote = this.peek();
    if (quote !== '"' && quote !== "'") return undefined;
    const start = ++this.at;
    this.until(quote);
    if (!this.take(quote)) throw this.error("Syntax error", start - 1);
    return this.source.slice(start, this.at - 1);
  }

  nested<T>(parse: () => T): T {
    if (++this.#depth > DEPTH_MAX) throw this.error(`More than ${DEPTH_MAX} levels`);
    const result = parse();
    this.#depth--;
    return result;
  }

  error(problem = "Syntax error", at = this.at): CommandError {
    const near = this.source.slice(at, at + SHOWN_BYTES) || "the end";
    return new CommandError(`${problem} at offset ${at} near ${near}`);
  }
}
