/** The warm-up in real processes. */
import { afterEach, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DATA_BYTES_MIN } from "../../../src/app/warm-up/warm-up.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { PlainCluster } from "../../support/plain-cluster.ts";

const TIMEOUT_MS = 180_000;
const VALUE = "v".repeat(1 << 16);
const KEY_COUNT = DATA_BYTES_MIN / VALUE.length + 1;
const FILL = Array.from({ length: KEY_COUNT }, (_, key) => ["SET", `own:${key}`, VALUE]);
const ended: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const end of ended.splice(0).reverse()) await end();
});

function reportIn(output: string): { commands: number; endedBy?: string } {
  expect(output).toContain('"warmed up"');
  return JSON.parse(output.split("\n").find((line) => line.includes('"warmed up"'))!);
}

function hasScratchFile(pid: number): boolean {
  return Bun.spawnSync(["ls", "-l", `/proc/${pid}/fd`]).stdout.includes("dkv-scratch");
}

test.each([
  ["auto", "always"],
  ["epoll", "everysec"],
])(
  "a restarted server with data runs the whole warm-up, which leaves no trace (%s, %s)",
  async (api, policy) => {
    const root = fs.mkdtempSync(join(tmpdir(), "dkv-warm-"));
    ended.push(() => fs.rmSync(root, { recursive: true, force: true }));
    const start = async () => {
      const server = new DkvProcess({
        directory: join(root, "data"),
        arguments: [
          ...["--multiplexing-api", api, "--appendfsync", policy, "--maxmemory", "512mb"],
          ...["--engine-warm-up-ms", "60000", "--rename-command", "HGETALL", "OTHER"],
        ],
      });
      ended.push(() => server.kill());
      await server.ready();
      return server;
    };
    const empty = await start();
    expect(empty.output).not.toContain("warmed up");
    await askAll(empty.port, FILL);
    await empty.terminate();

    const server = await start();
    const { commands, endedBy } = reportIn(server.output);
    expect(commands).toBeGreaterThan(10_000);
    expect(endedBy).toBeUndefined();
    const [info, size] = await askAll(server.port, [["INFO", "everything"], ["DBSIZE"]]);
    expect(Number(size)).toBe(KEY_COUNT);
    expect(info).toContain("keyspace_hits:0\r");
    expect(info).toMatch(/log_written_frame:(\d+)\r\nlog_durable_frame:\1\r/);
    expect(info).not.toContain("cmdstat_set");
    await until(
      "the scratch files are closed",
      async () => !hasScratchFile(server.pid),
      () => server.output,
    );
    expect(await server.terminate()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a replica warms up when its data has grown, and the writer does not",
  async () => {
    const cluster = await PlainCluster.start([
      "--engine-warm-up-ms",
      "60000",
      "--maxmemory",
      "1gb",
    ]);
    ended.push(() => cluster.stop());
    const { writer, replica } = cluster;
    // One warm-up shows as much as two.
    await cluster.nodes.find((node) => node !== writer && node !== replica)!.kill();
    await writer.pipeline(FILL);
    await replica.untilLogged(/warm(ed)? up/);
    // A single scratch server runs fewer.
    expect(reportIn(replica.output).commands).toBeGreaterThan(22_000);
    expect(writer.output).not.toContain("warmed up");
    expect(Number(await replica.ask("DBSIZE"))).toBe(KEY_COUNT);
  },
  TIMEOUT_MS,
);
