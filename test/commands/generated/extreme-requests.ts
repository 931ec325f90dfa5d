/** Turns the valid forms of a command into requests with extreme arguments. */
import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import { type Form, formsOf, isAbout, type Word } from "./command-forms.ts";
import { TAG } from "./sample-values.ts";

const INTEGER_MAX = "9223372036854775807";
const ID_MAX = "18446744073709551615";

/** The edges of 32, 48, 53 and 64 bits, and what only floats can be. */
const NUMBERS = [
  ...["0", "-1", "2147483648", "-2147483649", "4294967296", "-5000000000", "281474976710656"],
  ...["9007199254740993", "-9007199254740993", INTEGER_MAX, `-${INTEGER_MAX}`],
  ...["-9223372036854775808", ID_MAX, "1e308", "5e-324", "inf", "-inf", "nan", ""],
];
/** Texts that are numbers to some command: the ids of streams, bounds of ranges, offsets of bit fields. */
const TEXTS = [
  ...["", "-1", INTEGER_MAX, "inf", `${ID_MAX}-${ID_MAX}`, `(${ID_MAX}-${ID_MAX}`, `${ID_MAX}-*`],
  ...["(", "#4294967296", "x".repeat(9000), "x".repeat(70_000)],
];
/** Empty, the longest that is allowed, and two lengths that 16 bits would hold as 0 and as 4,464. */
const KEYS = ["", ...[65_535, 65_536, 70_000].map((length) => TAG.padEnd(length, "k"))];

const isNumber = ({ kind, text }: Word): boolean => kind === "value" && /^[\d.]+$/.test(text);

function extremesOf(form: Form, word: Word): readonly string[] {
  // There are many forms with two options. They only vary the words of these.
  const isPair = form.options.length > 1;
  if (word.kind === "token" || ((isPair || form.isRepeated) && !isAbout(form, word))) return [];
  if (word.kind === "key") return form.options.length > 0 ? KEYS.slice(-1) : KEYS;
  if (isNumber(word)) return NUMBERS;
  return isPair ? [] : TEXTS;
}

/** Commands of series have so many options that each is varied only once, and those of TS.RANGE also beside AGGREGATION. */
function isLeftOut(spec: CommandSpec, form: Form, word: Word): boolean {
  if (!spec.aclCategories.includes("timeseries") || form.options.length === 0) return false;
  if (form.isRepeated || !isAbout(form, word)) return true;
  const hasBuckets = spec.hasKeys && form.words.some(({ text }) => text === "AGGREGATION");
  return form.options.length > 1 && !hasBuckets;
}

/** Returns each form as it is, with each extreme in the place of each word, and with one number in the place of all. */
export function extremeRequestsOf(spec: CommandSpec): (readonly Word[])[] {
  return formsOf(spec).flatMap((form) => {
    const { words } = form;
    const single = words.flatMap((word, at) =>
      (isLeftOut(spec, form, word) ? [] : extremesOf(form, word)).map((text) =>
        words.with(at, { ...word, text }),
      ),
    );
    // A wait for replicas that do not exist, with a time limit of years, would not end.
    const numbers = words.filter((word) => isNumber(word) && !isLeftOut(spec, form, word));
    const isVaried = form.options.length < 2 && numbers.length > 1 && spec.hasKeys;
    const together = (isVaried ? NUMBERS : []).map((text) =>
      words.map((word) => (isNumber(word) ? { ...word, text } : word)),
    );
    return [words, ...single, ...together];
  });
}
