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

/** Ranges and counts cover two thirds of a large value, so that removals have work on both sides. */
function textOf({ text, kind, name = "" }: Word, type: string, scale: Scale): string {
  if (kind === "key") return `${text === FIRST_KEY ? "large" : "other"}:${type}`;
  if (!EXTENTS.test(name) || !/^\d+$/.test(text)) return text.replace(/^99999/, `${LATE}`);
  return `${Math.floor(((type === "string" ? scale.bytes : scale.elements) * 2) / 3)}`;
}

function itemOf({ text }: Word, item: number): string {
  if (text === "1-0") return `${item}-0`;
  if (text === "99999") return `${LATE + item}`;
  return text === "*" ? `m${item}*` : text.replace(/^("?)(m1|new)/, `$1m${item}`);
}

function withList(make: (items: number) => Form, type: string, hasKeys: boolean): SweepCase {
  const { length } = make(1).words;
  const itemWords = make(2).words.length - length;
  return (scale) => {
    const form = make(Math.floor((scale.arguments - length) / itemWords));
    let count = 0;
    return form.words.map((word) => {
      if (!isAbout(form, word) || word.kind === "token") return textOf(word, type, scale);
      const item = 1 + Math.floor(count++ / itemWords);
      if (word.kind !== "key") return itemOf(word, item);
      return hasKeys ? `many:${type}:${item % scale.keys}` : `absent:${type}:${item}`;
    });
  };
}

function withLongTexts(spec: CommandSpec, { words }: Form, type: string): SweepCase[] {
  const count = words.filter(({ text }) => TEXTS.test(text)).length;
  const make: SweepCase = (scale) => {
    const bytes = spec.takesLongArguments ? scale.bytes : Math.min(scale.bytes, ARGUMENT_BYTES_MAX);
    return words.map((word) => {
      if (word.kind === "key") return `small:${type}`;
      if (!TEXTS.test(word.text)) return word.text;
      return word.text.replace(/\w+/, "x".repeat(bytes / count - 16));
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
