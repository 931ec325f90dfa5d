/** Three processes, a real ZooKeeper, kill -9 of the writer: the set comes back, and nothing acknowledged is lost. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Condition, makeUntil } from "../../../scripts/start/waiting.ts";
import { whyNoZookeeper, Zookeeper } from "../../support/zookeeper.ts";
import { NodeProcess } from "./spawned-node.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: tests with a real ZooKeeper: ${MISSING}`);

const WAIT_MS_MAX = 30_000;
const WRITERS = 4;
/** Of ZooKeeper: after it a process that was killed is no longer there. */
const SESSION_MS = 2000;

setDefaultTimeout(120_000);

const until = (what: string, isSo: Condition) =>
  makeUntil(WAIT_MS_MAX, 10)(what, isSo, () =>
    nodes.map(({ lastWords }) => lastWords).join("\n\n"),
  );

let zookeeper: Zookeeper;
let zookeeperAddress = "";
let directory = "";
let nodes: NodeProcess[] = [];

/** The node that takes a write now. */
async function findWriter(): Promise<NodeProcess> {
  let writer: NodeProcess | undefined;
  await until("somebody is the writer", async () => {
    for (const node of nodes) if ((await node.put("probe", "1")) === 200) writer = node;
    return writer !== undefined;
  });
  return writer!;
}

describe.skipIf(MISSING !== "")("three processes", () => {
  beforeAll(async () => {
    zookeeper = await Zookeeper.start(1);
    directory = mkdtempSync(join(tmpdir(), "dkv-set-"));
    zookeeperAddress = `127.0.0.1:${zookeeper.servers[0]!.clientPort}/dkv`;
    nodes = [1, 2, 3].map((at) => new NodeProcess(join(directory, `${at}`), zookeeperAddress));
    await Promise.all(nodes.map((node) => node.start()));
  });

  afterAll(async () => {
    for (const node of nodes) await node.stop("SIGKILL");
    await zookeeper?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  test("keep what they acknowledged when the writer is killed, again and again", async () => {
    const acknowledged = new Map<string, string>();
    let goesOn = true;
    let next = 0;
    const write = async () => {
      let target = 0;
      while (goesOn) {
        const key = `key-${next++}`;
        if ((await nodes[target]!.put(key, `value of ${key}`)) === 200)
          acknowledged.set(key, `value of ${key}`);
        else {
          target = (target + 1) % nodes.length;
          await Bun.sleep(5);
        }
      }
    };
    await findWriter();
    const writing = Array.from({ length: WRITERS }, write);
    for (let round = 0; round < 3; round++) {
      await Bun.sleep(300);
      const writer = await findWriter();
      await writer.stop("SIGKILL");
      const before = acknowledged.size;
      await until("writes go on", () => Promise.resolve(acknowledged.size > before + WRITERS));
      await writer.start();
    }
    goesOn = false;
    await Promise.all(writing);
    expect(acknowledged.size).toBeGreaterThan(50);
    const writer = await findWriter();
    for (const [key, value] of acknowledged)
      expect(await writer.get(key)).toEqual({ status: 200, text: value });
  });

  test("are not disturbed by a copy of one's directory, which ends", async () => {
    const writer = await findWriter();
    const at = nodes.findIndex((node) => node !== writer);
    const original = nodes[at]!;
    const isReplica = async (node: NodeProcess) => {
      const report = await node.report();
      return report?.role === "replica" && report.isMember;
    };
    await original.stop("SIGTERM");
    const [from, to] = [join(directory, `${at + 1}`), join(directory, "copy")];
    cpSync(from, to, { recursive: true });
    const copy = new NodeProcess(to, zookeeperAddress);
    copy.bootId = "00000000-0000-4000-8000-000000000001";
    await original.start();
    await until("it is a replica again", () => isReplica(original));
    await Bun.sleep(SESSION_MS);
    nodes.push(copy);
    await copy.start();
    expect((await copy.report())!.role).toBeUndefined();
    await until("the copy has ended", async () => (await copy.report()) === undefined);
    expect(copy.lastWords).toContain("another copy of this directory");
    expect(existsSync(join(to, "COPY"))).toBe(true);
    nodes.pop();
    expect(await isReplica(original)).toBe(true);
    expect(await writer.put("beside", "1")).toBe(200);
  });

  test("hand over when the writer is asked to end, and it ends in order", async () => {
    const writer = await findWriter();
    expect(await writer.stop("SIGTERM")).toBe(0);
    const others = nodes.filter((node) => node !== writer);
    await until("another one writes", async () => {
      for (const node of others) if ((await node.put("after", "1")) === 200) return true;
      return false;
    });
  });
});
