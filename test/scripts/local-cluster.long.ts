/** `npm run cluster`, with one small set: up, a set added, a node killed, Ctrl-C, and up again with what was written. */

import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ClusterDirectory } from "../../scripts/cluster-directory.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { FollowedProcess } from "../support/followed-process.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { RawConnection } from "../support/raw-connection.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: a cluster by one command: ${MISSING}`);

// Longer than until() waits, which then shows the output.
setDefaultTimeout(300_000);

const ROOT = join(import.meta.dirname, "..", "..");
const directory = mkdtempSync(join(tmpdir(), "dkv-local-cluster-"));
/** Of ZooKeeper, HTTP and peers. */
const OFFSETS = [181, 1000, 10_000];
const port = freePorts(2, OFFSETS);
let running: Bun.Subprocess | undefined;

afterAll(async () => {
  running?.kill("SIGTERM");
  await running?.exited;
  rmSync(directory, { recursive: true, force: true });
});

function start(flags: readonly string[] = []): FollowedProcess {
  const words = ["--dir", directory, "--port", `${port}`, "--sets", "1", "--nodes", "1", ...flags];
  const run = runScript(words);
  running = run.child;
  return run;
}

function runScript(words: readonly string[]): FollowedProcess {
  return new FollowedProcess([process.execPath, join(ROOT, "scripts", "cluster.ts"), ...words]);
}

async function processIdOf(node: number): Promise<number> {
  const [info] = await askAll(node, [["INFO", "server"]]);
  return Number(/process_id:(\d+)/.exec(`${info}`)![1]);
}

function isThere(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

test.skipIf(MISSING !== "")(
  "npm run cluster keeps its data over runs, and leaves no process",
  async () => {
    const first = start();
    await first.says("Ctrl-C ends all of it");
    expect(first.output).toContain("cluster ok: 1024 of 1024 slots served, 1 replica set, 1 node");
    const set = await runTool(["cli", "-p", `${port}`, "SET", "kept", "value"]);
    expect(set.stdout).toBe("OK\n");
    const added = runScript(["add", "--dir", directory, "--port", `${port}`]);
    await first.says(`node ${port + 1} is new`);
    // Fast moves end between two lines of progress.
    await added.says(/ of 512 slots are theirs|2 replica sets/);
    added.child.kill("SIGTERM");
    await added.exited();
    const pids = await Promise.all([0, 1].map((at) => processIdOf(port + at)));
    process.kill(pids[1]!, "SIGKILL");
    await first.says(`node ${port + 1} has ended (SIGKILL); to start it again: bin/dkv server `);
    first.child.kill("SIGINT");
    expect(await first.exited()).toBe(0);
    expect(pids.filter(isThere)).toEqual([]);
    const second = start();
    await second.says("Ctrl-C ends all of it");
    expect(second.output).toContain("1024 of 1024 slots served, 2 replica sets, 2 nodes");
    const got = await runTool(["cli", "-p", `${port}`, "GET", "kept"]);
    expect(got.stdout).toBe("value\n");
    second.child.kill("SIGTERM");
    expect(await second.exited()).toBe(0);
    expect(readFileSync(join(directory, `${port}.log`), "utf8")).toContain('"msg":"stopped"');
  },
);

test.skipIf(MISSING !== "")(
  "Ctrl-C ends npm run cluster before it serves, too, and leaves no process",
  async () => {
    const own = new ClusterDirectory(join(directory, "unfinished"), freePorts(2, OFFSETS));
    const place = ["--dir", own.path, "--port", `${own.firstPort}`];
    const run = runScript([...place, "--sets", "1", "--nodes", "2"]);
    running = run.child;
    await run.says("ZooKeeper at ");
    const log = Bun.file(own.logFile(own.firstPort));
    await until("a node has begun", async () => (await log.text()).includes("joining the cluster"));
    run.child.kill("SIGINT");
    expect(await run.exited()).toBe(0);
    expect(run.output).toEndWith("everything is synced\n");
    for (const port of [own.firstPort, own.firstPort + 1, own.zookeeperPort])
      await expect(RawConnection.open(port)).rejects.toThrow();
  },
);

test.skipIf(MISSING !== "")(
  "npm run cluster -- --mode plain serves at the addresses that it prints, and gets no second set",
  async () => {
    const first = freePorts(2, OFFSETS);
    const own = new ClusterDirectory(join(directory, "plain"), first);
    const place = ["--dir", own.path, "--port", `${first}`];
    const run = runScript([
      ...place,
      "--mode",
      "plain",
      "--nodes",
      "1",
      "--sentinel-port",
      `${first + 1}`,
    ]);
    running = run.child;
    await run.says("Ctrl-C ends all of it");
    expect(run.output).toContain(`redis://127.0.0.1:${first}\n`);
    expect(run.output).toContain(`mymaster: 127.0.0.1:${first + 1}\n`);
    expect(
      await askAll(first, [
        ["SELECT", "1"],
        ["MSET", "a", "1", "b", "2"],
      ]),
    ).toEqual(["OK", "OK"]);
    const [writer] = await askAll(first + 1, [["SENTINEL", "get-master-addr-by-name", "mymaster"]]);
    expect(writer).toEqual(["127.0.0.1", `${first}`]);
    const added = runScript(["add", ...place]);
    expect(await added.exited()).toBe(1);
    await added.says("Make it sharded first");
    run.child.kill("SIGINT");
    expect(await run.exited()).toBe(0);
    // The directory remembers its mode.
    const again = runScript([...place, "--sets", "2"]);
    expect(await again.exited()).toBe(1);
    await again.says("A plain cluster has one replica set");
  },
);

test("npm run cluster -- add says that a cluster has to run", async () => {
  const added = runScript(["add", "--dir", directory, "--port", `${freePort()}`]);
  expect(await added.exited()).toBe(1);
  await added.says("Start the cluster first: npm run cluster -- --dir ");
});

test("npm run cluster says what is wrong with its arguments, and which programs it needs", async () => {
  const wrong = start(["--sets", "0"]);
  expect(await wrong.exited()).toBe(1);
  const script = join(ROOT, "scripts", "cluster.ts");
  const none = Bun.spawnSync([process.execPath, script, "--dir", directory, "--port", `${port}`], {
    env: { ...process.env, PATH: "" },
  });
  expect(none.exitCode).toBe(1);
  expect(none.stderr.toString()).toContain(
    "apt-get install default-jre-headless libzookeeper-java",
  );
});
