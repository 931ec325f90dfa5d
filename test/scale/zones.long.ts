/**
 * Zones with real processes and a real ZooKeeper, while a client writes: a cluster that was formed zone by zone is mended with one
 * spare, loses a whole zone, and gets it back.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import type { LayoutReport } from "../../src/base/reports/layout-report.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { runTool } from "../support/tool.ts";

const TIMEOUT_MS = 900_000;
const WRITE_PAUSE_MS = 40;

describe("two sets in the zones aab and bcc", () => {
  let cluster: DkvCluster;
  const zones = new Map<ClusterProcess, string>();
  const answered: string[] = [];
  let isWriting = true;
  let writing: Promise<void> | undefined;

  const launch = (node: ClusterProcess) => node.launch(["--availability-zone", zones.get(node)!]);
  const running = () => cluster.nodes.filter(({ isRunning }) => isRunning);
  const tool = (...words: string[]) =>
    runTool(["cluster", ...words, "-p", `${running()[0]!.port}`]);

  function add(zone: string): ClusterProcess {
    const node = cluster.prepare();
    zones.set(node, zone);
    launch(node);
    return node;
  }

  /** Returns each set as the zones of its members, then `+` and those of its learners; and the zones of the spares. */
  async function placesAt(node: ClusterProcess): Promise<string> {
    const reply = await node.ask("CLUSTER", "SHOW", "PLACES");
    if (typeof reply !== "string" || !reply.startsWith("{")) return "";
    const { sets, nodes } = JSON.parse(reply) as LayoutReport;
    const left = new Map(
      nodes.filter(({ isPresent }) => isPresent).map(({ id, zone }) => [id, zone]),
    );
    const take = (listed: readonly { nodeId: string }[]) => {
      const found = listed.map(({ nodeId }) => left.get(nodeId) ?? "");
      for (const { nodeId } of listed) left.delete(nodeId);
      return found.sort().join("");
    };
    const texts = sets.map(({ members, learners, writer }) =>
      writer === null ? "no writer" : `${take(members)}+${take(learners)}`,
    );
    return `${texts.sort().join(" ")}, spares ${[...left.values()].sort().join("")}`;
  }

  async function untilPlaces(wanted: RegExp): Promise<void> {
    let seen: string[] = [];
    const isThere = async () => {
      seen = await Promise.all(running().map(placesAt));
      await Bun.sleep(200);
      return seen.every((text) => wanted.test(text));
    };
    await until(`all nodes see ${wanted}`, isThere, () => seen.join("\n"));
  }

  async function write(): Promise<void> {
    for (let at = 0; isWriting; at++) {
      const nodes = running();
      const key = `key:${at}`;
      const [, reply] = await nodes[at % nodes.length]!.pipeline([
        ["CLIENT", "SETINFO", "LIB-NAME", "test"],
        ["SET", key, key],
      ]);
      if (reply === "OK") answered.push(key);
      await Bun.sleep(WRITE_PAUSE_MS);
    }
  }

  async function untilWritten(): Promise<void> {
    const count = answered.length + 50;
    await until("more writes are answered", async () => answered.length >= count);
  }

  beforeAll(async () => {
    const flags = ["--cluster-spread-wait", "0", "--cluster-auto-rebalance", "yes"];
    const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3 };
    cluster = await DkvCluster.start({ ...shape, flags, hasHttp: true });
    for (const zone of "aab") add(zone);
    await cluster.untilServing();
    for (const zone of "bcc") add(zone);
    await untilPlaces(/^aab\+ bcc\+, spares $/);
    writing = write();
    await untilWritten();
  }, TIMEOUT_MS);

  afterAll(async () => {
    isWriting = false;
    await writing;
    await cluster?.stop();
  }, TIMEOUT_MS);

  test(
    "clients, INFO, the metrics and the status show zones and risks",
    async () => {
      const [node] = cluster.nodes as [ClusterProcess];
      expect(await node.ask("INFO")).toContain("\r\navailability_zone:a\r\n");
      expect(((await node.ask("HELLO", "2")) as string[]).slice(-2)).toEqual([
        "availability_zone",
        "a",
      ]);
      for (const map of ["SLOTS", "SHARDS"] as const)
        expect(JSON.stringify(await node.askMap(map))).toContain('"availability-zone","b"');
      expect(await node.ask("INFO", "dkv")).toContain("cluster_sets_at_risk:2\r\n");
      const metrics = await (await fetch(`http://127.0.0.1:${node.httpPort}/metrics`)).text();
      expect(metrics).toContain('dkv_cluster_sets_at_risk{domain="zone"} 2');
      const { stdout } = await tool("status");
      console.log(stdout);
      expect(stdout).toContain("warning set-at-risk: ");
      for (const zone of "ac")
        expect(stdout).toContain(`: it stops without zone ${zone}, which has 2 of its 3 copies`);
    },
    TIMEOUT_MS,
  );

  test(
    "mend says what is missing, and members refuse to join or leave",
    async () => {
      const { status, stdout } = await tool("mend", "--keep-primaries");
      expect(stdout).toContain("Start an empty node in a zone other than a and b");
      expect(status).toBe(1);
      const [node] = cluster.nodes as [ClusterProcess];
      expect(await node.ask("CLUSTER", "LEAVE")).toStartWith("-ERR this node is a member");
      expect(await node.ask("CLUSTER", "JOIN", "0".repeat(40))).toStartWith(
        "-ERR this node has data",
      );
      expect(await node.ask("CLUSTER", "JOIN", "x")).toBe("-ERR Unknown replica set x");
      expect(await node.ask("CLUSTER", "JOIN", "x", "y")).toBe("-ERR syntax error");
    },
    TIMEOUT_MS,
  );

  test(
    "one spare mends both sets, though the first run is killed",
    async () => {
      add("c");
      await untilPlaces(/^aab\+ bcc\+, spares c$/);
      for (const { directory } of cluster.nodes) writeFileSync(`${directory}/notes`, "");
      const pids = cluster.nodes.map(({ pid }) => pid);
      const plan = await tool("mend", "--dry-run");
      console.log(plan.stdout);
      expect(plan.stdout).toEndWith("After that no set is at risk.\n");
      expect((await tool("mend")).status).toBe(2);
      await untilPlaces(/^aab\+ bcc\+, spares c$/);
      const words = ["cluster", "mend", "--yes", "-p", `${cluster.nodes[0]!.port}`];
      const first = Bun.spawn([...DKV, ...words], { stdout: "ignore", stderr: "ignore" });
      await cluster.nodes.at(-1)!.untilLogged("by CLUSTER JOIN");
      first.kill("SIGKILL");
      await first.exited;
      const second = Bun.spawn([...DKV, ...words], { stdout: "pipe", timeout: TIMEOUT_MS });
      const output = await second.stdout.text();
      console.log(output);
      expect(output).toEndWith("No set is at risk.\n");
      expect(await second.exited).toBe(0);
      await untilPlaces(/^abc\+ abc\+, spares c$/);
      expect(running().map(({ pid }) => pid)).toEqual(pids);
      expect(cluster.nodes.every(({ directory }) => existsSync(`${directory}/notes`))).toBe(true);
    },
    TIMEOUT_MS,
  );

  test(
    "both sets serve without a zone, and take its nodes back",
    async () => {
      const lost = cluster.nodes.filter((node) => zones.get(node) === "a");
      await Promise.all(lost.map((node) => node.kill()));
      await untilPlaces(/^bc\+ bcc\+, spares $/);
      await untilWritten();
      for (const node of lost) launch(node);
      await untilPlaces(/^abc\+ abc\+c, spares $/);
      expect(await running()[0]!.ask("INFO", "dkv")).toContain("cluster_sets_at_risk:0\r\n");
    },
    TIMEOUT_MS,
  );

  test(
    "every answered write is there",
    async () => {
      isWriting = false;
      await writing;
      await cluster.untilServing();
      const reads = answered.map((key) => ["GET", key]);
      const replies = await running()[0]!.pipeline([
        ["CLIENT", "SETINFO", "LIB-NAME", "test"],
        ...reads,
      ]);
      expect(replies.slice(1)).toEqual(answered);
    },
    TIMEOUT_MS,
  );
});
