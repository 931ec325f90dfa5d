/**
 * The values that CONFIG SET has given to shared directives in a plain cluster. Each has a stamp, and the highest wins
 * (shared-state.ts).
 *
 * A value lasts as long as one node runs, so it outlives a rolling restart. It must not override the files that an operator has
 * changed for that restart. So the nodes remember each other's baseline: the value with which a node has started, or that its
 * CONFIG REWRITE has written since. A node that starts with another value than its baseline keeps that value. A node without a known
 * baseline has that of the node that got the CONFIG SET. The exception is notify-keyspace-events, which is shared
 * without this rule.
 *
 * Stamps only order the changes. A node has started after a change if the change is older than its process: a value travels with
 * its age, so no two system clocks are compared.
 */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { Config } from "../../config/config.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { SHARED_DIRECTIVES } from "../../config/shared-directives.ts";
import type { KeyEvents } from "../../execution/pubsub/key-events.ts";
import { bodyOf, type MeshEntry, type Tell } from "../pubsub/mesh-codec.ts";

const EVENTS = "notify-keyspace-events";
const KEEPS_OWN =
  "this node keeps the value of its changed configuration, and other nodes have one from CONFIG SET: restart them with the same configuration, or send CONFIG SET again";

/** By node id. */
type Baselines = Map<string, string>;

interface Setting {
  readonly name: DirectiveName;
  readonly stamp: number;
  readonly value: string;
  /** The baseline of the node that got the CONFIG SET. */
  readonly replaced: string;
  /** The time of the CONFIG SET on this node's monotonic clock; later by the time that messages have taken. */
  readonly changedMs: number;
}

interface ToldSetting extends Setting {
  /** The sender's comes first. */
  readonly baselines: Baselines;
}

export interface SharedSettingsParts {
  readonly nodeId: string;
  /** A gateway follows the primary, and tells no node of its values. */
  readonly isGateway?: boolean | undefined;
  readonly logger: Pick<Logger, "warn">;
  readonly topology: CurrentTopology;
  readonly clock: Clock;
  readonly config: Config;
  readonly events: KeyEvents;
}

export function stampAfter(last: number, clock: Clock): number {
  return Math.max(last + 1, Math.floor(clock.wallMs()));
}

/** Returns undefined for a directive that this version does not share, and for a malformed entry. */
function readSetting(entry: MeshEntry, nowMs: number): ToldSetting | undefined {
  const { type, name: head, bytes, start, end } = entry;
  const stamp = Number(head);
  const text = bytes.toString("utf8", start, end);
  if (!Number.isSafeInteger(stamp)) return undefined;
  const baselines: Baselines = new Map();
  if (type === "setting")
    return { name: EVENTS, stamp, value: text, replaced: "", changedMs: nowMs, baselines };
  const [name, value, replaced, age, ...pairs] = text
    .split(" ")
    .map((word) => Buffer.from(word, "hex").toString());
  const changedMs = nowMs - Number(age);
  if (!Number.isFinite(changedMs) || !SHARED_DIRECTIVES.has(name as DirectiveName))
    return undefined;
  for (let at = 0; at + 1 < pairs.length; at += 2) baselines.set(pairs[at]!, pairs[at + 1]!);
  return {
    name: name as DirectiveName,
    stamp,
    value: value!,
    replaced: replaced!,
    changedMs,
    baselines,
  };
}

function tellSetting(tell: Tell, setting: ToldSetting, ageMs: number): void {
  const { name, stamp, value, replaced, baselines } = setting;
  const texts = [name, value, replaced, String(ageMs), ...[...baselines].flat()];
  const words = texts.map((word) => Buffer.from(word).toString("hex"));
  if (name === EVENTS) tell("setting", 0, String(stamp), bodyOf(Buffer.from(value)));
  else tell("directive", 0, String(stamp), bodyOf(Buffer.from(words.join(" "))));
}

export class SharedSettings {
  readonly #parts: SharedSettingsParts;
  readonly #tellAll: Tell;
  readonly #settings = new Map<DirectiveName, Setting>();
  /** This node's baseline comes first. */
  readonly #baselines = new Map<DirectiveName, Baselines>();
  /** The directives for which this node has logged that it keeps its own value. */
  readonly #kept = new Set<DirectiveName>();
  /** The highest stamp that this node has met for each directive, also of values that it has not taken. */
  readonly #lastStamps = new Map<DirectiveName, number>();
  readonly #startMs: number;
  #isAdopting = false;

  constructor(parts: SharedSettingsParts, tellAll: Tell) {
    this.#parts = parts;
    this.#tellAll = tellAll;
    this.#startMs = parts.clock.monotonicMs();
    for (const name of SHARED_DIRECTIVES) {
      this.#baselines.set(name, new Map([[parts.nodeId, parts.config.getString(name)!]]));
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
    for (const setting of this.#settings.values()) this.#tell(tell, setting);
  }

  /** Called after CONFIG REWRITE has written the present values. */
  onRewrite(): void {
    const { config, nodeId } = this.#parts;
    for (const [name, baselines] of this.#baselines) baselines.set(nodeId, config.getString(name)!);
    this.greet(this.#tellAll);
  }

  /** Takes an entry `setting` or `directive` of another node. */
  adopt(entry: MeshEntry): void {
    const setting = readSetting(entry, this.#parts.clock.monotonicMs());
    if (setting === undefined) return;
    const { name } = setting;
    this.#noteBaselines(setting);
    this.#lastStamps.set(name, Math.max(setting.stamp, this.#lastStamps.get(name) ?? 0));
    if (!this.#isNewer(setting)) return;
    if (this.#isReconfigured(setting)) {
      if (!this.#kept.has(name)) this.#parts.logger.warn({ directive: name }, KEEPS_OWN);
      this.#kept.add(name);
      return;
    }
    this.#isAdopting = true;
    const error = this.#parts.config.set([[name, setting.value]]);
    this.#isAdopting = false;
    if (error !== undefined) return;
    this.#settings.set(name, setting);
    const isKnown = setting.baselines.get(this.#parts.nodeId) === this.#ownBaseline(name);
    if (name !== EVENTS && !isKnown) this.#tell(this.#tellAll, setting);
  }

  #ownBaseline(name: DirectiveName): string {
    return this.#baselines.get(name)!.get(this.#parts.nodeId)!;
  }

  /** The sender's word about itself replaces what is known. Its word about a third node may be outdated, and only fills a gap. */
  #noteBaselines({ name, baselines }: ToldSetting): void {
    const { nodeId, topology } = this.#parts;
    const known = this.#baselines.get(name)!;
    const [sender] = baselines.keys();
    for (const [id, value] of baselines) if (id === sender || !known.has(id)) known.set(id, value);
    for (const id of known.keys()) {
      const isForgotten = id !== nodeId && id !== sender && !topology.value.layout.nodes.has(id);
      if (isForgotten) known.delete(id);
    }
  }

  #tell(tell: Tell, setting: Setting): void {
    const ageMs = Math.floor(this.#parts.clock.monotonicMs() - setting.changedMs);
    tellSetting(tell, { ...setting, baselines: this.#baselines.get(setting.name)! }, ageMs);
  }

  #isNewer({ name, stamp, value }: Setting): boolean {
    const known = this.#settings.get(name);
    if (known === undefined) return true;
    return stamp === known.stamp ? value > known.value : stamp > known.stamp;
  }

  /** Returns true if this node has started after the change, and with a value of its own. */
  #isReconfigured({ name, changedMs, value, replaced, baselines }: ToldSetting): boolean {
    const own = this.#ownBaseline(name);
    const former = baselines.get(this.#parts.nodeId) ?? replaced;
    return changedMs < this.#startMs && own !== former && own !== value;
  }

  #onChange(name: DirectiveName): void {
    const { topology, events, config, clock } = this.#parts;
    if (!topology.isPlain || this.#parts.isGateway) return;
    if (name === EVENTS) events.isUnified = true;
    if (this.#isAdopting) return;
    const setting = {
      name,
      stamp: stampAfter(this.#lastStamps.get(name) ?? 0, clock),
      value: config.getString(name)!,
      replaced: this.#ownBaseline(name),
      changedMs: clock.monotonicMs(),
    };
    this.#lastStamps.set(name, setting.stamp);
    this.#settings.set(name, setting);
    this.#tell(this.#tellAll, setting);
  }
}
