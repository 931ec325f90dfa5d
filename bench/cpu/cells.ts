/**
 * The cells of the benchmark cpu, with their budgets. A cell is a command in a group. Each round of a group runs its cells
 * in the order in which they stand here, so what one adds the next one pops.
 */

import { command } from "../client.ts";
import type { ServerProcess } from "../harness.ts";
import { ANY, addMembers } from "./collection-data.ts";
import * as data from "./data.ts";

/** Numbers for members that are to be new. */
const MANY = 1e9;
const LOG_BYTES_MAX = 100;
const STREAM_LOG_BYTES_MAX = 160;
const TREE_LOG_BYTES_MAX = 240;

export interface CpuCell {
  readonly command: string;
  /** With spaces between them; __rand_int__ stands for a number below `range`. */
  readonly args: string;
  readonly range: (sizes: data.DataSizes) => number;
  /** Cells that name the same loader share its data. */
  readonly load?: data.Loader;
  /** A command of the group that has to run with this one, measured or not. */
  readonly partner?: string;
  /** Runs before each measurement. `done` is the number of commands that this cell has sent to the server so far. */
  readonly prepare?: (server: ServerProcess, sizes: data.DataSizes, done: number) => Promise<void>;
  /** Server CPU a command, as a multiple of the fastest peer's. */
  readonly cpuRatioMax?: number;
  readonly logBytesMax?: number;
}

export interface CpuGroup {
  readonly name: string;
  readonly title: string;
  readonly pipeline: number;
  /** Multiplies the number of commands of a measurement. */
  readonly requestsFactor?: number;
  /** Its data is written when it begins. All other data is in tables by then. */
  readonly isInLog?: true;
  /** Each measurement starts a server of its own. */
  readonly isNewProcess?: true;
  readonly cells: readonly CpuCell[];
}

const keys = (sizes: data.DataSizes) => sizes.keys;
const members = (sizes: data.DataSizes) => sizes.members;
const recent = data.strings("recent", data.STRING_VALUE);
const SET: CpuCell = {
  command: "set",
  args: `recent:${ANY} ${data.STRING_VALUE}`,
  range: keys,
  load: recent,
};
const GET: CpuCell = { command: "get", args: `recent:${ANY}`, range: keys, load: recent };

/** Makes the cells of one collection, or of many small ones: each gets the key as its first argument. */
function cellsOf(
  key: string,
  load: data.Loader,
  range: CpuCell["range"],
  shared: Partial<CpuCell> = {},
) {
  return (command: string, args: string, own: Partial<CpuCell> = {}): CpuCell => ({
    command,
    args: `${key} ${args}`.trimEnd(),
    range,
    load,
    ...shared,
    ...own,
  });
}

const smallOf = (type: string, load = data.small(type)) =>
  cellsOf(`${type}:${ANY}`, load, (sizes) => sizes.collections, { cpuRatioMax: 0.9 });
const hotOf = (type: string, range: number) => cellsOf(`${type}:hot`, data.hot(type), () => range);
const largeOf = (type: string, name = "large") =>
  cellsOf(`${type}:${name}`, data.large(type, name), members);

const small = {
  hash: smallOf("hash"),
  list: smallOf("list"),
  set: smallOf("set"),
  zset: smallOf("zset"),
  stream: smallOf("stream", data.smallStreams),
};
const hot = {
  hash: hotOf("hash", data.HOT_MEMBERS),
  list: hotOf("list", MANY),
  zset: hotOf("zset", MANY),
};
const large = {
  hash: largeOf("hash"),
  set: largeOf("set"),
  zset: largeOf("zset"),
  queue: largeOf("zset", "queue"),
};

const write = { logBytesMax: LOG_BYTES_MAX };
const treeWrite = { logBytesMax: TREE_LOG_BYTES_MAX };
const hotWrite = { ...write, cpuRatioMax: 1.15 };
const MEMBER = `member:${ANY}`;

/** Appends as many members as have been popped. */
async function refillQueue(server: ServerProcess, sizes: data.DataSizes, done: number) {
  const length = Number(await command(server.port, "ZCARD", "zset:queue"));
  const end = sizes.members + done;
  if (length < sizes.members)
    await addMembers(server.port, "zset", "queue", end - (sizes.members - length), end);
}

export const GROUPS: readonly CpuGroup[] = [
  {
    name: "tables",
    title: "keys that were flushed to tables",
    pipeline: 16,
    cells: [
      {
        command: "get",
        args: `old:${ANY}`,
        range: keys,
        load: data.strings("old", data.STRING_VALUE),
        cpuRatioMax: 1,
      },
    ],
  },
  {
    name: "counters",
    title: "keys that are flushed before each round",
    pipeline: 16,
    cells: [
      {
        command: "incr",
        args: `counter:${ANY}`,
        range: keys,
        load: data.strings("counter", "0"),
        prepare: data.pushToTables,
        cpuRatioMax: 1,
      },
    ],
  },
  {
    name: "log",
    title: "keys in the log",
    pipeline: 16,
    isInLog: true,
    cells: [
      { ...SET, cpuRatioMax: 0.8 },
      { ...GET, cpuRatioMax: 0.85 },
    ],
  },
  {
    name: "single",
    title: "without a pipeline",
    pipeline: 1,
    requestsFactor: 0.25,
    isInLog: true,
    cells: [SET, GET],
  },
  {
    name: "small",
    title: "small collections",
    pipeline: 16,
    cells: [
      small.hash("hset", `field:07 v:${ANY}`, write),
      small.hash("hget", "field:07"),
      small.list("lpush", `job:${ANY}`, { ...write, partner: "rpop" }),
      small.list("rpop", "", { ...write, partner: "lpush" }),
      small.list("lrange", "0 3"),
      small.set("sadd", MEMBER, { ...write, partner: "spop" }),
      small.set("spop", "", { ...write, partner: "sadd" }),
      small.set("sismember", "field:07"),
      small.zset("zadd", `${ANY} ${MEMBER}`, { ...write, partner: "zpopmin" }),
      small.zset("zpopmin", "", { ...write, partner: "zadd" }),
      small.zset("zrange", "0 3"),
      small.stream("xadd", `* field v:${ANY}`, { logBytesMax: STREAM_LOG_BYTES_MAX }),
    ],
  },
  {
    name: "hot",
    title: "one hot collection",
    pipeline: 16,
    cells: [
      hot.hash("hset", `${MEMBER} v:${ANY}`, hotWrite),
      hot.hash("hget", MEMBER),
      hot.list("lpush", `job:${ANY}`, { ...hotWrite, partner: "rpop" }),
      hot.list("rpop", "", { ...hotWrite, partner: "lpush" }),
      hot.zset("zadd", `${ANY} ${MEMBER}`, { ...treeWrite, partner: "zpopmin" }),
      hot.zset("zpopmin", "", { ...treeWrite, partner: "zadd" }),
    ],
  },
  {
    name: "reads",
    title: "a large collection, only reads",
    pipeline: 16,
    cells: [
      large.hash("hget", MEMBER, { cpuRatioMax: 1.2 }),
      large.set("sismember", MEMBER, { cpuRatioMax: 1.2 }),
      large.zset("zscore", MEMBER, { cpuRatioMax: 1.2 }),
    ],
  },
  {
    name: "large",
    title: "a large collection, writes and reads in turn",
    pipeline: 16,
    cells: [
      large.hash("hset", `${MEMBER} v:${ANY}`, { ...write, cpuRatioMax: 1.5 }),
      large.hash("hget", MEMBER, { partner: "hset", cpuRatioMax: 1.6 }),
      large.set("sadd", `other:${ANY}`, { ...write, range: () => MANY }),
      large.set("sismember", MEMBER, { partner: "sadd", cpuRatioMax: 1.6 }),
      large.zset("zadd", `${ANY} ${MEMBER}`, { ...treeWrite, cpuRatioMax: 1.45 }),
      large.zset("zscore", MEMBER, { partner: "zadd", cpuRatioMax: 1.6 }),
      large.queue("zpopmin", "", { ...treeWrite, prepare: refillQueue, cpuRatioMax: 1.8 }),
    ],
  },
  {
    name: "ballast",
    title: "values of 1,000 bytes, all over the data",
    pipeline: 16,
    requestsFactor: 0.5,
    cells: [
      { command: "get", args: `ballast:${ANY}`, range: data.ballastKeys },
      {
        command: "set",
        args: `ballast:${ANY} ${"v".repeat(data.BALLAST_VALUE_BYTES)}`,
        range: data.ballastKeys,
      },
    ],
  },
  {
    name: "warm-up",
    title: "the first commands of a new process",
    pipeline: 16,
    requestsFactor: 3,
    isNewProcess: true,
    cells: [
      { command: "hset", args: `hash:hot ${MEMBER} v:${ANY}`, range: () => data.HOT_MEMBERS },
    ],
  },
  {
    name: "young",
    title: "a new process, without a pipeline",
    pipeline: 1,
    requestsFactor: 5,
    isNewProcess: true,
    cells: [{ ...SET, cpuRatioMax: 1.15 }],
  },
];

/** The words of `--only` that choose this cell. */
export function namesOf(group: CpuGroup, cell: CpuCell): string[] {
  return [group.name, cell.command, `${group.name}:${cell.command}`];
}

export const CELL_NAMES = [
  ...new Set(GROUPS.flatMap((group) => group.cells.flatMap((cell) => namesOf(group, cell)))),
];
