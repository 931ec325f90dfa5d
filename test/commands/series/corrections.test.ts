/** Samples that come late, are replaced or are taken back, beside a retention and rules. */
import { describe, expect, spyOn, test } from "bun:test";
import { Aggregation } from "../../../src/base/record/series-shape.ts";
import { StoredSamples } from "../../../src/store/types/series/stored-samples.ts";
import { manySamples, times, useSeriesNode } from "./series-node.ts";

const { ask, node } = useSeriesNode();
const NAMES = Object.keys(Aggregation);
const FAR = 1e15;
const RESTORE = "EVAL redis.call('RESTORE',KEYS[1],0,redis.call('DUMP',KEYS[1]),'REPLACE') 1 s";
const text = async (...lines: string[]) => `${await ask(...lines)}`;
const figure = async (name: string) =>
  Number((await text("TS.INFO s")).split(`${name},`)[1]!.split(",")[0]);

/** The destination of each rule is named by the key and the aggregation. */
const create = (key: string, retention: number, duration: number, names = NAMES) =>
  ask(
    `TS.CREATE ${key} RETENTION ${retention} DUPLICATE_POLICY LAST`,
    ...names.map(
      (name) =>
        `TS.CREATE ${key}:${name}; TS.CREATERULE ${key} ${key}:${name} AGGREGATION ${name} ${duration}`,
    ),
  );

const resultsOf = (key: string, names = NAMES) =>
  ask("MULTI", ...names.map((name) => `TS.RANGE ${key}:${name} - + LATEST`), "EXEC");

/** Sends lines to the series `s`, and to `all`, which has no retention. */
const toBoth = (...lines: string[]) =>
  ask(...lines, ...lines.map((line) => line.replaceAll(" s ", " all ")));

/** Sends each line to both series, and compares their results after it. */
async function expectSame(names: string[], ...lines: string[]): Promise<void> {
  for (const line of lines) {
    expect(`${await toBoth(line)}`).not.toContain("ERR");
    const shown = async (key: string) =>
      ((await resultsOf(key, names)) as unknown[]).map((each, at) => `${names[at]} ${each}`);
    expect(await shown("s"), line).toEqual(await shown("all"));
  }
}

/** Returns the number of samples that the lines read. A unit that is taken back, as after 20 ms, does not count. */
async function samplesRead(...lines: string[]): Promise<number> {
  const { readStored } = StoredSamples.prototype;
  const { store } = node.server.context;
  const [beginUnit, abortUnit] = [store.beginUnit.bind(store), store.abortUnit.bind(store)];
  let [count, countBefore] = [0, 0];
  using _begin = spyOn(store, "beginUnit").mockImplementation((...parts) => {
    countBefore = count;
    beginUnit(...parts);
  });
  using _abort = spyOn(store, "abortUnit").mockImplementation((reason) => {
    count = countBefore;
    abortUnit(reason);
  });
  using _ = spyOn(StoredSamples.prototype, "readStored").mockImplementation(function (
    this: StoredSamples,
    ...parts
  ) {
    readStored.apply(this, parts);
    count += parts[3].count;
  });
  await ask(...lines);
  return count;
}

describe("TS.DEL", () => {
  test.each([
    [5000, 1, "PING"],
    [640, 1, "PING"],
    [50_000, 10, "PING"],
    [641, 64, "PING"],
    [640, 1, "TS.ALTER s LABELS a 1; RENAME s t; RENAME t s"],
  ])(
    "keeps %d samples when it takes back %d outliers, after %s",
    async (count, outliers, lines) => {
      await create("s", count, 100, ["sum"]);
      await ask("TS.ALTER s:sum RETENTION 300", manySamples("s", count));
      const before = await resultsOf("s", ["sum"]);
      await ask(...times(outliers, (at) => `TS.ADD s ${FAR + 5 * at} 7`), lines);
      expect(await ask(`TS.DEL s ${FAR} +`)).toBe(outliers);
      expect(await figure("totalSamples")).toBe(count);
      expect(await resultsOf("s", ["sum"])).toEqual(before);
    },
  );

  test("leaves a destination's samples before its range", async () => {
    await create("s", 0, 10, ["avg"]);
    await ask("TS.MADD s 0 1 s 500 9 s:avg 10 2 s:avg 490 3; TS.DEL s 500 +");
    expect(await text("TS.ADD s 600 1; TS.RANGE s:avg - +")).toBe("0,1,10,2,490,3");
  });

  test("opens a bucket that has lost samples again with its result", async () => {
    await create("s", 10, 1000, ["sum"]);
    await ask(manySamples("s", 500), "TS.ALTER s RETENTION 0; TS.ADD s 5000 1; TS.DEL s 5000 +");
    expect(await text("TS.GET s:sum LATEST")).toBe("0,500");
    expect(await text("TS.DEL s 495 495; TS.GET s:sum LATEST")).toBe("0,499");
    expect(await text("TS.DEL s - +; TS.MADD s 1 1 s 2 2; TS.DEL s 1 1; TS.GET s:sum LATEST")).toBe(
      "0,2",
    );
  });
});

describe("a late sample", () => {
  test.each([
    ["a closed bucket", 1000, "TS.ADD s 999 5; TS.ADD s 998 -3"],
    [
      "an open bucket",
      5000,
      "TS.ADD s 1501 5; TS.INCRBY s 9 TIMESTAMP 1998; TS.DECRBY s 8 TIMESTAMP 1998",
    ],
    [
      "a bucket that its command leaves behind",
      1000,
      `TS.MADD s 999 5 ${times(500, (at) => `s ${2000 + 20 * at} 1`).join(" ")}`,
    ],
  ])("keeps the hidden samples of %s in each result", async (_, duration, lines) => {
    await create("s", 1000, duration);
    await create("all", 0, duration);
    await toBoth(manySamples("s", 1000, 2), lines);
    expect(await resultsOf("s")).toEqual(await resultsOf("all"));
  });

  test.each([
    ["an import", RESTORE],
    ["a longer retention", "TS.ALTER s RETENTION 5000"],
  ])("is added to a result whose samples are gone after %s", async (_, line) => {
    const names = ["sum", "count", "min", "max", "first", "last"];
    await create("s", 1000, 1000, [...names, "avg"]);
    await create("all", 0, 1000, names);
    await toBoth(manySamples("s", 1000, 2));
    await ask(line);
    await toBoth("TS.MADD s 999 5 s 998 -4");
    expect(await resultsOf("s", names)).toEqual(await resultsOf("all", names));
    expect(await text("TS.GET s:avg")).toBe("0,1");
  });

  test.each([
    ["has lost no sample", "TS.MADD s 5000 1 s 5100 1"],
    ["has lost later samples", "TS.MADD s 3000 1 s 5100 1"],
  ])(
    "is aggregated and can be deleted before the results of an import that %s",
    async (_, line) => {
      const names = ["sum", "avg", "min"];
      await create("s", 1000, 100, names);
      await create("all", 0, 100, names);
      await toBoth(line);
      await ask(RESTORE, "TS.ALTER s RETENTION 0");
      await toBoth("TS.MADD s 110 5 s 120 2; TS.ADD s 130 8; TS.ADD s 2999 4");
      expect(await resultsOf("s", names)).toEqual(await resultsOf("all", names));
      await toBoth("TS.DEL s 120 120");
      expect(await resultsOf("s", names)).toEqual(await resultsOf("all", names));
    },
  );

  test.each([
    ["cancels the lost ones of a sum", 1000, "TS.ADD s 999 -499", ["sum"]],
    ["equals the mean of an open bucket", 5000, "TS.ADD s 999 1; TS.ADD s 2000 9", ["avg", "twa"]],
  ])("that %s does not make its bucket whole", async (_, duration, lines, names) => {
    await create("s", 1000, duration, names);
    await create("all", 0, duration, names);
    await toBoth(manySamples("s", 1000, 2));
    await ask(RESTORE);
    await expectSame(names, lines);
  });

  test("fills a gap between the results of samples that are lost", async () => {
    const names = ["sum", "count", "min", "max"];
    await create("s", 1000, 100, names);
    await create("all", 0, 100, names);
    await toBoth("TS.MADD s 100 1 s 900 1 s 5100 1");
    await ask(RESTORE, "TS.ALTER s RETENTION 0");
    await toBoth("TS.ADD s 510 5; TS.ADD s 520 2");
    expect(await resultsOf("s", names)).toEqual(await resultsOf("all", names));
  });

  test("is aggregated and can be deleted if the rule is younger than a longer retention", async () => {
    await ask("TS.CREATE s RETENTION 10", manySamples("s", 500), "TS.ALTER s RETENTION 0");
    await ask("TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 200; TS.ADD s 7 5");
    expect(await ask("TS.DEL s 495 495")).toBe(1);
    expect(await text("TS.RANGE d - + LATEST")).toBe("0,5,400,10");
  });

  test("is added to an open bucket that is too long to keep its samples", async () => {
    const names = NAMES.filter((name) => name !== "twa");
    await create("s", 10, FAR, names);
    await create("all", 0, FAR, names);
    await toBoth(manySamples("s", 5000, 2), "TS.MADD s 9995 5 s 9996 -4 s 9998 3 s 9997 nan");
    expect(await resultsOf("s", names)).toEqual(await resultsOf("all", names));
    expect(await figure("memoryUsage")).toBeLessThan(3000);
  });

  test("in each command does not stop the retention", async () => {
    await create("s", 100, 50, ["avg"]);
    for (let start = 200; start < 10_000; start += 200)
      await ask(`TS.MADD s ${start - 5} 2 ${times(200, (at) => `s ${start + at} 1`).join(" ")}`);
    expect(await figure("memoryUsage")).toBeLessThan(2000);
  });

  test("shares one read of its bucket with all samples and rules of its command", async () => {
    await create("s", 0, 9000);
    await create("all", 0, 9000);
    await toBoth(manySamples("s", 5000, 2));
    const late = times(300, (at) => `${at % 2 ? "s" : "all"} ${8001 - 2 * at} 2`);
    // Each series reads its bucket, and the sample after it for `twa`.
    expect(await samplesRead(`TS.MADD ${late.join(" ")}`)).toBe(2 * (4500 + 150 + 1));
    expect(await text("TS.GET s:sum")).toBe("0,4800");
  });
});

describe.each([
  ["a longer retention", "TS.ALTER s RETENTION 0"],
  ["an import and a longer retention", `${RESTORE}; TS.ALTER s RETENTION 0`],
])("after %s", (_, lengthen) => {
  /** Ten samples in each 100 ms up to 990, with none from 300 to 590. */
  const history = times(100, (at) => `s ${10 * at} ${((at * at) % 101) - 60}`).toSpliced(30, 30);
  const load = `TS.MADD ${history.join(" ")}`;

  /** The samples before 840 are lost. */
  async function lose(duration: number, names = NAMES) {
    await create("s", 150, duration, names);
    await create("all", 0, duration, names);
    await toBoth(load);
    await ask(lengthen);
  }

  test.each([100, 5000])("buckets of %d ms count a reloaded sample once", async (duration) => {
    await lose(duration);
    await expectSame(NAMES, ...history.slice(0, 5).map((each) => `TS.ADD ${each}`), load);
    await expectSame(NAMES, "TS.MADD s 15 -7 s 20 -99", "TS.DEL s 20 30", "TS.ADD s 855 3");
    await expectSame(NAMES, "TS.DEL s 150 +");
  });

  test("empty buckets between lost ones take late samples and deletions", async () => {
    await lose(100);
    // The line of `twa` begins and ends at these.
    await ask(`TS.MADD ${history[29]} ${history[30]}`);
    await expectSame(
      NAMES,
      "TS.ADD s 410 5",
      "TS.ADD s 450 -2",
      "TS.MADD s 430 9 s 430 -8 s 410 1 s 440 nan s 390 4 s 510 6",
      "TS.DEL s 430 440",
    );
  });

  test("a reload with other values replaces the results that were deleted", async () => {
    await lose(100);
    await ask(...NAMES.map((name) => `TS.DEL s:${name} 0 99`));
    await toBoth("TS.DEL s 0 99");
    await ask(`TS.ADD ${history[10]}`);
    await expectSame(NAMES, "TS.ADD s 10 -3", "TS.ADD s 20 -4");
  });

  test.each([
    [100, "one command", NAMES],
    [5000, "one command", NAMES],
    [100, "single commands", NAMES.filter((name) => name !== "twa")],
  ])(
    "buckets of %d ms take corrected values at a fixed interval from %s",
    async (duration, how, names) => {
      await create("s", 150, duration, names);
      await create("all", 0, duration, names);
      await toBoth(`TS.MADD ${times(40, (at) => `s ${3 + 10 * at} 500`).join(" ")} s 248 500`);
      await ask(lengthen);
      const corrected = times(40, (at) => `s ${3 + 10 * at} ${(at * at) % 17}`);
      if (how === "one command") await toBoth(`TS.MADD ${corrected.join(" ")}`);
      else await toBoth(...corrected.map((each) => `TS.ADD ${each}`));
      await expectSame(names, "PING");
    },
  );

  test.each([
    ["forward", (at: number) => at],
    ["backward", (at: number) => 39 - at],
    ["out of order", (at: number) => (7 * at) % 40],
  ])("twa is as before once single commands have loaded its history %s", async (_, placeOf) => {
    const adds = times(40, (at) => `TS.ADD s ${3 + 10 * at} ${(at * at) % 17}`);
    await create("s", 50, 100, ["twa"]);
    await ask("TS.CREATE d; TS.CREATERULE s d AGGREGATION count 5000", ...adds, lengthen);
    const before = await resultsOf("s", ["twa"]);
    for (const at of adds.keys())
      expect(await text(adds[placeOf(at)]!, "TS.GET d LATEST")).toBe("0,40");
    expect(await resultsOf("s", ["twa"])).toEqual(before);
  });

  test.each([
    ["lacks samples", "TS.ADD s 190 7"],
    ["has no result", "TS.ADD s 190 7; TS.DEL s:twa 100 100"],
    ["has lost only the sample before it", "TS.DEL s 900 900"],
  ])("a sample at a lost time leaves a neighbouring twa that %s", async (_, lines) => {
    await create("s", 90, 100, ["twa"]);
    await ask(load, lengthen, lines);
    const before = await resultsOf("s", ["twa"]);
    await ask("TS.ADD s 200 7");
    expect(await resultsOf("s", ["twa"])).toEqual(before);
  });

  test("the newest lost sample stays the last of its bucket until a newer one comes", async () => {
    await create("s", 150, 100, ["last"]);
    await create("all", 0, 100, ["last"]);
    await toBoth("TS.MADD s 110 1 s 150 2 s 320 3");
    await ask(lengthen);
    await expectSame(["last"], "TS.ADD s 120 9", "TS.DEL s 120 120", "TS.ADD s 180 4");
    expect(await text("TS.DEL s 180 180; TS.RANGE s:last 100 100")).toBe("");
  });

  test.each([
    [100, "LAST"],
    [5000, "SUM"],
  ])("buckets of %d ms with the policy %s take any history after TS.DEL", async (ms, policy) => {
    await lose(ms);
    await toBoth(`TS.ALTER s DUPLICATE_POLICY ${policy}`, "TS.DEL s - +");
    await expectSame(NAMES, "TS.MADD s 7 1 s 120 2 s 951 3", "TS.ADD s 31 -4", "TS.ADD s 7 2");
  });

  test.each([0, 4, 9])("a reload without sample %d of a bucket leaves its result", async (gap) => {
    await lose(100, ["avg"]);
    const before = await resultsOf("s", ["avg"]);
    await ask(
      `TS.MADD ${times(10, (at) => `s ${100 + 10 * at + Number(at === gap)} 7`).join(" ")}`,
    );
    expect(await resultsOf("s", ["avg"])).toEqual(before);
  });

  test.each([
    ["an interval that is longer than the bucket", [1000, 1200, 1400, 1600], "LAST"],
    ["no fixed interval", [1050, 1150, 1250, 1260, 1500, 1600], "LAST"],
    ["two samples", [1450, 1550], "LAST"],
    ["the policy SUM", [1350, 1450, 1550], "SUM"],
  ])("one late sample is no reload in a series with %s", async (_, kept, policy) => {
    await create("s", 700, 100, ["sum"]);
    await ask(`TS.ALTER s DUPLICATE_POLICY ${policy}`);
    await ask(...[110, 190, ...kept].map((time) => `TS.ADD s ${time} 100`), lengthen);
    expect(await text("TS.ADD s 150 5; TS.RANGE s:sum 100 100")).toBe("100,200");
  });

  test.each([1000, 5000])("a sum of %d ms keeps its lost negative values", async (duration) => {
    await create("s", 150, duration, ["sum"]);
    await create("all", 0, duration, ["sum"]);
    await toBoth("TS.MADD s 0 -20 s 10 1 s 900 9 s 910 9 s 950 9 s 1000 9");
    await ask(lengthen);
    await expectSame(["sum"], "TS.DEL s 910 910", "TS.ADD s 920 30", "TS.ADD s 10 1");
  });

  test("a sample at a lost time leaves the results, unless it is a new extreme", async () => {
    await lose(100);
    const before = await resultsOf("s");
    for (const line of ["TS.ADD s 115 -5", "TS.ADD s 115 -6", "TS.DEL s 115 115"]) {
      await ask(line);
      expect(await resultsOf("s")).toEqual(before);
    }
    await expectSame(["min", "max", "range"], "TS.MADD s 115 500 s 116 -500");
  });

  test("a reload with more samples raises sums and counts", async () => {
    await create("s", 10, 100);
    await create("all", 0, 100);
    await toBoth(manySamples("s", 100, 2));
    await ask(lengthen);
    await expectSame(NAMES, manySamples("s", 200));
  });

  test.each([
    [100, ["sum", "count", "countall", "first", "last"]],
    [5000, ["sum", "count", "countall", "first", "last", "avg"]],
  ])("TS.DEL takes its samples out of a bucket of %d ms", async (duration, names) => {
    await lose(duration, names);
    await expectSame(names, "TS.DEL s 850 860", "TS.DEL s 990 +", "TS.DEL s 890 +");
    await expectSame(names, "TS.ADD s 895 2", "TS.ADD s 9000 1");
  });
});

test.each([
  ["is empty", 100, "s 5100 1"],
  ["has lost no sample", 100, "s 4160 3 s 4170 8 s 5100 1"],
  ["is open, and has lost no sample", 9000, "s 4160 3 s 4170 8 s 5100 1"],
])("an import's oldest bucket takes late samples if it %s", async (_, duration, samples) => {
  await create("s", 950, duration);
  await create("all", 0, duration);
  await toBoth(`TS.MADD ${samples}`);
  await ask(RESTORE);
  await expectSame(NAMES, "TS.ADD s 4155 4", "TS.ADD s 4170 2", "TS.ADD s 4180 -1");
});

test.each([
  ["its only sample grows", "s 5100 1", "TS.INCRBY s 2 TIMESTAMP 5100", NAMES],
  ["a sample precedes its only one", "s 5100 1", "TS.ADD s 5000 4", NAMES],
  ["its minimum becomes its maximum", "s 5000 3 s 5050 1 s 5100 5", "TS.ADD s 5050 9", NAMES],
  ["its newest sample changes", "s 5000 3 s 5100 5", "TS.ADD s 5100 4", ["twa"]],
  [
    "two changes and a new sample",
    "s 5000 3 s 5100 5",
    "TS.MADD s 5000 1 s 5100 9 s 5200 2",
    NAMES,
  ],
])("an import's whole open bucket is right after %s", async (_, samples, line, names) => {
  await create("s", 950, 9000, names);
  await create("all", 0, 9000, names);
  await toBoth(`TS.MADD ${samples}`);
  await ask(RESTORE);
  await expectSame(names, line);
});

test.each([
  ["is too long to keep its samples", FAR, "PING"],
  ["is closed and imported", 1995, RESTORE],
])("a sum keeps its lost negative values if its bucket %s", async (_, duration, line) => {
  await create("s", 10, duration, ["sum", "first"]);
  await create("all", 0, duration, ["sum", "first"]);
  await toBoth(`TS.MADD ${times(1000, (at) => `s ${2 * at} ${at === 0 ? -996 : 1}`).join(" ")}`);
  await ask(line);
  await expectSame(["sum"], "TS.ADD s 1991 5");
});

test("an open sum that is younger than its stored samples is computed from them", async () => {
  await ask("TS.CREATE s RETENTION 10", manySamples("s", 500), "TS.ALTER s RETENTION 0");
  await ask("TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 1000; TS.ADD s 500 1");
  expect(await text("TS.DEL s 495 497; TS.GET d LATEST")).toBe("0,9");
});

describe("a rule that began within a bucket that has lost samples", () => {
  const begin = () =>
    ask(
      "TS.CREATE s RETENTION 10 DUPLICATE_POLICY LAST; TS.CREATE d",
      manySamples("s", 500),
      "TS.CREATERULE s d AGGREGATION sum 1000; TS.ADD s 500 -1; TS.ALTER s RETENTION 0",
    );
  const loseOlder = "TS.ALTER s RETENTION 3; TS.ALTER s RETENTION 0";

  test.each([
    ["TS.DEL s 495 497", 6],
    ["TS.ADD s 1000 1; TS.DEL s 495 497", 6],
    ["TS.ADD s 495 0", 8],
    ["TS.ALTER s LABELS a 1; TS.ADD s 495 0", 8],
    ["TS.ADD s 1000 1; TS.ADD s 495 0", 8],
    ["TS.ADD s 1000 1; TS.DEL s 499 +", 9],
  ])("takes the stored samples after %s", async (lines, sum) => {
    await begin();
    expect(await text(lines, "TS.RANGE d 0 0 LATEST")).toBe(`0,${sum}`);
  });

  test.each([
    ["TS.ADD s 600 1", "TS.ADD s 599 5", 5],
    ["TS.ADD s 495 0", "TS.ADD s 499 5", 12],
    ["TS.ALTER s RETENTION 999; TS.DEL s - +; TS.MADD s 1 7 s 100 1", "TS.ADD s 99 5", 13],
  ])("keeps the samples that it loses after %s", async (lines, late, sum) => {
    await begin();
    expect(await text(lines, loseOlder, late, "TS.GET d LATEST")).toBe(`0,${sum}`);
  });
});

test("an imported mean of equal values takes a late sample if its interval shows no loss", async () => {
  await create("s", 190, 100, ["avg"]);
  await ask(`TS.MADD ${times(15, (at) => `s ${15 + 20 * at} 1`).join(" ")}`, RESTORE);
  expect(await text("TS.ADD s 150 7; TS.RANGE s:avg 100 100")).toBe("100,2");
});

test.each([
  "TS.ADD s 90 50; TS.ADD s 150 4",
  "TS.MADD s 90 50 s 150 4",
  "TS.DEL s 60 60; TS.ADD s 150 4",
])("the line of twa begins at the present sample before its bucket after %s", async (lines) => {
  await create("s", 0, 100, ["twa"]);
  await ask("TS.MADD s 10 1 s 60 9 s 120 2 s 150 1; TS.ADD s 150 3", lines, "TS.ADD s 200 1");
  expect(await text("TS.GET s:twa")).toBe(
    await text("TS.RANGE s 100 200 AGGREGATION twa 100 COUNT 1"),
  );
});

test("only the first change of a newest sample reads a bucket", async () => {
  await create("s", 0, 100);
  await create("all", 0, 100);
  await toBoth(manySamples("s", 50), "TS.ADD s 49 2");
  const lines = [
    "TS.MADD s 50 1e20 s 50 nan s 50 -9 s 50 1.5 s 100 1 s 101 1",
    "TS.ALTER s LABELS a 1; TS.INCRBY s 2 TIMESTAMP 101",
  ];
  expect(await samplesRead(...lines)).toBe(0);
  await ask("TS.MADD all 50 1.5 all 100 1 all 101 3");
  expect(await resultsOf("s")).toEqual(await resultsOf("all"));
});

test.each([1.7e9, 1e15])(
  "deviations are right for values near %d, in ranges and rules",
  async (base) => {
    const expected = {
      "var.p": 14 / 9,
      "var.s": 7 / 3,
      "std.p": Math.sqrt(14 / 9),
      "std.s": Math.sqrt(7 / 3),
    };
    await create("s", 0, 10, Object.keys(expected));
    await ask(...[1, 2, 4].map((at) => `TS.ADD s ${at} ${base + at}`));
    for (const [name, value] of Object.entries(expected))
      for (const line of [`TS.RANGE s - + AGGREGATION ${name} 10`, `TS.GET s:${name} LATEST`])
        expect(Number((await text(line)).slice(2))).toBeCloseTo(value, 12);
  },
);
