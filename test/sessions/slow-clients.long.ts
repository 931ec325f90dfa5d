/**
 * A seeded model of slow, stalled, paused, blocked and vanishing clients, which together want far more than maxmemory. They stay
 * as they are until a fast client has been served. Then all that have not vanished get the right replies, and the account is at rest.
 */
import { expect, test } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { PacedClient, shownBulk } from "../support/paced-client.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { freePort } from "../support/ports.ts";
import { infoNumbers } from "../support/taken-memory.ts";

const FIRST_SEED = Number(process.env.DKV_SEED ?? 1);
const ROUNDS = 2;
const CLIENTS = 60;
const FLAGS = ["--maxmemory", "256mb", "--appendfsync", "no"];
const NOISE = Buffer.from(new SimRandom(0).bytes(20_000_000));
const PAGES = [5000, 300_000, 900_000, 6_000_000, 18_000_000].map((bytes) =>
  NOISE.subarray(0, bytes),
);
const AT_REST = {
  memory_large_values: 0,
  memory_loose: 0,
  memory_waiting_clients: 0,
  spill_bytes: 0,
};

const times = (count, make) => Array.from({ length: count }, (_, at) => make(at));
const readPage = (at) => [["GET", `{s}page:${at}`], shownBulk(PAGES[at])];

/** Returns commands with their replies. `key` is the client's own. */
function randomWork(random, key) {
  const bytes = random.pick([3000, 200_000, 900_000, 900_000, 2_500_000, 5_000_000]);
  const count = random.pick([1, 1, 2, 40, 400]);
  const pairs = times(count, (at) => [
    `${key}:${at}`,
    NOISE.subarray(random.below(1000)).subarray(0, bytes / count),
  ]);
  const sets = (reply) => pairs.map((pair) => [["SET", ...pair], reply]);
  const gets = pairs.map(([name, value]) => [["GET", name], shownBulk(value)]);
  const mset = [["MSET", ...pairs.flat()], "+OK"];
  const pop = [["BRPOPLPUSH", `${key}:list`, `${key}:done`, "0"], "$1\r\nx"];
  return random.pick([
    () => [...sets("+OK"), ...gets],
    () => [mset, ...gets],
    () => [
      [["MULTI"], "+OK"],
      ...sets("+QUEUED"),
      [["EXEC"], expect.stringMatching(/^[*\d]/)],
      ...gets,
    ],
    () => [mset, pop, ...sets("+OK"), ...gets],
    () => [readPage(random.below(5)), readPage(random.below(4)), mset, ...gets],
  ])();
}

async function runRound(seed, { port, tls, ports, pausedPort = ports[0] }) {
  const random = new SimRandom(seed);
  const [fast, admin] = [await PacedClient.open(port, tls), await PacedClient.open(pausedPort)];
  const [pausedFrom, others] = [seed % 2 === 0 ? random.below(20) : CLIENTS, []];
  for (let index = 0; index < CLIENTS; index++) {
    const key = `{s}${seed}:${index}`;
    const [client, work] = [await PacedClient.open(port, tls), randomWork(random, key)];
    const share = () => (random.chance(0.4) ? Infinity : random.magnitude(1000, 3_000_000));
    if (index === pausedFrom) await admin.ask(["CLIENT", "PAUSE", "600000", "WRITE"]);
    const replies = client
      .allow(share(), random.pick([0, 0, share()]))
      .ask(...work.map(([words]) => words));
    others.push({
      key,
      client,
      work,
      replies,
      fate: random.pick(["slow", "stalled", "stalled", "gone"]),
    });
  }
  const slow = others.filter(({ fate }) => fate === "slow");
  const trickle = setInterval(() => slow.map(({ client }) => client.allow(777, 1)), 100);
  using _ = { [Symbol.dispose]: () => clearInterval(trickle) };
  for (const [at, page] of PAGES.entries()) {
    await Bun.sleep(100);
    const work = [
      readPage(at),
      ...(pausedFrom < CLIENTS ? [] : [[["SET", "{s}fast", page], "+OK"]]),
    ];
    expect(await fast.ask(...work.map(([words]) => words))).toEqual(work.map(([, reply]) => reply));
    for (const { client, fate } of others)
      if (fate === "gone" && random.chance(at / 4)) client.vanish();
  }
  clearInterval(trickle);
  await admin.ask(["CLIENT", "UNPAUSE"]);
  const left = others.filter(({ fate }) => fate !== "gone");
  for (const { client, key } of left) {
    client.allow();
    await fast.ask(["RPUSH", `${key}:list`, "x"]);
  }
  for (const { key, work, replies } of left)
    expect({ key, replies: await replies }).toEqual({
      key,
      replies: work.map(([, reply]) => reply),
    });
  for (const each of ports)
    await until(`the account is at rest after seed ${seed}`, async () =>
      Bun.deepMatch(AT_REST, await infoNumbers(each)),
    );
  for (const client of [fast, admin, ...left.map((each) => each.client)]) client.vanish();
}

async function alone(flags, more = {}) {
  const dkv = await ManagedDkv.start([...FLAGS, ...flags]);
  // The first port takes connections before the others do, but answers only after them.
  (await PacedClient.open(dkv.port)).vanish();
  return { port: dkv.port, ports: [dkv.port], stop: () => dkv.dispose(), ...more };
}

const PLACES = {
  "on the default sockets": () => alone([]),
  "on epoll": () => alone(["--multiplexing-api", "epoll"]),
  "with TLS": () => {
    const [{ authority, server, client }, port] = [testCertificates(), freePort()];
    const tls = { ca: authority.cert, cert: client.cert, key: client.key };
    return alone(["--tls-port", `${port}`, ...serverFlags(server)], { port, tls });
  },
  "through a replica": async () => {
    const cluster = await PlainCluster.start(FLAGS);
    const ports = [cluster.replica.port, cluster.writer.port];
    return { port: ports[0], ports, stop: () => cluster.stop() };
  },
  "through a node of another replica set": async () => {
    const flags = [...FLAGS, "--cluster-redirect", "forward", "--cluster-quorum-timeout", "120000"];
    flags.push("--cluster-zookeeper-session-timeout", "10000", "--cluster-writer-timeout", "10000");
    const cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 1, writeQuorum: 1, flags });
    const owner = await cluster.writerOf("{s}");
    const ports = [cluster.nodes.find((node) => node !== owner).port, owner.port];
    return { port: ports[0], ports, pausedPort: owner.port, stop: () => cluster.stop() };
  },
};

test.each(Object.keys(PLACES))(
  "a fast client is served beside all kinds of slow ones, %s",
  async (name) => {
    const place = await PLACES[name]();
    await using _ = { [Symbol.asyncDispose]: place.stop };
    const client = await PacedClient.open(place.port, place.tls);
    await client.ask(...PAGES.map((page, at) => ["SET", `{s}page:${at}`, page]));
    client.vanish();
    const firstSeed = FIRST_SEED + ROUNDS * Object.keys(PLACES).indexOf(name);
    for (let round = 0; round < ROUNDS; round++) await runRound(firstSeed + round, place);
    expect((await infoNumbers(place.ports[0])).spill_written_bytes).toBeGreaterThan(0);
  },
  240_000,
);
