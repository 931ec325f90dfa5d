/** Real processes: a replica set takes a transaction that touches twice as many bytes as one may log. */
import { afterAll, expect, test } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { replicasOf, writerOf } from "../support/cluster-view.ts";
import { askAll, DkvCluster, until } from "../support/dkv-cluster.ts";

const MIB = 1024 * 1024;
const BYTES = 128 * MIB;
const BIT_COUNT = 100_000;
const PIECE = "\0".repeat(MIB / 2);

let cluster: DkvCluster;
afterAll(() => cluster?.stop());

test("A transaction sets 100,000 bits all over a bitmap of 128 MiB, and the next primary has them", async () => {
  const flags = ["--cluster-mode", "plain", "--maxmemory", "2gb", "--engine-segment-bytes", "0"];
  cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
  const first = await writerOf(cluster);
  for (let at = 0; at < BYTES; at += PIECE.length)
    await until(
      "a piece is written",
      async () => (await first.ask("SETRANGE", "seen", `${at}`, PIECE)) === at + PIECE.length,
    );
  const random = new SimRandom(1);
  const bits = new Set<number>();
  while (bits.size < BIT_COUNT) bits.add(random.below(8 * BYTES));
  const commands = [...bits].map((bit) => ["SETBIT", "seen", `${bit}`, "1"]);
  const writer = await writerOf(cluster);
  const replies = await askAll(writer.port, [["MULTI"], ...commands, ["EXEC"]]);
  expect(replies.at(-1)).toEqual(Array(BIT_COUNT).fill(0));
  const replicas = await replicasOf(cluster);
  expect(replicas).toHaveLength(2);
  await writer.kill();
  for (const replica of replicas)
    await until(
      "all bits are there",
      async () => (await replica.ask("BITCOUNT", "seen")) === BIT_COUNT,
    );
}, 600_000);
