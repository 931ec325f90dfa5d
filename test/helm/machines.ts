/**
 * Stands in for the kubelets and the name service of six machines in three zones. The real controllers and scheduler make and
 * place the pods. This runs each as a LocalPod, and reports its readiness and its end to the API server.
 */
import type { ControlPlane } from "./control-plane.ts";
import { LocalPod } from "./local-pod.ts";
import type { Pod, Service } from "./objects.ts";

export const ZONES = ["zone-a", "zone-b", "zone-c"];
const VOLUMES = 40;
const ROUND_MS = 1000;

const pathOf = ({ metadata }: Pod) =>
  `/api/v1/namespaces/${metadata.namespace}/pods/${metadata.name}`;

function machine(zone: string, number: number) {
  const name = `${zone}.${number}`;
  const labels = {
    "kubernetes.io/hostname": name,
    "topology.kubernetes.io/zone": zone,
    "example.com/rack": zone.replace("zone", "rack"),
  };
  const status = { capacity: { cpu: "16", memory: "64Gi", pods: "100" } };
  return { metadata: { name, labels }, status };
}

export class Machines {
  /** All pods that have ever run, by their uid. */
  readonly #pods = new Map<string, LocalPod>();
  readonly #reported = new Map<LocalPod, string>();
  readonly #errors: unknown[] = [];
  readonly #plane: ControlPlane;
  #isStopped = false;
  #rounds: Promise<void> | undefined = undefined;

  constructor(plane: ControlPlane) {
    this.#plane = plane;
  }

  async start(): Promise<void> {
    for (const zone of ZONES)
      for (const number of [1, 2])
        await this.#plane.request("POST", "/api/v1/nodes", machine(zone, number));
    for (let number = 0; number < VOLUMES; number++)
      await this.#plane.request("POST", "/api/v1/persistentvolumes", {
        metadata: { name: `volume-${number}` },
        spec: {
          capacity: { storage: "100Gi" },
          accessModes: ["ReadWriteOnce", "ReadWriteMany"],
          hostPath: { path: "/unused" },
        },
      });
    this.#rounds = this.#runRounds();
  }

  /** The pods of a namespace whose names match, in the order of their names. Those that stop are left out. */
  pods(namespace: string, names = /./): LocalPod[] {
    return [...this.#pods.values()]
      .filter(({ pod, isStopping }) => pod.metadata.namespace === namespace && !isStopping)
      .filter(({ name }) => names.test(name))
      .sort((one, other) => one.name.localeCompare(other.name));
  }

  describe(namespace: string): string {
    const logs = this.pods(namespace).map((pod) => `${pod.name}:\n${pod.log.slice(-1500)}`);
    return [...this.#errors.slice(-5), ...logs].join("\n");
  }

  async #runRounds(): Promise<void> {
    while (!this.#isStopped) {
      await this.#round().catch((error) => this.#errors.push(error));
      await Bun.sleep(ROUND_MS);
    }
  }

  async #round(): Promise<void> {
    const placed = (await this.#plane.list<Pod>("/api/v1/pods")).filter(
      ({ spec }) => spec.nodeName,
    );
    const services = await this.#plane.list<Service>("/api/v1/services");
    const added = placed
      .filter((pod) => !this.#pods.has(pod.metadata.uid))
      .map((pod) => this.#add(pod));
    const present = placed.map((pod) => this.#pods.get(pod.metadata.uid)!);
    const hosts = services.flatMap((service) => this.#namesOf(service, present)).join("\n");
    for (const local of present) local.setHosts(hosts);
    for (const local of added) local.run().catch((error) => this.#errors.push(error));
    await Promise.all(placed.map((pod, at) => this.#follow(present[at]!, pod)));
  }

  /** Each pod gets a new address, as in a cluster. */
  #add(pod: Pod): LocalPod {
    const local = new LocalPod(this.#plane, pod, `127.0.1.${this.#pods.size + 1}`);
    this.#pods.set(pod.metadata.uid, local);
    return local;
  }

  /** Returns lines of /etc/hosts. A Service with an address leads to its first pod that is ready. */
  #namesOf({ metadata, spec }: Service, present: readonly LocalPod[]): string[] {
    if (spec.selector === undefined) return [];
    const domain = `${metadata.name}.${metadata.namespace}.svc`;
    const selected = present.filter(
      ({ pod }) =>
        pod.metadata.namespace === metadata.namespace &&
        Object.entries(spec.selector!).every(
          ([name, value]) => pod.metadata.labels?.[name] === value,
        ),
    );
    if (spec.clusterIP === "None")
      return selected
        .filter(({ pod }) => pod.spec.subdomain === metadata.name)
        .map(({ address, pod }) => `${address} ${pod.spec.hostname}.${domain}`);
    const ready = selected.find(({ isReady, isStopping }) => isReady && !isStopping);
    return ready === undefined ? [] : [`${ready.address} ${domain}`];
  }

  async #follow(local: LocalPod, pod: Pod): Promise<void> {
    if (local.isStopping) return;
    if (pod.metadata.deletionTimestamp !== undefined) {
      const options = { gracePeriodSeconds: 0, preconditions: { uid: pod.metadata.uid } };
      local
        .terminate()
        .then(() => this.#plane.request("DELETE", pathOf(pod), options))
        .catch((error) => this.#errors.push(error));
      return;
    }
    // A probe by a command takes much time here, so it is asked only until it passes.
    const isSettled = local.isReady && pod.spec.containers[0].readinessProbe?.exec !== undefined;
    local.isReady =
      local.phase === "Running" && (isSettled || (await local.passes("readinessProbe")));
    const { phase, isReady, address } = local;
    if (this.#reported.get(local) === `${phase} ${isReady}`) return;
    const lastTransitionTime = new Date().toISOString();
    const ready = { type: "Ready", status: isReady ? "True" : "False", lastTransitionTime };
    const status = { phase, podIP: address, conditions: [ready] };
    await this.#plane.request("PATCH", `${pathOf(pod)}/status`, { status });
    this.#reported.set(local, `${phase} ${isReady}`);
  }

  /** Kills the processes of a namespace, and starts none of them again. */
  async powerOff(namespace: string): Promise<void> {
    await Promise.all(this.pods(namespace).map((pod) => pod.kill()));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#rounds;
    await Promise.all([...this.#pods.values()].map((pod) => pod.kill()));
  }
}
