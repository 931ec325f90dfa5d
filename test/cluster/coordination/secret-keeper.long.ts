/** SecretKeeper and the access lists, with a real ZooKeeper. The keepers' clock is simulated. */
import {
  afterAll,
  afterEach,
  beforeAll,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import { openCoordinator } from "../../../src/app/node/open-coordinator.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { UNLOGGED } from "../../../src/base/logger.ts";
import { presencePath, SECRET_PATH } from "../../../src/cluster/coordination/paths.ts";
import { requireSecret, SecretKeeper } from "../../../src/cluster/coordination/secret-keeper.ts";
import { loginsOf } from "../../../src/cluster/coordination/zookeeper-access.ts";
import type { ZookeeperCoordinator } from "../../../src/cluster/coordination/zookeeper-coordinator.ts";
import { Config } from "../../../src/config/config.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { whyNoZookeeper, Zookeeper } from "../../support/zookeeper.ts";
import { bytes } from "./contract-context.ts";
import { connect, connected, until } from "./zookeeper-harness.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: tests with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(120_000);

const DOCUMENTS = ["/cluster", "/users", "/presence", "/sets", "/sets/one"];
const ALL = ["/", ...DOCUMENTS];
const opened: ZookeeperCoordinator[] = [];
let zookeeper: Zookeeper;
let clusterCount = 0;

async function visit(secrets: readonly string[], auth = "", below = "") {
  const address = `127.0.0.1:${zookeeper.servers[0]!.clientPort}/${clusterCount}${below}`;
  const logins = loginsOf(auth, secrets);
  opened.push(await connected(connect(address, { logins, random: Math.random })));
  return opened.at(-1)!;
}

async function makeCluster(secrets: readonly string[], auth = "") {
  clusterCount++;
  const founder = await visit(secrets, auth);
  for (const path of DOCUMENTS) await founder.create(path, bytes(""), "durable");
}

async function readable(coordinator: ZookeeperCoordinator, among = ALL): Promise<string[]> {
  const reads = await Promise.all(among.map((path) => coordinator.read(path)));
  return among.filter((_, at) => reads[at]!.kind === "ok");
}

async function startNode(secrets: readonly string[], auth = "") {
  const coordinator = await visit(secrets, auth);
  const clock = new SimulatedClock(0);
  const state = { secrets, isLinked: true, hasOlder: false };
  const nodeId = `${opened.length}`.padStart(40, "0");
  await coordinator.create(presencePath(nodeId), bytes(""), "ephemeral");
  new SecretKeeper({
    ...{ coordinator, clock, nodeId, logger: UNLOGGED },
    protect: (mayClose) => coordinator.protect(mayClose),
    secrets: () => state.secrets,
    isLinked: () => state.isLinked,
    hasOlder: () => state.hasOlder,
    onFatal: (error) => expect.unreachable(error),
  });
  /** Lets the keeper look often. Its requests are answered in their order, so a read waits for them. */
  const settle = async (looks = 30) => {
    for (let left = looks; left > 0; left--) {
      clock.advance(500);
      await coordinator.read("/");
    }
  };
  const change = (...next: string[]) => {
    state.secrets = next;
    coordinator.setLogins(loginsOf(auth, next));
  };
  return { coordinator, state, settle, change };
}

test("a tool without a login does not dial a ZooKeeper on another machine", () => {
  const config = Config.load({ argv: ["--zookeeper", "localhost,zk.invalid"], environment: {} });
  const parts = { clock: new SystemClock(), logger: UNLOGGED, random: Math.random };
  expect(() => openCoordinator(config, parts)).toThrow("needs a login");
});

describe.skipIf(MISSING !== "")("SecretKeeper", () => {
  beforeAll(async () => {
    zookeeper = await Zookeeper.start(1);
  });
  afterEach(() => Promise.all(opened.splice(0).map((each) => each.close())));
  afterAll(() => zookeeper.stop());

  test("closes an open cluster once no older node is left, and leaves a cluster below it alone", async () => {
    await makeCluster([]);
    const [older, neighbour] = [await visit([]), await visit([], "", "/other")];
    const node = await startNode(["a"]);
    node.state.hasOlder = true;
    await node.settle();
    await node.coordinator.create("/sets/two", bytes(""), "durable");
    const all = [...ALL, "/sets/two", SECRET_PATH];
    expect(await readable(older, all)).toEqual(all);
    node.state.hasOlder = false;
    await node.settle();
    await node.coordinator.create("/sets/three", bytes(""), "durable");
    expect(await readable(older, [...all, "/sets/three"])).toEqual([]);
    expect(await readable(await visit(["a"]), all)).toEqual(all);
    expect(await readable(neighbour, ["/"])).toEqual(["/"]);
  });

  test("leaves the cluster open while the secret is optional", async () => {
    await makeCluster([]);
    await (await startNode(["a", ""])).settle();
    const without = await visit([]);
    expect(await readable(without)).toEqual(ALL);
    requireSecret(await without.read(SECRET_PATH), [""]);
  });

  test("does nothing at a node that has no link, whose secret may be mistyped", async () => {
    await makeCluster([]);
    const node = await startNode(["mistyped"]);
    node.state.isLinked = false;
    await node.settle();
    expect(await readable(await visit([]), [...ALL, SECRET_PATH])).toEqual(ALL);
  });

  test("takes the documents through a rotation, with those that a slower node creates", async () => {
    await makeCluster(["old"], "dkv:tool");
    const nodes = [await startNode(["old"]), await startNode(["old"])];
    const all = [...ALL];
    for (const round of [["old", "new"], ["new", "old"], ["new"]])
      for (const node of nodes) {
        all.push(`/sets/${all.length}`);
        await node.coordinator.create(all.at(-1)!, bytes(""), "durable");
        node.change(...round);
        await node.settle();
        for (const { state } of nodes)
          expect(await readable(await visit(state.secrets), all)).toEqual(all);
      }
    expect(await readable(await visit(["old"]), all)).toEqual([]);
    const tool = await visit([], "dkv:tool");
    expect(await readable(tool, all)).toEqual(all);
    const stored = await tool.read(SECRET_PATH);
    requireSecret(stored, ["new"]);
    expect(() => requireSecret(stored, ["old"])).toThrow("another cluster-secret");
  });

  test.each(["follows", "is gone"])(
    "keeps the former login while a node is two rounds behind, until that node %s",
    async (end) => {
      await makeCluster(["old"]);
      const [slow, fast] = [await startNode(["old"]), await startNode(["old"])];
      await slow.settle();
      for (const round of [["old", "new"], ["new", "old"], ["new"]]) {
        fast.change(...round);
        await fast.settle();
        expect(await readable(slow.coordinator)).toEqual(ALL);
        requireSecret(await slow.coordinator.read(SECRET_PATH), ["old"]);
      }
      expect(await readable(await visit(["new"]))).toEqual(ALL);
      slow.change("old", "new");
      await (end === "is gone" ? slow.coordinator.close() : slow.settle());
      await fast.settle();
      expect(await readable(await visit(["old"]))).toEqual([]);
    },
  );

  test("catches up with a rotation that ZooKeeper has missed", async () => {
    await makeCluster(["old"]);
    const node = await startNode(["old"]);
    await node.settle();
    await zookeeper.servers[0]!.kill();
    for (const round of [["old", "new"], ["new"]]) {
      node.change(...round);
      await node.settle(2);
    }
    zookeeper.servers[0]!.launch();
    await until("a session", () => node.coordinator.session.state === "connected");
    await node.settle();
    expect(await readable(await visit(["new"]))).toEqual(ALL);
  });

  test("does not lock the others out when one node gets an unrelated secret", async () => {
    await makeCluster(["a"]);
    const node = await startNode(["a"]);
    await node.settle();
    node.change("of another cluster");
    await node.settle();
    expect(await readable(await visit(["a"]))).toEqual(ALL);
    expect(await readable(await visit(["of another cluster"]))).toEqual([]);
  });
});
