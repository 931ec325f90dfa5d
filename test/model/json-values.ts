/** Random JSON documents and paths for plain models. A path comes with its matches, so a model needs no parser. */
import type { SimRandom } from "../sim/random.ts";

/** A scalar is its text. */
export type Plain = string | Plain[] | Map<string, Plain>;

export interface Place {
  readonly value: Plain;
  readonly parent?: Place;
  readonly step: string | number;
}

export interface PlainPath {
  readonly text: string;
  readonly places: readonly Place[];
  readonly isStatic: boolean;
}

const NAMES = ["a", "b", "10", "2", "", "é😀", 'q"\\\n\0', "],{", "__proto__"];
/** Around the lengths at which a name is hashed, and becomes a tree. */
const LONG_NAMES = [64, 65, 512, 513, 5000].map((length) => "n".repeat(length));
const SCALARS = ["true", "false", "null", "1.5", "-0.25", "9007199254740993", '"x"'];

export function textOf(value: Plain): string {
  if (typeof value === "string") return value;
  if (Array.isArray(value)) return `[${value.map(textOf).join(",")}]`;
  return `{${Array.from(value, ([name, member]) => `${JSON.stringify(name)}:${textOf(member)}`).join(",")}}`;
}

export function randomName(random: SimRandom): string {
  if (random.chance(0.01)) return random.pick(LONG_NAMES);
  return random.chance(0.4) ? random.pick(NAMES) : `k${random.below(2000)}`;
}

export const randomString = (random: SimRandom, bytes: number): string =>
  JSON.stringify(`${random.pick(NAMES)}.`.repeat(bytes / 4));

/** Returns a value of roughly so many bytes. */
export function randomValue(random: SimRandom, bytes: number): Plain {
  if (bytes < 12) return random.chance(0.5) ? random.pick(SCALARS) : `${random.below(20) - 5}`;
  if (random.chance(0.15)) return randomString(random, bytes);
  const count = random.below(random.pick([4, 8, Math.ceil(bytes / 8)]));
  const values = Array.from({ length: count }, () =>
    randomValue(random, random.below(Math.ceil((1.7 * bytes) / count))),
  );
  return random.chance(0.5) ? values : new Map(values.map((value) => [randomName(random), value]));
}

export function childrenOf(parent: Place): Place[] {
  if (typeof parent.value === "string") return [];
  return [...parent.value.entries()].map(([step, value]) => ({ value, parent, step }));
}

const descendantsOf = (place: Place): Place[] => [
  place,
  ...childrenOf(place).flatMap(descendantsOf),
];

export const isNumber = (value: Plain): value is string =>
  typeof value === "string" && /^-?\d/.test(value);

function childAt(parent: Place, given: string | number): Place[] {
  const { value } = parent;
  const step =
    typeof given === "number" && given < 0 && Array.isArray(value) ? given + value.length : given;
  let child: Plain | undefined;
  if (typeof step === "string") child = value instanceof Map ? value.get(step) : undefined;
  else child = Array.isArray(value) ? value[step] : undefined;
  return child === undefined ? [] : [{ value: child, parent, step }];
}

function randomStep(random: SimRandom, { value }: Place): string | number {
  if (Array.isArray(value)) return random.below(2 * value.length + 1) - value.length;
  return value instanceof Map && value.size > 0 ? random.pick([...value.keys()]) : "a";
}

type Segment = readonly [text: string, select: (place: Place) => Place[]];

/** Returns a segment that may have several matches. */
function wideSegment(random: SimRandom, example: Place): Segment {
  const steps = [randomStep(random, example), randomStep(random, example)];
  const [from, to, stride] = [random.below(40) - 20, random.below(400) - 200, 1 + random.below(3)];
  const tested = (place: Place) => (typeof place.value === "string" ? [place] : childrenOf(place));
  const isHigh = ({ value }: Place) => isNumber(value) && Number(value) > 7;
  const slice = (place: Place) =>
    Array.isArray(place.value)
      ? childrenOf(place)
          .slice(from, to)
          .filter((_, at) => at % stride === 0)
      : [];
  return random.pick<Segment>([
    [".*", childrenOf],
    [JSON.stringify(steps), (place) => steps.flatMap((step) => childAt(place, step))],
    [`[${from}:${to}:${stride}]`, slice],
    ["..a", (place) => descendantsOf(place).flatMap((each) => childAt(each, "a"))],
    ["..[1]", (place) => descendantsOf(place).flatMap((each) => childAt(each, 1))],
    [
      "[?(@>7||@.b)]",
      (place) => tested(place).filter((each) => isHigh(each) || childAt(each, "b").length > 0),
    ],
  ]);
}

export function randomPath(random: SimRandom, root: Plain): PlainPath {
  let text = "$";
  let places: Place[] = [{ value: root, step: 0 }];
  let isStatic = true;
  for (let left = random.below(5); left > 0 && places.length > 0; left--) {
    const example = random.pick(places);
    if (typeof example.value === "string" && random.chance(0.9)) break;
    const step = randomStep(random, example);
    const isWide = random.chance(0.25);
    const [segment, select]: Segment = isWide
      ? wideSegment(random, example)
      : [JSON.stringify([step]), (place) => childAt(place, step)];
    text += segment;
    places = places.flatMap(select);
    isStatic &&= !isWide;
  }
  return { text, places, isStatic };
}
