/**
 * Real processes lose their real ZooKeeper's directories, and `dkv cluster recover` brings them back with every answered write.
 * The tests of one cluster build on each other, so it is recovered again and again.
 */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runRecovery } from "../../src/app/recover/recover-run.ts";
import { toolEnvironment } from "../../src/app/tool-environment.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { slotOf } from "../../src/base/slots/slot.ts";
import { hasNone } from "../../src/base/slots/slot-ranges.ts";
import type { NodeReport } from "../../src/cluster/orphan/node-report.ts";
import { AnsweredWrites } from "../support/answered-writes.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import {
  askAll,
  CLUSTER_SECRET,
  ClusterProcess,
  DkvCluster,
  type DkvClusterOptions,
  runWithSecret,
  until,
} from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import { runTool } from "../support/tool.ts";

setDefaultTimeout(600_000);

const FORWARD = ["--cluster-redirect", "forward"];
const KEPT = "Every answered write is kept.";
const root = mkdtempSync(join(tmpdir(), "dkv-recover-"));
let cluster: DkvCluster;
let load: AnsweredWrites;

afterAll(() => rmSync(root, { recursive: true, force: true }));

function useCluster(options: DkvClusterOptions): void {
  beforeAll(async () => {
    cluster = await DkvCluster.start({ ...options, flags: [...FORWARD, ...(options.flags ?? [])] });
    load = new AnsweredWrites();
  });
  afterAll(async () => {
    await load?.stop();
    await cluster?.stop();
  });
}

const running = () => cluster.nodes.filter(({ isRunning }) => isRunning);
const entry = () => ["-p", `${running()[0]!.port}`];
const zookeeper = () => [
  "--zookeeper",
  `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`,
];
const recover = (...words: string[]) => runWithSecret(["cluster", "recover", ...words]);

async function launch(nodes: readonly ClusterProcess[], flags: readonly string[] = []) {
  for (const node of nodes) node.launch(flags);
  for (const node of nodes)
    await until(
      "the node answers",
      async () => (await node.ask("PING")) !== undefined,
      () => node.output.slice(-2000),
    );
}

/** Deletes ZooKeeper's data, and kills `killed` at the same moment. ZooKeeper ends first, so no failover can begin. */
async function loseEnsemble(killed: readonly ClusterProcess[] = []): Promise<void> {
  await Promise.all([cluster.zookeeper.loseData(), ...killed.map((node) => node.kill())]);
}

/** Recovers, and expects that the cluster has every answered write and takes more. Returns the tool's output. */
async function expectRecovery(words: readonly string[] = entry(), verdict = KEPT): Promise<string> {
  const { status, stdout, stderr } = await recover("--yes", ...words);
  expect({ status, stderr, stdout: status === 0 ? "" : stdout }).toEqual({
    status: 0,
    stderr: "",
    stdout: "",
  });
  expect(stdout).toContain(verdict);
  await expectWhole();
  return stdout;
}

/** Runs `recover --dry-run` in this process, on a clock that stands still until end(). That returns the tool's output. */
function beginPlanInStoppedTime() {
  const clock = new SystemClock();
  let output = "";
  let endMs = Number.POSITIVE_INFINITY;
  clock.monotonicMs = () => Math.max(0, performance.now() - endMs);
  const stdout = { write: (text: string | Uint8Array) => (output += text) };
  const environment = toolEnvironment({
    command: "dkv",
    variables: { DKV_CLUSTER_SECRET: CLUSTER_SECRET },
    random: Math.random,
  });
  const flags = { host: [], port: [], hasAddress: false, wait: false, timeout: 60, dryRun: true };
  const run = runRecovery(
    { ...flags, zookeeper: zookeeper()[1]! },
    { ...environment, clock, stdout, stderr: stdout },
  );
  return {
    hasSaid(text: string): boolean {
      expect(output).not.toContain("reported");
      return output.includes(text);
    },
    async end(): Promise<string> {
      endMs = performance.now();
      await run;
      return output;
    },
  };
}

async function expectWhole(): Promise<void> {
  await load.stop();
  load.start(running());
  await load.untilMore(100);
  await load.stop();
  await load.expectAll(running()[0]!);
}

async function status() {
  const { stdout } = await runTool(["cluster", "status", "--json", ...entry()]);
  return JSON.parse(stdout) as { sets: { id: string; nodes: { port: number; role: string }[] }[] };
}

/** Returns the nodes of a set, the writer first. Sets are ordered by their first slot. */
async function nodesOfSet(at: number): Promise<ClusterProcess[]> {
  const { nodes } = (await status()).sets[at]!;
  return nodes.map(({ port }) => cluster.nodes.find((node) => node.port === port)!);
}

/** Waits until each set has a writer and `count` other members. */
async function untilMembers(count: number): Promise<void> {
  await until("all nodes are members", async () => {
    const infos = await Promise.all(
      running().map((node) => node.ask("INFO", "dkv", "replication")),
    );
    const writers = infos.map(String).filter((info) => info.includes("role:master"));
    return (
      writers.length > 0 && writers.every((info) => info.match(/kind=member/g)?.length === count)
    );
  });
}

function keyOfSlot(prefix: string, slot: number): string {
  for (let number = 0; ; number++) {
    const key = Buffer.from(`${prefix}:${number}`);
    if (slotOf(key, 0, key.length, cluster.slotHash) === slot) return key.toString();
  }
}

async function expectBackup(repository: string, name: string): Promise<void> {
  for (const node of running())
    if (`${await node.ask("INFO", "replication")}`.includes("role:master"))
      await until("SAVE succeeds", async () => (await node.ask("SAVE")) === "OK");
  // The newest moment of the backup is the earliest that all sets have reached, and idle sets reach the present a little later.
  const nowMs = Date.now();
  const directory = join(root, name);
  let problem = "";
  await until(
    "the present can be restored",
    async () => {
      rmSync(directory, { recursive: true, force: true });
      const words = [
        "restore",
        repository,
        "--dir",
        directory,
        "--at",
        new Date(nowMs).toISOString(),
      ];
      const { status, stderr } = await runTool(words);
      problem = stderr;
      return status === 0;
    },
    () => problem,
  );
  const flags = ["--bind", "127.0.0.1", "--cluster-slot-hash", cluster.slotHash];
  const server = new ClusterProcess(directory, flags);
  try {
    await launch([server]);
    await load.expectAll(server);
  } finally {
    await server.kill();
  }
}

describe("two sets of three with a spare, crc16 and a backup", () => {
  const repository = join(root, "backup");
  useCluster({
    ...{ sets: 2, nodesPerSet: 3, writeQuorum: 2, slotHash: "crc16" },
    flags: ["--backup-to", repository, "--backup-interval", "500ms"],
  });

  test("a living cluster is left alone", async () => {
    await expectWhole();
    const { status, stdout } = await recover("--yes", ...entry());
    expect([status, stdout]).toEqual([0, expect.stringContaining("nothing to recover")]);
    const elsewhere = [zookeeper()[0]!, `${zookeeper()[1]}-other`, "--timeout", "1"];
    const refused = await recover("--yes", ...entry(), ...elsewhere);
    expect(refused.stderr).toContain("find the cluster's documents in their ZooKeeper");
    expect(refused.status).toBe(1);
  });

  test("at rest, with nodes that stayed up: a plan changes nothing, and needs --yes", async () => {
    await loseEnsemble();
    const planned = await recover("--dry-run", ...entry());
    expect([planned.status, planned.stdout]).toEqual([0, expect.stringContaining(KEPT)]);
    expect(planned.stdout).toContain("sharded mode, crc16, 2 replica sets");
    const unasked = await recover("--json", ...entry());
    expect([unasked.status, JSON.parse(unasked.stdout).outcome.state]).toEqual([2, "not-agreed"]);
    await expectWhole();
    await expectRecovery();
  });

  test("under load, with nodes that stayed up, by two runs at once", async () => {
    load.start(running());
    await loseEnsemble();
    const [other] = await Promise.all([recover("--yes", ...entry()), expectRecovery(entry(), "")]);
    expect([other.status, other.stderr]).toEqual([0, ""]);
  });

  test("under load, with all nodes killed, found by ZooKeeper alone", async () => {
    load.start(running());
    await load.untilMore(200);
    await loseEnsemble(cluster.nodes);
    await launch(cluster.nodes);
    await expectRecovery(zookeeper());
  });

  test("a replica that is down is not needed, and returns later", async () => {
    await untilMembers(2);
    const replica = (await nodesOfSet(0))[2]!;
    load.start(running());
    await loseEnsemble([replica]);
    expect(await expectRecovery()).toMatch(new RegExp(`Not needed.*:${replica.port}`));
    await launch([replica]);
    await untilMembers(2);
  });

  test("a missing writer and a missing set are named, and nothing is written", async () => {
    const [[writer], others] = [await nodesOfSet(0), await nodesOfSet(1)];
    await loseEnsemble([writer!, ...others]);
    const { status, stderr } = await recover("--yes", ...entry());
    expect(status).toBe(1);
    expect(stderr).toMatch(
      new RegExp(`last primary does not answer.*Missing: .*:${writer!.port}\\)\n`),
    );
    for (const { port } of others) expect(stderr).toMatch(new RegExp(`no node of .*:${port}`));
    await launch(others);
    await expectRecovery([...entry(), "--without", `127.0.0.1:${writer!.port}`], "LOSS");
    await launch([writer!]);
    await untilMembers(2);
  });

  test("a spare stays one, and takes the place of a node later", async () => {
    const spare = cluster.add();
    await cluster.untilServing();
    await loseEnsemble([spare]);
    await launch([spare]);
    expect(await expectRecovery()).toContain("1 node in no set");
    await (await nodesOfSet(1))[0]!.kill();
    await until("the spare has joined", async () => spare.output.includes("a learner of a set"));
    await untilMembers(2);
    await expectWhole();
  });

  test("the backup has continued", () => expectBackup(repository, "restored"));
});

describe("three sets of two in the middle of a move", () => {
  const repository = join(root, "backup-of-moves");
  useCluster({
    ...{ sets: 3, nodesPerSet: 2, writeQuorum: 2 },
    preload: join(import.meta.dirname, "held-moves.ts"),
    flags: ["--backup-to", repository, "--backup-interval", "500ms"],
  });
  const phases = [
    ["keys are being copied", "source:freeze", "source"],
    ["the slots are frozen and complete", "source:flip", "source"],
    ["only the documents have the flip", "source:end destination:end", "destination"],
    ["the destination serves, and the source is frozen", "source:end", "destination"],
    [
      "the source has deleted the keys, and the destination has not opened them",
      "destination:end",
      "destination",
    ],
  ] as const;
  const heldCount = (action: string) =>
    cluster.nodes.reduce((sum, { output }) => sum + output.split(`held ${action}`).length - 1, 0);
  const holdPath = () => join(cluster.nodes[0]!.directory, "..", "hold");
  const ask = (...words: string[]) => running()[0]!.ask(...words);
  let slot = 0;
  let [source, destination] = ["", ""];

  beforeAll(async () => {
    [source = "", destination = ""] = (await status()).sets.map(({ id }) => id);
    load.start(running());
    await load.untilMore(1000);
    await load.stop();
  });

  /** Runs `dkv cluster <words>` under load, and waits until each of the `held` actions was left out. */
  async function holdMove(held: string, words: readonly string[]): Promise<void> {
    await untilMembers(1);
    const before = held.split(" ").map(heldCount);
    writeFileSync(holdPath(), held);
    load.start(running());
    expect((await runTool(["cluster", ...words, "--no-wait", ...entry()])).stderr).toBe("");
    await until("the move is held", async () =>
      held.split(" ").every((action, at) => heldCount(action) > before[at]!),
    );
  }

  /** Waits until both sides have ended each move, and no slot has keys in two sets. */
  async function untilMovesEnded(): Promise<void> {
    let reports: NodeReport[] = [];
    await until(
      "the moves have ended",
      async () => {
        const texts = running().map((node) => node.ask("CLUSTER", "RECOVER", "REPORT"));
        reports = (await Promise.all(texts)).map((text) => JSON.parse(`${text}`));
        const isApart = (a: NodeReport, b: NodeReport) =>
          a.setId === b.setId || hasNone(a.slotsWithKeys, b.slotsWithKeys);
        return reports.every(
          (report) =>
            report.slotMoves.every(({ kind }) => kind === "left") &&
            reports.every((other) => isApart(report, other)),
        );
      },
      () => JSON.stringify(reports.map(({ slotMoves }) => slotMoves)),
    );
  }

  for (const isKilled of [false, true])
    test.each(phases)(
      `%s; all nodes ${isKilled ? "are killed" : "stay up"}`,
      async (_, held, side) => {
        // A move has one slot. The load may have no key there.
        const key = `moved:${held}:${isKilled}`;
        const tagged = keyOfSlot(key, ++slot);
        await until("the key is set", async () => (await ask("SET", tagged, key)) === "OK");
        await holdMove(held, ["move", `${slot}`, "--to", destination]);
        await loseEnsemble(isKilled ? cluster.nodes : []);
        writeFileSync(holdPath(), "");
        if (isKilled) await launch(cluster.nodes);
        const owner = (side === "source" ? source : destination).slice(0, 8);
        await expectRecovery(
          entry(),
          `The move of slots ${slot} ends: they belong to set ${owner}.\n${KEPT}`,
        );
        await untilMovesEnded();
        expect(await ask("GET", tagged)).toBe(key);
      },
    );

  test("the backup has each key", () => expectBackup(repository, "restored-moves"));

  test("a drain continues, and the retired set stays retired", async () => {
    const drained = await nodesOfSet(
      (await status()).sets.findIndex(({ id }) => id === destination),
    );
    await holdMove("source:flip", ["drain", destination]);
    await loseEnsemble(cluster.nodes);
    writeFileSync(holdPath(), "");
    await launch(cluster.nodes);
    expect(await expectRecovery()).toContain("draining");
    for (const node of drained) await node.untilLogged("has been retired");
    await cluster.untilServing();
    await until("the set is retired", async () => (await status()).sets.length === 2);
    await loseEnsemble();
    expect(await expectRecovery()).toContain("2 replica sets, 2 nodes in no set");
  });

  test("directories without kept documents, as 0.3.0 leaves them, need the number of sets", async () => {
    const kept = [...(await nodesOfSet(0)), ...(await nodesOfSet(1))];
    await untilMembers(1);
    // An empty slot is what makes a missing set invisible.
    for (const node of kept) await node.ask("FLUSHALL");
    load = new AnsweredWrites();
    await expectWhole();
    load.start(running());
    await loseEnsemble(cluster.nodes);
    for (const { directory } of kept) rmSync(join(directory, "DOCUMENTS"));
    for (const node of kept) node.preload = undefined;
    await launch(kept);
    const refused = await recover("--yes", ...zookeeper());
    expect([refused.status, refused.stderr]).toEqual([1, expect.stringContaining("--sets 2")]);
    await expectRecovery([...zookeeper(), "--sets", "2"]);
  });
});

describe("a plain cluster with users, a password, TLS, and a ZooKeeper with authentication and TLS", () => {
  const { server } = testCertificates();
  const secured = [
    "--zookeeper-tls",
    "yes",
    "--zookeeper-auth",
    "dkv:secret",
    ...serverFlags(server),
  ];
  const auth = ["AUTH", "sesame"];
  const tlsPorts = [freePort(), freePort(), freePort()];
  const launchAll = () =>
    Promise.all(cluster.nodes.map((node, at) => launch([node], ["--tls-port", `${tlsPorts[at]}`])));
  useCluster({
    ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, zookeeperCertificate: server },
    flags: [...secured, "--cluster-mode", "plain", "--databases", "20", "--requirepass", "sesame"],
  });

  function configFile(name: string, flags: readonly string[]): string[] {
    const text = flags.join(" ").replace(/ ?--/g, "\n");
    writeFileSync(join(root, name), `${text}\n`);
    return ["--config", join(root, name)];
  }

  test.each([false, true])(
    "keeps users and databases; all nodes are killed: %p",
    async (isKilled) => {
      if (cluster.nodes.length === 0) {
        for (const _ of tlsPorts) cluster.prepare();
        await launchAll();
        load = new AnsweredWrites([auth, ["SELECT", "19"]]);
      }
      const ask = async (...words: string[]) =>
        (await askAll(running()[0]!.port, [auth, words]))[1];
      const user = `user-${isKilled}`;
      await until(
        "the user is stored",
        async () => (await ask("ACL", "SETUSER", user, "on", ">pw", "+ping")) === "OK",
      );
      load.start(running());
      await load.untilMore(100);
      await loseEnsemble(isKilled ? cluster.nodes : []);
      if (isKilled) await launchAll();
      const config = configFile("secured.conf", [...zookeeper(), ...secured]);
      const anonymous = await recover("--yes", ...entry(), ...config);
      expect([anonymous.status, anonymous.stderr]).toEqual([
        2,
        expect.stringContaining("password"),
      ]);
      const tls = [
        "-p",
        `${tlsPorts[0]}`,
        "-a",
        "sesame",
        "--tls",
        "--cacert",
        server.authorityFile,
      ];
      tls.push("--cert", server.certFile, "--key", server.keyFile);
      expect((await recover("--dry-run", ...tls, ...config)).stdout).toContain(
        "3 nodes of cluster",
      );
      const open = configFile("open.conf", [...zookeeper(), ...secured.toSpliced(2, 2)]);
      const denied = await runTool(["cluster", "recover", "--yes", ...tls, ...open]);
      expect([denied.status, denied.stderr]).toEqual([
        2,
        expect.stringContaining("zookeeper-auth"),
      ]);
      expect(await expectRecovery([...tls, ...config])).toContain("plain mode");
      for (const { port } of running())
        expect(await askAll(port, [["AUTH", user, "pw"]])).toEqual(["OK"]);
      await until(
        "users can change",
        async () => typeof (await ask("ACL", "DELUSER", user)) === "number",
      );
    },
  );
});

describe("a set of three", () => {
  useCluster({ sets: 1, nodesPerSet: 3, writeQuorum: 2 });

  test("a run without the nodes' secret is refused", async () => {
    await untilMembers(2);
    await loseEnsemble();
    await until("a node has made the path", async () =>
      `${await running()[0]!.ask("CLUSTER", "RECOVER", "REPORT")}`.includes('"standing":"lost"'),
    );
    const { status, stderr } = await runTool(["cluster", "recover", "--yes", ...entry()]);
    expect([status, stderr]).toEqual([2, expect.stringContaining("the nodes' cluster-secret")]);
    await expectRecovery();
  });

  test("the tool waits for nodes that announce themselves late, if none knows the others", async () => {
    await untilMembers(2);
    await loseEnsemble(cluster.nodes);
    for (const { directory } of cluster.nodes) rmSync(join(directory, "DOCUMENTS"));
    const run = beginPlanInStoppedTime();
    for (const [at, node] of cluster.nodes.entries()) {
      await launch([node]);
      await until("the tool has found it", async () => run.hasSaid(`Found ${at + 1} node`));
    }
    expect(await run.end()).toContain("3 nodes of cluster");
    await expectRecovery([...zookeeper(), "--sets", "1"]);
  });

  test("the cluster that a new node has begun first is refused, and an emptied ensemble is not", async () => {
    await expectWhole();
    const old = [...cluster.nodes];
    await loseEnsemble(old);
    const stranger = cluster.prepare();
    await launch([stranger]);
    await until("it has begun a cluster", async () =>
      existsSync(join(stranger.directory, "MEMBER")),
    );
    await launch(old);
    const { status, stderr } = await recover("--yes", ...entry());
    expect([status, stderr]).toEqual([
      1,
      expect.stringContaining("has another cluster at this path"),
    ]);
    await loseEnsemble([stranger]);
    await expectRecovery();
  });
});
