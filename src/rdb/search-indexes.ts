/**
 * The definitions of search indexes in an RDB file, as arguments of FT.CREATE. They are the data of the module `ft_index0`
 * (foreign-values.ts), in the versions of Redis Stack 7.2 to Redis 8.8. A list is a count and its entries, and [x] a list of one at most.
 *
 *     data     when it was saved, a list of indexes
 *     index    name, flags, a list of fields, rule, by its flags lists of stop words and of synonyms, timeout, a list of aliases
 *     field    name, [path], type, options, place among the sortable ones, and then by its type:
 *                TEXT  number, weight        TAG  flags, separator        GEOSHAPE  coordinates
 *                FLAT  bytes, 0, vector      HNSW  bytes, 2, 1, a threshold, vector, before version 25 a capacity, M and both EF
 *     vector   type, dimensions, metric, whether the path has several; later numbers of the field only tune Redis
 *     rule     HASH or JSON, a list of prefixes, [filter], [language field], [score field], [payload field], score, language,
 *              from version 24 on INDEXALL
 *     synonym  word, a list of groups
 *
 * Strings end with a zero byte, except stop words and separators. Texts have one character per byte.
 *
 * A server without that module refuses such data. So an export of dkv has its indexes in an auxiliary field, which Redis ignores:
 * a list of `{name, words, aliases}` in JSON.
 */

import { z } from "zod";
import { BAD_FORMAT, ensure } from "./byte-reader.ts";
import { ModuleItem, moduleIdOf } from "./foreign-values.ts";
import { type Obstacle, shownKey } from "./obstacles.ts";
import type { RdbReader } from "./rdb-reader.ts";

export interface RdbIndex {
  readonly name: string;
  /** The arguments of FT.CREATE after the name. */
  readonly words: readonly string[];
  readonly aliases: readonly string[];
  /** The options that dkv does not have. The words are of no use unless this is empty. */
  readonly lacking: readonly string[];
}

export const INDEXES_FIELD = "dkv-indexes";
const texts = z.array(z.string());
const exportedIndexes = z.array(z.object({ name: z.string(), words: texts, aliases: texts }));

/** Takes the value of INDEXES_FIELD. Throws BAD_FORMAT. */
export function decodeIndexes(value: string): RdbIndex[] {
  try {
    return exportedIndexes.parse(JSON.parse(value)).map((index) => ({ ...index, lacking: [] }));
  } catch (error) {
    throw error instanceof SyntaxError || error instanceof z.ZodError ? BAD_FORMAT : error;
  }
}

const FIRST_ID = moduleIdOf("ft_index0", 0);
const Version = { MIN: 22, INDEX_ALL: 24, NO_CAPACITY: 25, MAX: 27 } as const;
/** More than a catalog holds. An item counts as ITEM_BYTES, plus its text. */
const DATA_BYTES_MAX = 1 << 20;
const ITEM_BYTES = 16;
const PIECE_BYTES = 4096;

const IndexFlag = {
  FIELDS: 0x2,
  STOP_WORDS: 0x8,
  FREQUENCIES: 0x10,
  SYNONYMS: 0x100,
  TEMPORARY: 0x200,
} as const;
/** By the number of their bit. */
const FIELD_TYPES = ["TEXT", "NUMERIC", "GEO", "TAG", "VECTOR", "GEOSHAPE"];
/** In an order that Redis takes, too: an export prints these words. */
const FIELD_OPTIONS = Object.entries({
  NOSTEM: 0x2,
  WITHSUFFIXTRIE: 0x40,
  INDEXEMPTY: 0x100,
  INDEXMISSING: 0x200,
  SORTABLE: 0x1,
  UNF: 0x20,
  NOINDEX: 0x4,
});
const PHONETIC = 0x8;
const CASE_SENSITIVE = 0x1;
const Algorithm = { FLAT: 0, HNSW: 1, TIERED: 2 } as const;
const VECTOR_TYPES = ["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16"];
const METRICS = ["L2", "IP", "COSINE"];
/** By their number. */
const LANGUAGES =
  `english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian italian indonesian irish
  lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian serbian yiddish`.split(
    /\s+/,
  );
const LACKING_LANGUAGES = /^(basque|catalan|chinese|yiddish|number)/;

type Item = number | string;

function readItems(reader: RdbReader): Item[] {
  const items: Item[] = [];
  let bytes = 0;
  for (let tag = reader.length(); tag !== ModuleItem.END; tag = reader.length()) {
    bytes += ITEM_BYTES;
    ensure(bytes <= DATA_BYTES_MAX);
    if (tag <= ModuleItem.UNSIGNED) items.push(reader.length());
    else if (tag === ModuleItem.DOUBLE) items.push(reader.double());
    else {
      ensure(tag === ModuleItem.STRING);
      let text = "";
      for (const piece of reader.textPieces(PIECE_BYTES)) {
        bytes += piece.length;
        ensure(bytes <= DATA_BYTES_MAX);
        text += piece.toString("latin1");
      }
      items.push(text);
    }
  }
  return items;
}

const counted = (words: readonly string[]): string[] => [`${words.length}`, ...words];

class IndexParser {
  readonly #items: readonly Item[];
  readonly #version: number;
  readonly #lacking = new Set<string>();
  #at = 0;

  constructor(items: readonly Item[], version: number) {
    this.#items = items;
    this.#version = version;
  }

  parse(): RdbIndex[] {
    this.#number();
    const indexes = this.#list(() => this.#index());
    ensure(this.#at === this.#items.length);
    return indexes;
  }

  #index(): RdbIndex {
    this.#lacking.clear();
    const name = this.#text();
    const flags = this.#number();
    const has = (flag: number) => (flags & flag) !== 0;
    const schema = this.#list(() => this.#field()).flat();
    const rule = this.#rule();
    const stopWords = has(IndexFlag.STOP_WORDS) ? ["STOPWORDS", ...counted(this.#texts())] : [];
    const synonyms = has(IndexFlag.SYNONYMS) ? this.#list(() => [this.#text(), this.#texts()]) : [];
    this.#lack("synonyms", synonyms.length > 0);
    this.#lack("NOFIELDS", !has(IndexFlag.FIELDS));
    this.#lack("NOFREQS", !has(IndexFlag.FREQUENCIES));
    this.#lack("TEMPORARY", has(IndexFlag.TEMPORARY));
    this.#number();
    const words = [...rule, ...stopWords, "SCHEMA", ...schema];
    return { name, words, aliases: this.#texts(), lacking: [...this.#lacking] };
  }

  #rule(): string[] {
    const words = ["ON", this.#text(), "PREFIX", ...counted(this.#texts())];
    for (const option of ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"])
      for (const value of this.#texts()) {
        this.#lack(option, option === "LANGUAGE_FIELD" || option === "PAYLOAD_FIELD");
        words.push(option, value);
      }
    words.push("SCORE", `${this.#number()}`);
    const number = this.#number();
    const language = LANGUAGES[number] ?? `number ${number}`;
    this.#lack(`LANGUAGE ${language}`, LACKING_LANGUAGES.test(language));
    if (language !== "english") words.push("LANGUAGE", language);
    if (this.#version >= Version.INDEX_ALL) this.#number();
    return words;
  }

  #field(): string[] {
    const name = this.#text();
    const [path] = this.#texts();
    const type = FIELD_TYPES[Math.log2(this.#number())];
    ensure(type !== undefined);
    const options = this.#number();
    this.#number();
    this.#lack("PHONETIC", (options & PHONETIC) !== 0);
    this.#lack("GEOSHAPE", type === "GEOSHAPE");
    const settings = this.#settings(type);
    // The next field and the rule both begin with a string.
    while (typeof this.#items[this.#at] === "number") this.#at++;
    const flags = FIELD_OPTIONS.filter(([, bit]) => (options & bit) !== 0).map(([word]) => word);
    return [...(path === undefined ? [] : [path, "AS"]), name, type, ...settings, ...flags];
  }

  #settings(type: string): string[] {
    if (type === "VECTOR") return this.#vector();
    if (type === "TEXT") {
      this.#number();
      return ["WEIGHT", `${this.#number()}`];
    }
    if (type !== "TAG") return [];
    const flags = (this.#number() & CASE_SENSITIVE) === 0 ? [] : ["CASESENSITIVE"];
    const separator = this.#text();
    return separator === "" ? flags : ["SEPARATOR", separator, ...flags];
  }

  #vector(): string[] {
    this.#number();
    const algorithm = this.#number();
    if (algorithm !== Algorithm.FLAT) {
      ensure(algorithm === Algorithm.TIERED);
      this.#lack("SVS-VAMANA", this.#number() !== Algorithm.HNSW);
      this.#number();
    }
    const type = VECTOR_TYPES[this.#number()] ?? "";
    const dimensions = `${this.#number()}`;
    const metric = METRICS[this.#number()];
    ensure(metric !== undefined);
    this.#lack("vectors of integers", type === "");
    this.#lack("a path to several vectors", this.#number() !== 0);
    const words = ["TYPE", type, "DIM", dimensions, "DISTANCE_METRIC", metric];
    if (algorithm === Algorithm.FLAT) return ["FLAT", ...counted(words)];
    if (this.#version < Version.NO_CAPACITY) this.#number();
    for (const option of ["M", "EF_CONSTRUCTION", "EF_RUNTIME"])
      words.push(option, `${this.#number()}`);
    return ["HNSW", ...counted(words)];
  }

  #lack(option: string, isUsed: boolean): void {
    if (isUsed) this.#lacking.add(option);
  }

  #list<T>(read: () => T): T[] {
    const entries: T[] = [];
    for (let left = this.#number(); left > 0; left--) entries.push(read());
    return entries;
  }

  #texts(): string[] {
    return this.#list(() => this.#text());
  }

  #text(): string {
    const item = this.#items[this.#at++];
    ensure(typeof item === "string");
    return item.endsWith("\0") ? item.slice(0, -1) : item;
  }

  #number(): number {
    const item = this.#items[this.#at++];
    ensure(typeof item === "number");
    return item;
  }
}

/** Reads a module's data. Returns undefined, from within it, if that is of another module, version or layout, or too long. */
export function readIndexes(reader: RdbReader): RdbIndex[] | undefined {
  const version = Number(reader.uint64() - FIRST_ID);
  if (version < Version.MIN || version > Version.MAX) return undefined;
  try {
    return new IndexParser(readItems(reader), version).parse();
  } catch (error) {
    if (error === BAD_FORMAT) return undefined;
    throw error;
  }
}

export function indexObstacle({ name }: RdbIndex, problem?: string): Obstacle {
  const index = `the search index ${shownKey(Buffer.from(name, "latin1"))}`;
  return { kind: "indexes", reason: problem === undefined ? index : `${index}: ${problem}` };
}
