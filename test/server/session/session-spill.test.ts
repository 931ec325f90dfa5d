/** Commands and transactions that are spilled while they wait, on nodes whose memory is flooded. */
import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import { SPILL_STEP_BYTES } from "../../../src/base/disk/spool.ts";
import { DiskError } from "../../../src/base/errors.ts";
import type { Server } from "../../../src/server/server.ts";
import type { Session } from "../../../src/server/session/session.ts";
import { SpilledTransaction } from "../../../src/server/session/spilled-transaction.ts";
import { until } from "../../support/dkv-cluster.ts";
import { PacedClient, shownBulk } from "../../support/paced-client.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const VALUE = Buffer.alloc(5000, "0123456789a");

let cluster: StaticCluster;
let client: PacedClient;
let context: Server["context"];
let session: Session;

beforeEach(async () => {
  cluster = await StaticCluster.start({ sets: [1] });
  const [{ server, port }] = cluster.members;
  client = await PacedClient.open(port);
  context = server.context;
  [session] = context.clients.all();
});
afterEach(() => {
  client.vanish();
  cluster.clock.stoppedMs = undefined;
  return cluster.stop();
});

const flood = () => context.account.count(2 * context.account.poolBytes);
const untilSpilled = () => until("bytes are spilled", async () => context.spill.usedBytes > 0);

test("a blocked command that ends while it waits for admission does not run again", async () => {
  const replies = client.ask(["BLPOP", "list", "0"], ["ECHO", VALUE]);
  await until("the client blocks", async () => session.isBlocked);
  context.clients.pause(cluster.clock, 600_000, false);
  context.blockedClients.wakeElsewhere(() => false);
  await until("the pause holds the command", async () => session.state === "admission");
  flood();
  await untilSpilled();
  session.unblock("timeout");
  context.clients.unpause();
  await until("the session has run", async () => session.awaitsInput || session.isBlocked);
  expect(session.isBlocked).toBe(false);
  expect(await replies).toEqual(["*-1", shownBulk(VALUE)]);
});

test("a command that is lost with its spilled bytes gives up its place in other queues", async () => {
  context.clients.pause(cluster.clock, 600_000, false);
  flood();
  const replies = client.ask(["SET", "key", VALUE]);
  await untilSpilled();
  const leave = mock();
  session.work.atEnd(leave);
  spyOn(context.spill, "read").mockImplementation(() => {
    throw new DiskError("cannot read", { path: "/spill" });
  });
  context.clients.unpause();
  expect(await replies).toEqual(["closed"]);
  expect(leave).toHaveBeenCalledTimes(1);
});

test.each([
  [["DISCARD"], "+OK"],
  [["RESET"], "+RESET"],
])("%p drops a spilled transaction, and the next one runs in order", async (end, reply) => {
  flood();
  await client.ask(["MULTI"], ["APPEND", "key", VALUE]);
  await untilSpilled();
  expect(await client.ask(end, ["MULTI"], ["APPEND", "key", VALUE])).toContain(reply);
  await untilSpilled();
  expect(await client.ask(["APPEND", "key", "x"], ["EXEC"])).toContain("*2\r\n:5000\r\n:5001");
  expect([context.spill.usedBytes, context.account.heldBytes]).toEqual([0, 0]);
});

test("a long queued command is spilled in steps", async () => {
  await client.ask(["MULTI"], ["SADD", "set", ...Array(400).fill(VALUE)]);
  const steps = new SpilledTransaction(session).spill();
  steps.next();
  expect(context.spill.writtenBytes).toBeLessThanOrEqual(SPILL_STEP_BYTES);
  Array.from(steps);
  expect(await client.ask(["EXEC"])).toEqual(["*1\r\n:1"]);
});

test("a spilled transaction of many short commands keeps all their bytes", async () => {
  const values = Array.from({ length: 500 }, (_, index) => Buffer.alloc(700, `${index} `));
  await client.ask(["MULTI"], ...values.map((value) => ["APPEND", "key", value]));
  Array.from(new SpilledTransaction(session).spill());
  const [, stored] = await client.ask(["EXEC"], ["GET", "key"]);
  expect(stored).toBe(shownBulk(Buffer.concat(values)));
});

test.each([
  ["the quorum returns", /^\+OK/],
  ["its time is up", /^-NOREPLICAS/],
])("a spilled write stays on the disk until %s", async (end, reply) => {
  const [{ authority }] = cluster.members;
  cluster.clock.stop();
  authority.admission = "no-replicas";
  flood();
  const read = spyOn(context.spill, "read");
  const replies = client.ask(["SET", "key", VALUE]);
  await untilSpilled();
  read.mockClear();
  for (let poll = 0; poll < 5; poll++) await Bun.sleep(10);
  expect(read).toHaveBeenCalledTimes(0);
  if (end === "its time is up") cluster.clock.shiftMs += 600_000;
  else authority.admission = "accept";
  expect((await replies)[0]).toMatch(reply);
});

test("the account counts a session until it has closed", async () => {
  expect(context.account.sessionCount).toBe(1);
  client.vanish();
  await until("the session has closed", async () => session.isClosed);
  expect(context.account.sessionCount).toBe(0);
});
