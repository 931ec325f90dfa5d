/** The version of Redis that dkv reports. Clients choose commands and features by it. */

export interface RedisRelease {
  readonly isRedis74: boolean;
  readonly isRedis8?: boolean;
}

export function redisVersion({ isRedis74, isRedis8 }: RedisRelease): string {
  // Redis 8.8 has arrays, which dkv lacks.
  if (isRedis8) return "8.6.0";
  return isRedis74 ? "7.4.0" : "7.0.15";
}
