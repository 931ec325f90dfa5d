/** The versions of the format that dkv writes. Redis and Valkey refuse each other's versions after 11. */

/** The parts of values that the format of Redis 7.0 has no place for, as messages name them. */
export const RDB_FEATURES = {
  "active-times": "consumers with the time at which they last got an entry",
  "field-expiries": "fields that expire",
  producers: "IDs or settings of XADD IDMP",
  releases: "pending entries that XNACK has released",
} as const;

export type RdbFeature = keyof typeof RDB_FEATURES;

export interface RdbDialect {
  /** The oldest server that reads it. */
  readonly name: string;
  /** Ends a payload of DUMP. */
  readonly version: number;
  /** Begins a file. */
  readonly magic: string;
  readonly features: readonly RdbFeature[];
}

export const REDIS_70: RdbDialect = {
  name: "redis-7.0",
  version: 10,
  magic: "REDIS0010",
  features: [],
};

export const VALKEY_9: RdbDialect = {
  name: "valkey-9",
  version: 80,
  magic: "VALKEY080",
  features: ["active-times", "field-expiries"],
};

/** Redis's versions ascend, and its last one has all features. Valkey reads the first two. */
export const DIALECTS: readonly RdbDialect[] = [
  REDIS_70,
  { name: "redis-7.2", version: 11, magic: "REDIS0011", features: ["active-times"] },
  {
    name: "redis-7.4",
    version: 12,
    magic: "REDIS0012",
    features: ["active-times", "field-expiries"],
  },
  {
    name: "redis-8.6",
    version: 13,
    magic: "REDIS0013",
    features: ["active-times", "field-expiries", "producers"],
  },
  {
    name: "redis-8.8",
    version: 14,
    magic: "REDIS0014",
    features: ["active-times", "field-expiries", "producers", "releases"],
  },
  VALKEY_9,
];

export const holdsAll = (dialect: RdbDialect, features: readonly RdbFeature[]): boolean =>
  features.every((feature) => dialect.features.includes(feature));

/** Returns the oldest version of Redis that has all of `features`. */
export const oldestDialect = (features: readonly RdbFeature[]): RdbDialect =>
  DIALECTS.find((dialect) => holdsAll(dialect, features))!;
