/** Lints and renders the chart, and has a real API server judge the result. No pod runs here. `npm run test:helm` runs this file. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { until } from "../support/dkv-cluster.ts";
import { ALARMS, type Alarm, DASHBOARD } from "../support/monitoring-files.ts";
import { CHART, ControlPlane, outputOf, ROOT } from "./control-plane.ts";
import type { KubernetesObject, StatefulSet } from "./objects.ts";

const plane = new ControlPlane();
beforeAll(async () => {
  await plane.start();
  await plane.addNamespace("strict");
});
afterAll(() => plane.stop());

const SHAPES = ["server", "plain", "sharded"];
const on = { enabled: true };
const S3 = { url: "s3://bucket/dkv", credentialsSecret: "s3" };
const ENSEMBLE = ["zk1:2281", "zk2:2281"];
const USER = { name: "shop", rules: "~shop:* +@all" };
const TOLERATIONS = [{ key: "dedicated", operator: "Exists" }];
const EVERYTHING = {
  imagePullSecrets: [{ name: "login" }],
  commonLabels: { team: "1" },
  persistence: { size: "1Ti", storageClass: "fast" },
  auth: { users: [USER, { name: "1", rules: "+info", passwordSecret: { name: "2", key: "3" } }] },
  tls: {
    ...on,
    authClients: true,
    certManager: { issuerRef: { name: "ca" }, extraDnsNames: ["db.example"] },
  },
  zones: { spread: "required", machineSpread: "required" },
  zookeeper: {
    replicas: 5,
    podAnnotations: { a: "b" },
    nodeSelector: { a: "b" },
    tolerations: TOLERATIONS,
  },
  backup: {
    ...on,
    keySecret: "key",
    s3: { ...S3, region: "eu", endpoint: "https://s3.example", caSecret: "ca" },
  },
  service: { port: 7000, http: true, annotations: { a: "b" } },
  networkPolicy: { ...on, from: [{ podSelector: { matchLabels: { a: "b" } } }] },
  metrics: {
    serviceMonitor: { ...on, user: "1", labels: { release: "monitoring" } },
    prometheusRule: { ...on, disabled: ["DkvSlowDisk"] },
    dashboard: { ...on, annotations: { grafana_folder: "data" } },
  },
  console: true,
  preStopSeconds: 0,
  podLabels: { a: "b" },
  podAnnotations: { a: "b" },
  nodeSelector: { a: "b" },
  nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: {
      nodeSelectorTerms: [{ matchExpressions: TOLERATIONS }],
    },
  },
  tolerations: TOLERATIONS,
  extraEnv: [{ name: "A", value: "b" }],
  extraVolumes: [{ name: "more", emptyDir: {} }],
  extraVolumeMounts: [{ name: "more", mountPath: "/more" }],
};

/** The examples of the page, which has them as blocks of YAML. */
const EXAMPLES = [
  ...readFileSync(join(ROOT, "docs", "kubernetes.md"), "utf8").matchAll(/^```yaml\n(.*?)^```/gms),
].map(([, text]) => Bun.YAML.parse(text!) as object);

const ACCEPTED: [string, object][] = [
  ...SHAPES.map((shape): [string, object] => [`${shape} by default`, { shape }]),
  ...SHAPES.map((shape): [string, object] => [
    `${shape} with every option`,
    { shape, ...EVERYTHING },
  ]),
  ...EXAMPLES.map((values): [string, object] => [`the page's ${Object.keys(values)}`, values]),
  [
    "a server without a password",
    { shape: "server", auth: { enabled: false }, metrics: { serviceMonitor: on } },
  ],
  ["Sentinel and spares", { sentinel: on, cluster: { spares: 2 }, zones: { source: "none" } }],
  [
    "a load balancer",
    { service: { type: "LoadBalancer", loadBalancerSourceRanges: ["192.0.2.0/24"] } },
  ],
  [
    "a given ensemble with TLS",
    { zookeeper: { servers: ENSEMBLE, path: "/a", tls: { ...on, caSecret: "ca" } } },
  ],
  [
    "TLS for clients alone",
    { tls: EVERYTHING.tls, zookeeper: { servers: ENSEMBLE, tls: { enabled: false } } },
  ],
  ["a backup without a key", { backup: { ...on, existingClaim: "nfs", encrypt: false } }],
  [
    "one copy",
    { cluster: { replicationFactor: 1, writeQuorum: 1 }, podDisruptionBudget: { enabled: false } },
  ],
  ["users that the platform chooses", { podSecurityContext: { runAsUser: null, fsGroup: null } }],
  ["a given Secret, as Argo CD needs it", { auth: { existingSecret: "given" }, confirm: [] }],
  ["the longest name", { ...EVERYTHING, fullnameOverride: "n".repeat(42) }],
];

const template = (values: object, version = "1.34.0") =>
  plane.helm(["template", "db", CHART, "-n", "strict", `--kube-version=${version}`], {
    confirm: ["new-secrets"],
    ...values,
  });

async function render<Item extends KubernetesObject>(
  kind: string,
  values: object,
  version?: string,
) {
  const documents = parseAllDocuments(await outputOf(template(values, version)));
  return documents.map((each) => each.toJS() as Item).filter((each) => each?.kind === kind);
}

const STRICTLY = ["apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors"];

test.each(SHAPES)("helm lint accepts the shape %s", async (shape) => {
  const words = ["lint", "--strict", "--kube-version=1.34.0", CHART];
  await outputOf(plane.helm(words, { shape, ...EVERYTHING, confirm: ["new-secrets"] }));
});

test.each(ACCEPTED)("a restricted namespace accepts %s", async (_name, values) => {
  const manifests = await outputOf(template(values));
  expect(await outputOf(plane.kubectl([...STRICTLY, "-f", "-"], manifests))).toContain(
    "statefulset.apps/",
  );
});

test.each([
  ["minReadySeconds:", "minReadySecond:", "unknown field"],
  ["dnsNames:", "dnsName:", "unknown field"],
  ["allowPrivilegeEscalation: false", "allowPrivilegeEscalation: true", "violate"],
])("the same check refuses %p written as %p", async (right, wrong, error) => {
  const manifests = (await outputOf(template(EVERYTHING))).replaceAll(right, wrong);
  await expect(outputOf(plane.kubectl([...STRICTLY, "-f", "-"], manifests))).rejects.toThrow(error);
});

test.each(["kubernetes", "kubernetes-tls"])(
  "a restricted namespace accepts deploy/%s",
  async (name) => {
    await plane.addNamespace(name);
    await outputOf(plane.kubectl([...STRICTLY, "-n", name, "-k", join(ROOT, "deploy", name)]));
  },
);

test.each<[object, string]>([
  [{ image: { repository: "" } }, "set image.repository"],
  [{ confirm: [] }, "Set auth.existingSecret"],
  [{ config: { "http-console": true } }, "use console"],
  [{ shape: "cluster" }, "sharded"],
  [{ replicas: 3 }, "replicas"],
  [{ zookeeper: { replicas: 2 } }, "replicas"],
  [{ resources: { limits: { memory: "2GB" } } }, "memory"],
  [{ resources: { limits: { memory: "200Mi" } } }, "Raise resources.limits.memory"],
  [{ fullnameOverride: "n".repeat(43) }, "Set fullnameOverride"],
  [{ cluster: { sets: 2 } }, "Set shape=sharded"],
  [{ shape: "server", cluster: { spares: 1 } }, "Set shape=plain"],
  [{ cluster: { writeQuorum: 4 } }, "Lower cluster.writeQuorum"],
  [{ cluster: { writeQuorum: 3 } }, "podDisruptionBudget.enabled=false"],
  [{ shape: "sharded", cluster: { spares: 3 } }, "cluster.autoRebalance=false"],
  [{ zones: { source: "podLabel", topologyKey: "rack" } }, "zones.source=nodeLookup"],
  [{ shape: "sharded", sentinel: on }, "sentinel.enabled=false"],
  [{ shape: "sharded", service: { type: "NodePort" } }, "service.type=ClusterIP"],
  [{ zookeeper: { tls: on } }, "the included ensemble has TLS with tls.enabled"],
  [{ zookeeper: { servers: ENSEMBLE, tls: on } }, "Set zookeeper.tls.caSecret"],
  [{ zookeeper: { servers: ENSEMBLE, tls: { caSecret: "ca" } } }, "zookeeper.tls.enabled=true"],
  [{ tls: EVERYTHING.tls, zookeeper: { servers: ENSEMBLE } }, "in clear to ZooKeeper"],
  [{ tls: on }, "Set either tls.existingSecret"],
  [{ tls: { ...EVERYTHING.tls, existingSecret: "a" } }, "Set either tls.existingSecret"],
  [{ tls: { existingSecret: "a" } }, "Set tls.enabled=true"],
  [{ auth: { enabled: false, users: [USER] } }, "remove auth.users"],
  [{ auth: { enabled: false }, service: { type: "LoadBalancer" } }, "Set auth.enabled=true"],
  [{ auth: { users: [USER, USER] } }, "shop twice"],
  [{ auth: { users: [{ ...USER, name: "default" }] } }, "Remove it from auth.users"],
  [{ auth: { users: [{ ...USER, rules: "+get >secret" }] } }, "Use passwordSecret"],
  [{ metrics: { serviceMonitor: { user: "shop" } } }, "is not one of auth.users"],
  [{ metrics: { prometheusRule: { disabled: ["Dkv"] } } }, "There is no alarm Dkv."],
  [{ backup: { ...on, keySecret: "key" } }, "Set either backup.s3.url"],
  [{ backup: { ...on, s3: S3 } }, "set backup.keySecret"],
  [{ backup: { ...on, s3: S3, keySecret: "key", encrypt: false } }, "Remove one of them"],
  [{ backup: { ...on, s3: { url: S3.url } } }, "Set backup.s3.credentialsSecret"],
  [{ backup: { ...on, s3: { ...S3, role: true } } }, "both name the keys"],
  [{ backup: { ...on, s3: { ...S3, sse: "AES256", kmsId: "a" } } }, "takes no KMS key"],
  [{ backup: { s3: S3 } }, "Set backup.enabled=true"],
  [{ config: { maxmemory: "1gb" } }, "use resources.limits.memory"],
  [{ config: { "write-quorum": 1 } }, "does not take write-quorum"],
])("the chart refuses %j", async (values, advice) => {
  await expect(outputOf(template(values))).rejects.toThrow(advice);
});

test.each([
  ["1.34.2", ["zone"], 1],
  ["1.35.0-eks-1", [], 0],
])("on Kubernetes %s the init containers are %j", async (version, names, roles) => {
  const sets = await render<StatefulSet>("StatefulSet", {}, version);
  const { spec } = sets.find(({ metadata }) => metadata.name === "db-dkv")!.spec.template;
  expect((spec.initContainers ?? []).map(({ name }) => name)).toEqual(names);
  expect(spec.containers[0].env!.some(({ name }) => name === "DKV_AVAILABILITY_ZONE")).toBe(
    roles === 0,
  );
  expect(await render("ClusterRole", {}, version)).toHaveLength(roles);
});

test("a backup with a role has the account's annotation and the directives, and no file of keys", async () => {
  const annotations = { "eks.amazonaws.com/role-arn": "arn:aws:iam::111122223333:role/made-up" };
  const s3 = { url: S3.url, role: true, sse: "aws:kms", kmsId: "alias/made-up" };
  const values = { serviceAccount: { annotations }, backup: { ...on, keySecret: "key", s3 } };
  const [account] = await render("ServiceAccount", values);
  expect(account!.metadata).toMatchObject({ name: "db-dkv", annotations });
  const words = ["install", "db", CHART, "-n", "strict", "--dry-run=server"];
  const output = await outputOf(plane.helm(words, values));
  const variables = [...output.matchAll(/DKV_BACKUP_S3_(\w+), value: "(.*?)"/g)];
  expect(Object.fromEntries(variables.map(([, name, value]) => [name, value]))).toEqual({
    ROLE: "yes",
    SSE: "aws:kms",
    KMS_ID: "alias/made-up",
  });
});

test.each<[object, string | undefined]>([
  [{}, "primary"],
  [{ sentinel: on }, undefined],
  [{ sentinel: on, cluster: { announceRole: "primary" } }, "primary"],
  [{ cluster: { announceRole: "actual" } }, "actual"],
  [{ sentinel: on, cluster: { announceRole: "actual" } }, "actual"],
  [{ shape: "sharded" }, undefined],
])("with %j cluster-announce-role is %p", async (values, role) => {
  const manifests = await outputOf(template(values));
  expect(/DKV_CLUSTER_ANNOUNCE_ROLE, value: "(\w+)"/.exec(manifests)?.[1]).toBe(role);
});

const TLS = { tls: { ...on, existingSecret: "a" } };
test.each<[object, string | undefined, string | undefined]>([
  [{}, undefined, "is at http://"],
  [TLS, undefined, "is off with"],
  [{ ...TLS, console: "yes" }, "yes", "is at https://"],
  [{ console: false }, "no", undefined],
])("with %j http-console is %p, and the notes say that it %p", async (values, directive, note) => {
  const words = ["install", "db", CHART, "-n", "strict", "--dry-run=server"];
  const output = await outputOf(plane.helm(words, values));
  expect(/DKV_HTTP_CONSOLE, value: "(\w+)"/.exec(output)?.[1]).toBe(directive);
  expect(/^The console (is \w+ \w+(?::\/\/)?)/m.exec(output)?.[1]).toBe(note);
});

test.each([
  [undefined, undefined],
  ["auto", undefined],
  ["7.4", "7.4"],
])("redis-compatibility %p gives the directive %p", async (given, level) => {
  const manifests = await outputOf(template({ config: { "redis-compatibility": given } }));
  expect(/^ +redis-compatibility (\S+)/m.exec(manifests)?.[1]).toBe(level);
});

test("by default both kinds of pods have a network policy, and machines of their own", async () => {
  expect(await render("NetworkPolicy", {})).toHaveLength(2);
  const sets = await render("StatefulSet", {});
  expect(sets.map((set) => JSON.stringify(set).includes("requiredDuringScheduling"))).toEqual([
    true,
    true,
  ]);
});

test("an installation into a namespace that is not there yet generates its Secret", async () => {
  const words = ["install", "db", CHART, "-n", "new", "--create-namespace", "--dry-run=server"];
  expect(await outputOf(plane.helm(words, {}))).toContain("kind: Secret");
});

test("a chart that has this one under two aliases gets two of each object", async () => {
  const parent = join(plane.directory, "parent");
  cpSync(CHART, join(parent, "charts", "dkv"), { recursive: true });
  const dependencies = ["cache", "jobs"].map((alias) => ({ name: "dkv", version: "*", alias }));
  const chart = { apiVersion: "v2", name: "shop", version: "1.0.0", dependencies };
  writeFileSync(join(parent, "Chart.yaml"), JSON.stringify(chart));
  const own = { image: { repository: "dkv" }, shape: "server", auth: { existingSecret: "a" } };
  const words = ["template", "shop", parent, "--kube-version=1.34.0"];
  const output = await outputOf(plane.helm(words, { cache: own, jobs: own }));
  const sets = parseAllDocuments(output)
    .map((each) => each.toJS() as KubernetesObject | null)
    .filter((each) => each?.kind === "StatefulSet")
    .map((each) => [each!.metadata.name, each!.metadata.labels!["app.kubernetes.io/name"]]);
  expect(sets).toEqual([
    ["shop-cache", "cache"],
    ["shop-jobs", "jobs"],
  ]);
});

test("the chart offers the alarms for its own job, and the dashboard as it is", async () => {
  type Rules = KubernetesObject<{ groups: [{ rules: Alarm[] }] }>;
  const [rule] = await render<Rules>("PrometheusRule", EVERYTHING);
  const wanted = ALARMS.filter(({ alert }) => alert !== "DkvSlowDisk");
  expect(rule!.spec.groups[0].rules.map(({ expr }) => expr)).toEqual(
    wanted.map(({ expr }) => expr.replaceAll('job="dkv"', 'job="strict/db-dkv"')),
  );
  const maps = await render("ConfigMap", EVERYTHING);
  const { data } = maps.find(({ metadata }) => metadata.labels?.["grafana_dashboard"] === "1")!;
  expect(JSON.parse(data!["dkv.json"]!)).toEqual(DASHBOARD);
});

describe("an installed release", () => {
  const upgrade = (values: object) =>
    outputOf(
      plane.helm(["upgrade", "--install", "db", CHART, "-n", "strict", "--no-hooks"], values),
    );
  const SHARDED = { shape: "sharded" };

  test("gets its pods in a restricted namespace, and notes that name its address", async () => {
    expect(await upgrade(SHARDED)).toContain("redis://db-dkv.strict.svc:6379");
    const pods = () => plane.list("/api/v1/namespaces/strict/pods");
    await until("six nodes and three servers", async () => (await pods()).length === 9);
  });

  test.each<[object, string]>([
    [{ shape: "server" }, "Install another release"],
    [{ shape: "plain" }, "cluster mode plain"],
    [{ shape: "plain" }, "confirm={shape=plain@2,nodes=3@2}"],
    [{ cluster: { sets: 1 }, confirm: ["nodes=4@2"] }, "confirm={nodes=3@2}"],
    [{ cluster: { sets: 1 }, confirm: ["nodes=3@1"] }, "confirm={nodes=3@2}"],
    [{ fullnameOverride: "other" }, "Set fullnameOverride=db-dkv."],
    [{ auth: { existingSecret: "missing" } }, "does not have the cluster's cluster-secret"],
    [{ zookeeper: { persistence: { size: "3Gi" } } }, "statefulset db-dkv-zookeeper --cascade"],
    [{ cluster: { slotHash: "crc16" } }, "Leave it crc32"],
    [{ cluster: { replicationFactor: 5 } }, "cannot change cluster.replicationFactor"],
    [{ tls: { ...on, existingSecret: "a" } }, "cannot change tls.enabled"],
    [{ zookeeper: { servers: ENSEMBLE } }, "cannot change zookeeper.servers"],
    [{ zookeeper: { path: "/other" } }, "Leave it /dkv/strict/db-dkv"],
    [{ persistence: { size: "30Gi" } }, "--cascade=orphan"],
  ])("refuses an upgrade to %j", async (values, advice) => {
    await expect(upgrade({ ...SHARDED, ...values })).rejects.toThrow(advice);
  });

  test("refuses an upgrade that would leave one of two pods on a machine pending", async () => {
    const path = "/api/v1/namespaces/strict/pods/db-dkv-";
    for (const name of ["db-dkv-0", "db-dkv-1"])
      await plane.request("POST", `${path}${name.at(-1)}/binding`, {
        metadata: { name },
        target: { kind: "Node", name: "crowded" },
      });
    await expect(upgrade(SHARDED)).rejects.toThrow("on the machine crowded");
    const words = ["upgrade", "db", CHART, "-n", "strict", "--dry-run=server"];
    await outputOf(plane.helm(words, { ...SHARDED, zones: { machineSpread: "preferred" } }));
    for (const number of [0, 1])
      await plane.request("DELETE", `${path}${number}`, { gracePeriodSeconds: 0 });
  });

  test("keeps its secrets through upgrades and a rollback", async () => {
    const secret = await plane.secret("strict", "db-dkv");
    expect(Object.keys(secret)).toEqual(["cluster-secret", "password", "zookeeper-auth"]);
    await upgrade({
      ...SHARDED,
      auth: { users: [USER] },
      metrics: { serviceMonitor: on, prometheusRule: on },
    });
    await upgrade({ shape: "plain", confirm: ["shape=plain@3", "nodes=3@3"] });
    await outputOf(plane.helm(["rollback", "db", "1", "-n", "strict"]));
    expect(await plane.secret("strict", "db-dkv")).toMatchObject(secret);
  });

  test("gives up its spares one at a time", async () => {
    await upgrade({ ...SHARDED, cluster: { spares: 2 } });
    await expect(upgrade({ ...SHARDED, confirm: ["nodes=6@6"] })).rejects.toThrow("by one");
    await upgrade({ ...SHARDED, cluster: { spares: 1 }, confirm: ["nodes=7@6"] });
    await upgrade({ ...SHARDED, confirm: ["nodes=6@7"] });
  });

  test("takes another Secret only with the cluster's secrets, and does not replace a deleted one", async () => {
    const secret = await plane.secret("strict", "db-dkv");
    const given = { ...SHARDED, auth: { existingSecret: "given" } };
    await plane.putSecret("strict", "given", { ...secret, "zookeeper-auth": "dkv:other" });
    await expect(upgrade(given)).rejects.toThrow("the cluster's zookeeper-auth");
    await plane.request("DELETE", "/api/v1/namespaces/strict/secrets/db-dkv");
    await expect(upgrade(SHARDED)).rejects.toThrow("the cluster's zookeeper-auth");
    await plane.putSecret("strict", "given", secret);
    await upgrade(given);
  });

  test("takes larger volumes after the steps that its refusal names", async () => {
    await outputOf(
      plane.kubectl(["-n", "strict", "delete", "statefulset", "db-dkv", "--cascade=orphan"]),
    );
    await upgrade({ ...SHARDED, auth: { existingSecret: "given" }, persistence: { size: "30Gi" } });
  });
});
