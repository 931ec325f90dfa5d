/**
 * `cluster apply --restore`: the backup becomes a new cluster, under a new path in ZooKeeper.
 *
 *     plan ─► fetch each set beside its machine's data ─► note the new cluster ─► its documents ─► switch each node ─► start
 *     └──────── the old cluster serves, untouched ──────┘ └──────── only a restore may follow a failure ─────────────────┘
 *
 * The fetch is the verification: it reads every byte, and replays the log. A machine gets the new path only once the documents are
 * there. Their sets wait for the fetched data, so an empty node can neither begin a cluster nor be elected.
 * The new cluster's id is chosen with the plan, and names its history. So the folder has it before any node does.
 */
import { dirname, resolve } from "node:path";
import { InvalidArgumentError, Option } from "commander";
import { bytesText, counted } from "../../../base/text/figures.ts";
import { ToolError } from "../../tool-error.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import type { RestorePlan } from "../folder/rescue-record.ts";
import type { BackupSource, DataDescription } from "../machine/machine-rescue.ts";
import { requireProgram } from "../machine-steps.ts";
import type {
  ApplyFlags,
  ApplyProcedure,
  ProcedureContext,
  ProcedurePlan,
  Step,
} from "../procedure.ts";
import { requireNoOtherCluster, requireSameSecrets } from "../refusals.ts";
import { withNewNames, withZookeeperPath } from "./folder-edits.ts";
import {
  asideSteps,
  changeOf,
  describeAll,
  disableSteps,
  emptyServerSteps,
  equipSteps,
  hasEnsemble,
  hostsText,
  lastStep,
  noteStep,
  onAll,
  optionsText,
  requireMovable,
  rescueOf,
  servicesOf,
  startSteps,
  stateOf,
  storeStep,
  timeText,
  type Unfinished,
  writeSteps,
} from "./rescue-steps.ts";

const HISTORIES_MAX = 64;

interface Context extends ProcedureContext<ApplyFlags> {
  readonly source: BackupSource | undefined;
  readonly described: ReadonlyMap<string, DataDescription>;
}

const valued = (name: string, value: string | undefined) =>
  value === undefined ? [] : [name, value];

/** Returns the options of `dkv restore` that the operator has chosen. */
function momentWords({ at, beforeFlush, history, line, oldUsers }: ApplyFlags): string[] {
  return [
    ...valued("--at", at),
    ...(beforeFlush === true ? ["--before-flush"] : []),
    ...valued("--history", history),
    ...valued("--line", line),
    ...(oldUsers === true ? ["--old-users"] : []),
  ];
}

function optionsOf(flags: ApplyFlags): string {
  return optionsText([
    "--restore",
    ...momentWords(flags),
    ...(flags.users === undefined ? [] : [flags.users ? "--users" : "--no-users"]),
    ...valued("--source", flags.source),
    ...valued("--source-key", flags.sourceKey),
    ...valued("--source-credentials", flags.sourceCredentials),
    ...valued("--replace", flags.replace?.join(",")),
  ]);
}

/** Ends with a slash, so that a place within another one begins with it. */
function canonicalPlace(place: string): string {
  const path = place.replace(/^file:(\/\/)?/i, "");
  return `${/^s3:/i.test(path) ? path.replace(/^s3/i, "s3") : resolve("/", path)}/`.replace(
    /(?<!:)\/+/g,
    "/",
  );
}

/** Throws ToolError. */
function sourceOf({ flags, folder, site }: ProcedureContext<ApplyFlags>): BackupSource | undefined {
  const { source: place, sourceKey, sourceCredentials } = flags;
  if (place === undefined && (sourceKey ?? sourceCredentials) !== undefined)
    throw new ToolError("--source-key and --source-credentials need --source", { hint: "Add it." });
  if (place === undefined) return undefined;
  if (!/^(s3:\/\/|file:|\/)/i.test(place))
    throw new ToolError(`--source ${place} is no place of a backup`, {
      hint: "Give the other cluster's backup-to: s3://bucket/prefix, or an absolute path on the machines.",
    });
  for (const { settings } of folder.machinesWith("node")) {
    const own = settings.lineOf("backup-to");
    const [a, b] = [canonicalPlace(place), canonicalPlace(own?.args[0] || "/dev/null")];
    if (a.startsWith(b) || b.startsWith(a))
      throw new ToolError(
        `${own!.place}: this cluster would write its backup into that of --source`,
        {
          hint: "Give it another backup-to. To restore a cluster's own backup, leave out --source.",
        },
      );
  }
  const read = (file: string | undefined) => {
    try {
      return file === undefined ? undefined : site.system.read(file).toString("base64");
    } catch (cause) {
      throw new ToolError(`cannot read ${file}: ${(cause as NodeJS.ErrnoException).code}`, {
        hint: "Name a file on this machine.",
        cause,
      });
    }
  };
  const second = `${sourceKey}.also`;
  const secondKey = sourceKey && site.system.exists(second) ? read(second) : undefined;
  return { place, secondKey, key: read(sourceKey), credentials: read(sourceCredentials) };
}

/** Returns the node that gets each set's data. Those of `--add` repeat the zones of the first three, so the choice rotates. */
function holdersOf({ folder }: ProcedureContext, { plan }: RestorePlan): MachineFolder[] {
  const { nodes } = folder;
  const share = Math.floor(nodes.length / plan.sets.length);
  return plan.sets.map((_, at) => nodes[at * share + (at % share)]!);
}

const clusterOn = ({ described }: Context, { name }: MachineFolder) => {
  const { member, restored } = described.get(name)!;
  return restored?.stage === "entering" || restored?.stage === "entered"
    ? restored.clusterId
    : member?.clusterId;
};

/** Nodes start only when all are switched. */
const hasStarted = ({ described }: Context, { clusterId }: RestorePlan) =>
  [...described.values()].some(({ member }) => member?.clusterId === clusterId);

/** Returns the restore that an earlier run has begun with these options, if the machines still have its data. */
function unfinishedRestore(context: Context): RestorePlan | undefined {
  const { options, restore } = context.storedFolder.record.unfinished ?? {};
  if (restore === undefined || options !== optionsOf(context.flags)) return undefined;
  const hasData = (machine: MachineFolder | undefined) =>
    machine !== undefined &&
    [
      clusterOn(context, machine),
      context.described.get(machine.name)!.restored?.clusterId,
    ].includes(restore.clusterId);
  const hasMetadata = !hasStarted(context, restore) || hasEnsemble(context, (it) => it.hasData);
  return hasMetadata && holdersOf(context, restore).every(hasData) ? restore : undefined;
}

/** Throws ToolError if the folder cannot run the restored cluster. */
function requireFit(context: Context, { plan, tableBytes }: RestorePlan): void {
  const { nodes } = context.folder;
  const needed = plan.sets.reduce((sum, { replicationFactor }) => sum + replicationFactor, 0);
  if (nodes.length < needed)
    throw new ToolError(
      `the backup has ${counted(plan.sets.length, "replica set")} on ${needed} nodes, and the folder has ${nodes.length}`,
      {
        hint: "Add machines with --add first, or write a folder with init --sets. Or use dkv export and dkv import, which merge the sets.",
      },
    );
  const largest = tableBytes.toSorted((a, b) => b - a);
  for (const node of nodes) {
    const { host, name, path, settings, whole } = node;
    // Nodes whose directories have one parent are taken to share a disk.
    const parentOf = (node: MachineFolder) => dirname(node.service("node")!.dataDirectory!);
    const sharers = whole.nodes.filter((it) => parentOf(it) === parentOf(node));
    const bytes = largest.slice(0, sharers.length).reduce((sum, each) => sum + each, 0);
    if ((settings.get("cluster-slot-hash") ?? "crc32") !== plan.slotHash)
      throw new ToolError(`${path}/dkv.conf: the backup needs cluster-slot-hash ${plan.slotHash}`, {
        hint: "Set that for all machines.",
      });
    const described = context.described.get(name)!;
    requireMovable(host, described);
    if (described.freeBytes < bytes)
      throw new ToolError(
        `${host} has ${bytesText(described.freeBytes)} free, and the backup needs over ${bytesText(bytes)}`,
        {
          hint: "The present data is kept beside it. Enlarge the disk, or delete data that was moved aside.",
        },
      );
  }
}

/** A copy of the folder from before a later restore would silently bring back that restore's predecessor. */
function requireCurrentRecord(context: Context, { plan, laterHistories }: RestorePlan): void {
  const { histories = [] } = context.folder.record;
  const unknown = laterHistories.filter((id) => !histories.includes(id));
  const isOnMachines = [...context.described.values()].some(
    ({ member }) => member?.clusterId === plan.history,
  );
  if (plan.history === histories[0] && unknown.length > 0 && !isOnMachines)
    throw new ToolError(
      `the backup has a history that began after this folder's, ${plan.history}`,
      {
        hint: `Take the folder's newest copy, or choose with --history. The later ones: ${unknown.join(", ")}`,
      },
    );
}

async function chooseRestore(context: Context): Promise<RestorePlan> {
  const { folder, flags, source, site, cluster } = context;
  const { nodes } = folder;
  const reader = nodes.find((each) => !changeOf(context, each).needsPackage) ?? nodes[0]!;
  const { histories = [], fetched } = folder.record;
  const isRecorded = source === undefined && flags.history === undefined && histories.length > 0;
  if (source === undefined)
    for (const problem of await cluster.save())
      site.say(`The backup may lack the last writes: ${problem}`);
  const options = [
    ...momentWords(flags),
    ...(isRecorded ? ["--history", histories.join(",")] : []),
    ...((flags.users ?? flags.oldUsers ?? source === undefined) ? [] : ["--no-users"]),
  ];
  const wish = { options, zone: site.system.timeZone() };
  const restore = await rescueOf(context, reader, "before").planRestore(wish, source);
  if (isRecorded) requireCurrentRecord(context, restore);
  requireFit(context, restore);
  // A copy of this folder may have used that id, unless it still waits on a machine.
  const isWaiting = [...context.described.values()].some(
    ({ restored }) => restored?.stage === "fetched" && restored.clusterId === fetched?.clusterId,
  );
  return isWaiting && Bun.deepEquals(fetched!.plan, restore.plan) ? fetched! : restore;
}

function fetchSteps(context: Context, restore: RestorePlan): Step[] {
  const holders = holdersOf(context, restore);
  const fetch = (machine: MachineFolder, at: number) =>
    rescueOf(context, machine).fetchSet(restore, at + 1, context.source);
  // From here on the folder of a cluster with a backup begins no empty one.
  const begun = context.source === undefined && { cluster: "begun" as const };
  return [
    noteStep(context.folder, "the moment", { ...begun, fetched: restore }),
    {
      title: `${hostsText(holders)}: fetch and verify the backup, beside the present data`,
      run: async () => void (await onAll(holders.map(fetch))),
    },
  ];
}

/** Keeps an ensemble that works. Otherwise no node may run meanwhile: one without data would begin a cluster in the empty one. */
function ensembleSteps(context: Context): { steps: Step[]; areNodesOff: boolean } {
  const { machines } = context.folder;
  const isCurrent = (machine: MachineFolder) =>
    stateOf(context, machine, "zookeeper")!.role !== undefined &&
    changeOf(context, machine).services.every(
      ({ service, files }) => service.kind !== "zookeeper" || files.size === 0,
    );
  const servers = servicesOf(machines, "zookeeper");
  if (hasEnsemble(context, (_, machine) => isCurrent(machine))) {
    const idle = servers.filter(({ machine }) => !isCurrent(machine));
    return { steps: emptyServerSteps(context, idle), areNodesOff: false };
  }
  const nodes = disableSteps(context, servicesOf(machines, "node"));
  return { steps: [...nodes, ...emptyServerSteps(context, servers)], areNodesOff: true };
}

function switchSteps(context: Context, restore: RestorePlan): Step[] {
  const { folder, source } = context;
  const holders = holdersOf(context, restore);
  const nodes = servicesOf(folder.machines, "node");
  const others = servicesOf(folder.machines).filter(({ service }) => service.kind !== "zookeeper");
  const isNew = (machine: MachineFolder) => clusterOn(context, machine) === restore.clusterId;
  const starts = [...writeSteps(context, others), ...startSteps(context, others)];
  if (hasStarted(context, restore)) {
    const empty = servicesOf(folder.machines, "zookeeper").filter(
      ({ machine }) => !stateOf(context, machine, "zookeeper")!.hasData,
    );
    const old = nodes.filter(({ machine }) => !isNew(machine));
    return [
      ...disableSteps(context, old),
      ...asideSteps(context, old),
      ...emptyServerSteps(context, empty),
      ...starts,
    ];
  }
  const { steps, areNodesOff } = ensembleSteps(context);
  const enter = holders.map((machine) => ({
    title: `${machine.name}: move the fetched data into its place`,
    run: () => rescueOf(context, machine).enterSet(),
  }));
  return [
    ...steps,
    {
      title: `${holders[0]!.host}: write the new cluster's metadata`,
      run: () => rescueOf(context, holders[0]!).foundCluster(restore, source),
    },
    ...(areNodesOff ? [] : disableSteps(context, nodes)),
    ...asideSteps(
      context,
      nodes.filter(({ machine }) => !isNew(machine)),
    ),
    ...enter,
    ...starts,
  ];
}

function notesOf(context: Context, restore: RestorePlan): string[] {
  const { folder, source } = context;
  const { plan, tableBytes } = restore;
  const { nodes } = folder;
  const used = nodes.filter(
    (each) =>
      stateOf(context, each, "node")!.hasData && clusterOn(context, each) !== restore.clusterId,
  );
  const bytes = tableBytes.reduce((sum, each) => sum + each, 0);
  return [
    `This restores ${source?.place ?? nodes[0]!.settings.get("backup-to")} as it was at ${timeText(plan.momentMs)}, as a new cluster on ${hostsText(nodes)}.`,
    `History ${plan.history}: ${counted(plan.sets.length, "replica set")}, ${bytes > 0 ? `over ${bytesText(bytes)}, ` : ""}${plan.hasUsers ? "with" : "without"} stored users.`,
    ...(plan["mode"] === "plain" && nodes.some(({ whole }) => whole.nodes.length > 1)
      ? [
          "The backup is of a plain cluster, so the further nodes stay spares. They form their sets after dkv cluster mode sharded.",
        ]
      : []),
    ...(used.length > 0
      ? [
          `THE PRESENT DATA of ${hostsText(used)} IS MOVED ASIDE, with all writes after that moment. Clients are disconnected at the switch, once the backup is fetched.`,
        ]
      : []),
    ...(source === undefined
      ? []
      : [
          "The cluster keeps this folder's secrets and backup-to. Nothing is written to the source.",
        ]),
  ];
}

async function plan(given: ProcedureContext<ApplyFlags>): Promise<ProcedurePlan> {
  const { folder: named, flags, states } = given;
  for (const { host } of named.machines) requireProgram(given, host, states.get(host)!);
  requireNoOtherCluster(given);
  await requireSameSecrets(given);
  const source = sourceOf(given);
  const described = await describeAll(given, named.nodes, "before");
  const earlier = unfinishedRestore({ ...given, source, described });
  const restore = earlier ?? (await chooseRestore({ ...given, source, described }));
  const folder = withZookeeperPath(named, restore.clusterId);
  const context = { ...given, folder, source, described };
  const unfinished: Unfinished = { procedure: "restore", options: optionsOf(flags), restore };
  const own = source === undefined ? [restore.plan.history] : [];
  const recorded = named.record.histories ?? [];
  const lineage = [restore.clusterId, ...recorded, ...own];
  const histories = [...new Set(lineage)].slice(0, HISTORIES_MAX);
  const commit = storeStep(context, "note the new cluster, and write its path in ZooKeeper", {
    unfinished,
    histories,
    fetched: undefined,
  });
  const isChanged = ({ name }: MachineFolder) => described.get(name)?.member !== undefined;
  return {
    notes: [
      ...(earlier ? ["An earlier run has begun this restore."] : []),
      ...notesOf(context, restore),
    ],
    steps: [
      ...equipSteps(context, folder.machines),
      ...(earlier ? [] : [...fetchSteps(context, restore), commit]),
      ...switchSteps(context, restore),
      lastStep(context, unfinished),
    ],
    lastWords: [
      `${folder.path} has changed: save a new copy of it.`,
      ...(folder.nodes.some(isChanged)
        ? ["Delete the data that was moved aside when you no longer need it."]
        : []),
    ],
  };
}

/** An empty variable must not mean the newest moment, or take the next option for a value. */
function valueArgument(text: string): string {
  if (text.trim() === "" || /^-[-y]/.test(text))
    throw new InvalidArgumentError("Its value is missing.");
  return text;
}

const valueOption = (flags: string, text: string) =>
  new Option(flags, text).argParser(valueArgument);

export const RESTORE_BACKUP: ApplyProcedure = {
  name: "restore",
  supersedes: ["replace", "from", "restore"],
  borrows: "replace",
  options: () => [
    new Option(
      "--restore",
      "bring the backup back, on empty machines or in place of the present data",
    ),
    valueOption(
      "--at <time>",
      "with --restore: the moment, as for dkv restore (default: the last write)",
    ),
    new Option(
      "--before-flush",
      "with --restore: the moment before the last FLUSHALL or FLUSHDB",
    ).conflicts("at"),
    valueOption("--history <id>", "with --restore: the history, if the folder does not know it"),
    valueOption(
      "--line <names>",
      "with --restore: the copy to take, if two have written to one history",
    ),
    new Option(
      "--users",
      "with --restore: also the newest users of ACL SETUSER (default, except with --source)",
    ),
    new Option("--no-users", "with --restore: without them"),
    new Option(
      "--old-users",
      "with --restore: the users of the restored moment, also those that were deleted since",
    ).conflicts("users"),
    valueOption(
      "--source <place>",
      "with --restore: another cluster's backup-to, as for staging; it is only read",
    ),
    valueOption("--source-key <file>", "with --source: that cluster's backup.key"),
    valueOption(
      "--source-credentials <file>",
      "with --source: the keys for its bucket (default: this folder's)",
    ),
  ],
  target: withNewNames,
  plan,
};
