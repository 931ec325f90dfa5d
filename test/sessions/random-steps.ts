/**
 * The requests of random sessions, as templates (../routing/pubsub/random-requests.ts). `,` joins requests that are sent together.
 * `$id` and `$addr` name a client of the session.
 *
 * A step is a pipeline of one client. It has only one outcome in Redis and in dkv, whatever the timing between nodes.
 */
import { randomRequest } from "../routing/pubsub/random-requests.ts";
import type { SimRandom } from "../sim/random.ts";

const lines = (text: string): string[] => text.trim().split(/\s*[\n;]\s*/);

const SHA = Bun.SHA1.hash("return(1)", "hex");

const DATA = lines(`
  GET $k; GET $k; MGET k1 k2; EXISTS $k; HMGET h1 a b; HGETALL none; ZSCORE z1 a; TYPE $k; DBSIZE; OBJECT ENCODING h1; KEYS h*
  SET $k $n _|NX|GET; SET $k $n; INCR $k; MSET k2 1 k1 2; DEL $k; HINCRBY h1 $e 1; ZINCRBY z1 1.5 a; LPUSH k1; MOVE $k 1
  EVAL return(redis.call('incr',KEYS[1])) 1 $k; EVAL_RO return(redis.call('get',KEYS[1])) 1 $k; EVAL return(1) 0
  SCRIPT LOAD return(1); SCRIPT EXISTS ${SHA}; EVALSHA ${SHA} 0; EVAL return(redis.call('publish','news','a')) 0
  EVAL redis.call('select',1)return(redis.call('dbsize')) 0; EXPIRE $k 1000|-1; RENAME k1 k2; COPY k1 k2 DB 1 REPLACE
  PUBLISH|SPUBLISH $c $e; PUBLISH $c $e; PUBSUB NUMSUB $c; PUBSUB NUMPAT; PING _|a; NOSUCH; SELECT 0|0|1|99
  WATCH $k; UNWATCH; MULTI; MULTI; DISCARD
  CONFIG GET hash-max-listpack-entries|notify-keyspace-events|slowlog-max-len
`);

/** These read or set the state of the connection. A replica refuses them in a transaction that it forwards. */
const OWN = lines(`
  CLIENT SETNAME a|b; CLIENT GETNAME|ID|INFO|GETREDIR|TRACKINGINFO; CLIENT NO-EVICT on|off; ACL WHOAMI
  CLIENT LIST ID $id
`);

/** These have no meaning in a transaction. A reply ends each, so that the step is known to be over. */
const UNQUEUED = lines(`
  CLIENT REPLY OFF, INCR $k, GET $k, CLIENT REPLY ON; CLIENT REPLY SKIP, INCR $k, GET $k
  CLIENT CACHING yes|no, GET $k; CLIENT CACHING yes, MULTI, TYPE k1, GET k1, EXEC
  BRPOP none 0.01; ECHO replicas, WAIT 9 10; CLIENT PAUSE 10 WRITE, SET $k $n
  WATCH $k, GET $k, MULTI, INCR $k, EXEC; MULTI, SELECT 0|1, INCR $k, EXEC
`);

/** These change which messages arrive. An earlier write of the step sends its messages only after its commit. */
const SWITCHES = lines(`
  SUBSCRIBE|SSUBSCRIBE $c; UNSUBSCRIBE|SUNSUBSCRIBE $c; PSUBSCRIBE|PUNSUBSCRIBE ne*|__keyevent*; SUBSCRIBE __redis__:invalidate
  HELLO 3|3|2 _|SETNAME+c; HELLO 3 _|_|AUTH+reader+secret|AUTH+reader+wrong; RESET; RESET; AUTH reader|default|default secret; QUIT
  CLIENT TRACKING on _|_|OPTIN|OPTOUT _|_|NOLOOP _|_|REDIRECT+$id; CLIENT TRACKING on; CLIENT TRACKING on BCAST PREFIX k; CLIENT TRACKING off
`);

const HEARS_EARLIER_WRITES = /^[PS]?SUBSCRIBE|BCAST/;

/** These act on other clients or on all keys, or leave the client waiting. */
const ALONE = lines(`
  CLIENT KILL ID $id _|SKIPME+no; CLIENT KILL $addr; CLIENT KILL TYPE pubsub; CLIENT KILL USER reader
  CLIENT PAUSE 10 ALL, GET $k; CLIENT UNPAUSE
  CLIENT UNBLOCK $id _|ERROR; CLIENT UNBLOCK $id; FLUSHDB|FLUSHALL; SCRIPT FLUSH; MONITOR; MONITOR; ECHO replicas, WAIT 9 0
  CONFIG SET hash-max-listpack-entries 1|512, DEL h1, HSET h1 a 1 b 2, OBJECT ENCODING h1
  CONFIG SET notify-keyspace-events K|E$|El$g; CONFIG SET slowlog-max-len 5|128
`);

/**
 * Channels are limited only by a real change: after one that changes nothing, Redis alone checks the subscribers (docs/users.md).
 * No subscriber sends these, since Redis 7.0 has ended when one took its own channels away.
 */
const RIGHTS = lines(`
  ACL SETUSER reader allchannels; ACL SETUSER reader allchannels, ACL SETUSER reader resetchannels &news
`);

/** These may wait for ever, or end a wait. A waiting client of another node takes its element a round trip later. */
const LAST = lines(`
  BLPOP jobs 0; BLMOVE jobs done LEFT LEFT 0; BZPOPMIN ranks 0; XREAD BLOCK 0 STREAMS log $
  RPUSH jobs $e; RPUSH jobs a b; ZADD ranks 1 a; XADD log 1-* f v; EXEC; EXEC
`);

/** Libraries begin a connection so. */
const OPENINGS = lines(`
  HELLO 3, CLIENT TRACKING on _|_|_|NOLOOP|OPTOUT, MGET k1 k2; HELLO 3, CLIENT TRACKING on, MGET k1 k2; HELLO 3, CLIENT TRACKING on BCAST
  HELLO 3, PSUBSCRIBE *; HELLO 2|3, SUBSCRIBE news n __redis__:invalidate; CLIENT TRACKING on REDIRECT $id, MGET k1 k2
`);

/** What CLIENT LIST of Redis says of a client. */
export interface ClientState {
  readonly flags: string;
  readonly resp: string;
  readonly isNew: boolean;
}

export interface Step {
  readonly requests: string[][];
  /** Whether the client closes its connection after the requests, without reading. */
  readonly leaves: boolean;
}

function expand(random: SimRandom, templates: readonly string[]): string[][] {
  const parts = random.pick(templates).split(", ");
  return parts.map((part) => randomRequest(random, [part]));
}

function pipeline(random: SimRandom, { flags }: ClientState): string[][] {
  const requests: string[][] = [];
  let isQueuing = flags.includes("x");
  let maySwitch = true;
  for (let left = random.pick([1, 1, 1, 2, 3, 5]); left > 0; left--) {
    const kinds = isQueuing
      ? [DATA, DATA, DATA, LAST, ["EXEC"]]
      : [DATA, DATA, DATA, OWN, UNQUEUED, LAST, ...(maySwitch ? [SWITCHES, SWITCHES] : [])];
    if (requests.length === 0 && !isQueuing && random.chance(0.1)) return expand(random, ALONE);
    const kind = random.pick(kinds);
    const added = expand(random, kind);
    if (requests.length > 0 && HEARS_EARLIER_WRITES.test(added.join())) continue;
    requests.push(...added);
    const name = added.at(-1)![0]!;
    if (kind === LAST || name === "EXEC") break;
    maySwitch &&= kind !== SWITCHES && !/[PtO]/.test(flags);
    isQueuing = name === "MULTI" || (isQueuing && name !== "DISCARD");
  }
  return requests;
}

export function randomStep(random: SimRandom, state: ClientState): Step {
  if (state.isNew && random.chance(0.7))
    return { requests: expand(random, OPENINGS), leaves: false };
  // A subscriber in RESP2 gets an error for nearly all commands.
  if (state.flags === "P" && state.resp === "2" && random.chance(0.7))
    return { requests: expand(random, SWITCHES), leaves: false };
  // Requests behind a wait would run at the same time as those of the client that ends it.
  if (state.flags.includes("b"))
    return random.chance(0.3)
      ? { requests: [], leaves: true }
      : { requests: [["PING"]], leaves: false };
  if (state.flags.includes("O") && random.chance(0.9))
    return { requests: [[random.pick(["PING", "PING", "RESET"])]], leaves: false };
  if (state.flags.includes("O") || random.chance(0.02)) {
    const requests = state.flags.includes("O")
      ? []
      : expand(random, ["INCR $k, SELECT 1, INCR $k"]);
    return { requests, leaves: true };
  }
  if (!/[xP]/.test(state.flags) && random.chance(0.03))
    return { requests: expand(random, RIGHTS), leaves: false };
  return { requests: pipeline(random, state), leaves: false };
}
