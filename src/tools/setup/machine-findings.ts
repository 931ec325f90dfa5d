/** The findings about one machine's files, ports and mounts. app/machine makes them, with the server's own code. */
import type { LocalSystem } from "../../base/process/local-system.ts";
import type { Finding, Weight } from "../../health/rule.ts";

/**
 * `critical`: a service cannot start or join the others, the backup would not outlast the machine, or a secret is open to all users.
 * `warning`: they start, but are at risk.
 */
export const MACHINE_FINDINGS = {
  "folder-incomplete": "critical",
  "settings-refused": "critical",
  "tls-files-refused": "critical",
  "certificate-untrusted": "critical",
  "backup-key-refused": "critical",
  "zookeeper-settings-refused": "critical",
  "zookeeper-id-wrong": "critical",
  "zookeeper-cannot-run": "critical",
  "port-unusable": "critical",
  "file-unreadable": "critical",
  "directory-unusable": "critical",
  "redis-files-unread": "critical",
  "backup-directory-unusable": "critical",
  "backup-not-mounted": "critical",
  "secret-exposed": "critical",
  "certificate-expiring": "warning",
  "backup-unreadable": "warning",
  "zookeeper-too-small": "warning",
  "little-disk-space": "warning",
  "setting-ignored": "notice",
  "zookeeper-outdated": "notice",
} as const satisfies Record<string, Weight>;

export type MachineFindingName = keyof typeof MACHINE_FINDINGS;

/** Its title begins with its subjects: the files and lines of the cause, if that has any. */
export interface MachineFinding extends Finding {
  readonly name: MachineFindingName;
}

export interface MachineReport {
  readonly findings: readonly MachineFinding[];
  /** cluster-announce-ip, and each node's dir. Undefined for a gateway, and if the settings cannot be read, which is a critical finding. */
  readonly host?: string;
  readonly directories?: readonly string[];
}

export interface MachineChecker {
  readonly system: LocalSystem;
  /** Checks the machine as it would be with `folder` installed, or else as it is. Changes nothing. Throws ToolError. */
  checkMachine(folder: string | undefined, system: LocalSystem): Promise<MachineReport>;
}

export function machineFinding(
  name: MachineFindingName,
  text: string,
  advice: string,
): MachineFinding {
  const weight = MACHINE_FINDINGS[name];
  const subjects = /^\/[^:]*:\d+(, \/[^:]*:\d+)*/.exec(text)?.[0].split(", ") ?? [];
  const title = text.replace(/\.?$/, ".");
  return { name, weight, title, advice, subjects, failsCheck: weight !== "notice" };
}

export const endsStart = ({ weight }: MachineFinding) => weight === "critical";

export const findingText = ({ title, advice }: MachineFinding) => `${title}\n  ${advice}`;
