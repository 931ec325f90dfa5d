/**
 * The state that all nodes of a plain cluster have in memory: the cached scripts, and notify-keyspace-events once CONFIG SET has
 * changed it. A node tells all others of a change, and tells a node of everything when a link to it begins. So the state lasts as
 * long as one node runs.
 *
 * Each CONFIG SET and each SCRIPT FLUSH gets a stamp: the time, or one more than the last stamp. The highest stamp wins. A script
 * has the stamp of the flush before it, so that a node which has missed a flush cannot bring scripts back.
 */
import type { Clock } from "../../base/clock.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { Config } from "../../config/config.ts";
import type { SharedScripts } from "../../execution/other-nodes.ts";
import type { KeyEvents } from "../../execution/pubsub/key-events.ts";
import type { Scripting } from "../../execution/scripts/scripting.ts";
import { bodyOf, type MeshBody, type MeshEntry, type MeshEntryType } from "./mesh-codec.ts";

const SETTING = "notify-keyspace-events";

type Script = Parameters<SharedScripts["shareScript"]>[0];

export type Tell = (type: MeshEntryType, number: number, name: string, body?: MeshBody) => void;

export interface SharedStateParts {
  readonly topology: CurrentTopology;
  readonly clock: Clock;
  readonly config: Config;
  readonly events: KeyEvents;
  readonly scripts: Pick<Scripting, "cache" | "engines">;
}

export class SharedState implements SharedScripts {
  /** Sends an entry to all other nodes. */
  tellAll: Tell = () => undefined;
  readonly #parts: SharedStateParts;
  /** Both are 0 before the first change. */
  #settingStamp = 0;
  #flushStamp = 0;
  #isAdopting = false;

  constructor(parts: SharedStateParts) {
    this.#parts = parts;
    parts.config.onChange(SETTING, () => this.#onSetting());
  }

  shareScript(script: Script): void {
    if (this.#parts.topology.isPlain) this.#tellScript(this.tellAll, script);
  }

  shareFlush(): void {
    if (!this.#parts.topology.isPlain) return;
    this.#flushStamp = this.#stampAfter(this.#flushStamp);
    this.tellAll("unscript", 0, String(this.#flushStamp));
  }

  /** Called when the cluster has become sharded: each node has a setting of its own again. */
  end(): void {
    this.#settingStamp = 0;
    this.#parts.events.isUnified = false;
  }

  /** Tells one node of the whole state. */
  greet(tell: Tell): void {
    if (this.#settingStamp > 0) this.#tellSetting(tell);
    tell("unscript", 0, String(this.#flushStamp));
    for (const script of this.#parts.scripts.cache.all()) this.#tellScript(tell, script);
  }

  /** Takes an entry `setting`, `script` or `unscript` of another node. */
  adopt({ type, number, name, bytes, start, end }: MeshEntry): void {
    const stamp = Number(name);
    if (type === "setting") {
      this.#adoptSetting(stamp, bytes.toString("latin1", start, end));
      return;
    }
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

  #adoptSetting(stamp: number, value: string): void {
    const { config } = this.#parts;
    const isNewer =
      stamp === this.#settingStamp
        ? value > config.getString(SETTING)!
        : stamp > this.#settingStamp;
    if (!isNewer) return;
    this.#settingStamp = stamp;
    this.#isAdopting = true;
    config.set([[SETTING, value]]);
    this.#isAdopting = false;
  }

  #onSetting(): void {
    if (!this.#parts.topology.isPlain) return;
    this.#parts.events.isUnified = true;
    if (this.#isAdopting) return;
    this.#settingStamp = this.#stampAfter(this.#settingStamp);
    this.#tellSetting(this.tellAll);
  }

  #tellSetting(tell: Tell): void {
    const value = Buffer.from(this.#parts.config.getString(SETTING)!);
    tell("setting", 0, String(this.#settingStamp), bodyOf(value));
  }

  #tellScript(tell: Tell, script: Script): void {
    const number = (script.flags << 1) | Number(this.#parts.scripts.cache.isLoaded(script));
    tell("script", number, String(this.#flushStamp), bodyOf(script.source));
  }

  #stampAfter(last: number): number {
    return Math.max(last + 1, Math.floor(this.#parts.clock.wallMs()));
  }
}
