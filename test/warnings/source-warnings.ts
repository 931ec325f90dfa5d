/** Finds each place in `src` that warns an operator, or prints a note. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Node, parseSync, Visitor } from "oxc-parser";

export const SOURCE = join(import.meta.dirname, "../../src");
const WARNS = /(^|[.#])warn$|\b(warnings|notes)\.(push|add)$|\baddNote$/;
/** Many classes have a `note` that records a figure. That of a tool takes one text. */
const NOTES = /(^|[.#])note$/;
/** Tables of the terminal have a colour of that name. */
const COLOUR = /\b(style|styles|colors)\.warn$/;
/** Texts that are collected, and printed elsewhere. */
const COLLECTED = /^.(warning|note): |has no effect|was ignored/i;
/** These have the words above for help texts, or for notes that no operator sees. */
const OTHER_FILES = /directives\.ts$|^execution\/pubsub\/|^search\/|^rdb\/rdb-stream\.ts$/;

export interface SourceWarning {
  /** Below `src`. */
  readonly file: string;
  /** The source of the call or the text, on one line. */
  readonly text: string;
}

export function warningsIn(file: string, source: string): SourceWarning[] {
  const textOf = ({ start, end }: Node) => source.slice(start, end).replace(/\s+/g, " ");
  const found: Node[] = [];
  const addText = (node: Node): void => {
    const isCovered = found.some(({ start, end }) => start <= node.start && node.end <= end);
    if (!isCovered && COLLECTED.test(textOf(node))) found.push(node);
  };
  new Visitor({
    CallExpression(node) {
      const callee = textOf(node.callee);
      const [first, second] = node.arguments;
      const isText = first !== undefined && /^["`]|^[A-Z_]+$|Text\(/.test(textOf(first));
      const isNote = NOTES.test(callee) && isText && second === undefined;
      if (isNote || (WARNS.test(callee) && !COLOUR.test(callee))) found.push(node);
    },
    Property(node) {
      const hasText = /["`]|\b[A-Z_]{4,}\b/.test(textOf(node.value));
      if (/^(notes|warnings)$/.test(textOf(node.key)) && hasText) found.push(node);
    },
    Literal: addText,
    TemplateLiteral: addText,
  }).visit(parseSync(file, source).program);
  return found.map((node) => ({ file, text: textOf(node) }));
}

export function sourceWarnings(): SourceWarning[] {
  return [...new Bun.Glob("**/*.ts").scanSync(SOURCE)].sort().flatMap((file) => {
    const source = readFileSync(join(SOURCE, file), "utf8");
    const sign = OTHER_FILES.test(file) ? /\.warn\(/ : /warn|note|has no effect|was ignored/i;
    return sign.test(source) ? warningsIn(file, source) : [];
  });
}
