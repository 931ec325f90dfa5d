/**
 * Large requests that no grammar gives, and the commands that the sweep leaves out.
 *
 *     [a b#]   these words as often as the arguments allow; # counts from 1, and % cycles through the small keys
 *     <items>  how often that is         <elements>, <bytes>  of large values         <text>  a long one
 *     «a #,»   that text within one argument, up to a long value, or with ‹ › up to 1 MiB         ~  a space
 */
import type { Words } from "../generated/sample-values.ts";
import { type Scale, TYPES, times } from "./sweep-data.ts";

const LUA = [
  'return~#cjson.encode(cjson.decode(ARGV[1])) 0 [‹{"a":#},›1]',
  "return~#cjson.decode(cjson.encode(ARGV[1])) 0 <text>",
  "return~cjson.decode(cjson.encode(ARGV)) 0 [m#]",
  "return~#cmsgpack.unpack(cmsgpack.pack(ARGV)) 0 [m#]",
  "return~#redis.sha1hex(ARGV[1])+#string.format('%q',ARGV[1]) 0 <text>",
  "return~#struct.pack(string.rep('x',<bytes>/8)) 0",
];

const CASES = [
  ...LUA.map((rest) => `eval ${rest}`),
  ...TYPES.flatMap((type) => [
    `restore new 0 dump:${type}`,
    `dump large:${type}`,
    `renamenx large:${type} new`,
  ]),
  ...["incr", "decr"].flatMap((name) => [`${name} new`, `${name}by new 1`]),
  ...["incrbyfloat new 1", "increx new", "restore-asking new 0 dump:set", "copy large:hash new"],
  ...["bitfield large:string [incrby u8 # 1]", "bitfield_ro large:string [get u8 #]"],
  ...[
    "bitop one new large:string other:string",
    "bitpos large:string 1 0 -1",
    "setrange new <bytes> x",
  ],
  ...[
    "lcs large:string small:string",
    "lcs small:string small:string",
    "set large:string 1 ifeq <text>",
  ],
  ...[
    "ping <text>",
    "command",
    "command|getkeys mset [m# 1]",
    "command|getkeysandflags mset [m# 1]",
  ],
  ...["keys *a*a*a*b", "scan 0 match *a*a*b count 1000", "acl|dryrun default del [m#]"],
  ...["acl|setuser m1 reset [&m#]", "script|load ‹a#=1~›", "function|restore <libraries> replace"],
  "function|load replace #!lua~name=long\nredis.register_function('long',function()~‹a=1~›~end)",
  ...[
    "sort large:set alpha store new",
    "sort large:list by many:hash:*->m1 get #",
    "sort_ro large:set alpha",
  ],
  ...["sort small:list alpha [get *]", "lrem large:list 0 m1", "lpos large:list m1 count 0"],
  ...["srandmember large:set -<elements>", "hrandfield small:hash -<elements> withvalues"],
  ...[
    "sinter large:set other:set",
    "sdiff large:set small:set",
    "zrevrangebyscore large:sortedset +inf -inf",
  ],
  "zunionstore new <items> [many:sortedset:%] weights [2]",
  "geosearch large:geo fromlonlat 1 1 byradius 9000 km desc withdist withcoord",
  "geosearch small:geo bypolygon <items> [1.# 0.#]",
  ...["xread streams [many:stream:%] [0]", "xreadgroup group g c streams [many:stream:%] [>]"],
  ...["xreadgroup group g c streams large:stream 0", "xinfo|stream large:stream full count 0"],
  ...[
    "xtrim large:stream maxlen 2 delref",
    "xtrim large:stream maxlen 2 acked",
    "xsetid small:stream 9-0",
    "xcfgset small:stream idmp-maxsize 5",
    "xidmprecord small:stream p i 1-0",
  ],
  ...["json.set new $ [«#,»1]", 'json.set new $ {«"m#":1,»"a":1}', "json.get large:json $..*"],
  ...[
    "json.numincrby large:json $.list[*] 1",
    "json.del large:json $.list[?(@>9)]",
    'json.merge large:json $ {‹"m#":1,›"a":1}',
  ],
  ...["cf.reserve new <bytes>", "cms.initbydim new <bytes> 2", "cms.initbyprob new 0.000001 0.01"],
  ...["topk.reserve new 1000 <bytes> 2 0.9", "tdigest.create new compression 10000"],
  ...["bf.reserve new 0.001 <bytes>", "ts.create new", "ts.madd [small:timeseries #9 1]"],
  ...[
    "json.arrlen large:json $.list",
    "json.arrpop large:json $.list 0",
    "json.strlen large:json $..*",
  ],
  'json.strappend small:json $.text "«abcdefgh»"',
  "vsim large:vectorset ele m1 count <elements> withscores withattribs",
  "vsim large:vectorset ele m1 truth filter .n<0",
  "vrandmember large:vectorset -<elements>",
  "ts.range large:timeseries - + aggregation twa 2",
  "ts.mrange - + filter m1=m1 groupby m1 reduce sum",
  ...[
    "ft.create m2 prefix 1 none schema m1 text",
    "ft._createifnx m3 prefix 1 none schema m1 text",
  ],
  ...["ft.alter m1 schema add m4 tag", "ft._alterifnx m1 schema add m4 tag"],
  ...[
    "ft.search m1 * sortby m2 limit 0 <elements>",
    "ft.search m1 ‹w#|›w",
    "ft.search m1 * inkeys <items> [m#]",
  ],
  "ft.hybrid m1 search * vsim @v AAAA combine rrf 2 window <elements> load * limit 0 <elements>",
  "ft.hybrid m1 search ‹w#|›w vsim @v AAAA",
  ...["ft.aggregate m1 * load 1 @__key groupby 1 @__key reduce count 0", "ft.explain m1 ‹w#~›"],
  ...["hset many:hash:1 m3 ‹word#word#word#~›", "hset many:hash:1 m1 ‹tag#tag#tag#,›"],
];

/** By the reason why they have no case. A container stands for its subcommands. */
export const LEFT_OUT: Readonly<Record<string, readonly string[]>> = {
  "ends or stops clients, a role or the server on purpose": [
    ...["shutdown", "failover", "quit", "debug", "client|kill", "client|pause", "monitor"],
  ],
  "connects to another server, or is part of an import": [
    ...["migrate", "replicaof", "slaveof", "sync", "psync", "replconf", "feed"],
  ],
  "changes the topology, or needs a sharded cluster": ["cluster", "asking"],
  "is a question between nodes, for a command that has cases": [
    "ft._read",
    "ft._write",
    "ts._read",
  ],
  "frames the other cases": ["multi", "exec", "discard", "reset"],
};

/** These run, but answer an error: they need a file, a setting or an earlier command. Their work does not grow with the data. */
export const REFUSED = [
  ...[
    "acl|load",
    "acl|save",
    "config|rewrite",
    "client|caching",
    "client|reads",
    "script|debug",
    "swapdb",
  ],
  ...[
    "script|kill",
    "function|kill",
    "ft.aliasadd",
    "ft.aliasdel",
    "ft.aliasupdate",
    "ts.deleterule",
  ],
  ...["ft.cursor", "object|freq", "auth", "readonly", "readwrite", "latency|graph"],
];

function filled(word: string, { bytes, elements }: Scale): string {
  const repeated = (_: string, mark: string, item: string): string => {
    const length = mark === "«" ? bytes : Math.min(bytes, 1_000_000);
    const count = length / item.replaceAll("#", `${length}`).length;
    return times(count, (at) => item.replaceAll("#", `${at}`)).join("");
  };
  if (word === "<text>") return "7".repeat(bytes);
  const text = word.replaceAll("~", " ").replace("<elements>", `${elements}`);
  return text.replace("<bytes>", `${bytes - 1}`).replace(/([«‹])(.*)[»›]/, repeated);
}

function wordsOf(line: string, scale: Scale): Words {
  const parts = line.replace(/^(\w+)\|/, "$1 ").match(/\[[^«‹\]]+\]|[^ ]+/g)!;
  const lists = parts.map((part) => /^\[([^«‹]+)\]$/.exec(part)?.[1]?.split(" "));
  const itemWords = lists.reduce((sum, list) => sum + (list?.length ?? 0), 0);
  const items = Math.floor((scale.arguments - parts.length) / itemWords);
  const numbered = (word: string, at: number) =>
    word.replace("#", `${at}`).replace("%", `${at % scale.keys}`);
  return parts.flatMap((part, index) => {
    const list = lists[index];
    if (list === undefined) return part === "<items>" ? `${items}` : filled(part, scale);
    return times(items, (at) => list.map((word) => numbered(word, at))).flat();
  });
}

export const writtenCasesOf = (name: string) =>
  CASES.filter((line) => line.split(" ")[0] === name).map(
    (line) => (scale: Scale) => wordsOf(line, scale),
  );
