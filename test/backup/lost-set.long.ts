/**
 * The drill of docs/recovery.md, "One replica set", with the commands of that page: real processes under load lose all disks of one of
 * three sets, and its keys come back from an encrypted backup in moto. It prints its figures.
 */

import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { slotOfName } from "../../src/base/slots/slot.ts";
import {
  askAll,
  CLUSTER_SECRET,
  type ClusterProcess,
  DkvCluster,
  until,
} from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { MockS3 } from "../support/mock-s3.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { S3_BUCKET, S3Server } from "../support/s3-server.ts";
import { runProgram } from "../support/tool.ts";

const PAGE = readFileSync(join(import.meta.dirname, "../../docs/recovery.md"), "utf8");
const COMMANDS = /## One replica set(.*?)\n##/s.exec(PAGE)![1]!.match(/(?<=^ +dkv ).*/gm)!;
const REPOSITORY = `s3://${S3_BUCKET}/dkv`;
const OLD_KEYS = Number(process.env["DKV_TEST_KEYS"] ?? 6000);
const BATCH = 1000;
const TOOL_MS_MAX = 300_000;
const PAUSE_MS = 60;
/** The pause while the test waits for writes. */
const SHORT_PAUSE_MS = 10;

const root = mkdtempSync(join(tmpdir(), "dkv-lost-set-"));
const cleanUps: (() => unknown)[] = [() => rmSync(root, { recursive: true })];
afterAll(async () => {
  for (const step of cleanUps.reverse()) await step();
}, 120_000);

interface ShownSet {
  readonly id: string;
  readonly slots: readonly [number, number][];
  readonly nodes: readonly { readonly port: number }[];
}

const hasKey = ({ slots }: ShownSet, key: string) => {
  const slot = slotOfName(key, "crc32");
  return slots.some(([start, end]) => start <= slot && slot <= end);
};

/** Every fifth one is a hash. */
function oldKey(at: number) {
  const key = `old:${at}`;
  const value = key.padEnd(100, ".");
  return at % 5 === 0
    ? { key, value, write: ["HSET", key, "f", value], read: ["HGET", key, "f"] }
    : { key, value, write: ["SET", key, value], read: ["GET", key] };
}

/** Repeats a batch until none of its replies is an error. */
async function askMany(port: number, commands: readonly string[][]): Promise<unknown[]> {
  const all: unknown[] = [];
  for (let at = 0; at < commands.length; at += BATCH) {
    const batch = commands.slice(at, at + BATCH);
    let replies: unknown[] = [];
    const firstError = () => replies.find((reply) => `${reply}`.startsWith("-"));
    const isAnswered = async () => {
      replies = await askAll(port, batch);
      return replies.length === batch.length && firstError() === undefined;
    };
    await until("a batch is answered", isAnswered, () => `${firstError()}`);
    all.push(...replies);
  }
  return all;
}

/** Writes new keys to the slots that one set had at first, and remembers each answer. */
class SetLoad {
  readonly answered: { key: string; atMs: number }[] = [];
  readonly #working: Promise<void>;
  #isRunning = true;
  #pauseMs = PAUSE_MS;

  constructor(set: ShownSet, port: number) {
    this.#working = this.#work(set, port);
  }

  get longestPauseMs(): number {
    const times = this.answered.map(({ atMs }) => atMs);
    return times.reduce((most, atMs, at) => Math.max(most, atMs - (times[at - 1] ?? atMs)), 0);
  }

  async untilMore(count: number): Promise<void> {
    const goal = this.answered.length + count;
    this.#pauseMs = SHORT_PAUSE_MS;
    await until(`${count} more writes are answered`, async () => this.answered.length >= goal);
    this.#pauseMs = PAUSE_MS;
  }

  /** Returns the answered writes that the cluster lacks. */
  async missingAt(port: number) {
    const reads = this.answered.map(({ key }) => ["GET", key]);
    const values = await askMany(port, reads);
    return this.answered.filter(({ key }, at) => values[at] !== key);
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#working;
  }

  async #work(set: ShownSet, port: number): Promise<void> {
    let connection: RawConnection | undefined;
    for (let number = 0; this.#isRunning; number++) {
      const key = `new:${number}`;
      if (!hasKey(set, key)) continue;
      connection ??= await RawConnection.open(port).catch(() => undefined);
      const reply = connection && (await askValue(connection, "SET", key, key).catch(() => null));
      if (reply === "OK") this.answered.push({ key, atMs: Date.now() });
      else {
        connection?.close();
        connection = undefined;
      }
      await Bun.sleep(this.#pauseMs);
    }
    connection?.close();
  }
}

/** Three sets of three that back up to moto, and the tools, which reach it through a mock that notes their requests. */
async function startSite() {
  const keyFile = join(root, "key");
  writeFileSync(keyFile, randomBytes(32).toString("hex"));
  const s3 = await S3Server.moto();
  cleanUps.push(() => s3.stop());
  const mock = await MockS3.start(s3.endpoint);
  cleanUps.push(() => mock.stop());
  const cluster = await DkvCluster.start({
    ...{ sets: 3, nodesPerSet: 3, writeQuorum: 2 },
    flags: [
      ...["--backup-to", REPOSITORY, ...s3.flags("--backup-"), "--backup-key-file", keyFile],
      ...["--backup-interval", "1s", "--cluster-redirect", "forward"],
      ...["--cluster-writer-timeout", "5000"],
      ...["--cluster-zookeeper-session-timeout", "10000", "--cluster-auto-rebalance", "yes"],
    ],
  });
  cleanUps.push(() => cluster.stop());
  const env = {
    DKV_BACKUP_KEY_FILE: keyFile,
    DKV_BACKUP_S3_ENDPOINT: mock.endpoint,
    DKV_BACKUP_S3_CREDENTIALS_FILE: s3.credentialsFile,
  };
  const tryTool = (line: string) =>
    runProgram([...DKV, ...line.split(" ")], {
      env: { ...env, DKV_CLUSTER_SECRET: CLUSTER_SECRET },
      timeoutMs: TOOL_MS_MAX,
    });
  const tool = async (line: string): Promise<string> => {
    const { status, stdout, stderr } = await tryTool(line);
    expect(status, `${line}\n${stdout}${stderr}`).toBe(0);
    return stdout + stderr;
  };
  const setsAt = async ({ port }: ClusterProcess): Promise<ShownSet[]> =>
    JSON.parse((await tryTool(`cluster status --json -p ${port}`)).stdout).sets;
  return { cluster, mock, tool, tryTool, setsAt };
}

type Site = Awaited<ReturnType<typeof startSite>>;

/** Has each writer archive all that it has answered. */
async function saveAll({ cluster }: Site): Promise<void> {
  for (const node of cluster.nodes.filter(({ isRunning }) => isRunning))
    if (`${await node.ask("INFO", "replication")}`.includes("role:master"))
      await until("SAVE succeeds", async () => (await node.ask("SAVE")) === "OK");
}

/** Runs the page's steps 2 to 4. Returns the seconds of each, and the objects that the export has read. */
async function followPage(site: Site, lost: ShownSet, { port }: ClusterProcess) {
  const seconds: Record<string, number> = {};
  const fetched: string[] = [];
  const timed = async <T>(name: string, work: () => Promise<T>): Promise<T> => {
    const startMs = performance.now();
    const result = await work();
    seconds[name] = Math.round(performance.now() - startMs) / 1000;
    return result;
  };
  const [status, exporting, recovering, importing, ...others] = COMMANDS.map((line) =>
    line
      .replace("-h dkv-1", `-p ${port}`)
      .replace("3f9a41c2", lost.id.slice(0, 8))
      .replace("s3://bucket/dkv", REPOSITORY)
      .replace("lost.rdb", join(root, "lost.rdb")),
  );
  expect(others).toEqual([]);
  expect((await site.tryTool(status!)).stdout).toContain(lost.id.slice(0, 8));
  site.mock.onRequest = ({ method, url }) => {
    if (method === "GET" && url.search === "") fetched.push(url.pathname);
  };
  const exported = await timed("export", () => site.tool(exporting!));
  site.mock.onRequest = undefined;
  await timed("emptyZookeeper", () => site.cluster.zookeeper.loseData());
  await timed("recover", () => site.tool(recovering!));
  await timed("import", () => site.tool(importing!));
  return { seconds, fetched, exported };
}

/** Waits until the newest moment of the backup is the present, and expects as many keys there as the cluster has. */
async function expectBackup(site: Site, keyCount: number): Promise<void> {
  const nowMs = Date.now();
  let errors = "";
  const isPresent = async () => {
    await saveAll(site);
    errors = (await site.tryTool(`export ${REPOSITORY} ${join(root, "all.rdb")}`)).stderr;
    return Date.parse(/has the keys of (\S+)/.exec(errors)?.[1] ?? "") >= nowMs;
  };
  await until("the backup has the present", isPresent, () => errors);
  expect(errors.replaceAll(",", "")).toContain(`exported ${keyCount} keys`);
  await site.tool(`backup verify ${REPOSITORY}`);
}

/** A node lists only the keys of its own set. INFO's count is an estimate. */
async function keysOf({ cluster }: Site): Promise<string[]> {
  const lists: unknown[] = [];
  for (const { port } of cluster.nodes.filter(({ isRunning }) => isRunning))
    lists.push(...(await askMany(port, [["KEYS", "*"]])));
  return [...new Set(lists.flat() as string[])];
}

test("a set that loses all disks comes back from S3, and the others lose nothing", async () => {
  const site = await startSite();
  const { cluster } = site;
  const sets = await site.setsAt(cluster.nodes[0]!);
  const lost = sets[1]!;
  const nodesOf = ({ nodes }: ShownSet) =>
    cluster.nodes.filter((node) => nodes.some(({ port }) => port === node.port));
  const entry = nodesOf(sets[0]!)[0]!;
  const old = Array.from({ length: OLD_KEYS }, (_, at) => oldKey(at));
  const [writes, reads] = [old.map(({ write }) => write), old.map(({ read }) => read)];
  await askMany(entry.port, writes);
  await saveAll(site);
  const loads = sets.map((set) => new SetLoad(set, entry.port));
  const lostLoad = loads[1]!;
  const otherLoads = loads.filter((load) => load !== lostLoad);
  cleanUps.push(() => Promise.all(loads.map((load) => load.stop())));
  await lostLoad.untilMore(100);
  const savedMs = Date.now();
  await saveAll(site);
  await lostLoad.untilMore(150);

  await Promise.all(nodesOf(lost).map((node) => node.kill()));
  const lossMs = Date.now();
  for (const { directory } of nodesOf(lost)) rmSync(directory, { recursive: true });
  for (const load of otherLoads) await load.untilMore(50);
  const { seconds, fetched, exported } = await followPage(site, lost, entry);
  const backMs = Date.now();
  for (const load of loads) await load.untilMore(50);
  await Promise.all(loads.map((load) => load.stop()));

  // To find a set's frame at the moment, the plan reads one object of its log.
  const dataOf = ({ id }: ShownSet) => fetched.filter((name) => name.match(`/(log|pieces)/${id}`));
  expect(sets.filter((set) => dataOf(set).length > 1)).toEqual([lost]);
  for (const load of otherLoads) expect(await load.missingAt(entry.port)).toEqual([]);
  expect(await askMany(entry.port, reads)).toEqual(old.map(({ value }) => value));
  // Only the last writes before the loss may be missing: those after the exported moment, without a hole.
  const missing = await lostLoad.missingAt(entry.port);
  const exportedMs = Date.parse(/has the keys of (\S+)/.exec(exported)![1]!);
  const recoverMs = backMs - 1000 * (seconds["recover"]! + seconds["import"]!);
  const before = lostLoad.answered.filter(({ atMs }) => atMs < recoverMs);
  expect(missing).toEqual(before.slice(before.length - missing.length));
  expect(exportedMs).toBeGreaterThanOrEqual(savedMs - 10);
  expect(missing.filter(({ atMs }) => atMs < exportedMs - 10)).toEqual([]);
  const figures = {
    exported: /exported (.*) to .*: (.*)/.exec(exported)!.slice(1).join(", "),
    seconds: { ...seconds, fromLossToImported: (backMs - lossMs) / 1000 },
    lostSet: { answered: before.length, missing: missing.length, lastMs: lossMs - exportedMs },
    otherSets: otherLoads.map(({ answered: { length }, longestPauseMs }) => ({
      length,
      longestPauseMs,
    })),
  };
  console.log(JSON.stringify(figures));

  const keys = await keysOf(site);
  const keyCount = keys.length;
  await expectBackup(site, keyCount);
  const again = await site.tool(`export ${REPOSITORY} ${join(root, "again.rdb")} --set ${lost.id}`);
  expect(again).toContain(/exported \S+ keys/.exec(exported)![0]);

  for (const _ of lost.nodes) cluster.add();
  // The moves are created in batches. An abort before the first of these lines would miss some.
  for (const text of ["a new replica set gets its share", "slots have moved away"])
    await until(text, async () => cluster.nodes.some(({ output }) => output.includes(text)));
  const hasGrown = async () => (await site.setsAt(entry)).filter(({ slots }) => slots.length > 0);
  await until("a new set has slots", async () => (await hasGrown()).length === 3);
  await entry.ask("CLUSTER", "ABORT", "ALL");
  await until("no slot moves", async () => `${await entry.ask("CLUSTER", "MOVES")}` === "");
  expect(await askMany(entry.port, reads)).toEqual(old.map(({ value }) => value));
  await expectBackup(site, keyCount);

  const first = (await site.setsAt(entry)).find(({ id }) => id === sets[0]!.id)!;
  const ownCount = keys.filter((key) => hasKey(first, key)).length;
  const directories = [sets[0]!, sets[2]!].flatMap(nodesOf).map(({ directory }) => directory);
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  const own = await site.tool(
    `export ${directories.join(" ")} ${join(root, "own.rdb")} --set ${sets[0]!.id}`,
  );
  expect(own.replaceAll(",", "")).toContain(`exported ${ownCount} keys`);
  expect(own).not.toContain("seems to be missing");
}, 1_200_000);
