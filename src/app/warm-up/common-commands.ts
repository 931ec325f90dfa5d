/** The requests of a warm-up: sessions, profiles, counters, a queue, a ranking and a stream. */
import { encodeLatin1 } from "../../resp/request-encoder.ts";

export const KEY_COUNT = 1000;

/** In a command, # stands for the number of a key, % for any number, and WORD and TEXT for a short and a long value. */
const FILL = [
  "SET session:# TEXT EX 3600",
  "HSET user:# name WORD mail WORD seen WORD",
  "ZADD ranking % player:#",
];

/** A weight, and commands that are sent together. The keys of a command are of one slot. */
const MIX: readonly (readonly [number, ...string[]])[] = [
  [10, "GET session:#"],
  [2, "GET key:#"],
  [3, "SET session:# TEXT EX 3600"],
  [3, "SET key:# WORD"],
  [1, "SET lock:# WORD NX PX 30000", "DEL lock:#"],
  [1, "MGET key:# key:# key:#"],
  [1, "EXISTS key:#", "EXPIRE key:# 3600", "TTL session:#"],
  [2, "INCR hits:#"],
  [4, "HGETALL user:#"],
  [1, "HGET user:# mail", "HINCRBY user:# visits 1"],
  [3, "HSET user:# seen WORD"],
  [2, "LPUSH jobs TEXT"],
  [2, "RPOP jobs"],
  [1, "RPUSH recent WORD", "LRANGE recent 0 9", "LPOP recent"],
  [1, "SADD online player:#", "SISMEMBER online player:%"],
  [3, "ZINCRBY ranking % player:#"],
  [2, "ZREVRANGE ranking 0 9"],
  [1, "ZADD ranking % player:#", "ZRANGE ranking 0 3 WITHSCORES"],
  [2, "XADD events MAXLEN ~ 500 * what TEXT"],
  [1, "MULTI", "INCR rate:#", "EXPIRE rate:# 60", "EXEC"],
];

const SCRIPT =
  "local n = redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('PEXPIRE', KEYS[1], 60000) return {n, redis.call('GET', KEYS[1])}";
const SCRIPT_SHA = Bun.SHA1.hash(SCRIPT, "hex");

/** Further rows for a replica, whose warm-up delays no start. */
const REPLICA_MIX: typeof MIX = [
  [1, "EVAL SCRIPT 1 limit:# 1", `EVALSHA ${SCRIPT_SHA} 1 limit:# %`],
  [1, "WATCH key:#", "GET key:#", "MULTI", "SET key:# WORD", "EXEC"],
];

const WORD_BYTES_MAX = 32;
const TEXT_BYTES_MAX = 600;
const NUMBER_MAX = 10_000;

const split = (commands: readonly string[]) => commands.map((command) => command.split(" "));

/** Makes the same requests in every process. */
export class CommonCommands {
  readonly #fill = split(FILL);
  readonly #mix: string[][][];
  #state = 1;

  constructor(isForReplica: boolean) {
    this.#mix = [...MIX, ...(isForReplica ? REPLICA_MIX : [])].flatMap(([weight, ...commands]) =>
      Array.from({ length: weight }, () => split(commands)),
    );
  }

  /** Returns the requests that create the keys with this number. */
  fill(key: number): string[] {
    return this.#encode(this.#fill, key);
  }

  /** Returns the requests of one row of the mix. Low keys are used most, so that others are read from tables. */
  next(): string[] {
    const key = this.#below(1 + this.#below(KEY_COUNT));
    return this.#encode(this.#mix[this.#below(this.#mix.length)]!, key);
  }

  #encode(commands: readonly string[][], key: number): string[] {
    return commands.map((words) => encodeLatin1(words.map((word) => this.#expand(word, key))));
  }

  #expand(word: string, key: number): string {
    if (word === "SCRIPT") return SCRIPT;
    if (word === "WORD") return "w".repeat(1 + this.#below(WORD_BYTES_MAX));
    if (word === "TEXT") return "t".repeat(1 + this.#below(TEXT_BYTES_MAX));
    if (word.endsWith("#")) return word.slice(0, -1) + key;
    return word.endsWith("%") ? word.slice(0, -1) + this.#below(NUMBER_MAX) : word;
  }

  /** Lehmer's generator. */
  #below(limit: number): number {
    this.#state = (this.#state * 48_271) % 0x7fffffff;
    return this.#state % limit;
  }
}
