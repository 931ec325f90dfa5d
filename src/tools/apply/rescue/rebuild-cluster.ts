/**
 * `cluster apply --from`: a majority is lost, and the cluster continues with the data of the survivors.
 *
 *     disable the lost machines ─► move their data aside ─► an empty ensemble ─► `cluster recover` ─► start the empty nodes
 *
 * No survivor's data is touched. A run that follows a killed one begins again with an empty ensemble, unless the empty nodes may
 * have started: those may hold acknowledged writes.
 */
import { Option } from "commander";
import { counted, listText } from "../../../base/text/figures.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import { listArgument } from "../apply-options.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import { connectionOf } from "../folder/folder-connection.ts";
import type { DataDescription, NodeMembership } from "../machine/machine-rescue.ts";
import { MachineLostError } from "../machine/machine-session.ts";
import { requireProgram, startStep } from "../machine-steps.ts";
import type {
  ApplyFlags,
  ApplyProcedure,
  ProcedureContext,
  ProcedurePlan,
  Step,
} from "../procedure.ts";
import { requireNoOtherCluster, requireOwnMachine } from "../refusals.ts";
import { waitUntil } from "../waiting.ts";
import { replacementsOf, requireMachine, withNewNames, withZookeeperPath } from "./folder-edits.ts";
import { forgetSteps, formerAddresses } from "./replace-machines.ts";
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

type Context = ProcedureContext<ApplyFlags>;
type Descriptions = ReadonlyMap<string, DataDescription>;

interface Survivor extends NodeMembership {
  readonly machine: MachineFolder;
}

const shortId = (id: string) => id.slice(0, 8);
const machinesOf = (survivors: readonly Survivor[]) => survivors.map(({ machine }) => machine);
const frameOf = ({ last }: NodeMembership) => last?.index ?? 0;

/** Returns the named machines first, and then the others whose node is started on data of the same cluster. Throws ToolError. */
function survivorsOf(context: Context, described: Descriptions): Survivor[] {
  const { folder, flags } = context;
  const replaced = replacementsOf(flags.replace).map(({ to }) => to);
  const named = [...new Set(flags.from)].flatMap((host) => {
    const own = requireMachine(folder, host).nodes.flatMap((machine) => {
      const { member } = described.get(machine.name)!;
      return member !== undefined && member.setId !== "" ? { ...member, machine } : [];
    });
    if (replaced.includes(host))
      throw new ToolError(`--from and --replace both name ${host}`, {
        hint: "Leave it out of one.",
      });
    if (own.length > 0) return own;
    throw new ToolError(`${host} has no data of a replica set`, {
      hint: "Name a machine that has. Without one, use --restore.",
    });
  });
  const { clusterId, machine: first } = named[0]!;
  const foreign = named.find((each) => each.clusterId !== clusterId);
  if (foreign !== undefined)
    throw new ToolError(
      `${first.name} and ${foreign.machine.name} have data of different clusters`,
      {
        hint: "Leave one of them out.",
      },
    );
  const others = folder.nodes.flatMap((machine) => {
    const { member } = described.get(machine.name)!;
    const isChosen = flags.from!.includes(machine.host) || replaced.includes(machine.host);
    const isStarted = stateOf(context, machine, "node")!.activity !== "stopped";
    return !isChosen && isStarted && member?.clusterId === clusterId ? { ...member, machine } : [];
  });
  return [...named, ...others];
}

/** Returns the cluster's sets, each with its survivors, the longest log first. Throws ToolError if one has none. */
function setsOf(survivors: readonly Survivor[]) {
  const ids = new Set([...survivors[0]!.sets.map(({ id }) => id), survivors[0]!.setId]);
  return [...ids].map((id) => {
    const own = survivors
      .filter(({ setId }) => setId === id)
      .sort((a, b) => frameOf(b) - frameOf(a));
    if (own.length === 0)
      throw new ToolError(
        `no running or named machine has the data of replica set ${shortId(id)}`,
        {
          hint: "If a machine has it, add that to --from. Otherwise use --restore, or bring back that set alone as docs/recovery.md says.",
        },
      );
    const members = own[0]!.sets.find((set) => set.id === id)?.members ?? [];
    const left = members.filter((member) => own.some(({ nodeId }) => nodeId === member));
    return { id, best: own[0]!, hasMajority: 2 * left.length > members.length };
  });
}

function requireLostMajority(context: Context, survivors: readonly Survivor[]): void {
  const hasSets = setsOf(survivors).every(({ hasMajority }) => hasMajority);
  const hasServers = hasEnsemble(context, (it) => it.hasData && it.activity !== "stopped");
  if (hasSets && hasServers)
    throw new ToolError(`a majority still answers: ${hostsText(machinesOf(survivors))}`, {
      hint: "Use --replace for a lost machine, which loses no write. If only ZooKeeper has lost its data, run dkv cluster recover.",
    });
}

/** Compares each set that has lost its majority with the backup. */
async function lossNotes(context: Context, survivors: readonly Survivor[]): Promise<string[]> {
  const { machine, clusterId } = survivors[0]!;
  const lossy = setsOf(survivors).filter(({ hasMajority }) => !hasMajority);
  if (lossy.length === 0) return ["Each replica set has kept its majority, so no write is lost."];
  const wish = { options: ["--history", clusterId], zone: "UTC" };
  const backup = await rescueOf(context, machine, "before")
    .planRestore(wish)
    .catch((error: unknown) => {
      if (!(error instanceof ToolError) || error instanceof MachineLostError) throw error;
      return error.message;
    });
  const notes = lossy.flatMap(
    ({
      id,
      best: {
        machine: { host },
        last,
      },
    }) => {
      const end =
        last === undefined ? "is empty" : `ends at ${timeText(last.clockMs)}, frame ${last.index}`;
      const loss = `LOSS: replica set ${shortId(id)} gives up the writes that only its lost nodes had. The log of ${host} ${end}.`;
      if (typeof backup === "string") return [loss];
      const point = backup.plan.sets.find((set) => set.point.set === id)?.point;
      const { index = 0, timeMs = 0 } = point ?? {};
      if (index <= (last?.index ?? 0) && timeMs <= (last?.clockMs ?? 0))
        return [loss, `The backup has nothing that ${host} lacks.`];
      return [
        loss,
        `THE BACKUP IS NEWER than ${host}: it reaches ${timeText(timeMs)}, frame ${index}. --restore loses less of this set.`,
      ];
    },
  );
  return typeof backup === "string" ? [...notes, `The backup was not compared: ${backup}`] : notes;
}

function staleNotes(
  { host, name }: MachineFolder,
  described: Descriptions,
  { clusterId }: Survivor,
): string[] {
  const { member } = described.get(name)!;
  if (member?.clusterId !== clusterId) return [];
  return [
    `${name} HAS DATA of this cluster, ${counted(frameOf(member), "frame")}, which is moved aside. To use it, add ${host} to --from.`,
  ];
}

function recoverStep(context: Context, survivors: readonly Survivor[]): Step {
  const { folder, flags, site } = context;
  const { machine } = survivors[0]!;
  const recover = async (isDryRun: boolean) => {
    const described = await describeAll(context, machinesOf(survivors), "after");
    const known = new Set([...described.values()].flatMap(({ member }) => member?.nodeIds ?? []));
    const without = [...known].filter((id) => survivors.every(({ nodeId }) => nodeId !== id));
    const { password } = connectionOf(folder);
    const isTakeover = flags.takeover === true;
    return await rescueOf(context, machine).recover({ without, isTakeover, isDryRun, password });
  };
  const run = async () => {
    await waitUntil(context, "the reports of all survivors", async () => {
      const { reported, problems } = await recover(true);
      const silent = survivors.filter(({ nodeId }) => !reported.includes(nodeId));
      if (silent.length === 0) return [];
      return [
        {
          text: `There is no report of ${hostsText(machinesOf(silent))}. ${reported.length === 0 ? problems.join(" ") : ""}`,
          advice:
            "Read journalctl -u 'dkv*' there. To give up a machine's data, name it in --replace.",
        },
      ];
    });
    const { problems, losses } = await recover(false);
    if (problems.length > 0) throw new ToolError(problems.join("\n"), { exitCode: EXIT_FAILED });
    for (const loss of losses) site.say(`    LOSS: ${loss}.`);
  };
  return { title: `${machine.host}: rebuild the metadata by dkv cluster recover`, run };
}

/** A survivor that runs with the right files continues to serve, if it can. */
function survivorSteps(context: Context, machines: readonly MachineFolder[]): Step[] {
  const nodes = servicesOf(machines, "node");
  const starts = nodes.flatMap(({ machine, service }) => {
    const { work } = changeOf(context, machine).services.find((it) => it.service === service)!;
    const action = work === "start" ? "start" : "restart";
    const isDue = work !== undefined && work !== "check";
    return isDue ? startStep(context, machine, service, action) : [];
  });
  return [...writeSteps(context, nodes), ...starts];
}

/** Starts all that is not running. The metadata is there, so an empty node joins. */
function joinSteps(context: Context, lost: readonly MachineFolder[], unfinished: Unfinished) {
  const placed = servicesOf(lost);
  return [
    ...startSteps(
      context,
      placed.filter(({ service }) => service.kind !== "zookeeper"),
    ),
    ...forgetSteps(context, unfinished.former),
    lastStep(context, unfinished),
  ];
}

/** Returns true if an earlier run has rebuilt the metadata, and no machine has been lost since. */
function isRecovered(context: Context, options: string): boolean {
  const { unfinished } = context.storedFolder.record;
  if (unfinished?.options !== options || unfinished.cleared === undefined) return false;
  const isInstalled = ({ files }: { files: ReadonlyMap<string, Buffer> }) => files.size > 0;
  return (
    [...context.states.values()].every(isInstalled) && hasEnsemble(context, (it) => it.hasData)
  );
}

async function plan(given: Context): Promise<ProcedurePlan> {
  const { flags, site, storedFolder } = given;
  const options = optionsText([
    ...["--from", flags.from!.join(",")],
    ...(flags.replace === undefined ? [] : ["--replace", flags.replace.join(",")]),
  ]);
  const { unfinished: earlier } = storedFolder.record;
  for (const { host } of given.folder.machines)
    requireProgram(given, host, given.states.get(host)!);
  requireNoOtherCluster(given);
  if (isRecovered(given, options)) {
    const all = new Set([...given.folder.machines, ...given.folder.nodes]);
    const lost = [...all].filter(({ name }) => earlier!.cleared!.includes(name));
    return { notes: ["The metadata is rebuilt already."], steps: joinSteps(given, lost, earlier!) };
  }
  // An ensemble of others cannot be emptied.
  const isShared = given.folder.machinesWith("zookeeper").length === 0;
  const folder = isShared
    ? withZookeeperPath(given.folder, site.system.makeSecret())
    : given.folder;
  const context = { ...given, folder };
  const described = await describeAll(context, folder.nodes, "before");
  const survivors = survivorsOf(context, described);
  const kept = machinesOf(survivors);
  const lostMachines = folder.machines.filter(
    ({ nodes }) => !nodes.some((it) => kept.includes(it)),
  );
  const isLostAlone = (node: MachineFolder) =>
    !kept.includes(node) && !lostMachines.includes(node.whole);
  const lost = [...lostMachines, ...folder.nodes.filter(isLostAlone)];
  // An unfinished rebuild or restore has changed the ensemble, or its path.
  if (earlier === undefined || earlier.procedure === "replace" || earlier.isOnlyChecking === true) {
    for (const { host } of kept)
      requireOwnMachine(given.folder.machine(host)!, given.states.get(host)!);
    requireLostMajority(context, survivors);
  }
  const lostNodes = servicesOf(lost, "node");
  for (const { machine } of lostNodes) requireMovable(machine.host, described.get(machine.name)!);
  const recorded = folder.record.histories;
  const histories = recorded && [...new Set([survivors[0]!.clusterId, ...recorded])];
  const begun: Unfinished = { procedure: "from", options, former: formerAddresses(context) };
  const unfinished = { ...begun, cleared: lost.map(({ name }) => name) };
  return {
    notes: [
      `This rebuilds the cluster from ${hostsText(kept)}.${lostNodes.length > 0 ? ` ${listText(lost.flatMap(({ name, nodes }) => (nodes.length > 0 ? name : [])))} will join without data, and the lost machines must stay off.` : ""}`,
      ...(await lossNotes(context, survivors)),
      ...lostNodes.flatMap(({ machine }) => staleNotes(machine, described, survivors[0]!)),
    ],
    steps: [
      ...equipSteps(context, folder.machines),
      storeStep(context, "note the rebuild, and write any new name", {
        unfinished: begun,
        histories,
      }),
      ...disableSteps(context, lostNodes),
      ...asideSteps(context, lostNodes),
      ...emptyServerSteps(context, servicesOf(folder.machines, "zookeeper")),
      ...survivorSteps(context, kept),
      recoverStep(context, survivors),
      ...writeSteps(
        context,
        servicesOf(lostMachines).filter(({ service }) => service.kind !== "zookeeper"),
      ),
      noteStep(folder, "that the metadata is rebuilt", { unfinished }),
      ...joinSteps(context, lost, unfinished),
    ],
  };
}

export const REBUILD_CLUSTER: ApplyProcedure = {
  name: "from",
  supersedes: ["replace", "from", "restore"],
  borrows: "replace",
  options: () => [
    new Option(
      "--from <hosts>",
      "a majority is lost: continue with the data of this survivor, and give up the writes that it lacks",
    ).argParser(listArgument),
    new Option(
      "--takeover",
      "with --from: also if a survivor has lost power with appendfsync everysec or no",
    ),
  ],
  target: withNewNames,
  plan,
};
