/** A real ZooKeeper server, started by the Debian package's script, whose disk is full for a while. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { createClient } from "node-zookeeper-client";
import { until } from "../support/dkv-cluster.ts";
import { modeOf, untilServing, whyNoZookeeper, ZookeeperProcess } from "../support/zookeeper.ts";

const SCRIPT = join(import.meta.dirname, "../../deploy/debian/zookeeper");
const JAVA_TOOL_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData";
/** Crosses a page of the log, and fits the server's buffer: so a part of it is written, and all of it is kept. */
const VALUE = Buffer.alloc(6000, "v");
const FOLLOW_MS = 2000;
const directory = mkdtempSync(join(tmpdir(), "dkv-full-zookeeper-"));
const servers = [1, 2, 3].map((id) => new ZookeeperProcess(join(directory, `${id}`)));
const [full, ...others] = servers as [ZookeeperProcess, ...ZookeeperProcess[]];

function succeeds(...command: string[]): boolean {
  return Bun.spawnSync(command).exitCode === 0;
}

const isMounted = succeeds("mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", full.dataDirectory);
const MISSING = isMounted ? whyNoZookeeper() : "only root may mount a small disk";
if (MISSING !== "") console.warn(`skipped: a ZooKeeper server on a full disk: ${MISSING}`);

async function start(...started: ZookeeperProcess[]): Promise<void> {
  const env = { ...process.env, JAVA_TOOL_OPTIONS };
  for (const server of started) {
    writeFileSync(join(server.dataDirectory, "initialize"), "");
    server.spawn(["sh", SCRIPT, server.configFile], { env });
  }
  for (const server of started) await untilServing(server);
}

function connect({ clientPort }: ZookeeperProcess) {
  const client = createClient(`127.0.0.1:${clientPort}`);
  client.connect();
  return client;
}

afterAll(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  if (isMounted) succeeds("umount", full.dataDirectory);
  rmSync(directory, { recursive: true });
});

test.skipIf(MISSING !== "")(
  "a server keeps what it has logged after its disk was full",
  async () => {
    for (const [at, server] of servers.entries()) server.configure(at + 1, servers);
    await start(...others);
    await start(full);
    const client = connect(others[0]!);
    const write = () => promisify(client.setData).call(client, "/", VALUE);
    await write();
    await Bun.sleep(FOLLOW_MS);

    const filler = join(full.dataDirectory, "filler");
    succeeds("cp", "/dev/zero", filler);
    await until("the server has left", async () => {
      await write();
      return (await modeOf(full)) === undefined;
    });
    rmSync(filler);
    await until("it is back, as under systemd", async () => {
      if (!full.isRunning) await start(full);
      return (await modeOf(full)) === "follower";
    });
    const { version } = await write();
    await Bun.sleep(FOLLOW_MS);
    client.close();

    // Beside an empty server, its own log is all there is.
    await full.kill();
    for (const other of others) await other.wipe();
    await start(full, others[0]!);
    const reader = connect(full);
    const stat = await promisify(reader.exists).call(reader, "/");
    reader.close();
    expect(stat.version).toBe(version);
  },
  240_000,
);
