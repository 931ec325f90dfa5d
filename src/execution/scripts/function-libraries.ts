/**
 * The libraries of functions. They are data of the system database, so log, replicas and checkpoints carry them:
 *
 *     functions      the SHA-1 of the text below (20 bytes), and the number of its parts (1 byte)
 *     functions:N    part N of a JSON array of LibraryVersion, by name
 *
 * Each use reads the first key, and parses the text only if that has changed. So nothing has to be told of a unit that is taken
 * back, or of a frame from the writer.
 *
 * Replica sets exchange their versions, and the highest stamp wins for each name. A version without code is a deletion. The one
 * with the empty name deletes all older versions (FUNCTION FLUSH).
 */

import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes/bytes.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { SYSTEM_DATABASE } from "../../base/slots/database.ts";
import type { Store } from "../../store/store.ts";
import type { FunctionDescription, Script } from "../lua/script.ts";

/** Texts have one character per byte. */
export interface LibraryVersion {
  readonly name: string;
  readonly stamp: number;
  readonly code: string | null;
  readonly functions: readonly FunctionDescription[];
}

/** The other replica sets of a cluster (routing/version-spread.ts). */
export interface FunctionPeers {
  /** Resolves when each of them has committed the versions, or cannot be reached. */
  send(versions: readonly LibraryVersion[]): Promise<void>;
}

export const ALL_LIBRARIES = "";
export const LIBRARIES_BYTES_MAX = 2 << 20;
export const TOO_MANY_LIBRARIES = new CommandError(
  `ERR all libraries together may have ${LIBRARIES_BYTES_MAX} bytes: delete some, or use FUNCTION FLUSH`,
);
const HEAD_KEY = Buffer.from("functions");
const HEAD_BYTES = 21;
const NO_HEAD = Buffer.alloc(HEAD_BYTES);
const PART_BYTES = 16_384;

function selectPart(store: Store, index: number): void {
  const key = Buffer.from(`functions:${index}`);
  store.select(key, 0, key.length);
}

function isNewer(version: LibraryVersion, other: LibraryVersion): boolean {
  return version.stamp === other.stamp
    ? (version.code ?? "") > (other.code ?? "")
    : version.stamp > other.stamp;
}

/** The result is the same in whatever order, and however often, the versions come. */
export function newestVersions(versions: readonly LibraryVersion[]): LibraryVersion[] {
  const newest = new Map<string, LibraryVersion>();
  for (const version of versions) {
    const other = newest.get(version.name);
    if (other === undefined || isNewer(version, other)) newest.set(version.name, version);
  }
  const flushed = newest.get(ALL_LIBRARIES)?.stamp ?? 0;
  return [...newest.values()]
    .filter(({ stamp }) => stamp >= flushed)
    .sort((left, right) => (left.name < right.name ? -1 : 1));
}

/** Returns the text that the store would get. Throws if it is too long. */
export function encodeVersions(versions: readonly LibraryVersion[]): Buffer {
  const text = Buffer.from(JSON.stringify(versions), "latin1");
  if (text.length > LIBRARIES_BYTES_MAX) throw TOO_MANY_LIBRARIES;
  return text;
}

export class FunctionLibraries {
  readonly #onDropped: (source: Buffer) => void;
  peers: FunctionPeers | undefined = undefined;
  #head: Buffer = NO_HEAD;
  #versions: readonly LibraryVersion[] = [];
  /** By code. A library that has not changed keeps its object, and so stays compiled. */
  #sources = new Map<string, Buffer>();
  /** By name in lower case. */
  readonly #functions = new Map<string, Script>();

  constructor(onDropped: (source: Buffer) => void) {
    this.#onDropped = onDropped;
  }

  /** The counts as of the last read(). */
  get counts(): { libraries: number; functions: number; bytes: number } {
    const bytes = [...this.#sources.keys()].reduce((sum, code) => sum + code.length, 0);
    return { libraries: this.#sources.size, functions: this.#functions.size, bytes };
  }

  /** Returns the same array as long as nothing changes. REQUIRES: a unit is open. */
  read(store: Store): readonly LibraryVersion[] {
    const { database, found } = store;
    store.database = SYSTEM_DATABASE;
    store.select(HEAD_KEY, 0, HEAD_KEY.length);
    const exists = store.find();
    const isSame = exists
      ? equalBytes(found.bytes, found.valueStart, this.#head, 0, HEAD_BYTES)
      : this.#head === NO_HEAD;
    if (!isSame) this.#parse(store, exists ? store.strings.copy() : NO_HEAD);
    store.database = database;
    return this.#versions;
  }

  find(store: Store, name: string): Script | undefined {
    this.read(store);
    return this.#functions.get(name) ?? this.#functions.get(name.toLowerCase());
  }

  write(store: Store, versions: readonly LibraryVersion[]): void {
    if (Bun.deepEquals(versions, this.read(store))) return;
    const text = encodeVersions(versions);
    const count = Math.ceil(text.length / PART_BYTES);
    const head = Buffer.concat([
      new Bun.CryptoHasher("sha1").update(text).digest(),
      Buffer.of(count),
    ]);
    store.inDatabase(SYSTEM_DATABASE, () => {
      for (let index = 0; index < Math.max(count, this.#head.at(-1)!); index++) {
        selectPart(store, index);
        if (index < count)
          store.strings.put(
            text,
            index * PART_BYTES,
            Math.min(text.length, (index + 1) * PART_BYTES),
            0,
          );
        else store.remove();
      }
      store.select(HEAD_KEY, 0, HEAD_KEY.length);
      store.strings.put(head, 0, head.length, 0);
    });
    this.read(store);
  }

  #parse(store: Store, head: Buffer): void {
    let text = "";
    for (let index = 0; index < head.at(-1)!; index++) {
      selectPart(store, index);
      assert(store.find(), "a part of the libraries is missing");
      text += store.strings.copy().toString("latin1");
    }
    this.#head = head;
    this.#versions = text === "" ? [] : JSON.parse(text);
    const before = this.#sources;
    this.#sources = new Map();
    this.#functions.clear();
    for (const { code, functions } of this.#versions) {
      if (code === null) continue;
      const source = before.get(code) ?? Buffer.from(code, "latin1");
      before.delete(code);
      this.#sources.set(code, source);
      for (const { name, flags } of functions)
        this.#functions.set(name.toLowerCase(), { name, flags, source, isFunction: true });
    }
    for (const source of before.values()) this.#onDropped(source);
  }
}
