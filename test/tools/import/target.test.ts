/** ImportTarget against nodes in this process. test/peers/follow.peers.ts has the failovers. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { SystemClock } from "../../../src/base/clock.ts";
import { keySlotOf } from "../../../src/base/slots/slot.ts";
import { Glob } from "../../../src/base/text/glob.ts";
import { COMMANDS, FLAG_WRITE } from "../../../src/execution/table/command-table.ts";
import { CommandCutter } from "../../../src/migration/psync/cutter.ts";
import { Obstacles } from "../../../src/rdb/obstacles.ts";
import { ImportTarget } from "../../../src/tools/import/target.ts";
import { ITEM_WORDS, type StreamRules } from "../../../src/tools/import/target-divider.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { encodeRequest } from "../../support/raw-connection.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const ID = "a".repeat(40);
const options = { clock: new SystemClock(), password: "" };
const opened: ImportTarget[] = [];

async function open(port: number, rules: Partial<StreamRules> = {}): Promise<ImportTarget> {
  const target = await ImportTarget.open({
    addresses: [{ host: "127.0.0.1", port }],
    options,
    source: "import:test",
    rules: {
      obstacles: new Obstacles([]),
      match: undefined,
      valueBytesMax: 200,
      isShared: false,
      ...rules,
    },
    warn() {},
  });
  opened.push(target);
  return target;
}

/** Applies the lines as a stream from offset 0. Returns the message of the error, if there is one. */
async function stream(target: ImportTarget, ...lines: string[]): Promise<string> {
  const bytes = Buffer.concat(lines.map((line) => encodeRequest(line.split(" "))));
  const cutter = new CommandCutter({ offset: 0, database: 0 });
  cutter.fill((into) => bytes.copy(into));
  const applied: Promise<void>[] = [];
  for (let batch = cutter.next(); batch; batch = cutter.next())
    applied.push(target.apply(batch, ID));
  const results = await Promise.allSettled(applied);
  return results.find((result) => result.status === "rejected")?.reason.message ?? "";
}

function useCluster(start: () => Promise<StaticCluster>) {
  const fixture = {
    cluster: undefined as unknown as StaticCluster,
    get port() {
      return fixture.cluster.members.at(-1)!.port;
    },
    ask: (...lines: string[]) =>
      askAll(
        fixture.port,
        lines.map((line) => line.split(" ")),
      ),
  };
  beforeAll(async () => {
    fixture.cluster = await start();
  });
  afterEach(async () => {
    for (const target of opened.splice(0)) await target.abandon();
    for (const { port } of fixture.cluster.members) await askAll(port, [["FLUSHALL"]]);
  });
  afterAll(() => fixture.cluster.stop());
  return fixture;
}

describe.each(["crc32", "crc16"] as const)("two sets with %s", (slotHash) => {
  const sets = useCluster(() =>
    StaticCluster.start({ sets: [1, 1], slotHash, redirect: "forward" }),
  );
  const slotOf = (key: string, hash = slotHash) => keySlotOf(Buffer.from(key), 0, key.length, hash);
  const names = Array.from({ length: 40 }, (_, at) => `k${at}`);
  const isFirst = (key: string) => slotOf(key) < (slotHash === "crc32" ? 512 : 8192);
  const [a, a2] = names.filter(isFirst);
  const [b, b2] = names.filter((key) => !isFirst(key));
  const values = async (...keys: (string | undefined)[]) =>
    await sets.ask(...keys.map((key) => `GET ${key}`));

  test("written commands reach the sets of their keys, and end() leaves no source", async () => {
    const target = await open(sets.port);
    const long = Buffer.alloc(300_000, "x");
    for (let round = 0; round < 100; round++) {
      for (const key of names) target.write(0, ["INCR", Buffer.from(key)]);
      await target.room();
    }
    target.write(0, ["SET", "länge", long]);
    await target.end();
    expect(target.isSharded).toBe(true);
    expect(await values(...names)).toEqual(names.map(() => "100"));
    expect(await sets.ask("STRLEN l\xc3\xa4nge", "FEED LIST")).toEqual([300_000, []]);
  });

  test("MSET, DEL and transactions are divided, and a second run adds nothing", async () => {
    const lines = [
      `MSET ${a} 1 ${b} 2 ${a2} 3 ${b2} 4`,
      ...["MULTI", `INCR ${a}`, `INCR ${b}`, "EXEC"],
      `MSETEX 2 ${a2} 5 ${b2} 6 XX PXAT 4102444800000`,
      `DEL ${a2} ${b2}`,
      `RENAME ${b} ${b2}`,
    ];
    expect(await stream(await open(sets.port), ...lines.slice(0, 5))).toBe("");
    expect(await stream(await open(sets.port), ...lines)).toBe("");
    expect(await values(a, a2, b, b2)).toEqual(["2", null, null, "3"]);
    expect(new Set(opened.at(-1)!.marks).size).toBe(1);
  });

  test.each([
    [`NOSUCH ${a}`, 'dkv does not know the command "NOSUCH"'],
    [`SET ${a} ${"x".repeat(201)}`, "a write of 201 bytes, where 200 are the most"],
    [`TS.CREATERULE ${a} ${a2} AGGREGATION sum 1`, "is in another slot"],
    [`TS.MADD ${a2} 1 1 ${b2} ${2 ** 53} 1`, "a timestamp beyond"],
    [`RENAME ${a} ${b}`, "which are in different replica sets"],
    [`ZUNIONSTORE ${a2} 1 ${b2}`, "which are in different replica sets"],
    [`SORT ${a2} ALPHA STORE ${b2}`, "which are in different replica sets"],
  ])("command %# stops both sets before its transaction", async (line, message) => {
    const incr = [`INCR ${a}`, `INCR ${b}`];
    const target = await open(sets.port);
    expect(await stream(target, ...incr, "MULTI", ...incr, line, "EXEC", ...incr)).toContain(
      message,
    );
    expect(await values(a, b)).toEqual(["1", "1"]);
  });

  test("TS.MADD is divided, and skipped samples and rules are left out", async () => {
    const obstacles = new Obstacles(["modules"]);
    const target = await open(sets.port, { obstacles, match: new Glob(Buffer.from("k*")) });
    const rules = [b, `{${a}}`].map((key) => `TS.CREATERULE ${a} ${key} AGGREGATION sum 1`);
    const lines = [
      `TS.CREATE ${a}`,
      `TS.CREATE ${b}`,
      `TS.MADD ${a} 1 2 ${a} ${2 ** 53} 2 ${b} 3 4`,
    ];
    expect(await stream(target, ...lines, ...rules)).toBe("");
    expect(`${await sets.ask(`TS.GET ${a}`, `TS.GET ${b}`)}`).toBe("1,2,3,4");
    expect(obstacles.tallies).toMatchObject([{ count: 3 }]);
  });

  test("skipped commands and databases, and keys that do not match, are left out", async () => {
    const obstacles = new Obstacles(["commands", "databases"]);
    const target = await open(sets.port, { obstacles, match: new Glob(Buffer.from("k*")) });
    const lines = [`MSET ${a} 1 other 2`, `NOSUCH ${a}`, "SET other 3", "SELECT 3", `INCR ${a}`];
    expect(await stream(target, ...lines)).toBe("");
    expect(target.marks[0]).toEndWith(":3");
    expect(await stream(target, ...lines, "FLUSHDB", "SELECT 0", `INCR ${b}`)).toBe("");
    expect(await values(a, b, "other")).toEqual(["1", "1", null]);
    expect(obstacles.tallies.map(({ kind }) => kind)).toEqual(["commands", "databases"]);
  });

  test("a flush of one shard deletes its keys only, the expired ones too", async () => {
    const shardOfSlot = Uint16Array.from({ length: 16_384 }, (_, slot) => slot % 2);
    const own = names.filter((key) => slotOf(key, "crc16") % 2 === 1);
    await sets.ask(...names.map((key) => `SET ${key} 5`));
    const target = await open(sets.port, { shard: { index: 1, shardOfSlot } });
    // The flush has to wait for the batches before it, which make a key at last.
    const before = [
      ...new Array(50).fill(`LTRIM ${own[1]}x{${own[1]}} 0 0`),
      `SET {${own[1]}}new 1`,
    ];
    const lines = [`PEXPIREAT ${own[0]} 1000`, ...before, "FLUSHALL", `INCR ${own[0]}`];
    expect(await stream(target, ...lines)).toBe("");
    expect(await values(`{${own[1]}}new`)).toEqual([null]);
    const foreign = names.find((key) => !own.includes(key));
    expect(await stream(target, ...lines, `SET ${foreign} 1`)).toContain("moved to another shard");
    const expected = (key: string) => (own.includes(key) ? null : "5");
    expect(await values(...names)).toEqual(
      names.map((key) => (key === own[0] ? "1" : expected(key))),
    );
  });

  test("a library that every shard reports is loaded", async () => {
    const code = "#!lua\tname=l\nredis.register_function('f',function()return(1)end)";
    const shard = { index: 1, shardOfSlot: new Uint16Array(16_384) };
    const load = `FUNCTION LOAD ${code}`;
    expect(await stream(await open(sets.port, { shard }), load, load)).toBe("");
    const calls = () => sets.ask(`FCALL f 1 ${a}`, `FCALL f 1 ${b}`);
    await until("both sets have it", async () => `${await calls()}` === "1,1");
  });
});

describe("a plain set", () => {
  const set = useCluster(() => StaticCluster.start({ sets: [1], mode: "plain" }));

  test("databases are kept, and an error names its command after all before it is applied", async () => {
    const target = await open(set.port);
    target.write(4, ["SET", "k", "text"]);
    target.write(0, ["SET", "k", "0"]);
    target.write(4, ["LPUSH", "k", "x"]);
    target.write(0, ["SET", "k", "1"]);
    await expect(target.flush()).rejects.toThrow('LPUSH "k" was refused: WRONGTYPE');
    expect(await set.ask("GET k", "SELECT 4", "GET k")).toEqual(["0", "OK", "text"]);
  });

  test("a source may not flush a target that it shares", async () => {
    const target = await open(set.port, { isShared: true });
    expect(await stream(target, "SET k 1", "FLUSHALL")).toContain("the source has run FLUSHALL");
    expect(await set.ask("GET k")).toEqual(["1"]);
  });
});

test("the import divides the same writes of many keys as the command table", () => {
  const ofManyKeys = COMMANDS.filter(
    ({ lastKey, keySpecs }) => lastKey < 0 || keySpecs[0]?.keynum !== undefined,
  );
  const divided = ofManyKeys.filter(
    (spec) => spec.has(FLAG_WRITE) && (spec.division ?? spec.gathering),
  );
  const itemWords = divided.map(({ name, division, keyStep }) => [
    name,
    division?.itemWords ?? keyStep,
  ]);
  expect(Object.fromEntries(ITEM_WORDS)).toEqual(Object.fromEntries(itemWords));
});
