/** The versions of the format that dkv writes. Redis and Valkey refuse each other's versions after 11. */

export interface RdbDialect {
  /** Ends a payload of DUMP. */
  readonly version: number;
  /** Begins a file. */
  readonly magic: string;
  /** How a hash has the expiries of its fields; undefined if it cannot. */
  readonly fieldExpiries: "redis" | "valkey" | undefined;
  /** Whether a stream has the time at which each consumer last got an entry. */
  readonly hasActiveTimes: boolean;
  /** Whether a stream has its idempotent producers. */
  readonly hasProducers?: boolean;
}

export const REDIS_70: RdbDialect = {
  version: 10,
  magic: "REDIS0010",
  fieldExpiries: undefined,
  hasActiveTimes: false,
};

/** Valkey reads this, too. */
export const REDIS_72: RdbDialect = {
  version: 11,
  magic: "REDIS0011",
  fieldExpiries: undefined,
  hasActiveTimes: true,
};

export const REDIS_74: RdbDialect = {
  version: 12,
  magic: "REDIS0012",
  fieldExpiries: "redis",
  hasActiveTimes: true,
};

export const REDIS_86: RdbDialect = {
  ...REDIS_74,
  version: 13,
  magic: "REDIS0013",
  hasProducers: true,
};

export const VALKEY_9: RdbDialect = {
  version: 80,
  magic: "VALKEY080",
  fieldExpiries: "valkey",
  hasActiveTimes: true,
};
