/** Numbered units at a writer whose log has receipts. The tests take the place of the forwarder. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import type { ForwardUnit } from "../../../src/routing/forward-unit.ts";
import type { PeerLink } from "../../../src/server/peers/peer-link.ts";
import { BrokenLinks, startWithReceipts } from "../../routing/once/broken-links.ts";
import { ask, bulk } from "../../routing/routing-fixture.ts";
import { until } from "../../support/dkv-cluster.ts";
import { encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import type { ClusterMember, StaticCluster } from "../../support/static-cluster.ts";

let cluster: StaticCluster;
let writer: ClusterMember;
let direct: RawConnection;
let link: PeerLink;
let nextNumber = 1;

beforeAll(async () => {
  cluster = await startWithReceipts(new BrokenLinks());
  writer = cluster.writer(0);
  direct = await RawConnection.open(writer.port);
});
afterAll(async () => {
  direct.close();
  await cluster.stop();
});
beforeEach(async () => {
  link = writer.server.peerLink();
  await ask(direct, "FLUSHALL");
});
afterEach(() => link.close());

/** Sends a lane that ends with a write. Semicolons divide the requests of a transaction. Returns each unit's reply, or its outcome. */
function send(client: number, ...lane: string[]): Promise<string>[] {
  const lastWriteNumber = nextNumber + lane.length - 1;
  const outcomes = lane.map(() => Promise.withResolvers<string>());
  const units = lane.map((text, at): ForwardUnit => {
    const bytes = text.split("; ").map((request) => encodeRequest(request.split(" ")));
    return {
      ...{ client, slot: 0, database: 0, protocol: 2, isWatched: false, watch: undefined },
      ...{ epoch: writer.store.log.epoch, sender: 1, number: nextNumber++, lastWriteNumber },
      ...{ kind: bytes.length > 1 ? "transaction" : "command", bytes, requests: bytes.length },
      mayDefer: true,
      settle: (outcome) =>
        outcomes[at]!.resolve(outcome.kind === "reply" ? `${outcome.bytes}` : outcome.kind),
    };
  });
  link.execute(units);
  return outcomes.map(({ promise }) => promise);
}

test("a gateway's PUBLISH before a write logs nothing beside a long script", async () => {
  const other = await RawConnection.open(writer.port);
  const script = ask(other, "EVAL redis.call('set','half','1')while(true)do\tend 0");
  await until("the script holds the store", async () => writer.store.hold.isTaken);
  // A long message is sent only at the end of its unit.
  const [published, written] = send(1, `PUBLISH c ${"x".repeat(40_000)}`, "INCR n");
  const reply = await published;
  await ask(direct, "SCRIPT KILL");
  expect((await script)[0]).toContain("Script killed");
  other.close();
  expect([reply, await written]).toEqual([":0\r\n", ":1\r\n"]);
  expect(await ask(direct, "EXISTS half")).toEqual([":0\r\n"]);
});

test("a write is deferred after a long read that has removed an expired key", async () => {
  await ask(direct, `SET long ${"x".repeat(200_000)}`);
  const { housekeeping } = writer.store;
  // Only the read may remove the key.
  Object.defineProperty(housekeeping, "mayWrite", { value: false, configurable: true });
  await ask(direct, "SET gone 1 PX 1");
  await Bun.sleep(5);
  const { nextSequence } = writer.store.log;
  const [, written] = await Promise.all(send(1, "MGET gone long", "INCR n"));
  Reflect.deleteProperty(housekeeping, "mayWrite");
  expect(written).toBe("deferred");
  expect(writer.store.log.nextSequence).toBe(nextSequence + 1);
});

test("the replies that wait for the receipts of paused writes take bounded memory, and give it back", async () => {
  const value = "x".repeat(50_000);
  const clients = Array.from({ length: 100 }, (_, at) => at + 1);
  await ask(direct, `SET session ${value}`);
  const countKept = async (end: () => unknown): Promise<number> => {
    await ask(direct, "CLIENT PAUSE 600000 WRITE");
    const lanes = clients.map((client) => send(client, "GET session", "INCR n"));
    for (const [read] of lanes) expect(await read).toBe(bulk(value));
    end();
    await ask(direct, "CLIENT UNPAUSE");
    const outcomes = await Promise.all(lanes.map(([, written]) => written));
    link.close();
    link = writer.server.peerLink();
    return outcomes.filter((outcome) => outcome !== "deferred").length;
  };
  expect(await countKept(() => undefined)).toBe(64);
  expect(await countKept(() => link.close())).toBe(64);
  expect(await countKept(() => undefined)).toBe(64);
});

test.each([
  "MULTI; DEL a; EXEC",
  "EVAL return(redis.call('del','a')) 0",
  "MULTI; PUBLISH c m; EXEC",
])(
  "the receipt of %s may use the room for deletions, but only if other writes are refused",
  async (unit) => {
    const { housekeeping, receipts } = writer.store;
    const append = spyOn(receipts, "append");
    await ask(direct, "SET a 1");
    await Promise.all(send(1, unit));
    await ask(direct, "SET a 1");
    const full = { get: () => "MISCONF full", set: () => undefined, configurable: true };
    Object.defineProperty(housekeeping, "changeRefusal", full);
    await Promise.all(send(1, unit));
    Object.defineProperty(housekeeping, "changeRefusal", { value: undefined, writable: true });
    const areFreeing = append.mock.calls.map(([, isFreeing]) => isFreeing);
    append.mockRestore();
    expect(areFreeing).toEqual([false, true]);
  },
);

test("a fenced command takes the later ones of its lane along, so that none overtakes it", async () => {
  link.receiptParts.fences.giveUp(1, nextNumber);
  expect(await Promise.all(send(1, "INCR n", "INCR n"))).toEqual(["refused", "refused"]);
  expect(await Promise.all(send(1, "INCR n"))).toEqual([":1\r\n"]);
});

test("a parked write is refused after the reply to an earlier read was withdrawn", async () => {
  const { authority, config } = writer;
  await ask(direct, "CLIENT PAUSE 600000 WRITE");
  config.set([["cluster-quorum-timeout", "100"]]);
  authority.isLeaseValid = false;
  const [read, written] = send(1, "GET n", "INCR n");
  await read;
  authority.isLeaseValid = true;
  await ask(direct, "CLIENT UNPAUSE");
  expect([await read, await written]).toEqual(["refused", "refused"]);
});
