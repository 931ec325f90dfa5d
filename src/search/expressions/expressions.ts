/** The expressions of APPLY and FILTER. */
import { CommandError } from "../../base/reply-errors.ts";
import { QueryText, unsupported } from "../text/query-text.ts";
import { withoutEscapes } from "../text/words.ts";
import { ROW_FUNCTIONS } from "./row-functions.ts";
import {
  compareRowValues,
  type PlainValue,
  plainOf,
  toNumber,
  type ValueRow,
} from "./row-values.ts";

export type Expression = (row: ValueRow) => PlainValue;
type Operator = (left: Expression, right: Expression) => Expression;

const SOURCE_BYTES_MAX = 8192;

const arithmetic =
  (compute: (left: number, right: number) => number): Operator =>
  (left, right) =>
  (row) =>
    compute(toNumber(left(row)), toNumber(right(row)));
const comparison =
  (holds: (order: number) => boolean): Operator =>
  (left, right) =>
  (row) =>
    Number(holds(compareRowValues(left(row), right(row))));

/** From the weakest binding to the strongest. A longer operator comes before its start. */
const LEVELS: readonly Readonly<Record<string, Operator>>[] = [
  { "||": (left, right) => (row) => (left(row) || right(row) ? 1 : 0) },
  { "&&": (left, right) => (row) => (left(row) && right(row) ? 1 : 0) },
  {
    "==": comparison((order) => order === 0),
    "!=": comparison((order) => order !== 0),
    "<=": comparison((order) => order <= 0),
    ">=": comparison((order) => order >= 0),
    "<": comparison((order) => order < 0),
    ">": comparison((order) => order > 0),
  },
  { "+": arithmetic((a, b) => a + b), "-": arithmetic((a, b) => a - b) },
  {
    "*": arithmetic((a, b) => a * b),
    "/": arithmetic((a, b) => a / b),
    "%": arithmetic((a, b) => a % b),
  },
  { "^": arithmetic(Math.pow) },
];

/** `need` is called with each property that the expression reads. Throws a CommandError. */
export function parseExpression(source: string, need: (property: string) => void): Expression {
  if (source.length > SOURCE_BYTES_MAX)
    throw new CommandError(`ERR an expression has at most ${SOURCE_BYTES_MAX} bytes`);
  const text = new QueryText(source);
  const expression = new ExpressionParser(text, need).binary(0);
  text.expectEnd();
  return expression;
}

class ExpressionParser {
  readonly #text: QueryText;
  readonly #need: (property: string) => void;

  constructor(text: QueryText, need: (property: string) => void) {
    this.#text = text;
    this.#need = need;
  }

  binary(level: number): Expression {
    const operators = LEVELS[level];
    if (operators === undefined) return this.#text.nested(() => this.#unary());
    let left = this.binary(level + 1);
    for (;;) {
      const token = Object.keys(operators).find((each) => this.#text.take(each));
      if (token === undefined) return left;
      left = operators[token]!(left, this.binary(level + 1));
    }
  }

  #unary(): Expression {
    const sign = this.#text.match(/[!-]/y);
    if (sign === undefined) return this.#atom();
    const operand = this.binary(LEVELS.length);
    return sign === "!" ? (row) => Number(!operand(row)) : (row) => -toNumber(operand(row));
  }

  #atom(): Expression {
    const text = this.#text;
    if (text.isAt("(")) return this.#inParentheses();
    if (text.take("@")) {
      const property = withoutEscapes(text.word());
      this.#need(property);
      return (row) => plainOf(row.get(property));
    }
    const literal = this.#literal();
    if (literal !== undefined) return () => literal;
    const name = text.word();
    if (!text.isAt("(")) throw text.error();
    return this.#call(name);
  }

  #call(name: string): Expression {
    const text = this.#text;
    const called = ROW_FUNCTIONS.get(name.toLowerCase());
    if (called === undefined) throw unsupported(`The function ${name}`);
    text.expect("(");
    const operands = [this.binary(0)];
    while (text.take(",")) operands.push(this.binary(0));
    if (operands.length < called.argumentsMin || operands.length > called.argumentsMax)
      throw text.error(`Wrong number of arguments for ${name}`);
    text.expect(")");
    return (row) => called.compute(...operands.map((operand) => operand(row)));
  }

  #literal(): PlainValue {
    const quoted = this.#text.quoted();
    if (quoted !== undefined) return withoutEscapes(quoted);
    const digits = this.#text.match(/(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|inf\b/iy);
    return digits && toNumber(digits);
  }

  #inParentheses(): Expression {
    this.#text.expect("(");
    const expression = this.binary(0);
    this.#text.expect(")");
    return expression;
  }
}
