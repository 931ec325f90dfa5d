/**
 * The values that CONFIG SET has given to shared directives in a plain cluster. Each has a stamp, and the highest wins
 * (shared-state.ts).
 *
 * A value lasts as long as one node runs, so it outlives a rolling restart. It must not override the files that an operator has
 * changed for that restart. So it names the value with which its node had started. A node that starts later with a third value
 * keeps that one. The exception is notify-keyspace-events, which nodes of 0.4 share without this rule.
 */
import type { Clock } from "../../base/clock.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { Config } from "../../config/config.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { SHARED_DIRECTIVES } from "../../config/shared-directives.ts";
import type { KeyEvents } from "../../execution/pubsub/key-events.ts";
import { bodyOf, type MeshEntry, type Tell } from "./mesh-codec.ts";

const EVENTS = "notify-keyspace-events";

interface Setting {
  readonly name: DirectiveName;
  readonly stamp: number;
  readonly value: string;
  /** The value with which the node had started that got the CONFIG SET. */
  readonly replaced: string;
}

export interface SharedSettingsParts {
  readonly topology: CurrentTopology;
  readonly clock: Clock;
  readonly config: Config;
  readonly events: KeyEvents;
}

export function stampAfter(last: number, clock: Clock): number {
  return Math.max(last + 1, Math.floor(clock.wallMs()));
}

/** Returns undefined for a directive that this version does not share, and for a malformed entry. */
function readSetting({ type, name: head, bytes, start, end }: MeshEntry): Setting | undefined {
  const stamp = Number(head);
  const text = bytes.toString("utf8", start, end);
  if (!Number.isSafeInteger(stamp)) return undefined;
  if (type === "setting") return { name: EVENTS, stamp, value: text, replaced: "" };
  const [name, value, replaced] = text
    .split(" ")
    .map((word) => Buffer.from(word, "hex").toString());
  if (replaced === undefined || !SHARED_DIRECTIVES.has(name as DirectiveName)) return undefined;
  return { name: name as DirectiveName, stamp, value: value!, replaced };
}

function tellSetting(tell: Tell, setting: Setting, isGreeting: boolean): void {
  const { name, stamp, value, replaced } = setting;
  const words = [name, value, replaced].map((word) => Buffer.from(word).toString("hex"));
  if (name === EVENTS) tell("setting", 0, String(stamp), bodyOf(Buffer.from(value)));
  else tell("directive", Number(isGreeting), String(stamp), bodyOf(Buffer.from(words.join(" "))));
}

export class SharedSettings {
  readonly #parts: SharedSettingsParts;
  readonly #tellAll: Tell;
  readonly #settings = new Map<DirectiveName, Setting>();
  readonly #initial = new Map<DirectiveName, string>();
  readonly #startMs: number;
  #isAdopting = false;

  constructor(parts: SharedSettingsParts, tellAll: Tell) {
    this.#parts = parts;
    this.#tellAll = tellAll;
    this.#startMs = parts.clock.wallMs();
    for (const name of SHARED_DIRECTIVES) {
      this.#initial.set(name, parts.config.getString(name)!);
      parts.config.onChange(name, () => this.#onChange(name));
    }
  }

  /** Called when the cluster has become sharded: each node has settings of its own again. */
  end(): void {
    this.#settings.clear();
    this.#parts.events.isUnified = false;
  }

  /** Tells one node of all values. */
  greet(tell: Tell): void {
    for (const setting of this.#settings.values()) tellSetting(tell, setting, true);
  }

  /** Takes an entry `setting` or `directive` of another node. */
  adopt(entry: MeshEntry): void {
    const setting = readSetting(entry);
    if (setting === undefined || !this.#isNewer(setting)) return;
    if (entry.number === 1 && this.#isReconfigured(setting)) return;
    this.#isAdopting = true;
    const error = this.#parts.config.set([[setting.name, setting.value]]);
    this.#isAdopting = false;
    if (error === undefined) this.#settings.set(setting.name, setting);
  }

  #isNewer({ name, stamp, value }: Setting): boolean {
    const known = this.#settings.get(name);
    if (known === undefined) return true;
    return stamp === known.stamp ? value > known.value : stamp > known.stamp;
  }

  /** Returns true if this node has started after the change, and with a value of its own. */
  #isReconfigured({ name, stamp, value, replaced }: Setting): boolean {
    const initial = this.#initial.get(name);
    return stamp < this.#startMs && initial !== replaced && initial !== value;
  }

  #onChange(name: DirectiveName): void {
    const { topology, events, config, clock } = this.#parts;
    if (!topology.isPlain) return;
    if (name === EVENTS) events.isUnified = true;
    if (this.#isAdopting) return;
    const setting = {
      name,
      stamp: stampAfter(this.#settings.get(name)?.stamp ?? 0, clock),
      value: config.getString(name)!,
      replaced: this.#initial.get(name)!,
    };
    this.#settings.set(name, setting);
    tellSetting(this.#tellAll, setting, false);
  }
}
