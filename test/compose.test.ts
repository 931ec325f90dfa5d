/** The files at the top that make containers, as far as that goes without an engine; `npm run test:compose` runs them. */
import { afterAll, describe, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import packageJson from "../package.json" with { type: "json" };
import { clusterSettings } from "../src/app/node/cluster-settings.ts";
import { readTextFile } from "../src/base/disk/text-file.ts";
import { Config } from "../src/config/config.ts";
import { parseWriters } from "./compose/cluster-view.ts";

const ROOT = join(import.meta.dirname, "..");
const read = (name: string) => readFileSync(join(ROOT, name), "utf8");

interface Service {
  readonly image: string;
  readonly build?: string;
  readonly pull_policy?: string;
  readonly depends_on?: Readonly<Record<string, { readonly condition: string }>>;
  readonly logging: { readonly options: Readonly<Record<string, string>> };
  readonly environment: Readonly<Record<string, string | number>>;
  readonly ports?: readonly string[];
  readonly profiles?: readonly string[];
  readonly networks: Readonly<Record<string, { readonly ipv4_address: string }>>;
  readonly volumes: readonly string[];
  readonly read_only?: boolean;
}

interface ComposeFile {
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: Readonly<Record<string, unknown>>;
  readonly secrets: Readonly<Record<string, { readonly file: string }>>;
  readonly networks: Readonly<Record<string, unknown>>;
}

const compose = Bun.YAML.parse(read("docker-compose.yml")) as ComposeFile;
const services = Object.entries(compose.services);
const nodes = services.filter(([name]) => name.startsWith("dkv"));

/** `${NAME:-default}` as compose reads it when nothing is set. */
const withDefaults = (text: string) => text.replace(/\$\{\w+:-([^}]*)\}/g, "$1");

const MAKE_SECRETS = "./docker/make-secrets.sh";
const GUARD = "./deploy/helm/dkv/files/zookeeper-guard.sh";

const scratch = mkdtempSync(join(tmpdir(), "dkv-compose-"));
afterAll(() => rmSync(scratch, { recursive: true }));

/** Runs the service that makes the secrets, and returns its volume. */
function makeSecrets(volume = mkdtempSync(join(scratch, "volume-")), ownFile = ""): string {
  const script = read(MAKE_SECRETS)
    .replaceAll("/data", volume)
    .replace("/run/secrets/cluster-secret", ownFile || "/dev/null");
  const env = { PATH: process.env["PATH"], CLUSTER_SECRET_FILE: ownFile };
  expect(Bun.spawnSync(["sh", "-c", script], { env }).exitCode).toBe(0);
  return volume;
}

test("each cluster gets secrets of its own, and keeps them until it is given one", () => {
  const secretsIn = (volume: string) =>
    ["cluster-secret", "zookeeper-auth"].map((name) => readTextFile(join(volume, name)));
  const volume = makeSecrets();
  const made = secretsIn(volume);
  expect(made.join()).toMatch(/^[\da-f]{64},dkv:[\da-f]{64}$/);
  expect(new Set([...made, ...secretsIn(makeSecrets())]).size).toBe(4);
  expect(secretsIn(makeSecrets(volume))).toEqual(made);
  writeFileSync(join(scratch, "own"), "the operator's own");
  expect(secretsIn(makeSecrets(volume, join(scratch, "own")))).toEqual([
    "the operator's own",
    made[1]!,
  ]);
});

describe("docker-compose.yml", () => {
  test("has three ZooKeeper servers, two sets of three nodes, and a third one in another profile", () => {
    const names = services.map(([name]) => name).filter((name) => name.startsWith("zk"));
    expect(names).toEqual(["zk1", "zk2", "zk3"]);
    expect(nodes.filter(([, { profiles }]) => profiles === undefined)).toHaveLength(6);
    expect(nodes.filter(([, { profiles }]) => profiles?.[0] === "grow")).toHaveLength(3);
  });

  test("pins ZooKeeper to a release that loses no transactions", () => {
    const [, version] = /^zookeeper:(\d+\.\d+\.\d+)$/.exec(compose.services["zk1"]!.image)!;
    expect(Bun.semver.satisfies(version!, ">=3.9.4")).toBe(true);
  });

  test("gives every node a port that is the same outside, an address and a volume of its own", () => {
    for (const [name, { environment, ports, volumes }] of nodes) {
      const port = withDefaults(`${environment["DKV_PORT"]}`);
      expect(ports!.map(withDefaults)).toEqual([
        `127.0.0.1:${port}:${port}`,
        `127.0.0.1:1${port}:1${port}`,
      ]);
      expect(volumes).toEqual([`${name}:/data`, "secrets:/run/dkv:ro"]);
    }
    const addresses = nodes.map(([, { networks }]) =>
      withDefaults(networks["cluster"]!.ipv4_address),
    );
    expect(new Set(addresses).size).toBe(nodes.length);
    for (const volume of services.flatMap(([, each]) => each.volumes))
      expect([...Object.keys(compose.volumes), GUARD, MAKE_SECRETS]).toContain(
        volume.split(":")[0]!,
      );
  });

  test("builds the image once: builds of one name beside each other fail on current releases of Docker", () => {
    expect(services.filter(([, { build }]) => build !== undefined).map(([name]) => name)).toEqual([
      "secrets",
    ]);
    for (const [, { image, pull_policy }] of nodes)
      expect([image, pull_policy]).toEqual(["dkv:local", "never"]);
  });

  test("bounds every log, and starts and stops nodes around ZooKeeper, whichever server of it is ill", () => {
    for (const [, { logging }] of services)
      expect(logging.options).toEqual({ "max-size": "10m", "max-file": "3" });
    const started = { condition: "service_started" };
    const secrets = { condition: "service_completed_successfully" };
    for (const [, { depends_on }] of nodes)
      expect(depends_on).toEqual({ zk1: started, zk2: started, zk3: started, secrets });
  });

  test("lets a third set take its share, unless it is told not to", () => {
    for (const [, { environment }] of nodes)
      expect(withDefaults(`${environment["DKV_CLUSTER_AUTO_REBALANCE"]}`)).toBe("yes");
  });

  test.each(["docker-compose.yml", "docker-compose.plain.yml"])(
    "%s says at its top what may be set, and docs/docker.md too",
    (file) => {
      const text = read(file);
      const names = new Set([...text.matchAll(/\$\{(\w+):-/g)].map(([, name]) => name!));
      const head = text.slice(0, text.indexOf("\nx-"));
      const page = read("docs/docker.md");
      expect([...names].filter((name) => !head.includes(`#     ${name} `))).toEqual([]);
      expect([...names].filter((name) => !page.includes(`| \`${name}\` |`))).toEqual([]);
    },
  );

  test("sets only directives that there are, and names files of secrets that are there", () => {
    const files = Object.values(compose.secrets).map(({ file }) => withDefaults(file));
    for (const file of files) expect(existsSync(join(ROOT, file))).toBe(true);
    for (const [, { environment, read_only }] of nodes) {
      const variables = Object.fromEntries(
        Object.entries(environment).map(([name, value]) => [name, withDefaults(`${value}`)]),
      );
      // Where a container finds it, which is not here.
      const { DKV_REQUIREPASS_FILE: password, DKV_ZOOKEEPER_AUTH_FILE: _, ...others } = variables;
      expect(password).toBe("/run/secrets/password");
      expect(Config.load({ argv: [], environment: others }).warnings).toEqual([]);
      expect(read_only).toBe(true);
    }
  });
});

describe("docker-compose.plain.yml", () => {
  const plain = Bun.YAML.parse(read("docker-compose.plain.yml")) as ComposeFile;
  const plainNodes = ["node0", "node1", "node2"].map((name) => plain.services[name]!);
  const haproxy = plain.services["haproxy"]!;

  test("has the ZooKeeper servers of docker-compose.yml, and nodes that are confined like its nodes", () => {
    const renamed = (service: Service) =>
      JSON.parse(
        JSON.stringify(service)
          .replace(/zk(\d)/g, "zookeeper$1")
          .replace(/dkv(\d)/g, "node$1")
          .replace(/"secrets(?=:|":\{)/g, '"plain-secrets'),
      );
    for (const at of [0, 1, 2]) {
      const zookeeper = renamed(compose.services[`zk${at + 1}`]!);
      expect(plain.services[`zookeeper${at + 1}`]).toEqual({ ...zookeeper, networks: ["plain"] });
      const { environment, networks } = plainNodes[at]!;
      const node = renamed(compose.services[`dkv${at}`]!);
      expect(plainNodes[at]).toEqual({ ...node, environment, networks, ports: undefined });
    }
  });

  test("shares no service, volume or network with docker-compose.yml, and declares its volumes", () => {
    for (const part of ["services", "volumes", "networks"] as const)
      expect(Object.keys(plain[part]).filter((name) => name in compose[part])).toEqual([]);
    const mounted = Object.values(plain.services).flatMap(({ volumes }) => volumes);
    const sources = mounted.map((volume) => volume.split(":")[0]!);
    expect(sources.filter((name) => !(name in plain.volumes))).toEqual([
      MAKE_SECRETS,
      GUARD,
      GUARD,
      GUARD,
      "./docker/haproxy.cfg",
    ]);
    expect(plain.secrets).toEqual(compose.secrets);
  });

  test("gives its nodes the settings of a plain cluster with three copies and a Sentinel port", () => {
    for (const { environment } of plainNodes) {
      const variables = Object.entries(environment).map(([name, value]) => [
        name,
        withDefaults(`${value}`)
          .replace("/run/secrets/password", join(ROOT, "docker/no-password"))
          .replace("/run/dkv", makeSecrets()),
      ]);
      const config = Config.load({ argv: [], environment: Object.fromEntries(variables) });
      expect(config.warnings).toEqual([]);
      expect(config.get("sentinel-port")).toBe(26379);
      const { shape } = clusterSettings(config, {
        addresses: ["172.28.71.10"],
        readText: readTextFile,
      });
      expect(shape).toMatchObject({ mode: "plain", replicationFactor: 3, writeQuorum: 2 });
    }
  });

  test("publishes HAProxy alone, and gives it the variables that haproxy.cfg reads", () => {
    const published = Object.values(plain.services).flatMap(({ ports = [] }) => ports);
    expect(published.map(withDefaults)).toEqual(["127.0.0.1:6379:6379"]);
    expect(haproxy.image).toMatch(/^haproxy:\d+\.\d+\.\d+$/);
    expect(haproxy.logging).toEqual(plainNodes[0]!.logging);
    const addresses = plainNodes.map(({ networks }) => `${networks["plain"]!.ipv4_address}:6379`);
    expect(new Set(addresses).size).toBe(3);
    expect([0, 1, 2].map((at) => haproxy.environment[`NODE_${at}`])).toEqual(addresses);
    const used = [...read("docker/haproxy.cfg").matchAll(/\$\{(\w+)\}/g)].map(([, name]) => name);
    expect(new Set(used)).toEqual(
      new Set([...Object.keys(haproxy.environment), "PASSWORD", "TLS_CA", "TLS_DIR"]),
    );
  });
});

describe("Dockerfile", () => {
  const dockerfile = read("Dockerfile");

  test("names pinned images", () => {
    const images = [...dockerfile.matchAll(/^FROM (\S+)/gm)].map(([, image]) => image!);
    expect(images).toHaveLength(2);
    for (const image of images) expect(image).toMatch(/^[a-z]+:\d+\.\d+(\.\d+)?(-[a-z]+)+$/);
    const [, version] = /^FROM node:(\S+?)-/m.exec(dockerfile)!;
    expect(Bun.semver.satisfies(version!, packageJson.engines.node)).toBe(true);
  });

  test("starts its entry point without a shell in between, as a user without rights", () => {
    const [, path] = /^COPY docker\/entrypoint\.sh (\S+)$/m.exec(dockerfile)!;
    expect(dockerfile).toContain(`\nENTRYPOINT ["${path}"]\n`);
    expect(dockerfile).toMatch(/^USER 999:999$/m);
  });

  test("copies what .dockerignore lets through", () => {
    const allowed = [...read(".dockerignore").matchAll(/^!(.+)$/gm)].map(([, name]) => name!);
    const copied = [...dockerfile.matchAll(/^COPY (?!--from)(.+) \S+$/gm)].flatMap(([, names]) =>
      names!.split(" "),
    );
    expect([...new Set(copied)].sort()).toEqual(allowed.sort());
  });
});

test("parseWriters finds writers in CLUSTER NODES, and counts their slots as dkv does", () => {
  const nodes = [
    "aa 172.28.70.10:7000@17000 myself,master - 0 0 3 connected 0-5455 16368-16383",
    "bb 172.28.70.11:7001@17001,host slave aa 0 0 3 connected",
    "cc 172.28.70.16:7006@17006 master - 0 0 1 connected",
    "",
  ];
  expect(parseWriters(nodes.join("\n"))).toEqual([
    { id: "aa", port: 7000, slots: 342 },
    { id: "cc", port: 7006, slots: 0 },
  ]);
});
