/**
 * The stems of words, by the Snowball algorithms. Stems are stored, so the versions of both packages are part of the format of an index.
 * A stemmer is loaded at its first use.
 */
import { toBytes } from "../../base/bytes/byte-text.ts";
import { noteWork, Work } from "../shared/long-turns.ts";
import { decoded } from "./words.ts";

const STEMMED_BYTES_MAX = 64;
/** A stem of another language than English costs as much as so many words. */
const STEM_WORDS = 8;

type Stemmer = (word: string) => string;

function onBytes({ stemmer }: { stemmer: Stemmer }): Stemmer {
  return (word) => {
    noteWork(STEM_WORDS * Work.WORD);
    const characters = decoded(word);
    return (characters && toBytes(stemmer(characters))) || word;
  };
}

/** The bundler of `npm run build` has to see each name. */
const LOADERS = {
  english: (): Stemmer => require("porter2").stem,
  arabic: () => onBytes(require("@orama/stemmers/arabic")),
  armenian: () => onBytes(require("@orama/stemmers/armenian")),
  danish: () => onBytes(require("@orama/stemmers/danish")),
  dutch: () => onBytes(require("@orama/stemmers/dutch")),
  finnish: () => onBytes(require("@orama/stemmers/finnish")),
  french: () => onBytes(require("@orama/stemmers/french")),
  german: () => onBytes(require("@orama/stemmers/german")),
  greek: () => onBytes(require("@orama/stemmers/greek")),
  hindi: () => onBytes(require("@orama/stemmers/indian")),
  hungarian: () => onBytes(require("@orama/stemmers/hungarian")),
  indonesian: () => onBytes(require("@orama/stemmers/indonesian")),
  irish: () => onBytes(require("@orama/stemmers/irish")),
  italian: () => onBytes(require("@orama/stemmers/italian")),
  lithuanian: () => onBytes(require("@orama/stemmers/lithuanian")),
  nepali: () => onBytes(require("@orama/stemmers/nepali")),
  norwegian: () => onBytes(require("@orama/stemmers/norwegian")),
  portuguese: () => onBytes(require("@orama/stemmers/portuguese")),
  romanian: () => onBytes(require("@orama/stemmers/romanian")),
  russian: () => onBytes(require("@orama/stemmers/russian")),
  serbian: () => onBytes(require("@orama/stemmers/serbian")),
  spanish: () => onBytes(require("@orama/stemmers/spanish")),
  swedish: () => onBytes(require("@orama/stemmers/swedish")),
  tamil: () => onBytes(require("@orama/stemmers/tamil")),
  turkish: () => onBytes(require("@orama/stemmers/turkish")),
};

export type Language = keyof typeof LOADERS;

export function isLanguage(name: string): name is Language {
  return Object.hasOwn(LOADERS, name);
}

const stemmers: Partial<Record<Language, Stemmer>> = {};

export function stemOf(word: string, language: Language = "english"): string {
  stemmers[language] ??= LOADERS[language]();
  return word.length > STEMMED_BYTES_MAX ? word : stemmers[language](word);
}
