/** EnsembleWatch against servers that answer as the test wants. test/health has real ones. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { makeUntil } from "../../../scripts/start/waiting.ts";
import { type Clock, SystemClock } from "../../../src/base/clock.ts";
import { HostNames } from "../../../src/base/net/host-names.ts";
import { EnsembleWatch } from "../../../src/cluster/coordination/ensemble-watch.ts";
import type { ZookeeperServer } from "../../../src/cluster/coordination/zookeeper-address.ts";
import type { ZookeeperTls } from "../../../src/cluster/coordination/zookeeper-session.ts";
import { LOCAL_NAMES, TestAuthority, testCertificates } from "../../support/certificates.ts";
import { FakeZookeeper } from "../../support/fake-zookeeper.ts";
import { freePort } from "../../support/ports.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

setDefaultTimeout(120_000);

const DAY_MS = 86_400_000;
const FORBIDDEN = "srvr is not executed because it is not in the whitelist.\n";
const until = makeUntil(60_000, 5);
const running: { stop(): void }[] = [];
afterEach(() => {
  for (const each of running.splice(0)) each.stop();
});

async function fake(srvr: string, host = "127.0.0.1", port = 0) {
  const server = await FakeZookeeper.start(host, port);
  server.srvr = srvr;
  running.push(server);
  return server;
}

const local = ({ port }: { port: number }) => ({ host: "127.0.0.1", port });
const mode = (name: string, zxid = 1) => `Zxid: 0x${zxid}\nMode: ${name}\nNode count: 5\n`;

interface Surroundings {
  readonly addresses?: Readonly<Record<string, string[]>>;
  readonly configuration?: string;
  readonly tls?: ZookeeperTls;
  readonly clock?: Clock;
  readonly nodeCount?: number;
}

function watchOf(servers: ZookeeperServer[], surroundings: Surroundings = {}): EnsembleWatch {
  const {
    addresses = {},
    configuration,
    tls,
    clock = new SystemClock(),
    nodeCount = 3,
  } = surroundings;
  const watch = new EnsembleWatch({
    ensemble: { servers, tls, readConfiguration: async () => configuration },
    names: new HostNames(
      clock,
      async (host) => addresses[host] ?? Promise.reject({ code: "ENOTFOUND" }),
    ),
    clock,
    random: () => 0.5,
    nodeCount: () => nodeCount,
    peerHosts: () => [],
    ownHosts: () => ["db1", "10.0.0.7"],
  });
  running.push(watch);
  return watch;
}

async function look(servers: ZookeeperServer[], surroundings?: Surroundings) {
  const watch = watchOf(servers, surroundings);
  await watch.lookNow();
  return watch.report!;
}

test("EnsembleWatch tells a server in the quorum from one that only listens", async () => {
  const answers = {
    leader: mode("leader"),
    observer: mode("observer"),
    "no-quorum": "This ZooKeeper instance is not currently serving requests\n",
    serving: FORBIDDEN,
  };
  const fakes = await Promise.all(Object.values(answers).map((answer) => fake(answer)));
  const [readOnly, mute, refusing, silent] = await Promise.all(
    [mode("read-only"), "", FORBIDDEN, ""].map((answer) => fake(answer)),
  );
  refusing!.refusesSessions = true;
  silent!.isSilent = true;
  const others = [readOnly!, mute!, refusing!, silent!, { port: freePort() }];
  const { servers } = await look([...[...fakes, ...others].map(local), { host: "gone", port: 1 }]);
  expect(servers.map(({ state }) => state as string)).toEqual([
    ...Object.keys(answers),
    ...["no-quorum", "serving", "refusing", "unreachable", "unreachable", "unresolved"],
  ]);
  expect(fakes[0]!.newestZxids).toEqual([]);
});

test("EnsembleWatch reports no trouble that is over at the second look", async () => {
  const server = await fake("This ZooKeeper instance is not currently serving requests\n");
  Object.defineProperty(server, "srvr", {
    get: () => (server.connections === 1 ? "not currently serving" : mode("follower")),
  });
  expect((await look([local(server)])).servers).toMatchObject([{ state: "follower" }]);
});

test("EnsembleWatch visits each server of a name, and a server with two addresses once", async () => {
  const { port } = await fake(mode("leader"));
  await fake(mode("follower"), "127.0.0.2", port);
  await fake(mode("leader"), "127.0.0.3", port);
  const addresses = { all: ["::1", "127.0.0.3", "127.0.0.2", "127.0.0.1"], alias: ["127.0.0.1"] };
  const { servers } = await look(
    [
      { host: "all", port },
      { host: "alias", port },
    ],
    { addresses },
  );
  expect(servers.map(({ address, state }) => `${address} ${state}`)).toEqual([
    "127.0.0.1 leader",
    "127.0.0.2 follower",
  ]);
});

test("EnsembleWatch counts the voters of the ensemble's configuration, unless they have weights", async () => {
  const servers = [local(await fake(mode("leader")))];
  const configuration = `server.1=0.0.0.0:2888:3888:participant
server.2=db2:2888:3888:participant;0.0.0.0:2181
server.3=db3:2888:3888:observer
version=0`;
  expect((await look(servers, { configuration })).voterCount).toBe(2);
  for (const other of ["", `${configuration}\ngroup.1=1:2`])
    expect((await look(servers, { configuration: other })).voterCount).toBeUndefined();
});

test("EnsembleWatch spares the leader's quorum port and open election ports, and tries none without a server beside it", async () => {
  const listen = (hostname: string) => {
    const counter = { count: 0 };
    const socket = { open: () => void counter.count++, data: () => undefined };
    const listener = Bun.listen({ hostname, port: 0, socket });
    running.push(listener);
    return Object.assign(counter, { port: listener.port });
  };
  const servers = [
    { host: "127.0.0.2", port: (await fake(mode("leader"), "127.0.0.2")).port },
    { host: "127.0.0.3", port: (await fake(mode("follower"), "127.0.0.3")).port },
  ];
  const [quorum, election, refused] = [listen("127.0.0.2"), listen("127.0.0.2"), freePort()];
  const configuration = `server.1=db1:2888:3888:participant
server.2=127.0.0.2:${quorum.port}:${election.port}:participant
server.3=127.0.0.3:${freePort()}:${refused}:participant;0.0.0.0:2181`;
  expect((await look(servers, { configuration })).closedPorts).toEqual([]);
  const watch = watchOf(servers, { configuration, addresses: { db1: ["127.0.0.4"] } });
  for (const scope of ["due", "due", "all"] as const) await watch.lookNow(scope);
  expect(watch.report!.closedPorts).toMatchObject([{ port: refused, use: "election" }]);
  await until("the connections have arrived", () => election.count >= 2);
  expect([quorum.count, election.count]).toEqual([0, 2]);
});

// `cluster init` has each server call itself 0.0.0.0, and the configuration is that of one server.
test.each([
  ["beside it", "0.0.0.0", "127.0.0.3"],
  ["on another machine", "db1", "0.0.0.0"],
  ["in IPv6's form", "db1", "[0:0:0:0:0:0:0:0]"],
])("EnsembleWatch finds the server that has no address of its own %s", async (_, first, third) => {
  const servers = [
    { host: "db1", port: (await fake(mode("follower"), "127.0.0.4")).port },
    { host: "127.0.0.2", port: (await fake(mode("leader"), "127.0.0.2")).port },
    { host: "127.0.0.3", port: (await fake(mode("follower"), "127.0.0.3")).port },
  ];
  const port = freePort();
  const configuration = [first, "127.0.0.2", third]
    .map((host, at) => `server.${at + 1}=${host}:${freePort()}:${port}:participant`)
    .join("\n");
  const { closedPorts } = await look(servers, { configuration, addresses: { db1: ["127.0.0.4"] } });
  expect(closedPorts.map(({ host }) => host).toSorted()).toEqual(["127.0.0.2", "127.0.0.3"]);
});

test("EnsembleWatch has a follower reach its leader at TRIAL, and only then", async () => {
  const server = await fake(mode("follower"));
  const watch = watchOf([local(server)]);
  const stateAfter = (scope: "due" | "all") =>
    watch.lookNow(scope).then(() => watch.report!.servers[0]!.state);
  expect(await stateAfter("all")).toBe("follower");
  server.refusesSessions = true;
  expect(await stateAfter("due")).toBe("follower");
  expect(await stateAfter("all")).toBe("no-quorum");
});

test("EnsembleWatch reads the end of an expired certificate and of an intermediate, and sends a refused server nothing", async () => {
  const { authority, expired, foreign } = testCertificates();
  const intermediate = new TestAuthority("intermediate", { endMs: Date.now() + DAY_MS }, authority);
  const leaf = intermediate.issue("server", { names: LOCAL_NAMES });
  const lasting = authority.issue("server", { names: ["zk1"], endMs: Date.now() + 99 * DAY_MS });
  const asked = new Set<number>();
  const chained = { key: leaf.key, cert: leaf.cert + intermediate.cert };
  const servers = [expired, foreign, chained, lasting].map(({ cert, key }, at) => {
    const data = (socket: Bun.Socket) => {
      asked.add(at);
      socket.end(mode("follower"));
    };
    const listener = Bun.listen({
      hostname: "127.0.0.1",
      port: 0,
      tls: { cert, key },
      socket: { data },
    });
    running.push({ stop: () => listener.stop(true) });
    return { host: at === 3 ? "zk1" : "127.0.0.1", port: listener.port };
  });
  const report = await look(servers, {
    tls: () => ({ ca: authority.cert }),
    addresses: { zk1: ["127.0.0.1"] },
  });
  expect(report.servers).toMatchObject([
    { state: "tls-failed", reason: "CERT_HAS_EXPIRED", certificateEndMs: expired.endMs },
    { state: "tls-failed" },
    { state: "follower", certificateEndMs: intermediate.certificate.endMs },
    { state: "follower", certificateEndMs: lasting.endMs },
  ]);
  expect([...asked].toSorted()).toEqual([2, 3]);
});

test("the report has the machine's addresses without loopback, and none if its name has none", async () => {
  const report = await look([], { addresses: { db1: ["127.0.1.1", "10.0.0.1"] } });
  expect(report.machineAddresses).toEqual(["10.0.0.1", "10.0.0.7"]);
  expect((await look([])).machineAddresses).toBeUndefined();
});

test.each([
  [1, 10_000],
  [3, 21_000],
  [60, 420_000],
])("EnsembleWatch of one node in %d looks again after %d ms", async (nodeCount, intervalMs) => {
  const server = await fake(mode("leader"));
  const clock = new SimulatedClock(0);
  const watch = watchOf([local(server)], { clock, nodeCount });
  await watch.lookNow();
  clock.advance(intervalMs - 1);
  await Bun.sleep(100);
  expect(server.connections).toBe(1);
  clock.advance(2);
  await until("the next look", () => watch.report!.servers[0]!.steadyMs >= intervalMs - 1);
});
