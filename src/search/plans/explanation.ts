/** The text of FT.EXPLAIN: the terms that a query looks up, as a tree in the layout of Redis. */
import { missingCase } from "../../base/assert.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { numberText } from "../expressions/row-values.ts";
import type { IndexDefinition } from "../index/catalog.ts";
import {
  decodeNumber,
  fieldOfTerm,
  TermKind,
  type TermRange,
  valueOfTerm,
} from "../index/terms.ts";
import type { ParsedQuery, QueryCondition, VectorClause } from "../query/conditions.ts";

const TEXT_BYTES_MAX = 1 << 20;
const TOO_LONG = new CommandError(
  `ERR an explanation has at most ${TEXT_BYTES_MAX} bytes: explain a part of the query`,
);

/** A line, or a title with a block. */
type ExplainedPart =
  | string
  | { readonly title: string; readonly parts: readonly ExplainedPart[]; readonly remark?: string };

const decimal = (number: number): string =>
  Number.isFinite(number) ? number.toFixed(6) : numberText(number);

function termText({ first, last, label }: TermRange): string {
  const value = valueOfTerm(first);
  if (first[0] === TermKind.STEM) return `+${value}(expanded)`;
  return label ?? (first === last ? value || '""' : `PREFIX{${value}*}`);
}

function intervalText({ first, last, accepts }: TermRange, name: string): string {
  const bound = (term: string) => decimal(decodeNumber(valueOfTerm(term)));
  const sign = (term: string) => (accepts?.(valueOfTerm(term)) === false ? "<" : "<=");
  return `NUMERIC {${bound(first)} ${sign(first)} @${name} ${sign(last)} ${bound(last)}}`;
}

function explainTerms(ranges: readonly TermRange[], { fields }: IndexDefinition): ExplainedPart {
  const [range] = ranges;
  if (range === undefined) return "<empty>";
  const { name, type } = fields[fieldOfTerm(range.first)]!;
  if (range.first[0] === TermKind.MISSING) return `ISMISSING{${name}}`;
  if (type === "NUMERIC") return intervalText(range, name);
  if (type === "GEO") return `GEO ${name}:{${range.label}}`;
  const terms = [...new Set(ranges.map(termText))];
  if (type === "TAG") return { title: `TAG:@${name} `, parts: terms };
  const names = new Set(ranges.map(({ first }) => fields[fieldOfTerm(first)]!.name));
  const isOfAll = names.size === fields.filter((field) => field.type === "TEXT").length;
  const scope = isOfAll ? "" : `@${[...names].join("|")}:`;
  const parts = terms.map((term) => scope + term);
  return parts.length === 1 ? parts[0]! : { title: `${scope}UNION `, parts };
}

function clauseText(
  { field, count, radius, alias }: VectorClause,
  { fields }: IndexDefinition,
): string {
  const wanted =
    radius === undefined
      ? `K=${count} nearest vectors`
      : `Vectors that are within ${radius} distance radius`;
  const yielded = alias === undefined ? "" : `, yields distance as \`${alias}\``;
  return `{${wanted} in vector index associated with field @${fields[field]!.name}${yielded}}`;
}

function explainCondition(condition: QueryCondition, definition: IndexDefinition): ExplainedPart {
  const block = (title: string, parts: readonly QueryCondition[]) => ({
    title,
    parts: parts.map((part) => explainCondition(part, definition)),
  });
  switch (condition.type) {
    case "and":
      return condition.parts.length === 0 ? "<WILDCARD>" : block("INTERSECT ", condition.parts);
    case "or":
      return condition.parts.length === 0 ? "<empty>" : block("UNION ", condition.parts);
    case "not":
    case "optional":
      return block(condition.type.toUpperCase(), [condition.part]);
    case "weighted":
      return { ...block("", [condition.part]), remark: ` => { $weight: ${condition.weight}; }` };
    case "terms":
      return explainTerms(condition.ranges, definition);
    case "phrase": {
      if (condition.nearness === undefined) return { title: "EXACT ", parts: condition.words };
      const { slop, isInOrder } = condition.nearness;
      return `NEAR { $slop: ${numberText(slop)}; $inorder: ${isInOrder}; }`;
    }
    case "keys":
      return { title: "IDS ", parts: [...condition.keys] };
    case "near":
      return `VECTOR ${clauseText(condition.clause, definition)}`;
    default:
      return missingCase(condition);
  }
}

/** Returns the lines. The last one is empty. */
export function explainQuery(
  { condition, nearest }: ParsedQuery,
  definition: IndexDefinition,
): string[] {
  const lines: string[] = [];
  let bytes = 0;
  const print = (part: ExplainedPart, indent: string): void => {
    lines.push(indent + (typeof part === "string" ? part : `${part.title}{`));
    bytes += lines.at(-1)!.length;
    if (bytes > TEXT_BYTES_MAX) throw TOO_LONG;
    if (typeof part === "string") return;
    for (const inner of part.parts) print(inner, `${indent}  `);
    print(`}${part.remark ?? ""}`, indent);
  };
  const filter = explainCondition(condition, definition);
  const remark = nearest && ` => ${clauseText(nearest, definition)}`;
  print(remark === undefined ? filter : { title: "VECTOR ", parts: [filter], remark }, "");
  return [...lines, ""];
}
