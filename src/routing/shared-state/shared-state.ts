/**
 * The state that all nodes of a plain cluster have in memory: the cached scripts, and the values of CONFIG SET
 * (shared-settings.ts). A node tells all others of a change, and tells a node of everything when a link to it begins. So the state lasts as
 * long as one node runs.
 *
 * Each CONFIG SET and each SCRIPT FLUSH gets a stamp: the time, or one more than the last stamp. The highest stamp wins. A script
 * has the stamp of the flush before it, so that a node which has missed a flush cannot bring scripts back.
 */
import type { SharedChanges } from "../../execution/other-nodes.ts";
import type { Scripting } from "../../execution/scripts/scripting.ts";
import { bodyOf, type MeshEntry, type Tell } from "../pubsub/mesh-codec.ts";
import { SharedSettings, type SharedSettingsParts, stampAfter } from "./shared-settings.ts";

type Script = Parameters<SharedChanges["shareScript"]>[0];

export interface SharedStateParts extends SharedSettingsParts {
  readonly scripts: Pick<Scripting, "cache" | "engines">;
}

export class SharedState implements SharedChanges {
  /** Sends an entry to all other nodes. */
  tellAll: Tell = () => undefined;
  readonly #parts: SharedStateParts;
  readonly #settings: SharedSettings;
  /** 0 before the first flush. */
  #flushStamp = 0;

  constructor(parts: SharedStateParts) {
    this.#parts = parts;
    this.#settings = new SharedSettings(parts, (...entry) => this.tellAll(...entry));
  }

  shareScript(script: Script): void {
    if (this.#parts.topology.isPlain) this.#tellScript(this.tellAll, script);
  }

  shareFlush(): void {
    if (!this.#parts.topology.isPlain) return;
    this.#flushStamp = stampAfter(this.#flushStamp, this.#parts.clock);
    this.tellAll("unscript", 0, String(this.#flushStamp));
  }

  shareRewrite(): void {
    this.#settings.onRewrite();
  }

  /** Called when the cluster has become sharded. */
  end(): void {
    this.#settings.end();
  }

  /** Tells one node of the whole state. */
  greet(tell: Tell): void {
    this.#settings.greet(tell);
    tell("unscript", 0, String(this.#flushStamp));
    for (const script of this.#parts.scripts.cache.all()) this.#tellScript(tell, script);
  }

  /** Takes an entry `setting`, `directive`, `script` or `unscript` of another node. */
  adopt(entry: MeshEntry): void {
    const { type, number, name, bytes, start, end } = entry;
    if (type === "setting" || type === "directive") {
      this.#settings.adopt(entry);
      return;
    }
    const stamp = Number(name);
    if (stamp > this.#flushStamp) {
      this.#flushStamp = stamp;
      this.#parts.scripts.cache.clear();
      this.#parts.scripts.engines.clear();
    }
    if (type === "script" && stamp === this.#flushStamp)
      this.#adoptScript(bytes.subarray(start, end), number >>> 1, (number & 1) === 1);
  }

  #adoptScript(text: Buffer, flags: number, isLoaded: boolean): void {
    const { cache } = this.#parts.scripts;
    const name = Bun.SHA1.hash(text, "hex");
    const known = cache.get(name);
    const script = known ?? { name, flags, source: Buffer.from(text), isFunction: false };
    if (known === undefined) cache.add(script);
    if (isLoaded) cache.keep(script);
  }

  #tellScript(tell: Tell, script: Script): void {
    const number = (script.flags << 1) | Number(this.#parts.scripts.cache.isLoaded(script));
    tell("script", number, String(this.#flushStamp), bodyOf(script.source));
  }
}
