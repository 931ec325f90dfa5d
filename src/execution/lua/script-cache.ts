/**
 * The scripts that a node knows, by SHA-1. They are in no log: a client that gets NOSCRIPT sends the text again.
 *
 * Of the scripts that came by EVAL, the 500 stay that were used last. Those of SCRIPT LOAD go only when all texts together exceed
 * their limit. "Used last" is approximate: the oldest script gets a second chance if it was used since its last one.
 *
 * Hot: find builds no string for a script that was found lately.
 */
import { equalWords, wordAt } from "../../base/bytes/bytes.ts";
import type { Script } from "./script.ts";

const SHA_BYTES = 40;
const EVALUATED_MAX = 500;
const RECENT_BITS = 10;
/** Memory of a script besides its text. */
const SCRIPT_BYTES = 300;

interface Entry {
  readonly script: Script;
  /** The hexadecimal digits of the SHA-1. */
  readonly digits: Int32Array;
  isUsed: boolean;
}

export class ScriptCache {
  readonly #loaded = new Map<string, Entry>();
  readonly #evaluated = new Map<string, Entry>();
  readonly #recent = new Array<Entry | undefined>(1 << RECENT_BITS).fill(undefined);
  readonly #onEvicted: (script: Script) => void;
  bytesMax: number;
  bytes = 0;

  constructor(bytesMax: number, onEvicted: (script: Script) => void) {
    this.bytesMax = bytesMax;
    this.#onEvicted = onEvicted;
  }

  get count(): number {
    return this.#loaded.size + this.#evaluated.size;
  }

  /** Finds the script whose SHA-1 is bytes[start, end), in either case. */
  find(bytes: Buffer, start: number, end: number): Script | undefined {
    if (start < 0 || end - start !== SHA_BYTES) return undefined;
    const entry = this.#recent[placeOf(wordAt(bytes, start))];
    if (entry === undefined || !equalWords(entry.digits, 0, bytes, start, SHA_BYTES))
      return this.get(bytes.toString("latin1", start, end).toLowerCase());
    entry.isUsed = true;
    return entry.script;
  }

  get(sha: string): Script | undefined {
    const entry = this.#loaded.get(sha) ?? this.#evaluated.get(sha);
    if (entry === undefined) return undefined;
    entry.isUsed = true;
    this.#recent[placeOf(entry.digits[0]!)] = entry;
    return entry.script;
  }

  /** All scripts; of each kind the oldest comes first. */
  all(): Script[] {
    return [...this.#loaded.values(), ...this.#evaluated.values()].map(({ script }) => script);
  }

  /** Adds a script as EVAL does. REQUIRES: it is not there. */
  add(script: Script): void {
    this.bytes += script.source.length + SCRIPT_BYTES;
    if (this.#evaluated.size === EVALUATED_MAX) this.#evict(this.#evaluated);
    this.#trim();
    // equalWords reads one word more.
    const digits = new Int32Array(SHA_BYTES / 4 + 1);
    Buffer.from(digits.buffer).write(script.name);
    this.#evaluated.set(script.name, { script, digits, isUsed: false });
  }

  /** Keeps a script as SCRIPT LOAD does. */
  keep({ name }: Script): void {
    const entry = this.#evaluated.get(name);
    if (this.#evaluated.delete(name)) this.#loaded.set(name, entry!);
  }

  /** Whether the script is kept as SCRIPT LOAD does. */
  isLoaded({ name }: Pick<Script, "name">): boolean {
    return this.#loaded.has(name);
  }

  clear(): void {
    this.#loaded.clear();
    this.#evaluated.clear();
    this.#recent.fill(undefined);
    this.bytes = 0;
  }

  resize(bytesMax: number): void {
    this.bytesMax = bytesMax;
    this.#trim();
  }

  #trim(): void {
    while (this.bytes > this.bytesMax && this.count > 0)
      this.#evict(this.#evaluated.size > 0 ? this.#evaluated : this.#loaded);
  }

  #evict(entries: Map<string, Entry>): void {
    for (const [sha, entry] of entries) {
      entries.delete(sha);
      if (entry.isUsed) {
        entry.isUsed = false;
        entries.set(sha, entry);
        continue;
      }
      this.#recent[placeOf(entry.digits[0]!)] = undefined;
      this.bytes -= entry.script.source.length + SCRIPT_BYTES;
      this.#onEvicted(entry.script);
      return;
    }
  }
}

const placeOf = (word: number): number => Math.imul(word, 0x9e3779b1) >>> (32 - RECENT_BITS);
