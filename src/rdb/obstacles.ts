/**
 * Data of Redis that dkv cannot hold. Nothing is left out in silence: an obstacle stops an import, unless the operator has
 * named its kind. Then it is counted, and the first few of each kind are kept for the report.
 */

import type { OBSTACLE_KINDS } from "../base/obstacle-kinds.ts";
import { isSketchType, SERIES_TYPE, VECTOR_SET_TYPE } from "../base/record/data-types.ts";
import { CommandError } from "../base/reply-errors.ts";

export type ObstacleKind = (typeof OBSTACLE_KINDS)[number];

/** What each kind covers, for help texts. */
export const OBSTACLE_MEANINGS: Readonly<Record<ObstacleKind, string>> = {
  modules:
    "data of modules, apart from the JSON, vector sets, Bloom filters, sketches and time series that dkv holds",
  arrays: "arrays of Redis 8.8",
  oversized: "keys with a name, value or element beyond dkv's limits",
  databases: "keys in databases that dkv does not have",
  libraries: "libraries of functions that dkv cannot load",
  commands: "commands that dkv does not know, in an AOF or a replication stream",
  indexes: "all search indexes and their commands, but no key; modules includes this kind",
};

export interface Obstacle {
  readonly kind: ObstacleKind;
  /** Such as "a value of the module graphdata". */
  readonly reason: string;
  /** Undefined if the obstacle is not one key. */
  readonly key?: Uint8Array | undefined;
  readonly database?: number | undefined;
  /** The type of the key, if the whole key is left out. */
  readonly type?: string | undefined;
  /** The name of the command in lower case, if one is left out. */
  readonly command?: string | undefined;
}

export interface ObstacleTally {
  readonly kind: ObstacleKind;
  readonly isSkipped: boolean;
  readonly count: number;
  /** The first obstacles of this kind, as sentences. */
  readonly examples: readonly string[];
}

const EXAMPLES_MAX = 20;
const TYPES_MAX = 64;
const SHOWN_KEY_BYTES_MAX = 100;

/** Returns the key in quotes, cut if it is long, and with escapes for bytes that are not printable ASCII. */
export function shownKey(key: Uint8Array): string {
  const text = Buffer.from(key.subarray(0, SHOWN_KEY_BYTES_MAX))
    .toString("latin1")
    .replace(/[^ -~]|["\\]/g, (each) => `\\x${each.charCodeAt(0).toString(16).padStart(2, "0")}`);
  return key.length > SHOWN_KEY_BYTES_MAX ? `"${text}"…` : `"${text}"`;
}

function describe({ reason, key, database = 0 }: Obstacle): string {
  if (key === undefined) return reason;
  return `key ${shownKey(key)}${database === 0 ? "" : ` in database ${database}`}: ${reason}`;
}

/** The message has the key and the reason. The catcher adds how to skip the kind. */
export class ObstacleError extends Error {
  override readonly name = "ObstacleError";
  readonly kind: ObstacleKind;

  constructor(obstacle: Obstacle) {
    super(describe(obstacle));
    this.kind = obstacle.kind;
  }
}

/** A value is of a kind that dkv does not have. */
export class UnheldValue extends CommandError {
  readonly kind: ObstacleKind;
  readonly reason: string;

  constructor({ kind, reason }: Obstacle) {
    super(`ERR dkv cannot hold ${reason}: leave this key out`);
    this.kind = kind;
    this.reason = reason;
  }
}

/** `what` continues "a sketch", or another type. */
export const unheldModuleValue = (type: string, what: string): UnheldValue =>
  new UnheldValue({ kind: "modules", reason: `a ${type} ${what}` });

/** `name` is in lower case. The excepted commands of the module write keys. */
export const isIndexCommand = (name: string): boolean =>
  /^_?ft\.(?!sug|(?:safe)?add|del$)/.test(name);

/** Returns true for a command of sketches, or a write of vector sets. `name` is in lower case. */
export const isRedis8Command = (name: string): boolean =>
  /^((cf|cms|tdigest|topk)\.|v(add|rem|setattr)$)/.test(name);

/** Returns true for a sketch or a vector set, named as in an RdbValue or by TYPE. */
export const isRedis8Type = (type: string | undefined): boolean =>
  type === "sketch" || type === "vector set" || type === VECTOR_SET_TYPE || isSketchType(type);

export class Obstacles {
  readonly #skipped: Set<ObstacleKind>;
  readonly #skippedKeys = new Map<string, number>();
  readonly #isListing: boolean;
  readonly #met = new Map<ObstacleKind, { count: number; readonly examples: string[] }>();

  /** With `isListing`, no obstacle stops the work: all are counted, as for a dry run. */
  constructor(skipped: Iterable<ObstacleKind>, { isListing = false } = {}) {
    this.#skipped = new Set(skipped);
    if (this.#skipped.has("modules")) this.#skipped.add("indexes");
    this.#isListing = isListing;
  }

  skips(kind: ObstacleKind): boolean {
    return this.#skipped.has(kind);
  }

  /** Returns obstacles for a second pass over the same data: they skip the same, and count by themselves. */
  forSecondPass(): Obstacles {
    return new Obstacles(this.#skipped, { isListing: true });
  }

  /**
   * Returns true for a command that dkv knows, and that counts as unknown. If the search indexes of a copy are skipped, later
   * commands for them would fail. `name` is in lower case.
   */
  skipsCommand(name: string): boolean {
    return this.#skipped.has("indexes") && isIndexCommand(name);
  }

  /** Throws ObstacleError, or returns if the caller has to leave the thing out and continue. */
  meet(obstacle: Obstacle): void {
    const kind = this.#kindOf(obstacle);
    if (!this.#isListing && !this.#skipped.has(kind)) throw new ObstacleError(obstacle);
    const met = this.#met.get(kind) ?? { count: 0, examples: [] };
    this.#met.set(kind, met);
    met.count++;
    if (obstacle.type !== undefined && this.#skipped.has(kind)) this.#countKey(obstacle.type);
    if (met.examples.length === EXAMPLES_MAX) return;
    const example = describe(obstacle);
    if (!met.examples.includes(example)) met.examples.push(example);
  }

  /** Skipping `modules` covers time series, sketches and vector sets, whatever keeps them out. */
  #kindOf({ kind, type, command = "" }: Obstacle): ObstacleKind {
    const isSeries = command.startsWith("ts.") || type === "time series" || type === SERIES_TYPE;
    const isCovered = isSeries || isRedis8Type(type) || isRedis8Command(command);
    return isCovered && !this.skips(kind) && this.skips("modules") ? "modules" : kind;
  }

  #countKey(type: string): void {
    const counts = this.#skippedKeys;
    const name = counts.has(type) || counts.size < TYPES_MAX ? type : "other";
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }

  /** Such as "3 (graphdata: 2, array: 1)"; undefined if no key was skipped. */
  get skippedKeys(): string | undefined {
    const counts = [...this.#skippedKeys];
    if (counts.length === 0) return undefined;
    const total = counts.reduce((sum, [, count]) => sum + count, 0);
    return `${total} (${counts.map(([type, count]) => `${type}: ${count}`).join(", ")})`;
  }

  /** The kinds that were met. */
  get tallies(): ObstacleTally[] {
    return [...this.#met].map(([kind, { count, examples }]) => ({
      kind,
      isSkipped: this.#skipped.has(kind),
      count,
      examples,
    }));
  }

  /** The kinds that were met and are not skipped. */
  get stoppers(): ObstacleKind[] {
    return [...this.#met.keys()].filter((kind) => !this.#skipped.has(kind));
  }
}
