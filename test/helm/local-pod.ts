/**
 * One pod of the API server as processes of this machine. bubblewrap gives each container its user, host name, read-only root and
 * mounts, so its command, variables and paths are the pod's own. The image's entry point and variables come from the Dockerfile.
 *
 * The network differs: a pod's address is one of loopback, `localhost` means that address, and DKV_BIND keeps a node to it.
 * There are no limits, no seccomp profile and no fsGroup.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { PREVIOUS_VERSION, previousCheckout } from "../support/previous-release.ts";
import { runProgram, type ToolResult } from "../support/tool.ts";
import { type ControlPlane, PROGRAM_MS_MAX, ROOT } from "./control-plane.ts";
import type { Container, FileSource, Pod, Texts, Volume } from "./objects.ts";

const SYSTEM = [
  ...["/usr", "/bin", "/lib", "/lib64"],
  ...fs
    .readdirSync("/etc")
    .filter((name) => /^(alternatives|java|ld\.so|nsswitch|ssl)/.test(name))
    .map((name) => `/etc/${name}`),
];

/** Returns the image that the Dockerfile of a checkout makes. */
function imageOf(root: string) {
  const dockerfile = fs.readFileSync(join(root, "Dockerfile"), "utf8");
  const entrypoint = JSON.parse(/^ENTRYPOINT (.*)$/m.exec(dockerfile)![1]!) as string[];
  const assignments = /^ENV .*$/m.exec(dockerfile)![0].matchAll(/(\w+)=(?:"([^"]*)"|(\S+))/g);
  const variables = Object.fromEntries(
    [...assignments].map(([, name, quoted, bare]) => [name, quoted ?? bare]),
  );
  const mounts = [
    ...SYSTEM.flatMap((path) => ["--ro-bind-try", path, path]),
    ...["--dev", "/dev", "--bind", "/proc", "/proc", "--tmpfs", "/usr/local/bin"],
    ...["--ro-bind", process.execPath, "/usr/local/bin/bun"],
    ...["--ro-bind", join(root, "docker/entrypoint.sh"), entrypoint[0]!],
    ...["--ro-bind", join(import.meta.dirname, "zkServer.sh"), "/usr/local/bin/zkServer.sh"],
    ...["src", "package.json"].flatMap((name) => [
      "--ro-bind",
      join(root, name),
      `/opt/dkv/${name}`,
    ]),
    ...["--ro-bind", join(ROOT, "node_modules"), "/opt/dkv/node_modules", "--chdir", "/opt/dkv"],
  ];
  return { entrypoint, variables, mounts };
}

const [CURRENT, PREVIOUS] = [imageOf(ROOT), imageOf(previousCheckout())];
const imageFor = ({ image }: Container) =>
  image === `dkv:${PREVIOUS_VERSION}` ? PREVIOUS : CURRENT;
const PROBE_MS_MAX = 5000;
const RESTART_MS = 1000;

export class LocalPod {
  readonly pod: Pod;
  readonly address: string;
  phase: "Pending" | "Running" | "Succeeded" | "Failed" = "Pending";
  isReady = false;
  isStopping = false;
  restarts = 0;
  readonly #plane: ControlPlane;
  readonly #directory: string;
  readonly #child: LocalProcess;

  constructor(plane: ControlPlane, pod: Pod, address: string) {
    this.#plane = plane;
    this.pod = pod;
    this.address = address;
    this.#directory = join(plane.directory, pod.metadata.uid);
    this.#child = new LocalProcess(join(this.#directory, "log"));
    fs.mkdirSync(this.#directory);
    for (const name of ["log", "hosts"]) fs.writeFileSync(join(this.#directory, name), "");
  }

  get name(): string {
    return this.pod.metadata.name;
  }

  get log(): string {
    return this.#child.output;
  }

  /** Overwrites the file in place, without a moment in which it is empty. */
  setHosts(lines: string): void {
    const text = `${this.address} localhost ${this.name}\n${lines}`.padEnd(8192, "\n");
    fs.writeFileSync(join(this.#directory, "hosts"), text, { flag: "r+" });
  }

  /** Resolves when the pod has ended. */
  async run(): Promise<void> {
    const { initContainers = [], containers, restartPolicy } = this.pod.spec;
    await this.writeVolumes();
    for (const container of initContainers)
      while (!this.isStopping && (await this.#runContainer(container)) !== 0) await this.#backOff();
    this.phase = "Running";
    while (!this.isStopping) {
      const status = await this.#runContainer(containers[0]);
      if (restartPolicy === "Never") {
        this.phase = status === 0 ? "Succeeded" : "Failed";
        return;
      }
      if (!this.isStopping) await this.#backOff();
    }
  }

  async #backOff(): Promise<void> {
    this.restarts++;
    await Bun.sleep(RESTART_MS);
  }

  /** Waits as preStop says, then sends SIGTERM. */
  async terminate(): Promise<void> {
    this.isStopping = true;
    await Bun.sleep(1000 * (this.pod.spec.containers[0].lifecycle?.preStop.sleep.seconds ?? 0));
    this.signal("SIGTERM");
    await this.#child.exited();
  }

  /** Signals the container's process, which is bubblewrap's child. */
  signal(signal: NodeJS.Signals): void {
    if (!this.#child.isRunning) return;
    const { pid } = this.#child;
    const child = Number(fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
    process.kill(child || pid, signal);
  }

  async kill(): Promise<void> {
    this.isStopping = true;
    await this.#child.kill();
  }

  /** As `kubectl exec`. */
  exec(...words: string[]): Promise<ToolResult> {
    return runProgram(this.#commandOf(this.pod.spec.containers[0], words), {
      timeoutMs: PROGRAM_MS_MAX,
    });
  }

  async passes(kind: "readinessProbe" | "livenessProbe"): Promise<boolean> {
    const { httpGet, exec } = this.pod.spec.containers[0][kind] ?? {};
    if (exec !== undefined) {
      // A child of the probe may outlive it, and keep its output open.
      const result = await Promise.race([this.exec(...exec.command), Bun.sleep(PROBE_MS_MAX)]);
      return result?.status === 0;
    }
    if (httpGet === undefined) return true;
    const url = `${httpGet.scheme}://${this.addressOf(httpGet.port)}${httpGet.path}`;
    // A kubelet checks no certificate either.
    const tls = { rejectUnauthorized: false };
    return fetch(url, { tls, keepalive: false, signal: AbortSignal.timeout(PROBE_MS_MAX) }).then(
      ({ ok }) => ok,
      () => false,
    );
  }

  addressOf(portName: string): string {
    const port = this.pod.spec.containers[0].ports!.find(({ name }) => name === portName)!;
    return `${this.address}:${port.containerPort}`;
  }

  async #runContainer(container: Container): Promise<number> {
    const words = [
      ...(container.command ?? imageFor(container).entrypoint),
      ...(container.args ?? []),
    ];
    return await this.#child.spawn(this.#commandOf(container, words)).exited;
  }

  #commandOf(container: Container, words: readonly string[]): string[] {
    const { runAsUser, runAsGroup } = this.pod.spec.securityContext;
    const mounts = container.volumeMounts.flatMap(({ name, mountPath, subPath = "", readOnly }) => [
      readOnly ? "--ro-bind" : "--bind",
      join(this.#pathOf(this.pod.spec.volumes.find((each) => each.name === name)!), subPath),
      mountPath,
    ]);
    const variables = Object.entries(this.#variablesOf(container));
    return [
      ...["bwrap", "--die-with-parent", "--unshare-user", "--unshare-uts", "--clearenv"],
      ...["--uid", `${runAsUser}`, "--gid", `${runAsGroup}`, "--hostname", this.name],
      ...[...imageFor(container).mounts, "--ro-bind", join(this.#directory, "hosts"), "/etc/hosts"],
      ...[...mounts, "--remount-ro", "/"],
      ...variables.flatMap((variable) => ["--setenv", ...variable]),
      ...words,
    ];
  }

  #variablesOf(container: Container): Texts {
    const { image, env = [] } = container;
    const { metadata, spec } = this.pod;
    const fields: Texts = {
      "metadata.name": metadata.name,
      "spec.nodeName": spec.nodeName!,
      "status.podIP": this.address,
    };
    const fieldAt = (path: string) => fields[path] ?? metadata.labels![path.split("'")[1]!] ?? "";
    const own: Record<string, string> = {};
    for (const { name, value = "", valueFrom } of env)
      own[name] = valueFrom
        ? fieldAt(valueFrom.fieldRef.fieldPath)
        : value.replace(/\$\((\w+)\)/g, (whole, other: string) => own[other] ?? whole);
    return {
      PATH: "/usr/local/bin:/usr/bin:/bin",
      HOSTNAME: this.name,
      KUBERNETES_SERVICE_HOST: "127.0.0.1",
      KUBERNETES_SERVICE_PORT: `${this.#plane.port}`,
      ...(image.startsWith("dkv:") && {
        ...imageFor(container).variables,
        HOME: "/data",
        DKV_BIND: this.address,
      }),
      ...own,
    };
  }

  #pathOf({ name, persistentVolumeClaim: claim }: Volume): string {
    if (claim === undefined) return join(this.#directory, "volumes", name);
    return join(this.#plane.directory, "claims", this.pod.metadata.namespace, claim.claimName);
  }

  /** Called again, it brings changes of Secrets and ConfigMaps into the pod. */
  async writeVolumes(): Promise<void> {
    for (const volume of this.pod.spec.volumes) {
      const path = this.#pathOf(volume);
      // As an ext4 volume has it.
      fs.mkdirSync(join(path, volume.persistentVolumeClaim ? "lost+found" : ""), {
        recursive: true,
      });
      const mode = (volume.projected ?? volume.secret ?? volume.configMap)?.defaultMode;
      for (const source of volume.projected?.sources ?? [volume])
        for (const [name, text] of Object.entries(await this.#filesOf(source))) {
          fs.writeFileSync(join(path, ".next"), text, { mode });
          fs.renameSync(join(path, ".next"), join(path, name));
        }
    }
  }

  async #filesOf({ secret, configMap, serviceAccountToken }: FileSource): Promise<Texts> {
    const { namespace } = this.pod.metadata;
    const base = `/api/v1/namespaces/${namespace}`;
    if (serviceAccountToken !== undefined) {
      const path = `${base}/serviceaccounts/${this.pod.spec.serviceAccountName}/token`;
      const { status } = await this.#plane.request<{ status: Texts }>("POST", path, { spec: {} });
      return { [serviceAccountToken.path]: status["token"]! };
    }
    const source = secret ?? configMap;
    if (source === undefined) return {};
    const data = secret
      ? await this.#plane.secret(namespace, secret.secretName ?? secret.name!)
      : (await this.#plane.request("GET", `${base}/configmaps/${source.name}`)).data!;
    const missing = source.items?.find(({ key }) => data[key] === undefined);
    if (missing !== undefined) throw new Error(`${this.name} lacks the key ${missing.key}`);
    return source.items
      ? Object.fromEntries(source.items.map(({ key, path }) => [path, data[key]!]))
      : data;
  }
}
