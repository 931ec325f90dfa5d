/**
 * Sets of real processes whose machines lose power together, with appendfsync everysec. Nothing is really lost here: the
 * kernel's boot id is exchanged in what the nodes remember, and that is all that they can tell it by.
 */
import { expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { encodeMemberState, parseMemberState } from "../../src/cluster/start/member-file.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(300_000);

const KEYS = 100;
const FLAGS = ["--appendfsync", "everysec"];
/** Of a member of the set to take over, many times over. */
const ELECTION_MS = 5000;
const LIBRARY = ["CLIENT", "SETINFO", "LIB-NAME", "test"];
const TAKE_OVER = ["CLUSTER", "FAILOVER", "TAKEOVER"];

async function write(node: ClusterProcess): Promise<void> {
  const writes = Array.from({ length: KEYS }, (_, at) => ["SET", `key:${at}`, `${at}`]);
  const replies = await node.pipeline([LIBRARY, ...writes]);
  expect(replies.filter((reply) => reply === "OK")).toHaveLength(KEYS + 1);
}

async function expectAll(node: ClusterProcess): Promise<void> {
  const reads = Array.from({ length: KEYS }, (_, at) => ["GET", `key:${at}`]);
  const [, ...values] = await node.pipeline([LIBRARY, ...reads]);
  expect(values).toEqual(Array.from({ length: KEYS }, (_, at) => `${at}`));
}

/** All machines at once; they are not started again. */
async function losePower({ nodes }: DkvCluster): Promise<void> {
  await Promise.all(nodes.map((node) => node.kill()));
  for (const { directory } of nodes) {
    const path = join(directory, "MEMBER");
    const state = parseMemberState(path, readFileSync(path));
    expect(state.isExposed).toBe(true);
    const bootId = "00000000-0000-4000-8000-000000000000";
    writeFileSync(path, encodeMemberState({ ...state, bootId }));
  }
}

/** As the nodes themselves say: the document names the last one for as long as there is none. */
async function hasWriter({ nodes }: DkvCluster): Promise<boolean> {
  const infos = await Promise.all(nodes.map((node) => node.ask("INFO", "dkv")));
  return infos.some((info) => `${info}`.includes("cluster_role:writer"));
}

test.skipIf(MISSING !== "")(
  "a set goes on when an operator gives up what may be lost",
  async () => {
    const cluster = await DkvCluster.start({
      ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags: FLAGS },
    });
    try {
      const [a, b, c] = cluster.nodes as [ClusterProcess, ClusterProcess, ClusterProcess];
      expect(`${await a.ask(...TAKE_OVER)}`).toContain("is there");
      await write(a);
      await losePower(cluster);

      a.launch();
      const words = () => cluster.nodes.map(({ output }) => output.slice(-1500)).join("\n---\n");
      const untilTold = (node: ClusterProcess, answer: string) =>
        until(answer, async () => `${await node.ask(...TAKE_OVER)}`.includes(answer), words);
      await untilTold(a, "start 1 more of its nodes");
      for (const node of [b, c]) node.launch();
      await until("all are there", async () => (await c.ask("PING")) === "PONG", words);
      await Bun.sleep(ELECTION_MS);
      expect(await hasWriter(cluster)).toBe(false);

      await untilTold(b, "OK");
      await until("there is a writer", () => hasWriter(cluster), words);
      await cluster.untilServing();
      await b.untilLogged("is given up");
      for (const node of cluster.nodes) await expectAll(node);
      await write(c);
    } finally {
      await cluster.stop();
    }
  },
);

test.skipIf(MISSING !== "")("a node that was its set's only member goes on by itself", async () => {
  const cluster = await DkvCluster.start({
    ...{ sets: 1, nodesPerSet: 1, writeQuorum: 1, flags: FLAGS },
  });
  try {
    const [node] = cluster.nodes as [ClusterProcess];
    await write(node);
    await losePower(cluster);
    node.launch();
    await until("it is the writer", () => hasWriter(cluster));
    await cluster.untilServing();
    await expectAll(node);
    await node.untilLogged("is given up");
  } finally {
    await cluster.stop();
  }
});
