/**
 * Installs each shape of the chart, and runs its pods as real processes (machines.ts): they form, serve, pass their probes,
 * back up, and outlast upgrades. `npm run test:helm` runs this file.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createPrivateKey } from "node:crypto";
import { join } from "node:path";
import { TestAuthority } from "../support/certificates.ts";
import { countDuring } from "../support/counting-load.ts";
import { until } from "../support/dkv-cluster.ts";
import { ALARMS, DASHBOARD } from "../support/monitoring-files.ts";
import { PREVIOUS_VERSION, previousCheckout } from "../support/previous-release.ts";
import { S3_BUCKET, S3_KEYS, S3Server } from "../support/s3-server.ts";
import { Zookeeper } from "../support/zookeeper.ts";
import { CHART, ControlPlane, outputOf } from "./control-plane.ts";
import type { LocalPod } from "./local-pod.ts";
import { Machines, ZONES } from "./machines.ts";
import type { KubernetesObject } from "./objects.ts";
import { Prometheus } from "./prometheus.ts";

const plane = new ControlPlane();
const machines = new Machines(plane);
const authority = new TestAuthority("issuer");
const POLL_MS = 1000;
const BACKUP_KEY = { key: "0123456789abcdef".repeat(4) };
/** Short waits in upgrades, and no failover because this machine is busy. */
const BASE = {
  minReadySeconds: 1,
  preStopSeconds: 1,
  config: {
    "cluster-writer-timeout": 10_000,
    "max-data": "1gb",
    "cluster-lease": 3000,
    "cluster-quorum-timeout": 30_000,
    "cluster-zookeeper-session-timeout": 30_000,
  },
};

beforeAll(async () => {
  await plane.start();
  await machines.start();
});
afterAll(async () => {
  await machines.stop();
  await plane.stop();
});

/** The release `dkv` in a namespace of its own. */
class Release {
  readonly namespace: string;

  constructor(namespace: string) {
    this.namespace = namespace;
  }

  get nodes(): LocalPod[] {
    return machines.pods(this.namespace, /^dkv-\d+$/);
  }

  async helm(words: readonly string[], values?: object): Promise<string> {
    const running = plane.helm([...words, "-n", this.namespace, "--timeout=4m"], values);
    return await outputOf(running).catch((error: Error) => {
      throw new Error(`${error.message}\n${machines.describe(this.namespace)}`);
    });
  }

  /** Resolves when all pods are new and ready. */
  async upgrade(values: object, chart = CHART): Promise<void> {
    await this.helm(["upgrade", "--install", "dkv", chart], { ...BASE, ...values });
    const wait = ["rollout", "status", "statefulset", "-n", this.namespace, "--timeout=4m"];
    const { status } = await plane.kubectl(wait);
    if (status !== 0) throw new Error(`not ready\n${machines.describe(this.namespace)}`);
  }

  /** Runs the command `dkv` in the first pod. */
  async dkv(...words: string[]): Promise<string> {
    return (await outputOf(this.nodes[0]!.exec("dkv", ...words))).trim();
  }

  /** Returns what `dkv cli` prints for a user, errors too. */
  async askAs(user: string, password: string, ...command: string[]): Promise<string> {
    const words = ["dkv", "cli", "--user", user, "-a", password, ...command];
    const { stdout, stderr } = await this.nodes[0]!.exec(...words);
    return `${stdout}${stderr}`.trim();
  }

  async until(what: string, isDone: () => Promise<boolean>): Promise<void> {
    const isDoneSoon = () => Bun.sleep(POLL_MS).then(isDone);
    await until(what, isDoneSoon, () => machines.describe(this.namespace));
  }

  zones(): Promise<(string | undefined)[]> {
    const zoneOf = async (pod: LocalPod) =>
      /^availability_zone:(\S*)/m.exec(
        await outputOf(pod.exec("dkv", "cli", "INFO", "server")),
      )?.[1];
    return Promise.all(this.nodes.map(zoneOf));
  }

  async expectHealthy(): Promise<void> {
    for (const pod of machines.pods(this.namespace, /-\d+$/)) {
      expect([pod.name, await pod.passes("livenessProbe"), pod.restarts]).toEqual([
        pod.name,
        true,
        0,
      ]);
      expect(pod.log).not.toContain('"level":"error"');
    }
    expect(await this.helm(["test", "dkv"])).toMatch(/Phase: +Succeeded/);
  }

  async addBackupClaim(): Promise<object> {
    await plane.putSecret(this.namespace, "backup", BACKUP_KEY);
    await plane.request("POST", `/api/v1/namespaces/${this.namespace}/persistentvolumeclaims`, {
      metadata: { name: "repository" },
      spec: { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } },
    });
    return { enabled: true, existingClaim: "repository", keySecret: "backup", interval: "1s" };
  }
}

/** Puts a certificate into a Secret. Its key is not PKCS #8, which ZooKeeper wants. */
function issue(namespace: string, secret: string, names: readonly string[]): Promise<void> {
  const { cert, key } = authority.issue("dkv", { names });
  const other = createPrivateKey(key).export({ type: "sec1", format: "pem" }) as string;
  return plane.putSecret(namespace, secret, {
    "tls.crt": cert,
    "tls.key": other,
    "ca.crt": authority.cert,
  });
}

describe("a server", () => {
  const release = new Release("server");
  let values: object;
  afterAll(() => machines.powerOff("server"));

  test("serves with a password, the directives of `config`, and 60 % of its memory limit", async () => {
    await plane.addNamespace("server");
    const config = {
      maxclients: 1_000_000,
      "latency-tracking": false,
      "rename-command": ['FLUSHALL ""'],
    };
    const backup = await release.addBackupClaim();
    values = { shape: "server", resources: { limits: { memory: "0.5Gi" } }, config, backup };
    await release.upgrade(values);
    await release.expectHealthy();
    expect(await release.dkv("cli", "SET", "kept", "1")).toBe("OK");
    expect(await release.askAs("default", "wrong", "PING")).toContain("WRONGPASS");
    expect(await release.dkv("cli", "INFO", "memory")).toContain("maxmemory:322122547");
    expect(await release.dkv("cli", "CONFIG", "GET", "latency-tracking")).toMatch(/no$/);
    await expect(release.dkv("cli", "FLUSHALL")).rejects.toThrow("unknown command");
  });

  test("backs up to a claim, from which its pod restores", async () => {
    expect(await release.dkv("cli", "SAVE")).toBe("OK");
    await release.dkv("backup", "verify", "/backup/dkv", "--restore");
  });

  test("keeps data and password through an upgrade that adds TLS and a user, and through uninstall", async () => {
    const { password } = await plane.secret("server", "dkv");
    await issue("server", "given", ["dkv.server.svc"]);
    const next = {
      ...values,
      tls: { enabled: true, existingSecret: "given" },
      auth: { users: [{ name: "reader", rules: "~* +@read" }] },
    };
    await release.upgrade(next);
    const secret = await plane.secret("server", "dkv");
    expect(await release.askAs("reader", secret["user-reader"]!, "GET", "kept")).toBe("1");
    await release.helm(["uninstall", "dkv"]);
    await release.until(
      "the pod has gone",
      async () => (await plane.kubectl(["-n", "server", "get", "pod/dkv-0"])).status !== 0,
    );
    await release.upgrade(next);
    expect(await release.askAs("default", password!, "GET", "kept")).toBe("1");
  });
});

const plain = new Release("plain");
const MONITORED = { name: "prometheus", rules: "+info" };
const PLAIN = {
  tls: { enabled: true, authClients: "yes", certManager: { issuerRef: { name: "issuer" } } },
  auth: {
    users: [
      MONITORED,
      {
        name: "shop",
        rules: "~shop:* +@all -@dangerous",
        passwordSecret: { name: "shop", key: "word" },
      },
    ],
  },
  zones: { source: "nodeLookup", topologyKey: "example.com/rack", spread: "required" },
  sentinel: { enabled: true },
  console: "yes",
  metrics: {
    serviceMonitor: { enabled: true, user: "prometheus" },
    prometheusRule: { enabled: true },
  },
};

/** Does cert-manager's part, with the names that the chart asks for. */
async function issueAsAsked(values: object): Promise<void> {
  const words = ["template", "dkv", CHART, "-n", "plain", "-s", "templates/certificate.yaml"];
  const parsed = Bun.YAML.parse(
    await outputOf(plane.helm(words, { ...values, confirm: ["new-secrets"] })),
  );
  const { spec } = [parsed].flat().at(-1) as KubernetesObject<{
    secretName: string;
    dnsNames: string[];
  }>;
  await issue("plain", spec.secretName, spec.dnsNames);
}

/** Returns the panels with a query that has no result, or whose legend names a label that the result lacks. */
async function emptyPanels(prometheus: Prometheus): Promise<string[]> {
  const empty: string[] = [];
  for (const { title, targets = [] } of DASHBOARD.panels)
    for (const { expr, legendFormat } of targets) {
      const query = expr.replaceAll("$job", "plain/dkv").replaceAll("$instance", ".*");
      const [labels] = await prometheus.query(query.replaceAll("$__rate_interval", "1m"));
      const named = [...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map(([, name]) => name!);
      if (labels === undefined || named.some((name) => !(name in labels))) empty.push(title);
    }
  return empty;
}

describe("a plain set with TLS, users, Sentinel and the included ZooKeeper", () => {
  const prometheus = new Prometheus();
  let values: object;
  afterAll(() => Promise.all([prometheus.stop(), machines.powerOff("plain")]));

  test("forms, and each node learns its rack from its machine", async () => {
    await plane.addNamespace("plain");
    await plane.putSecret("plain", "shop", { word: "with space\n" });
    values = { ...PLAIN, backup: await plain.addBackupClaim() };
    await issueAsAsked(values);
    await plain.upgrade(values);
    await plain.expectHealthy();
    expect((await plain.zones()).sort()).toEqual(["rack-a", "rack-b", "rack-c"]);
    expect(await plain.dkv("cluster", "status")).toMatch(
      /^cluster (ok|degraded): .*3 nodes.*plain mode/,
    );
    expect(await plain.askAs("shop", "with space", "SET", "shop:1", "paid")).toBe("OK");
    const page = `https://${plain.nodes[0]!.addressOf("http")}/console/`;
    const tls = { ca: authority.cert, serverName: "dkv.plain.svc" };
    expect((await fetch(page, { tls })).status).toBe(200);
    expect(await plain.askAs("shop", "with space", "GET", "other")).toContain("NOPERM");
    const password = await plane.secretKey("plain", { name: "dkv", key: "sentinel-password" });
    const ask = ["dkv", "cli", "-a", password, "SENTINEL", "get-master-addr-by-name", "mymaster"];
    expect(await outputOf(plain.nodes[0]!.exec("env", "TOOL_PORT=26379", ...ask))).toContain(
      "6379",
    );
    expect(await plain.dkv("cli", "SAVE")).toBe("OK");
    await plain.dkv("backup", "verify", "/backup/dkv");
  });

  test("replaces every node in an upgrade, which keeps data and secrets, and changes the users and the password", async () => {
    const generated = await plane.secret("plain", "dkv");
    const before = { ...generated, password: "changed" };
    await plane.request("PATCH", "/api/v1/namespaces/plain/secrets/dkv", {
      stringData: { password: before.password },
    });
    const addresses = plain.nodes.map(({ address }) => address);
    const users = [MONITORED, { name: "reader", rules: "+ping (~shop:* +get)" }];
    await plain.upgrade({ ...values, auth: { users } });
    const after = await plane.secret("plain", "dkv");
    expect(after).toMatchObject(before);
    expect(plain.nodes.filter(({ address }) => addresses.includes(address))).toEqual([]);
    expect(await plain.askAs("reader", after["user-reader"]!, "GET", "shop:1")).toBe("paid");
    expect(await plain.askAs("shop", "with space", "PING")).toContain("WRONGPASS");
    expect(await plain.askAs("default", generated["password"]!, "PING")).toContain("WRONGPASS");
    await plain.expectHealthy();
  });

  test("restarts only the first ZooKeeper server at once after a renewal", async () => {
    await issueAsAsked(values);
    const servers = machines.pods("plain", /zookeeper/);
    for (const server of servers) await server.writeVolumes();
    const lives = () => Promise.all(servers.map((server) => server.passes("livenessProbe")));
    expect(await lives()).toEqual([false, true, true]);
    servers[0]!.signal("SIGTERM");
    await plain.until(
      "it is back",
      async () => servers[0]!.restarts === 1 && (await servers[0]!.passes("readinessProbe")),
    );
    expect(await lives()).toEqual([true, true, true]);
  });

  test("gives Prometheus a result for the dashboard's queries, and no alarm", async () => {
    await prometheus.start(plane, plain.nodes);
    // Nothing is read from tables here.
    const expected = ["Block cache hits"];
    let [empty, alarms] = [[""], [""]];
    const isComplete = async () => {
      await Bun.sleep(POLL_MS);
      await plain.askAs("default", "wrong", "PING");
      [empty, alarms] = [await emptyPanels(prometheus), await prometheus.alarms()];
      return Bun.deepEquals([empty, alarms], [expected, []]);
    };
    await until(
      "all is there",
      isComplete,
      () => `${empty}; ${alarms}\n${plane.logOf("prometheus")}`,
    );
    expect(await prometheus.health()).toEqual(ALARMS.map(() => "ok"));
  });

  test("raises alarms when it loses ZooKeeper and a node", async () => {
    for (const pod of [...machines.pods("plain", /zookeeper/), plain.nodes[2]!]) await pod.kill();
    await plain.until("the alarms are pending", async () => {
      const alarms = await prometheus.alarms();
      return ["DkvDown", "DkvZooKeeperLost"].every((name) => alarms.includes(name));
    });
  });
});

describe("a sharded cluster with a given ZooKeeper and Secret, and a backup in S3", () => {
  const release = new Release("sharded");
  const url = `s3://${S3_BUCKET}/dkv`;
  let zookeeper: Zookeeper;
  let s3: S3Server;
  let values: object;
  const status = () => release.dkv("cluster", "status").catch(String);
  /** Costs less than `dkv cli`, which starts from its source. */
  async function ask(pod: LocalPod, name: string, ...words: string[]) {
    const client = new Bun.RedisClient(`redis://:sesame@${pod.addressOf("redis")}`);
    return await client.send(name, words).finally(() => client.close());
  }
  beforeAll(async () => {
    s3 = await S3Server.moto();
    zookeeper = await Zookeeper.start(1);
  });
  afterAll(() => Promise.all([machines.powerOff("sharded"), zookeeper?.stop(), s3?.stop()]));

  test("forms two sets, each in three zones, by the pods' labels", async () => {
    await plane.addNamespace("sharded");
    const keys = {
      password: "sesame",
      "cluster-secret": "s".repeat(32),
      "zookeeper-auth": "dkv:z",
    };
    await plane.putSecret("sharded", "given", keys);
    await plane.putSecret("sharded", "backup", BACKUP_KEY);
    const credentials = `[default]\naws_access_key_id=${S3_KEYS.accessKeyId}\naws_secret_access_key=${S3_KEYS.secretAccessKey}\n`;
    await plane.putSecret("sharded", "s3", { credentials });
    values = {
      shape: "sharded",
      auth: { existingSecret: "given" },
      zones: { source: "podLabel", spread: "required", machineSpread: "preferred" },
      zookeeper: { servers: [`127.0.0.1:${zookeeper.servers[0]!.clientPort}`] },
      backup: {
        enabled: true,
        keySecret: "backup",
        interval: "1s",
        s3: { url, endpoint: s3.endpoint, credentialsSecret: "s3" },
      },
    };
    await release.upgrade(values);
    await release.expectHealthy();
    expect((await release.zones()).sort()).toEqual([...ZONES, ...ZONES].sort());
    const report = await status();
    expect(report).toMatch(/^cluster (ok|degraded): 1024 of 1024 slots served, 2 replica sets/);
    expect(report).not.toContain("at risk");
    for (const key of "abcd") expect(await release.dkv("cli", "SET", key, key)).toBe("OK");
    await Promise.all(release.nodes.map((pod) => ask(pod, "SAVE")));
    await release.dkv("backup", "verify", url);
  });

  test("grows by a set without a restart, and shrinks after a drain", async () => {
    const before = release.nodes;
    await release.upgrade({ ...values, cluster: { sets: 3 } });
    expect(release.nodes.slice(0, 6).every((pod, at) => pod === before[at])).toBe(true);
    await release.until("the third set has slots", async () =>
      (await ask(before[0]!, "CLUSTER", "INFO")).includes("cluster_size:3"),
    );
    await release.until(
      "no slot moves",
      async () => (await ask(before[0]!, "CLUSTER", "MOVES")).length === 0,
    );
    await expect(release.upgrade(values)).rejects.toThrow("confirm={nodes=6@3}");
    const id = await ask(release.nodes[8]!, "CLUSTER", "MYID");
    await release.dkv("cluster", "drain", id, "--yes");
    await release.until("the set has retired", async () =>
      (await status()).includes("2 replica sets"),
    );
    await release.upgrade({ ...values, confirm: ["nodes=6@3"] });
    await release.until("three pods have gone", async () => release.nodes.length === 6);
    for (const key of "abcd") expect(await release.dkv("cli", "GET", key)).toBe(key);
    await release.until("it is ok", async () =>
      /^cluster ok: .*2 replica sets/.test(await status()),
    );
  });
});

test("a set without a password forms with one ZooKeeper server in clear", async () => {
  const release = new Release("open");
  await plane.addNamespace("open");
  await release.upgrade({ auth: { enabled: false }, zookeeper: { replicas: 1 } });
  await release.expectHealthy();
  const machineZones = release.nodes.map(({ pod }) => pod.spec.nodeName!.split(".")[0]);
  expect(await release.zones()).toEqual(machineZones);
  await machines.powerOff("open");
});

test("a release of the previous chart is upgraded under load, and no command fails", async () => {
  const release = new Release("earlier");
  await plane.addNamespace("earlier");
  const values = { auth: { users: [MONITORED] }, zones: { source: "podLabel" } };
  await release.upgrade(values, join(previousCheckout(), "deploy/helm/dkv"));
  expect(await release.dkv("cli", "INFO", "server")).toContain(`dkv_version:${PREVIOUS_VERSION}`);
  const { password } = await plane.secret("earlier", "dkv");
  const urls = () =>
    release.nodes
      .filter(({ isReady }) => isReady)
      .map((pod) => `redis://:${password}@${pod.addressOf("redis")}`);
  const { answered, failures } = await countDuring(urls, () => release.upgrade(values));
  console.log(`${answered} increments were answered`);
  expect(failures).toEqual([]);
  expect(answered).toBeGreaterThan(100);
  expect(await release.dkv("cli", "INFO", "server")).not.toContain(
    `dkv_version:${PREVIOUS_VERSION}`,
  );
  await release.expectHealthy();
});
