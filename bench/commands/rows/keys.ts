/** Rows for commands that take a key of any type, or all keys. */
import {
  type CommandRow,
  CREATES,
  type DataSet,
  type DataSets,
  type DataSize,
  row,
  rows,
  SCANNED,
  spaced,
} from "../row.ts";

/** Returns the rows whose cost depends on the type of the value. "all" adds the commands that share their code. */
export function wholeKeyRows(extent: "main" | "all"): CommandRow[] {
  const copied = { before: ["COPY <key> <new>"] };
  const restores = { ...CREATES, before: ["DUMP <key>"] };
  const main = [
    row("DUMP <key>"),
    row("RESTORE <new> 0 <reply>", restores),
    row("COPY <key> <new>", CREATES),
    row("DEL <new>", copied),
  ];
  if (extent === "main") return main;
  return [
    ...main,
    ...rows("MEMORY USAGE, OBJECT ENCODING", "<key>"),
    row("RESTORE-ASKING <new> 0 <reply>", restores),
    row("UNLINK <new>", copied),
    ...rows("RENAME, RENAMENX", "<new> <new>:2", {
      ...copied,
      after: ["DEL <new>:2"],
      isCopy: true,
    }),
    row("MOVE <new> 1", { ...copied, after: ["SELECT 1 ; DEL <new> ; SELECT 0"], isCopy: true }),
  ];
}

export function expiryRows(keys: number): CommandRow[] {
  const before = ["EXPIRE <key> 9000"];
  const after = ["PERSIST <key>"];
  return [
    ...rows("EXPIRE, PEXPIRE, EXPIREAT", "<key> <n>", { after }),
    row("PEXPIREAT <key> <n>000", { after }),
    ...rows("TTL, PTTL, EXPIRETIME, PEXPIRETIME", "<key>", { before, after }),
    row("PERSIST <key>", { before, requestsMax: keys }),
  ];
}

const setKeys = (count: number) => `MSET ${spaced(count, (at) => `user:${at} ${at}`)}`;

function keyspace({ elements, several }: DataSize): DataSet {
  return {
    title: `${elements * 5} keys`,
    once: [setKeys(elements * 5)],
    invariant: "DBSIZE",
    rows: [
      ...rows("DBSIZE, RANDOMKEY", ""),
      row("KEYS user:*7"),
      row(`SCAN 0 COUNT ${several * 2}`, SCANNED),
      row(`SCAN 0 MATCH user:*[1-5] COUNT ${several * 5}`, { ...SCANNED, variant: "MATCH" }),
    ],
  };
}

function database({ elements }: DataSize): DataSet {
  const filled = { before: [setKeys(elements)], requestsMax: 1 };
  return {
    title: `database of ${elements}`,
    rows: [
      ...rows("FLUSHDB, FLUSHALL", "", filled),
      row("SWAPDB 0 1", { ...filled, after: ["SWAPDB 0 1"] }),
    ],
  };
}

export const KEY_SETS: DataSets = { keyspace, database };
