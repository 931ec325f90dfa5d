/** Rows for streams and time series. */
import {
  ANY_COUNT,
  CREATES,
  type DataSet,
  type DataSets,
  type DataSize,
  filler,
  row,
  rows,
  SCANNED,
  spaced,
  times,
} from "../row.ts";
import { wholeKeyRows } from "./keys.ts";

const ENTRY = `event ${filler(50)}`;

const addEntries = (count: number) =>
  times(count, (at) => `XADD <key> ${at + 1} ${ENTRY}`).join(" ; ");

/** All entries are pending in the group `busy`. The group `idle` has read none. */
function stream({ elements, several }: DataSize): DataSet {
  const some = { variant: `of ${several}` };
  const claimed = { after: ["XCLAIM <key> busy worker 0 <at> FORCE JUSTID"] };
  const rewind = "XGROUP SETID <key> idle 0";
  const [create, destroy] = ["XGROUP CREATE <key> <new> $", "XGROUP DESTROY <key> <new>"];
  const [join, leave] = [
    "XGROUP CREATECONSUMER <key> idle <new>",
    "XGROUP DELCONSUMER <key> idle <new>",
  ];
  return {
    title: `stream of ${elements}`,
    each: [
      addEntries(elements),
      "XGROUP CREATE <key> busy 0 ; XGROUP CREATE <key> idle 0",
      "XREADGROUP GROUP busy worker STREAMS <key> >",
    ],
    invariant: "XPENDING <key> busy",
    rows: [
      ...rows("XLEN, XINFO STREAM, XINFO GROUPS", "<key>"),
      row("XINFO CONSUMERS <key> busy"),
      row(`XRANGE <key> - + COUNT ${several}`, some),
      row(`XREVRANGE <key> + - COUNT ${several}`, some),
      row(`XREAD COUNT ${several} STREAMS <key> 0`, some),
      row(`XPENDING <key> busy - + ${several}`, some),
      row("XREADGROUP GROUP idle reader COUNT 1 STREAMS <key> >", {
        after: ["XGROUP DELCONSUMER <key> idle reader", rewind],
      }),
      row("XACK <key> busy <at>", claimed),
      row("XNACK <key> busy FAIL IDS 1 <at>", claimed),
      row("XCLAIM <key> busy other 0 <at>", claimed),
      row("XAUTOCLAIM <key> busy worker 0 <at> COUNT 10", SCANNED),
      row(create, { after: [destroy] }),
      row(destroy, { before: [create] }),
      row(join, { after: [leave] }),
      row(leave, { ...ANY_COUNT, before: [join] }),
      row("XGROUP SETID <key> idle <at>", { after: [rewind] }),
      ...wholeKeyRows("main"),
    ],
  };
}

function capped({ elements, keys }: DataSize): DataSet {
  const add = `XADD <key> <n> ${ENTRY}`;
  const trim = `XTRIM <key> MAXLEN ${elements}`;
  return {
    title: `capped stream of ${elements}`,
    each: [addEntries(elements), "XGROUP CREATE <key> busy $"],
    invariant: "XLEN <key>",
    rows: [
      row(add, { after: [trim] }),
      row(`XADD <key> MAXLEN ${elements} <n> ${ENTRY}`, { variant: "MAXLEN" }),
      row(trim, { before: [add], requestsMax: keys }),
      row("XDEL <key> <n>", { before: [add] }),
      row("XDELEX <key> IDS 1 <n>", { before: [add] }),
      row("XACKDEL <key> busy IDS 1 <n>", {
        before: [add, "XCLAIM <key> busy worker 0 <n> FORCE JUSTID"],
      }),
      row("XSETID <key> <n>"),
      row("XCFGSET <key> IDMP-MAXSIZE 50", {
        before: ["XCFGSET <key> IDMP-MAXSIZE 60"],
        requestsMax: keys,
      }),
      row("XIDMPRECORD <key> shop <n> <n>", { before: [add], after: [trim] }),
    ],
  };
}

function series({ elements, several }: DataSize): DataSet {
  const appends = { after: ["TS.DEL <key> <n> +"] };
  const rule = "TS.CREATERULE <key> <new> AGGREGATION avg 60000";
  const noRule = "TS.DELETERULE <key> <new>";
  return {
    title: `series of ${elements}`,
    each: [
      "TS.CREATE <key> LABELS sensor <key>",
      `TS.MADD ${spaced(elements, (at) => `<key> ${at + 1}000 ${20 + (at % 17) / 4}`)}`,
    ],
    invariant: "TS.RANGE <key> - + AGGREGATION count 9000000000",
    rows: [
      ...rows("TS.GET, TS.INFO", "<key>"),
      ...rows("TS.RANGE, TS.REVRANGE", `<key> - + COUNT ${several}`, { variant: `of ${several}` }),
      row("TS.RANGE <key> - + ALIGN 1 AGGREGATION avg 60000", { variant: "AGGREGATION" }),
      ...rows("TS.QUERYINDEX, TS.MGET FILTER", "sensor=(<key>,<next>)"),
      ...rows("TS.MRANGE, TS.MREVRANGE", `- + COUNT ${several} FILTER sensor=(<key>,<next>)`),
      ...rows("TS.ADD, TS.MADD", "<key> <n> 21.5", appends),
      ...rows("TS.INCRBY, TS.DECRBY", "<key> 2 TIMESTAMP <n>", appends),
      row("TS.DEL <key> <at>000 <at>000", { after: ["TS.ADD <key> <at>000 21.5"] }),
      row("TS.ALTER <key> RETENTION <n>0"),
      row("TS.CREATE <new> LABELS sensor <new>", CREATES),
      row(rule, { before: ["TS.CREATE <new>"], after: [noRule, "DEL <new>"] }),
      row(noRule, { ...CREATES, before: ["TS.CREATE <new>", rule] }),
    ],
  };
}

export const STREAM_SETS: DataSets = { stream, capped, series };
