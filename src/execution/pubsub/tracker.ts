/** The settings of a client that has turned CLIENT TRACKING on. */

/** Keys, or all keys. */
export type InvalidKeys = readonly string[] | "all";

export interface TrackerOptions {
  readonly mode: "default" | "bcast" | "optin" | "optout";
  /** NOLOOP: the client is not told of its own writes. */
  readonly skipsOwn: boolean;
  /** Id of the client that gets the invalidations; 0: this one. */
  readonly redirect: number;
  /** Id of the node that has that client; undefined if it is this node. */
  readonly redirectNode: string | undefined;
}

/** The keys of reads whose replies the client may not have handled yet. A key stays for two periods. */
export class RecentReads {
  #newer = new Set<string>();
  #older = new Set<string>();

  get isEmpty(): boolean {
    return this.#newer.size + this.#older.size === 0;
  }

  add(key: string): void {
    this.#newer.add(key);
  }

  has(key: string): boolean {
    return this.#newer.has(key) || this.#older.has(key);
  }

  among(keys: InvalidKeys): string[] {
    return keys === "all" ? [...this.#older, ...this.#newer] : keys.filter((key) => this.has(key));
  }

  endPeriod(): void {
    this.#older = this.#newer;
    this.#newer = new Set();
  }
}

export class Tracker {
  options: TrackerOptions;
  readonly prefixes = new Set<string>();
  /** Whether CLIENT CACHING has made an exception for the next command or transaction. */
  hasException = false;
  /** Whether an invalidation has found that the client of `redirect` is gone. */
  isRedirectBroken = false;
  /** The keys that the last forwarded command has read. */
  forwardedKeys: readonly string[] = [];
  /** While replies of other nodes are to come: whether a read, and a forwarded write, may be among them or behind them. */
  mayAwaitRead = true;
  mayAwaitWrite = false;
  /** The invalidations of this turn that go before those replies; undefined if there are none. */
  ahead: InvalidKeys[] | undefined = undefined;
  /** Undefined unless the client is a node-redis that has read lately. */
  recentReads: RecentReads | undefined = undefined;
  /** The keys whose invalidation is repeated next; undefined if no repetition is under way. */
  repeated: Set<string> | undefined = undefined;
  /** The keys that have left `repeated` and await their last repetition, by message. */
  readonly repeating = new Set<ReadonlySet<string>>();

  constructor(options: TrackerOptions) {
    this.options = options;
  }

  get isRepeating(): boolean {
    return this.repeated !== undefined || this.repeating.size > 0;
  }

  /** Whether the key's invalidation has yet to be repeated. The client may then cache it, though no table has it. */
  awaitsRepetition(key: string): boolean {
    if (!this.isRepeating) return false;
    return (
      this.repeated?.has(key) === true || this.repeating.values().some((keys) => keys.has(key))
    );
  }

  /** Whether the client may cache the reply to its current command. */
  get isCaching(): boolean {
    const { mode } = this.options;
    return this.hasException ? mode !== "optout" : mode !== "optin";
  }
}
