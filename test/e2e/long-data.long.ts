/** Wide frames, long members and continued pages through a move of their slot and through a checkpoint, with kills. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { slotOf } from "../../src/base/slots/slot.ts";
import { askReplica } from "../support/cluster-view.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: long data in a cluster: ${MISSING}`);

setDefaultTimeout(120_000);

const FLAGS = [
  ...["--engine-segment-bytes", "1mb", "--engine-segment-pool-percent", "2"],
  ...["--cluster-move-rate", "3mb", "--cluster-writer-timeout", "5000"],
];
const NAMES = Array.from({ length: 3000 }, (_, at) => `${at}`.padEnd(500, "n"));
const TEXTS = Array.from({ length: 40 }, (_, at) => `{a}text${at}`);
/** Writes all texts, and adds a member that differs from the others only at its end. */
const WIDE = `
  local n = redis.call('incr', KEYS[1])
  for i = 3, #KEYS do redis.call('set', KEYS[i], n .. string.rep(' ', 40000)) end
  redis.call('zadd', KEYS[2], 0, string.rep('m', 20000) .. (1000 + n))
  return n`;

describe.skipIf(MISSING !== "")("a cluster of two sets with three nodes each", () => {
  let cluster: DkvCluster;
  let units = 0;
  /** The members of the set with continued pages. */
  let names: string[] = [];

  const askWriter = async (...words: string[]) => (await cluster.writerOf("a")).ask(...words);
  const setOf = async (node: ClusterProcess) => `${await node.ask("CLUSTER", "MYSHARDID")}`;

  async function ownersOfSlot(): Promise<ClusterProcess[]> {
    const id = await setOf(await cluster.writerOf("a"));
    const ids = await Promise.all(cluster.nodes.map(setOf));
    return cluster.nodes.filter((_, at) => ids[at] === id);
  }

  async function writeWide(): Promise<void> {
    const keys = ["{a}count", "{a}members", ...TEXTS];
    expect(await askWriter("EVAL", WIDE, `${keys.length}`, ...keys)).toBe(++units);
  }

  /** Names that return to a shrunk set in the order of a scan pile up in a few pages. */
  async function continuePages(): Promise<void> {
    await askWriter("SADD", "{a}set", ...NAMES);
    const scanned: string[] = [];
    let cursor = "0";
    do {
      const reply = (await askWriter("SSCAN", "{a}set", cursor, "COUNT", "100")) as ReplyValue[];
      cursor = reply[0] as string;
      scanned.push(...(reply[1] as string[]));
    } while (cursor !== "0");
    await askWriter("SREM", "{a}set", ...scanned.slice(10));
    expect(await askWriter("SADD", "{a}set", ...scanned.slice(10, 500))).toBe(490);
    names = scanned.slice(0, 500).sort();
  }

  async function expectAllAt(node: ClusterProcess): Promise<void> {
    const read = async (...words: string[]) => (await askReplica(node, [words]))[0];
    await until("the last unit", async () => (await read("GET", "{a}count")) === `${units}`);
    const members = Array.from({ length: units }, (_, at) => `${"m".repeat(20_000)}${1001 + at}`);
    expect(await read("ZRANGE", "{a}members", "0", "-1")).toEqual(members);
    expect(await read("ZRANK", "{a}members", members.at(-1)!)).toBe(units - 1);
    const texts = (await read("MGET", ...TEXTS)) as string[];
    expect(texts.map(Number)).toEqual(TEXTS.map(() => units));
    expect(((await read("SMEMBERS", "{a}set")) as string[]).sort()).toEqual(names);
    expect(await read("SMISMEMBER", "{a}set", ...names)).toEqual(names.map(() => 1));
  }

  beforeAll(async () => {
    cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 3, writeQuorum: 2, flags: FLAGS });
    await continuePages();
    await writeWide();
  });

  afterAll(() => cluster?.stop());

  test("moves their slot, while wide units are written and the source's writer is killed", async () => {
    const sources = await ownersOfSlot();
    const other = cluster.nodes.find((node) => !sources.includes(node))!;
    const slot = slotOf(Buffer.from("a"), 0, 1, "crc32");
    const writer = await cluster.writerOf("a");
    const plan = await writer.ask("CLUSTER", "MOVE", `${slot}-${slot}`, "TO", await setOf(other));
    expect(plan).toHaveLength(1);
    for (let i = 0; i < 3; i++) await writeWide();
    await writer.kill();
    writer.launch();
    await until("the slot has moved", async () => {
      const moves = await other.ask("CLUSTER", "MOVES");
      return `${moves}` === "" && !sources.includes(await cluster.writerOf("a"));
    });
    for (const node of await ownersOfSlot()) await expectAllAt(node);
  });

  test("gives them to a node that was away by a checkpoint, and that node survives a kill", async () => {
    const writer = await cluster.writerOf("a");
    const away = (await ownersOfSlot()).find((node) => node !== writer)!;
    await away.kill();
    // More than the writer keeps of its log.
    for (let i = 0; i < 20; i++) await writeWide();
    away.launch();
    await until("a checkpoint", () => Promise.resolve(away.output.includes("became a copy")));
    await writeWide();
    await expectAllAt(away);
    await away.kill();
    away.launch();
    await expectAllAt(away);
  });
});
