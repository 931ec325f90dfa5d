/**
 * One cluster of real processes whose ZooKeeper has only TLS. It begins with its links in clear, turns TLS on under load, and then
 * closes the clients' ports in clear. The tests depend on their order. All links pass relays, which look for a value.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { Cluster as OneHopCluster } from "dkv/clients/ioredis";
import { createCluster as createOneHopCluster } from "dkv/clients/node-redis";
import { Cluster, Redis } from "ioredis";
import { createCluster } from "redis";
import { serverFlags, testCertificates } from "../support/certificates.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { runTool } from "../support/tool.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: clusters with a real ZooKeeper: ${MISSING}`);

setDefaultTimeout(240_000);

const HOST = "127.0.0.1";
const VALUE = "a value that no relay may read";
const { authority, foreignAuthority, server, client, foreign, expired } = testCertificates();
const TLS = { ca: authority.cert, cert: client.cert, key: client.key };
/** On a busy machine no command ends by a time limit, and no node is given up for its silence. */
const PATIENT = [
  ...["--cluster-quorum-timeout", "25000", "--cluster-writer-timeout", "20000"],
  ...["--cluster-zookeeper-session-timeout", "20000"],
];

let cluster: DkvCluster;
let members: Member[];
let hasRelaySeenValue = false;
const ends: (() => void)[] = [];

class Member {
  readonly node: ClusterProcess;
  readonly tlsPort = freePort();
  readonly #flags: string[] = ["--tls-port", `${this.tlsPort}`];

  private constructor(node: ClusterProcess) {
    this.node = node;
  }

  static async start(node: ClusterProcess): Promise<Member> {
    const member = new Member(node);
    const tlsPeerPort = freePort();
    member.#flags.push("--tls-peer-port", `${tlsPeerPort}`);
    member.#flags.push("--cluster-announce-peer-port", `${await relayTo(node.peerPort)}`);
    member.#flags.push("--cluster-announce-tls-peer-port", `${await relayTo(tlsPeerPort)}`);
    member.launch();
    return member;
  }

  /** The flags stay for later starts. */
  launch(...flags: string[]): void {
    this.#flags.push(...flags);
    this.node.launch(this.#flags);
  }

  async restart(...flags: string[]): Promise<void> {
    this.node.signal("SIGTERM");
    expect(await this.node.exited()).toBe(0);
    this.launch(...flags);
    await untilReady();
  }

  /** A client that repeats nothing. */
  connect(isTls: boolean, port = isTls ? this.tlsPort : this.node.port): Redis {
    const redis = new Redis({
      host: HOST,
      port,
      protocol: 2,
      retryStrategy: null,
      ...(isTls && { tls: TLS }),
    });
    ends.push(() => redis.disconnect());
    return redis.on("error", () => undefined);
  }
}

async function relayTo(port: number): Promise<number> {
  const relay = await TcpProxy.start(port);
  relay.filter = (bytes) => {
    hasRelaySeenValue ||= bytes.includes(VALUE);
    return "pass";
  };
  ends.push(() => relay.stop());
  return relay.port;
}

const outputs = () => members.map(({ node }) => node.output.slice(-1500)).join("\n---\n");

/** All nodes are up to date, and each has its links with both others: four purposes in two directions. */
async function untilReady(): Promise<void> {
  const isReady = async (member: Member): Promise<boolean> => {
    if (!(await member.node.readiness()).startsWith("ok")) return false;
    const redis = member.connect(true);
    const links = (await redis.call("CLUSTER", "LINKS")) as unknown[];
    const info = (await redis.call("CLUSTER", "INFO")) as string;
    redis.disconnect();
    return links.length === 16 && info.includes("cluster_state:ok");
  };
  await until(
    "all nodes are ready",
    async () => (await Promise.all(members.map(isReady))).every(Boolean),
    outputs,
  );
}

/** Returns the writer, and then the replicas. */
async function byRole(): Promise<[Member, Member, Member]> {
  let writer: Member | undefined;
  await until("a writer", async () => {
    for (const member of members)
      if ((await member.connect(true).role())[0] === "master") writer = member;
    return writer !== undefined;
  });
  return [writer!, ...members.filter((each) => each !== writer)] as [Member, Member, Member];
}

/** Writes new keys, one after the other, until stop(). */
class Load {
  readonly answered: string[] = [];
  readonly errors: string[] = [];
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(name: string, set: (key: string, value: string) => Promise<unknown>) {
    this.#done = this.#run(name, set);
  }

  async #run(name: string, set: (key: string, value: string) => Promise<unknown>): Promise<void> {
    for (let count = 0; !this.#isStopped; count++) {
      const key = `${name}:${count}`;
      await set(key, VALUE).then(
        () => this.answered.push(key),
        (error: Error) => this.errors.push(error.message),
      );
      await Bun.sleep(3);
    }
  }

  async progress(): Promise<void> {
    const count = this.answered.length + 10;
    const describe = () => `${this.errors.at(-1)}\n${outputs()}`;
    await until("more answers", async () => this.answered.length >= count, describe);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }
}

async function expectKept(keys: readonly string[]): Promise<void> {
  const [writer] = await byRole();
  const redis = writer.connect(true);
  const values = await Promise.all(keys.map((key) => redis.get(key)));
  expect(keys.filter((_, at) => values[at] !== VALUE)).toEqual([]);
}

/** Restarts each node with `flags` while a client of another node writes. The writer is the first. */
async function roll(name: string, ...flags: string[]): Promise<void> {
  const order = await byRole();
  const answered: string[] = [];
  for (const [at, member] of order.entries()) {
    const redis = order[(at + 1) % order.length]!.connect(true);
    const load = new Load(`${name}${at}`, (key, value) => redis.set(key, value));
    await load.progress();
    await member.restart(...flags);
    await load.progress();
    await load.stop();
    expect(load.errors).toEqual([]);
    answered.push(...load.answered);
  }
  await expectKept(answered);
}

async function configure(name: string, value: string): Promise<void> {
  for (const member of members) await member.connect(true).config("SET", name, value);
}

const errorOf = (reply: Promise<unknown>) => reply.then(String, ({ message }: Error) => message);

describe.skipIf(MISSING !== "")("a cluster with TLS", () => {
  beforeAll(async () => {
    cluster = await DkvCluster.start({
      ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, hasHttp: true, hasSentinel: true },
      zookeeperCertificate: server,
      flags: [
        ...["--zookeeper-tls", "yes", "--zookeeper-auth", "dkv:secret", ...serverFlags(server)],
        ...[
          "--cluster-redirect",
          "forward",
          "--cluster-announce-hostname",
          "localhost",
          ...PATIENT,
        ],
      ],
    });
    members = await Promise.all([0, 1, 2].map(() => Member.start(cluster.prepare())));
    await untilReady();
  }, 240_000);

  afterAll(async () => {
    for (const end of ends) end();
    await cluster?.stop();
  });

  test("without tls-cluster a relay reads values", async () => {
    await members[0]!.connect(true).set("key", VALUE);
    expect(hasRelaySeenValue).toBe(true);
  });

  test.each([
    ["distrusts ZooKeeper", ["--zookeeper-tls-ca-cert-file", foreignAuthority.certFile]],
    [
      "shows ZooKeeper a foreign certificate",
      ["--zookeeper-tls-cert-file", foreign.certFile, "--zookeeper-tls-key-file", foreign.keyFile],
    ],
  ])("a node that %s does not join, and says what to check", async (_, flags) => {
    const node = cluster.prepare();
    node.launch(flags);
    const hasOutcome = async () =>
      /no TLS connection to ZooKeeper: check|"ready"/.test(node.output);
    await until("an outcome", hasOutcome, () => node.output);
    await node.kill();
    expect(node.output).not.toContain('"ready"');
  });

  test("a node with an expired certificate for ZooKeeper does not start", async () => {
    const node = cluster.prepare();
    node.launch([
      "--zookeeper-tls-cert-file",
      expired.certFile,
      "--zookeeper-tls-key-file",
      expired.keyFile,
    ]);
    expect(await node.exited()).toBe(1);
    expect(node.output).toMatch(/zookeeper-tls-cert-file .* expired on .*: renew/);
  });

  test.each([false, true])("a client is told the ports of its kind; TLS: %p", async (isTls) => {
    const [writer, replica] = await byRole();
    const portOf = ({ tlsPort, node }: Member) => (isTls ? tlsPort : node.port);
    const [port, redis] = [portOf(writer), replica.connect(isTls)];
    const slots = (await redis.call("CLUSTER", "SLOTS")) as unknown[][];
    expect(slots[0]![2]).toEqual([HOST, port, expect.any(String), ["hostname", "localhost"]]);
    for (const member of members)
      expect(await redis.call("CLUSTER", "NODES")).toContain(`${HOST}:${portOf(member)}@`);
    expect(JSON.stringify(await redis.call("CLUSTER", "SHARDS"))).toContain(
      `"port",${writer.node.port},"tls-port",${writer.tlsPort},"ip"`,
    );
    expect((await redis.role()).slice(0, 3)).toEqual(["slave", HOST, port]);
    expect(await redis.info("replication")).toContain(`master_port:${port}\r\n`);
    const replicaLine = `ip=${HOST},port=${portOf(replica)},`;
    expect(await writer.connect(isTls).info("replication")).toContain(replicaLine);

    // The script is forwarded to the writer.
    const script = "return redis.call('CLUSTER', 'SLOTS')[1][3][2]";
    expect(await redis.eval(script, 1, "key")).toBe(port);

    await redis.config("SET", "cluster-redirect", "moved");
    expect(await errorOf(redis.get("key"))).toEndWith(` ${HOST}:${port}`);
    await redis.config("SET", "cluster-redirect", "forward");
    const page = await (await fetch(`http://${HOST}:${replica.node.httpPort}/cluster`)).text();
    expect(page).toContain(`"port":${writer.node.port},"tlsPort":${writer.tlsPort}`);
  });

  test.each([
    ["hostname", "localhost", ["ip", HOST]],
    ["unknown-endpoint", null, ["ip", HOST, "hostname", "localhost"]],
  ])("cluster-preferred-endpoint-type %s names a node %p", async (type, endpoint, others) => {
    const [{ tlsPort }, replica] = await byRole();
    const redis = replica.connect(true);
    await redis.call(
      "CONFIG",
      "SET",
      "cluster-preferred-endpoint-type",
      type,
      "cluster-redirect",
      "moved",
    );
    const slots = (await redis.call("CLUSTER", "SLOTS")) as unknown[][];
    expect(slots[0]![2]).toEqual([endpoint, tlsPort, expect.any(String), others]);
    expect(JSON.stringify(await redis.call("CLUSTER", "SHARDS"))).toContain(
      `"endpoint","${endpoint ?? ""}"`,
    );
    expect(await errorOf(redis.get("key"))).toEndWith(` ${endpoint ?? ""}:${tlsPort}`);
    expect((await redis.role())[1]).toBe(endpoint ?? HOST);
    await redis.call(
      "CONFIG",
      "SET",
      "cluster-preferred-endpoint-type",
      "ip",
      "cluster-redirect",
      "forward",
    );
  });

  test("tls-cluster optional is turned on node by node, and no command fails", async () => {
    await roll("optional", "--tls-cluster", "optional");
    expect(members[0]!.node.output).toContain("Set tls-cluster yes once all nodes have optional");
  });

  test("tls-cluster yes and port 0 follow, no command fails, and no relay reads a value", async () => {
    hasRelaySeenValue = false;
    await roll("yes", "--tls-cluster", "yes", "--port", "0", "--sentinel-tls", "yes");
    expect(hasRelaySeenValue).toBe(false);
    const [writer] = await byRole();
    expect(await writer.node.ask("PING")).toBeUndefined();
    const shards = JSON.stringify(await writer.connect(true).call("CLUSTER", "SHARDS"));
    expect(shards).toContain(`"tls-port",${writer.tlsPort}`);
    expect(shards).not.toContain('"port"');
  });

  test("stock cluster clients continue after the writer is killed, and no answered write is lost", async () => {
    await configure("cluster-redirect", "auto");
    const [writer, { tlsPort: port }] = await byRole();
    const ioredis = new Cluster([{ host: HOST, port }], { redisOptions: { tls: TLS } });
    ioredis.on("error", () => undefined);
    const nodeRedis = createCluster({
      rootNodes: [{ socket: { host: HOST, port } }],
      defaults: { socket: { tls: true, ...TLS } },
    });
    await nodeRedis.on("error", () => undefined).connect();
    ends.push(
      () => ioredis.disconnect(),
      () => nodeRedis.destroy(),
    );
    const loads = [
      new Load("ioredis", (key, value) => ioredis.set(key, value)),
      new Load("node-redis", (key, value) => nodeRedis.set(key, value)),
    ];
    for (const load of loads) await load.progress();
    await writer.node.kill();
    for (const load of loads) await load.progress();
    writer.launch();
    await untilReady();
    for (const load of loads) await load.stop();
    await expectKept(loads.flatMap(({ answered }) => answered));
    expect(hasRelaySeenValue).toBe(false);
  });

  test("dkv's own clients, and dkv cli as a user, reach the writer's TLS port from a replica", async () => {
    await configure("cluster-redirect", "moved");
    const [writer, { tlsPort: port }] = await byRole();
    const ioredis = new OneHopCluster([{ host: HOST, port }], { redisOptions: { tls: TLS } });
    const nodeRedis = createOneHopCluster({
      rootNodes: [{ socket: { host: HOST, port } }],
      defaults: { socket: { tls: true, ...TLS } },
    });
    await nodeRedis.on("error", () => undefined).connect();
    expect(await ioredis.set("one-hop", VALUE)).toBe("OK");
    expect(await nodeRedis.get("one-hop")).toBe(VALUE);
    ioredis.disconnect();
    nodeRedis.destroy();

    await writer.connect(true).call("ACL", "SETUSER", "tool", "on", ">secret", "~*", "+@all");
    const files = [
      "--cacert",
      authority.certFile,
      "--cert",
      client.certFile,
      "--key",
      client.keyFile,
    ];
    const lines = "AUTH tool secret\nSET followed 1\nCLIENT INFO\n";
    const { stdout } = await runTool(["cli", "-u", `rediss://${HOST}:${port}`, ...files], lines);
    expect(stdout).toMatch(new RegExp(`laddr=${HOST}:${writer.tlsPort} .* user=tool `));
    await configure("cluster-redirect", "auto");
  });

  test("dkv cluster status reaches every node by its host name and TLS port", async () => {
    await configure("cluster-preferred-endpoint-type", "hostname");
    const files = [
      "--cacert",
      authority.certFile,
      "--cert",
      client.certFile,
      "--key",
      client.keyFile,
    ];
    const words = ["cluster", "status", "--tls", ...files, "-p", `${members[0]!.tlsPort}`];
    let status = "";
    // A node that does not answer in time is listed too, with "no answer".
    const areAllOnline = async () => {
      status = await Bun.spawn([...DKV, ...words], { stderr: "ignore" }).stdout.text();
      return status.match(/ online /g)?.length === members.length;
    };
    await until("all nodes answer", areAllOnline, () => status);
    for (const { tlsPort } of members) expect(status).toContain(`localhost:${tlsPort} `);
    await configure("cluster-preferred-endpoint-type", "ip");
  });

  test("in the plain mode, a client finds the writer through a Sentinel port with TLS", async () => {
    const [writer, replica] = await byRole();
    expect(await writer.connect(true).call("CLUSTER", "MODE", "plain")).toBe("OK");
    const sentinel = replica.connect(true, replica.node.sentinelPort);
    const master = () => sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster");
    await until("Sentinel names a master", async () => (await master()) !== null, outputs);
    expect(await master()).toEqual([HOST, `${writer.tlsPort}`]);
    const redis = new Redis({
      name: "mymaster",
      sentinels: [{ host: HOST, port: replica.node.sentinelPort }],
      sentinelTLS: TLS,
      tls: TLS,
      enableTLSForSentinelMode: true,
    });
    ends.push(() => redis.disconnect());
    expect(await redis.set("key", "by Sentinel")).toBe("OK");
  });
});
