/**
 * The workloads of the benchmark of collections: a command and a place.
 *
 *     small   one of many collections by chance: 16 elements, 100 in lists
 *     hot     always the same one, of that size at first; it grows by what a measurement adds
 *     large   a random member of one collection with very many
 */
import { encodeCommand, pipeline } from "./client.ts";
import { requireProgram } from "./harness.ts";
import { type LoadResult, runRedisBenchmark } from "./load/redis-benchmark.ts";

/** redis-benchmark puts a random number of 12 digits in its place. */
export const ANY = "__rand_int__";
const HOT_NUMBERS = 1e9;
const LOADED_TOGETHER = 200;

export type CollectionPlace = "small" | "hot" | "large";

export interface CollectionWorkload {
  readonly command: string;
  readonly place: CollectionPlace;
}

export interface CollectionSizes {
  /** Small collections of each type. */
  readonly keyspace: number;
  /** Elements of a large collection. */
  readonly members: number;
  readonly connections: number;
}

/** The type of each command's key, and its further arguments. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  hget: "hash field:07",
  hgetall: "hash",
  lrange: "list 0 99",
  zrange: "zset 0 9",
  hset: `hash field:07 v:${ANY}`,
  lpush: `list job:${ANY}`,
  rpop: "list",
  sadd: `set member:${ANY}`,
  spop: "set",
  zadd: `zset ${ANY} member:${ANY}`,
  zpopmin: "zset",
};

const LARGE_ARGUMENTS: Readonly<Record<string, string>> = {
  hget: `hash member:${ANY}`,
  sismember: `set member:${ANY}`,
  zrank: `zset member:${ANY}`,
  zrangebyscore: `zset ${ANY} +inf LIMIT 0 10`,
  hset: `hash member:${ANY} v:${ANY}`,
  zadd: `zset ${ANY} member:${ANY}`,
};

export const COLLECTION_COMMANDS = Object.keys({ ...ARGUMENTS, ...LARGE_ARGUMENTS });

/** The commands of a place, reads first: they meet the collections as they were loaded. */
export function commandsOf(place: CollectionPlace): string[] {
  return Object.keys(place === "large" ? LARGE_ARGUMENTS : ARGUMENTS);
}

function argumentsOf({ command, place }: CollectionWorkload): string[] {
  return (place === "large" ? LARGE_ARGUMENTS : ARGUMENTS)[command]!.split(" ");
}

export const digits = (number: number, width = 12): string => String(number).padStart(width, "0");

const fieldName = (i: number) => `field:${digits(i, 2)}`;
const memberName = (i: number) => `member:${digits(i)}`;

/** A request that adds the elements [from, to) to a collection. */
function addition(
  type: string,
  name: string,
  from: number,
  to: number,
  nameOf = fieldName,
): Buffer {
  const words = [{ hash: "HSET", list: "RPUSH", set: "SADD" }[type] ?? "ZADD", `${type}:${name}`];
  for (let i = from; i < to; i++) {
    if (type === "zset") words.push(`${i}`);
    if (type === "list") words.push(`job:${digits(i)}`);
    else words.push(nameOf(i));
    if (type === "hash") words.push(`v:${digits(i)}`);
  }
  return encodeCommand(words);
}

/** Writes the collections that these commands need. */
export async function loadCollections(
  port: number,
  place: CollectionPlace,
  commands: readonly string[],
  { keyspace, members }: CollectionSizes,
): Promise<void> {
  for (const type of new Set(commands.map((command) => argumentsOf({ command, place })[0]!))) {
    const count = type === "list" ? 100 : 16;
    if (place === "small") await addSmall(port, type, keyspace, count);
    else if (place === "hot") await pipeline(port, 1, () => addition(type, place, 0, count));
    else await addMembers(port, type, place, 0, members);
  }
}

/** Adds the members [from, to) to the collection `type:name`. `member:__rand_int__` finds them. */
export function addMembers(
  port: number,
  type: string,
  name: string,
  from: number,
  to: number,
): Promise<void> {
  return pipeline(port, Math.ceil((to - from) / LOADED_TOGETHER), (i) => {
    const first = from + i * LOADED_TOGETHER;
    return addition(type, name, first, Math.min(to, first + LOADED_TOGETHER), memberName);
  });
}

/** Writes `count` collections of `elements` each. `type:__rand_int__` finds them. */
export function addSmall(
  port: number,
  type: string,
  count: number,
  elements: number,
): Promise<void> {
  return pipeline(port, count, (i) => addition(type, digits(i), 0, elements));
}

export function runWorkload(
  port: number,
  workload: CollectionWorkload,
  sizes: CollectionSizes,
  depth: number,
  requests: number,
): Promise<LoadResult> {
  const { command, place } = workload;
  const [type, ...rest] = argumentsOf(workload);
  return runRedisBenchmark({
    executable: requireProgram("redis-benchmark", "redis-tools"),
    test: [command, `${type}:${place === "small" ? ANY : place}`, ...rest],
    port,
    connections: sizes.connections,
    pipeline: depth,
    valueBytes: 1,
    keyspace: { small: sizes.keyspace, hot: HOT_NUMBERS, large: sizes.members }[place],
    threads: 1,
    requests,
  });
}
