/**
 * The sources that feed a store, such as a Redis that it follows (store/keyspace/feeds.ts).
 *
 * They are one record: the key "feeds" of the system database, whose value is a JSON array of FeedSource. As with SWAPDB, a store reads
 * the record from its tables when it opens, and replay sets every later one. So a new writer knows the sources before its first unit.
 */
import { SystemKey } from "./system-key.ts";

export const FEEDS_KEY = new SystemKey("feeds");
/** The folder of a data directory in which a copy and commands of the master wait. */
export const SPOOL_DIRECTORY = "spool";

/** Texts have one character per byte. */
export interface FeedSource {
  readonly name: string;
  /** How far the source's commands have been applied, in the feeder's own words; empty at first. */
  readonly mark: string;
  /** Whether clients may not write meanwhile. */
  readonly isReadOnly: boolean;
  /** The release of Redis that the source runs, such as "8.2.1". Some commands depend on it. */
  readonly release?: string;
  /** The address of the master, if the writer itself follows it (REPLICAOF). */
  readonly server?: { readonly host: string; readonly port: number };
  /** Whether the keys are only a part of the source's copy, which clients must not see. */
  readonly isLoading?: boolean;
}

export class FeedSources {
  all: readonly FeedSource[] = [];
  /** Hot. */
  areSome = false;
  /** Hot. */
  isReadOnly = false;
  isLoading = false;

  set(all: readonly FeedSource[]): void {
    this.all = all;
    this.areSome = all.length > 0;
    this.isReadOnly = all.some(({ isReadOnly }) => isReadOnly);
    this.isLoading = all.some(({ isLoading }) => isLoading === true);
  }

  /** Takes the value of the record. */
  read(value: Buffer): void {
    this.set(JSON.parse(value.toString("latin1")));
  }
}
