/** A gateway before two replica sets of one node each, with TLS between all of them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { peerTlsFlags, removeCertificates } from "../../support/certificates.ts";
import {
  CLUSTER_SECRET,
  DkvCluster,
  type GatewayProcess,
  until,
} from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/ports.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";

const KEYS = Array.from({ length: 20 }, (_, at) => `key:${at}`);
const LIBRARY = "#!lua name=own\nredis.register_function('one', function() return 1 end)";

let cluster: DkvCluster;
let gateway: GatewayProcess;
const tlsFlags = peerTlsFlags();
const tlsPort = freePort();

beforeAll(async () => {
  const flags = [...tlsFlags, "--appendfsync", "no", "--cluster-quorum-timeout", "30000"];
  cluster = await DkvCluster.start({
    sets: 2,
    nodesPerSet: 1,
    writeQuorum: 1,
    slotHash: "crc16",
    flags,
  });
  gateway = await cluster.addGateway([
    ...tlsFlags,
    "--tls-port",
    `${tlsPort}`,
    "--tls-auth-clients",
    "no",
  ]);
});

afterAll(async () => {
  await cluster?.stop();
  removeCertificates();
});

test("a gateway serves all keys without MOVED, also to a client that has read the map, which names only nodes", async () => {
  const [slots, ...replies] = await gateway.pipeline([
    ["CLUSTER", "SLOTS"],
    ...KEYS.map((key) => ["SET", key, key]),
    ...KEYS.map((key) => ["GET", key]),
    ["DBSIZE"],
    ["KEYS", "*"],
  ]);
  const ports = (slots as [number, number, [string, number]][]).map(([, , [, port]]) => port);
  expect(ports.sort()).toEqual(cluster.nodes.map(({ port }) => port).sort());
  expect(replies.slice(0, -1)).toEqual([...KEYS.map(() => "OK"), ...KEYS, KEYS.length]);
  expect((replies.at(-1) as string[]).sort()).toEqual(KEYS.toSorted());
});

test("functions, scripts and indexes through a gateway concern all replica sets", async () => {
  const script = "return redis.call('get', KEYS[1])";
  const [name, sha] = await gateway.pipeline([
    ["FUNCTION", "LOAD", LIBRARY],
    ["SCRIPT", "LOAD", script],
  ]);
  expect(name).toBe("own");
  expect(`${await gateway.ask("FUNCTION", "LIST")}`).toContain("own");
  expect(await gateway.ask("FCALL", "one", "0")).toBe(1);
  expect(await gateway.pipeline(KEYS.map((key) => ["EVALSHA", `${sha}`, "1", key]))).toEqual(KEYS);
  expect(await gateway.ask(..."FT.CREATE all PREFIX 1 doc: SCHEMA name TAG".split(" "))).toBe("OK");
  await gateway.pipeline(KEYS.map((key) => ["HSET", `doc:${key}`, "name", "x"]));
  expect(await gateway.ask(..."FT.SEARCH all * LIMIT 0 0".split(" "))).toEqual([KEYS.length]);
});

test("a client with TLS gets the messages of nodes and of its own gateway", async () => {
  const subscriber = await RawConnection.open(tlsPort, { rejectUnauthorized: false });
  await askValue(subscriber, "SUBSCRIBE", "news");
  for (const place of [gateway, ...cluster.nodes]) {
    await place.ask("PUBLISH", "news", `${place.port}`);
    expect(await nextValue(subscriber)).toEqual(["message", "news", `${place.port}`]);
  }
  subscriber.close();
});

test("a gateway takes a new secret at SIGHUP, and asks for the nodes' password", async () => {
  const file = `${gateway.directory}.secret`;
  writeFileSync(file, CLUSTER_SECRET);
  const renewed = await cluster.addGateway([
    ...tlsFlags,
    "--cluster-secret",
    "",
    "--cluster-secret-file",
    file,
  ]);
  const next = "another secret of the nodes";
  const restartAll = async (...flags: string[]) => {
    for (const each of cluster.nodes) await each.kill();
    for (const each of cluster.nodes) each.launch(flags);
  };
  await restartAll("--cluster-secret", next, "--cluster-secret-also", CLUSTER_SECRET);
  await cluster.untilServing();
  writeFileSync(file, next);
  renewed.signal("SIGHUP");
  await restartAll("--cluster-secret", next);
  await until("it has links", async () => (await renewed.ask("DBSIZE")) === 2 * KEYS.length);
  await renewed.stop();
  await restartAll("--cluster-secret-also", next);
  await cluster.untilServing();

  const open = cluster.prepareGateway(tlsFlags);
  await restartAll("--requirepass", "word");
  open.launch();
  await open.untilReady();
  expect(await open.ask("DBSIZE")).toStartWith("-NOAUTH");
  await open.stop();
  await restartAll();
  await until("the cluster is back", async () => (await gateway.ask("DBSIZE")) === 2 * KEYS.length);
});
