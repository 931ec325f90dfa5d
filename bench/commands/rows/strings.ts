/** Rows for strings, counters, bitmaps and HyperLogLogs. */
import {
  ANY_COUNT,
  ANY_ITEMS,
  CREATES,
  type DataSet,
  type DataSets,
  type DataSize,
  filler,
  newValue,
  row,
  rows,
  spaced,
} from "../row.ts";
import { expiryRows, wholeKeyRows } from "./keys.ts";

function string({ bytes, keys }: DataSize): DataSet {
  const stored = filler(bytes);
  const value = newValue(bytes);
  const deletes = { before: [`SET <new> ${stored}`] };
  const pairs = `<key> ${value} <result> ${value}`;
  const comparedBytes = 2 * Math.sqrt(bytes);
  return {
    title: `string of ${bytes} B`,
    once: [`MSET left ${filler(comparedBytes, 1)} right ${filler(comparedBytes, 2)}`],
    each: [`SET <key> ${stored}`],
    invariant: "STRLEN <key>",
    rows: [
      ...rows("GET, STRLEN, DIGEST, EXISTS, TOUCH, OBJECT REFCOUNT", "<key>"),
      row("TYPE <key>", { reply: /^\+string/ }),
      row("OBJECT IDLETIME <key>", ANY_COUNT),
      ...rows("GETRANGE, SUBSTR", `<key> 10 ${bytes / 2}`),
      row(`MGET ${spaced(5, () => "<key> <next>")}`, { variant: "of 10" }),
      row("LCS left right", { variant: `of ${comparedBytes} B` }),
      ...rows("SET, GETSET", `<key> ${value}`),
      row(`SET <result> ${value} EX 9000`, { variant: "EX" }),
      ...rows("SETEX, PSETEX", `<result> 9000000 ${value}`),
      row(`SETNX <new> ${value}`, CREATES),
      row(`MSET ${pairs}`),
      row(`MSETEX 2 ${pairs} EX 9000`, { after: ["PERSIST <key>"] }),
      row(`MSETNX <new> ${value} <new>:2 ${value}`, { after: ["DEL <new> <new>:2"] }),
      row("APPEND <key> <n>", { after: [`SET <key> ${stored}`] }),
      row("SETRANGE <key> 50 <n>"),
      row("GETEX <key> EX <n>", { after: ["PERSIST <key>"] }),
      row("GETDEL <new>", deletes),
      row(`DELEX <new> IFEQ ${stored}`, deletes),
      row(`DELIFEQ <new> ${stored}`, deletes),
      ...expiryRows(keys),
      ...wholeKeyRows("all"),
    ],
  };
}

function counter({ name }: DataSize): DataSet | undefined {
  if (name !== "small") return undefined;
  return {
    title: "counter",
    each: ["SET <key> 1000000000"],
    rows: [
      ...rows("INCR, DECR, INCREX", "<key>"),
      ...rows("INCRBY, DECRBY", "<key> 7"),
      row("INCRBYFLOAT <result> 0.31"),
    ],
  };
}

function bitmap({ bytes }: DataSize): DataSet {
  return {
    title: `bitmap of ${bytes} B`,
    each: [`SETRANGE <key> ${bytes / 2} ${filler(bytes / 2)}`],
    invariant: "STRLEN <key>",
    rows: [
      row("GETBIT <key> <at>", ANY_COUNT),
      row("SETBIT <key> <at> 1", { after: ["SETBIT <key> <at> 0"], reply: /^:0/ }),
      row("BITCOUNT <key>"),
      row("BITPOS <key> 1"),
      row("BITOP AND <result> <key> <next>"),
      row(`BITFIELD <key> INCRBY u16 ${bytes * 6} 1`, ANY_ITEMS),
      row(`BITFIELD_RO <key> GET u16 ${bytes * 7}`),
    ],
  };
}

function chunked({ name }: DataSize): DataSet | undefined {
  if (name !== "middle") return undefined;
  const piece = filler(100_000);
  return {
    title: "long strings",
    once: [
      `SET page ${piece}`,
      `SET bits ${piece.repeat(10)}`,
      `SET ids ${piece}`,
      "SETRANGE ids 12000000 x",
    ],
    invariant: "STRLEN ids",
    rows: [
      row("GET page", { variant: "of 100 KB", requestsMax: 256 }),
      row("SETBIT bits 4<at>000 1", {
        ...ANY_COUNT,
        variant: "in 1 MB",
        after: ["SETBIT bits 4<at>000 0"],
      }),
      row("BITCOUNT bits", { variant: "of 1 MB" }),
      row("BITPOS ids 1", { variant: "early in 12 MB", ratioMax: 4 }),
    ],
  };
}

function hyperloglog({ name, elements }: DataSize): DataSet {
  const items = (prefix: string) => spaced(elements * 5, (at) => `${prefix}${at}`);
  return {
    title: `HyperLogLog of ${elements * 5}`,
    once: [`PFADD first ${items("a")}`, `PFADD other ${items("b")}`],
    each: ["PFMERGE <key> first"],
    rows: [
      // New items would make a sparse HyperLogLog dense.
      name === "small"
        ? row("PFADD <new> <n>", { ...ANY_COUNT, ...CREATES, before: ["COPY <key> <new>"] })
        : row("PFADD <key> <n>", ANY_COUNT),
      row("PFCOUNT <key>"),
      row("PFCOUNT <key> other", { variant: "of 2" }),
      row("PFMERGE <new> <key> other", CREATES),
    ],
  };
}

export const STRING_SETS: DataSets = { string, counter, bitmap, chunked, hyperloglog };
