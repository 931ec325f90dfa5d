/** Rows for hashes, lists, sets, sorted sets and places. A blocking command always finds an element. */
import {
  ANY_COUNT,
  CREATES,
  type DataSet,
  type DataSets,
  type DataSize,
  filler,
  memberAt,
  newValue,
  row,
  rows,
  SCANNED,
  spaced,
} from "../row.ts";
import { wholeKeyRows } from "./keys.ts";

const VALUE_BYTES = 20;
const VALUE = newValue(VALUE_BYTES);
const ONE_FIELD = "FIELDS 1 <member>";

const fields = (count: number) =>
  spaced(count, (at) => `${memberAt(at)} ${filler(VALUE_BYTES, at)}`);

function hash({ elements, several }: DataSize): DataSet {
  const deletes = { after: [`HSET <key> <member> ${VALUE}`] };
  return {
    title: `hash of ${elements}`,
    each: [`HSET <key> ${fields(elements - 2)} visits 1 balance 1.5`],
    invariant: "HLEN <key>",
    rows: [
      ...rows("HGET, HEXISTS, HSTRLEN", "<key> <member>"),
      ...rows("HLEN, HGETALL, HKEYS, HVALS, HRANDFIELD", "<key>"),
      row(`HMGET <key> ${spaced(several, memberAt)}`, { variant: `of ${several}` }),
      row("HSCAN <key> 0 COUNT 100", SCANNED),
      row(`HSET <key> <member> ${VALUE}`, ANY_COUNT),
      row(`HMSET <key> ${spaced(several, (at) => `${memberAt(at)} ${VALUE}`)}`, {
        variant: `of ${several}`,
      }),
      row(`HSETNX <key> <new> ${VALUE}`, { after: ["HDEL <key> <new>"] }),
      row("HINCRBY <key> visits 1"),
      row("HINCRBYFLOAT <key> balance 0.31"),
      row("HDEL <key> <member>", deletes),
      row(`HGETDEL <key> ${ONE_FIELD}`, deletes),
      ...wholeKeyRows("all"),
    ],
  };
}

function expiring({ elements }: DataSize): DataSet {
  return {
    title: `expiring hash of ${elements}`,
    each: [
      `HSET <key> ${fields(elements)}`,
      `HEXPIRE <key> 9000 FIELDS ${elements} ${spaced(elements, memberAt)}`,
    ],
    invariant: "HLEN <key>",
    rows: [
      row("HGETALL <key>"),
      ...rows("HTTL, HPTTL, HEXPIRETIME, HPEXPIRETIME", `<key> ${ONE_FIELD}`),
      ...rows("HEXPIRE, HPEXPIRE, HEXPIREAT", `<key> <n> ${ONE_FIELD}`),
      row(`HPEXPIREAT <key> <n>000 ${ONE_FIELD}`),
      row(`HPERSIST <key> ${ONE_FIELD}`, { after: [`HEXPIRE <key> 9000 ${ONE_FIELD}`] }),
      row(`HGETEX <key> EX <n> ${ONE_FIELD}`),
      row(`HSETEX <key> EX 9000 ${ONE_FIELD} ${VALUE}`),
    ],
  };
}

/** Jobs and sessions have elements of this size. */
function payload({ name }: DataSize): DataSet | undefined {
  if (name !== "middle") return undefined;
  const value = newValue(2000);
  return {
    title: "elements of 2000 B",
    each: [
      `HSET <key> ${fields(5)} data ${value}`,
      `RPUSH <key>:list ${spaced(20, (at) => filler(2000, at))}`,
    ],
    invariant: "LLEN <key>:list",
    rows: [
      row("HGETALL <key>"),
      row(`HSET <new> ${fields(5)} data ${value}`, CREATES),
      row(`RPUSH <key>:list ${value}`, { after: ["LPOP <key>:list"] }),
      row("LMOVE <key>:list <key>:list LEFT RIGHT"),
    ],
  };
}

function list({ elements, several, keys }: DataSize): DataSet {
  const left = { before: ["LPUSH <key> <n>"] };
  const right = { before: ["RPUSH <key> <n>"] };
  const moves = { ...right, after: ["LPOP <next>"] };
  const insert = "LINSERT <key> BEFORE <member> <new>";
  const remove = "LREM <key> 1 <new>";
  return {
    title: `list of ${elements}`,
    each: [`RPUSH <key> ${spaced(elements, memberAt)}`],
    invariant: "LRANGE <key> 0 -1",
    rows: [
      row("LLEN <key>"),
      row("LINDEX <key> <at>"),
      row("LPOS <key> <member>"),
      row(`LRANGE <key> 1 ${several}`, { variant: `of ${several}` }),
      ...rows("LPUSH, LPUSHX", "<key> <n>", { after: ["LPOP <key>"] }),
      ...rows("RPUSH, RPUSHX", "<key> <n>", { after: ["RPOP <key>"] }),
      row("LPOP <key>", left),
      row("RPOP <key>", right),
      row("BLPOP <key> 1", left),
      row("BRPOP <key> 1", right),
      ...rows("LMPOP, BLMPOP 1", "1 <key> LEFT", left),
      row("LMOVE <key> <next> RIGHT LEFT", moves),
      row("BLMOVE <key> <next> RIGHT LEFT 1", moves),
      row("RPOPLPUSH <key> <next>", moves),
      row("BRPOPLPUSH <key> <next> 1", moves),
      row("LSET <key> <at> <n>", { after: ["LSET <key> <at> <member>"] }),
      row(insert, { after: [remove] }),
      row(remove, { before: [insert] }),
      row(`LTRIM <key> 0 ${elements - 1}`, { ...right, requestsMax: keys }),
      ...wholeKeyRows("main"),
    ],
  };
}

function numbers({ elements }: DataSize): DataSet {
  const shuffled = (at: number) => `${(at * 377) % elements}`;
  return {
    title: `list of ${elements} numbers`,
    once: [`MSET ${spaced(elements, (at) => `weight:${at} ${shuffled(at)}`)}`],
    each: [`RPUSH <key> ${spaced(elements, shuffled)}`],
    rows: [
      row("SORT_RO <key> LIMIT 0 10"),
      row("SORT <key> ALPHA STORE <result>", { variant: "STORE" }),
      row("SORT <key> BY weight:* GET weight:* LIMIT 0 10", { variant: "BY GET", isRead: true }),
    ],
  };
}

function set({ elements, several }: DataSize): DataSet {
  return {
    title: `set of ${elements}`,
    once: [`SADD other ${spaced(elements, (at) => memberAt(at * 2))}`],
    each: [`SADD <key> ${spaced(elements, memberAt)}`],
    invariant: "SCARD <key>",
    rows: [
      ...rows("SCARD, SMEMBERS, SRANDMEMBER", "<key>"),
      row("SISMEMBER <key> <member>"),
      row(`SMISMEMBER <key> ${spaced(several, memberAt)}`, { variant: `of ${several}` }),
      row("SSCAN <key> 0 COUNT 100", SCANNED),
      ...rows("SINTER, SUNION, SDIFF, SINTERCARD 2", "<key> other"),
      ...rows("SINTERSTORE, SUNIONSTORE, SDIFFSTORE", "<result> <key> other"),
      row("SADD <key> <new>", { after: ["SREM <key> <new>"] }),
      row("SREM <key> <member>", { after: ["SADD <key> <member>"] }),
      row("SPOP <key>", { after: ["SADD <key> <reply>"] }),
      row("SMOVE <key> <next> <new>", {
        before: ["SADD <key> <new>"],
        after: ["SREM <next> <new>"],
      }),
      ...wholeKeyRows("main"),
    ],
  };
}

function zset({ elements, several }: DataSize): DataSet {
  const restored = { after: ["ZADD <key> <at> <member>"] };
  const lowest = { before: ["ZADD <key> -<n> <new>"] };
  const highest = { before: ["ZADD <key> <n> <new>"] };
  const some = { variant: `of ${several}` };
  return {
    title: `sorted set of ${elements}`,
    once: [
      `ZADD other ${spaced(elements, (at) => `${(at * 377) % elements} ${memberAt(at * 2)}`)}`,
    ],
    each: [`ZADD <key> ${spaced(elements, (at) => `${at} ${memberAt(at)}`)}`],
    invariant: "ZRANGE <key> 0 -1",
    rows: [
      ...rows("ZCARD, ZRANDMEMBER", "<key>"),
      ...rows("ZSCORE, ZRANK, ZREVRANK", "<key> <member>"),
      row(`ZMSCORE <key> ${spaced(several, memberAt)}`, some),
      row("ZCOUNT <key> <at> +inf"),
      ...rows("ZRANGE, ZRANGEBYSCORE, ZRANGESTORE <result>", `<key> 1 ${several}`, some),
      row(`ZREVRANGE <key> 1 ${several} WITHSCORES`, some),
      row(`ZREVRANGEBYSCORE <key> ${several} 1 WITHSCORES`, some),
      row("ZSCAN <key> 0 COUNT 100", SCANNED),
      ...rows("ZINTER, ZUNION, ZDIFF, ZINTERCARD", "2 <key> other"),
      ...rows("ZINTERSTORE, ZUNIONSTORE, ZDIFFSTORE", "<result> 2 <key> other"),
      row("ZADD <key> <at>.5 <new>", { after: ["ZREM <key> <new>"] }),
      row("ZINCRBY <key> 3 <member>", restored),
      row("ZREM <key> <member>", restored),
      row("ZREMRANGEBYSCORE <key> <at> <at>", restored),
      row("ZREMRANGEBYRANK <key> 0 0", lowest),
      row("ZPOPMIN <key>", lowest),
      row("ZPOPMAX <key>", highest),
      row("BZPOPMIN <key> 1", lowest),
      row("BZPOPMAX <key> 1", highest),
      ...rows("ZMPOP, BZMPOP 1", "1 <key> MIN", lowest),
      ...wholeKeyRows("main"),
    ],
  };
}

function lexical({ elements, several }: DataSize): DataSet {
  return {
    title: `${elements} equal scores`,
    each: [`ZADD <key> ${spaced(elements, (at) => `0 ${memberAt(at)}`)}`],
    invariant: "ZCARD <key>",
    rows: [
      row("ZLEXCOUNT <key> [<member> +"),
      row(`ZRANGEBYLEX <key> [<member> + LIMIT 0 ${several}`),
      row(`ZREVRANGEBYLEX <key> [<member> - LIMIT 0 ${several}`),
      row("ZREMRANGEBYLEX <key> [<member> [<member>", { after: ["ZADD <key> 0 <member>"] }),
    ],
  };
}

/** The places form a grid, about a kilometre apart. */
function geo({ elements }: DataSize): DataSet {
  const place = (at: number) => `${10 + (at % 32) / 64} ${50 + (at >> 5) / 128} ${memberAt(at)}`;
  return {
    title: `${elements} places`,
    each: [`GEOADD <key> ${spaced(elements, place)}`],
    invariant: "ZCARD <key>",
    rows: [
      ...rows("GEOPOS, GEOHASH", "<key> <member>"),
      row(`GEODIST <key> <member> ${memberAt(0)}`),
      ...rows("GEORADIUS, GEORADIUS_RO", "<key> 10.1 50 3 km WITHDIST", { isRead: true }),
      ...rows("GEORADIUSBYMEMBER, GEORADIUSBYMEMBER_RO", "<key> <member> 3 km", { isRead: true }),
      row("GEOSEARCH <key> FROMMEMBER <member> BYRADIUS 3 km ASC COUNT 10"),
      row("GEOSEARCHSTORE <result> <key> FROMMEMBER <member> BYBOX 6 6 km"),
      row("GEOADD <key> 10.<at> 50.1 <new>", { after: ["ZREM <key> <new>"] }),
    ],
  };
}

export const COLLECTION_SETS: DataSets = {
  hash,
  expiring,
  payload,
  list,
  numbers,
  set,
  zset,
  lexical,
  geo,
};
