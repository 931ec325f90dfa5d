/** Random requests from templates. A word `a|b` is one of its alternatives, `_` stands for no word, and `+` for a space. */
import type { SimRandom } from "../../sim/random.ts";

/** Keys of strings, HyperLogLogs, hashes, lists, sets, sorted sets, places and streams; any key; elements and numbers. */
const WORDS: Readonly<Record<string, string>> = {
  $k: "k1|k2",
  $p: "p1|p2",
  $h: "h1|h2",
  $l: "l1|l2",
  $s: "s1|s2",
  $z: "z1|z2",
  $g: "g1|g2",
  $x: "x1|x2",
  $any: "k1|k2|h1|l1|s1|z1",
  $e: "a|b|c",
  $n: "0|1|2",
  $i: "0|1|-1",
  $end: "LEFT|right",
  $c: "news|new|n|other",
};

function lines(text: string): string[] {
  return text.trim().split(/\s*[\n;]\s*/);
}

export const WRITES = lines(`
  SET $k $n _|NX|XX|GET _|EX+1000|KEEPTTL; SETNX|GETSET|APPEND $k $n; SETEX|PSETEX $k 1000000 1
  MSET|MSETNX $k 1 $k 2; GETDEL|INCR|DECR $k; INCRBY|DECRBY|INCRBYFLOAT $k $n; SETRANGE $k $n 1
  GETEX $k _|PERSIST|EX+1000|EXAT+1; SETBIT $k 7|15 0|1; BITFIELD $k GET+u1+7|SET+u1+7+1|INCRBY+u1+7+0
  BITOP AND|OR $k $k $k; PFADD $p _|a|b; PFMERGE $p $p; DEL|UNLINK $any $any _|p1|p2|g1
  EXPIRE|PEXPIRE $any 1000000|-1 _|NX|XX; EXPIREAT|PEXPIREAT $any 1|4102444800000; PERSIST $any
  RENAME|RENAMENX $k $k; RENAME $l $l; COPY h1 h2 _|DB+1 _|REPLACE; MOVE $any 0|1
  RESTORE $k 0|1000000 $dump _|REPLACE _|ABSTTL
  HSET|HMSET|HSETNX|HINCRBY|HINCRBYFLOAT $h $e $n; HDEL $h $e $e
  LPUSH|RPUSH $l $e $e; LPUSH|RPUSH|LPUSHX|RPUSHX $l $e; LPOP|RPOP $l _|0|2; LMPOP 2 $l $l $end _|COUNT+2
  LMOVE $l $l $end $end; RPOPLPUSH $l $l; LINSERT $l BEFORE $e $e; LSET|LREM $l $i $e; LTRIM $l $i $i
  SORT $l ALPHA _|STORE+l2
  SADD $s $e $e; SADD|SREM $s $e; SPOP $s 0|9; SMOVE $s $s $e; SDIFFSTORE|SINTERSTORE|SUNIONSTORE $s $s $s
  ZADD $z $n a $n b; ZADD $z _|NX|XX|GT _|INCR $n a|incr; ZINCRBY $z $n $e; ZREM $z $e; ZREMRANGEBYLEX $z - [z
  ZREMRANGEBYRANK|ZREMRANGEBYSCORE $z $n $n; ZPOPMIN|ZPOPMAX $z _|0|2; ZMPOP 2 $z $z MIN|max
  ZDIFFSTORE|ZINTERSTORE|ZUNIONSTORE $z 2 $z $z; ZRANGESTORE $z $z $i $i
  GEOADD $g $n 1 $e; GEORADIUS $g 0 1 9|500 km _|STORE+g2; GEORADIUSBYMEMBER $g $e 9 km STORE $g
  GEOSEARCHSTORE $g $g FROMLONLAT 0 1 BYRADIUS 9|500 km
  XADD $x _|NOMKSTREAM _|MAXLEN+1 1-* f v; XTRIM $x MAXLEN $n; XDEL $x 1-0|1-1; XSETID $x 1-9; DEL $x; XACK $x g 1-0
  XGROUP CREATE $x g 0 _|MKSTREAM; XGROUP SETID $x g 0; XGROUP DESTROY $x g; XGROUP CREATECONSUMER|DELCONSUMER $x g $e
  XREADGROUP GROUP g $e STREAMS $x >|0; XCLAIM $x g $e 0 1-0 _|FORCE; XAUTOCLAIM $x g $e 0 0
`);

/** These fail, or make others fail. dkv then reports more misses than Redis. */
export const MISTAKES = lines("LPUSH|SADD $any $e; COPY h1 h1");

/** These would wait outside of MULTI. */
export const BLOCKING_WRITES = lines(`
  BLPOP|BRPOP $l $l 0; BLMPOP 0 2 $l $l $end; BLMOVE $l $l $end $end 0; BRPOPLPUSH $l $l 0
  BZPOPMIN|BZPOPMAX $z $z 0; BZMPOP 0 2 $z $z MIN|MAX
`);

export const READS = lines(`
  GET|STRLEN|TYPE|TTL|BITCOUNT|DUMP $any; MGET|EXISTS|TOUCH $any $any; HGET|HEXISTS $h $e; HGETALL|HLEN $h
  XLEN $x; XRANGE $x 0 9; OBJECT ENCODING $any; PFCOUNT $p
  LLEN $l; LRANGE $l 0 -1; SCARD|SMEMBERS $s; SUNION|SINTER|SDIFF $s $s; ZSCORE $z $e; ZRANGE $z 0 -1; ZUNION 2 $z $z
`);

/** No channel matches two of the patterns, and names are given: Redis orders both by chance. */
export const CHANNEL_REQUESTS = lines(`
  SUBSCRIBE|SSUBSCRIBE $c _|news; UNSUBSCRIBE|SUNSUBSCRIBE $c $c $c; PSUBSCRIBE|PUNSUBSCRIBE ne*|?|*[a-h]er
  PUNSUBSCRIBE; PUBLISH|SPUBLISH $c $e; PUBLISH $c $e; PUBSUB NUMSUB|SHARDNUMSUB $c $c; PUBSUB NUMPAT
  PUBSUB CHANNELS|SHARDCHANNELS o*|new; PING _|a; RESET; SET $k $n; GET $k
`);

export const TRACKING_REQUESTS = lines(`
  CLIENT TRACKING on _|_|OPTIN|OPTOUT _|NOLOOP; CLIENT TRACKING on BCAST PREFIX k|k1 _|_|PREFIX+h|PREFIX+k2 _|NOLOOP
  CLIENT TRACKING off; CLIENT CACHING yes|no; CLIENT TRACKINGINFO|GETREDIR; GET $k; GET $k; MGET k1 k2; HLEN h1; EXISTS $any
  SET $k $n; INCR $k; MSET k2 1 k1 2; DEL k1|k2|h1; HINCRBY h1 a 1; RENAME $k $k; EXPIRE $k 1000|-1
`);

/** The payload of DUMP for the number 5. */
const DUMP = "\x00\xc0\x05\n\x00c/_f\x83/\xb3Q";

export function randomRequest(random: SimRandom, templates: readonly string[]): string[] {
  return random
    .pick(templates)
    .split(" ")
    .flatMap((word) => random.pick((WORDS[word] ?? word).split("|")).split("+"))
    .filter((word) => word !== "_")
    .map((word) => (word === "$dump" ? DUMP : word));
}
