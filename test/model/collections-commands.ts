/**
 * Random commands of all groups of collections. Phases differ in how many names there are and how many a command takes, so
 * collections grow into pages of their own, and shrink back.
 *
 * A template is a command whose lower-case words are drawn: see WORDS. `a|b` is a choice, in which `_` is nothing; `a+b` are two
 * arguments; `…` repeats.
 */
import { Random } from "../../bench/load/random.ts";

const TEMPLATES = `
  HSET hash name+value… ; HSET hash name+value… ; HMSET hash name+value… ; HSETNX hash name value ; HGET hash name
  HMGET hash name… ; HDEL hash name… ; HLEN hash ; HSTRLEN|HEXISTS hash name ; HINCRBY hash name index
  HINCRBYFLOAT hash name quarter ; HRANDFIELD hash
  LPUSH|RPUSH list value… ; LPUSH|RPUSH list name… ; LPUSHX|RPUSHX list value ; LPOP|RPOP list _|few ; LLEN list
  LINSERT list BEFORE|AFTER name value ; LSET list index value ; LINDEX list index ; LREM list -2|0|1 name ; LRANGE list window
  LPOS list name _|RANK+-1|RANK+2 _|COUNT+few _|MAXLEN+100 ; LMOVE list list LEFT|RIGHT LEFT|RIGHT ; RPOPLPUSH list list
  LMPOP 2 list list LEFT|RIGHT _|COUNT+few
  SADD set name… ; SADD set name… ; SREM set name… ; SCARD set ; SISMEMBER set name ; SMISMEMBER set name…
  SMOVE set set name ; SPOP set _|few ; SRANDMEMBER set _|few
  ZADD zset score+name… ; ZADD zset _|NX|XX _|_|GT|LT _|CH score+name… ; ZADD zset _|NX|XX|GT INCR score name
  ZINCRBY zset score name ; ZREM zset name… ; ZCARD zset ; ZSCORE|ZRANK|ZREVRANK zset name ; ZMSCORE zset name…
  ZCOUNT zset bound bound ; ZRANGE zset window _|REV _|WITHSCORES ; ZREVRANGE zset window _|WITHSCORES
  ZRANGEBYSCORE|ZREVRANGEBYSCORE zset bound bound _|WITHSCORES LIMIT few few ; ZPOPMIN|ZPOPMAX zset _|few
  ZMPOP 2 zset zset MIN|MAX _|COUNT+few ; ZRANDMEMBER zset
  ZADD LEX 0+name… ; ZLEXCOUNT LEX edge edge ; ZRANGEBYLEX|ZREVRANGEBYLEX LEX edge edge LIMIT few few
  GEOADD GEO _|NX|XX|CH place+name… ; GEOPOS|GEOHASH GEO name name ; GEODIST GEO name name _|KM|MI
  PFADD LOG1|LOG2 name… ; TYPE|EXISTS|PERSIST|EXPIRETIME key ; OBJECT ENCODING key`;

/** These work on whole collections. SORT and SDIFFSTORE change encodings in Redis: OBJECT is not asked about their keys. */
const RARE_TEMPLATES = `
  HGETALL|HKEYS|HVALS hash ; LRANGE list 0 -1 ; SMEMBERS set|DIFF ; ZRANGE zset 0 -1 WITHSCORES ; LTRIM list few|index -1|-9|index
  SINTER|SUNION|SDIFF set set ; SINTERSTORE|SUNIONSTORE set set set ; SDIFFSTORE DIFF set set ; SINTERCARD 2 set set _|LIMIT+few
  ZUNION|ZINTER 2 zset zset|set _|WEIGHTS+2+quarter _|AGGREGATE+MIN|AGGREGATE+MAX WITHSCORES ; ZDIFF 2 zset zset _|WITHSCORES
  ZUNION|ZINTER 3 zset zset zset|set WEIGHTS 0.1 0.7 0.3 WITHSCORES
  ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE zset 2 zset zset|set ; ZINTERCARD 2 zset zset ; ZRANGESTORE zset zset bound bound BYSCORE _|REV
  ZREMRANGEBYRANK zset index index ; ZREMRANGEBYSCORE zset bound bound ; ZREMRANGEBYLEX LEX edge edge
  SORT|SORT_RO list|set|LEX ALPHA _|DESC LIMIT few few ; SORT list|set ALPHA STORE list
  GEOSEARCH GEO FROMLONLAT+place|FROMMEMBER+name BYRADIUS+few|BYBOX+few+few KM _|WITHDIST _|WITHCOORD _|WITHHASH
  GEORADIUS GEO place few KM ; GEORADIUSBYMEMBER GEO name few KM ; GEOSEARCHSTORE zset GEO FROMLONLAT place BYRADIUS few KM
  PFCOUNT LOG1 _|LOG2 ; PFMERGE LOG1 LOG2 ; COPY H0+H1|L0+L1|S0+S1|Z0+Z1 REPLACE ; RENAME H1+H0|L1+L0|S1+S0|Z1+Z0
  DEL key|key|GEO|LOG1|LOG2 ; EXPIREAT key 4102444800 ; HLEN|LPOP|SCARD|ZPOPMIN|GET key
  CONFIG SET HASH-MAX-LISTPACK-ENTRIES|ZSET-MAX-LISTPACK-ENTRIES|SET-MAX-INTSET-ENTRIES 5|128|512
  CONFIG SET HASH-MAX-ZIPLIST-VALUE|ZSET-MAX-LISTPACK-VALUE 20|64|1000`;

const PHASE_COMMANDS = 2000;
const PHASES = [
  { names: 3000, repeats: 60, isNumeric: false },
  { names: 12, repeats: 3, isNumeric: false },
  { names: 700, repeats: 20, isNumeric: true },
  { names: 300, repeats: 12, isNumeric: false },
];

const parseWord = (word: string) => ({
  isRepeated: word.endsWith("…"),
  choices: word
    .replace("…", "")
    .split("|")
    .map((choice) => choice.split("+")),
});

const parse = (text: string) =>
  text
    .trim()
    .split(/\s*[;\n]\s*/)
    .map((line) => line.split(" ").map(parseWord));

/** Lengths around what a leaf holds of a member, a hashed page of a name, a leaf of format 2, and a piece. */
const COMMON_BYTES = [126, 127, 128, 511, 600, 8190, 9000, 33_000];

/** A few are so long that they lie in records of their own. Some of these differ only at their end. */
const NAMES = Array.from({ length: PHASES[0]!.names }, (_, number) => {
  if (number % 67 === 11) return "e".repeat(COMMON_BYTES[(number + 3) % 8]!) + number;
  return `e${number}`.padEnd(number % 199 === 198 ? number * 4 : (number % 5) * 8, "x");
});

/** Templates in place of those above, and the further words that they draw. */
export interface Templates {
  readonly common: string;
  readonly rare: string;
  readonly words: Record<string, () => string | string[]>;
}

/** For Redis 8.8. */
export const NEWER_TEMPLATES: Templates = {
  common: `${TEMPLATES} ; ZRANK|ZREVRANK zset name WITHSCORE`,
  rare: `${RARE_TEMPLATES} ; ZUNION|ZINTER 2 zset zset|set _|WEIGHTS+2+quarter AGGREGATE COUNT WITHSCORES`,
  words: {},
};

export function* collectionCommands(
  seed: number,
  templates: Templates = { common: TEMPLATES, rare: RARE_TEMPLATES, words: {} },
): Generator<string[], never> {
  const random = new Random(seed);
  const below = (limit: number) => random.below(limit);
  const oneOf = <T>(choices: readonly T[]): T => choices[below(choices.length)]!;
  let phase = PHASES[0]!;
  const name = (): string => {
    const number = below(phase.names);
    return phase.isNumeric ? `${number - 100}` : NAMES[number]!;
  };
  const index = () => below(phase.names) - (phase.names >> 1);
  const score = () =>
    below(100) === 0 ? oneOf(["inf", "-inf", "1e30", "x"]) : `${index() / oneOf([1, 1, 8, 10])}`;
  const WORDS: Record<string, () => string | string[]> = {
    hash: () => `H${below(2)}`,
    list: () => `L${below(2)}`,
    set: () => `S${below(2)}`,
    zset: () => `Z${below(2)}`,
    key: () => `${oneOf([..."HLSZ"])}${below(2)}`,
    name,
    score,
    value: () =>
      below(2) === 0 ? `${index()}` : name().padEnd(below(150) === 0 ? below(5000) : 0, "v"),
    index: () => `${index()}`,
    few: () => `${below(phase.repeats)}`,
    quarter: () => `${below(40) / 4}`,
    window: () => [index()].flatMap((first) => [`${first}`, `${first + below(40)}`]),
    bound: () => oneOf(["", "("]) + score(),
    edge: () => (below(8) === 0 ? oneOf(["-", "+"]) : oneOf(["(", "["]) + name()),
    place: () => [`${13 + below(1e5) / 1e5}`, `${52 + below(1e5) / 1e5}`],
    _: () => [],
    ...templates.words,
  };
  const draw = ({ isRepeated, choices }: ReturnType<typeof parseWord>): string[] => {
    const parts = oneOf(choices);
    const drawn: string[] = [];
    for (let left = isRepeated ? below(phase.repeats) : 0; left >= 0; left--)
      for (const part of parts) {
        const words = WORDS[part]?.() ?? part;
        if (typeof words === "string") drawn.push(words);
        else drawn.push(...words);
      }
    return drawn;
  };
  const [common, rare] = [parse(templates.common), parse(templates.rare)];
  for (;;) {
    for (let i = 0; i < PHASE_COMMANDS; i++)
      yield oneOf(below(25) === 0 ? rare : common).flatMap(draw);
    phase = oneOf(PHASES);
    if (below(4) === 0) yield ["FLUSHALL"];
  }
}
