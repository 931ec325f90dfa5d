/** The data of released versions opens whole. Reading leaves its format, and the first write raises it. */

import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { Redis } from "ioredis";
import { WRITTEN_FORMAT } from "../../src/base/record/formats.ts";
import { FORMAT_MAX } from "../../src/wal/frame.ts";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";
import { runTool } from "../support/tool.ts";
import { FAR_MS, MEMBERS } from "./format-2-commands.ts";
import { askOf, formatIn, OLD_DATA, type OldData } from "./old-data.ts";

setDefaultTimeout(120_000);

let dkv: ManagedDkv;
let client: Redis;
afterEach(async () => {
  client?.disconnect();
  await dkv.dispose();
});

const ask = async (line: string) => `${await askOf(client)(line)}`;
const check = () => runDkv(["check", dkv.directory]);

async function unpack(data: OldData): Promise<void> {
  dkv = ManagedDkv.prepare(["--maxmemory", "128mb"]);
  await data.unpack(dkv.directory);
}

async function start(): Promise<void> {
  await dkv.restart();
  client = new Redis(dkv.port, { protocol: 2 });
}

async function killAndStart(): Promise<void> {
  client.disconnect();
  await dkv.kill();
  await start();
}

/** Writes that continue the records in a format's directory. They leave what expectWhole() reads. */
const WRITES: Readonly<Record<number, () => Promise<void>>> = {
  async 2() {
    // Each of these comes right after a whole member of format 2.
    const added = MEMBERS.filter(({ length }) => length > 512).map((each) =>
      each.padEnd(9000, "!"),
    );
    for (const key of ["sorted set", "built by a job"]) {
      for (const member of added) await client.zadd(key, 0, member);
      expect(await client.zrange(key, 0, -1)).toEqual([...MEMBERS, ...added].sort());
      expect(await client.zrem(key, ...added)).toBe(added.length);
    }
  },
  async 4() {
    for (const line of [
      ...["HSET hash new 1", "HDEL hash new", "RPUSH list new", "RPOP list"],
      "XREADGROUP GROUP workers ada COUNT 1 STREAMS stream >",
      "XCLAIM stream workers idle 0 15-0",
      "XACK stream workers 15-0",
    ])
      expect(await askOf(client)(line), line).toBeTruthy();
  },
  async 5() {
    await ask("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC");
    await until(
      "the document is found",
      async () => (await ask("FT.SEARCH i @n:[1] NOCONTENT")) === "1,doc",
    );
  },
  async 7() {
    await ask("TS.ADD heat 1 20 LABELS room hall");
    expect(await ask("TS.MGET FILTER room=hall")).toBe("heat,,1,20");
  },
};

test.each([...OLD_DATA])("$name opens whole, and only a write raises it", async (data) => {
  await unpack(data);
  expect(await check()).toMatchObject({ exitCode: 0 });
  await start();
  await data.expectWhole(client);
  expect(await client.del("missing")).toBe(0);
  expect(await ask("INFO dkv")).toContain(`data_format:${data.format}\r`);
  expect(formatIn(dkv.directory)).toBe(data.format);

  expect([await ask("SET new 1"), await ask("DEL new")]).toEqual(["OK", "1"]);
  expect(formatIn(dkv.directory)).toBe(WRITTEN_FORMAT);
  if (data === OLD_DATA[data.format - 1]) await WRITES[data.format]?.();
  await killAndStart();
  await data.expectWhole(client);
  expect(await ask("INFO dkv")).toMatch(/data_format:12\r.*data_oldest_version:0\.14\.0\r/s);
  client.disconnect();
  expect(await dkv.terminate()).toBe(0);
  expect(await check()).toMatchObject({ exitCode: 0 });
});

test("an export of a directory raises nothing", async () => {
  await unpack(OLD_DATA[2]!);
  const file = `${dkv.directory}/exported.rdb`;
  await runTool(["export", dkv.directory, file]);
  expect(Bun.file(file).size).toBeGreaterThan(1000);
  expect(formatIn(dkv.directory)).toBe(3);
});

test.each([
  [
    8,
    ["TS.ADD s 450 450 ON_DUPLICATE LAST", "TS.ADD s 1000 1000"],
    ["TS.GET sum", "TS.GET var.p", "TS.GET twa"],
    ["0,124750", "0,20833.25", "0,500"],
  ],
  [
    9,
    ["APPEND short c", "SETBIT long 9000 1"],
    ["GETRANGE short -2 -1", "BITCOUNT long", "PEXPIRETIME short"],
    ["ac", "4", `${FAR_MS}`],
  ],
  [
    10,
    ["HINCRBY hash a 1", "PERSIST edited"],
    ["HGET hash a", "TTL edited", "STRLEN edited"],
    ["2", "-1", "1001"],
  ],
  [11, ["XADD jobs IDMP p i * a b", "XADD jobs IDMP p i * a b"], ["XLEN jobs"], ["2"]],
])(
  "the keys of format %d take changes as their first writes",
  async (format, writes, reads, replies) => {
    await unpack(OLD_DATA[format - 1]!);
    await start();
    for (const line of writes) await ask(line);
    expect(formatIn(dkv.directory)).toBe(WRITTEN_FORMAT);
    await killAndStart();
    expect(await Promise.all(reads.map(ask))).toEqual(replies);
  },
);

test("finalizing raises a directory without a write", async () => {
  await unpack(OLD_DATA[9]!);
  await start();
  const finalize = (...flags: string[]) =>
    runDkv(["cluster", "finalize", "-p", `${dkv.port}`, ...flags]);
  expect(await ask("INFO dkv")).toContain("data_oldest_version:0.11.0\r");
  expect(await finalize()).toMatchObject({ exitCode: 2, stderr: expect.stringContaining("--yes") });
  expect(formatIn(dkv.directory)).toBe(10);

  expect(await finalize("--yes")).toMatchObject({ exitCode: 0 });
  await killAndStart();
  expect(formatIn(dkv.directory)).toBe(FORMAT_MAX);
  expect((await finalize()).stdout).toStartWith(`data format ${FORMAT_MAX}, finalized`);
});

test("a new directory is finalized from its start, also if it restarts before its first write", async () => {
  dkv = ManagedDkv.prepare();
  await start();
  await killAndStart();
  expect(await ask("INFO dkv")).toContain(`data_format:${FORMAT_MAX}\r`);
});
