/** Clusters of the previous release that were set up by hand are upgraded under load. `npm run test:campaigns -- upgrade` runs this file. */
import { afterEach, expect, test } from "bun:test";
import { join } from "node:path";
import { countDuring } from "../support/counting-load.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { previousCheckout } from "../support/previous-release.ts";
import { runTool } from "../support/tool.ts";

const OLD = join(previousCheckout(), "dist/dkv");
const NEW = undefined;
const EARLIER = join(import.meta.dirname, "../support/earlier-version.ts");
const CLOSED = "now need a login";
const AUTH = ["--zookeeper-auth", "dkv:of-the-test"];
const OPTIONAL = ["--cluster-secret-optional", "yes"];
/** A node closes the documents within this time, if it may. */
const CLOSING_MS = 8000;

let cluster: DkvCluster;
afterEach(() => cluster?.stop());

const away = new Set<ClusterProcess>();
const urlOf = ({ port }: ClusterProcess) => `redis://127.0.0.1:${port}`;

const untilReady = (node: ClusterProcess) =>
  until(
    "ready",
    async () => (await node.readiness()).startsWith("ok"),
    () => node.lastWords,
  );

/** With `preload`, this checkout forms the cluster in place of the previous release. */
async function found(flags: readonly string[], preload?: string): Promise<void> {
  const shape = { sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, hasHttp: true };
  cluster = await DkvCluster.start({ ...shape, flags: ["--cluster-mode", "plain"] });
  for (const node of [cluster.prepare(), cluster.prepare(), cluster.prepare()]) {
    node.program = preload === undefined ? OLD : NEW;
    node.preload = preload;
    node.launch(flags);
  }
  for (const node of cluster.nodes) await untilReady(node);
}

async function roll(
  nodes: readonly ClusterProcess[],
  program: string | undefined,
  flags: readonly string[] = [],
) {
  for (const node of nodes) {
    away.add(node);
    await node.stop();
    node.program = program;
    node.preload = undefined;
    node.launch(flags);
    await untilReady(node);
    away.delete(node);
  }
}

async function underLoad(work: () => Promise<void>): Promise<void> {
  const all = [...cluster.nodes, ...cluster.gateways];
  const urls = () => all.filter((each) => !away.has(each)).map(urlOf);
  const { answered, failures } = await countDuring(urls, work);
  console.log(`${answered} increments were answered`);
  expect(failures).toEqual([]);
  expect(answered).toBeGreaterThan(100);
}

async function isClosed(): Promise<boolean> {
  const address = `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv`;
  const { stderr } = await runTool(["users", "reset", "--zookeeper", address]);
  return stderr.includes("denies access");
}

test("without zookeeper-auth, the documents close after the last gateway; with it the way back is open", async () => {
  await found([]);
  expect(await cluster.nodes[0]!.ask("ACL", "SETUSER", "app", "on", ">pw")).toBe("OK");
  const gateway = cluster.prepareGateway();
  gateway.program = OLD;
  gateway.launch();
  await gateway.untilReady();
  const all = [...cluster.nodes, gateway];
  await underLoad(async () => {
    await roll(cluster.nodes, NEW);
    await Bun.sleep(CLOSING_MS);
    expect(await isClosed()).toBe(false);
    await roll([gateway], NEW);
    await until("a node closes them", async () =>
      all.some(({ output }) => output.includes(CLOSED)),
    );
    expect(await isClosed()).toBe(true);
    await roll(all, NEW, AUTH);
    await roll(all, OLD, AUTH);
    await roll(all, NEW);
  });
  for (const each of all) expect(await each.ask("AUTH", "app", "pw")).toBe("OK");
});

test.each([
  ["finalized", undefined],
  ["not finalized", EARLIER],
])("three nodes and a gateway, %s, are upgraded and rolled back", async (_, preload) => {
  await found(AUTH, preload);
  if (preload !== undefined) await roll(cluster.nodes, OLD, AUTH);
  const gateway = cluster.prepareGateway();
  gateway.program = OLD;
  gateway.launch(AUTH);
  await gateway.untilReady();
  const all = [...cluster.nodes, gateway];
  const status = async () =>
    (await runTool(["cluster", "status", "-p", `${cluster.nodes[0]!.port}`])).stdout;
  expect((await status()).includes("not finalized")).toBe(preload !== undefined);
  await underLoad(() => roll(all, NEW, AUTH));
  await underLoad(() => roll(all, OLD, AUTH));
  expect(await status()).toContain("data format 12");
});

test("without a secret, two rounds bring one", async () => {
  await found(["--cluster-secret", ""]);
  await underLoad(async () => {
    await roll(cluster.nodes, NEW, OPTIONAL);
    await roll(cluster.nodes, NEW);
    await until("the documents are closed", isClosed);
  });
});
