/**
 * Finds what would keep this machine's services from starting, without starting them: for `cluster install` and `cluster check --local`.
 *
 *     the folder is whole ─► the settings can be read ─► the service can read its files ─► their contents, directories, ports
 *
 * A failed step ends the checks of its service: later ones would repeat its cause, or wait for the same mount.
 */
import { join } from "node:path";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import { UNLOGGED } from "../../base/logger.ts";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { bytesText } from "../../base/text/figures.ts";
import { type KeptContent, readKept } from "../../cluster/orphan/kept-documents.ts";
import { LOADED_BYTES_MIN, memoryLimitBytes, thisMachine } from "../../config/memory-limit.ts";
import { WEIGHTS } from "../../health/rule.ts";
import { refuseUnreadInCluster } from "../../migration/load/first-start.ts";
import { GATEWAY_FILE, PLACES, targetOf } from "../../tools/setup/machine-files.ts";
import {
  endsStart,
  type MachineFinding,
  type MachineReport,
  machineFinding,
} from "../../tools/setup/machine-findings.ts";
import { nodesAt } from "../../tools/setup/machine-nodes.ts";
import { ToolError } from "../../tools/tool-error.ts";
import { requireCopies } from "../node/cluster-settings.ts";
import { checkBackup } from "./backup-place.ts";
import { DkvSettings, refusedSettings } from "./dkv-settings.ts";
import { checkFolder } from "./folder.ts";
import { Machine } from "./machine.ts";
import { checkPorts, type ServicePorts } from "./ports.ts";
import { Service } from "./service.ts";
import { checkCreatable, checkDirectory, checkReadable } from "./storage.ts";
import { ZookeeperSettings } from "./zookeeper-settings.ts";

const ZOOKEEPER_ADVISED = "3.9.4";
/** ZooKeeper grows its log in steps of this size. */
const ZOOKEEPER_FREE_BYTES_MIN = 64 * 1024 * 1024;

interface ServiceReport {
  readonly findings: readonly MachineFinding[];
  readonly ports?: ServicePorts;
}

const gather = async (checks: readonly Promise<MachineFinding[]>[]) =>
  (await Promise.all(checks)).flat();

/** Throws ToolError if there is nothing to check, or this user cannot read it. */
export async function checkMachine(
  folder: string | undefined,
  system: LocalSystem,
  clock: Clock,
  fileSystem: FileSystem,
): Promise<MachineReport> {
  try {
    return await checkServices(folder, system, clock, fileSystem);
  } catch (cause) {
    if (!(cause instanceof Error && "syscall" in cause)) throw cause;
    throw new ToolError(cause.message, { cause, hint: "Check the path, or use sudo." });
  }
}

async function checkServices(
  folder: string | undefined,
  system: LocalSystem,
  clock: Clock,
  fileSystem: FileSystem,
): Promise<MachineReport> {
  const isGateway = system.exists(join(folder ?? PLACES.settings, GATEWAY_FILE));
  const service = await Service.find("dkv", system, isGateway ? "dkv-gateway" : "dkv");
  if (!isGateway) requireSettings(folder, system);
  const machine = new Machine(folder, system, clock);
  const incomplete = folder === undefined ? [] : checkFolder(folder, system);
  if (incomplete.length > 0) return { findings: incomplete };
  const servers = isGateway
    ? [{ unit: service.unitName, settingsFile: GATEWAY_FILE }]
    : nodesAt(folder ?? PLACES.settings, system);
  const checked = await Promise.all(
    servers.map(async ({ unit, settingsFile }) => {
      const own = unit === service.unitName ? service : await Service.find("dkv", system, unit);
      return await checkServer(settingsFile, own, machine);
    }),
  );
  const { settings, ports } = checked[0]!;
  const zookeeper = machine.hasZookeeper ? [await checkZookeeper(machine, ports && settings)] : [];
  const reports = [...checked, ...zookeeper];
  // A directory that has failed its check may hang.
  const sound = checked.flatMap((it) =>
    isGateway || it.findings.some(endsStart) ? [] : (it.settings ?? []),
  );
  const kept = sound.map((it) => keptBy(it, fileSystem));
  const segmentBytes = Math.max(0, ...kept.map((it) => it?.cluster.segmentBytes ?? 0));
  const all = [
    ...sound.flatMap((it) => it.checkSegments(segmentBytes)),
    ...sound.flatMap((it, at) => checkData(it, kept[at], fileSystem)),
    ...reports.flatMap(({ findings }) => findings),
    ...checkMemory(checked.flatMap((each) => each.settings ?? [])),
    ...checkPorts(
      reports.flatMap(({ ports }) => ports ?? []),
      system,
    ),
  ];
  const findings = [...new Map(all.map((finding) => [finding.title, finding])).values()].sort(
    (a, b) => WEIGHTS.indexOf(a.weight) - WEIGHTS.indexOf(b.weight),
  );
  if (settings === undefined || isGateway) return { findings };
  const host = settings.config.get("cluster-announce-ip");
  const directories = checked.flatMap((each) => each.settings?.fileOf("dir")?.path ?? []);
  return { findings, host, directories };
}

/** Returns the documents of the cluster whose data the node has; undefined if they are not known. */
function keptBy({ config }: DkvSettings, fileSystem: FileSystem): KeptContent | undefined {
  try {
    return readKept({ fileSystem, directory: config.get("dir"), logger: UNLOGGED });
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return undefined;
  }
}

/** Runs the steps of a node's start that compare the settings with its directory. */
function checkData(
  settings: DkvSettings,
  kept: KeptContent | undefined,
  fileSystem: FileSystem,
): MachineFinding[] {
  const { config } = settings;
  if (!config.get("cluster-enabled")) return [];
  const place = { config, fileSystem, directory: config.get("dir"), isReadOnly: true };
  return [
    ...settings.attempt("settings-refused", () => requireCopies(config, kept)),
    ...settings.attempt("redis-files-unread", () => refuseUnreadInCluster(place)),
  ];
}

/** Each node would start, and the kernel would end some under load. */
function checkMemory(nodes: readonly DkvSettings[]): MachineFinding[] {
  const neededBytes = nodes.reduce(
    (sum, { config }) => sum + Math.max(config.memoryBytes, LOADED_BYTES_MIN),
    0,
  );
  const limitBytes = memoryLimitBytes(thisMachine());
  if (nodes.length < 2 || neededBytes <= limitBytes) return [];
  return [
    machineFinding(
      "settings-refused",
      `${nodes[0]!.named("machine-nodes").place}: the ${nodes.length} nodes need ${bytesText(neededBytes)} of memory, and this machine has ${bytesText(limitBytes)}`,
      "Choose fewer sets, or lower maxmemory, which counts for each node.",
    ),
  ];
}

async function checkServer(
  file: string,
  service: Service,
  machine: Machine,
): Promise<ServiceReport & { readonly settings?: DkvSettings }> {
  let settings: DkvSettings;
  try {
    settings = new DkvSettings(machine, service.variables, file);
  } catch (error) {
    if (!(error instanceof StartupError)) throw error;
    return { findings: [refusedSettings(error)] };
  }
  return { ...(await checkDkv(settings, service, machine)), settings };
}

function requireSettings(folder: string | undefined, system: LocalSystem): void {
  if (system.exists(join(folder ?? PLACES.settings, "dkv.conf"))) return;
  throw new ToolError(`${folder ?? PLACES.settings} has no dkv.conf`, {
    hint: "Give the folder that dkv cluster init has named after this machine.",
  });
}

async function checkDkv(
  settings: DkvSettings,
  service: Service,
  machine: Machine,
): Promise<ServiceReport> {
  const files = await gather(settings.files.map((file) => checkReadable(file, service, machine)));
  if (files.some(endsStart)) return { findings: files };
  const created = (["logfile", "unixsocket"] as const).flatMap(
    (name) => settings.fileOf(name) ?? [],
  );
  const ofNode = () => [
    checkDirectory(settings.fileOf("dir")!, service, machine, {
      freeBytesMin: settings.config.get("min-free-disk"),
      // `install` and `apply` make it when they first start the node.
      mustExist: service.isEnabled && settings.namesDirectory,
    }),
    checkBackup(settings, service, machine),
  ];
  const places = await gather([
    ...(machine.isGateway ? [] : ofNode()),
    ...created.map((file) => checkCreatable(file, service, machine)),
  ]);
  return {
    findings: [...files, ...settings.judge(), ...places],
    ports: { service, settingsFile: settings.path, ports: settings.ports },
  };
}

async function checkZookeeper(
  machine: Machine,
  dkv: DkvSettings | undefined,
): Promise<ServiceReport> {
  const settings = new ZookeeperSettings(machine);
  const refused = settings.judgeText();
  if (refused.length > 0) return { findings: refused };
  const service = await Service.find("dkv-zookeeper", machine.system);
  const places = await gather([
    ...settings.files.map((file) => checkReadable(file, service, machine)),
    ...settings.directories.map((each) =>
      checkDirectory(each, service, machine, {
        freeBytesMin: ZOOKEEPER_FREE_BYTES_MIN,
        mustExist: false,
      }),
    ),
  ]);
  if (places.some(endsStart)) return { findings: places };
  const expected = {
    ports: dkv?.ownZookeeperPorts ?? [],
    isTls: dkv?.config.get("zookeeper-tls") === true,
  };
  return {
    findings: [...places, ...settings.judge(expected), ...checkProgram(machine.system)],
    ports: { service, settingsFile: targetOf("zoo.cfg"), ports: settings.ports },
  };
}

function checkProgram(system: LocalSystem): MachineFinding[] {
  const { isSuccess, output } = system.run(PLACES.zookeeperProgram, ["--version"]);
  if (!isSuccess) {
    const remedy =
      "Install dkv's package, and: apt-get install default-jre-headless libzookeeper-java";
    return [machineFinding("zookeeper-cannot-run", `ZooKeeper cannot run: ${output}`, remedy)];
  }
  const version = /version (\d+\.\d+\.\d+)/.exec(output)?.[1];
  if (version !== undefined && Bun.semver.order(version, ZOOKEEPER_ADVISED) >= 0) return [];
  return [
    machineFinding(
      "zookeeper-outdated",
      `this is ZooKeeper ${version ?? "of an unknown version"}. Releases before ${ZOOKEEPER_ADVISED} can lose transactions in rare cases`,
      "Unpack a newer one at /opt/zookeeper, then: systemctl restart dkv-zookeeper",
    ),
  ];
}
