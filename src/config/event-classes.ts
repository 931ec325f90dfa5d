/** The value of notify-keyspace-events: a set of letters, kept as bits. Nodes exchange these bits, so they must not change. */
import { type Kind, single } from "./kinds.ts";

/** A letter's bit is its index. The class `a` is for arrays, and has no events in dkv. */
const LETTERS = "g$lshzxetdnKEmocaSTIV";
/** The order in which Redis prints them. */
const PRINTED = "g$lshzxetdanocKEmSTIV";
/** The classes that the letter A stands for. */
const ALL = "g$lshzxetd";

export type EventClass =
  "g" | "$" | "l" | "s" | "h" | "z" | "x" | "e" | "t" | "d" | "n" | "m" | "o" | "c";

export function eventBit(letter: string): number {
  return 1 << LETTERS.indexOf(letter);
}

export function eventClasses(): Kind<number> {
  return single(
    "letters",
    (text) => {
      const letters = [...new Set(text)].flatMap((letter) => [...(letter === "A" ? ALL : letter)]);
      if (letters.some((letter) => !LETTERS.includes(letter)))
        return { error: "Invalid event class character. Use 'Ag$lshzxeKEtmdn'." };
      return { value: letters.reduce((bits, letter) => bits | eventBit(letter), 0) };
    },
    (bits) => {
      const letters = [...PRINTED].filter((letter) => (bits & eventBit(letter)) !== 0);
      return letters.join("").replace(ALL, "A").replace("Aa", "A");
    },
  );
}
