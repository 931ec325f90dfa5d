/** The dashboard and the alarms of deploy/helm/dkv/files, as tests read them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

const FILES = join(import.meta.dirname, "..", "..", "deploy", "helm", "dkv", "files");

export interface Panel {
  readonly title: string;
  readonly gridPos: {
    readonly x: number;
    readonly y: number;
    readonly w: number;
    readonly h: number;
  };
  readonly targets?: readonly { readonly expr: string; readonly legendFormat: string }[];
}

export interface Alarm {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: { readonly summary: string };
}

export const DASHBOARD = JSON.parse(readFileSync(join(FILES, "dashboard.json"), "utf8")) as {
  readonly panels: readonly Panel[];
  readonly templating: {
    readonly list: readonly { readonly type: string; readonly query: string }[];
  };
};

const ALARMS_FILE = join(FILES, "alerts.yml");
export const ALARMS = (
  Bun.YAML.parse(readFileSync(ALARMS_FILE, "utf8")) as { groups: { rules: Alarm[] }[] }
).groups.flatMap(({ rules }) => rules);
