/**
 * Facts about commands that Redis's flags do not tell. CommandSpec has them, and says what each means; COMMAND INFO does not
 * show them. A fact that several commands share is listed here, and nowhere else.
 */

/** Returns a test for the printed names in `text`. `client|*` stands for all subcommands of CLIENT. */
function among(text: string): (name: string) => boolean {
  const names = new Set(text.split(/\s+/));
  return (name) => names.has(name) || names.has(name.replace(/\|.*/, "|*"));
}

// Checks before the handler.
export const isUnqueued = among("exec discard multi watch quit reset");
export const runsWhileSubscribed =
  among(`subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe
  ping quit reset`);
/** Redis 7.2 has given these an option, for which the arity of Redis 7.0 has no room. */
export const takesOneMoreWord = among("zrank zrevrank");
export const ignoresPause = among("client|*");
export const takesLongArguments = among(`echo ping publish cluster|functions function|restore
  command|getkeys command|getkeysandflags ft._read ft._write`);
/** Blocking commands do, too. */
export const keepsArguments = among(`watch migrate subscribe psubscribe ssubscribe
  sunion sunionstore sinter sinterstore sintercard sdiff sdiffstore
  zunion zunionstore zinter zinterstore zintercard zdiff zdiffstore
  json.mget json.mset json.arrappend json.arrinsert ts.madd
  cms.merge topk.add topk.incrby tdigest.quantile tdigest.cdf tdigest.byrank tdigest.byrevrank`);
/** These lack the flag `fast`, but are too frequent for each call to be timed. */
export const isFrequent = among("set setex psetex del ping echo subscribe unsubscribe");

export const isAfterRedis70 = among(`delex delifeq digest increx msetex
  client|no-touch client|setinfo cluster|myshardid waitaof hexpire hexpireat hexpiretime
  hgetdel hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl
  xackdel xcfgset xdelex xidmprecord xnack`);

// Data.
export const isWritingScript = among("eval evalsha fcall");
/** These write a record of the server's own. So they run at the writer, also if that is full or takes no writes of clients. */
export const controlsFeeds = among("feed|open feed|mark feed|release feed|close replicaof slaveof");
/** These show data, although neither their keys nor their flags say so. */
export const isUnflaggedRead = among(`exec feed|list cluster|countkeysinslot cluster|getkeysinslot
  function|dump function|list function|stats ft.search ft.aggregate ft.tagvals ft.info ft._list ft._read
  ft.explain ft.explaincli ft.hybrid ft.aliaslist ts.mget ts.mrange ts.mrevrange ts.queryindex ts._read`);
export const onlyDeletes = among(
  "del unlink migrate getdel delex delifeq xtrim ts.del flushdb flushall ft.dropindex",
);
export const changesAllKeys = among("flushall flushdb swapdb");
export const hasFieldValuePairs = among("hset hmset hsetnx hincrby hincrbyfloat");
export const looksUpNames =
  among(`hget hmget hexists hstrlen hdel hset hmset hsetnx hincrby hincrbyfloat
  sismember smismember sadd srem zscore zmscore zrank zrevrank zadd zincrby zrem`);
export const overwritesKeys = among("set setex psetex mset");
export const hasScoreMemberPairs = among("zadd zincrby");

/** How a command with very many arguments is divided into several (command-parts.ts). */
export interface Division {
  /** Words that each part repeats: so many, and the options that follow them. */
  readonly headWords: number;
  readonly options: readonly string[];
  readonly itemWords: number;
  /** If given, the head ends with this word and the number of items, as in `FIELDS count`. */
  readonly countWord?: string;
  /** If given, the head ends with this word. */
  readonly lastWord?: string;
  /** Whether an item may use about eight pages, so that fewer items run whole. */
  readonly hasHeavyItems?: boolean;
  /** Whether the head ends with the number of items, and each part also repeats the options that follow the items. */
  readonly hasTail?: boolean;
  /**
   * The command answers OK, the sum of its parts' replies, the reply of its last part, 1 if all parts do, 1 if any does, or the
   * elements of their arrays, one for each item. An array of booleans may end early, as after an error.
   */
  readonly reply: "ok" | "sum" | "last" | "all" | "any" | "array" | "booleans";
}

const OF_FIELDS = { headWords: 2, options: [], countWord: "fields" };
const OF_IDS = { options: [], countWord: "ids", itemWords: 1 };
const OF_FILTER: Division = {
  headWords: 2,
  options: [],
  itemWords: 1,
  reply: "booleans",
  hasHeavyItems: true,
};

const DIVISIONS: readonly [(name: string) => boolean, Division][] = [
  [among("del unlink"), { headWords: 1, options: [], itemWords: 1, reply: "sum" }],
  [among("mset"), { headWords: 1, options: [], itemWords: 2, reply: "ok" }],
  [among("msetnx"), { headWords: 1, options: [], itemWords: 2, reply: "all" }],
  [among("msetex"), { headWords: 2, options: [], itemWords: 2, hasTail: true, reply: "all" }],
  [among("sadd srem hdel zrem xdel"), { headWords: 2, options: [], itemWords: 1, reply: "sum" }],
  [among("xack"), { headWords: 3, options: [], itemWords: 1, reply: "sum" }],
  [among("xdelex"), { ...OF_IDS, headWords: 2, reply: "array" }],
  [among("xackdel"), { ...OF_IDS, headWords: 3, reply: "array" }],
  [among("xnack"), { ...OF_IDS, headWords: 4, reply: "sum" }],
  [among("hset"), { headWords: 2, options: [], itemWords: 2, reply: "sum" }],
  [among("hmset"), { headWords: 2, options: [], itemWords: 2, reply: "ok" }],
  [among("lpush rpush lpushx rpushx"), { headWords: 2, options: [], itemWords: 1, reply: "last" }],
  [
    among("zadd"),
    { headWords: 2, options: ["nx", "xx", "gt", "lt", "ch"], itemWords: 2, reply: "sum" },
  ],
  [among("geoadd"), { headWords: 2, options: ["nx", "xx", "ch"], itemWords: 3, reply: "sum" }],
  [among("pfadd"), { headWords: 2, options: [], itemWords: 1, reply: "any" }],
  [among("exists touch"), { headWords: 1, options: [], itemWords: 1, reply: "sum" }],
  [among("mget"), { headWords: 1, options: [], itemWords: 1, reply: "array" }],
  [
    among("hmget smismember zmscore geopos geohash"),
    { headWords: 2, options: [], itemWords: 1, reply: "array" },
  ],
  [
    among(`hexpire hpexpire hexpireat hpexpireat hpersist httl hpttl hexpiretime hpexpiretime
      hgetdel hgetex`),
    { ...OF_FIELDS, itemWords: 1, reply: "array" },
  ],
  [among("bf.madd bf.mexists"), OF_FILTER],
  [among("bf.insert"), { ...OF_FILTER, lastWord: "items" }],
  [among("hsetex"), { ...OF_FIELDS, itemWords: 2, reply: "all" }],
];

export function divisionOf(name: string): Division | undefined {
  return DIVISIONS.find(([has]) => has(name))?.[1];
}

// Long commands.
/** These show no data, but would see a held unit's open frame, or change what the unit relies on. */
export const waitsForHold = among(`wait waitaof save bgsave debug debug|* client|pause
  script|load script|flush memory|stats acl|setuser acl|deluser acl|load`);
/** It reads the libraries only if the store is not held. */
export const ignoresHold = among("function|stats");

// Messages.
export const isPublishing = among("publish spublish");
export const keepsCachingChoice = among("client|*");
export const hidesMisses = among("watch object|* memory|*");
export const reportsAllMisses = among(
  "getdel getex getset pfcount pfmerge xreadgroup xclaim xautoclaim xack xackdel",
);

export type ChannelUse = "first" | "all" | "patterns";

/** To leave a channel needs no right. */
export function channelUseOf(name: string): ChannelUse | undefined {
  if (isPublishing(name)) return "first";
  if (name === "psubscribe") return "patterns";
  return name === "subscribe" || name === "ssubscribe" ? "all" : undefined;
}

// Scripts.
/** Redis gives these `may_replicate`, a flag that its COMMAND INFO hides. */
export const mayReplicate = among("publish spublish pfcount");
/** These have the flag `noscript` in Redis 7.0. Since 7.2 they run in scripts, without a wait. */
export const isScriptedSince72 = among("blpop brpop blmove brpoplpush bzpopmin bzpopmax wait");
export const usesScriptCache = among("script|load script|exists script|flush");
export const showsSystemTime = among("expiretime pexpiretime hexpiretime hpexpiretime");
export const namesScriptBySha = among("evalsha evalsha_ro");

// The cluster.
/** These do more than their unit, so a log without their receipt does not show that they have done nothing. */
export const actsBeyondUnit = (name: string, isAdmin: boolean): boolean =>
  isAdmin || name === "migrate";
/** How the replies of a command's parts become one: their values in the order of the keys, their sum, OK, or 1. */
export type Gathering = "values" | "sum" | "ok" | "one";

const GATHERINGS: readonly [(name: string) => boolean, Gathering][] = [
  [among("mget json.mget ts.madd"), "values"],
  [among("del unlink exists touch"), "sum"],
  [among("mset json.mset"), "ok"],
  [among("msetex"), "one"],
];

export function gatheringOf(name: string): Gathering | undefined {
  return GATHERINGS.find(([has]) => has(name))?.[1];
}

export const raisesFormat = among("finalize");
export const isOfCluster = among("cluster|*");
export const isForOrphans = among(
  "auth hello quit ping info shutdown cluster|myid cluster|recover",
);
export const waitsOnlyWithBlock = among("xread xreadgroup");
export const waitsForCopies = among("wait waitaof");
export const showsSharding =
  among(`asking cluster|slots cluster|shards cluster|nodes cluster|info cluster|keyslot
  cluster|countkeysinslot cluster|getkeysinslot cluster|replicas cluster|slaves cluster|myshardid`);
export const actsOnConnection = among(
  "client|* asking auth hello readonly readwrite monitor acl|whoami",
);
export const needsOwnConnection =
  among(`subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe monitor sync psync replconf
  auth hello quit reset client|reply client|tracking feed|open`);
export const changesConnection =
  among(`multi exec discard watch unwatch select asking readonly readwrite script|debug
  client|setname client|setinfo client|caching client|no-evict client|no-touch`);
export const changesIndexes =
  among(`ft.create ft.alter ft.dropindex ft.aliasadd ft.aliasupdate ft.aliasdel
  ft._createifnx ft._alterifnx ft._dropindexifx ft._aliasaddifnx ft._aliasdelifx`);
export const trustsNodes = among("cluster|functions bgsave ft._read ft._write ts._read");
export const showsPrimary = among(`time lastsave debug pubsub|* slowlog|* latency|*
  memory|stats memory|doctor`);
export const needsNode =
  among(`save bgsave bgrewriteaof sync psync compact scrub trial finalize failover
  config|rewrite feed|open cluster|functions cluster|clients ft._read ft._write ts._read`);
export const isDrastic =
  among(`flushall flushdb swapdb shutdown debug failover replicaof slaveof script|flush function|flush function|restore
  ft.dropindex acl|deluser acl|load client|kill client|pause cluster|failover cluster|forget cluster|leave cluster|mode cluster|recover`);
const isOnNode =
  among(`client client|* memory memory|* cluster cluster|* asking auth hello readonly readwrite
  acl acl|* info role lastsave flushall flushdb swapdb
  script|debug script|exists script|flush script|kill function|kill function|stats`);
const isOnKeys = among(
  "memory|usage cluster|keyslot cluster|countkeysinslot cluster|getkeysinslot",
);

export function actsOnNode(name: string, isAdmin: boolean): boolean {
  if (name.endsWith("|help") || isOnKeys(name)) return false;
  return isAdmin || isOnNode(name);
}
