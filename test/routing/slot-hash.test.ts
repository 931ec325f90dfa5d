/** A cluster with `cluster-slot-hash crc16` speaks of Redis's 16,384 slots. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { clientSlotOf } from "../../src/base/slots/client-slot.ts";
import { RawConnection } from "../support/raw-connection.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import { ask, bulk } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const QUEUED = "+QUEUED\r\n";
const CROSS_SLOT = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";

const redisSlot = (key: string) => clientSlotOf(Buffer.from(key));

function keyIn(slot: number): string {
  for (let i = 0; ; i++) if (redisSlot(`k${i}`) === slot) return `k${i}`;
}

/** The first set has HERE and NEXT, which share a slot of dkv. The second set has THERE. */
const [HERE, NEXT, THERE] = [keyIn(4003), keyIn(4004), keyIn(12_005)];

let cluster: StaticCluster;
const open: RawConnection[] = [];

beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [1, 1], slotHash: "crc16" });
}, 120_000);
afterEach(() => {
  for (const connection of open.splice(0)) connection.close();
});
afterAll(() => cluster.stop(), 60_000);

async function connect(library: string): Promise<RawConnection> {
  const connection = await RawConnection.open(cluster.writer(0).port);
  open.push(connection);
  await ask(connection, `CLIENT SETINFO LIB-NAME ${library}`);
  return connection;
}

const movedTo = (slot: number) => `-MOVED ${slot} 127.0.0.1:${cluster.writer(1).port}\r\n`;

async function clusterClient(): Promise<RawConnection> {
  await ask(await connect("stock"), "CLUSTER SLOTS");
  return await connect("stock");
}

test("KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT take Redis's slots", async () => {
  const client = await connect("alone");
  const tagged = Array.from({ length: 600 }, (_, i) => `SET {${NEXT}}${i} 1`);
  await ask(client, `SET ${HERE} 1`, ...tagged);
  expect(
    await ask(
      client,
      "CLUSTER KEYSLOT foo",
      ...[4002, 4003, 4004, 16_383, 16_384].map((slot) => `CLUSTER COUNTKEYSINSLOT ${slot}`),
      "CLUSTER GETKEYSINSLOT 4003 1",
      "CLUSTER GETKEYSINSLOT 4002 5",
      "CLUSTER GETKEYSINSLOT 16384 5",
    ),
  ).toEqual([
    ...[":12182\r\n", ":0\r\n", ":1\r\n", ":600\r\n", ":0\r\n", "-ERR Invalid slot\r\n"],
    ...[`*1\r\n${bulk(HERE)}`, "*0\r\n", "-ERR Invalid slot or number of keys\r\n"],
  ]);
  const [some] = await ask(client, "CLUSTER GETKEYSINSLOT 4004 300");
  expect(some).toStartWith("*300\r\n");
  const replies = await ask(
    client,
    "MULTI",
    `DEL {${NEXT}}0`,
    "CLUSTER COUNTKEYSINSLOT 4003",
    "EXEC",
  );
  expect(replies.at(-1)).toBe("*2\r\n:1\r\n:1\r\n");
});

test("keys of one slot of dkv are CROSSSLOT if their slots in Redis differ", async () => {
  const client = await connect("alone");
  const commands = ["MGET", "DEL", "RENAME", "WATCH", "EVAL return(1) 2", "ZUNION 2"];
  for (const command of commands)
    expect(await ask(client, `${command} ${HERE} ${NEXT}`), command).toEqual([CROSS_SLOT]);
  expect(await ask(client, "MULTI", `GET ${HERE}`, `GET ${NEXT}`, "EXEC")).toEqual([
    OK,
    QUEUED,
    QUEUED,
    CROSS_SLOT,
  ]);
  expect(await ask(client, `MSET {${THERE}}a 1 {${THERE}}b 2`)).toEqual([OK]);
});

test("a script with a line #!lua stays in one of Redis's slots", async () => {
  const body = `redis.call('get',KEYS[1])\nreturn(redis.call('exists','${NEXT}'))`;
  const [old, strict] = await ask(
    await connect("alone"),
    `EVAL ${body} 1 ${HERE}`,
    `EVAL #!lua\n${body} 1 ${HERE}`,
  );
  expect(old).toBe(":0\r\n");
  expect(strict).toContain("keys that do not hash to the same slot");
});

test("a client that has read the map gets MOVED with Redis's slot, every time", async () => {
  const client = await clusterClient();
  const commands = ["GET", "GET", "BLPOP", "WATCH", "SPUBLISH"].map((name) =>
    /BL|SP/.test(name) ? `${name} ${THERE} 1` : `${name} ${THERE}`,
  );
  expect(await ask(client, ...commands)).toEqual(commands.map(() => movedTo(12_005)));
});

test("EXEC gets MOVED with the slot of its keys when that has moved since they were queued", async () => {
  const client = await clusterClient();
  expect(await ask(client, "MULTI", "PING", `GET ${HERE}`)).toEqual([OK, QUEUED, QUEUED]);
  cluster.move([4003 >> 4], 1);
  expect(await ask(client, "EXEC")).toEqual([movedTo(4003)]);
  cluster.move([4003 >> 4], 0);
});

test("a watch and a wait follow the slot of their key", async () => {
  const [watcher, waiter] = [await connect("alone"), await clusterClient()];
  await ask(watcher, `WATCH ${HERE}`);
  const waited = ask(waiter, `BLPOP {${HERE}}list 0`);
  while (!(await ask(watcher, "INFO clients"))[0]!.includes("blocked_clients:1"))
    await Bun.sleep(1);
  cluster.move([4003 >> 4], 1);
  expect(await waited).toEqual([movedTo(4003)]);
  cluster.move([4003 >> 4], 0);
  expect((await ask(watcher, "MULTI", `GET ${HERE}`, "EXEC")).at(-1)).toBe("*-1\r\n");
});

test("a client of one node is forwarded", async () => {
  expect(await ask(await connect("alone"), `SET ${THERE} 7`, `GET ${THERE}`)).toEqual([
    OK,
    bulk("7"),
  ]);
});

test("a library that computes CRC-32 is told so when it reads the map", async () => {
  const [reply] = await ask(await connect("ioredis(crc32)"), "CLUSTER SLOTS");
  expect(reply).toContain("use the stock cluster client");
});

test("SORT takes only patterns of its key's slot among Redis's", async () => {
  const client = await connect("sorter");
  expect(
    await ask(client, `SORT {${HERE}}list BY {${HERE}}*`, `SORT {${HERE}}list BY {${NEXT}}*`),
  ).toEqual(["*0\r\n", expect.stringMatching(/^-ERR BY option of SORT denied in Cluster mode/)]);
});
