/** A real etcd, API server, scheduler and controller manager on loopback. helm and kubectl get a kubeconfig that names only them. */
import { randomUUID } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { LOCAL_NAMES, TestAuthority } from "../support/certificates.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import { runProgram, type ToolResult } from "../support/tool.ts";
import { CUSTOM_RESOURCES } from "./custom-resources.ts";
import type { KubernetesObject, SecretKey, Texts } from "./objects.ts";

export const ROOT = join(import.meta.dirname, "..", "..");
export const CHART = join(ROOT, "deploy", "helm", "dkv");
const POLL_MS = 500;
export const PROGRAM_MS_MAX = 600_000;
/** Without the controller of nodes, which would take machines without a kubelet for dead. */
const CONTROLLERS =
  "statefulset,job,disruption,serviceaccount,root-ca-cert-publisher,persistentvolume-binder,garbagecollector";

/** Returns the standard output. Throws if the program has failed. */
export async function outputOf(running: Promise<ToolResult>): Promise<string> {
  const { status, stdout, stderr } = await running;
  if (status !== 0) throw new Error(`exit code ${status}\n${stdout}${stderr}`);
  return stdout;
}

export class ControlPlane {
  readonly directory = fs.mkdtempSync(join(tmpdir(), "dkv-helm-"));
  readonly port = freePort();
  readonly #kubeconfig = join(this.directory, "kubeconfig");
  readonly #authority = new TestAuthority("control plane");
  readonly #token = randomUUID();
  readonly #children: LocalProcess[] = [];

  constructor() {
    const cluster = {
      server: `https://127.0.0.1:${this.port}`,
      "certificate-authority": this.#authority.certFile,
    };
    const config = {
      apiVersion: "v1",
      kind: "Config",
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token: this.#token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    fs.writeFileSync(this.#kubeconfig, JSON.stringify(config), { mode: 0o600 });
  }

  async start(): Promise<void> {
    const [clients, peers] = [freePort(), freePort()].map((port) => `http://127.0.0.1:${port}`);
    const { certFile, keyFile } = this.#authority.issue("api", { names: LOCAL_NAMES });
    const tokens = join(this.directory, "tokens");
    fs.writeFileSync(tokens, `${this.#token},test,test,system:masters\n`);
    this.launch("etcd", [
      ...[`--listen-client-urls=${clients}`, `--advertise-client-urls=${clients}`],
      ...[`--listen-peer-urls=${peers}`, "--data-dir=etcd"],
    ]);
    const server = this.launch("kube-apiserver", [
      ...[`--etcd-servers=${clients}`, `--secure-port=${this.port}`, "--bind-address=127.0.0.1"],
      ...["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"],
      ...[`--tls-cert-file=${certFile}`, `--tls-private-key-file=${keyFile}`],
      ...[`--token-auth-file=${tokens}`, "--authorization-mode=RBAC"],
      ...[
        `--service-account-key-file=${certFile}`,
        `--service-account-signing-key-file=${keyFile}`,
      ],
      ...["--service-account-issuer=https://127.0.0.1", "--service-cluster-ip-range=10.0.0.0/24"],
      "--disable-admission-plugins=TaintNodesByCondition,StorageObjectInUseProtection",
      // The cache needs a newer etcd than conda-forge has.
      "--watch-cache=false",
      // On by default since 1.35.
      "--feature-gates=PodTopologyLabelsAdmission=true",
    ]);
    const isUp = async () =>
      (await this.#send("GET", "/readyz").catch(() => undefined))?.ok === true;
    await server.untilAnswering(PROGRAM_MS_MAX, isUp, POLL_MS);
    const shared = [`--kubeconfig=${this.#kubeconfig}`, "--leader-elect=false", "--secure-port=0"];
    this.launch("kube-scheduler", shared);
    this.launch("kube-controller-manager", [
      ...[...shared, `--controllers=${CONTROLLERS}`, "--pvclaimbinder-sync-period=1s"],
      `--root-ca-file=${this.#authority.certFile}`,
    ]);
    await this.apply(...CUSTOM_RESOURCES);
    await outputOf(this.kubectl(["wait", "--for=condition=established", "crd", "--all"]));
  }

  /** Starts a server that ends with this one. */
  launch(program: string, flags: readonly string[]): LocalProcess {
    const child = new LocalProcess(join(this.directory, `${program}.log`));
    child.spawn([program, ...flags], { cwd: this.directory, env: this.#environment });
    this.#children.push(child);
    return child;
  }

  logOf(program: string): string {
    return fs.readFileSync(join(this.directory, `${program}.log`), "utf8").slice(-3000);
  }

  /** Keeps the programs away from the user's settings, caches and proxies. */
  get #environment() {
    return { PATH: process.env["PATH"], HOME: this.directory };
  }

  #run(program: string, words: readonly string[], input = ""): Promise<ToolResult> {
    const command = [program, `--kubeconfig=${this.#kubeconfig}`, ...words];
    return runProgram(command, { input, env: this.#environment, timeoutMs: PROGRAM_MS_MAX });
  }

  kubectl(words: readonly string[], input = ""): Promise<ToolResult> {
    return this.#run("kubectl", words, input);
  }

  /** Runs helm with these values, and with an image unless they have one. */
  helm(words: readonly string[], values?: object): Promise<ToolResult> {
    if (values === undefined) return this.#run("helm", words);
    const file = join(this.directory, `${randomUUID()}.json`);
    fs.writeFileSync(file, JSON.stringify({ image: { repository: "dkv" }, ...values }));
    return this.#run("helm", [...words, `--values=${file}`]);
  }

  async apply(...items: object[]): Promise<void> {
    const list = JSON.stringify({ apiVersion: "v1", kind: "List", items });
    await outputOf(this.kubectl(["apply", "-f", "-"], list));
  }

  #send(method: string, path: string, body?: object): Promise<Response> {
    return fetch(`https://127.0.0.1:${this.port}${path}`, {
      method,
      headers: {
        authorization: `Bearer ${this.#token}`,
        "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      },
      body: JSON.stringify(body),
      tls: { ca: this.#authority.cert },
    });
  }

  async request<Reply = KubernetesObject>(method: string, path: string, body?: object) {
    const response = await this.#send(method, path, body);
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
    return (await response.json()) as Reply;
  }

  async list<Item>(path: string): Promise<Item[]> {
    return (await this.request<{ items: Item[] }>("GET", path)).items;
  }

  /** Makes a namespace that refuses pods below the security level "restricted", and warns of other objects. */
  async addNamespace(name: string): Promise<void> {
    const labels = {
      "pod-security.kubernetes.io/enforce": "restricted",
      "pod-security.kubernetes.io/warn": "restricted",
    };
    await this.request("POST", "/api/v1/namespaces", { metadata: { name, labels } });
    const path = `/api/v1/namespaces/${name}/serviceaccounts`;
    await until("the namespace has its account", async () => (await this.list(path)).length > 0);
  }

  putSecret(namespace: string, name: string, stringData: Texts): Promise<void> {
    return this.apply({
      apiVersion: "v1",
      kind: "Secret",
      metadata: { namespace, name },
      stringData,
    });
  }

  async secret(namespace: string, name: string): Promise<Texts> {
    const { data } = await this.request("GET", `/api/v1/namespaces/${namespace}/secrets/${name}`);
    return Object.fromEntries(Object.entries(data!).map(([key, value]) => [key, atob(value)]));
  }

  async secretKey(namespace: string, { name, key }: SecretKey): Promise<string> {
    return (await this.secret(namespace, name))[key]!;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => child.kill()));
    fs.rmSync(this.directory, { recursive: true });
  }
}
