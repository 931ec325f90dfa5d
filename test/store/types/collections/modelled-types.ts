/** The five types of collections, and strings, beside a model: a Map of names and values. The names of a list and a stream keep their order. */

import type { Store } from "../../../../src/store/store.ts";
import { MS } from "../../../../src/store/types/streams/keys.ts";
import { append, currentValue, idOf } from "../../../support/stored-streams.ts";

export type Elements = Map<string, string>;

/** Puts a name with a value, or removes it if there is none. A list and a stream take `name` as a position. */
export interface ElementChange {
  readonly name: number;
  readonly value: string | undefined;
}

export interface ModelledType {
  /** Changes the selected key, and `elements` alike. Returns false if the key is gone. */
  change(store: Store, elements: Elements, changes: readonly ElementChange[]): boolean;
  /** Returns the elements of the selected key as linesOf() does. */
  read(store: Store): string[];
  linesOf(elements: Elements): string[];
}

const whole = (text: string) => [Buffer.from(text), 0, text.length] as const;

const textOf = (bytes: Uint8Array, from: number, to: number): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from).toString();

/** A few names are too long for a page. */
const nameOf = (name: number): string =>
  `${name}`.padEnd(name % 97 === 5 ? 700 : (name % 4) * 9, "n");

const pairs = (elements: Elements): string[] => [...elements].map((pair) => pair.join("="));

const sortedPairs = (elements: Elements): string[] => pairs(elements).sort();

function readEach(
  collection: {
    count: number;
    bytes: Uint8Array;
    from: number;
    to: number;
    show(at: number): void;
  },
  rest: () => string,
): string[] {
  return Array.from({ length: collection.count }, (_, index) => {
    collection.show(index);
    return textOf(collection.bytes, collection.from, collection.to) + rest();
  });
}

const hash: ModelledType = {
  change(store, elements, changes) {
    const stored = store.collections.hash();
    for (const { name, value } of changes) {
      const exists = stored.has(...whole(nameOf(name)));
      if (value !== undefined) stored.put(...whole(value));
      else if (exists) stored.remove();
      if (value !== undefined) elements.set(nameOf(name), value);
      else elements.delete(nameOf(name));
    }
    stored.save();
    return elements.size > 0;
  },
  read(store) {
    const stored = store.collections.hash();
    const value = () => `=${textOf(stored.valueBytes, stored.valueFrom, stored.valueTo)}`;
    return readEach(stored, value).sort();
  },
  linesOf: sortedPairs,
};

const set: ModelledType = {
  change(store, elements, changes) {
    const stored = store.collections.set();
    for (const { name, value } of changes) {
      if (value !== undefined) stored.add(...whole(nameOf(name)));
      else stored.remove(...whole(nameOf(name)));
      if (value !== undefined) elements.set(nameOf(name), "");
      else elements.delete(nameOf(name));
    }
    stored.save();
    return elements.size > 0;
  },
  read: (store) => readEach(store.collections.set(), () => "=").sort(),
  linesOf: sortedPairs,
};

const sortedSet: ModelledType = {
  change(store, elements, changes) {
    const stored = store.collections.sortedSet();
    for (const { name, value } of changes) {
      const exists = stored.select(...whole(nameOf(name)));
      if (value !== undefined) stored.put(Number.parseInt(value, 10) / 10);
      else if (exists) stored.remove(stored.rank, 1);
      if (value !== undefined) elements.set(nameOf(name), `${stored.score}`);
      else elements.delete(nameOf(name));
    }
    stored.save();
    return elements.size > 0;
  },
  read(store) {
    const stored = store.collections.sortedSet();
    return readEach(stored, () => `=${stored.score}`);
  },
  linesOf: (elements) =>
    pairs(new Map([...elements].sort(([a, x], [b, y]) => +x - +y || (a < b ? -1 : 1)))),
};

const list: ModelledType = {
  change(store, elements, changes) {
    const stored = store.collections.list();
    const values = [...elements.values()];
    for (const { name, value } of changes) {
      const last = value === undefined ? values.length - 1 : values.length;
      if (last < 0) continue;
      const index = [0, last, name % (last + 1)][name % 3]!;
      if (value !== undefined) stored.add(index, ...whole(value));
      else stored.remove(index, 1);
      if (value !== undefined) values.splice(index, 0, value);
      else values.splice(index, 1);
    }
    stored.save();
    elements.clear();
    for (const [index, value] of values.entries()) elements.set(`${index}`, value);
    return elements.size > 0;
  },
  read: (store) => readEach(store.collections.list(), () => ""),
  linesOf: (elements) => [...elements.values()],
};

const stream: ModelledType = {
  change(store, elements, changes) {
    const stored = store.stream.open();
    for (const { name, value } of changes) {
      if (value !== undefined) {
        append(stored, Buffer.from(value));
        elements.set(`${stored.root.entriesAdded}`, value);
      } else if (elements.size > 0) {
        const id = [...elements.keys()][name % 2 === 0 ? 0 : name % elements.size]!;
        if (name % 2 === 0) stored.entries.trim(1);
        else stored.entries.remove(idOf(Number(id)));
        elements.delete(id);
      }
    }
    stored.save();
    return true;
  },
  read(store) {
    const stored = store.stream.open();
    const { entries } = stored;
    const lines: string[] = [];
    for (let isThere = entries.first(); isThere; isThere = entries.next())
      lines.push(`${entries.id.part(MS)}=${currentValue(stored)}`);
    return lines;
  },
  linesOf: pairs,
};

const CELL_BYTES = 80;

/** Each name has a cell of the string. Zeros stand for no value. */
const string: ModelledType = {
  change(store, elements, changes) {
    for (const { name, value } of changes.slice(0, 4)) {
      const cell = (value ?? "").slice(0, CELL_BYTES - 1);
      store.strings.patch(store.find(), name * CELL_BYTES, ...whole(cell.padEnd(CELL_BYTES, "\0")));
      if (value !== undefined) elements.set(`${name}`, cell);
      else elements.delete(`${name}`);
    }
    return true;
  },
  read(store) {
    const cells = `${store.find() ? store.strings.copy() : ""}`.matchAll(/[^\0]+/g);
    return Array.from(cells, (cell) => `${cell.index / CELL_BYTES}=${cell[0]}`).sort();
  },
  linesOf: sortedPairs,
};

export const MODELLED_TYPES = { hash, set, sortedSet, list, stream, string };
export type TypeName = keyof typeof MODELLED_TYPES;
