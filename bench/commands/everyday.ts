/** The rows of `commands --everyday`: what programs, libraries and monitors commonly send, at the sizes that they have. */
import { labelOf, type SizedData } from "./catalog.ts";

/** Labels of rows, by data set and size. */
export const EVERYDAY_ROWS: Readonly<Record<string, readonly string[]>> = {
  "string small": ["GET", "SET EX", "MGET of 10"],
  "string middle": ["GET", "EXPIRE", "GETEX", "SETRANGE"],
  "counter small": ["INCRBYFLOAT"],
  "bitmap small": ["BITPOS"],
  "bitmap middle": ["BITFIELD", "BITCOUNT", "BITOP"],
  "chunked middle": [
    "GET of 100 KB",
    "SETBIT in 1 MB",
    "BITCOUNT of 1 MB",
    "BITPOS early in 12 MB",
  ],
  "hyperloglog small": ["PFADD"],
  "hyperloglog middle": ["PFADD", "PFCOUNT", "PFCOUNT of 2", "PFMERGE"],
  "hash small": ["HGETALL", "HMGET of 5", "HMSET of 5", "HINCRBY", "HINCRBYFLOAT", "COPY", "DUMP"],
  "hash middle": ["HGETALL", "HMSET of 100", "HSCAN"],
  "expiring small": ["HEXPIRE", "HGETALL"],
  "payload middle": ["HSET", "HGETALL", "LMOVE"],
  "list middle": ["LRANGE of 100", "LMOVE", "LPOS", "LREM"],
  "numbers middle": ["SORT_RO", "SORT BY GET"],
  "set middle": ["SMEMBERS", "SINTER", "SUNIONSTORE", "SSCAN", "SRANDMEMBER"],
  "zset small": ["ZRANGEBYSCORE of 5"],
  "zset middle": [
    "ZINCRBY",
    "ZREVRANK",
    "ZREVRANGE of 100",
    "ZCOUNT",
    "ZSCAN",
    "ZUNIONSTORE",
    "ZINTERSTORE",
  ],
  "geo middle": ["GEOADD", "GEOPOS", "GEOSEARCH"],
  "stream middle": ["XREAD of 100", "XPENDING of 100", "XAUTOCLAIM"],
  "capped middle": ["XADD MAXLEN"],
  "keyspace small": ["SCAN"],
  "keyspace middle": ["SCAN", "RANDOMKEY"],
  "script small": ["EVAL", "EVAL_RO"],
  "message small": ["PUBLISH to no subscriber"],
  "server small": ["CLIENT LIST"],
  "sessions small": ["INFO"],
};

export function keepEveryday(chosen: readonly SizedData[]): SizedData[] {
  return chosen.flatMap((data) => {
    const labels = EVERYDAY_ROWS[`${data.name} ${data.size.name}`] ?? [];
    const rows = data.rows.filter((row) => labels.includes(labelOf(row)));
    return rows.length === 0 ? [] : [{ ...data, rows }];
  });
}
