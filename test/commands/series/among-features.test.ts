/** Time series where they meet other features of one node. */
import { describe, expect, spyOn, test } from "bun:test";
import { createClient } from "redis";
import { HeldUnit } from "../../../src/execution/held-unit.ts";
import { RangeReader } from "../../../src/store/types/series/range-reader.ts";
import { nextValue } from "../../support/raw-connection.ts";
import { askLast, manySamples, times, useSeriesNode } from "./series-node.ts";

const { node, connect, ask, cool } = useSeriesNode();
const PAIR =
  "TS.CREATE from LABELS a 1; TS.CREATE to LABELS a 1; TS.CREATERULE from to AGGREGATION sum 10; TS.ADD from 1 5";
const FIND = "TS.QUERYINDEX a=1";
const words = (count, make) => times(count, make).join(" ");
const storeOf = () => node.server.context.store;

/** Runs `lines` after so many steps of the first range, which waits for them. */
async function duringRange(stepCount, lines) {
  const other = await connect();
  const { read } = RangeReader.prototype;
  let count = 0;
  return spyOn(RangeReader.prototype, "read").mockImplementation(function* (...parts) {
    for (const step of read.apply(this, parts)) {
      const written = count++ === stepCount ? askLast(other, lines) : undefined;
      while (Bun.peek.status(written) === "pending") yield;
      yield step;
    }
  });
}

test.each([
  ["256 labels", `TS.ADD new 1 1 LABELS ${words(257, (at) => `n${at} v`)}`],
  ["24576 bytes", `TS.ALTER from RETENTION 1 LABELS a ${"v".repeat(24_576)}`],
  ["24576 bytes", `RENAME to ${"k".repeat(24_576)}`],
  ["9007199254740991", "TS.ADD new 9007199254740992 1"],
  ["invalid increase", "TS.INCRBY new inf"],
  ["BLOCK", "TS.ADD from 1 6"],
  ["wrong number", "TS.MADD from 20 1 from 21"],
  ["too long", `TS.MADD from 20 1 ${"k".repeat(70_000)} 1 1`],
  ["already has", "TS.CREATERULE to from AGGREGATION sum 10"],
  ["256 matchers", `TS.QUERYINDEX ${words(257, () => "a=1")}`],
  ["16384 values", `TS.QUERYINDEX ${words(2, () => `a=(${times(8193, (at) => at)})`)}`],
  ["at least one matcher", "TS.MGET FILTER a!=1 b="],
  ["failed parsing", "TS.MGET FILTER a=(1"],
  ["256 names", `TS.MGET SELECTED_LABELS ${words(257, () => "a")} FILTER a=1`],
  ["128 timestamps", `TS.RANGE from - + FILTER_BY_TS ${words(129, (at) => at)}`],
  ["Invalid reducer", "TS.MRANGE - + FILTER a=1 GROUPBY a REDUCE twa"],
  ["value is NaN", "TS.ADD from 1 nan ON_DUPLICATE sum"],
  ["Empty aggregation", "TS.RANGE from - + AGGREGATION min, 1"],
  ["Too many", `TS.RANGE from - + AGGREGATION ${times(17, () => "min")} 1`],
  ["exactly one", "TS.CREATERULE from new AGGREGATION min,max 1"],
  ["multiple aggregators", "TS.MRANGE - + AGGREGATION min,max 1 FILTER a=1 GROUPBY a REDUCE sum"],
  ["EXCLUDEEMPTY is not", "TS.MRANGE - + EXCLUDEEMPTY FILTER a=1 GROUPBY a REDUCE sum"],
  ["only the nodes", "TS._READ a=1 ts.queryindex"],
])("a command that fails with '%s' changes nothing", async (error, line) => {
  const state = "MULTI; DBSIZE; TS.INFO from; TS.INFO to; EXEC";
  const before = await ask(PAIR, state);
  expect(await ask(line)).toMatch(new RegExp(`^-ERR .*${error}`));
  expect(await ask(state)).toEqual(before);
});

test("RESP2 shows values as Redis's module does", async () => {
  const values = ["5E-1", "-0", "1000000000000000", "1E16", "12345678901234568", "1.5E20"];
  await ask(...values.map((value, at) => `TS.ADD s ${at} ${value}`));
  expect(await ask("TS.RANGE s - +")).toEqual([...values.entries()]);
});

describe("a query by labels", () => {
  test("follows MOVE, COPY, SWAPDB and FLUSHDB", async () => {
    expect(await ask(PAIR, "MOVE to 255; COPY from copy DB 3", FIND)).toEqual(["from"]);
    expect(await ask("SWAPDB 0 255; TS.CREATE new LABELS a 1", FIND)).toEqual(["new", "to"]);
    expect(await ask("FLUSHDB", FIND)).toEqual([]);
    expect(await ask("SWAPDB 0 255", FIND)).toEqual(["from"]);
    expect(await ask("SELECT 3", FIND)).toEqual(["copy"]);
  });

  test.each([
    "DEL to",
    "SET to 1",
    "TS.ALTER to LABELS",
    "TS.ALTER to LABELS a 2",
    "PEXPIRE to 5",
    "DEL to; TS.CREATE to",
  ])("leaves a series out after %s", async (line) => {
    await ask(PAIR, line);
    node.clock.nowMs += 10;
    expect(await ask(FIND)).toEqual(["from"]);
  });

  test("shows a series once that matches twice", async () => {
    expect(await ask("TS.CREATE s LABELS a 1 a 2; TS.QUERYINDEX a=(1,2)")).toEqual(["s"]);
  });

  test("leaves the database of its transaction selected if it finds nothing", async () => {
    expect(await ask("SELECT 4", PAIR, "MULTI; TS.QUERYINDEX a=2; EXISTS to; EXEC")).toEqual([
      [],
      1,
    ]);
  });

  test("needs the right to read each series", async () => {
    await ask(PAIR, "ACL SETUSER some on nopass +@timeseries ~from %W~to (+get ~*); AUTH some any");
    expect(await ask(FIND)).toEqual(["from"]);
    for (const line of [
      "TS.MGET FILTER a=1",
      "TS.MRANGE - + FILTER a=1 GROUPBY a REDUCE sum",
      "TS.DELETERULE from other",
    ])
      expect(await ask(line)).toStartWith("-NOPERM");
  });

  test.each([
    ["DEL s", []],
    ["RENAME other s", [["s", [], [[2, "2"]]]]],
    ["SWAPDB 0 1; TS.ADD s 2 2 LABELS a 1", [["s", [], times(3000, (at) => [at, "1"])]]],
  ])("mixes no two series if %s comes within a range", async (lines, rows) => {
    await ask("TS.CREATE s LABELS a 1", manySamples("s", 3000), "TS.ADD other 2 2");
    using _ = await duringRange(3, `TS.ALTER other LABELS a 1; ${lines}`);
    expect(await ask("TS.MRANGE - + FILTER a=1")).toEqual(rows);
  });

  test("reduces long series whose times lie between each other", async () => {
    const steps = [7, 3, 2];
    const sums = new Map();
    for (const [at, step] of steps.entries()) {
      await ask(`TS.CREATE s${at} LABELS a 1`, manySamples(`s${at}`, 700, step));
      for (const time of times(700, (each) => each * step))
        sums.set(time, (sums.get(time) ?? 0) + 1);
    }
    const samples = [...sums]
      .sort(([one], [other]) => one - other)
      .map(([time, sum]) => [time, `${sum}`]);
    const labels = Object.entries({ a: "1", __reducer__: "sum", __source__: "s0,s1,s2" });
    const grouped = "FILTER a=1 GROUPBY a REDUCE sum";
    expect(await ask(`TS.MRANGE - + WITHLABELS ${grouped}`)).toEqual([["a=1", labels, samples]]);
    expect(await ask(`TS.MREVRANGE - + COUNT 600 ${grouped}`)).toEqual([
      ["a=1", [], samples.reverse().slice(0, 600)],
    ]);
  });

  test.each(["", "COUNT 3 "])("has first and last by time in a reversed %sgroup", async (count) => {
    await ask("TS.ADD s 0 1 LABELS a 1; TS.MADD s 5 2 s 6 nan s 20 3 s 25 4");
    const rows = async (name) =>
      `${(await ask(`TS.MREVRANGE - + ${count}AGGREGATION ${name} 10 EMPTY FILTER a=1 GROUPBY a REDUCE sum`))[0][2]}`;
    expect([await rows("first"), await rows("last")]).toEqual(["20,3,10,NaN,0,1", "20,4,10,2,0,2"]);
  });

  test("takes a flag as the first selected label, and leaves out empty rows on request", async () => {
    expect(await ask(PAIR, "TS.MRANGE - + SELECTED_LABELS latest EXCLUDEEMPTY FILTER a=1")).toEqual(
      [["from", [["latest", null]], [[1, "5"]]]],
    );
  });

  test("leaves the NaN of an empty bucket out of its group", async () => {
    await ask("TS.ADD s 0 1 LABELS a 1; TS.ADD s 2 1; TS.ADD t 1 5 LABELS a 1");
    const rows = await ask("TS.MRANGE - + AGGREGATION avg 1 EMPTY FILTER a=1 GROUPBY a REDUCE sum");
    expect(`${rows[0][2]}`).toBe("0,1,1,5,2,1");
  });

  test("has a quarter of the memory for its groups, and gives it back", async () => {
    const query = (ms) =>
      ask(`TS.MRANGE - + AGGREGATION sum ${ms} EMPTY FILTER a=1 GROUPBY a REDUCE max`);
    await ask("TS.ADD s 0 1 LABELS a 1; TS.ADD s 90000 1");
    expect((await query(3))[0][2]).toHaveLength(30_001);
    expect(await query(1)).toStartWith("-OOM");
    await ask("PING");
    expect(storeOf().account.heldBytes).toBe(0);
  });
});

test("avg stays finite if its sum overflows, in a range and in a rule that is restored", async () => {
  const large = 2 ** 1023;
  await ask(
    "TS.CREATE from; TS.CREATE to; TS.CREATERULE from to AGGREGATION avg 10",
    `TS.MADD from 1 ${large} from 2 ${large} from 3 ${large}`,
    "EVAL redis.call('RESTORE',KEYS[1],0,redis.call('DUMP',KEYS[1]),'REPLACE') 1 from",
    "TS.MADD from 4 0 from 10 0",
  );
  for (const query of ["TS.RANGE from 0 9 AGGREGATION avg 10", "TS.RANGE to - +"])
    expect(Number((await ask(query))[0][1]) / large).toBeCloseTo(0.75, 12);
});

test("twa draws its line across more NaN than a step reads", async () => {
  await ask("TS.ADD s 0 0", `TS.MADD ${words(1999, (at) => `s ${at + 1} nan`)} s 2000 2000`);
  expect(`${await ask("TS.RANGE s - + AGGREGATION twa,countNaN,avg 500 COUNT 2")}`).toBe(
    "0,250,499,0,500,750,500,NaN",
  );
  expect(`${await ask("TS.REVRANGE s 900 1000 AGGREGATION twa,countAll 2000")}`).toBe("0,950,101");
});

describe("ts-compaction-policy", () => {
  const POLICY = "CONFIG SET ts-compaction-policy";
  const withPolicy = (lines) =>
    ask(`${POLICY} max:1s:1h;sum:1M:0m:5m`, lines).finally(() => ask(`${POLICY} `));

  test.each([
    [
      "TS.ADD s 5 7 LABELS a 1; TS.ADD s 60005 1; TS.MGET WITHLABELS FILTER a=1 aggregation!=",
      /^s_MAX_1000,a,1,aggregation,MAX,time_bucket,1000,0,7,s_SUM_60000_5,.*,5,7$/,
    ],
    ["TS.INCRBY s 1; TS.INFO s_MAX_1000", /retentionTime,3600000,.*sourceKey,s,/],
    ["TS.CREATE s; TS.ADD s 1 1; DBSIZE", /^1$/],
    ["SET s_MAX_1000 text; TS.ADD s 1 1; GET s_MAX_1000", /^text$/],
    ["TS.CREATE s_MAX_1000; TS.ADD s 1 1; TS.INFO s", /rules,s_SUM_60000_5,60000,SUM,5,ignore/],
  ])("makes %s answer %p", async (lines, reply) => {
    expect(`${await withPolicy(lines)}`).toMatch(reply);
  });

  test("announces no sample for a new destination", async () => {
    const listener = await connect("CONFIG SET notify-keyspace-events Ed; PSUBSCRIBE *");
    await withPolicy("TS.ADD s 1 1");
    expect(`${await nextValue(listener)}`).toEndWith("ts.add,s");
    await ask("CONFIG SET notify-keyspace-events ");
  });

  test("leaves out the rules that are beyond a limit", async () => {
    expect(await withPolicy(`TS.ADD s 1 1 LABELS ${words(255, (at) => `n${at} v`)}; DBSIZE`)).toBe(
      1,
    );
    expect(await withPolicy(`TS.ADD ${"k".repeat(13_000)} 1 1; DBSIZE`)).toBe(3);
  });

  test.each(["max:1m", "max:0m:1h", "median:1m:1h", "max:1:1h", "max:1m:1h:1m:1m"])(
    "refuses %s",
    async (text) => {
      expect(await ask(`${POLICY} ${text}`)).toContain("rules such as");
    },
  );
});

test("a feed's refused sample breaks no WATCH", async () => {
  await ask("TS.ADD kept 1 1 DUPLICATE_POLICY block");
  const watcher = await connect("WATCH kept");
  await ask("FEED OPEN f; TS.ADD kept 1 2; FEED CLOSE f");
  expect(await askLast(watcher, "MULTI; EXEC")).toEqual([]);
});

describe("a rule", () => {
  test.each([
    ["RENAME from new; TS.ADD new 10 1; TS.GET to", [0, "5"]],
    ["RENAME to new; TS.ADD from 10 1; TS.GET new", [0, "5"]],
    ["RENAME from to; TS.ADD to 10 1; TS.RANGE to 0 0", []],
    ["COPY from new; TS.ADD new 10 1; TS.GET to", []],
    ["COPY from from DB 1; COPY to to DB 1; SELECT 1; TS.ADD from 10 1; TS.GET to", []],
    [
      "FEED OPEN f; COPY from new; COPY new from REPLACE; FEED CLOSE f; TS.ADD from 10 1; TS.GET to",
      [],
    ],
    [
      "RENAME from dkv-import:{0}; FEED OPEN f; COPY dkv-import:{0} dkv-import:{1}; COPY dkv-import:{1} dkv-import:{0} REPLACE; FEED CLOSE f; TS.ADD dkv-import:{0} 10 1; TS.GET to",
      [0, "5"],
    ],
    ["MOVE from 1; MOVE to 1; SELECT 1; TS.ADD from 10 1; TS.GET to", [0, "5"]],
    ["DEL to; TS.CREATE to; TS.ADD from 10 1; TS.GET to", []],
    ["SET to text; TS.ADD from 10 1; GET to", "text"],
    ["EXPIRE to 9; RENAME from new; TS.ADD new 10 1; TTL to", 9],
  ])("makes %s answer %j", async (lines, reply) => {
    expect(await ask(PAIR, lines)).toEqual(reply);
  });

  test.each([
    [2, []],
    [10, null],
  ])("breaks a WATCH of its destination only if time %d closes a bucket", async (time, reply) => {
    await ask(PAIR, "WATCH to");
    await connect(`TS.ADD from ${time} 1`);
    expect(await ask("MULTI; EXEC")).toEqual(reply);
  });

  test("invalidates its destination, and a query by labels tracks nothing", async () => {
    await ask(PAIR);
    const reader = await connect("HELLO 3; CLIENT TRACKING on; TS.MGET FILTER a=1; TS.GET to");
    await ask("TS.ADD from 2 1; TS.ADD from 10 1");
    expect(await nextValue(reader)).toEqual(["invalidate", ["to"]]);
  });

  test("announces its results before the sample", async () => {
    await ask(PAIR, "CONFIG SET notify-keyspace-events Ed");
    const listener = await connect("PSUBSCRIBE *");
    await ask("TS.MADD from 10 1 none 1 1; TS.INCRBY from 1 TIMESTAMP 11");
    await ask("CONFIG SET notify-keyspace-events Eg; TS.DECRBY from 1");
    for (const event of ["ts.add:dest,to", "ts.add,from", "ts.decrby,from"])
      expect(`${await nextValue(listener)}`).toEndWith(event);
    await ask("CONFIG SET notify-keyspace-events ");
  });

  test("shows a long range with LATEST at the moment of its transaction", async () => {
    await ask(PAIR, "TS.ADD from 9000 1; TS.DEL to - +", manySamples("to", 5000));
    using _ = await duringRange(3, "TS.ADD from 9001 1");
    const [range, latest] = await ask("MULTI; TS.RANGE to - + LATEST; TS.GET to LATEST; EXEC");
    expect([range.at(-1), latest]).toEqual(times(2, () => [9000, "2"]));
  });
});

describe("with all series in tables", () => {
  const LINES = [
    "TS.MGET LATEST WITHLABELS FILTER a=1",
    "GET mark",
    "TS.ADD from 5 1",
    `TS.MADD ${words(150, (at) => `s${at % 50} ${at + 1} 2`)}`,
    "TS.ALTER s1 LABELS a 2",
    "RENAME from moved",
    "TS.DEL moved 100 199",
    "TS.RANGE moved - + AGGREGATION count 4000",
    "TS.MREVRANGE - + COUNT 3 FILTER a=1",
    "GET mark",
  ];
  const script = `return{${LINES.map((line) => `redis.call(unpack{'${line.replaceAll(" ", "','")}'})`)}}`;
  const fill = () =>
    ask(
      "FLUSHALL; SELECT 5; SET mark here; TS.CREATE from; TS.CREATE to LABELS a 1; TS.CREATERULE from to AGGREGATION sum 9000",
      manySamples("from", 5000, 2),
      ...times(50, (at) => `TS.ADD s${at} 0 1 LABELS a 1`),
    );
  async function askEach() {
    const replies = [];
    for (const line of LINES) replies.push(await ask(line));
    return replies;
  }

  test.each([
    ["single commands", askEach],
    ["a transaction", () => ask("MULTI", ...LINES, "EXEC")],
    ["a script", () => ask(`EVAL ${script} 0`)],
  ])("pauses after each step change no reply of %s", async (_, run) => {
    await fill();
    const expected = await askEach();
    await fill();
    await cool();
    const { clock } = node;
    const monotonicMs = clock.monotonicMs.bind(clock);
    let [skippedMs, stepMs] = [0, 8];
    clock.monotonicMs = () => {
      skippedMs += stepMs;
      return monotonicMs() + skippedMs;
    };
    using pauses = spyOn(HeldUnit.prototype, "pause");
    using waits = spyOn(storeOf().waits, "resolveCold");
    const replies = await run();
    stepMs = 0;
    expect(replies).toEqual(expected);
    expect(replies.at(-1)).toBe("here");
    expect(pauses).toHaveBeenCalled();
    expect(waits).toHaveBeenCalled();
  });
});

test("a tight disk refuses samples, and lets ranges be deleted and the retention be shortened", async () => {
  await ask(PAIR, "TS.ADD from 20 1");
  using _ = spyOn(node.fileSystem, "freeBytes").mockReturnValue(1.9 * 2 ** 30);
  await ask("CONFIG SET min-free-disk 2gb");
  storeOf().housekeeping.checkDisk();
  const replies = [
    await ask("TS.ADD from 30 1"),
    await ask("TS.DEL from 0 9"),
    await ask("TS.GET to"),
    await ask("TS.ALTER from RETENTION 1"),
  ];
  await ask("CONFIG SET min-free-disk 1mb");
  storeOf().housekeeping.checkDisk();
  expect(replies).toEqual([expect.stringMatching(/^-(OOM|MISCONF)/), 1, [], "OK"]);
});

test.each([{}, { RESP: 2 }])(
  "node-redis reads the replies with the options %j",
  async (options) => {
    const client = await createClient({
      ...options,
      url: `redis://127.0.0.1:${node.port}`,
    }).connect();
    const { ts } = client;
    const sample = { timestamp: 1, value: 0.5 };
    const row = { labels: { a: "1" }, samples: [sample] };
    try {
      await ts.create("s", {
        LABELS: row.labels,
        RETENTION: 100,
        IGNORE: { maxTimeDiff: 1, maxValDiff: 1 },
      });
      expect(await ts.mAdd([{ key: "s", ...sample }])).toEqual([1]);
      expect(await ts.get("s")).toEqual(sample);
      expect(
        await ts.range("s", "-", "+", {
          ALIGN: 1,
          AGGREGATION: { type: "AVG", timeBucket: 5, EMPTY: true },
        }),
      ).toEqual([sample]);
      expect(await ts.info("s")).toMatchObject({ totalSamples: 1, retentionTime: 100 });
      expect((await ts.infoDebug("s")).chunks).toHaveLength(1);
      expect(await ts.queryIndex("a=1")).toEqual(["s"]);
      expect(await ts.mGetWithLabels("a=1")).toMatchObject({ s: { labels: row.labels, sample } });
      expect(await ts.mRangeSelectedLabels("-", "+", "a", "a=1")).toMatchObject({ s: row });
      expect(
        await ts.mRevRangeWithLabelsGroupBy("-", "+", "a=1", { label: "a", REDUCE: "AVG" }),
      ).toMatchObject({ "a=1": { ...row, sources: ["s"] } });
    } finally {
      client.destroy();
    }
  },
);
