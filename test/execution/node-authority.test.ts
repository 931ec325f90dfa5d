/** A node of a cluster whose role, lease and quorum change while clients wait for it. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { makeUntil } from "../../scripts/start/waiting.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { type ClusterMember, StaticCluster, slotOfKey } from "../support/static-cluster.ts";
import { partsOf } from "../support/store-parts.ts";

const SILENCE_MS = 150;
/** Longer than a busy machine keeps a test from running. */
const QUORUM_MS = 1500;

let cluster: StaticCluster;
let node: ClusterMember;
let client: RawConnection;

beforeEach(async () => {
  cluster = await StaticCluster.start({ sets: [2], redirect: "forward" });
  node = cluster.writer(0);
  client = await RawConnection.open(node.port);
});

afterEach(async () => {
  client.close();
  await cluster.stop();
});

const send = (...words: string[]): void => client.send(encodeRequest(words));
const answer = async (): Promise<string> => Buffer.from((await client.reply())!).toString();

/** The next reply, or undefined when none comes for a while. */
async function silence(): Promise<boolean> {
  const reply = client.reply();
  const winner = await Promise.race([reply.then(() => "reply"), Bun.sleep(SILENCE_MS)]);
  pending = winner === "reply" ? undefined : reply;
  return winner !== "reply";
}

let pending: Promise<Uint8Array | undefined> | undefined;
const late = async (): Promise<string> => Buffer.from((await pending)!).toString();

const until = makeUntil(60_000, 10);

test("a read whose lease has lapsed is answered once a round confirms it", async () => {
  send("SET", "k", "v");
  expect(await answer()).toBe("+OK\r\n");
  node.authority.isLeaseValid = false;
  send("GET", "k");
  await until("a round", () => node.authority.rounds.length > 0);
  expect(await silence()).toBe(true);
  node.authority.rounds[0]!(true);
  expect(await late()).toBe("$1\r\nv\r\n");
});

test("one round confirms all reads of a turn, and PING waits for none", async () => {
  node.authority.isLeaseValid = false;
  send("PING");
  expect(await answer()).toBe("+PONG\r\n");
  expect(node.authority.rounds).toHaveLength(0);
  for (const key of ["a", "b", "c"]) send("EXISTS", key);
  await until("a round", () => node.authority.rounds.length > 0);
  node.authority.rounds[0]!(true);
  for (let count = 0; count < 3; count++) expect(await answer()).toBe(":0\r\n");
});

test("without a quorum a few rounds are under way, however many reads come, and the next one confirms the rest", async () => {
  node.authority.isLeaseValid = false;
  const reads = 50;
  for (let count = 0; count < reads; count++) {
    send("EXISTS", "k");
    await Bun.sleep(1);
  }
  const { rounds } = node.authority;
  await until("the next round", () => rounds.length > 1);
  const underWay = rounds.length;
  expect(underWay).toBeLessThan(10);
  for (const end of rounds.slice()) end(true);
  await until("the next round", () => rounds.length > underWay);
  for (const end of rounds.slice(underWay)) end(true);
  for (let count = 0; count < reads; count++) expect(await answer()).toBe(":0\r\n");
  expect(rounds.length).toBe(underWay + 1);
});

test("a write that finds nothing to do is a read: it waits for its round", async () => {
  node.authority.isLeaseValid = false;
  send("SET", "k", "v", "XX");
  await until("a round", () => node.authority.rounds.length > 0);
  expect(await silence()).toBe(true);
  node.authority.rounds[0]!(true);
  expect(await late()).toBe("$-1\r\n");
});

test("read-mode quorum confirms every read", async () => {
  node.config.set([["read-mode", "quorum"]]);
  send("GET", "k");
  await until("a round", () => node.authority.rounds.length > 0);
  expect(await silence()).toBe(true);
  node.authority.rounds[0]!(true);
  expect(await late()).toBe("$-1\r\n");
});

test("a read that is not confirmed in time is to be tried again", async () => {
  node.config.set([["cluster-quorum-timeout", "300"]]);
  node.authority.isLeaseValid = false;
  send("GET", "k");
  expect(await answer()).toStartWith("-TRYAGAIN ");
  node.authority.isLeaseValid = true;
  send("GET", "k");
  expect(await answer()).toBe("$-1\r\n");
});

test("a write waits while the role is handed over, and is refused after a time without a quorum", async () => {
  node.config.set([["cluster-quorum-timeout", `${QUORUM_MS}`]]);
  node.authority.admission = "paused";
  send("SET", "k", "1");
  expect(await silence()).toBe(true);
  node.authority.admission = "accept";
  expect(await late()).toBe("+OK\r\n");
  node.authority.admission = "no-replicas";
  send("SET", "k", "2");
  expect(await answer()).toBe("-NOREPLICAS Not enough good replicas to write.\r\n");
  send("GET", "k");
  expect(await answer()).toBe("$1\r\n1\r\n");
});

test("at a step-down reads are to be tried again, writes are unknown unless a successor shows, and commands wait for the next store", async () => {
  node.authority.isLeaseValid = false;
  for (const words of [
    ["GET", "a"],
    ["SET", "a", "1"],
    ["PING"],
    ["MULTI"],
    ["INCR", "b"],
    ["EXEC"],
  ])
    send(...words);
  await until("a round", () => node.authority.rounds.length > 0);
  await node.server.suspend();
  node.config.set([["cluster-quorum-timeout", "100"]]);
  const replies = [];
  for (let count = 0; count < 6; count++) replies.push((await answer()).split(" ")[0]);
  expect(replies).toEqual([
    "-TRYAGAIN",
    "-UNKNOWN",
    "+PONG\r\n",
    "+OK\r\n",
    "+QUEUED\r\n",
    "-UNKNOWN",
  ]);
  node.authority.isLeaseValid = true;
  send("GET", "a");
  expect(await silence()).toBe(true);
  node.server.resume(node.store);
  expect(await late()).toBe("$1\r\n1\r\n");
});

test("a server that stops answers a write that is not confirmed, before it closes the connection", async () => {
  node.authority.isLeaseValid = false;
  send("INCR", "a");
  await until("a round", () => node.authority.rounds.length > 0);
  const stopped = node.server.stop();
  cluster.clock.shiftMs += 5000;
  expect(await answer()).toStartWith("-UNKNOWN ");
  await stopped;
});

test("a round that ends after the step-down answers nothing", async () => {
  node.authority.isLeaseValid = false;
  send("GET", "a");
  await until("a round", () => node.authority.rounds.length > 0);
  await node.server.suspend();
  expect(await answer()).toStartWith("-TRYAGAIN ");
  node.authority.rounds[0]!(false);
  expect(await silence()).toBe(true);
  node.server.resume(node.store);
});

test("WATCH ends with the role: EXEC answers nil", async () => {
  for (const words of [["WATCH", "k"], ["MULTI"], ["SET", "k", "1"]]) {
    send(...words);
    await answer();
  }
  await node.server.suspend();
  node.server.resume(node.store);
  send("EXEC");
  expect(await answer()).toBe("*-1\r\n");
});

test("EXEC of a broken watch answers nil also where nothing can be written", async () => {
  const other = await RawConnection.open(node.port);
  for (const words of [["WATCH", "k"], ["MULTI"], ["SET", "k", "1"]]) {
    send(...words);
    await answer();
  }
  other.send(encodeRequest(["SET", "k", "2"]));
  await other.reply();
  other.close();
  node.authority.admission = "not-writer";
  send("EXEC");
  expect(await answer()).toBe("*-1\r\n");
});

test("what CLUSTER shows of the keys is read data: it waits for the lease, and for the store at a step-down", async () => {
  const slot = `${slotOfKey("k")}`;
  send("SET", "k", "v");
  expect(await answer()).toBe("+OK\r\n");
  node.authority.isLeaseValid = false;
  for (const words of [
    ["COUNTKEYSINSLOT", slot],
    ["GETKEYSINSLOT", slot, "1"],
  ]) {
    const rounds = node.authority.rounds.length;
    send("CLUSTER", ...words);
    await until("the next round", () => node.authority.rounds.length > rounds);
    expect(await silence()).toBe(true);
    node.authority.rounds[rounds]!(true);
    expect(await late()).toEndWith(words[0] === "COUNTKEYSINSLOT" ? ":1\r\n" : "k\r\n");
  }
  node.authority.isLeaseValid = true;
  await node.server.suspend();
  send("CLUSTER", "COUNTKEYSINSLOT", slot);
  expect(await silence()).toBe(true);
  node.server.resume(node.store);
  expect(await late()).toBe(":1\r\n");
});

test("what a monitor has asked for itself is withdrawn, too", async () => {
  for (const words of [["SET", "k", "v"], ["MONITOR"]]) {
    send(...words);
    expect(await answer()).toBe("+OK\r\n");
  }
  node.authority.isLeaseValid = false;
  send("GET", "k");
  await until("a round", () => node.authority.rounds.length > 0);
  await node.server.suspend();
  expect(await answer()).toStartWith("-TRYAGAIN ");
  node.server.resume(node.store);
});

test("a write that was held before a step-down does not shorten the wait of a later one", async () => {
  node.config.set([["cluster-quorum-timeout", `${QUORUM_MS}`]]);
  node.authority.admission = "paused";
  send("SET", "k", "1");
  expect(await silence()).toBe(true);
  node.authority.admission = "not-writer";
  await node.server.suspend();
  node.server.resume(node.store);
  expect(await late()).toStartWith("-TRYAGAIN ");
  await Bun.sleep(QUORUM_MS);
  node.authority.admission = "paused";
  send("SET", "k", "2");
  expect(await silence()).toBe(true);
  node.authority.admission = "accept";
  expect(await late()).toBe("+OK\r\n");
});

test("what was staged for a large value that was refused is not the next one's", async () => {
  const { log } = partsOf(node.store);
  const before = log.nextSequence;
  send("SET", "k", "a".repeat(8_000_000));
  while (log.nextSequence === before) await Bun.sleep(0);
  node.authority.admission = "not-writer";
  const refused = await answer();
  node.authority.admission = "accept";
  expect(refused).toStartWith("-TRYAGAIN ");
  send("SET", "k", "b".repeat(8_000_000));
  expect(await answer()).toBe("+OK\r\n");
  send("GETRANGE", "k", "0", "3");
  expect(await answer()).toBe("$4\r\nbbbb\r\n");
});
