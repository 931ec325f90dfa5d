/** The rows of the benchmark commands do their work on dkv, and the tool reports them. No figure is judged. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chooseData, labelOf, SMOKE_SIZES, specsOf } from "../../bench/commands/catalog.ts";
import type { RowResult } from "../../bench/commands/commands-report.ts";
import { MeasuredServer } from "../../bench/commands/measured-server.ts";
import { type CommandRow, row } from "../../bench/commands/row.ts";
import { RowClient } from "../../bench/commands/row-client.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { ownPorts } from "../support/ports.ts";
import { askText, RawConnection } from "../support/raw-connection.ts";
import { runProgram } from "../support/tool.ts";

const BENCH = [process.execPath, join(import.meta.dir, "../../bench/main.ts"), "commands"];

let server: ManagedDkv;
let client: RowClient;
let observer: RawConnection;

beforeAll(async () => {
  server = await ManagedDkv.start(["--appendfsync", "everysec"]);
  client = await RowClient.open(server.port, { connections: 1, pipeline: 8 });
  observer = await RawConnection.open(server.port);
});

afterAll(async () => {
  client.close();
  observer.close();
  await server.dispose();
});

async function logBytes(): Promise<number> {
  return Number(/log_bytes_written:(\d+)/.exec(await askText(observer, "INFO", "dkv"))![1]);
}

/** The second pass shows a row that has work only once. */
async function check(checked: CommandRow): Promise<void> {
  const isWrite = !checked.isRead && specsOf(checked).some(({ mayWrite }) => mayWrite);
  const requests = client.requestsMax(checked);
  const noMeter = () => Promise.resolve(0);
  await client.pass(checked, requests, noMeter);
  const logged = await client.pass(checked, requests, isWrite ? logBytes : noMeter);
  if (isWrite && logged === 0) throw new Error("the write has logged nothing");
  await client.checkData();
}

for (const data of chooseData(SMOKE_SIZES))
  test(`each row of ${data.name}, ${data.size.name}, does work and keeps the data`, async () => {
    await client.load(data);
    const failures: string[] = [];
    for (const each of data.rows)
      await check(each).catch((error) => failures.push(`${labelOf(each)}: ${error.message}`));
    expect(failures).toEqual([]);
  });

test.each([
  ["WRONGTYPE", row("GET <key>")],
  ["WRONGTYPE", row("SCARD <key>", { after: ["GET <key>"] })],
  ["no work", row("GET <new>")],
  ["no work", row("SMEMBERS <new>")],
  ["no work", row("SMISMEMBER <key> <new>")],
  ["no work", row("SREM <key> <member>")],
  ["no work", row("TYPE <new>", { reply: /set/ })],
  ["logged nothing", row("LTRIM <new> 0 1")],
  ["has changed", row("SADD <key> <n>")],
])("a wrong row fails with %s: %j", async (reason, wrong) => {
  await client.load(chooseData(SMOKE_SIZES, ["set:"])[0]!);
  expect(await check(wrong).catch(String)).toContain(reason);
});

const hasRedis = Bun.which("redis-server") !== null;
if (!hasRedis) console.log("skipped: the smoke benchmark needs redis-server");

test.skipIf(!hasRedis)(
  "bench commands ranks the worst first, and gives no ratio where the peer lacks a command",
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "dkv-bench-test-"));
    try {
      const out = join(directory, "run.json");
      const flags = [
        "--smoke",
        "--only",
        "string:get,json.type,list:dump",
        "--dir",
        directory,
        "--out",
        out,
      ];
      const { status, stdout, stderr } = await runProgram([...BENCH, ...flags, ...ownPorts()]);
      expect(status, stderr).toBe(0);
      expect(stdout).toMatch(/^JSON.TYPE, .* [\d.]+ +- +-$/m);
      expect(stdout).toContain("6 rows, 4 with a ratio");
      const { rows, budgets } = await Bun.file(out).json();
      const compared = rows.slice(0, 4) as RowResult[];
      for (const { ratio, micros } of compared)
        expect((ratio * micros[1]!) / micros[0]!).toBeCloseTo(1);
      const ratios = compared.map(({ ratio }) => ratio);
      expect(ratios).toEqual(ratios.toSorted((a, b) => b - a));
      expect(budgets[0].measured ** 4 / ratios.reduce((a, b) => a * b)).toBeCloseTo(1);
      expect(await Bun.file(join(directory, "run.svg")).text()).toContain("DUMP, list of 200");
    } finally {
      rmSync(directory, { recursive: true });
    }
  },
);

test("a row that ends its connection fails alone", async () => {
  const { port } = server;
  const unmeasured = { port, settle: () => undefined, cpuSeconds: () => 0 };
  const own = await RowClient.open(port, { connections: 1, pipeline: 8 });
  const measured = new MeasuredServer(unmeasured, own);
  const [data] = chooseData(SMOKE_SIZES, ["get"]);
  const [ending, next] = [row("QUIT"), row("PING")];
  for (const each of [ending, next]) await measured.sample(data, each, 0);
  expect([...measured.failures.keys()]).toEqual([ending]);
  expect([...measured.samples.keys()]).toEqual([next]);
});
