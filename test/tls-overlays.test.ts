/** The overlays that add TLS and users to the compose files and the manifests: merged, they describe nodes without a port in clear. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { parse, parseAllDocuments } from "yaml";
import { clusterSettings } from "../src/app/node/cluster-settings.ts";
import { zookeeperTls } from "../src/app/node/open-coordinator.ts";
import { TlsSetup } from "../src/app/node/tls-setup.ts";
import { SystemClock } from "../src/base/clock.ts";
import { createLogger } from "../src/base/logger.ts";
import { Config } from "../src/config/config.ts";
import { testCertificates } from "./support/certificates.ts";
import { decodeManifests } from "./support/kubernetes-decoder.ts";

const read = (name: string) => fs.readFileSync(join(import.meta.dirname, "..", name), "utf8");
const SECRET_PATH = /\/run\/secrets\/\S+/g;
const MADE_SECRET = "/run/dkv/cluster-secret";

const { authority, server } = testCertificates();
const secrets = fs.mkdtempSync(join(tmpdir(), "dkv-overlay-"));
afterAll(() => fs.rmSync(secrets, { recursive: true }));
for (const [name, text] of Object.entries({
  "ca.pem": authority.cert,
  "node.pem": server.key + server.cert,
  "users.acl": "user app on >secret ~* +@all\n",
  "zookeeper-auth": "dkv:secret",
  "cluster-secret": "s".repeat(48),
  password: "secret",
}))
  fs.writeFileSync(join(secrets, name), text);

type Variables = Readonly<Record<string, string>>;

/** Merges as compose and kustomize do: maps by key, lists of named things by name. */
function merge<T>(base: T, patch: unknown): T {
  if (Array.isArray(base) && Array.isArray(patch)) {
    const nameOf = (item: { name?: string }) => item.name ?? item;
    const find = (list: { name?: string }[], item: object) =>
      list.find((each) => nameOf(each) === nameOf(item));
    const kept = base.map((item) => merge(item, find(patch, item)));
    return [...kept, ...patch.filter((item) => find(base, item) === undefined)] as T;
  }
  if (typeof base !== "object" || typeof patch !== "object") return (patch ?? base) as T;
  const fields = Object.entries(patch!).map(([name, value]) => [
    name,
    merge(base![name as keyof T], value),
  ]);
  return { ...base, ...Object.fromEntries(fields) };
}

/** Loads a node's settings and its files of TLS, and expects the ports that it had in clear. */
function expectClosedNode(variables: Variables, port: number, zookeeper: Variables): void {
  const local = Object.entries(variables).map(([name, value]) => [
    name,
    value
      .replace(SECRET_PATH, (path) => join(secrets, basename(path)))
      .replace(MADE_SECRET, join(secrets, "cluster-secret")),
  ]);
  const config = Config.load({ argv: [], environment: Object.fromEntries(local) });
  expect(config.warnings).toEqual([]);
  const readText = (path: string) => fs.readFileSync(path, "utf8");
  const settings = clusterSettings(config, { addresses: ["10.0.0.1"], readText });
  const peerPort = port + 10_000;
  expect(settings.announced).toMatchObject({
    port,
    tlsPort: port,
    peerPort,
    tlsPeerPort: peerPort,
  });
  expect([config.get("http-tls"), config.get("zookeeper-tls")]).toEqual([true, true]);
  expect(config.get("sentinel-tls")).toBe(config.get("sentinel-port") !== 0);
  expect([config.get("aclfile"), config.get("zookeeper-auth")]).toEqual([
    join(secrets, "users.acl"),
    "dkv:secret",
  ]);
  const [clock, logger] = [new SystemClock(), createLogger({ level: "nothing", file: "" })];
  TlsSetup.open({ config, clock, logger })!.stop();
  expect(zookeeperTls(config, clock, logger)().cert).toBe(server.cert);
  const { servers } = settings.zookeeper;
  for (const each of servers)
    expect(zookeeper["ZOO_CFG_EXTRA"]).toContain(` secureClientPort=${each.port} `);
  const members = servers.map(
    ({ host }, at) => `server.${at + 1}=${host}:2888:3888;127.0.0.1:2181`,
  );
  expect(zookeeper["ZOO_SERVERS"]).toBe(members.join(" "));
}

const pathsIn = (variables: Variables) =>
  Object.values(variables).join(" ").match(SECRET_PATH) ?? [];

describe.each([
  ["docker-compose.yml", "docker-compose.tls.yml", "zk1"],
  ["docker-compose.plain.yml", "docker-compose.plain.tls.yml", "zookeeper1"],
])("%s with %s", (baseName, overlayName, zookeeper) => {
  interface ComposeFile {
    services: Record<string, { image: string; environment: Variables; secrets: string[] }>;
    secrets: Record<string, unknown>;
  }
  const load = (name: string): ComposeFile => parse(read(name), { merge: true });
  const [base, overlay] = [load(baseName), load(overlayName)];
  // It has no port.
  for (const name of ["secrets", "plain-secrets"]) delete base.services[name];
  const { services, secrets: declared } = merge(base, overlay);
  const variablesOf = (file: ComposeFile["services"], name: string): Variables =>
    Object.fromEntries(
      Object.entries(file[name]!.environment).map(([variable, value]) => [
        variable,
        `${value}`.replace(/\$\{\w+:-([^}]*)\}/g, "$1"),
      ]),
    );

  test("every service is changed, and gets the secrets that it names", () => {
    expect(Object.keys(overlay.services)).toEqual(Object.keys(base.services));
    for (const [name, service] of Object.entries(services)) {
      for (const path of pathsIn(variablesOf(services, name)))
        expect(service.secrets).toContain(basename(path));
      for (const secret of service.secrets) expect(Object.keys(declared)).toContain(secret);
    }
  });

  test("every node keeps its ports, with TLS only", () => {
    const nodes = Object.keys(services).filter((name) => services[name]!.image === "dkv:local");
    expect(nodes.length).toBeGreaterThan(2);
    for (const name of nodes) {
      const port = Number(variablesOf(base.services, name)["DKV_PORT"] ?? 6379);
      expectClosedNode(variablesOf(services, name), port, variablesOf(services, zookeeper));
    }
  });

  test("the top of the overlay and docs/docker.md say what may be set", () => {
    for (const [, name] of read(overlayName).matchAll(/\$\{(\w+):-/g)) {
      expect(read(overlayName)).toContain(`#     ${name} `);
      expect(read("docs/docker.md")).toContain(`| \`${name}\` |`);
    }
  });
});

describe("deploy/kubernetes-tls", () => {
  interface Container {
    env: { name: string; value?: string }[];
    volumeMounts: { name: string; mountPath: string }[];
    livenessProbe: { httpGet: object };
    readinessProbe: { httpGet: object };
  }
  interface Manifest {
    kind: string;
    metadata: { name: string };
    spec: { template: { spec: { containers: [Container]; volumes: { name: string }[] } } };
  }
  const { patches } = parse(read("deploy/kubernetes-tls/kustomization.yaml")) as {
    patches: { path: string }[];
  };
  const merged = patches.flatMap(({ path }) => {
    const bases = decodeManifests(read(`deploy/kubernetes/${path}`)) as Manifest[];
    const documents = parseAllDocuments(read(`deploy/kubernetes-tls/${path}`), { version: "1.1" });
    return documents.map((document) => {
      const patch = document.toJS() as Manifest;
      const isTarget = ({ kind, metadata }: Manifest) =>
        kind === patch.kind && metadata.name === patch.metadata.name;
      return merge(bases.find(isTarget)!, patch);
    });
  });
  const podOf = (name: string) =>
    merged.find(({ kind, metadata }) => kind === "StatefulSet" && metadata.name === name)!.spec
      .template.spec;
  const variablesOf = (name: string): Variables =>
    Object.fromEntries(
      podOf(name).containers[0].env.map(({ name, value = "" }) => [
        name,
        value.replace(/\$\(POD_\w+\)/g, "pod"),
      ]),
    );

  test("Kubernetes takes the patched manifests, and they mount the secrets that they name", () => {
    for (const manifest of merged) decodeManifests(JSON.stringify(manifest));
    for (const name of ["dkv", "zookeeper"]) {
      const { containers, volumes } = podOf(name);
      for (const path of pathsIn(variablesOf(name))) {
        const mount = containers[0].volumeMounts.find(({ mountPath }) =>
          path.startsWith(`${mountPath}/`),
        );
        expect(volumes.map((volume) => volume.name)).toContain(mount!.name);
      }
    }
  });

  test("the nodes keep their ports, with TLS only, and are probed by HTTPS", () => {
    expectClosedNode(variablesOf("dkv"), 6379, variablesOf("zookeeper"));
    const { livenessProbe, readinessProbe } = podOf("dkv").containers[0];
    expect(livenessProbe.httpGet).toEqual({ path: "/livez", port: "http", scheme: "HTTPS" });
    expect(readinessProbe.httpGet).toEqual({ path: "/readyz", port: "http", scheme: "HTTPS" });
  });
});
