/** `cluster apply` without further options: the first set-up, changed settings, an upgrade and the way back. */
import { listText } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { targetOf } from "../setup/machine-files.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { MachineFolder } from "./folder/cluster-folder.ts";
import { storeRecord } from "./folder/folder-store.ts";
import type { MachineService } from "./folder/services.ts";
import { requireProgram, sessionOf } from "./machine-steps.ts";
import type { ApplyProcedure, ProcedureContext, ProcedurePlan, Step } from "./procedure.ts";
import { requireOwnMachine, requireSameSecrets, requireWayBack } from "./refusals.ts";
import { observeAll, prepareSteps, rollSteps } from "./rolling.ts";
import { requireNoGatewayUsers } from "./stored-users.ts";
import { checkCluster } from "./waiting.ts";

const RESCUE_HINT =
  "If a machine still has its data, rebuild the cluster from it with --from. Otherwise bring the backup back with --restore.";
const NEW_CLUSTER_HINT = "For a new, empty cluster, write another folder with dkv cluster init.";

function emptyMachines(
  { folder, states }: ProcedureContext,
  kind: MachineService["kind"],
): MachineFolder[] {
  const hasData = (machine: MachineFolder) =>
    machine.services.some(
      (it) => it.kind === kind && states.get(machine.host)!.services.get(it.unit)!.hasData,
    );
  return folder.machinesWith(kind).filter((machine) => !hasData(machine));
}

/** Empty machines that are not a minority would begin a new cluster, or a new ensemble, in place of the lost one. */
function requireSurvivors(context: ProcedureContext, isServing: boolean): void {
  for (const kind of isServing ? (["zookeeper"] as const) : (["node", "zookeeper"] as const)) {
    const empty = emptyMachines(context, kind).map(({ host }) => host);
    if (empty.length === 0 || 2 * empty.length < context.folder.machinesWith(kind).length) continue;
    const data = kind === "node" ? "no data" : "no data of ZooKeeper";
    throw new ToolError(
      `this folder has had a cluster, but ${listText(empty)} ${empty.length > 1 ? "have" : "has"} ${data}`,
      {
        hint: `${RESCUE_HINT}\n${NEW_CLUSTER_HINT}`,
      },
    );
  }
}

/** A folder without a record does not say whether it has had a cluster, but its backup does. */
function beginStep(context: ProcedureContext): Step {
  const { folder } = context;
  const machine = folder.machinesWith("node")[0]!;
  return {
    title: "make sure that the backup's place has no earlier cluster, and begin a new one",
    async run() {
      const canLook = context.flags.despite?.includes("backup-unreadable") !== true;
      if (canLook && (await sessionOf(context, machine).hasRepository(machine)))
        throw new ToolError(
          `${machine.settings.get("backup-to")} has the backup of a cluster, and all machines are empty`,
          {
            hint: "Bring it back with --restore. A new, empty cluster needs another backup-to.",
            exitCode: EXIT_FAILED,
          },
        );
      storeRecord(folder.path, { cluster: "beginning" });
      return await rollSteps(context, { states: await observeAll(context, folder) });
    },
  };
}

function firstSetUp(context: ProcedureContext): ProcedurePlan {
  const { machines } = context.folder;
  const starts = machines.map(
    ({ host, services }) => `then ${host}: start ${listText(services.map(({ unit }) => unit))}`,
  );
  return {
    notes: [
      `This begins a new, empty cluster on ${listText(context.folder.machinesWith("node").map(({ host }) => host))}.`,
    ],
    steps: [
      ...machines.flatMap((each) => prepareSteps(context, each)),
      { ...beginStep(context), details: starts },
    ],
  };
}

function strayFiles({ folder, states }: ProcedureContext): string[] {
  return folder.machines.flatMap(({ host, files }) => {
    const { files: installed, applied } = states.get(host)!;
    const strays = [...installed.keys()].filter((name) => !files.has(name) && !applied.has(name));
    return strays.length === 0
      ? []
      : `${host} keeps what its folder lacks: ${strays.map(targetOf).join(", ")}.`;
  });
}

/** Returns the plan for a cluster that has begun. */
export async function planChanges(context: ProcedureContext): Promise<ProcedurePlan> {
  const { folder } = context;
  const cluster = await context.cluster.look();
  const { isServing, problem } = cluster;
  if (isServing || folder.record.cluster !== "beginning") requireSurvivors(context, isServing);
  await requireSameSecrets(context);
  await requireNoGatewayUsers(context);
  requireWayBack(context, cluster);
  const steps = await rollSteps(context);
  const failing = steps.length > 0 && isServing ? await checkCluster(context) : [];
  const notes = failing.map(
    ({ finding, text }) => `The check fails now${finding ? ` (${finding})` : ""}: ${text}`,
  );
  if (problem !== undefined) notes.push(`No node answers this machine: ${problem}`);
  return { notes: [...strayFiles(context), ...notes], steps };
}

/** Throws ToolError if a machine is not the folder's, or would have no program. */
export function requireMachines(context: ProcedureContext): void {
  for (const machine of context.folder.machines) {
    const state = context.states.get(machine.host)!;
    requireOwnMachine(machine, state);
    requireProgram(context, machine.host, state);
  }
}

export const MATCH_FOLDER: ApplyProcedure = {
  name: "match",
  options: () => [],
  async plan(context) {
    const { folder, states } = context;
    const hasData = [...states.values()].some(({ services }) =>
      [...services.values()].some((it) => it.hasData),
    );
    const isFirst = !hasData && folder.record.cluster !== "begun";
    if (!hasData && !isFirst) requireSurvivors(context, false);
    requireMachines(context);
    if (isFirst) await requireNoGatewayUsers(context, true);
    const plan = isFirst ? firstSetUp(context) : await planChanges(context);
    const isNew = isFirst || folder.record.cluster === "beginning";
    const lastWords = [
      `The cluster serves. Look at it with: dkv cluster status --folder ${shellWord(folder.path)}`,
    ];
    return isNew ? { ...plan, lastWords } : plan;
  },
};
