/** JSON commands: their replies, their limits, and what large documents cost. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { info } from "../../../bench/client.ts";
import { lastingText } from "../../../src/base/json/json-text.ts";
import { patternOf } from "../../../src/store/types/json/comparison.ts";
import { parsePath } from "../../../src/store/types/json/path.ts";
import { playScript, REWRITES } from "../../golden/script-files.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

const TIMEOUT_MS = 120_000;
const root = mkdtempSync(`${tmpdir()}/dkv-json-`);
let server: DkvProcess;
let connection: RawConnection;

beforeAll(async () => {
  server = await DkvProcess.start({
    directory: `${root}/data`,
    arguments: ["--appendfsync", "no", "--maxmemory", "512mb"],
  });
  connection = await RawConnection.open(server.port);
}, TIMEOUT_MS);

afterAll(async () => {
  await server.kill();
  rmSync(root, { recursive: true });
});

const json = (name: string, ...words: string[]) =>
  askValue(connection, `JSON.${name}`, "doc", ...words);
const nested = (depth: number, inner = "0") => "[".repeat(depth) + inner + "]".repeat(depth);
const rowsOf = (length: number) =>
  JSON.stringify({ rows: Array.from({ length }, (_, id) => ({ id, n: 9, text: "t".repeat(70) })) });
const logBytes = async () =>
  Number((await info(server.port, "everything")).get("log_bytes_written"));

playScript("json/commands.txt", { port: () => server.port, isOracle: REWRITES });

test(
  "an argument nests 127 levels, and a document 512",
  async () => {
    expect(await json("SET", "$", nested(128))).toContain("offset 127: more than 127 levels");
    for (let depth = 0; depth < 500; depth += 100)
      await json("SET", `$${"[0]".repeat(depth)}`, nested(100));
    const long = `"${"s".repeat(5000)}"`;
    expect(await json("SET", `$${"[0]".repeat(500)}`, nested(13))).toContain("at most 512 levels");
    expect(await json("SET", `$${"[0]".repeat(500)}`, nested(12, long))).toBe("OK");
    expect(await json("ARRAPPEND", `$${"[0]".repeat(511)}`, "[]")).toContain("at most 512 levels");
    expect(await json("GET")).toBe(nested(512, long));
    expect(await json("GET", "$..[?$..[?$..[?$..x]]]")).toBe("[]");
    expect(await json("GET", "$..*..*..*..x")).toContain("too often");
  },
  TIMEOUT_MS,
);

test.each([
  ["a path has at most 131072 bytes", "a".repeat(140_000)],
  ["a name has at most 65536 bytes", "a".repeat(70_000)],
  ["at most 1024 segments", ".a".repeat(1025)],
  ["parentheses nest", `$[?${"(".repeat(50_000)}`],
  ["filters nest", `$${"[?@".repeat(4)}`],
  ["a pattern has at most 512 bytes", `$[?@=~"${"a".repeat(513)}"]`],
  ["at most 2048 states", '$[?@=~"a{999}b{999}c{999}"]'],
  ["too long for the pattern", '$[?@=~"a{99}"]'],
  ["[]", '$[?@=~"^(a+)+$"]'],
])(
  "a costly path gets the reply '%s'",
  async (reply, path) => {
    await json("SET", "$", `["${"a".repeat(20_000)}!"]`);
    expect(await json("GET", path)).toContain(reply);
  },
  TIMEOUT_MS,
);

test(
  "a repeated name keeps its first place in a large object, too",
  async () => {
    const long = JSON.stringify("\0\n".repeat(3000));
    await json("SET", "$", `{"a":${rowsOf(3000)},"b":${long},"a":2}`);
    expect(await json("RESP")).toEqual(["{", "a", 2, "b", JSON.parse(long)]);
  },
  TIMEOUT_MS,
);

test(
  "a change within a large document logs under 1 KiB, and a sweep frees what is removed",
  async () => {
    await json("SET", "$", rowsOf(12_000));
    for (const id of [0, 7777, 11_999]) {
      const before = await logBytes();
      expect(await json("NUMINCRBY", `$.rows[${id}].n`, "1")).toBe("[10]");
      expect((await logBytes()) - before).toBeWithin(1, 1024);
    }
    expect(await json("ARRTRIM", "$.rows", "7000", "-1")).toEqual([5000]);
    expect(await json("GET", "$.rows[?@.n>9].id")).toBe("[7777,11999]");
    while (Number(await askValue(connection, "MEMORY", "USAGE", "doc")) > 550_000)
      await Bun.sleep(5);
  },
  TIMEOUT_MS,
);

test(
  "an error at the last of many matches changes none",
  async () => {
    await json("SET", "$", rowsOf(5000));
    await json("SET", "$.rows[-1].n", `${2n ** 63n - 1n}`);
    const before = await json("GET");
    expect(await json("NUMINCRBY", "$.rows[-50:].n", "1")).toContain("64-bit");
    expect(await json("NUMINCRBY", "$..n", "1")).toContain("64-bit");
    expect(await json("GET")).toBe(before);
  },
  TIMEOUT_MS,
);

test(
  "jobs see one state of a document that another client keeps changing",
  async () => {
    await json("SET", "$", rowsOf(3000));
    await askValue(connection, "JSON.SET", "twin", "$", rowsOf(3000).replaceAll('"n":9', '"n":1'));
    const other = await RawConnection.open(server.port);
    const rotate =
      "redis.call('JSON.ARRAPPEND', 'doc', 'rows', redis.call('JSON.ARRPOP', 'doc', 'rows', 0))";
    let isDone = false;
    const rotating = (async () => {
      while (!isDone) expect(await askValue(other, "EVAL", rotate, "1", "doc")).toBeNull();
    })();
    for (const n of [10, 11, 12]) {
      expect(await json("NUMINCRBY", "$.rows[?@.id==1500].n", "1")).toBe(`[${n}]`);
      expect(await json("MGET", "twin", "$.rows[?@.id==1500].n")).toEqual([`[${n}]`, "[1]"]);
    }
    isDone = true;
    await rotating;
    other.close();
  },
  TIMEOUT_MS,
);

test("a pattern with far too many states is refused before it is compiled", () => {
  const compiled: number[] = [];
  const compile = (source: string) =>
    patternOf(lastingText(JSON.stringify(source)), (states) => compiled.push(states));
  expect(compile(`(${".".repeat(50)}[(]\\(){1000}`)).toContain("at most 2048 states");
  expect(compile(`((${".".repeat(50)}){1,30}){30,}`)).toContain("at most 2048 states");
  expect(compiled).toEqual([]);
  expect(compile(`${"([0-9a-f]{1,4}:){7}".repeat(8)}\\x{2028}{99}`)).not.toBeString();
});

test("patterns and repeated descents count in the size of a search", () => {
  for (const path of ["$.a[0]", "$..a", "$[?@.a>1]"]) expect(parsePath(path).passes).toBe(1);
  for (const path of ["$[?@=~'a{99}']", "$[?@.a=~@.b]", "$..*..*..a"])
    expect(parsePath(path).passes).toBeGreaterThan(99);
});

test(
  "commands with several long values or documents keep them apart",
  async () => {
    const [a, b] = ["a", "b"].map((letter) => `["${letter.repeat(300_000)}"]`) as [string, string];
    expect(await json("MSET", "$", a, "short", "$", "[1]", "twin", "$", b)).toBe("OK");
    await askValue(connection, "SET", "string", "[]");
    expect(await json("MGET", "none", "short", "string", "twin", ".")).toEqual([
      a,
      null,
      "[1]",
      null,
      b,
    ]);
    expect(await json("MGET", "short", "[?@==1]")).toEqual([null, "1"]);
    expect(await json("ARRAPPEND", "$", b, "2", a)).toEqual([4]);
    expect(await json("GET", "$[1:]")).toBe(`[${b},2,${a}]`);
  },
  TIMEOUT_MS,
);

test(
  "elements that change together may repeat, and may outgrow their text",
  async () => {
    const [long, added] = ["l".repeat(3000), "a".repeat(2000)];
    await json(
      "SET",
      "$",
      JSON.stringify([
        ["", 1, long, "x"],
        [2, 3],
      ]),
    );
    expect(await json("NUMINCRBY", "$[1][0,1,1,0]", "10")).toBe("[12,13,23,22]");
    expect(await json("STRAPPEND", "$[0][*]", `"${added}"`)).toEqual([2000, null, 5000, 2001]);
    expect(await json("GET")).toBe(
      JSON.stringify([
        [added, 1, long + added, `x${added}`],
        [22, 23],
      ]),
    );
  },
  TIMEOUT_MS,
);

test(
  "a long text that replaces a document keeps its expiry",
  async () => {
    await json("SET", "$", "1");
    await askValue(connection, "EXPIRE", "doc", "9000");
    expect(await json("SET", "$", `"${"s".repeat(300_000)}"`)).toBe("OK");
    expect(await askValue(connection, "PERSIST", "doc")).toBe(1);
  },
  TIMEOUT_MS,
);

test(
  "a value that is too long for all matches together is refused",
  async () => {
    await json("SET", "$", JSON.stringify(Array(1000).fill([])));
    expect(await json("ARRAPPEND", "$[*]", `"${"s".repeat(200_000)}"`)).toContain("all matches");
  },
  TIMEOUT_MS,
);

test.each([1, 5000])(
  "JSON.MERGE takes the last value of a name, beside %d bytes",
  async (bytes) => {
    const pad = `"pad":"${"p".repeat(bytes)}"`;
    await json("SET", "$", '{"a":{"x":1},"b":{"x":1}}');
    await json("MERGE", "$", `{"a":null,"c":null,"b":{"y":2},${pad},"a":{},"b":{"z":3},"c":4}`);
    expect(await json("GET")).toBe(`{"a":{"x":1},"b":{"x":1,"z":3},"c":4,${pad}}`);
  },
);

test.each([
  ["white space has at most", " ", "1"],
  ["a number has at most", "1", "."],
  ["a name has at most", "n", ""],
])("the scanner gives up early where it cannot pause: %s", async (reply, byte, end) => {
  const text = `${byte === "n" ? '{"' : ""}${byte.repeat(1_100_000)}${end}`;
  expect(await json("SET", "$", text)).toContain(reply);
});
