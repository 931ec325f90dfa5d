/** Every argument of every command with extreme values, against real servers on which every unexpected error is fatal. */
import { afterEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  COMMANDS,
  FLAG_NOSCRIPT,
  FLAG_PUBSUB,
} from "../../../src/execution/table/command-table.ts";
import { askAll, DkvCluster } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { runTool } from "../../support/tool.ts";
import { ExtremeRun, ROUTES } from "./extreme-run.ts";

const TIME_MS = 1_200_000;
const REQUESTS_MIN = 50_000;
const LOG_CHARACTERS = 3000;
const NOT_IN_SCRIPTS = COMMANDS.filter(
  (spec) =>
    spec.hasKeys && spec.has(FLAG_NOSCRIPT) && !spec.has(FLAG_PUBSUB) && !spec.isScriptedSince72,
).map(({ name }) => name);
const NEEDS_LFU = "object|freq";

const cleanUps: (() => unknown)[] = [];

async function cleanUp(): Promise<void> {
  for (const each of cleanUps.splice(0).reverse()) await each();
}

async function expectClean(directory: string): Promise<void> {
  const { status, stdout, stderr } = await runTool(["check", directory]);
  expect(status, stdout + stderr).toBe(0);
}

afterEach(cleanUp);

test.each(Object.keys(ROUTES))(
  "a server answers extreme arguments %s, stays within its memory, and starts again",
  async (name) => {
    const root = mkdtempSync(join(tmpdir(), "dkv-extreme-"));
    cleanUps.push(() => rmSync(root, { recursive: true }));
    const options = { directory: join(root, "data"), arguments: ["--appendfsync", "no"] };
    let server = await DkvProcess.start(options);
    cleanUps.push(() => server.kill());
    const restart = async () => {
      const before = await askAll(server.port, [["DBSIZE"]]);
      await server.kill();
      await expectClean(options.directory);
      server = await DkvProcess.start(options);
      expect(await askAll(server.port, [["DBSIZE"]])).toEqual(before);
    };
    const run = new ExtremeRun(ROUTES[name]!, () => ({
      port: server.port,
      ports: [server.port],
      log: () => server.output.slice(-LOG_CHARACTERS),
    }));
    await run.runCommandsOnKeys();
    const refused = [NEEDS_LFU, ...(name === "in a script" ? NOT_IN_SCRIPTS : [])];
    expect(run.neverRight).toEqual(refused.sort());
    await restart();
    await run.runOtherCommands();
    await restart();
    expect(run.requests).toBeGreaterThan(REQUESTS_MIN);
  },
  TIME_MS,
);

test(
  "a replica forwards extreme arguments, and both nodes answer, stay within their memory and start again",
  async () => {
    const flags = [
      ...["--cluster-redirect", "forward", "--appendfsync", "no"],
      // A busy machine must not cause a failover.
      ...[
        "--cluster-lease",
        "5000",
        "--cluster-quorum-timeout",
        "25000",
        "--cluster-zookeeper-session-timeout",
        "20000",
      ],
    ];
    const cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2, flags });
    cleanUps.push(() => cluster.stop());
    const writer = await cluster.writerOf("k");
    const replica = cluster.nodes.find((node) => node !== writer)!;
    const run = new ExtremeRun(ROUTES["alone"]!, () => ({
      port: replica.port,
      ports: [writer.port, replica.port],
      log: () => cluster.nodes.map(({ output }) => output.slice(-LOG_CHARACTERS)).join("\n"),
    }));
    await run.runCommandsOnKeys();
    expect(run.neverRight).toEqual(["move", NEEDS_LFU]);
    await run.runOtherCommands();
    for (const node of cluster.nodes) await node.kill();
    for (const node of cluster.nodes) await expectClean(node.directory);
    for (const node of cluster.nodes) node.launch();
    await cluster.untilServing();
    expect(run.requests).toBeGreaterThan(REQUESTS_MIN);
  },
  TIME_MS,
);
