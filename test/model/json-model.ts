/** A plain model of one JSON document. It makes random commands, applies them, and knows their replies in RESP2. */
import type { SimRandom } from "../sim/random.ts";
import {
  isNumber,
  type Place,
  type Plain,
  type PlainPath,
  randomName,
  randomPath,
  randomString,
  randomValue,
  textOf,
} from "./json-values.ts";

export interface Exchange {
  readonly words: readonly string[];
  readonly reply: unknown;
}

/** The command's name, its words after the key, and the reply. */
type Call = readonly [string, readonly string[], unknown];

const depthOf = ({ parent }: Place): number => (parent === undefined ? 0 : 1 + depthOf(parent));
const isString = (value: Plain): value is string => typeof value === "string" && value[0] === '"';
const lengthOf = (string: string): number => Buffer.byteLength(JSON.parse(string));
const bound = (index: number, { length }: Plain[]) =>
  index < 0 ? Math.max(0, length + index) : index;
const idOf = ({ parent, step }: Place): string =>
  parent ? idOf(parent) + JSON.stringify([step]) : "$";

function outermost(places: readonly Place[]): Place[] {
  const byId = new Map(places.map((place) => [idOf(place), place]));
  const isInside = ({ parent }: Place): boolean =>
    parent !== undefined && (byId.has(idOf(parent)) || isInside(parent));
  return [...byId.values()].filter((place) => !isInside(place));
}

function merged(target: Plain | undefined, patch: Plain): Plain {
  if (!(patch instanceof Map)) return structuredClone(patch);
  const object = target instanceof Map ? target : new Map<string, Plain>();
  for (const [name, value] of patch) {
    if (value === "null") object.delete(name);
    else object.set(name, merged(object.get(name), value));
  }
  return object;
}

export class JsonModel {
  readonly key: string;
  readonly #random: SimRandom;
  readonly #bytes: number;
  #root: Plain | undefined = undefined;

  /** The document begins with about `bytes`. */
  constructor(key: string, random: SimRandom, bytes: number) {
    this.key = key;
    this.#random = random;
    this.#bytes = bytes;
  }

  get text(): string | null {
    return this.#root === undefined ? null : textOf(this.#root);
  }

  next(): Exchange {
    const [name, words, reply] = this.#call();
    return { words: [...`JSON.${name}`.split(" "), this.key, ...words], reply };
  }

  #call(): Call {
    const random = this.#random;
    if (typeof this.#root !== "object" || random.chance(0.02)) {
      this.#root = randomValue(random, this.#bytes);
      return ["SET", ["$", textOf(this.#root)], "OK"];
    }
    const path = randomPath(random, this.#root);
    const value = randomValue(
      random,
      random.pick([1, 1, 50, 900, 4000, 9000]) / (path.places.length || 1),
    );
    const kind = random.below(10);
    if (kind < 2) return this.#changeArrays(path, value);
    if (kind < 4) return this.#changeScalars(path);
    if (kind < 6 && path.isStatic) return this.#addMember(path, value);
    return kind < 8 && (path.text !== "$" || random.chance(0.1))
      ? this.#replace(path, value)
      : this.#read(path);
  }

  #get({ parent, step }: Place): Plain {
    if (parent === undefined) return this.#root!;
    return parent.value instanceof Map ? parent.value.get(`${step}`)! : parent.value[Number(step)]!;
  }

  #put<T extends Plain>({ parent, step }: Place, value: T): T {
    if (parent === undefined) this.#root = value;
    else if (parent.value instanceof Map) parent.value.set(`${step}`, value);
    else (parent.value as Plain[])[Number(step)] = value;
    return value;
  }

  /** Calls `change` for the deepest places first, and returns its results in the order of the places. */
  #each<T>(places: readonly Place[], change: (value: Plain, place: Place) => T): T[] {
    const results: T[] = [];
    for (const [at, place] of [...places.entries()].sort((a, b) => depthOf(b[1]) - depthOf(a[1])))
      results[at] = change(this.#get(place), place);
    return results;
  }

  #read({ text, places }: PlainPath): Call {
    const values = places.map(({ value }) => value);
    const ask =
      (name: string, answer: (value: Plain) => unknown, ...more: string[]) =>
      (): Call => [name, [text, ...more], values.map(answer)];
    return this.#random.pick<() => Call>([
      () => ["GET", [text], textOf(values)],
      () => ["MGET", [text], [textOf(values)]],
      ask("DEBUG MEMORY", (value) => Buffer.byteLength(textOf(value))),
      ask("STRLEN", (value) => (isString(value) ? lengthOf(value) : null)),
      ask("OBJKEYS", (value) => (value instanceof Map ? [...value.keys()] : null)),
      ask("OBJLEN", (value) => (value instanceof Map ? value.size : null)),
      ask("ARRLEN", (value) => (Array.isArray(value) ? value.length : null)),
      ask("ARRINDEX", (value) => (Array.isArray(value) ? value.indexOf("3") : null), "3"),
    ])();
  }

  #addMember({ text, places }: PlainPath, value: Plain): Call {
    const name = randomName(this.#random);
    const object = places[0]?.value;
    if (object instanceof Map) object.set(name, value);
    return [
      "SET",
      [text + JSON.stringify([name]), textOf(value)],
      object instanceof Map ? "OK" : null,
    ];
  }

  #replace({ text, places }: PlainPath, value: Plain): Call {
    const kind = this.#random.below(7);
    if (kind < 2) return ["DEL", [text], this.#remove(outermost(places))];
    if (kind === 2) {
      const cleared = outermost(places).filter((place) => {
        const old = place.value;
        if (typeof old === "string") return isNumber(old) && this.#put(place, "0") !== old;
        return textOf(this.#put(place, Array.isArray(old) ? [] : new Map())) !== textOf(old);
      });
      return ["CLEAR", [text], cleared.length];
    }
    const isMerge = kind < 5 && places.length > 0;
    this.#each(places, (old, place) =>
      this.#put(place, isMerge ? merged(old, value) : structuredClone(value)),
    );
    if (isMerge) return ["MERGE", [text, textOf(value)], "OK"];
    return ["SET", [text, textOf(value), "XX"], places.length > 0 ? "OK" : null];
  }

  #remove(places: Place[]): number {
    for (const { parent, step } of places.sort(
      (a, b) => (Number(b.step) || 0) - (Number(a.step) || 0),
    )) {
      if (parent === undefined) this.#root = undefined;
      else if (parent.value instanceof Map) parent.value.delete(`${step}`);
      else (parent.value as Plain[]).splice(Number(step), 1);
    }
    return places.length;
  }

  #changeScalars({ text, places }: PlainPath): Call {
    const kind = this.#random.below(3);
    if (kind === 0) {
      const sum = (old: string) => `${old.includes(".") ? Number(old) + 95 : BigInt(old) + 95n}`;
      const sums = this.#each(places, (old, place) =>
        isNumber(old) ? this.#put(place, sum(old)) : "null",
      );
      return ["NUMINCRBY", [text, "95"], textOf(sums)];
    }
    if (kind === 1) {
      const toggle = (old: Plain, place: Place) =>
        old === "true" || old === "false"
          ? Number(this.#put(place, `${old === "false"}`) === "true")
          : null;
      return ["TOGGLE", [text], this.#each(places, toggle)];
    }
    const tail = randomString(this.#random, this.#random.pick([8, 3000]) / (places.length || 1));
    const append = (old: Plain, place: Place) =>
      isString(old) ? lengthOf(this.#put(place, old.slice(0, -1) + tail.slice(1))) : null;
    return ["STRAPPEND", [text, tail], this.#each(places, append)];
  }

  #changeArrays({ text, places }: PlainPath, value: Plain): Call {
    const random = this.#random;
    const lengths = places.flatMap((place) =>
      Array.isArray(place.value) ? [place.value.length] : [],
    );
    const shortest = Math.min(1e6, ...lengths);
    const index = random.below(2 * shortest + 1) - shortest;
    const stop = random.pick([-1, -2, -40, 500]);
    const [name, words, change] = random.pick<[string, string[], (array: Plain[]) => unknown]>([
      ["ARRAPPEND", [textOf(value), "3"], (array) => array.push(structuredClone(value), "3")],
      [
        "ARRINSERT",
        [`${index}`, textOf(value)],
        (array) => array.splice(index, 0, structuredClone(value)) && array.length,
      ],
      [
        "ARRPOP",
        [`${index}`],
        (array) => array.splice(Math.min(index, array.length - 1), 1).map(textOf)[0] ?? null,
      ],
      [
        "ARRTRIM",
        [`${index}`, `${stop}`],
        (array) =>
          array.splice(0, Infinity, ...array.slice(index, bound(stop, array) + 1)) && array.length,
      ],
    ]);
    return [
      name,
      [text, ...words],
      this.#each(places, (old) => (Array.isArray(old) ? change(old) : null)),
    ];
  }
}
