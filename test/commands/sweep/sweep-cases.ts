/** Makes the large requests of a command from its grammar: on large values, with each list long, and with long arguments. */
import { type CommandSpec, FLAG_PUBSUB } from "../../../src/execution/table/command-table.ts";
import {
  FIRST_KEY,
  type Form,
  formsOf,
  isAbout,
  listFormsOf,
  type Word,
} from "../generated/command-forms.ts";
import { typesOf, type Words } from "../generated/sample-values.ts";
import type { Scale } from "./sweep-data.ts";
import { writtenCasesOf } from "./written-cases.ts";

/** Keys have the names of SweepData.provide(). `new` does not exist. */
export type SweepCase = (scale: Scale) => Words;

const ARGUMENT_BYTES_MAX = 1 << 20;
const EXTENTS = /^(count|stop|end|max|radius|width|height|to_timestamp)$/;
const TEXTS = /^"?(m1|new)"?$/;
const LATE = 9e9;
const SPARE_BYTES = 16;

/** Ranges and counts cover two thirds of a large value, so that removals have work on both sides. */
function textOf({ text, kind, name = "" }: Word, type: string, scale: Scale): string {
  if (kind === "key") return `${text === FIRST_KEY ? "large" : "other"}:${type}`;
  if (!EXTENTS.test(name) || !/^\d+$/.test(text)) return text.replace(/^99999/, `${LATE}`);
  return `${Math.floor(((type === "string" ? scale.bytes : scale.elements) * 2) / 3)}`;
}

function itemOf({ text }: Word, item: number): string {
  if (text === "m1" || text === "new") return `m${item}`;
  if (text === "1-0") return `${item}-0`;
  if (text === "99999") return `${LATE + item}`;
  return text === "*" ? `m${item}*` : text.replace("m1", `m${item}`);
}

/** The forms with two and three items show where the list ends, and which word counts it. */
function withList(make: (items: number) => Form, type: string, hasKeys: boolean): SweepCase {
  const [two, three] = [make(2), make(3)];
  const end = two.words.findLastIndex((word) => isAbout(two, word)) + 1;
  const item = two.words.slice(end - (three.words.length - two.words.length), end);
  const start = end - 2 * item.length;
  return (scale) => {
    const items = Math.floor((scale.arguments - two.words.length) / item.length);
    const texts = two.words.map((word, at) =>
      at < start && word.text !== three.words[at]!.text ? `${items}` : textOf(word, type, scale),
    );
    const words = texts.slice(0, start);
    const keyOf = (at: number) =>
      hasKeys ? `many:${type}:${at % scale.keys}` : `absent:${type}:${at}`;
    for (let at = 1; at <= items; at++)
      for (const word of item) words.push(word.kind === "key" ? keyOf(at) : itemOf(word, at));
    return words.concat(texts.slice(end));
  };
}

function withLongTexts(spec: CommandSpec, { words }: Form, type: string): SweepCase[] {
  const count = words.filter(({ text }) => TEXTS.test(text)).length;
  const make: SweepCase = (scale) => {
    const bytes = spec.takesLongArguments ? scale.bytes : Math.min(scale.bytes, ARGUMENT_BYTES_MAX);
    return words.map((word) => {
      if (word.kind === "key") return `small:${type}`;
      if (!TEXTS.test(word.text)) return word.text;
      const text = "x".repeat(bytes / count - SPARE_BYTES);
      return word.text.startsWith('"') ? `"${text}"` : text;
    });
  };
  return count === 0 ? [] : [make];
}

export function casesOf(spec: CommandSpec): SweepCase[] {
  const [shortest, ...others] = formsOf(spec);
  const types = spec.hasKeys && !spec.has(FLAG_PUBSUB) ? typesOf(spec) : ["string"];
  const type = types[0]!;
  const isCounted = (form: Form): boolean =>
    form.options.length === 1 &&
    !form.isRepeated &&
    form.words.some((word) => word.name === "count" && isAbout(form, word));
  const forms = [shortest!, ...others.filter(isCounted).slice(0, 1)];
  const lists = listFormsOf(spec);
  const onLarge = types.flatMap((each) =>
    forms.map(
      ({ words }) =>
        (scale: Scale) =>
          words.map((word) => textOf(word, each, scale)),
    ),
  );
  const listed = lists.flatMap((make) => {
    const form = make(1);
    const isOfKeys = form.words.some((word) => word.kind === "key" && isAbout(form, word));
    return [true, ...(isOfKeys ? [false] : [])].map((hasKeys) => withList(make, type, hasKeys));
  });
  const long = withLongTexts(spec, lists.at(-1)?.(1) ?? shortest!, type);
  return [...onLarge, ...listed, ...long, ...writtenCasesOf(spec.name)];
}
