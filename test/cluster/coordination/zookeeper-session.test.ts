/** What ZookeeperCoordinator makes of servers that misbehave: no Java needed, since the server is a fake. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { makeUntil } from "../../../scripts/start/waiting.ts";
import { type Clock, SystemClock } from "../../../src/base/clock.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { ZookeeperCoordinator } from "../../../src/cluster/coordination/zookeeper-coordinator.ts";
import { FakeZookeeper } from "../../support/fake-zookeeper.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { bytes } from "./contract-context.ts";

const GET_DATA = 4;
const MULTI = 14;
const NO_AUTH = -102;
const NO_NODE = -101;
const AUTH = 100;
const AUTH_FAILED = -115;
const SESSION_MOVED = -118;
const WAIT_MS_MAX = 30_000;
const TEST_MS_MAX = 120_000;

setDefaultTimeout(TEST_MS_MAX);

const fakes: FakeZookeeper[] = [];
const coordinators: ZookeeperCoordinator[] = [];
afterEach(async () => {
  for (const coordinator of coordinators.splice(0)) await coordinator.close();
  for (const fake of fakes.splice(0)) fake.stop();
});

async function start(): Promise<FakeZookeeper> {
  const fake = await FakeZookeeper.start();
  fakes.push(fake);
  return fake;
}

function connect(
  servers: FakeZookeeper[],
  sessionTimeoutMs = 12_000,
  chroot = "",
  digest?: string,
  clock: Clock = new SystemClock(),
): ZookeeperCoordinator {
  const coordinator = new ZookeeperCoordinator({
    address: { servers: servers.map(({ port }) => ({ host: "127.0.0.1", port })), chroot },
    ...{ sessionTimeoutMs, ...(digest !== undefined && { logins: [digest] }) },
    clock,
    // The first server of the list comes first.
    random: () => 0,
    logger: createLogger({ level: "nothing", file: "" }),
  });
  coordinators.push(coordinator);
  return coordinator;
}

const until = makeUntil(WAIT_MS_MAX, 2);

const connected = (coordinator: ZookeeperCoordinator) =>
  until("connected", () => coordinator.session.state === "connected");

test("an error code that nobody knows leaves the outcome unknown and the process alive", async () => {
  const fake = await start();
  const coordinator = connect([fake]);
  await connected(coordinator);
  fake.answer = (type) => ({ zxid: 5n, error: type === MULTI ? SESSION_MOVED : NO_NODE });
  expect(await coordinator.write("/a", bytes("x"), 0)).toEqual({ kind: "unknown" });
  await connected(coordinator);
  expect(fake.connections).toBe(2);
  expect(coordinator.session.number).toBe(1);
  expect(await coordinator.read("/a")).toEqual({ kind: "missing" });
});

test("a reply that does not make sense ends the connection, not the process", async () => {
  const fake = await start();
  const coordinator = connect([fake]);
  await connected(coordinator);
  // Success without the data that belongs to it.
  fake.answer = () => ({ zxid: 5n, error: 0 });
  expect(await coordinator.read("/a")).toEqual({ kind: "unavailable", reason: "not connected" });
  await connected(coordinator);
  fake.answer = () => ({ zxid: 5n, error: NO_NODE });
  expect(await coordinator.read("/a")).toEqual({ kind: "missing" });
});

test("a server that takes connections and says nothing is left for the next one", async () => {
  const [silent, other] = [await start(), await start()];
  silent.isSilent = true;
  const coordinator = connect([silent, other], 2000);
  await connected(coordinator);
  expect(silent.connections).toBeGreaterThan(0);
  expect(other.connections).toBe(1);
});

/** Lets time pass in steps, each with time for the sockets; how much has passed when it is so. */
async function passUntil(clock: SimulatedClock, condition: () => boolean): Promise<number> {
  const startMs = clock.monotonicMs();
  await until("so, as time passes", () => {
    if (!condition()) clock.advance(10);
    return condition();
  });
  return clock.monotonicMs() - startMs;
}

test("a server that falls silent is left for the next one long before the session is at risk", async () => {
  const [first, second] = [await start(), await start()];
  const clock = new SimulatedClock(0, true);
  const coordinator = connect([first, second], 12_000, "", undefined, clock);
  const isConnected = () => coordinator.session.state === "connected";
  await passUntil(clock, isConnected);
  first.isSilent = true;
  expect(await passUntil(clock, () => second.connections === 1)).toBeWithin(900, 2000);
  await passUntil(clock, isConnected);
  expect(coordinator.session.number).toBe(1);
});

test("servers that are all slow are left less and less often", async () => {
  const fakes = [await start(), await start()];
  const clock = new SimulatedClock(0, true);
  const coordinator = connect(fakes, 12_000, "", undefined, clock);
  const stays: number[] = [];
  for (let stay = 0; stay < 3; stay++) {
    for (const fake of fakes) fake.isSilent = false;
    await passUntil(clock, () => coordinator.session.state === "connected");
    for (const fake of fakes) fake.isSilent = true;
    stays.push(await passUntil(clock, () => coordinator.session.state !== "connected"));
  }
  expect(stays[1]! / stays[0]!).toBeWithin(1.5, 2.5);
  expect(stays[2]! / stays[1]!).toBeWithin(1.5, 2.5);
});

test("the newest transaction seen outlives replies without one, connections and sessions", async () => {
  const fake = await start();
  const coordinator = connect([fake]);
  await connected(coordinator);
  const seen = [77n, -1n, 0n, 12n];
  fake.answer = (type) => ({ zxid: type === GET_DATA ? (seen.shift() ?? 1n) : 1n, error: NO_NODE });
  for (let reads = seen.length; reads > 0; reads--) await coordinator.read("/a");
  fake.expiresNext = true;
  fake.cut();
  await until("the next session", () => coordinator.session.number === 2);
  expect(fake.newestZxids).toEqual([0n, 77n, 77n]);
});

test("a session that the ensemble does not even begin is tried again", async () => {
  const fake = await start();
  fake.expiresNext = true;
  const coordinator = connect([fake]);
  await connected(coordinator);
  expect(coordinator.session.number).toBe(1);
  expect(fake.connections).toBe(2);
});

test("a chroot that may not be looked at is there", async () => {
  const fake = await start();
  fake.answer = () => ({ zxid: 1n, error: NO_AUTH });
  const coordinator = connect([fake], 12_000, "/infra/dkv");
  await connected(coordinator);
  expect(await coordinator.read("/a")).toEqual({ kind: "unavailable", reason: "denied" });
});

test("an ensemble that refuses the credentials is asked about once a second", async () => {
  const fake = await start();
  fake.answer = (type) => ({ zxid: 1n, error: type === AUTH ? AUTH_FAILED : 0 });
  connect([fake], 12_000, "", "dkv:secret");
  await until("a second attempt", () => fake.connections >= 2);
  const { connections } = fake;
  const startMs = performance.now();
  await until("three more attempts", () => fake.connections >= connections + 3);
  expect(performance.now() - startMs).toBeWithin(1500, 10_000);
});
