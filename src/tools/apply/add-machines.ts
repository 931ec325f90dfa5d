/**
 * `cluster apply --add`: more machines, each with the nodes of the first one and no ZooKeeper. They join as spares.
 * From six nodes on the cluster becomes sharded. That disconnects the clients, so it comes last, when the new machines work.
 */
import { Option } from "commander";
import { listText } from "../../base/text/figures.ts";
import { namesOfMachine, signCertificate } from "../setup/certificates.ts";
import { checkHosts } from "../setup/init-cluster.ts";
import { mixedMachine } from "../setup/install-machine.ts";
import { ZOOKEEPER_FILES } from "../setup/machine-files.ts";
import { ToolError } from "../tool-error.ts";
import { listArgument } from "./apply-options.ts";
import type { ClusterState } from "./cluster-access.ts";
import type { ClusterFolder, MachineFolder } from "./folder/cluster-folder.ts";
import { differingPaths, storeFolder } from "./folder/folder-store.ts";
import { withDirective } from "./folder/settings-text.ts";
import { planChanges, requireMachines } from "./match-folder.ts";
import type { ApplyFlags, ApplyProcedure, ProcedureContext, Site, Step } from "./procedure.ts";
import { waitStep } from "./waiting.ts";

const REPLICATION_FACTOR = 3;
const SHARDING_NOTE =
  "THE CLUSTER BECOMES SHARDED. That disconnects all clients, and ends Sentinel: applications then need a client for Redis Cluster, and a common {tag} for the keys of one command.";

export const SLOTS_MOVE = "Slots move in the background: dkv cluster status shows them.";

const dkvConfOf = (folder: ClusterFolder, { host }: MachineFolder) =>
  folder.text(`${host}/dkv.conf`)!;

function hasSecondSet(folder: ClusterFolder): boolean {
  const nodes = folder.machinesWith("node");
  return (
    nodes.length >= 2 * Number(nodes[0]!.settings.get("replication-factor") ?? REPLICATION_FACTOR)
  );
}

function withMachine(folder: ClusterFolder, host: string, zone: string, site: Site): ClusterFolder {
  const model = folder.machinesWith("node")[0]!;
  const directives = {
    "cluster-announce-ip": host,
    "cluster-machine": host,
    "availability-zone": zone,
    "cluster-auto-rebalance": "yes",
  };
  const files = new Map<string, Buffer | string>(
    [...model.files].filter(([name]) => !ZOOKEEPER_FILES.has(name)),
  );
  const edited = Object.entries(directives).reduce(
    (text, [name, value]) => withDirective(text, name, value),
    dkvConfOf(folder, model),
  );
  return withFolderOf(folder, host, files.set("dkv.conf", edited), site);
}

/** Returns the folder with a new machine's files. A node.key among them is replaced by a new one. Throws ToolError. */
export function withFolderOf(
  folder: ClusterFolder,
  host: string,
  files: Map<string, Buffer | string>,
  { system }: Site,
): ClusterFolder {
  if (files.has("node.key")) {
    const [certificate, key] = [folder.files.get("ca.pem"), folder.files.get("ca.key")];
    if (certificate === undefined || key === undefined)
      throw new ToolError(
        `${folder.path} lacks ca.pem or ca.key, so ${host} can get no certificate`,
        {
          hint: `Put them back. With your own CA, copy a like machine's folder for ${host} without ZooKeeper's files, and edit it first.`,
        },
      );
    const signed = signCertificate(
      system,
      { certificate, key },
      namesOfMachine(host, folder.certificates),
    );
    files.set("node.key", signed.key).set("node.pem", signed.certificate);
  }
  return folder.with([...files].map(([name, content]) => [`${host}/${name}`, content]));
}

function target(
  stored: ClusterFolder,
  { add: hosts = [], zones }: ApplyFlags,
  site: Site,
): ClusterFolder {
  checkHosts({ hosts, zones });
  const hasZones = stored
    .machinesWith("node")
    .some(({ settings }) => settings.get("availability-zone"));
  let folder = stored;
  for (const [at, host] of hosts.entries()) {
    if (stored.machine(host)?.service("gateway")) throw mixedMachine(host);
    if (stored.machine(host) !== undefined) continue;
    if (hasZones && zones === undefined)
      throw new ToolError("the cluster's machines have zones", {
        hint: "Name those of the new ones with --zones.",
      });
    folder = withMachine(folder, host, zones?.[at] ?? "", site);
  }
  if (!hasSecondSet(folder)) return folder;
  const plain = folder
    .machinesWith("node")
    .filter(({ settings }) => settings.get("cluster-mode") === "plain");
  return folder.with(
    plain.map((it) => [
      `${it.host}/dkv.conf`,
      withDirective(dkvConfOf(folder, it), "cluster-mode", "sharded"),
    ]),
  );
}

/** Returns the step that stores the procedure's folder, if that differs. */
export function storeSteps(
  { folder, storedFolder, site }: ProcedureContext,
  title: string,
): Step[] {
  if (differingPaths(storedFolder.files, folder.files).length === 0) return [];
  const run = () => {
    const kept = storeFolder(folder);
    if (kept !== undefined) site.say(`    the former files are in ${kept}`);
    return Promise.resolve();
  };
  return [{ title, run }];
}

/** Throws ToolError unless all slots have a primary. */
export async function requireServing(
  { cluster }: ProcedureContext,
  option: string,
): Promise<ClusterState> {
  const state = await cluster.look();
  if (state.isServing) return state;
  throw new ToolError(`the cluster does not serve${state.problem ? `: ${state.problem}` : ""}`, {
    hint: `Run dkv cluster apply without ${option} first.`,
  });
}

export const ADD_MACHINES: ApplyProcedure = {
  name: "add",
  options: () => [
    new Option(
      "--add <hosts>",
      "more machines, with commas; from six on, the cluster becomes sharded",
    ).argParser(listArgument),
    new Option("--zones <names>", "the zone of each of them").argParser(listArgument),
  ],
  target,
  async plan(context) {
    const { folder, flags, cluster } = context;
    const { mode } = await requireServing(context, "--add");
    requireMachines(context);
    const isSharding = mode === "plain" && hasSecondSet(folder);
    if (isSharding) await cluster.requireShardable();
    const hosts = listText(flags.add!);
    const changes = await planChanges(context);
    const shard = async () => {
      await cluster.requireShardable();
      await cluster.shard();
    };
    const steps = [
      ...storeSteps(context, `${folder.path}: write the folders of ${hosts}`),
      ...changes.steps,
      ...(isSharding
        ? [
            { title: "change the mode to sharded, which disconnects all clients", run: shard },
            waitStep(context),
          ]
        : []),
    ];
    const joining = `${hosts} will join as spares, without ZooKeeper. In a sharded cluster, three spares form a replica set.`;
    return {
      notes: [
        ...(steps.length > 0 ? [joining] : []),
        ...(isSharding ? [SHARDING_NOTE] : []),
        ...changes.notes,
      ],
      steps,
      lastWords: hasSecondSet(folder) ? [SLOTS_MOVE] : [],
    };
  },
};
