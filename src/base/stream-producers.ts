/** Idempotent producers of streams, as commands, the store and Redis's format share them. Redis says pid for a producer, and iid for a name. */

export const PRODUCER_SECONDS_MAX = 86_400;
export const PRODUCER_NAMES_MAX = 10_000;
/** A producer and a name together: they are part of a key of a tree. */
export const NAMING_BYTES_MAX = 2000;
/** The length of a name that IDMPAUTO makes, as in Redis. */
export const AUTO_NAME_BYTES = 16;

export interface ProducerState {
  /** How long a name is remembered. */
  readonly seconds: number;
  /** For each producer. */
  readonly namesMax: number;
  /** Names ever remembered. */
  readonly added: number;
  readonly duplicates: number;
}

/** Redis's defaults. */
export const NO_PRODUCERS: ProducerState = { seconds: 100, namesMax: 100, added: 0, duplicates: 0 };

export interface NamedEntry {
  readonly producer: Buffer;
  readonly name: Buffer;
  /** The entry's ID in 16 bytes. */
  readonly id: Buffer;
}

/** The order of one producer's names. */
export const isAfter = (entry: NamedEntry, other: NamedEntry): boolean =>
  (entry.id.compare(other.id) || entry.name.compare(other.name)) > 0;
