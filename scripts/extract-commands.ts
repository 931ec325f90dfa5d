/**
 * Writes src/execution/table/commands.json, and command-docs.txt and command-help.txt in src/commands, from a running Redis 7.0, in cluster mode
 * because CLUSTER HELP needs it:
 *
 *     redis-server --bind 127.0.0.1 --port 7777 --cluster-enabled yes & bun scripts/extract-commands.ts 7777
 *
 * PLAIN and CONTAINERS name what dkv answers; everything else that Redis has stays unknown. ADDED holds, in the same
 * form, the commands of Redis 7.2 that clients rely on and 7.0 lacks. All is sorted by name, so a run that changes
 * nothing writes the same files.
 *
 * commands.json, to be formatted by Biome afterwards: one object a command, as COMMAND INFO has it, empty parts left
 * out (src/execution/table/raw-command.ts). command-docs.txt: one line a command, `name SPACE json`, as COMMAND
 * DOCS has it. command-help.txt: `[container]` and the lines of its HELP.
 */
import type { RawCommand, RawKeySpec } from "../src/execution/table/raw-command.ts";
import type { ReplyValue } from "../test/support/raw-connection.ts";
import { decodeReply, encodeRequest, RawConnection } from "../test/support/raw-connection.ts";
import { ADDED } from "./commands/added-commands.ts";

const COLLECTIONS = `hdel hexists hget hgetall hincrby hincrbyfloat hkeys hlen hmget hmset hrandfield hscan hset hsetnx
  hstrlen hvals
  blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin
  lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx
  sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember smove spop srandmember srem sscan
  sunion sunionstore
  zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember
  zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore zrevrange
  zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore
  geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore
  pfadd pfcount pfmerge sort sort_ro`;

const STREAMS = `xack xadd xautoclaim xclaim xdel xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim`;

const PLAIN = `append asking auth bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop bitpos copy dbsize debug decr
  decrby del discard dump echo exec exists expire expireat expiretime flushall flushdb get getbit getdel getex getrange
  getset hello incr incrby incrbyfloat info keys lastsave lcs mget monitor move mset msetnx multi persist pexpire
  pexpireat pexpiretime ping psetex pttl quit randomkey readonly readwrite rename renamenx reset restore role save scan
  select set setbit setex setnx setrange shutdown strlen substr swapdb time touch ttl type unlink unwatch wait watch`;

const OF_REPLICAS = "failover replicaof slaveof";

const PUBSUB =
  "psubscribe publish punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe";

const EXPORT = "migrate psync replconf restore-asking sync";

const SCRIPTS = "eval eval_ro evalsha evalsha_ro fcall fcall_ro";

/** Containers with their subcommands; "*" takes all that Redis has. */
const CONTAINERS: Record<string, string> = {
  acl: "*",
  client: `caching getname getredir help id info kill list no-evict pause reply setname tracking trackinginfo unblock unpause`,
  cluster: "*",
  command: "*",
  config: "*",
  function: "*",
  latency: "*",
  memory: "*",
  module: "help list",
  object: "*",
  pubsub: "*",
  script: "*",
  slowlog: "*",
  xgroup: "*",
  xinfo: "*",
};

type Json = string | number | readonly Json[] | { readonly [key: string]: Json };
type Docs = { readonly [key: string]: Json };

function words(text: string): string[] {
  return text.split(/\s+/).filter((word) => word !== "");
}

function isWanted(container: string, fullName: string): boolean {
  const wanted = CONTAINERS[container];
  return wanted === "*" || words(wanted ?? "").includes(fullName.slice(container.length + 1));
}

function list(value: ReplyValue): readonly ReplyValue[] {
  return value as readonly ReplyValue[];
}

function field(map: ReplyValue, name: string): ReplyValue {
  return (map as ReadonlyMap<ReplyValue, ReplyValue>).get(name) ?? null;
}

function toKeySpec(value: ReplyValue): RawKeySpec {
  const begin = field(value, "begin_search");
  const find = field(value, "find_keys");
  const notes = field(value, "notes");
  const common = {
    ...(notes === null ? {} : { notes: String(notes) }),
    flags: list(field(value, "flags")).join(" "),
  };
  if (field(begin, "type") === "unknown") return common;
  const place = field(begin, "spec");
  const where =
    field(begin, "type") === "keyword"
      ? { keyword: String(field(place, "keyword")), from: Number(field(place, "startfrom")) }
      : { begin: Number(field(place, "index")) };
  const spec = field(find, "spec");
  if (field(find, "type") === "keynum") {
    const keynum = [Number(field(spec, "keynumidx")), Number(field(spec, "firstkey"))] as const;
    return { ...common, ...where, keynum };
  }
  return {
    ...{ ...common, ...where },
    last: Number(field(spec, "lastkey")),
    step: Number(field(spec, "keystep")),
    limit: Number(field(spec, "limit")),
  };
}

function toCommand(value: ReplyValue): RawCommand {
  const [name, arity, flags, first, last, step, acl, tips, keySpecs, subcommands] = list(value);
  const kept = list(subcommands!).filter((each) => isWanted(String(name), String(list(each)[0])));
  const categories = list(acl!).map((each) => String(each).slice(1));
  return {
    name: String(name),
    arity: Number(arity),
    ...(list(flags!).length === 0 ? {} : { flags: list(flags!).join(" ") }),
    ...(first === 0 ? {} : { keys: [Number(first), Number(last), Number(step)] }),
    acl: categories.join(" "),
    ...(list(tips!).length === 0 ? {} : { tips: list(tips!).map(String) }),
    ...(list(keySpecs!).length === 0 ? {} : { keySpecs: list(keySpecs!).map(toKeySpec) }),
    ...(kept.length === 0 ? {} : { subcommands: kept.map(toCommand).sort(byName) }),
  };
}

function byName(left: RawCommand, right: RawCommand): number {
  return left.name < right.name ? -1 : 1;
}

function toJson(value: ReplyValue): Json {
  if (typeof value === "string" || typeof value === "number") return value;
  if (Array.isArray(value)) return value.map(toJson);
  const entries = [...(value as ReadonlyMap<ReplyValue, ReplyValue>)];
  return Object.fromEntries(entries.map(([key, each]) => [String(key), toJson(each)]));
}

/** Docs of one command with the unwanted subcommands left out and the added ones put in, sorted. */
function toDocs(name: string, value: ReplyValue): Docs {
  const docs = toJson(value) as Docs;
  const { subcommands, ...rest } = docs;
  if (subcommands === undefined) return docs;
  const kept = Object.entries(subcommands as Docs).filter(([each]) => isWanted(name, each));
  const added = ADDED.filter((each) => each.container === name).map((each): [string, Json] => [
    each.info.name,
    each.docs,
  ]);
  const sorted = [...kept, ...added].sort(([left], [right]) => (left < right ? -1 : 1));
  return { ...rest, subcommands: Object.fromEntries(sorted) };
}

async function ask(connection: RawConnection, parts: readonly string[]): Promise<ReplyValue> {
  connection.send(encodeRequest(parts));
  const reply = await connection.reply();
  if (reply === undefined) throw new Error(`connection closed at ${parts.join(" ")}`);
  return decodeReply(reply, 0)[0];
}

/** The lines of a container's HELP without those about unwanted subcommands, with those about added ones. */
function toHelp(container: string, lines: readonly string[]): string[] {
  const added = ADDED.filter((each) => each.container === container).flatMap((each) => each.help);
  const kept: string[] = [];
  let isKept = true;
  for (const line of lines) {
    const subcommand = line.startsWith(" ") ? undefined : line.split(" ")[0]!.toLowerCase();
    if (subcommand !== undefined && subcommand !== container) {
      isKept = isWanted(container, `${container}|${subcommand}`);
      if (subcommand === "help") kept.push(...added);
    }
    if (isKept) kept.push(line);
  }
  return kept;
}

async function main(port: number): Promise<void> {
  const connection = await RawConnection.open(port);
  await ask(connection, ["HELLO", "3"]);
  const names = [
    ...words(PLAIN),
    ...words(COLLECTIONS),
    ...words(SCRIPTS),
    ...words(STREAMS),
    ...words(OF_REPLICAS),
    ...words(PUBSUB),
    ...words(EXPORT),
    ...Object.keys(CONTAINERS),
  ].sort();
  const commands: RawCommand[] = [];
  const docs = new Map<string, Docs>();
  for (const info of list(await ask(connection, ["COMMAND", "INFO", ...names]))) {
    if (info === null) throw new Error("a supported command that this server does not know");
    const command = toCommand(info);
    const added = ADDED.filter((each) => each.container === command.name).map((each) => each.info);
    const subcommands = [...(command.subcommands ?? []), ...added].sort(byName);
    commands.push(subcommands.length === 0 ? command : { ...command, subcommands });
    const all = await ask(connection, ["COMMAND", "DOCS", command.name]);
    docs.set(command.name, toDocs(command.name, field(all, command.name)));
  }
  const help: string[] = [];
  for (const container of Object.keys(CONTAINERS)) {
    const lines = list(await ask(connection, [container, "HELP"])).map(String);
    help.push(`[${container}]`, ...toHelp(container, lines));
  }
  connection.close();
  for (const each of ADDED) {
    if (each.container !== undefined) continue;
    commands.push(each.info);
    docs.set(each.info.name, each.docs);
  }
  const source = `${import.meta.dir}/../src`;
  await Bun.write(`${source}/commands/shared/command-help.txt`, `${help.join("\n")}\n`);
  const lines = [...docs].sort(([left], [right]) => (left < right ? -1 : 1));
  await Bun.write(
    `${source}/execution/table/commands.json`,
    `${JSON.stringify(commands.sort(byName), null, 2)}\n`,
  );
  await Bun.write(
    `${source}/commands/admin/command-docs.txt`,
    lines.map(([name, each]) => `${name} ${JSON.stringify(each)}\n`).join(""),
  );
}

await main(Number(process.argv[2] ?? 6379));
