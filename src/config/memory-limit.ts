/**
 * The memory that this process may have: the lowest limit of its control groups (version 2 or 1, on every level) and of
 * the machine's memory. In LXC the limit is that of a group outside of the container, and only /proc/meminfo shows it.
 * The same groups may limit its CPU time.
 */
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";

export interface MachineView {
  /** Content of a file; undefined when it cannot be read. */
  readonly read: (file: string) => string | undefined;
  readonly totalBytes: number;
}

const ROOT = "/sys/fs/cgroup";
/** Above memory.high a process is not killed, but slowed down until it hardly runs. */
const LIMIT_FILES = ["memory.max", "memory.high", "memory.limit_in_bytes"];
const MEMORY_INFORMATION = "/proc/meminfo";
const KIB = 1024;
const MIB = KIB ** 2;
/** dkv's share: the page cache, which serves tables too, counts towards the same limit. */
const BUDGET_SHARE = 0.6;
const BUDGET_MIB_MIN = 128;
export const BUDGET_BYTES_MIN = BUDGET_MIB_MIN * MIB;
/** The least that the process can keep to under load (bench memory). */
export const LOADED_BYTES_MIN = 192 * MIB;
export const BUDGET_RAISED = `maxmemory is below the ${LOADED_BYTES_MIN / MIB}mb that dkv needs under load, so leave it that much; less than ${BUDGET_MIB_MIN}mb counts as ${BUDGET_MIB_MIN}mb. It bounds the process, not the data: set max-data to bound the data`;

function readFile(file: string): string | undefined {
  try {
    return fs.readFileSync(file, "utf8");
  } catch {
    return undefined;
  }
}

export function thisMachine(): MachineView {
  return { read: readFile, totalBytes: os.totalmem() };
}

/** `/a/b` → `/a/b`, `/a`, `/`. */
function ancestors(group: string): string[] {
  const out = [group];
  for (let at = group; at !== "/"; at = path.dirname(at)) out.push(path.dirname(at));
  return out;
}

/** Returns the directories of this process's groups that may have a limit of `controller`. */
function groupsOf(machine: MachineView, controller: string): string[] {
  return (machine.read("/proc/self/cgroup") ?? "").split("\n").flatMap((line) => {
    // The path may have colons, as containerd's have.
    const [, hierarchy, controllers, group] = /^([^:]*):([^:]*):(.*)$/.exec(line) ?? [];
    if (group === undefined || !group.startsWith("/")) return [];
    if (hierarchy !== "0" && !controllers!.split(",").includes(controller)) return [];
    return ancestors(group).map((name) =>
      path.join(ROOT, hierarchy === "0" ? "" : controller, name),
    );
  });
}

/** Returns the cores' worth of CPU time that the control groups allow; Infinity without a limit. */
export function coreLimit(machine: MachineView): number {
  const limits = groupsOf(machine, "cpu").map((group) => {
    const read = (name: string) => machine.read(path.join(group, name));
    const [quota, period] = read("cpu.max")?.split(" ") ?? [
      read("cpu.cfs_quota_us"),
      read("cpu.cfs_period_us"),
    ];
    return Number(quota) / Number(period);
  });
  // Version 2 writes "max" for no limit, version 1 writes -1.
  return Math.min(...limits.filter((cores) => cores > 0));
}

/** Bytes that this process may use before the system kills it. */
export function memoryLimitBytes(machine: MachineView): number {
  const files = groupsOf(machine, "memory").flatMap((group) =>
    LIMIT_FILES.map((name) => path.join(group, name)),
  );
  const information = machine.read(MEMORY_INFORMATION) ?? "";
  const totalKib = Number(
    /^MemTotal: +(\d+) kB$/m.exec(information)?.[1] ?? Number.POSITIVE_INFINITY,
  );
  let limit = Math.min(machine.totalBytes, totalKib * KIB);
  for (const file of files) {
    // Version 2 writes "max" for no limit, version 1 a number beyond any machine.
    const bytes = Number.parseInt(machine.read(file) ?? "", 10);
    if (bytes > 0) limit = Math.min(limit, bytes);
  }
  return limit;
}

/** The default of maxmemory. */
export function defaultBudgetBytes(machine: MachineView): number {
  return Math.max(BUDGET_BYTES_MIN, Math.floor(memoryLimitBytes(machine) * BUDGET_SHARE));
}
