/** Idempotent producers on a cluster: the format's gate, a model, payloads and expiry. The replies are in golden/redis-8. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { RdbReader } from "../../../src/rdb/rdb-reader.ts";
import { readStream } from "../../../src/rdb/rdb-stream.ts";
import { StreamOutline } from "../../../src/tools/import/value-commands.ts";
import { SimRandom } from "../../sim/random.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { runDkv } from "../../support/managed-dkv.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
/** After an entry of this time, IDs count up, and no name expires. */
const FAR = "9000000000000";

let cluster: PlainCluster;
beforeAll(async () => {
  cluster = await PlainCluster.start();
}, 120_000);
afterAll(() => cluster?.stop());

const wordsOf = (line: string | string[]) => (Array.isArray(line) ? line : line.split(" "));
const ask = (...lines: (string | string[])[]) => askAll(cluster.replica.port, lines.map(wordsOf));

/** Producers, names, names added and duplicates. */
async function countsOf(key: string): Promise<number[]> {
  const info = `${await ask(`XINFO STREAM ${key}`)}`;
  return [...info.matchAll(/[pi]ids-\w+,(\d+)/g)].map(([, count]) => Number(count));
}

/** Returns the payload with which an import begins a large stream. */
function outlineOf(payload: string): string {
  const bytes = Buffer.from(payload, "latin1");
  const outline = new StreamOutline();
  for (const part of readStream(new RdbReader(bytes.subarray(1), () => undefined), bytes[0]!))
    outline.add(part);
  return outline.payload().toString("latin1");
}

test(`XADD IDMP equals a model through a failover, COPY, RESTORE and an import, seed ${SEED}`, async () => {
  const random = new SimRandom(SEED);
  const producers = ["p", "pp", "\xff", "q".repeat(1990)];
  const model = producers.map(() => new Map<string, string>());
  let [added, duplicates] = [0, 0];
  const restore = async (convert: (payload: string) => string) => {
    const payload = convert(`${await ask("DUMP s")}`);
    const replies = await ask(
      ["RESTORE", "s", "0", payload, "REPLACE"],
      `XSETID s ${FAR}-${added}`,
    );
    expect(replies).toEqual(["OK", "OK"]);
  };
  await ask(`XADD s ${FAR}-0 f v`, "XCFGSET s IDMP-MAXSIZE 20");
  for (const disturb of [
    () => ask("COPY s t", "RENAME t s"),
    () => cluster.failOver(),
    () => restore(String),
    () => restore(outlineOf),
    () => ask("XTRIM s MAXLEN 0"),
  ]) {
    const steps = Array.from({ length: 150 }, () => {
      const at = random.between(0, 99) % producers.length;
      const [names, name] = [model[at]!, `${random.between(0, 40)}`];
      if (names.has(name)) duplicates++;
      else names.set(name, `${FAR}-${++added}`);
      if (names.size > 20) names.delete(names.keys().next().value!);
      return { line: `XADD s MAXLEN 5 IDMP ${producers[at]} ${name} * f v`, id: names.get(name)! };
    });
    expect(await ask(...steps.map(({ line }) => line))).toEqual(steps.map(({ id }) => id));
    await disturb();
    const tracked = model.reduce((sum, { size }) => sum + size, 0);
    expect(await countsOf("s")).toEqual([producers.length, tracked, added, duplicates]);
  }
}, 120_000);

test("a name expires, and new names free the space of expired ones", async () => {
  const adds = (length: number, producer: string) =>
    Array.from({ length }, (_, at) => `XADD e MAXLEN 0 IDMP ${producer}${at} i * f v`);
  await ask("CONFIG SET stream-idmp-duration 1", "CONFIG GET stream-idmp-duration");
  await ask("MULTI", ...adds(40, "p".repeat(1000)), "XADD e IDMP q0 i * f v", "EXEC");
  const [before] = await ask("MEMORY USAGE e");
  await until("all have expired", async () => `${await countsOf("e")}` === "0,0,41,0");
  await ask(...adds(20, "q"));
  expect((await countsOf("e")).slice(2)).toEqual([61, 0]);
  expect(Number(await ask("MEMORY USAGE e"))).toBeLessThan(Number(before) / 2);
}, 120_000);

test("a stream without entries keeps its names", async () => {
  const add = "XADD empty MAXLEN 0 IDMP p i * f v";
  expect(await ask(`XADD empty ${FAR}-0 f v`, add, add)).toEqual(
    [0, 1, 1].map((sequence) => `${FAR}-${sequence}`),
  );
});

test("IDMPAUTO tells long values apart, and a long name is refused", async () => {
  const long = "x".repeat(300_000);
  const adds = ["a", "b", "a"].map((end) => `XADD l IDMPAUTO p * f ${long}${end}`);
  expect(await ask(`XADD l ${FAR}-0 f v`, ...adds, `XADD l IDMP p ${long} * f v`)).toEqual([
    ...[0, 1, 2, 1].map((sequence) => `${FAR}-${sequence}`),
    expect.stringContaining("at most 2000 bytes"),
  ]);
});

test("an export brings the names to a new directory, or fails", async () => {
  const root = mkdtempSync(`${tmpdir()}/dkv-producers-`);
  const addAt = async (name: string) => {
    const server = await DkvProcess.start({ directory: `${root}/${name}`, arguments: [] });
    try {
      await until(
        "it has loaded",
        async () => Number(await askAll(server.port, [["DBSIZE"]])) >= 0,
      );
      const lines = [`XADD s ${FAR}-0 f v`, "XADD s IDMP p i * f v"];
      const [first, id] = await askAll(server.port, lines.map(wordsOf));
      return { isNew: first === `${FAR}-0`, id };
    } finally {
      await server.kill();
    }
  };
  try {
    const id = `${FAR}-1`;
    expect(await addAt("a")).toEqual({ isNew: true, id });
    mkdirSync(`${root}/b`);
    const words = ["export", `${root}/a`, `${root}/b/dump.rdb`];
    expect((await runDkv([...words, "--for", "redis-7.4"])).stderr).toContain("--drop producers");
    expect((await runDkv(words)).exitCode).toBe(0);
    const loaded = await addAt("b");
    expect(loaded).toEqual({ isNew: false, id });
  } finally {
    rmSync(root, { recursive: true });
  }
}, 120_000);
