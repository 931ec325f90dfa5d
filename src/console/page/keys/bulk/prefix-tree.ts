/**
 * Sums up any number of keys by their prefixes, in bounded memory.
 *
 * A prefix gets its folder with its first key or never, so the sums of a folder are exact. A key whose prefix finds no room counts
 * in the folders above. SCAN returns keys in the order of their hashes, so prefixes with many keys come early and find room.
 * Each level has its own room: a million prefixes such as `user:7:` cannot crowd out a rare one beside `user:`.
 */

const KEYS_MAX = 100;
const SUBFOLDERS_MAX = 500;
const LEVELS_MAX = 8;
/** For the folders of one level, and again for its keys. */
const LEVEL_BYTES_MAX = 2 * 1024 * 1024;
/** About the memory of a folder and of a key, without the name. */
const FOLDER_BYTES = 400;
const KEY_BYTES = 64;

export interface SizedKey {
  readonly key: string;
  /** Undefined if the user may not ask for it. */
  readonly storedBytes: number | undefined;
}

export interface PrefixFolder {
  /** Ends with the separator; empty for the root. */
  readonly prefix: string;
  /** These two include all keys below, also those that are not kept. */
  count: number;
  storedBytes: number;
  readonly folders: Map<string, PrefixFolder>;
  /** The largest keys that are in none of `folders`, in descending order. */
  readonly keys: SizedKey[];
}

export const sizeOf = ({ storedBytes }: Pick<SizedKey, "storedBytes">): number => storedBytes ?? 0;

const folderOf = (prefix: string): PrefixFolder => ({
  prefix,
  count: 0,
  storedBytes: 0,
  folders: new Map(),
  keys: [],
});

/** Keeps the key if it is among the largest. Returns the memory by which `keys` has grown. */
function keepIfLarge(keys: SizedKey[], sized: SizedKey): number {
  const at = keys.findLastIndex((each) => sizeOf(each) >= sizeOf(sized)) + 1;
  if (at === KEYS_MAX) return 0;
  keys.splice(at, 0, sized);
  return sized.key.length + (keys.length > KEYS_MAX ? -keys.pop()!.key.length : KEY_BYTES);
}

export class PrefixTree {
  readonly root = folderOf("");
  /** In descending order. */
  readonly largest: SizedKey[] = [];
  /** The number of keys without a size. */
  unmeasured = 0;
  readonly #separator: string;
  readonly #commonBytes: number;
  readonly #levels = Array.from({ length: LEVELS_MAX + 1 }, () => ({
    folderBytes: 0,
    keyBytes: 0,
  }));

  /** All keys begin with `common`. Its parts make one folder, so a search for a prefix reaches deeper levels. */
  constructor(separator: string, common = "") {
    this.#separator = separator;
    this.#commonBytes = Math.max(0, common.lastIndexOf(separator));
  }

  add(sized: SizedKey): void {
    const path = this.#pathOf(sized.key);
    for (const folder of path) {
      folder.count++;
      folder.storedBytes += sizeOf(sized);
    }
    const level = this.#levels[path.length - 1]!;
    if (level.keyBytes < LEVEL_BYTES_MAX) level.keyBytes += keepIfLarge(path.at(-1)!.keys, sized);
    if (sized.storedBytes === undefined) this.unmeasured++;
    else keepIfLarge(this.largest, sized);
  }

  /** Gives a key that is kept its present size; undefined removes it. Other keys may not have been counted, and are ignored. */
  amend(key: string, now: SizedKey | undefined): void {
    const path = this.#pathOf(key, false);
    const lists = [this.largest, path.at(-1)!.keys];
    const old = lists.flat().find((each) => each.key === key);
    if (
      old === undefined ||
      (now !== undefined && (now.storedBytes ?? old.storedBytes) === old.storedBytes)
    )
      return;
    for (const keys of lists) {
      if (keys.includes(old)) keys.splice(keys.indexOf(old), 1);
      if (now !== undefined) keepIfLarge(keys, now);
    }
    if (old.storedBytes === undefined) this.unmeasured--;
    for (const folder of path) {
      if (now === undefined) folder.count--;
      folder.storedBytes += (now?.storedBytes ?? 0) - sizeOf(old);
    }
  }

  /** Returns the folders of a key, from the root. */
  #pathOf(key: string, canGrow = true): PrefixFolder[] {
    const path = [this.root];
    while (path.length <= LEVELS_MAX) {
      const { prefix, folders } = path.at(-1)!;
      const end = key.indexOf(this.#separator, prefix.length || this.#commonBytes);
      if (end < 0) break;
      const longer = key.slice(0, end + this.#separator.length);
      if (!folders.has(longer)) {
        const level = this.#levels[path.length]!;
        if (!canGrow || folders.size >= SUBFOLDERS_MAX || level.folderBytes >= LEVEL_BYTES_MAX)
          break;
        // A slice may keep its whole string in memory.
        level.folderBytes += FOLDER_BYTES + key.length;
        folders.set(longer, folderOf(longer));
      }
      path.push(folders.get(longer)!);
    }
    return path;
  }
}
