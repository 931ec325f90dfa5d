/**
 * Random commands that act on runs of a large hash, set or sorted set in the order of its scan: such a run lies in neighbouring pages.
 * The names of a run are removed, expire, get longer values, or are added again after they have gone.
 */
import type { Random } from "../../bench/load/random.ts";

const COMMAND_NAMES = 40;

export interface ScannedType {
  readonly key: string;
  readonly scan: string;
  /** Returns the command that adds names, or gives them values of this length. */
  add(names: readonly string[], valueBytes: number): string[];
  /** Each returns a command that removes names. */
  readonly removals: readonly ((names: readonly string[]) => string[])[];
  readonly reads: readonly string[][];
  /** A name is padded to this length. */
  readonly nameBytes: number;
}

export const SCANNED_TYPES: readonly ScannedType[] = [
  {
    key: "H",
    scan: "HSCAN",
    add: (names, bytes) => ["HSET", "H", ...names.flatMap((name) => [name, name.padEnd(bytes)])],
    removals: [
      (names) => ["HDEL", "H", ...names],
      (names) => ["HPEXPIRE", "H", "1", "FIELDS", `${names.length}`, ...names],
    ],
    reads: [
      ["HGETALL", "H"],
      ["HRANDFIELD", "H"],
    ],
    nameBytes: 0,
  },
  {
    key: "S",
    scan: "SSCAN",
    add: (names) => ["SADD", "S", ...names],
    removals: [(names) => ["SREM", "S", ...names]],
    reads: [
      ["SPOP", "S", "3"],
      ["SRANDMEMBER", "S", "-20"],
      ["SMEMBERS", "S"],
    ],
    nameBytes: 500,
  },
  {
    key: "Z",
    scan: "ZSCAN",
    add: (names, score) => ["ZADD", "Z", ...names.flatMap((name) => [`${score}`, name])],
    removals: [(names) => ["ZREM", "Z", ...names]],
    reads: [
      ["ZPOPMIN", "Z", "3"],
      ["ZRANGE", "Z", "0", "-1", "WITHSCORES"],
    ],
    nameBytes: 500,
  },
];

export function inCommands(names: readonly string[], command: (names: string[]) => string[]) {
  return Array.from({ length: Math.ceil(names.length / COMMAND_NAMES) }, (_, index) =>
    command(names.slice(index * COMMAND_NAMES, (index + 1) * COMMAND_NAMES)),
  );
}

/** Returns the commands of one run. Even steps remove all but a few neighbours; odd ones write a part of the names. */
export function runOf(type: ScannedType, order: readonly string[], step: number, random: Random) {
  const start = random.below(order.length);
  const turned = [...order.slice(start), ...order.slice(0, start)];
  if (random.below(2) === 0) turned.reverse();
  if (step % 2 === 0) {
    const removal = type.removals[(step / 2) % type.removals.length]!;
    return inCommands(turned.slice(0, -40 - random.below(40)), removal);
  }
  const valueBytes = [300, 1000, 2000][random.below(3)]!;
  return inCommands(turned.slice(random.below(order.length)), (names) =>
    type.add(names, valueBytes),
  );
}
