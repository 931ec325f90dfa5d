/**
 * A model of machines, their services and their cluster. Time passes in ticks, one for each wait of a procedure.
 *
 *     stopped ─start─► starting ─a tick, and for a node ZooKeeper's quorum─► running ─CATCH_UP_TICKS─► current
 *
 * A world is plain data, so that a test can copy it. model-site.ts lets procedures act on it.
 */
import { formatOfVersion } from "../../../src/base/record/formats.ts";
import { MachineFolder } from "../../../src/tools/apply/folder/cluster-folder.ts";
import { type MachineService, SERVICES } from "../../../src/tools/apply/folder/services.ts";
import type { OwedWork, ServiceState } from "../../../src/tools/apply/machine/machine-session.ts";
import type { MachineFindingName } from "../../../src/tools/setup/machine-findings.ts";

const CATCH_UP_TICKS = 3;
const FOUNDERS = 3;
/** A node with this line never comes up. */
export const FATAL_SETTING = "maxclients 13";

/** Contents in Latin-1, by name. */
export type ModelFiles = Record<string, string>;

export interface ModelData {
  /** The cluster or ensemble that it belongs to. */
  history: string;
  format?: number;
  /** The end of a node's log, which is also its time in milliseconds. */
  frame?: number;
  /** True until a node has started on a restored set. */
  isRestored?: boolean;
}

export interface ModelService {
  readonly kind: MachineService["kind"];
  readonly unit: string;
  activity: ServiceState["activity"];
  isEnabled: boolean;
  owed?: OwedWork | undefined;
  data?: ModelData | undefined;
  aside: ModelData[];
  /** The replica set that a restore has put beside the data. */
  fetched?: ModelData | undefined;
  isForgotten?: boolean;
  /** What its process has read. */
  loaded?: { files: ModelFiles; version: string; programs: string[] } | undefined;
  /** Since its start, while it had a quorum. */
  ticks: number;
}

export interface ModelMachine {
  readonly host: string;
  /** False: switched off, or cut off. */
  answers: boolean;
  version?: string;
  programs: Record<string, string>;
  files: ModelFiles;
  applied: Record<string, string>;
  replaced: ModelFiles[];
  canWriteBackup: boolean;
  /** Its check has this finding. */
  finding?: MachineFindingName;
  lockHolder?: string | undefined;
  /** By unit. A service appears when it is first looked at. */
  services: Record<string, ModelService>;
}

export interface ModelSecrets {
  /** What the applications have been given. */
  clients: { password: string; ca: string | undefined };
  /** The one that opens the repository. */
  backupKey: string;
  /** The hashes of the user default, if the cluster has stored it. */
  storedPasswords?: string[];
  /** The names of the other stored users. */
  storedUsers?: string[];
}

export interface ModelBackup {
  readonly history: string;
  /** The first and the last frame that it can restore. */
  readonly from: number;
  readonly until: number;
  readonly sets?: number;
  /** Only a fetch notices that. */
  readonly isDamaged?: boolean;
}

export interface World {
  machines: Record<string, ModelMachine>;
  /** Hosts. */
  primary?: string | undefined;
  leader?: string | undefined;
  mode: "plain" | "sharded";
  /** By the history of an ensemble and a path in it: the history of the cluster there. */
  documents: Record<string, string>;
  /** The places that have a backup. */
  repositories: string[];
  /** By place, the oldest first. */
  backups: Record<string, ModelBackup[]>;
  /** The hosts of each replica set. Default: one set of three. */
  sets?: string[][];
  /** Findings that fail the check until all nodes have read a line. */
  findings: Record<string, string>;
  /** The clusters and ensembles that empty machines have begun. */
  begun: string[];
  /** Each stop of a running service, as `db2 dkv`. */
  stops: string[];
  /** What clients would have noticed. A planned procedure leaves it empty. */
  outages: string[];
  /** What no procedure may do. */
  violations: string[];
  /** Further fields of each node's INFO. */
  info?: Record<string, string>;
  /** Undefined: no scenario looks at secrets. */
  secrets?: ModelSecrets;
}

export function emptyMachine(host: string): ModelMachine {
  return {
    host,
    answers: true,
    programs: {},
    files: {},
    applied: {},
    replaced: [],
    canWriteBackup: false,
    services: {},
  };
}

export function emptyWorld(hosts: readonly string[]): World {
  return {
    machines: Object.fromEntries(hosts.map((host) => [host, emptyMachine(host)])),
    mode: "plain",
    documents: {},
    repositories: [],
    backups: {},
    findings: {},
    begun: [],
    stops: [],
    outages: [],
    violations: [],
  };
}

export const toFileSet = (files: ModelFiles) =>
  new Map(Object.entries(files).map(([name, text]) => [name, Buffer.from(text, "latin1")]));

export function serviceOn(machine: ModelMachine, { unit, kind }: MachineService): ModelService {
  machine.services[unit] ??= {
    kind,
    unit,
    activity: "stopped",
    isEnabled: false,
    aside: [],
    ticks: 0,
  };
  return machine.services[unit];
}

export interface Process {
  readonly host: string;
  readonly service: ModelService;
}

/** The services of this kind that have a process. */
export function processes({ machines }: World, kind: ModelService["kind"]): Process[] {
  return Object.values(machines)
    .filter(({ answers }) => answers)
    .flatMap(({ host, services }) => Object.values(services).map((service) => ({ host, service })))
    .filter(({ service }) => service.kind === kind && service.activity !== "stopped");
}

const parsed = new WeakMap<ModelFiles, MachineFolder>();

/** Returns the settings that a process has read. */
export function loadedBy({ host, service }: Process): MachineFolder {
  const { files } = service.loaded!;
  if (!parsed.has(files)) parsed.set(files, new MachineFolder(host, "", toFileSet(files)));
  return parsed.get(files)!.viewOf(service);
}

export const isCurrent = ({ service }: Process) =>
  service.ticks >= CATCH_UP_TICKS && service.data !== undefined;

const votersOf = ({ service }: Process) =>
  service.loaded!.files["zoo.cfg"]!.match(/^server\./gm)!.length;

/** The nodes that the cluster counts on: those with its data, running or not. */
export function memberNodes({ machines }: World): Process[] {
  return Object.values(machines)
    .flatMap(({ host, services }) => Object.values(services).map((service) => ({ host, service })))
    .filter(({ service }) => service.kind === "node" && service.data && !service.isForgotten);
}

export const members = (world: World) => [...new Set(memberNodes(world).map(({ host }) => host))];

/** From 1. In the model, nodes with the same number form a set. */
export const numberOf = ({ unit }: { readonly unit: string }) => Number(unit.split("@")[1] ?? 1);

export const nodeIdOf = (host: string, number: number) =>
  number === 1 ? host : `${host}/${number}`;
export const idOf = ({ host, service }: Process) => nodeIdOf(host, numberOf(service));

export function isServing(world: World): boolean {
  return world.primary !== undefined && processes(world, "node").filter(isCurrent).length >= 2;
}

/** Returns the ensemble's history; undefined without a quorum. An empty server votes only when all run, as in the package's script. */
function tickEnsemble(world: World): string | undefined {
  const servers = processes(world, "zookeeper");
  for (const { service } of servers) service.activity = "running";
  const voters = servers[0] === undefined ? 1 : votersOf(servers[0]);
  const keepers = servers.filter(({ service }) => service.data !== undefined);
  if (2 * keepers.length <= voters && servers.length < voters) {
    world.leader = undefined;
    for (const { service } of servers) service.ticks = 0;
    return undefined;
  }
  if (keepers.length === 0) world.begun.push("ensemble");
  const history = keepers[0]?.service.data?.history ?? `ensemble ${world.begun.length}`;
  for (const { service } of servers) {
    service.data ??= { history };
    service.ticks++;
  }
  world.leader ??= servers[0]!.host;
  return history;
}

export const SHARED_ENSEMBLE = "the operator's ensemble";

/** Returns the key of World.documents. */
export const placeOf = (ensemble: string, { settings }: MachineFolder) =>
  `${ensemble} ${/\/.*/.exec(settings.get("zookeeper")!)}`;

function tickNodes(world: World, ensemble: string): void {
  const nodes = processes(world, "node").filter(
    ({ service }) => !service.loaded!.files["dkv.conf"]!.includes(FATAL_SETTING),
  );
  for (const { service } of nodes) service.activity = "running";
  for (const [place, group] of Map.groupBy(nodes, (node) => placeOf(ensemble, loadedBy(node)))) {
    const { settings } = loadedBy(group[0]!);
    const empty = group.filter(({ service }) => service.data === undefined);
    // In truth one empty node writes a cluster's first document, and no rescue can use the path then.
    if (world.documents[place] === undefined && empty.length > 0 && world.begun.includes("earlier"))
      world.violations.push(`the empty node on ${empty[0]!.host} runs where no cluster is`);
    if (world.documents[place] === undefined && empty.length >= FOUNDERS) {
      world.documents[place] = `cluster ${world.begun.push("cluster")}`;
      world.mode = settings.get("cluster-mode") as World["mode"];
      world.repositories.push(...[settings.get("backup-to") ?? []].flat());
      empty[0]!.service.data = { history: world.documents[place], format: 10 };
    }
    const source = group.find(
      ({ service }) =>
        service.data !== undefined && service.data.history === world.documents[place],
    );
    if (source === undefined) continue;
    for (const { service } of group) {
      service.data ??= { ...source.service.data! };
      delete service.data.isRestored;
      if (service.data.history === world.documents[place]) service.ticks++;
    }
    if (group.filter(isCurrent).length >= 2) world.primary ??= group.find(isCurrent)!.host;
  }
}

export function tick(world: World): void {
  const runs = (kind: ModelService["kind"], host: string | undefined) =>
    processes(world, kind).some((each) => each.host === host);
  if (!runs("node", world.primary)) world.primary = undefined;
  if (!runs("zookeeper", world.leader)) world.leader = undefined;
  const ensemble = tickEnsemble(world);
  const isOwn = Object.values(world.machines).some(({ files }) => "zoo.cfg" in files);
  if (ensemble !== undefined || !isOwn) tickNodes(world, ensemble ?? SHARED_ENSEMBLE);
  for (const gateway of processes(world, "gateway")) {
    const addressOf = (each: Process) => loadedBy(each).settings.get("zookeeper");
    const isFound = processes(world, "node").some((node) => addressOf(node) === addressOf(gateway));
    if (isFound && isServing(world)) gateway.service.activity = "running";
  }
}

export function stopService(world: World, machine: ModelMachine, described: MachineService): void {
  const { host } = machine;
  const service = serviceOn(machine, described);
  if (service.activity === "running") world.stops.push(`${host} ${described.unit}`);
  if (service.activity === "running" && service.kind !== "gateway") {
    const others = processes(world, service.kind).filter(
      (each) => each.host !== host && isCurrent(each),
    );
    const needed =
      service.kind === "node" ? memberNodes(world).filter((each) => each.host !== host).length : 2;
    if (others.length < needed)
      world.outages.push(`${described.unit} on ${host} stops while another is down`);
    if (service.kind === "node" && world.primary === host)
      world.outages.push(`the primary ${host} stops`);
  }
  if (service.kind === "node" && world.primary === host) world.primary = undefined;
  if (service.kind === "zookeeper" && world.leader === host) world.leader = undefined;
  Object.assign(service, { activity: "stopped", loaded: undefined, ticks: 0 });
}

export function readFiles(machine: ModelMachine, { reads }: MachineService): ModelFiles {
  return Object.fromEntries(Object.entries(machine.files).filter(([name]) => reads(name)));
}

export function startService(world: World, machine: ModelMachine, described: MachineService): void {
  const { host, version } = machine;
  const service = serviceOn(machine, described);
  service.isEnabled = true;
  if (service.activity !== "stopped") return;
  const files = readFiles(machine, described);
  if (version === undefined || !(described.settingsFile in files))
    throw new Error(`${described.unit} on ${host} starts without its program or its settings`);
  if ((service.data?.format ?? 0) > formatOfVersion(version))
    world.violations.push(`dkv ${version} on ${host} cannot read its directory`);
  const programs = described.programFiles.map((path) => machine.programs[path]!);
  Object.assign(service, { activity: "starting", loaded: { files, version, programs }, ticks: 0 });
  const shares = processes(world, "node")
    .filter((each) => each.host === host)
    .map((each) => Number(loadedBy(each).settings.get("machine-nodes") ?? 1));
  if (shares.some((count) => count < shares.length))
    world.violations.push(`the nodes on ${host} exceed its budget`);
}

function servicesOn({ host, files }: ModelMachine): MachineService[] {
  const { services } = new MachineFolder(host, "", toFileSet(files));
  return [...SERVICES.filter(({ unit }) => services.every((it) => it.unit !== unit)), ...services];
}

/** Each machine that answers loses its processes, and starts its enabled services. */
export function bootAll(world: World): void {
  for (const machine of Object.values(world.machines).filter(({ answers }) => answers))
    for (const described of servicesOn(machine)) {
      const service = serviceOn(machine, described);
      Object.assign(service, { activity: "stopped", loaded: undefined, owed: undefined, ticks: 0 });
      if (service.isEnabled) startService(world, machine, described);
    }
  world.primary = undefined;
  world.leader = undefined;
}
