/** A real Prometheus that scrapes pods as a ServiceMonitor says, and evaluates a PrometheusRule. This file does the operator's part. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { LocalProcess } from "../../scripts/start/local-process.ts";
import { freePort } from "../support/ports.ts";
import type { ControlPlane } from "./control-plane.ts";
import type { LocalPod } from "./local-pod.ts";
import type { KubernetesObject, MonitorEndpoint, SecretKey, Texts } from "./objects.ts";

export class Prometheus {
  readonly #address = `127.0.0.1:${freePort()}`;
  #child: LocalProcess | undefined = undefined;

  async start(plane: ControlPlane, pods: readonly LocalPod[]): Promise<void> {
    const { namespace } = pods[0]!.pod.metadata;
    const base = `/apis/monitoring.coreos.com/v1/namespaces/${namespace}`;
    const [monitor] = await plane.list<KubernetesObject<{ endpoints: [MonitorEndpoint] }>>(
      `${base}/servicemonitors`,
    );
    const [rules] = await plane.list<KubernetesObject>(`${base}/prometheusrules`);
    const { port, path, scheme, basicAuth, tlsConfig, relabelings } = monitor!.spec.endpoints[0];
    const read = (key: SecretKey) => plane.secretKey(namespace, key);
    const write = (name: string, text: string) => {
      const file = join(plane.directory, `${namespace}-${name}`);
      writeFileSync(file, text);
      return file;
    };
    const job = {
      job_name: "serviceMonitor",
      scheme,
      metrics_path: path,
      basic_auth: {
        username: await read(basicAuth.username),
        password: await read(basicAuth.password),
      },
      tls_config: tlsConfig && {
        server_name: tlsConfig.serverName,
        ca_file: write("ca.crt", await read(tlsConfig.ca.secret)),
      },
      static_configs: pods.map((pod) => ({
        targets: [pod.addressOf(port)],
        labels: { __meta_kubernetes_pod_name: pod.name },
      })),
      relabel_configs: relabelings.map(({ targetLabel, replacement, sourceLabels }) => ({
        target_label: targetLabel,
        replacement,
        source_labels: sourceLabels,
      })),
    };
    const config = {
      global: { scrape_interval: "10s", evaluation_interval: "5s" },
      rule_files: [write("rules.yml", JSON.stringify(rules!.spec))],
      scrape_configs: [job],
    };
    this.#child = plane.launch("prometheus", [
      `--config.file=${write("prometheus.yml", JSON.stringify(config))}`,
      `--web.listen-address=${this.#address}`,
      `--storage.tsdb.path=${namespace}-series`,
    ]);
  }

  /** Returns the labels of each series; none while Prometheus starts. Throws if it refuses the query. */
  async query(query: string): Promise<Texts[]> {
    const url = `http://${this.#address}/api/v1/query?${new URLSearchParams({ query })}`;
    const response = await fetch(url).catch(() => undefined);
    if (response === undefined || response.status === 503) return [];
    if (!response.ok) throw new Error(`${query}: ${await response.text()}`);
    const { data } = (await response.json()) as { data: { result: { metric: Texts }[] } };
    return data.result.map(({ metric }) => metric);
  }

  /** The alarms that are pending or firing. */
  async alarms(): Promise<string[]> {
    const series = await this.query("count by (alertname) (ALERTS)");
    return series.map((labels) => labels["alertname"]!).sort();
  }

  /** For each rule: ok, err, or unknown before its first evaluation. */
  async health(): Promise<string[]> {
    const response = await fetch(`http://${this.#address}/api/v1/rules`);
    const { data } = (await response.json()) as { data: { groups: { rules: Texts[] }[] } };
    return data.groups.flatMap(({ rules }) => rules.map((rule) => rule["health"]!));
  }

  async stop(): Promise<void> {
    await this.#child?.kill();
  }
}
