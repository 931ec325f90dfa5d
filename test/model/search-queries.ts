/** Random documents and queries for search. Each query comes with a plain test of whether a document matches it. */
import type { SimRandom } from "../sim/random.ts";

export interface PlainDocument {
  text?: string;
  /** Separated by commas. */
  tags?: string;
  /** A text here keeps the document out of the index. */
  n?: number | string;
  place?: string;
  v?: number[];
}

export interface PlainQuery {
  readonly text: string;
  matches(document: PlainDocument): boolean;
}

/** The words of one row have the same stem. */
const FAMILIES = [
  ["walk", "walks", "walking"],
  ["wall", "walls"],
  ["talk"],
  ["pony", "ponies"],
  ["x9"],
];
const WORDS = FAMILIES.flat();
const TAGS = [
  "red",
  "Red",
  "redder",
  "dark blue",
  "a-b",
  "a",
  "a\0",
  `${"t".repeat(200)}1`,
  `${"t".repeat(200)}2`,
];
const NUMBERS = [-1e9, -2.5, -1, 0, 0.5, 1, 2, 3, 1e15];
/** On the equator. */
export const KM_PER_DEGREE = 111.2;

export function schemaOf(isJson: boolean): string[] {
  const vector = `VECTOR ${isJson ? "HNSW" : "FLAT"} 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2`;
  const types = {
    text: "TEXT",
    tags: "TAG SEPARATOR ,",
    n: "NUMERIC INDEXMISSING",
    place: "GEO",
    v: vector,
  };
  return Object.entries(types).flatMap(([name, type]) =>
    `${isJson ? "$." : ""}${name} AS ${name} ${type}`.split(" "),
  );
}

export const randomVector = (random: SimRandom) => [random.below(100), random.below(100)];
export const blobOf = (vector: number[]) =>
  Buffer.from(Float32Array.from(vector).buffer).toString("latin1");

export function randomDocument(random: SimRandom): PlainDocument {
  const some = (make: () => string, most: number) =>
    Array.from({ length: random.between(1, most) }, make);
  // A long text gives its key pages, and the index many terms.
  const filler = random.chance(0.1) ? some(() => `f${random.below(500)}`.padEnd(50, "0"), 200) : [];
  return {
    text: [...some(() => random.pick([...WORDS, "the", "WALL"]), 5), ...filler].join(
      random.pick([" ", ", "]),
    ),
    ...(random.chance(0.8) && { tags: some(() => random.pick(TAGS), 3).join() }),
    ...(random.chance(0.8) && { n: random.chance(0.05) ? "many" : random.pick(NUMBERS) }),
    ...(random.chance(0.5) && { place: `${random.between(-3, 3)},0` }),
    ...(random.chance(0.8) && { v: randomVector(random) }),
  };
}

const wordsOf = ({ text = "" }: PlainDocument) =>
  text
    .toLowerCase()
    .split(/[, ]+/)
    .filter((word) => word !== "the");

function nearLeaf(random: SimRandom): [string, PlainQuery["matches"]] {
  const families = random.shuffle([...FAMILIES]).slice(0, 2);
  const [slop, isInOrder] = [random.below(3), random.chance(0.5)];
  const isNear = (step: number) => Math.abs(step) - 1 <= slop && (step > 0 || !isInOrder);
  return [
    `(${families.map((family) => random.pick(family)).join(" ")})=>{$slop: ${slop}; $inorder: ${isInOrder}}`,
    (document) => {
      const [ones, others] = families.map((family) =>
        wordsOf(document).flatMap((word, at) => (family.includes(word) ? at : [])),
      );
      return ones!.some((one) => others!.some((other) => isNear(other - one)));
    },
  ];
}

function randomLeaf(random: SimRandom): PlainQuery {
  const [word, other] = [random.pick(WORDS), random.pick(WORDS)];
  const [least, most] = [random.pick(NUMBERS), random.pick(NUMBERS)];
  const tag = random.pick(TAGS).toLowerCase();
  const km = random.pick([50, 150, 280]);
  const hasWord = (test: (word: string) => boolean) => (document: PlainDocument) =>
    wordsOf(document).some(test);
  const hasTag =
    (test: (tag: string) => boolean) =>
    ({ tags = "" }: PlainDocument) =>
      tags.toLowerCase().split(",").some(test);
  const [text, matches] = random.pick<[string, PlainQuery["matches"]]>([
    ["*", () => true],
    [
      word,
      hasWord((each) => FAMILIES.some((family) => family.includes(word) && family.includes(each))),
    ],
    [`@text:${word.slice(0, 3)}*`, hasWord((each) => each.startsWith(word.slice(0, 3)))],
    ["*alk", hasWord((each) => each.endsWith("alk"))],
    ["w'?al*s'", hasWord((each) => /^.al.*s$/.test(each))],
    ["@tags:{w'R?d*r'}", hasTag((each) => each === "redder")],
    nearLeaf(random),
    ["%walk%", hasWord((each) => ["walk", "walks", "wall", "talk"].includes(each))],
    [
      `"${word} ${other}"`,
      (document) => ` ${wordsOf(document).join(" ")} `.includes(` ${word} ${other} `),
    ],
    [`@tags:{${tag.replace(/\W/g, "\\$&")}}`, hasTag((each) => each === tag)],
    ["@tags:{red* | a}", hasTag((each) => each.startsWith("red") || each === "a")],
    [`@n:[(${least} ${most}]`, ({ n }) => Number(n) > least && Number(n) <= most],
    [`@n<${most}`, ({ n }) => Number(n) < most],
    ["ismissing(@n)", ({ n }) => n === undefined],
    [
      `@place:[1 0 ${km} km]`,
      ({ place = "" }) => Math.abs(Number.parseFloat(place) - 1) * KM_PER_DEGREE < km,
    ],
    [
      "@v:[VECTOR_RANGE 2500.5 $origin]",
      ({ v }) => v !== undefined && v[0]! ** 2 + v[1]! ** 2 <= 2500,
    ],
  ]);
  return { text, matches };
}

/** It needs dialect 2, and the parameter `origin` with the vector of zeros. */
export function randomQuery(random: SimRandom, depth = 3): PlainQuery {
  if (depth === 0 || random.chance(0.3)) return randomLeaf(random);
  const [one, other] = [randomQuery(random, depth - 1), randomQuery(random, depth - 1)];
  return random.pick<PlainQuery>([
    {
      text: `(${one.text} ${other.text})`,
      matches: (each) => one.matches(each) && other.matches(each),
    },
    {
      text: `(${one.text} | ${other.text})`,
      matches: (each) => one.matches(each) || other.matches(each),
    },
    { text: `(${one.text} ~${other.text})`, matches: one.matches },
    { text: `-${one.text}`, matches: (each) => !one.matches(each) },
  ]);
}
