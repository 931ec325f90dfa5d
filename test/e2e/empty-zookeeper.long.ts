/** Real ZooKeeper servers that are started by the Debian package's script. */
import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { modeOf, untilServing, whyNoZookeeper, ZookeeperProcess } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: real ZooKeeper servers: ${MISSING}`);

setDefaultTimeout(240_000);

const SCRIPT = join(import.meta.dirname, "../../deploy/debian/zookeeper");
const GUARD = join(import.meta.dirname, "../../deploy/helm/dkv/files/zookeeper-guard.sh");
const JAVA_TOOL_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData";
/** An election takes a fraction of a second. */
const ELECTION_MS = 5000;
const directory = mkdtempSync(join(tmpdir(), "dkv-empty-zookeeper-"));
const servers = [1, 2, 3].map((id) => new ZookeeperProcess(join(directory, `${id}`)));
const [stale, empty, current] = servers as [ZookeeperProcess, ZookeeperProcess, ZookeeperProcess];

function launch(server: ZookeeperProcess): void {
  server.spawn(["sh", SCRIPT, server.configFile], { env: { ...process.env, JAVA_TOOL_OPTIONS } });
}

/** SIGKILL would leave the script's child running. */
async function stop(server: ZookeeperProcess): Promise<void> {
  if (!server.isRunning) return;
  server.signal("SIGTERM");
  await server.exited();
}

/** Returns the output of the guard, whose server is a shell script. All other servers run. */
async function guarded(data: string, script: string): Promise<string> {
  using other = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const lines = `server.2=127.0.0.1:1:${other.port}`;
  return await Bun.$`sh -euc '. "$0"; guard "$@"' ${GUARD} ${data} 1 ${lines} sh -c ${script} ${data}`.text();
}

async function startEmptyBesideOne(): Promise<void> {
  await Promise.all([stop(empty), stop(current)]);
  await empty.wipe();
  launch(empty);
  await until("it runs", async () => existsSync(`${empty.dataDirectory}/version-2/acceptedEpoch`));
}

afterAll(async () => {
  await Promise.all(servers.map(stop));
  rmSync(directory, { recursive: true });
});

test.skipIf(MISSING !== "")("three empty servers form a new ensemble by themselves", async () => {
  for (const [at, server] of servers.entries()) server.configure(at + 1, servers);
  for (const server of servers) launch(server);
  for (const server of servers) await untilServing(server);
  expect(servers.map(({ isRunning }) => isRunning)).toEqual([true, true, true]);
});

test.skipIf(MISSING !== "").each([
  ["while it wrote its copy", "snapshot.100000000.tmp", 4, false],
  ["before it renamed its copy", "snapshot.100000000.tmp", undefined, false],
  ["before it stored its copy's epoch", "snapshot.100000000", undefined, true],
])("an empty server that has died %s starts again", async (_, name, length, hasData) => {
  await stop(empty);
  await empty.wipe();
  const [source, files] = [stale, empty].map((each) => join(each.dataDirectory, "version-2"));
  const snapshot = readdirSync(source).find((file) => file.startsWith("snapshot."));
  mkdirSync(files);
  writeFileSync(join(files, name), readFileSync(join(source, snapshot)).subarray(0, length));
  writeFileSync(join(files, "acceptedEpoch"), "1");
  writeFileSync(join(files, "currentEpoch"), "-1");
  const logged = readFileSync(empty.logFile, "utf8").length;
  launch(empty);
  await untilServing(empty);
  const log = readFileSync(empty.logFile, "utf8").slice(logged);
  expect(log.includes("This server has no data")).toBe(!hasData);
  expect(readdirSync(files)).not.toContain("snapshot.100000000.tmp");
});

test("an unfinished snapshot without an epoch is no data", async () => {
  const data = join(directory, "no-epoch");
  mkdirSync(join(data, "version-2"), { recursive: true });
  writeFileSync(join(data, "version-2", "snapshot.1.tmp"), "ZKSN");
  expect(await guarded(data, "true")).toContain("This server has no data");
});

test("a slow copy is not interrupted, though all other servers run", async () => {
  const data = join(directory, "slow");
  mkdirSync(join(data, "version-2"), { recursive: true });
  const server = `cd "$0/version-2"; [ ! -e ../started ] || exec ls; : >../started
    echo -1 >currentEpoch; : >snapshot.1.tmp; sleep 6; mv snapshot.1.tmp snapshot.1; echo 1 >currentEpoch; exec sleep 60`;
  expect(await guarded(data, server)).toEndWith("currentEpoch\nsnapshot.1\n");
});

test.skipIf(MISSING !== "")("an empty server does not elect the only other one", async () => {
  await startEmptyBesideOne();
  await Bun.sleep(ELECTION_MS);
  expect([await modeOf(stale), await modeOf(empty)]).toEqual([undefined, undefined]);
  launch(current);
  for (const server of servers) await untilServing(server);
});

test.skipIf(MISSING !== "")("it does after an operator has made the file initialize", async () => {
  await startEmptyBesideOne();
  await stop(empty);
  writeFileSync(`${empty.dataDirectory}/initialize`, "");
  launch(empty);
  await untilServing(empty);
  expect(existsSync(`${empty.dataDirectory}/initialize`)).toBe(false);
});
