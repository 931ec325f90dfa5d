/** Vector sets against their model, at their limits, and with malformed input. */
import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { encodeShape } from "../../../src/base/vectors/set-shape.ts";
import { crc64 } from "../../../src/rdb/crc64.ts";
import { footerOf } from "../../../src/rdb/rdb-writer.ts";
import { checkIndexes } from "../../../src/search/index/check-indexes.ts";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { SetGraph } from "../../../src/search/vector-sets/set-graph.ts";
import { SetSearch } from "../../../src/search/vector-sets/set-search.ts";
import { PartNumber } from "../../../src/search/vectors/field-parts.ts";
import { atOnce } from "../../../src/store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../../src/store/jobs/jobs.ts";
import type { VectorSet } from "../../../src/store/types/vector-sets/vector-set.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askLines } from "../../model/sketch-model.ts";
import {
  blobOf,
  filterRequests,
  QUANTIZATIONS,
  VectorSetModel,
} from "../../model/vector-set-model.ts";
import { SimRandom } from "../../sim/random.ts";
import { checkOf } from "../../store/door-support.ts";
import { askAll } from "../../support/dkv-cluster.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
/** DUMP of Redis 8.8 after VADD r REDUCE 2 VALUES 3 1 2 3 a NOQUANT, without its footer. */
const REDUCED =
  "0781bde72da2bb1eb400020202010250000201020305c30f18043acd133f3ae0050300bf200f003f0501610508e8dc723f9be8a13e0206020102800100000002000220020002804069b1e900";

let dkv: StartingNode;
const ask = async (line: string, ...more: string[]) =>
  (await askAll(dkv.port, [[...line.split(" "), ...more]]))[0];
const payloadOf = (body: Buffer) => Buffer.concat([body, footerOf(crc64(body))]).toString("latin1");
const storeOf = () => dkv.server.context.store;

function withSet(key: string, action: (set: VectorSet) => void): Promise<void> {
  return storeOf().runUnit(() => {
    storeOf().select(Buffer.from(key), 0, key.length);
    action(storeOf().vectorSet.open());
  });
}

/** Adds the elements 0 to count − 1 to the set `k`, at so many radians. */
const addAround = (count: number) =>
  askAll(
    dkv.port,
    Array.from({ length: count }, (_, at) =>
      `VADD k VALUES 3 ${Math.cos(at)} ${Math.sin(at)} 0 ${at} NOQUANT`.split(" "),
    ),
  );

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({})).start();
  // The usual account has no room for the caches of several sets.
  dkv.parts.account.resize(512 << 20);
});
beforeEach(() => ask("FLUSHALL"));
afterAll(() => dkv.stop());

test(
  `a set grows, shrinks and vanishes as its model does, seed ${SEED}`,
  () => new VectorSetModel(new SimRandom(SEED)).live(dkv.port),
  120_000,
);

test.each([...QUANTIZATIONS])(
  "COPY, RENAME and RESTORE keep a set of %s, and writes keep its expiry",
  async (quantization) => {
    const model = new VectorSetModel(new SimRandom(SEED), quantization);
    await model.write(dkv.port, quantization === "BIN" ? 1500 : 300);
    expect(await ask("RESTORE a 4000000000000", `${await ask("DUMP vectors")}`, "ABSTTL")).toBe(
      "OK",
    );
    for (const line of ["COPY a b", "RENAME b vectors", "DEL a"]) await ask(line);
    await model.write(dkv.port, 200, 0.4);
    await model.check(dkv.port);
    expect(await ask("PEXPIRETIME vectors")).toBe(4_000_000_000_000);
    expect(await checkIndexes(storeOf())).toEqual([]);
  },
  120_000,
);

test("vectors that are longer than a point and a part are listed and found", async () => {
  const model = new VectorSetModel(new SimRandom(SEED), "NOQUANT", 8200);
  const blobs = Array.from({ length: 150 }, () => blobOf(model.vector()));
  await askAll(
    dkv.port,
    blobs.map((blob, at) => ["VADD", "k", "FP32", blob, `${at}`, "NOQUANT"]),
  );
  expect(await ask("VREM k 3")).toBe(1);
  expect(await ask("VSIM k FP32", blobs[149]!, "COUNT", "1")).toEqual(["149"]);
  expect(await checkIndexes(storeOf())).toEqual([]);
}, 120_000);

test("equal, zero and infinite vectors hide no other, and their graph is mutual and connected", async () => {
  const count = 1500;
  const values = (at: number) => ["0 0", "inf 1", "-1 1"][at] ?? "1 1";
  await askAll(
    dkv.port,
    Array.from({ length: count }, (_, at) =>
      `VADD k VALUES 2 ${values(at)} ${at} NOQUANT`.split(" "),
    ),
  );
  expect(await ask("VSIM k VALUES 2 -1 0.9 COUNT 1")).toEqual(["2"]);
  expect(await ask("VSIM k VALUES 2 inf 1")).toHaveLength(10);
  const graph = new SetGraph(count, 0);
  await withSet("k", () =>
    atOnce(
      graph.build(storeOf().jobs.detached(), () => indexesOf(storeOf()).vectorSets.ofOpenSet()),
    ),
  );
  const layers = Array.from({ length: count }, (_, number) => graph.layersOf(number));
  const reached = new Set([0]);
  for (const number of reached)
    for (const [level, links] of layers[number]!.entries()) {
      expect(new Set([number, ...links]).size).toBe(1 + links.length);
      expect(links.filter((other) => !layers[other]![level]!.includes(number))).toEqual([]);
      for (const other of links) reached.add(other);
    }
  expect([reached.size, layers[0]!.length]).toEqual([count, 3]);
}, 120_000);

test("a write samples only the end of a very long list", async () => {
  await addAround(200);
  const open = () => indexesOf(storeOf()).vectorSets.ofOpenSet();
  // Repeated entries stand for equal vectors, which would take many more commands.
  for (let round = 0; round < 100; round++)
    await withSet("k", (set) => {
      const index = open();
      const point = index.pointOf(set.vectorOf(0));
      const [list] = index.lists.nearest(point, 1, []);
      for (let at = 0; at < 40; at++) index.lists.append(list!, 0, point);
      set.save();
    });
  using reads = spyOn(storeOf().vectorSet, "vectorOf");
  expect(await ask("VADD k VALUES 3 0 0 1 up NOQUANT")).toBe(1);
  expect(reads.mock.calls.length).toBeGreaterThan(500);
  expect(reads.mock.calls.flat().filter((number) => number > 0 && number < 200)).toEqual([]);
}, 120_000);

test("a damaged list gets the advice for a set", async () => {
  await addAround(1100);
  await withSet("k", (set) => {
    const { parts, lists } = indexesOf(storeOf()).vectorSets.ofOpenSet();
    for (const number of [PartNumber.DIRECTORY, lists.placeOf(0)])
      parts.write(number, Buffer.alloc(13));
    set.save();
  });
  for (const line of ["VADD k VALUES 3 0 0 1 up NOQUANT", "VREM k 0", "VSIM k ELE 0", "DUMP k"])
    expect(await ask(line)).toContain("restore the key from a backup");
}, 120_000);

test("a unit that is taken back leaves nothing in the cache of lists", async () => {
  await addAround(1100);
  const undone = withSet("k", (set) => {
    const index = indexesOf(storeOf()).vectorSets.ofOpenSet();
    const vector = set.vectorOf(1099);
    index.remove(1099);
    set.save();
    const search = new SetSearch(index, { vector, count: 1, codeCount: 2000 });
    while (!search.step(index)) index.parts.beginStep();
    throw new Refusal("ERR undone");
  });
  expect(await undone.catch(({ message }) => message)).toBe("ERR undone");
  expect(await ask("VSIM k ELE 1099 COUNT 3")).toContain("1099");
}, 120_000);

test("a copy that gets the version of an undone set has its own names", async () => {
  await ask("VADD a VALUES 1 1 kept");
  const undone = withSet("a", (set) => {
    const [shape, element] = [set.shape, set.element(0)];
    storeOf().select(Buffer.from("b"), 0, 1);
    set.open().create(shape);
    set.append({ ...element, name: Buffer.from("undone") });
    set.save();
    throw new Refusal("ERR undone");
  });
  expect(await undone.catch(({ message }) => message)).toBe("ERR undone");
  expect(await ask("COPY a b")).toBe(1);
  expect(await ask("VRANGE b - +")).toEqual(["kept"]);
});

test("a set under a long key stops growing", async () => {
  const line = `VADD ${"k".repeat(60_000)} VALUES 1 1`;
  const replies = [];
  for (const name of "abcde") replies.push(await ask(line, name, "SETATTR", "a".repeat(1 << 20)));
  expect(replies).toEqual([1, 1, 1, 1, expect.stringContaining("key is too long")]);
}, 120_000);

test("VADD STORED refuses a matrix of another length", async () => {
  const shape = encodeShape({ dimensions: 1, inputDimensions: 2, links: 16, quantization: 0 });
  const add = (bytes: number) =>
    ask("VADD k STORED", shape.toString("latin1") + "\0".repeat(bytes), "\0".repeat(16));
  expect([await add(4), await add(8)]).toEqual(["-ERR invalid vector specification", 1]);
});

test("MIGRATE after a write builds the graph in slices", async () => {
  await addAround(1500);
  const target = await new StartingNode(imageOf({})).start();
  using holds = spyOn(storeOf().held, "take");
  const lines = ["MULTI", "VREM k 0", `MIGRATE 127.0.0.1 ${target.port} k 0 60000`, "EXEC"];
  const replies = await askLines(dkv.port, ...lines);
  const counts = [await ask("VCARD k"), ...(await askLines(target.port, "VCARD k"))];
  await target.stop();
  expect([replies.at(-1), counts]).toEqual([
    [1, "OK"],
    [0, 1499],
  ]);
  expect(holds).toHaveBeenCalled();
}, 120_000);

test("a set and its copy have caches of their own, and FILTER-EF ends a search", async () => {
  await addAround(1100);
  await ask("COPY k k DB 1");
  await ask("VADD k VALUES 3 0 0 1 up NOQUANT");
  expect(await ask("VSIM k VALUES 3 0 0 1 COUNT 1")).toEqual(["up"]);
  await ask("SWAPDB 0 1");
  expect(await ask("VSIM k VALUES 3 0 0 1 EPSILON 0.1")).toEqual([]);
  await ask("VSETATTR k 0 {}");
  expect(await ask("VSIM k VALUES 3 -1 0 0 FILTER 1")).toEqual(["0"]);
  expect(await ask("VSIM k VALUES 3 -1 0 0 FILTER 1 FILTER-EF 1")).toEqual([]);
}, 120_000);

test("deep attributes and a long name in a payload meet their limits", async () => {
  await ask("VADD k VALUES 1 1 a SETATTR", `{"a":${"[".repeat(500_000)}`);
  expect(await ask("VSIM k ELE a FILTER .a")).toEqual([]);
  const body = Buffer.from(REDUCED.replace("050161", `055001${"61".repeat(4097)}`), "hex");
  expect(await ask("RESTORE long 0", payloadOf(body))).toContain("at most 4096 bytes");
});

test("RESTORE refuses a vector that is longer than its dimensions", async () => {
  const body = Buffer.from(REDUCED.replace("0508e8", "050900e8"), "hex");
  expect(await ask("RESTORE k 0", payloadOf(body))).toBe("-ERR Bad data format");
});

test("VINFO and VLINKS show one layer with the nearest elements", async () => {
  for (const rest of ["1 0 a", "-1 0 b", "0 1 c SETATTR {}", "1 0 a"])
    await ask(`VADD k VALUES 2 ${rest} NOQUANT M 4`);
  expect(await ask("VLINKS k a WITHSCORES")).toEqual([["c", "0.5", "b", "0"]]);
  expect(`${await ask("VINFO k")}`).toBe(
    "quant-type,f32,hnsw-m,4,vector-dim,2,projection-input-dim,0,size,3,max-level,0,attributes-count,1,vset-uid,0,hnsw-max-node-uid,4",
  );
});

test("a set keeps the matrix that it came with", async () => {
  const body = Buffer.from(REDUCED, "hex");
  await ask("RESTORE standard 0", payloadOf(body));
  // The string is compressed, so this quadruples the whole first row.
  body[body.indexOf("3acd133f", "hex") + 3] = 0x40;
  await ask("RESTORE first 0", payloadOf(body));
  await ask("RESTORE own 0", `${await ask("DUMP first")}`);
  for (const key of ["standard", "own"]) await ask(`VADD ${key} REDUCE 2 VALUES 3 1 2 3 b NOQUANT`);
  expect(await ask("VEMB standard b RAW")).toEqual((await ask("VEMB standard a RAW"))!);
  expect(Number(((await ask("VEMB own b")) as string[])[0])).toBeCloseTo(24 / Math.sqrt(3));
});

test("a request beyond a limit is refused, and names the limit", async () => {
  expect(await ask("VADD k VALUES 1 1", "n".repeat(4097))).toContain("at most 4096 bytes");
  expect(await ask("VADD k REDUCE 2049 FP32", "AAAA".repeat(2049), "a")).toContain("above 4194304");
  expect(await ask("VADD k STORED short element")).toBe("-ERR invalid vector specification");
  expect(await ask("EXISTS k")).toBe(0);
  expect(await ask("VADD k VALUES 1 1 a SETATTR", `{"a":[${"1,".repeat(50_000)}1]}`)).toBe(1);
  expect(await ask("VSIM k ELE a FILTER", `${"1 in .a or ".repeat(99)}1`)).toContain(
    "too much work",
  );
  expect(await ask("VSIM k ELE a FILTER", "(".repeat(262_145))).toContain("at most 262144 bytes");
  expect(await ask("VSIM k ELE a FILTER", `${"(".repeat(50_000)}1${")".repeat(50_000)}`)).toEqual([
    "a",
  ]);
});

test("FILTER counts conversions and repeated comparisons as work", async () => {
  const attributes = { h: "0x1p-1000", a: Array(5000).fill(1), s: `${"b".repeat(50_000)}c` };
  await ask("VADD k VALUES 1 1 a SETATTR", JSON.stringify(attributes));
  const search = (filter: string) => ask("VSIM k ELE a FILTER", filter);
  for (const filter of [".h in .a", `${".h+".repeat(5000)}1`, `"${"b".repeat(2000)}ac" in .s`])
    expect(await search(filter)).toContain("too much work");
  expect(await search(`"${"b".repeat(99)}c" in .s and "" in .s and .h > 0`)).toEqual(["a"]);
  expect(await search(`"${"b".repeat(99)}d" in .s`)).toEqual([]);
});

test("a long FILTER makes the search of a small set a long job", async () => {
  await addAround(20);
  using steps = spyOn(storeOf().jobs, "steps");
  for (const count of [1, 20_000]) await ask("VSIM k ELE 0 FILTER", `${"1+".repeat(count)}1`);
  const [short, long] = steps.mock.calls.map(([{ size }]) => size);
  expect(short).toBeLessThan(LONG_ELEMENTS);
  expect(long).toBeGreaterThan(LONG_ELEMENTS);
});

test.each([2, 8200])(
  "lists and distances of %d dimensions read no attributes",
  async (count) => {
    const add = (name: number) => ["VADD", "k", "FP32", "AAAA".repeat(count), `${name}`, "NOQUANT"];
    await askAll(
      dkv.port,
      Array.from({ length: 128 }, (_, at) => add(at)),
    );
    for (let at = 0; at < 8; at++) await ask(`VSETATTR k ${at}`, "a".repeat(100_000));
    using chains = spyOn(storeOf().vectorSet.parts, "readChain");
    expect(await askAll(dkv.port, [add(128)])).toEqual([1]);
    expect(await ask("VSIM k FP32", "AAA\xc1".repeat(count), "EPSILON", "0.1")).toEqual([]);
    expect(
      chains.mock.results.filter(({ value }) => (value as Buffer).length > 100_000).length,
    ).toBe(0);
  },
  120_000,
);

test(`malformed filters, attributes and payloads get an answer, seed ${SEED}`, async () => {
  const random = new SimRandom(SEED);
  const kindsOf = async (requests: string[][]) =>
    new Set((await askAll(dkv.port, requests)).map((reply) => `${reply}`.slice(0, 12)));
  expect(await kindsOf(filterRequests(random, 1000))).toEqual(
    new Set(["1", "0", "", "a", "-ERR syntax "]),
  );
  const restores = Array.from({ length: 400 }).flatMap(() => {
    const body = Buffer.from(REDUCED, "hex");
    body[10 + random.below(body.length - 10)] = random.below(random.pick([8, 256]));
    return [
      ["RESTORE", "k", "0", payloadOf(body), "REPLACE"],
      ["VSIM", "k", "VALUES", "2", "1", "1"],
    ];
  });
  expect([...(await kindsOf(restores))]).toEqual(expect.arrayContaining(["OK", "-ERR Bad dat"]));
  expect(await checkIndexes(storeOf())).toEqual([]);
});

test.each<[string, (set: VectorSet) => unknown]>([
  ["wrong code", (set) => set.replace(0, { ...set.element(0), vector: set.element(1).vector })],
  ["no name leads", (set) => set.replace(0, set.element(1))],
  ["do not add up", (set) => set.root.listedCount--],
  ["elements instead of", (set) => set.root.count++],
])("dkv check finds damage: %s", async (problem, damage) => {
  await new VectorSetModel(new SimRandom(SEED)).write(dkv.port, 250);
  await withSet("vectors", (set) => {
    damage(set);
    set.save();
  });
  const problems = await checkIndexes(storeOf());
  await dkv.stop();
  const { damage: ofFiles } = checkOf(dkv.fileSystem);
  dkv = await new StartingNode(imageOf({})).start();
  expect(JSON.stringify(ofFiles.length > 0 ? ofFiles : problems)).toContain(problem);
});
