/**
 * The FILTER of VSIM. The shunting-yard algorithm turns it into a program for a stack, so nesting needs no recursion.
 * An element does not match if it has no attributes, or lacks a selected member.
 */
import { CommandError } from "../../base/reply-errors.ts";
import { parseDouble } from "../../base/text/double.ts";
import { type AttributeValue, selectValues, TextCursor } from "./attribute-values.ts";

interface Operator {
  readonly precedence: number;
  apply(left: AttributeValue, right: AttributeValue): number | boolean;
}

type Instruction = Operator | { readonly value: AttributeValue } | { readonly name: string };
type Token = Instruction | "(" | ")";

export const FILTER_BYTES_MAX = 256 * 1024;
/** Work is counted as bytes that are read. */
const VALUE_WORK = 16;
const DECIMAL_WORK = 32;
const HEXADECIMAL_WORK = 16_384;
const WORK_MAX = 1 << 25;
const TOO_MUCH_WORK =
  "ERR the FILTER needs too much work for one element: search its long attributes less often";
const NUMERIC_BYTES_MAX = 255;
const PREFIX_BYTES = 8;
const NUMBER = /-?[\d.eE]*/y;
const SELECTOR = /\.([\w-]+|(?=\0|$))/y;
const SIGN = /\*\*|[<>=!]=|&&|\|\||and|or|not|in|[-+*/%!<>()]/y;
const WORD = /[a-zA-Z+\-*/%!()<>=|&]*/y;

/** The work on the current element. */
let work = 0;

function spend(amount: number): void {
  work += amount;
  if (work > WORK_MAX) throw new CommandError(TOO_MUCH_WORK);
}

function numberOf(value: AttributeValue): number {
  if (typeof value === "number") return value;
  if (typeof value !== "string" || value.length > NUMERIC_BYTES_MAX) return 0;
  spend(/0x/i.test(value) ? HEXADECIMAL_WORK : DECIMAL_WORK + 4 * value.length);
  return parseDouble(value.replace(/^[\t-\r ]+/, "")) ?? 0;
}

const isTrue = (value: AttributeValue): boolean => value !== 0 && value !== "" && value !== null;

function areEqual(a: AttributeValue, b: AttributeValue): boolean {
  if (a === null || b === null || (typeof a === "string" && typeof b === "string")) return a === b;
  return numberOf(a) === numberOf(b);
}

/** Why not includes(): its time can be the product of both lengths. */
function hasSubstring(text: string, wanted: string): boolean {
  const prefix = wanted.slice(0, PREFIX_BYTES);
  for (let at = text.indexOf(prefix); at >= 0; at = text.indexOf(prefix, at + 1)) {
    spend(VALUE_WORK + wanted.length);
    if (text.startsWith(wanted, at)) return true;
  }
  return false;
}

function isIn(a: AttributeValue, b: AttributeValue): boolean {
  if (Array.isArray(b)) return b.some((each) => areEqual(a, each));
  return typeof a === "string" && typeof b === "string" && hasSubstring(b, a);
}

/** C's pow() has numbers in two cases where JavaScript has NaN. */
const power = (a: number, b: number): number =>
  a === 1 || (a === -1 && Math.abs(b) === Infinity) ? 1 : a ** b;

function workOf(value: AttributeValue): number {
  if (typeof value === "string") return value.length;
  return Array.isArray(value) ? value.reduce((sum, each) => sum + VALUE_WORK + workOf(each), 0) : 0;
}

const numeric = (
  precedence: number,
  apply: (a: number, b: number) => number | boolean,
): Operator => ({
  precedence,
  apply: (a, b) => apply(numberOf(a), numberOf(b)),
});

const OR: Operator = { precedence: 0, apply: (a, b) => isTrue(a) || isTrue(b) };
const AND: Operator = { precedence: 1, apply: (a, b) => isTrue(a) && isTrue(b) };
const POWER = numeric(5, power);
const NOT: Operator = { precedence: 6, apply: (_, b) => !isTrue(b) };
const SIGNS: Readonly<Record<string, Token>> = {
  "(": "(",
  ")": ")",
  or: OR,
  "||": OR,
  and: AND,
  "&&": AND,
  "==": { precedence: 2, apply: areEqual },
  "!=": { precedence: 2, apply: (a, b) => !areEqual(a, b) },
  in: { precedence: 2, apply: isIn },
  "<": numeric(2, (a, b) => a < b),
  "<=": numeric(2, (a, b) => a <= b),
  ">": numeric(2, (a, b) => a > b),
  ">=": numeric(2, (a, b) => a >= b),
  "+": numeric(3, (a, b) => a + b),
  "-": numeric(3, (a, b) => a - b),
  "*": numeric(4, (a, b) => a * b),
  "/": numeric(4, (a, b) => a / b),
  "%": numeric(4, (a, b) => a % b),
  "**": POWER,
  not: NOT,
  "!": NOT,
};

/** A mistake at the end, or in the order of tokens, shows the whole text. */
function refuse({ text, at }: TextCursor): never {
  const near = text.endsWith("\0") ? text.slice(at, -1) : text.slice(at) || text;
  throw new CommandError(`ERR syntax error in FILTER expression near: ${near}`);
}

function readScalar(cursor: TextCursor): AttributeValue {
  const first = cursor.peek();
  if (/[\d-]/.test(first)) return cursor.number(NUMBER) ?? refuse(cursor);
  return (/["']/.test(first) ? cursor.quoted() : undefined) ?? refuse(cursor);
}

function readTuple(cursor: TextCursor): AttributeValue {
  const values = [];
  while (!cursor.accept("]")) {
    values.push(readScalar(cursor));
    if (!cursor.accept(",") && cursor.peek() !== "]") refuse(cursor);
  }
  return values;
}

function readToken(cursor: TextCursor, previous: Token = "("): Token {
  const expectsValue = previous === "(" || (previous !== ")" && "apply" in previous);
  const first = cursor.peek();
  const isNegative = first === "-" && expectsValue && /\d/.test(cursor.text.charAt(cursor.at + 1));
  if (isNegative || /[\d"']/.test(first)) return { value: readScalar(cursor) };
  if (first === ".") return { name: (cursor.take(SELECTOR) || refuse(cursor)).slice(1) };
  if (cursor.accept("[")) return { value: readTuple(cursor) };
  return (
    SIGNS[cursor.take(SIGN)] ?? (cursor.take(WORD) === "null" ? { value: null } : refuse(cursor))
  );
}

/** Returns undefined if the parentheses do not match. */
function postfixOf(tokens: readonly Token[]): Instruction[] | undefined {
  const program: Instruction[] = [];
  const waiting: (Operator | "(")[] = [];
  const release = (precedenceMin: number): void => {
    for (
      let top = waiting.at(-1);
      typeof top === "object" && top.precedence >= precedenceMin;
      top = waiting.at(-1)
    ) {
      program.push(top);
      waiting.pop();
    }
  };
  for (const token of tokens) {
    if (token === "(") waiting.push(token);
    else if (token === ")") {
      release(0);
      if (waiting.pop() === undefined) return undefined;
    } else if ("apply" in token) {
      release(token.precedence + Number(token === POWER));
      waiting.push(token);
    } else program.push(token);
  }
  release(0);
  return waiting.length === 0 ? program : undefined;
}

export class AttributeFilter {
  readonly byteLength: number;
  readonly #program: readonly Instruction[];
  readonly #names = new Set<string>();

  /** Throws a CommandError. The text has one character a byte, and ends at a zero byte. */
  constructor(text: string) {
    this.byteLength = text.length;
    const cursor = new TextCursor(text.slice(0, text.indexOf("\0") + 1 || undefined));
    const tokens: Token[] = [];
    while (cursor.peek() > "\0") tokens.push(readToken(cursor, tokens.at(-1)));
    cursor.at = 0;
    this.#program = postfixOf(tokens) ?? refuse(cursor);
    let depth = 0;
    for (const instruction of this.#program) {
      if ("name" in instruction) this.#names.add(instruction.name);
      if (instruction !== NOT) depth += "apply" in instruction ? -1 : 1;
      if (depth < 1) refuse(cursor);
    }
    if (depth !== 1) refuse(cursor);
  }

  /** The work of the last call of matches(), of any filter. */
  get work(): number {
    return work;
  }

  matches(attributes: string): boolean {
    work = VALUE_WORK * this.#program.length;
    const values = attributes === "" ? undefined : selectValues(attributes, this.#names);
    if (values === undefined) return false;
    const stack: AttributeValue[] = [];
    for (const instruction of this.#program) {
      if ("apply" in instruction) {
        const right = stack.pop()!;
        spend(workOf(right));
        stack.push(Number(instruction.apply(instruction === NOT ? null : stack.pop()!, right)));
      } else stack.push("name" in instruction ? values.get(instruction.name)! : instruction.value);
    }
    return isTrue(stack[0]!);
  }
}
