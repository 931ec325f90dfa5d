/** `verify` beside each peer: planted differences, the peer's own replica under random writes, clusters, and TLS. */
import { afterEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import { clientSlotOf } from "../../src/base/slots/client-slot.ts";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/dkv-process.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { connect, RandomWrites } from "../support/random-writes.ts";
import { expectEqual, runToolHere, verify } from "../support/verify.ts";
import * as planted from "../tools/verify/planted-differences.ts";
import { isRedis88, PEERS, startPeer } from "./peers.ts";
import { askPort, startPeerCluster } from "./redis-cluster.ts";

setDefaultTimeout(180_000);

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const endings: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of endings.splice(0).reverse()) await end();
});

async function started<T extends { stop(): unknown }>(starting: Promise<T>): Promise<T> {
  const server = await starting;
  endings.push(() => server.stop());
  return server;
}

async function startDkv(): Promise<number> {
  const dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--loglevel", "warning"]);
  endings.push(() => dkv.dispose());
  return dkv.port;
}

async function plant(port: number, side: "source" | "target", rows: readonly planted.Planted[]) {
  const server = await connect(port);
  await planted.plant(server, side, rows).finally(() => server.close());
}

async function report(source: number, target: number) {
  const { stdout, stderr } = await verify(source, target, "--json");
  if (stdout === "") throw new Error(stderr);
  return JSON.parse(stdout);
}

describe.each([...PEERS])("$name", (peer) => {
  const hasFieldExpiries = peer.major * 100 + peer.minor >= (peer.isValkey ? 900 : 704);
  const rows = [
    ...planted.PLANTED,
    ...(peer.major >= 7 ? planted.PLANTED_SINCE_7 : []),
    ...(hasFieldExpiries ? planted.PLANTED_FIELD_EXPIRIES : []),
    ...(isRedis88(peer) ? planted.PLANTED_PRODUCERS : []),
  ];

  test("planted differences from dkv are found, whichever is the source", async () => {
    const { port } = await started(startPeer(peer, ["--hll-sparse-max-bytes", "0"]));
    const dkv = await startDkv();
    await plant(port, "source", rows);
    await plant(dkv, "target", rows);
    const kinds = planted.kindsOf(rows);
    expect(planted.kindsFound((await report(port, dkv)).different)).toEqual(kinds);
    const back = planted.kindsFound((await report(dkv, port)).different);
    expect(Object.keys(back).sort()).toEqual(Object.keys(kinds).sort());
  });

  test(`its own replica never differs under random writes, and ends equal (seed ${SEED})`, async () => {
    const { port } = await started(startPeer(peer, ["--repl-diskless-sync-delay", "0"]));
    const replica = await started(startPeer(peer, ["--replicaof", "127.0.0.1", `${port}`]));
    await until("the link", async () =>
      `${await askPort(replica.port, "INFO", "replication")}`.includes("master_link_status:up"),
    );
    const load = await RandomWrites.open(port, { seed: SEED, families: 3 });
    endings.push(() => load.close());
    await load.run(10_000);
    load.start();
    for (let run = 0; run < 10; run++)
      expect((await report(port, replica.port)).different).toEqual([]);
    await load.stop();
    await expectEqual(port, replica.port);
    expect(load.counts.done).toBeGreaterThan(load.counts.refused);
  });

  test("a key that changes back and forth is undecided, not different", async () => {
    const { port } = await started(startPeer(peer));
    const [dkv, source] = [await startDkv(), await connect(port)];
    const flip = [["MULTI"], ["SET", "lock", "b"], ["SET", "lock", "a"], ["EXEC"]];
    const flipOnce = () => source.ask({ database: 0, key: "lock" }, flip);
    await flipOnce();
    await askPort(dkv, "SET", "lock", "b");
    const timer = setInterval(flipOnce, 1);
    const found = await report(port, dkv).finally(() => clearInterval(timer));
    await flipOnce();
    source.close();
    expect(found.counts).toMatchObject({ different: 0, undecided: 1 });
  });

  // Before 7.0 the port of the bus cannot be chosen.
  test.skipIf(peer.major < 7)("a cluster is read whole, also while a slot moves", async () => {
    const { ports } = await started(startPeerCluster(peer, 3));
    const dkv = await startDkv();
    await plant(ports[0]!, "source", rows);
    await plant(dkv, "target", rows);
    const slot = clientSlotOf(Buffer.from("same hash"));
    const from = ports[Math.floor((slot * 3) / 16_384)]!;
    const to = ports.find((port) => port !== from)!;
    const idOf = async (port: number) => `${await askPort(port, "CLUSTER", "MYID")}`;
    await askPort(to, "CLUSTER", "SETSLOT", `${slot}`, "IMPORTING", await idOf(from));
    await askPort(from, "CLUSTER", "SETSLOT", `${slot}`, "MIGRATING", await idOf(to));
    expect(await askPort(from, "MIGRATE", "127.0.0.1", `${to}`, "same hash", "0", "9000")).toBe(
      "OK",
    );
    const found = await report(ports[1]!, dkv);
    expect(planted.kindsFound(found.different)).toEqual(planted.kindsOf(rows));
  });
});

test("both sides may have TLS and passwords of their own", async () => {
  const { server, client } = testCertificates();
  const ports = [freePort(), freePort()];
  for (const [at, port] of ports.entries()) {
    const flags = ["--tls-port", `${port}`, "--requirepass", `secret${at}`, ...serverFlags(server)];
    const dkv = await ManagedDkv.start(["--maxmemory", "256mb", ...flags]);
    endings.push(() => dkv.dispose());
  }
  const files = (prefix: string) => [
    ...[`${prefix}cacert`, server.authorityFile],
    ...[`${prefix}cert`, client.certFile, `${prefix}key`, client.keyFile],
  ];
  const words = ["verify", ...ports.map((port) => `rediss://127.0.0.1:${port}`), ...files("--")];
  const variables = { DKV_SOURCE_AUTH: "secret0", DKV_CLI_AUTH: "secret1" };
  expect((await runToolHere(words, variables)).stderr).toContain("--source-cacert");
  const result = await runToolHere([...words, ...files("--source-")], variables);
  expect(result).toMatchObject({ status: 0, stderr: "" });
});
