/**
 * `cluster apply --sets`: more nodes on each machine, which form further replica sets, and get their share of the slots.
 * The running nodes first restart with their smaller budgets (rolling.ts).
 */
import { Option } from "commander";
import { counted } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { SINGLE_NODE } from "../setup/machine-nodes.ts";
import { filesForSets, setsArgument } from "../setup/set-files.ts";
import { ToolError } from "../tool-error.ts";
import { requireServing, SLOTS_MOVE, storeSteps } from "./add-machines.ts";
import type { ClusterFolder, MachineFolder } from "./folder/cluster-folder.ts";
import { planChanges, requireMachines } from "./match-folder.ts";
import type { ApplyFlags, ApplyProcedure, ProcedureContext } from "./procedure.ts";

const FIRST_NODE_NOTE =
  "They get neither a disk that is mounted at the first node's dir, nor the lines of `systemctl edit dkv`. Theirs are in: systemctl edit dkv@";

const surplusFiles = ({ nodes }: MachineFolder, sets: number) =>
  nodes.slice(sets).map((node) => node.service("node")!.settingsFile);

function target(stored: ClusterFolder, { sets }: ApplyFlags): ClusterFolder {
  const edits = stored.machinesWith("node").flatMap((machine) => {
    if (machine.nodes.length === sets) return [];
    const removed = surplusFiles(machine, sets!).map((name) => [name, undefined] as const);
    return [...filesForSets(machine, sets!), ...removed].map(
      ([name, text]) => [`${machine.host}/${name}`, text] as const,
    );
  });
  return stored.with(edits);
}

/** A run that has stopped at its checks leaves its count in the folder. Only such a count can be lowered. Throws ToolError. */
function requireNoneRemoved({ storedFolder, states, flags }: ProcedureContext<ApplyFlags>): void {
  for (const machine of storedFolder.machinesWith("node")) {
    const { host, nodes } = machine;
    if (surplusFiles(machine, flags.sets!).some((name) => states.get(host)!.files.has(name)))
      throw new ToolError(`${host} has ${counted(nodes.length, "node")}, and --sets removes none`, {
        hint: "Give the number that each machine is to have in all. dkv cluster drain retires a set.",
      });
  }
}

function notesOf({ folder, storedFolder }: ProcedureContext): string[] {
  const { host, nodes, settings } = folder.machinesWith("node")[0]!;
  const known = storedFolder.nodes.map(({ address }) => address);
  const added = nodes.filter(({ address }) => !known.includes(address));
  if (added.length === 0) return [];
  const places = added.map((node) => {
    const { unit, dataDirectory } = node.service("node")!;
    const others = ["peer-port", "http-port"].flatMap((name) => node.settings.get(name) ?? []);
    return `  ${unit}: ${dataDirectory}, ports ${[node.endpoint.port, ...others].join(", ")}`;
  });
  const hasDataLimit = /^[1-9][^%]*$/.test(settings.get("max-data") ?? "");
  return [
    `The running nodes restart with less memory, and then new ones start. Open their ports first, and add them to the monitoring. On ${host}:`,
    ...places,
    ...(nodes[0]!.service("node")!.unit === SINGLE_NODE.unit ? [FIRST_NODE_NOTE] : []),
    ...(hasDataLimit ? ["max-data counts for each node. Lower it when the slots have moved."] : []),
  ];
}

export const ADD_SETS: ApplyProcedure = {
  name: "sets",
  options: () => [
    new Option(
      "--sets <count>",
      "grow a sharded cluster to so many replica sets on each machine, a process for each",
    ).argParser(setsArgument),
  ],
  target,
  async plan(context) {
    const { folder, flags } = context;
    requireNoneRemoved(context);
    const { mode } = await requireServing(context, "--sets");
    const command = `dkv cluster mode --folder ${shellWord(folder.path)}`;
    if (mode === "plain" && flags.sets! > 1)
      throw new ToolError("a plain cluster has only one replica set", {
        hint: `Make it sharded first. That disconnects all clients, and ends Sentinel. Applications then need a gateway or a cluster client, database 0, and a common {tag} for the keys of one command.
  ${command}            counts the commands that would fail
  ${command} sharded    changes it`,
      });
    requireMachines(context);
    const { notes, steps } = await planChanges(context);
    return {
      notes: [...notesOf(context), ...notes],
      steps: [...storeSteps(context, `${folder.path}: write the files of the new nodes`), ...steps],
      lastWords: [SLOTS_MOVE],
    };
  },
};
