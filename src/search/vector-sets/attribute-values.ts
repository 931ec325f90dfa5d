/**
 * Reads the members that a filter selects from an element's attributes. Texts have one character a byte.
 *
 * Attributes need not be valid JSON. As in Redis, other members are only passed, nothing after the last wanted one is read, the first
 * of two equal names counts, and \u is no escape. An object is no value.
 */

export type AttributeValue = number | string | null | readonly AttributeValue[];

const DEPTH_MAX = 128;
const NUMBER = /[\d+\-.eE]*/y;
const LITERAL = /(true|false|null)(?=[\t-\r ,\]}]|$)/y;
const LITERALS: Readonly<Record<string, AttributeValue>> = { true: 1, false: 0, null: null };
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/** A place in attributes, or in a filter. */
export class TextCursor {
  readonly text: string;
  at = 0;

  constructor(text: string) {
    this.text = text;
  }

  /** Passes white space. Returns the next character, or "" at the end. */
  peek(): string {
    for (; ; this.at++) {
      const code = this.text.charCodeAt(this.at);
      if (code !== 32 && !(code >= 9 && code <= 13)) return this.text.charAt(this.at);
    }
  }

  accept(character: string): boolean {
    if (this.peek() !== character) return false;
    this.at++;
    return true;
  }

  /** Takes the match of a sticky pattern; "" if there is none. */
  take(pattern: RegExp): string {
    pattern.lastIndex = this.at;
    const match = pattern.exec(this.text)?.[0] ?? "";
    this.at += match.length;
    return match;
  }

  /** Takes the string that the next character opens, with its backslashes. Returns undefined if it does not end. */
  quoted(): string | undefined {
    const { text, at: start } = this;
    for (this.at++; this.at < text.length; this.at += text[this.at] === "\\" ? 2 : 1)
      if (text[this.at] === text[start]) return text.slice(start + 1, this.at++);
    return undefined;
  }

  number(pattern: RegExp): number | undefined {
    const number = Number(this.take(pattern) || Number.NaN);
    return Number.isNaN(number) ? undefined : number;
  }
}

function readValue(cursor: TextCursor, depth: number): AttributeValue | undefined {
  const first = cursor.peek();
  if (first === '"')
    return cursor.quoted()?.replace(/\\(.)/gs, (_, escaped) => ESCAPES[escaped] ?? escaped);
  if (first >= "f") return LITERALS[cursor.take(LITERAL)];
  if (!cursor.accept("[")) return first === "." ? undefined : cursor.number(NUMBER);
  const values: AttributeValue[] = [];
  if (cursor.accept("]")) return values;
  do {
    const value = depth < DEPTH_MAX ? readValue(cursor, depth + 1) : undefined;
    if (value === undefined) return undefined;
    values.push(value);
  } while (cursor.accept(","));
  return cursor.accept("]") ? values : undefined;
}

function passValue(cursor: TextCursor): boolean {
  const first = cursor.peek();
  if (first === '"') return cursor.quoted() !== undefined;
  if (first !== "[" && first !== "{") return cursor.take(first >= "f" ? LITERAL : NUMBER) !== "";
  const closer = first === "[" ? "]" : "}";
  let depth = 0;
  for (let next: string = first; next !== ""; next = cursor.peek()) {
    if (next === '"') cursor.quoted();
    else cursor.at++;
    if (next === first) depth++;
    if (next === closer && --depth === 0) return true;
  }
  return false;
}

/** Returns undefined unless each of the names has a value. */
export function selectValues(
  text: string,
  names: ReadonlySet<string>,
): Map<string, AttributeValue> | undefined {
  const cursor = new TextCursor(text);
  const values = new Map<string, AttributeValue>();
  for (let before = "{"; values.size < names.size; before = ",") {
    const name = cursor.accept(before) && cursor.peek() === '"' ? cursor.quoted() : undefined;
    if (name === undefined || !cursor.accept(":")) return undefined;
    if (names.has(name) && !values.has(name)) {
      const value = readValue(cursor, 0);
      if (value === undefined) return undefined;
      values.set(name, value);
    } else if (!passValue(cursor)) return undefined;
  }
  return values;
}
