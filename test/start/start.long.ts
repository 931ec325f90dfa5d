/** start() beyond what fits into `npm test`: sets, every way to end, many at once, the examples of its page, its benchmark. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { start } from "dkv";
import { createClient } from "redis";
import { NodeProcess } from "../../scripts/start/node-process.ts";
import { reservePort } from "../../scripts/start/ports.ts";
import { AnsweredWrites } from "../support/answered-writes.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { runCommand } from "../support/managed-dkv.ts";
import { askValue, nextValue, RawConnection } from "../support/raw-connection.ts";
import { isRunning, listenersOf, Project, parentOf, ROOT } from "./project.ts";

const TEST_MS_MAX = 400_000;

setDefaultTimeout(TEST_MS_MAX);

test("a single server comes back from killWriter with its port and data", async () => {
  await using dkv = await start({ http: true, directives: { "latency-tracking": false } });
  const [node] = dkv.nodes;
  const { pid } = node;
  expect(await askAll(dkv.port, [["SET", "key", "value"]])).toEqual(["OK"]);
  expect(await dkv.killWriter()).toBe(node);
  expect([isRunning(pid), isRunning(node.pid)]).toEqual([false, true]);
  expect(await (await fetch(`${dkv.httpUrl}/kv/key`)).text()).toBe("value");
  expect(readFileSync(node.logFile, "utf8")).not.toContain('"stopping"');

  await node.kill();
  await expect(dkv.writer()).rejects.toThrow("too few nodes run");
  await Promise.all([node.start(), node.start()]);
  const asked = [
    ["GET", "key"],
    ["CONFIG", "GET", "latency-tracking"],
  ];
  expect(await askAll(dkv.port, asked)).toEqual(["value", ["latency-tracking", "no"]]);
});

test("killWriter loses no answered write, and the set's address leads to the next writer", async () => {
  await using dkv = await start({ nodes: 3 });
  const writer = await dkv.writer();
  expect(listenersOf(writer.pid)).toEqual(["127.0.0.1"]);
  expect(listenersOf(parentOf(writer.pid))).toEqual(["127.0.0.1"]);
  const writes = new AnsweredWrites();
  writes.start([dkv, ...dkv.nodes]);
  try {
    await writes.untilMore(50);
    expect(await dkv.killWriter()).toBe(writer);
    expect(isRunning(writer.pid)).toBe(false);
    const [role] = await askAll(dkv.port, [["ROLE"]]);
    expect(role[0]).toBe("master");
    await writes.untilMore(50);
  } finally {
    await writes.stop();
  }
  await writes.expectAll(dkv);
  await expect(dkv.killWriter()).rejects.toThrow("no other node could become the primary");

  await dkv.stop();
  expect(dkv.nodes.filter((node) => isRunning(node.pid) || existsSync(node.directory))).toEqual([]);
  await expect(dkv.writer()).rejects.toThrow("it has been stopped");
});

test("a set keeps its writes and a stock client through five kills, and through the loss of all nodes", async () => {
  await using dkv = await start({ nodes: 3, password: "p@ss/word", http: true });
  const client = createClient({ url: dkv.url }).on("error", () => undefined);
  const writes = new AnsweredWrites([["AUTH", "p@ss/word"]]);
  writes.start([dkv]);
  try {
    await client.connect();
    for (let round = 1; round <= 5; round++) {
      await writes.untilMore(20);
      const killed = await dkv.killWriter();
      expect(await dkv.writer()).not.toBe(killed);
      expect(await client.incr("rounds")).toBe(round);
      expect((await fetch(dkv.consoleUrl!)).status).toBe(200);
      await killed.start();
    }
    for (const node of dkv.nodes) await node.kill();
    for (const node of dkv.nodes) await node.start();
    await writes.untilMore(20);
  } finally {
    client.destroy();
    await writes.stop();
  }
  for (const node of dkv.nodes) await writes.expectAll(node);
});

test.each([1, 3] as const)(
  "a failed start of %d rejects with the server's message",
  async (nodes) => {
    const failed = start({ nodes, directives: { maxmemroy: "1gb" } });
    await expect(failed).rejects.toThrow("Did you mean 'maxmemory'?");
  },
);

test("with a gateway, one connection outlasts killWriter", async () => {
  await using dkv = await start({ gateway: true, password: "word" });
  const client = await RawConnection.open(dkv.port);
  expect(await askValue(client, "GET", "count")).toStartWith("-NOAUTH");
  await askValue(client, "AUTH", "word");
  expect(await askValue(client, "INCR", "count")).toBe(1);
  await dkv.killWriter();
  expect(await askValue(client, "INCR", "count")).toBe(2);
  await dkv.stop();
  expect(await nextValue(client)).toBe("(closed)");
  await expect(start({ gateway: true, nodes: 1 })).rejects.toThrow("needs a replica set");
});

test("stop ends a request that is under way", async () => {
  const dkv = await start();
  const outcome = dkv.killWriter().catch((error: Error) => error.message);
  await dkv.stop();
  expect(await outcome).toContain("it has been stopped");
  expect(existsSync(dkv.nodes[0].directory)).toBe(false);
});

test("eight servers that start at once get ports of their own", async () => {
  await using stack = new AsyncDisposableStack();
  const all = await Promise.all(Array.from({ length: 8 }, async () => stack.use(await start())));
  for (const { port } of all) expect(await askAll(port, [["INCR", "starts"]])).toEqual([1]);
});

describe.each([
  ["Node", "node"],
  ["Bun", process.execPath],
])("a parent in %s", (_, runtime) => {
  test("ends by itself without stop(), and leaves nothing", async () => {
    using project = new Project();
    const { child, port, killWriter } = await project.startParent(runtime);
    const pids = await killWriter();
    const [databases] = await askAll(port, [["CONFIG", "GET", "databases"]]);
    expect(databases).toEqual(["databases", "16"]);
    await child.stdin.end();
    expect(await child.exited).toBe(0);
    await project.expectNothingLeft(pids);
  });

  test.each([
    ["SIGKILL", 3],
    ["SIGINT", 1],
  ])("leaves nothing when its whole process group gets %s", async (signal, nodes) => {
    using project = new Project();
    const { child, pids } = await project.startParent(runtime, { nodes });
    process.kill(-child.pid, signal);
    await project.expectNothingLeft(pids);
  });

  test("leaves nothing when it dies during start()", async () => {
    using project = new Project();
    const program = `require("dkv").start();
      while (require("node:fs").readdirSync(process.env.TMPDIR).every((name) => !name.startsWith("dkv-")));
      process.kill(process.pid, "SIGKILL");`;
    expect((await project.run(runtime, program)).stderr).toBe("");
    await until("the directory is gone", async () => project.leftovers.length === 0);
  });

  test("has nothing left when a start rejects", async () => {
    using project = new Project();
    const program = `require("dkv").start({ directives: { timeout: "x" } }).catch(() =>
      console.log(require("node:fs").readdirSync(process.env.TMPDIR).filter((name) => name.startsWith("dkv-")).length));`;
    expect((await project.run(runtime, program)).stdout).toBe("0\n");
  });

  test("loses the server of a worker thread that it terminates", async () => {
    using project = new Project();
    const program = `const { Worker, isMainThread, parentPort } = require("node:worker_threads");
      if (isMainThread) {
        const worker = new Worker(__filename).on("message", async (directory) => {
          await worker.terminate();
          while (require("node:fs").existsSync(directory)) await new Promise((resolve) => setTimeout(resolve, 20));
          console.log("gone");
        });
      } else {
        setInterval(() => undefined, 1000);
        require("dkv").start().then(({ nodes }) => parentPort.postMessage(nodes[0].directory));
      }`;
    expect((await project.run(runtime, program)).stdout).toBe("gone\n");
  });
});

test("a TMPDIR that is a file is refused, and stays", async () => {
  using project = new Project();
  const file = join(project.folder, "preload.js");
  const program = 'require("dkv").start().catch(({ message }) => console.log(message));';
  expect((await project.run("node", program, file)).stdout).toContain("(ENOTDIR): set TMPDIR");
  expect(existsSync(file)).toBe(true);
});

test("a node that is not ready in time is killed, and the error says so", async () => {
  using project = new Project();
  const node = new NodeProcess({
    directory: join(project.folder, "node"),
    configuration: "",
    port: await reservePort(),
    httpPort: undefined,
    flags: [],
    onExit: () => undefined,
  });
  await expect(node.start(0)).rejects.toThrow("the server was not ready after 0 s");
  expect(isRunning(node.pid!)).toBe(false);
});

test("a supervisor that gets kill -9 leaves nothing", async () => {
  await using dkv = await start();
  const [{ pid, directory }] = dkv.nodes;
  process.kill(parentOf(pid), "SIGKILL");
  await until("the node is gone", async () => !isRunning(pid) && !existsSync(directory));
  await expect(dkv.writer()).rejects.toThrow("its supervisor has ended (SIGKILL)");
});

test.each([
  ["js", "counter.test.mjs", ["node", "--test"], /^\S pass 1$/m],
  ["ts", "failover.test.ts", [process.execPath, "test"], /^ 1 pass$/m],
])("the %s example of docs/in-tests.md passes", async (language, name, command, passed) => {
  using project = new Project();
  const page = readFileSync(join(ROOT, "docs/in-tests.md"), "utf8");
  writeFileSync(join(project.folder, name), page.split(`\`\`\`${language}\n`)[1]!.split("```")[0]!);
  const words = ["env", "-C", project.folder, ...command];
  const { exitCode, stdout, stderr } = await runCommand(words, { msMax: TEST_MS_MAX });
  expect(stdout + stderr).toMatch(passed);
  expect(exitCode).toBe(0);
});

test("the example of the README reads its write after the kill", async () => {
  using project = new Project();
  const page = readFileSync(join(ROOT, "README.md"), "utf8");
  writeFileSync(join(project.folder, "example.mjs"), page.split("```js\n")[1]!.split("```")[0]!);
  const words = ["env", "-C", project.folder, "node", "example.mjs"];
  const { exitCode, stdout, stderr } = await runCommand(words, { msMax: TEST_MS_MAX });
  expect(stdout, stderr).toBe("paid\n");
  expect(exitCode).toBe(0);
});

test("bench start --smoke measures a server and a set", async () => {
  using project = new Project();
  const out = join(project.folder, "results.json");
  const words = [process.execPath, join(ROOT, "bench/main.ts"), "start", "--smoke", "--out", out];
  expect(await runCommand(words, { msMax: TEST_MS_MAX })).toMatchObject({ exitCode: 0 });
  const { cells } = await Bun.file(out).json();
  expect(cells.map(({ cpuMs }) => cpuMs > 0)).toEqual([true, true]);
});
