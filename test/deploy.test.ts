/** deploy/: the manifests and the unit agree with each other and with what dkv has; nodes start with their variables. */

import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { clusterSettings } from "../src/app/node/cluster-settings.ts";
import { backupPlace } from "../src/app/shared/backup-options.ts";
import { Config } from "../src/config/config.ts";
import { PLACES, zooCfg } from "../src/tools/setup/machine-files.ts";
import { until } from "./support/dkv-cluster.ts";
import { decodeManifests } from "./support/kubernetes-decoder.ts";
import { freePort } from "./support/ports.ts";
import { whyNoZookeeper, Zookeeper } from "./support/zookeeper.ts";

const ROOT = join(import.meta.dirname, "..");
const KUBERNETES = join(ROOT, "deploy", "kubernetes");
const read = (...names: string[]) => fs.readFileSync(join(ROOT, ...names), "utf8");

interface Container {
  readonly image: string;
  readonly command?: readonly string[];
  readonly env: readonly { readonly name: string; readonly value?: string }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly lifecycle: { readonly preStop: { readonly sleep: { readonly seconds: number } } };
  readonly resources: { readonly limits: { readonly memory: string } };
  readonly livenessProbe: { readonly httpGet?: { readonly path: string; readonly port: string } };
  readonly readinessProbe: { readonly httpGet?: { readonly path: string; readonly port: string } };
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly serviceName: string;
    readonly replicas: number;
    readonly clusterIP?: string;
    readonly podManagementPolicy: string;
    readonly maxUnavailable: number;
    readonly selector: Readonly<Record<string, unknown>>;
    readonly ports: readonly { readonly name: string; readonly port: number }[];
    readonly template: {
      readonly metadata: { readonly labels: Readonly<Record<string, string>> };
      readonly spec: {
        readonly enableServiceLinks: boolean;
        readonly terminationGracePeriodSeconds: number;
        readonly containers: readonly Container[];
        readonly volumes?: readonly { readonly name: string }[];
      };
    };
    readonly volumeClaimTemplates: readonly { readonly metadata: { readonly name: string } }[];
  };
}

const { resources } = Bun.YAML.parse(read("deploy/kubernetes/kustomization.yaml")) as {
  resources: string[];
};
const manifests = resources.flatMap(
  (name) => decodeManifests(fs.readFileSync(join(KUBERNETES, name), "utf8")) as Manifest[],
);
const find = (kind: string, name: string) =>
  manifests.find((each) => each.kind === kind && each.metadata.name === name)!.spec;

const SETS = ["dkv", "zookeeper"];
const nodes = find("StatefulSet", "dkv");
const container = nodes.template.spec.containers[0]!;
const SECRETS = "/run/secrets/dkv";
const ADDRESS = "DKV_CLUSTER_ANNOUNCE_IP";
const variables = Object.fromEntries(container.env.map(({ name, value = "" }) => [name, value]));

test("the package's ZooKeeper gets a short limit for name servers, which the operator's own follows", () => {
  const programs = fs.mkdtempSync(join(tmpdir(), "dkv-java-"));
  fs.writeFileSync(join(programs, "java"), '#!/bin/sh\necho "$RES_OPTIONS"\n', { mode: 0o755 });
  fs.writeFileSync(join(programs, "zoo.cfg"), `dataDir=${programs}\n`);
  const command = ["sh", join(ROOT, "deploy/debian/zookeeper"), join(programs, "zoo.cfg")];
  const env = { PATH: `${programs}:${process.env["PATH"]}`, RES_OPTIONS: "timeout:3" };
  const { stdout } = Bun.spawnSync(command, { env });
  fs.rmSync(programs, { recursive: true });
  expect(stdout.toString()).toBe("timeout:1 timeout:3\n");
});

test("every kind of installation starts ZooKeeper through the same guard (npm run guard copies it)", () => {
  const guard = read("deploy/helm/dkv/files/zookeeper-guard.sh");
  expect(read("deploy/debian/zookeeper")).toContain(guard);
  expect(read("deploy/kubernetes/zookeeper.yaml")).toContain(guard.replace(/^(?=.)/gm, "    "));
  const { command } = find("StatefulSet", "zookeeper").template.spec.containers[0]!;
  const compose = [read("docker-compose.yml"), read("docker-compose.plain.yml")];
  for (const start of [command!.join(" "), read("deploy/helm/dkv/files/zookeeper.sh"), ...compose])
    expect(start).toMatch(/guard \/data.* zkServer.sh start-foreground/);
});

test.each([
  ["zookeeper.yaml", /"(exec 3<>.*)"/, "$1", "exec/command/2 must be string"],
  ["dkv.yaml", '"yes"', "yes", "env/0/value must be string"],
  ["dkv.yaml", "replicas: 3", 'replicas: "3"', "replicas must be integer"],
  ["dkv.yaml", "minReadySeconds:", "minReadySecond:", "unknown fields: /spec/minReadySecond"],
  ["dkv.yaml", "preStop:", "prestop:", "containers/0/lifecycle/prestop"],
  ["dkv.yaml", "replicas: 3", "replicas: 3\n  replicas: 5", "keys must be unique"],
  ["dkv.yaml", "policy/v1", "policy/v1beta1", "apiVersion must be"],
])("decodeManifests refuses %s with %p written as %p", (name, right, wrong, error) => {
  const text = read("deploy/kubernetes", name).replace(right, wrong);
  expect(() => decodeManifests(text)).toThrow(error);
});

describe("the manifests", () => {
  for (const name of SETS) {
    test(`${name}: all pods are made at once, have a headless Service, and go one at a time`, () => {
      const set = find("StatefulSet", name);
      const { labels } = set.template.metadata;
      expect(set.podManagementPolicy).toBe("Parallel");
      expect(set.selector).toEqual({ matchLabels: labels });
      const service = find("Service", set.serviceName);
      expect([service.clusterIP, service.selector]).toEqual(["None", labels]);
      const budget = find("PodDisruptionBudget", name);
      expect([budget.maxUnavailable, budget.selector]).toEqual([1, { matchLabels: labels }]);
    });

    test(`${name}: ports and volumes are those of the container`, () => {
      const set = find("StatefulSet", name);
      const { containers, volumes = [] } = set.template.spec;
      const ports = containers[0]!.ports.map((port) => [port.name, port.containerPort]);
      expect(find("Service", set.serviceName).ports.map((port) => [port.name, port.port])).toEqual(
        ports,
      );
      const claims = set.volumeClaimTemplates.map(({ metadata }) => metadata.name);
      const there = [...claims, ...volumes.map((volume) => volume.name)];
      for (const mount of containers[0]!.volumeMounts) expect(there).toContain(mount.name);
    });
  }

  test("set directives that there are, with ports, limits and copies that fit them", () => {
    const directory = fs.mkdtempSync(join(tmpdir(), "dkv-deploy-"));
    fs.writeFileSync(join(directory, "password"), "secret");
    const environment = inDirectory(variables, directory);
    const config = Config.load({ argv: [], environment });
    fs.rmSync(directory, { recursive: true });
    expect(config.warnings).toEqual([]);
    const surroundings = { addresses: ["10.0.0.1"], readText: () => "s".repeat(48) };
    const { peerAddress, shape } = clusterSettings(config, surroundings);
    const ports = { redis: config.get("port"), peer: peerAddress.port, http: 8080 };
    expect(config.get("http-port")).toBe(ports.http);
    expect(
      Object.fromEntries(container.ports.map((port) => [port.name, port.containerPort])),
    ).toEqual(ports);
    expect(nodes.replicas).toBe(shape.initialSets * shape.replicationFactor);
    expect(find("PodDisruptionBudget", "dkv").maxUnavailable).toBe(
      shape.replicationFactor - shape.writeQuorum,
    );
    expect(nodes.template.spec.enableServiceLinks).toBe(false);
  });

  test("let ZooKeeper notice a lost leader in less than half a session, as docker-compose.yml does", () => {
    const { env } = find("StatefulSet", "zookeeper").template.spec.containers[0]!;
    const [tickMs, ticks] = ["ZOO_TICK_TIME", "ZOO_SYNC_LIMIT"].map((variable) => {
      const { value } = env.find(({ name }) => name === variable)!;
      expect(read("docker-compose.yml")).toContain(`${variable}: ${value}\n`);
      return Number(value);
    });
    const defaults = Config.load({ argv: [], environment: {} });
    expect(tickMs! * ticks!).toBeLessThan(defaults.get("cluster-zookeeper-session-timeout") / 2);
  });

  test("let a node leave its Service before it gets SIGTERM, and then give it 30 s to hand over", () => {
    const { seconds } = container.lifecycle.preStop.sleep;
    expect(seconds).toBeGreaterThan(0);
    expect(nodes.template.spec.terminationGracePeriodSeconds - seconds).toBe(30);
  });

  test("name the same ZooKeeper servers to the nodes and to each other, of the release that docker-compose.yml has", () => {
    const { replicas, template } = find("StatefulSet", "zookeeper");
    const names = Array.from({ length: replicas }, (_, at) => `zookeeper-${at}.zookeeper`);
    const [{ image, env }] = template.spec.containers as [Container];
    expect(variables["DKV_ZOOKEEPER"]).toBe(`${names.map((name) => `${name}:2181`).join(",")}/dkv`);
    const servers = names.map((name, at) => `server.${at + 1}=${name}:2888:3888;2181`).join(" ");
    expect(env.find(({ name }) => name === "ZOO_SERVERS")!.value).toBe(servers);
    expect(read("docker-compose.yml")).toContain(`image: ${image}\n`);
  });
});

/** The variables as a pod has them, with its files below `directory`. */
function inDirectory(all: Readonly<Record<string, string>>, directory: string) {
  return Object.fromEntries(
    Object.entries(all).map(([name, value]) => [
      name,
      value.replace(SECRETS, directory).replace(/^\/data/, directory),
    ]),
  );
}

interface Compose {
  readonly secrets: object;
  readonly services: Record<string, { environment: Record<string, string>; secrets: string[] }>;
}

test.each(["docker-compose", "docker-compose.plain"])("%s.backup.yml covers all nodes", (name) => {
  const [base, overlay] = [`${name}.yml`, `${name}.backup.yml`].map((file) =>
    parse(read(file).replace(/\$\{\w+:-([^}]*)\}/g, "$1"), { merge: true, schema: "failsafe" }),
  ) as [Compose, Compose];
  const names = Object.keys(base.services).filter((each) => /^(dkv|node)\d/.test(each));
  expect(Object.keys(overlay.services)).toEqual(names);
  for (const { environment, secrets } of Object.values(overlay.services)) {
    const config = Config.load({ argv: [], environment });
    expect(config.warnings).toEqual([]);
    expect(backupPlace(config, {})).toMatchObject({
      objects: { kind: "directory" },
      keyFile: `/run/secrets/${secrets[0]}`,
    });
    expect(secrets).toEqual(Object.keys(overlay.secrets));
  }
});

describe("the unit", () => {
  const unit = read("deploy/systemd/dkv.service");
  const [program, ...words] = /^ExecStart=(.+)$/m.exec(unit)![1]!.split(" ");
  const [main, file, ...flags] = words.slice(words.findIndex((word) => !word.startsWith("--")));

  test("starts dkv again however often it fails", () => {
    const [general, service] = unit.split("[Service]");
    expect(general).toMatch(/^StartLimitIntervalSec=0$/m);
    expect(service).toMatch(/^Restart=always$/m);
  });

  test("lets dkv write to the backup's mount, and names no path on it, at which systemd would wait", () => {
    const settings = unit.replace(/^#.*$/gm, "");
    expect(settings).not.toContain(PLACES.backups);
    const writable = /^ReadWritePaths=-(.+)$/m.exec(settings)![1]!;
    expect(PLACES.backups).toStartWith(`${writable}/`);
  });

  test("starts dkv with directives that it has, and waits for its word", () => {
    expect([program, main, file]).toEqual([
      "/opt/dkv/node_modules/.bin/bun",
      "/opt/dkv/src/main.ts",
      "/etc/dkv/dkv.conf",
    ]);
    expect(Config.load({ argv: flags, environment: {} }).get("supervised")).toBe("systemd");
    expect(unit).toMatch(/^Type=notify$/m);
    expect(unit).not.toMatch(/^MemoryDenyWriteExecute/m);
  });

  test.skipIf(Bun.which("systemd-analyze") === null)("is one that systemd takes", () => {
    const directory = fs.mkdtempSync(join(tmpdir(), "dkv-unit-"));
    const copy = join(directory, "dkv.service");
    fs.writeFileSync(copy, unit.replace(program!, process.execPath));
    const result = Bun.spawnSync(["systemd-analyze", "verify", copy]);
    fs.rmSync(directory, { recursive: true });
    expect([result.exitCode, result.stderr.toString()]).toEqual([0, ""]);
  });
});

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: nodes with the manifests' variables: ${MISSING}`);

describe.skipIf(MISSING !== "")("nodes with the manifests' variables", () => {
  const ended: (() => Promise<void> | void)[] = [];
  afterAll(async () => {
    for (const end of ended.reverse()) await end();
  });

  test("form the cluster, and are ready by the manifests' own probes", async () => {
    const parent = fs.mkdtempSync(join(tmpdir(), "dkv-pods-"));
    ended.push(() => fs.rmSync(parent, { recursive: true }));
    fs.writeFileSync(join(parent, "password"), "sesame");
    fs.writeFileSync(join(parent, "cluster-secret"), "s".repeat(48));
    const ensemble = await Zookeeper.start(1);
    ended.push(() => ensemble.stop());
    const [port, httpPort] = [freePort(), freePort()];
    const hosts = Array.from({ length: nodes.replicas }, (_, at) => `127.0.0.${at + 2}`);
    for (const host of hosts) {
      const directory = join(parent, host);
      // As an ext4 volume has it.
      fs.mkdirSync(join(directory, "lost+found"), { recursive: true });
      for (const name of ["password", "cluster-secret"])
        fs.copyFileSync(join(parent, name), join(directory, name));
      const own = {
        // Pods have addresses of their own, and all ports to themselves.
        ...{ [ADDRESS]: host, DKV_BIND: host, DKV_PORT: `${port}`, DKV_HTTP_PORT: `${httpPort}` },
        ...{
          DKV_ZOOKEEPER: `127.0.0.1:${ensemble.servers[0]!.clientPort}/dkv`,
          DKV_MAXMEMORY: "256mb",
        },
      };
      const child = Bun.spawn([process.execPath, join(ROOT, "src/main.ts")], {
        env: { PATH: process.env["PATH"], ...inDirectory(variables, directory), ...own },
        stdout: Bun.file(join(directory, "log")),
      });
      ended.push(async () => {
        child.kill("SIGKILL");
        await child.exited;
      });
    }
    const log = () => fs.readFileSync(join(parent, hosts[0]!, "log"), "utf8");
    for (const probe of [container.livenessProbe, container.readinessProbe]) {
      expect(probe.httpGet!.port).toBe("http");
      for (const host of hosts) {
        const url = `http://${host}:${httpPort}${probe.httpGet!.path}`;
        const answers = () =>
          fetch(url).then(
            ({ ok }) => ok,
            () => false,
          );
        await until(`${url} succeeds`, answers, log);
      }
    }
  }, 150_000);
});

describe("each ensemble of ZooKeeper", () => {
  const definitions = ["deploy/**/*.yaml", "docker-compose*.yml"].flatMap((pattern) => [
    ...new Bun.Glob(pattern).scanSync(ROOT),
  ]);
  const having = (pattern: RegExp) =>
    definitions.map((name) => read(name)).filter((text) => pattern.test(text));

  test("keeps its idle links alive", () => {
    const own = zooCfg({ hosts: ["a", "b", "c"], out: "" }, 0);
    const texts = [own, ...having(/ZOO_CFG_EXTRA|zoo\.cfg: /)];
    expect(texts.length).toBeGreaterThan(7);
    for (const text of texts) expect(text).toMatch(/\stcpKeepAlive=true\s/);
  });

  test("ends on a full disk", () => {
    const flags = (text: string) => text.match(/-XX:\S*(Diagnostic|Abort|Coredump|ErrorFile)\S*/g);
    const tested = flags(read("deploy/debian/zookeeper"));
    expect(tested).toHaveLength(5);
    for (const text of having(/JVMFLAGS/)) expect(flags(text)).toEqual(tested);
  });

  test("elects again soon if the new leader's voter has given up", () => {
    for (const text of [read("deploy/debian/zookeeper"), ...having(/JVMFLAGS/)])
      expect(text).toContain("-Dzookeeper.leader.maxTimeToWaitForEpoch=1000");
  });

  test("waits only a second for a name server", () => {
    const texts = [read("deploy/debian/zookeeper"), ...having(/JVMFLAGS/)];
    expect(texts.length).toBeGreaterThan(4);
    for (const text of texts) expect(text).toMatch(/RES_OPTIONS\W+(value: ")?timeout:1\b/);
  });
});

test("dkv import in a pod of the chart gets the release's address and TLS, unless it names a target", () => {
  const template = read("deploy/helm/dkv/templates/config.yaml");
  const script = /^to=.*^esac$/ms.exec(template)![0].replace(/\{\{.*?\}\}/g, "");
  const wordsOf = (...words: string[]) => {
    const shell = ["sh", "-c", `POD_IP=pod; run() { echo "$@"; exit; }\n${script}`, "dkv"];
    return `${Bun.spawnSync([...shell, "import", ...words]).stdout}`.trim();
  };
  expect(wordsOf("a.rdb", "--replace")).toStartWith("import a.rdb --replace -h pod -p 6379 --tls");
  for (const option of ["-h", "--host", "-p", "-s", "-u", "--uri"])
    expect(wordsOf("a.rdb", option, "other")).toBe(`import a.rdb ${option} other`);
});
