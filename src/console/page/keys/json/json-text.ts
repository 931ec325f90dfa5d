/**
 * The text of JSON values and of paths, with one character per byte. A value is never parsed into JavaScript's, which would round
 * 64-bit integers, turn 1.0 into 1, and reorder names such as "10".
 */
import { bytesOfText, showBytes, textOfBytes } from "../../bytes.ts";

export type JsonKind = "object" | "array" | "string" | "number" | "boolean" | "null";

/** A member's name or an element's index. */
export type JsonStep = string | number;

const KINDS: Readonly<Record<string, JsonKind>> = {
  "{": "object",
  "[": "array",
  '"': "string",
  t: "boolean",
  f: "boolean",
  n: "null",
};
const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"/.source;

export const kindOfText = (text: string): JsonKind => KINDS[text[0]!] ?? "number";

const unquote = (quoted: string) => bytesOfText(JSON.parse(textOfBytes(quoted)));

/** Returns the same JSON with `\uNNNN` for the characters that are invisible or change the direction of text. */
export function visibleJson(bytes: string): string {
  return bytes.replace(/\x7f|[\xc2-\xf4][\x80-\xbf]+/g, (character) => {
    if (!showBytes(character).startsWith("\\")) return character;
    return textOfBytes(character).replace(
      /./gs,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
  });
}

/** Returns the members or elements with their texts. REQUIRES: `text` is an object or array as JSON.GET returns it. */
export function splitContainer(text: string): [JsonStep, string][] {
  const parts: [JsonStep, string][] = [];
  let [depth, start] = [0, 1];
  let name: string | undefined;
  for (const { 0: token, index } of text.matchAll(new RegExp(`${STRING}|[{}[\\],:]`, "gs"))) {
    if (token === "{" || token === "[") depth++;
    if (depth === 1 && ":,]}".includes(token) && index > start) {
      const part = text.slice(start, index);
      if (token === ":") name = unquote(part);
      else parts.push([name ?? parts.length, part]);
      start = index + 1;
    }
    if (token === "}" || token === "]") depth--;
  }
  return parts;
}

/** `$.users[7]["first name"]`. */
export function pathOf(steps: readonly JsonStep[]): string {
  const parts = steps.map((step) => {
    if (typeof step === "number") return `[${step}]`;
    return /^[A-Za-z_]\w*$/.test(step) ? `.${step}` : `[${visibleJson(JSON.stringify(step))}]`;
  });
  return `$${parts.join("")}`;
}

/** Reads a path to one value; the `$.` may be missing. Throws an Error for the user. */
export function stepsOf(typed: string): JsonStep[] {
  const steps: JsonStep[] = [];
  const step = new RegExp(
    `(?:^|\\.)([^.[\\]*]+)|\\[(-?\\d{1,15})\\]|\\[(${STRING})\\]|\\['([^'\\\\]*)'\\]`,
    "gys",
  );
  const rest = typed.replace(/^ *\$?| +$/g, "").replace(step, (_, name, index, quoted, plain) => {
    steps.push(name ?? plain ?? (quoted === undefined ? Number(index) : unquote(quoted)));
    return "";
  });
  if (rest === "") return steps;
  throw new Error(
    'Write a path to one value, such as $.users[7]["first name"]. Use the command line for wildcards and filters.',
  );
}
