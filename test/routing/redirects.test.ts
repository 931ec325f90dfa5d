/** Which clients get MOVED: pools without a name, and cluster clients once a slot has a new writer. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { clientSlotOf } from "../../src/base/slots/client-slot.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import type { RawConnection } from "../support/raw-connection.ts";
import { MemoryLinks, type StaticCluster } from "../support/static-cluster.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;
const SLOTS = Array.from({ length: SLOT_COUNT }, (_, slot) => slot);

let fixture: RoutingFixture;
let cluster: StaticCluster;
let there: string;

beforeAll(async () => {
  fixture = await RoutingFixture.start(new MemoryLinks());
  ({ cluster } = fixture);
}, TIMEOUT_MS);
afterAll(() => cluster.stop(), TIMEOUT_MS);
beforeEach(() => {
  fixture.renew();
  ({ there } = fixture);
});

const OK = "+OK\r\n";

test(
  "what a pool without a name repeats is served, on whichever connection",
  async () => {
    const pool = [await fixture.connect(), await fixture.connect(), await fixture.connect()];
    const replies = [];
    for (const connection of pool) replies.push(...(await ask(connection, `INCR ${there}`)));
    expect(replies).toEqual([fixture.movedTo(there), ":1\r\n", ":2\r\n"]);
    cluster.clock.shiftMs += 5001;
    expect(await ask(pool[1]!, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
    // A name is enough to be forwarded, and tells nothing of others at its address.
    cluster.clock.shiftMs += 5001;
    expect(await ask(await fixture.named(), `GET ${there}`)).toEqual([bulk("2")]);
    expect(await ask(pool[2]!, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
  },
  TIMEOUT_MS,
);

test(
  "a connection whose WATCH was forwarded gets no MOVED, which would make it leave its watch",
  async () => {
    const [other, watching] = [await fixture.connect(), await fixture.connect()];
    expect(await ask(other, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
    expect(await ask(watching, `WATCH ${there}`)).toEqual([OK]);
    cluster.clock.shiftMs += 5001;
    expect(await ask(watching, `SET ${there} 1`)).toEqual([OK]);
    expect((await ask(watching, "MULTI", `SET ${there} 2`, "EXEC")).at(-1)).toBe("*-1\r\n");
    expect(await ask(watching, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
  },
  TIMEOUT_MS,
);

test(
  "a library that asks for its id, and says no name, is forwarded",
  async () => {
    const connection = await fixture.connect();
    expect(await ask(connection, "CLIENT ID", `SET ${there} 1`)).toEqual([
      expect.stringMatching(/^:/),
      OK,
    ]);
  },
  TIMEOUT_MS,
);

/**
 * Connections of a cluster client: one has read the map, the other has sent commands by it. And one of a library that has
 * read no map.
 */
async function beforeJoin(): Promise<{ clients: RawConnection[]; alone: RawConnection }> {
  const clients = [await fixture.named(), await fixture.named()];
  await ask(clients[0]!, "CLUSTER SLOTS");
  const isGuided = (key: string) => cluster.ownerOfSlot(clientSlotOf(Buffer.from(key)) >> 4) === 0;
  const keys = Array.from({ length: 40 }, (_, i) => cluster.keyOf(1, i)).filter(isGuided);
  for (const key of keys) await ask(clients[1]!, `GET ${key}`);
  const alone = await fixture.connect();
  await ask(alone, "CLIENT SETINFO LIB-NAME alone");
  await ask(await fixture.named(0, 1), "CLUSTER SLOTS");
  return { clients, alone };
}

test(
  "when a set joins, each connection of a cluster client gets MOVED once, alone",
  async () => {
    const owners = SLOTS.map((slot) => cluster.ownerOfSlot(slot));
    const { clients, alone } = await beforeJoin();
    cluster.move(SLOTS, 0);
    for (const client of [...clients, alone])
      expect(await ask(client, `SET ${there} 1`)).toEqual([OK]);
    cluster.clock.shiftMs += 10;
    cluster.move(
      SLOTS.filter((slot) => owners[slot] === 1),
      1,
    );
    for (const client of clients) {
      // Libraries hand a MOVED within a pipeline or a transaction to their caller.
      const pipeline = [`SET ${there} 1`, "MULTI", `INCR ${there}`, "EXEC"];
      expect(await ask(client, ...pipeline)).toEqual([OK, OK, "+QUEUED\r\n", "*1\r\n:2\r\n"]);
      expect(await ask(client, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
      cluster.clock.shiftMs += 5000;
      for (const key of [there, cluster.keyOf(1, 7)])
        expect(await ask(client, `SET ${key} 3`)).toEqual([OK]);
    }
    expect(await ask(alone, `SET ${there} 1`)).toEqual([OK]);
    const later = await fixture.named();
    expect(await ask(later, `GET ${there}`)).toEqual([bulk("1")]);
  },
  TIMEOUT_MS,
);

test(
  "until it has got MOVED, a cluster client's scan of the writers that it knows misses no key",
  async () => {
    const { clients } = await beforeJoin();
    const [client] = clients;
    const key = cluster.keyOf(1, 3, `new${there}`);
    // For a while, a set also lists the keys of slots that have left it.
    const afterMovesMs = 120_000;
    cluster.clock.shiftMs += afterMovesMs;
    cluster.elect(1, -1);
    cluster.elect(1, 0);
    expect(await ask(await fixture.named(1), `SET ${key} 1`)).toEqual([OK]);
    expect(await ask(client!, `KEYS ${key}`)).toEqual(["*0\r\n"]);
    const owners = SLOTS.map((slot) => cluster.ownerOfSlot(slot));
    cluster.move(SLOTS, 0);
    cluster.clock.shiftMs += 10;
    cluster.move(
      SLOTS.filter((slot) => owners[slot] === 1),
      1,
    );
    cluster.clock.shiftMs += afterMovesMs;
    expect(await ask(client!, `KEYS ${key}`)).toEqual([`*1\r\n${bulk(key)}`]);
    expect(await ask(client!, `GET ${key}`)).toEqual([fixture.movedTo(key)]);
    cluster.clock.shiftMs += afterMovesMs;
    expect(await ask(client!, `KEYS ${key}`)).toEqual(["*0\r\n"]);
  },
  TIMEOUT_MS,
);

test(
  "a connection whose commands go against the map belongs to no cluster client",
  async () => {
    const { clients } = await beforeJoin();
    const [plain] = clients;
    for (let i = 0; i < 32; i++) await ask(plain!, `GET ${cluster.keyOf(1, i)}`);
    cluster.clock.shiftMs += 10;
    const owners = SLOTS.map((slot) => cluster.ownerOfSlot(slot));
    cluster.move(SLOTS, 0);
    cluster.clock.shiftMs += 10;
    cluster.move(
      SLOTS.filter((slot) => owners[slot] === 1),
      1,
    );
    expect(await ask(plain!, `SET ${there} 1`)).toEqual([OK]);
    expect(await ask(plain!, `KEYS ${there}`)).toEqual([`*1\r\n${bulk(there)}`]);
  },
  TIMEOUT_MS,
);

test(
  "a connection without a name is forwarded once it has shown that it follows the map",
  async () => {
    const guessOf = (key: string) => clientSlotOf(Buffer.from(key)) >> 4;
    const keys = Array.from({ length: 60 }, (_, i) => cluster.keyOf(1, i));
    const byGuess = Map.groupBy(keys, (key) => cluster.ownerOfSlot(guessOf(key)));
    const guided = byGuess.get(0)!.slice(0, 12);
    const countMoved = async (sent: readonly string[]) => {
      const connection = await fixture.connect();
      let count = 0;
      for (const key of sent) {
        cluster.clock.shiftMs += 5001;
        if ((await ask(connection, `GET ${key}`))[0]!.startsWith("-MOVED")) count++;
      }
      return count;
    };
    expect(await countMoved(guided)).toBe(12);
    await ask(await fixture.connect(), "CLUSTER NODES");
    expect(await countMoved(guided)).toBe(8);
    expect(await countMoved([byGuess.get(1)![0]!, ...guided])).toBe(13);
    expect(await countMoved([...guided, byGuess.get(1)![0]!])).toBe(9);
  },
  TIMEOUT_MS,
);
