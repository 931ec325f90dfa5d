/** Every command of sorted sets and places, on members of 9 KB and of more than 1 MiB. Their starts are equal. */

const START = "m".repeat(9000);
const HUGE = START.repeat(120);

/** Upper-case words are sent as they are; `a` to `d` are members, `x` and `y` huge ones. A bound has `[` or `(` in front. */
const SCRIPT = `
  ZADD Z 1 b 1 y 1 a 1 x 1 SHORT 2 c ; ZADD Z CH 1 a 3 c ; ZADD Z NX 5 a 0 d ; ZADD Z GT INCR 1 y ; ZINCRBY Z -1 y
  ZSCORE Z x ; ZMSCORE Z a y NONE ; ZRANK Z b ; ZRANK Z y ; ZREVRANK Z x ; ZCOUNT Z 1 1 ; ZCARD Z ; OBJECT ENCODING Z
  ZRANGE Z 0 -1 ; ZREVRANGE Z 0 -1 WITHSCORES ; ZRANGEBYSCORE Z 1 2 LIMIT 1 3 ; ZREVRANGEBYSCORE Z 3 0 ; ZRANDMEMBER Z
  ZADD LEX 0 y 0 x 0 d 0 c 0 b 0 a ; ZLEXCOUNT LEX (a [c ; ZRANGEBYLEX LEX [x + ; ZREVRANGEBYLEX LEX (y (b
  ZUNION 2 Z LEX WITHSCORES ; ZINTER 2 Z LEX ; ZDIFF 2 Z LEX ; ZINTERCARD 2 Z LEX ; SADD SET a x y
  ZUNIONSTORE U 3 Z LEX SET ; ZRANK U y ; ZADD U 9 x ; ZREM U y b ; ZRANGE U 0 -1 WITHSCORES
  ZINTERSTORE I 2 LEX SET ; ZRANGE I 0 -1 ; ZDIFFSTORE D 2 LEX SET ; ZRANGE D 0 -1
  ZRANGESTORE R LEX [b + BYLEX ; ZRANGE R 0 -1 ; SORT LEX ALPHA DESC LIMIT 0 3
  COPY Z COPIED ; RENAME COPIED RENAMED ; ZREM RENAMED x ; ZRANGE RENAMED 0 -1 WITHSCORES ; MOVE RENAMED 1
  ZREMRANGEBYLEX LEX (a [c ; ZREMRANGEBYRANK LEX -1 -1 ; ZRANGE LEX 0 -1 ; ZREMRANGEBYSCORE U 0 2 ; ZRANGE U 0 -1
  ZPOPMIN R ; ZPOPMAX R 2 ; BZPOPMIN R 1 ; BZPOPMAX I 1 ; ZMPOP 1 I MAX COUNT 5 ; BZMPOP 1 1 D MIN ; EXISTS I
  GEOADD G 13 52 a 13 52 x 13.01 52 y 14 52 b ; GEOPOS G x a ; GEOHASH G y ; GEODIST G x y
  GEOSEARCH G FROMMEMBER x BYRADIUS 5 KM WITHDIST ; GEORADIUS G 13 52 100 KM ; GEORADIUSBYMEMBER G y 5 KM
  GEOSEARCHSTORE NEAR G FROMMEMBER a BYBOX 9 9 KM ; ZRANGE NEAR 0 -1 ; GEORADIUS G 13 52 5 KM STORE NEAR ; ZRANK NEAR y`;

const memberOf = (letter: string): string => (letter < "x" ? START : HUGE) + letter;

export const LONG_MEMBER_COMMANDS: readonly string[][] = SCRIPT.trim()
  .split(/\s*[;\n]\s*/)
  .map((line) => line.split(" ").map((word) => word.replace(/[a-z]$/, memberOf)));

/** Adds members of one score to the key MANY: enough for a job to build a tree with cut keys. Others stay short. */
export const MANY_MEMBER_COMMANDS: readonly string[][] = Array.from({ length: 30 }, (_, batch) => [
  ...["ZADD", "MANY"],
  ...Array.from({ length: 50 }, (_, index) => [
    `${index % 2}`,
    START.slice(0, [0, 128, 600, 9000, 600][index % 5]) + (batch + 30 * index),
  ]).flat(),
]);
