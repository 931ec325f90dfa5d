/** The patterns of `w'…'`: `*` stands for any characters, `?` for one of UTF-8, and a backslash keeps the next character. */
import { withoutEscapes } from "./words.ts";

const ONE_CHARACTER = "[^\\x80-\\xbf][\\x80-\\xbf]*(?![\\x80-\\xbf])";

/** Returns the text that all matches begin with. */
export function fixedStartOf(pattern: string): string {
  return withoutEscapes(/^(?:\\.|[^*?])*/s.exec(pattern)![0]);
}

/** A piece between two stars takes its first occurrence, and is not tried again. So a test has no exponential cost. */
export function wildcardTest(pattern: string): (text: string) => boolean {
  const sources = [""];
  for (const [token] of pattern.matchAll(/\\.|\*+|./gs))
    if (token.startsWith("*")) sources.push("");
    else
      sources[sources.length - 1] += token === "?" ? ONE_CHARACTER : RegExp.escape(token.at(-1)!);
  sources[sources.length - 1] += "$";
  const pieces = sources.map((source, at) => new RegExp(source, at === 0 ? "y" : "g"));
  return (text) =>
    pieces.every((piece, at) => {
      piece.lastIndex = at === 0 ? 0 : pieces[at - 1]!.lastIndex;
      return piece.test(text);
    });
}
