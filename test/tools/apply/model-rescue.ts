/** The model of `cluster rescue-step` and `cluster recover` on one machine. A frame's number is also its time. */
import type { MachineFolder } from "../../../src/tools/apply/folder/cluster-folder.ts";
import type { RestorePlan } from "../../../src/tools/apply/folder/rescue-record.ts";
import type { DebianPackage } from "../../../src/tools/apply/machine/debian-package.ts";
import type {
  BackupSource,
  DataDescription,
  MomentWish,
  RecoveryWords,
} from "../../../src/tools/apply/machine/machine-rescue.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";
import {
  idOf,
  loadedBy,
  type ModelMachine,
  nodeIdOf,
  placeOf,
  processes,
  SHARED_ENSEMBLE,
  serviceOn,
  type World,
} from "./model.ts";

const COPIES = 3;
const FREE_BYTES = 1e9;

/** Returns the key of the folder's documents; undefined while ZooKeeper has no quorum. */
function placeIn(world: World, folder: MachineFolder): string | undefined {
  if (!Object.values(world.machines).some(({ files }) => "zoo.cfg" in files))
    return placeOf(SHARED_ENSEMBLE, folder);
  const leader = processes(world, "zookeeper").find(({ host }) => host === world.leader);
  return leader && placeOf(leader.service.data!.history, folder);
}

function describeData(world: World, machine: ModelMachine, folder: MachineFolder): DataDescription {
  const service = serviceOn(machine, folder.service("node")!);
  const { data, fetched, unit } = service;
  const nodeId = idOf({ host: machine.host, service });
  const peers = Object.values(world.machines)
    .filter(({ answers, services }) => answers && services[unit]?.data?.history === data?.history)
    .map((each) => each.host);
  const hosts = world.sets ?? [
    [...peers, "lost 1", "lost 2"].slice(0, Math.max(COPIES, peers.length)),
  ];
  const ids = folder.whole.nodes.flatMap((_, at) =>
    hosts.map((each) => each.map((host) => nodeIdOf(host, at + 1))),
  );
  const sets = ids.map((members, at) => ({ id: `set ${at + 1}`, members }));
  const frame = data?.frame ?? 0;
  const member = data && {
    ...{ nodeId, clusterId: data.history, sets, nodeIds: ids.flat() },
    setId: sets.find(({ members }) => members.includes(nodeId))?.id ?? "",
    last: { index: frame, clockMs: frame },
  };
  const entered = data?.isRestored
    ? ({ clusterId: data.history, stage: "entered" } as const)
    : undefined;
  return {
    member: entered ? undefined : member,
    restored: fetched ? { clusterId: fetched.history, stage: "fetched" } : entered,
    freeBytes: FREE_BYTES,
    otherVolume: undefined,
  };
}

function planRestore(world: World, place: string, { options }: MomentWish): RestorePlan {
  const argumentOf = (name: string) =>
    options.includes(name) ? options[options.indexOf(name) + 1] : undefined;
  const all = world.backups[place] ?? [];
  const at = argumentOf("--at") === undefined ? undefined : Number(argumentOf("--at"));
  const named = argumentOf("--history")
    ?.split(",")
    .slice(0, at === undefined ? 1 : undefined);
  const candidates = named?.flatMap((id) => all.filter(({ history }) => history === id)) ?? all;
  const fitting = candidates.filter(
    ({ from, until }) => at === undefined || (from <= at && at <= until),
  );
  const [backup] = fitting;
  if (backup === undefined) throw new ToolError(`${place} has no such moment`);
  if (named === undefined && fitting.length > 1)
    throw new ToolError(`${place} has several histories`);
  const index = at ?? backup.until;
  const sets = Array.from({ length: backup.sets ?? 1 }, (_, number) => ({
    point: { set: `set ${number + 1}`, index, timeMs: index },
    replicationFactor: COPIES,
  }));
  const hasUsers = !options.includes("--no-users");
  const mode = sets.length > 1 ? "sharded" : "plain";
  return {
    clusterId: crypto.getRandomValues(Buffer.alloc(20)).toString("hex"),
    plan: { history: backup.history, mode, momentMs: index, slotHash: "crc16", hasUsers, sets },
    tableBytes: sets.map(() => index),
    laterHistories: all.slice(all.indexOf(backup) + 1).map(({ history }) => history),
  };
}

function recover(world: World, folder: MachineFolder, { without, isDryRun }: RecoveryWords) {
  const place = placeIn(world, folder);
  const orphans = processes(world, "node").filter(
    (node) => node.service.activity === "running" && placeIn(world, loadedBy(node)) === place,
  );
  if (place === undefined || orphans.length === 0)
    return { reported: [], problems: ["no node waits for its cluster"], losses: [] };
  const reported = orphans.map(idOf);
  if (without.some((id) => reported.includes(id))) world.violations.push("a survivor is given up");
  if (world.documents[place] !== undefined)
    return { reported, problems: ["ZooKeeper has a cluster at this path"], losses: [] };
  if (!isDryRun) world.documents[place] = orphans[0]!.service.data!.history;
  return { reported, problems: [], losses: [] };
}

export function rescueOn(
  world: World,
  machine: ModelMachine,
  folder: MachineFolder,
  debian: DebianPackage | undefined,
) {
  if ((debian?.version ?? machine.version) === undefined)
    throw new Error(`${machine.host} has no program`);
  const service = serviceOn(machine, folder.service("node")!);
  const backupOf = (source?: BackupSource) => source?.place ?? folder.settings.get("backup-to")!;
  return {
    describe: () => describeData(world, machine, folder),
    planRestore(wish: MomentWish, source?: BackupSource) {
      const keys =
        source?.key === undefined
          ? ["backup.key", "backup.key.also"].map((name) => `${folder.files.get(name)}`)
          : [source.key, source.secondKey ?? ""].map(atob);
      if (world.secrets && !keys.some((key) => key.trim() === world.secrets!.backupKey))
        throw new ToolError("the key does not fit");
      return planRestore(world, backupOf(source), wish);
    },
    fetchSet({ clusterId, plan }: RestorePlan, _: number, source?: BackupSource) {
      service.fetched = undefined;
      if (
        world.backups[backupOf(source)]!.some((it) => it.history === plan.history && it.isDamaged)
      )
        throw new ToolError("a piece is damaged");
      service.fetched = { history: clusterId, frame: plan.momentMs, format: 10, isRestored: true };
    },
    foundCluster({ clusterId }: RestorePlan) {
      const place = placeIn(world, folder);
      if (place === undefined) throw new ToolError("ZooKeeper does not answer");
      world.documents[place] ??= clusterId;
      if (world.documents[place] !== clusterId) throw new ToolError("the path has another cluster");
    },
    enterSet() {
      if (service.fetched === undefined) return;
      if (service.data !== undefined || service.isEnabled || service.activity !== "stopped")
        world.violations.push(`a set enters the directory of ${machine.host}, which is in use`);
      service.data = service.fetched;
      service.fetched = undefined;
    },
    recover: (words: RecoveryWords) => recover(world, folder, words),
  };
}
