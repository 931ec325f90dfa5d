/**
 * The campaign `spread`: four replica sets on three hosts lose the host with the most primaries under load, and get it back.
 * No acknowledged write may be lost, no command may fail once the host is back, and the primaries must be even within two minutes.
 *
 * It starts itself again in namespaces of its own, with a directory as its argument.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { makeUntil } from "../../scripts/start/waiting.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { RespSocket } from "./clients/resp-socket.ts";
import { rolesOf } from "./cluster-view.ts";
import { DkvTarget } from "./dkv-target.ts";
import { runIsolated, whyNotIsolated } from "./isolation.ts";
import { between, LabNetwork } from "./lab-network.ts";
import { zookeeperHosts } from "./lab-zookeeper.ts";
import type { LabNode } from "./target.ts";

const HOSTS = ["n1", "n2", "n3"];
const SETS = 4;
const EVEN_MS_MAX = 120_000;
/** Long enough for the sets to drop the members of the lost host. */
const AWAY_MS = 10_000;
const CALM_MS = 10_000;
const REPLY_MS_MAX = 60_000;
const REST_MS = 40;
const READ_KEYS = 200;

let keyCount = 0;
const until = makeUntil(EVEN_MS_MAX, 500);
const say = (line: string) => process.stdout.write(`${line}\n`);

/** A client that has asked for its id is forwarded, and gets no MOVED. */
async function connect({ address }: LabNode): Promise<RespSocket> {
  const socket = await RespSocket.open(address, REPLY_MS_MAX);
  await socket.call(["CLIENT", "ID"]);
  return socket;
}

/** Each client counts new keys up to 1, so a write that runs twice shows, too. */
class Load {
  readonly acknowledged: string[] = [];
  readonly failures: string[] = [];
  readonly #clients: Promise<void>[];
  #isStopped = false;

  constructor(nodes: readonly LabNode[]) {
    this.#clients = nodes.map((node) => this.#run(node));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
  }

  async #run(node: LabNode): Promise<void> {
    const socket = await connect(node);
    while (!this.#isStopped && !socket.isClosed) {
      const key = `key:${keyCount++}`;
      const written = await socket.call(["INCR", key]).catch(String);
      if (typeof written === "number") this.acknowledged.push(key);
      const read = await socket.call(["GET", key]).catch(String);
      if (written !== 1 || read !== "1") this.failures.push(JSON.stringify([key, written, read]));
      await Bun.sleep(REST_MS);
    }
    socket.close();
  }
}

async function countWrong(node: LabNode, keys: readonly string[]): Promise<number> {
  const socket = await connect(node);
  let count = 0;
  for (let at = 0; at < keys.length; at += READ_KEYS) {
    const values = await socket.callAll(keys.slice(at, at + READ_KEYS).map((key) => ["GET", key]));
    count += values.filter((value) => value !== "1").length;
  }
  return count;
}

async function loseHost(target: DkvTarget, network: LabNetwork): Promise<void> {
  const primaries = async () => (await rolesOf(target)).filter(({ role }) => role === "writer");
  const counts = async () => {
    const found = await primaries();
    return HOSTS.map((host) => found.filter(({ node }) => node.host === host).length);
  };
  const isEven = async () => (await counts()).sort().join() === "1,1,2";
  const handoverCount = () =>
    target.nodes.flatMap(({ process }) => process.output.match(/to spread the/g) ?? []).length;

  await until("the first primaries are even", isEven);
  const first = await counts();
  const host = HOSTS[first.indexOf(2)]!;
  const lost = target.nodes.filter((node) => node.host === host);
  const survivors = target.nodes.filter((node) => node.host !== host);
  const during = new Load(target.nodes);
  await until("writes", async () => during.acknowledged.length > 500);
  network.cut(host, between([host], network.hosts));
  await Promise.all(lost.map(({ process }) => process.kill()));
  await until("all sets have a primary", async () => (await primaries()).length === SETS);
  await Bun.sleep(AWAY_MS);
  say(`primaries by host: ${first} at first, ${await counts()} without ${host}`);

  await during.stop();
  const after = new Load(survivors);
  const earlierCount = handoverCount();
  const backMs = performance.now();
  network.heal(host);
  for (const node of lost) target.startNode(node);
  await until("the primaries are even again", isEven);
  const seconds = Math.round((performance.now() - backMs) / 1000);
  const evenCount = handoverCount();
  say(`${await counts()} ${seconds} s after its return; handovers: ${evenCount - earlierCount}`);
  await Bun.sleep(CALM_MS);
  await after.stop();

  const keys = [...during.acknowledged, ...after.acknowledged];
  const wrongCount = await countWrong(lost[0]!, keys);
  say(`${wrongCount} of ${keys.length} acknowledged writes are lost or doubled`);
  say(`since the return: ${after.acknowledged.length} writes, ${after.failures.length} failures`);
  assert.equal(wrongCount, 0);
  assert.deepEqual(after.failures, []);
  assert.ok(evenCount > earlierCount, "failovers have spread the primaries, not handovers");
  assert.equal(handoverCount(), evenCount, "an even cluster has handed over");
  assert.ok(!target.nodes.some(({ process }) => process.hasCrashed), "a node has crashed");
}

async function runInside(directory: string): Promise<number> {
  const network = new LabNetwork([...HOSTS, ...zookeeperHosts(1)]);
  const target = new DkvTarget({
    network,
    directory,
    hosts: Array.from({ length: SETS }, () => HOSTS).flat(),
    mode: "sharded",
    sets: SETS,
    nodesPerSet: HOSTS.length,
    writeQuorum: 2,
    coordinators: 1,
    spreadsPrimaries: true,
  });
  await target.start();
  await loseHost(target, network);
  return 0;
}

async function runOutside(): Promise<number> {
  const why = whyNoZookeeper() || whyNotIsolated();
  if (why !== "") throw new Error(`this campaign cannot run here: ${why}`);
  const directory = mkdtempSync(join(tmpdir(), "dkv-lost-host-"));
  const status = await runIsolated([process.execPath, import.meta.path, directory]);
  if (status === 0) rmSync(directory, { recursive: true, force: true });
  else say(`the nodes' logs are in ${directory}`);
  return status;
}

// Only the first process of new namespaces has the id 1.
process.exit(
  await (process.pid === 1 && process.argv[2] ? runInside(process.argv[2]) : runOutside()),
);
