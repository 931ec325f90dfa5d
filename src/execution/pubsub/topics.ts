/**
 * The channels and patterns that have listeners. A listener is a client of this node, or another node. Names are strings with
 * one character per byte.
 *
 * Patterns are indexed by the literal text before their first wildcard, and then by that behind their last one. So a message
 * is matched only against patterns that begin and end as its channel does.
 */

import { countWork } from "../../base/progress.ts";
import { Glob } from "../../base/text/glob.ts";
import { AffixMap } from "./affix-map.ts";

export const TOPIC_KINDS = ["channel", "pattern", "shard"] as const;
export type TopicKind = (typeof TOPIC_KINDS)[number];
export type ChannelKind = Exclude<TopicKind, "pattern">;

/** Up to so many listeners of a topic are searched one by one. Most topics have one, and a Map costs more than all the rest. */
const SEARCHED_MAX = 16;

export class Topic<L> {
  readonly kind: TopicKind;
  readonly name: string;
  /** In any order. A loop that removes listeners needs a copy. */
  readonly listeners: L[];
  /** The beginning of each encoded message, once there has been one. */
  head: Buffer | undefined = undefined;
  #glob: Glob | undefined = undefined;
  #places: Map<L, number> | undefined = undefined;

  constructor(kind: TopicKind, name: string, listener: L) {
    this.kind = kind;
    this.name = name;
    this.listeners = [listener];
  }

  add(listener: L): void {
    if (this.#placeOf(listener) >= 0) return;
    const { listeners } = this;
    this.#places?.set(listener, listeners.length);
    if (listeners.push(listener) > SEARCHED_MAX)
      this.#places ??= new Map(listeners.map((each, place) => [each, place]));
  }

  remove(listener: L): void {
    const place = this.#placeOf(listener);
    if (place < 0) return;
    const last = this.listeners.pop()!;
    this.#places?.delete(listener);
    if (last === listener) return;
    this.listeners[place] = last;
    this.#places?.set(last, place);
  }

  /** REQUIRES: it is a pattern. */
  matches(channel: Buffer): boolean {
    this.#glob ??= new Glob(Buffer.from(this.name, "latin1"));
    return this.#glob.matches(channel, 0, channel.length);
  }

  #placeOf(listener: L): number {
    if (this.#places === undefined) return this.listeners.indexOf(listener);
    return this.#places.get(listener) ?? -1;
  }
}

const SPECIAL = "*?[]\\";

export class Topics<L> {
  /** The number of patterns that channels have been matched against. */
  triedCount = 0;
  readonly #channels = new Map<string, Topic<L>>();
  readonly #patterns = new Map<string, Topic<L>>();
  readonly #shards = new Map<string, Topic<L>>();
  /** A pattern that is alone with its beginning has no maps: those of a million make the collector pause for seconds. */
  readonly #index = new AffixMap<Topic<L> | AffixMap<Set<Topic<L>>>>("prefix");

  get isEmpty(): boolean {
    return this.#channels.size + this.#patterns.size + this.#shards.size === 0;
  }

  of(kind: TopicKind): ReadonlyMap<string, Topic<L>> {
    return this.#mapOf(kind);
  }

  countOf(kind: TopicKind, name: string): number {
    return this.#mapOf(kind).get(name)?.listeners.length ?? 0;
  }

  add(kind: TopicKind, name: string, listener: L): void {
    countWork(1);
    const topics = this.#mapOf(kind);
    const known = topics.get(name);
    known?.add(listener);
    if (known !== undefined) return;
    const topic = new Topic(kind, name, listener);
    topics.set(name, topic);
    if (kind === "pattern") this.#addPattern(topic);
  }

  remove(kind: TopicKind, name: string, listener: L): void {
    countWork(1);
    const topics = this.#mapOf(kind);
    const topic = topics.get(name);
    topic?.remove(listener);
    if (topic === undefined || topic.listeners.length > 0) return;
    topics.delete(name);
    if (kind === "pattern") this.#removePattern(topic);
  }

  /** Returns the topics that get a message to `channel`: the channel itself, and then patterns. */
  matching(kind: ChannelKind, channel: string): readonly Topic<L>[] {
    const exact = this.#mapOf(kind).get(channel);
    const topics = exact === undefined ? [] : [exact];
    if (kind === "shard" || this.#patterns.size === 0) return topics;
    let bytes: Buffer | undefined;
    for (const bySuffix of this.#index.matching(channel)) {
      for (const patterns of bySuffix instanceof Topic
        ? [[bySuffix]]
        : bySuffix.matching(channel)) {
        bytes ??= Buffer.from(channel, "latin1");
        for (const topic of patterns) {
          this.triedCount++;
          countWork(1);
          if (topic.matches(bytes)) topics.push(topic);
        }
      }
    }
    return topics;
  }

  #mapOf(kind: TopicKind): Map<string, Topic<L>> {
    if (kind === "channel") return this.#channels;
    return kind === "pattern" ? this.#patterns : this.#shards;
  }

  #addPattern(topic: Topic<L>): void {
    const prefix = literalPrefix(topic.name);
    const known = this.#index.obtain(prefix, () => topic);
    if (known === topic) return;
    const bySuffix = known instanceof Topic ? new AffixMap<Set<Topic<L>>>("suffix") : known;
    this.#index.set(prefix, bySuffix);
    for (const each of known instanceof Topic ? [known, topic] : [topic])
      bySuffix.obtain(literalSuffix(each.name), () => new Set()).add(each);
  }

  #removePattern(topic: Topic<L>): void {
    const [prefix, suffix] = [literalPrefix(topic.name), literalSuffix(topic.name)];
    const bySuffix = this.#index.get(prefix)!;
    if (bySuffix instanceof AffixMap) {
      const patterns = bySuffix.get(suffix)!;
      patterns.delete(topic);
      if (patterns.size === 0) bySuffix.delete(suffix);
      if (bySuffix.size > 0) return;
    }
    this.#index.delete(prefix);
  }
}

function literalPrefix(pattern: string): string {
  let end = 0;
  while (end < pattern.length && !SPECIAL.includes(pattern[end]!)) end++;
  return pattern.slice(0, end);
}

function literalSuffix(pattern: string): string {
  // A class may reach to the end of the pattern.
  if (pattern.includes("[")) return "";
  let start = pattern.length;
  while (start > 0 && !SPECIAL.includes(pattern[start - 1]!)) start--;
  return pattern.slice(start);
}

/** The names that one listener has subscribed to. */
export class TopicNames {
  readonly channel = new Set<string>();
  readonly pattern = new Set<string>();
  readonly shard = new Set<string>();

  get size(): number {
    return this.channel.size + this.pattern.size + this.shard.size;
  }

  of(kind: TopicKind): Set<string> {
    if (kind === "channel") return this.channel;
    return kind === "pattern" ? this.pattern : this.shard;
  }
}
