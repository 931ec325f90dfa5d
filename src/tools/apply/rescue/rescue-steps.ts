/**
 * The steps that the rescues share.
 *
 * They keep one rule: a node without data is disabled until ZooKeeper has a cluster at the path in its settings. So it begins no
 * empty cluster, wherever a run ends, and whichever machine boots.
 */
import { dateAt } from "../../../base/clock.ts";
import { listText } from "../../../base/text/figures.ts";
import { shellWord } from "../../../base/text/typed-words.ts";
import { ToolError } from "../../tool-error.ts";
import type { ClusterFolder, FolderRecord, MachineFolder } from "../folder/cluster-folder.ts";
import { storeFolder, storeRecord } from "../folder/folder-store.ts";
import type { MachineService } from "../folder/services.ts";
import type { DataDescription, MachineRescue } from "../machine/machine-rescue.ts";
import type { ServiceState } from "../machine/machine-session.ts";
import { compareMachine, type MachineChange } from "../machine-change.ts";
import { checkSteps, fileSteps, packageSteps, sessionOf, startStep } from "../machine-steps.ts";
import type { ProcedureContext, Step } from "../procedure.ts";
import { idleServices, type PlacedService, waitStep, waitUntil } from "../waiting.ts";

export type Unfinished = NonNullable<FolderRecord["unfinished"]>;

type Kind = MachineService["kind"];

export const hostsText = (machines: readonly MachineFolder[]) =>
  listText([...new Set(machines.map(({ host }) => host))]);

export const timeText = (ms: number) => dateAt(ms).toISOString();

/** Returns options as an operator would type them. */
export const optionsText = (words: readonly string[]) => words.map(shellWord).join(" ");

export function stateOf(
  { states }: ProcedureContext,
  machine: MachineFolder,
  kind: Kind,
): ServiceState | undefined {
  return states.get(machine.host)!.services.get(machine.service(kind)?.unit ?? "");
}

export function changeOf(context: ProcedureContext, machine: MachineFolder): MachineChange {
  return compareMachine(machine.whole, context.states.get(machine.host)!, context);
}

/** Returns the services of one kind, or all, in the order of their start. A node comes with its view. */
export function servicesOf(machines: readonly MachineFolder[], kind?: Kind): PlacedService[] {
  return machines.flatMap((machine) =>
    machine.services.flatMap((service) =>
      kind === undefined || service.kind === kind
        ? { machine: machine.viewOf(service), service }
        : [],
    ),
  );
}

/** Returns true if a majority of the folder's ZooKeeper servers pass the test, or if it has none. */
export function hasEnsemble(
  context: ProcedureContext,
  counts: (state: ServiceState, machine: MachineFolder) => boolean,
): boolean {
  const servers = context.folder.machinesWith("zookeeper");
  const counted = servers.filter((each) => counts(stateOf(context, each, "zookeeper")!, each));
  return servers.length === 0 || 2 * counted.length > servers.length;
}

/** Until a step has installed the package, pass `before`: its program then runs from a copy. */
export function rescueOf(
  context: ProcedureContext,
  machine: MachineFolder,
  when: "before" | "after" = "after",
): MachineRescue {
  const { debian, site } = context;
  const isPending = when === "before" && changeOf(context, machine).needsPackage;
  return sessionOf(context, machine).rescue(machine, {
    debian: isPending ? debian : undefined,
    onNote: (line) => site.say(`    ${machine.host}: ${line}`),
  });
}

/** Waits for all, so that no machine still works when the first failure is reported. */
export async function onAll<T>(tasks: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(tasks);
  return await Promise.all(tasks);
}

/** Returns the descriptions of nodes, by MachineFolder.name. */
export async function describeAll(
  context: ProcedureContext,
  machines: readonly MachineFolder[],
  when: "before" | "after",
): Promise<Map<string, DataDescription>> {
  const described = machines.map(
    async (each) => [each.name, await rescueOf(context, each, when).describe()] as const,
  );
  return new Map(await onAll(described));
}

/** Throws ToolError if a step could not move this machine's data aside. */
export function requireMovable(host: string, { otherVolume }: DataDescription): void {
  if (otherVolume !== undefined)
    throw new ToolError(`${otherVolume} on ${host} is a link or a mount`, {
      hint: "Its data cannot be moved aside. Stop the node, move that data away yourself, and remove the link or the mount.",
    });
}

/** Checks the machines' files, and installs the package. No service notices that. */
export function equipSteps(context: ProcedureContext, machines: readonly MachineFolder[]): Step[] {
  const changes = machines.map((each) => changeOf(context, each));
  const installed = changes.filter(({ state }) => state.version !== undefined);
  return [
    ...changes.flatMap((each) => checkSteps(context, each)),
    ...installed.flatMap((each) => packageSteps(context, each)),
  ];
}

/** Leaves out a service that is off, and stays so at a boot. Later services go first, since a handover needs ZooKeeper. */
export function disableSteps(context: ProcedureContext, placed: readonly PlacedService[]): Step[] {
  return placed.toReversed().flatMap(({ machine, service }) => {
    const { activity, isEnabled } = stateOf(context, machine, service.kind)!;
    if (activity === "stopped" && !isEnabled) return [];
    return {
      title: `${machine.host}: stop and disable ${service.unit}`,
      run: () => sessionOf(context, machine).control("disable", service),
    };
  });
}

/** A directory without an identity may still have files that keep a node from starting, so no machine is left out. */
export function asideSteps(context: ProcedureContext, placed: readonly PlacedService[]): Step[] {
  return placed.map(({ machine, service }) => ({
    title: `${machine.host}: move ${stateOf(context, machine, service.kind)!.hasData ? "the" : "any"} data of ${service.unit} aside`,
    async run() {
      const place = await sessionOf(context, machine).moveDataAside(service);
      if (place !== undefined) context.site.say(`    it is in ${place}`);
    },
  }));
}

export function writeSteps(context: ProcedureContext, placed: readonly PlacedService[]): Step[] {
  const kinds = new Map(placed.map((it) => [`${it.machine.host} ${it.service.kind}`, it]));
  return [...kinds.values()].flatMap(({ machine, service }) =>
    changeOf(context, machine)
      .services.filter((each) => each.service.kind === service.kind)
      .flatMap((each) => fileSteps(context, each)),
  );
}

/** A running gateway would keep to its former cluster. */
export function startSteps(context: ProcedureContext, placed: readonly PlacedService[]): Step[] {
  return placed.map(({ machine, service }) =>
    startStep(context, machine, service, service.kind === "gateway" ? "restart" : "start"),
  );
}

export function quorumSteps(context: ProcedureContext, servers: readonly PlacedService[]): Step[] {
  if (servers.length === 0) return [];
  const what = `ZooKeeper on ${hostsText(servers.map(({ machine }) => machine))}`;
  const run = () => waitUntil(context, what, () => idleServices(context, servers));
  return [{ title: `wait for ${what}`, run }];
}

/** Starts these servers without data. All stop first, so that none hands older data to an emptied one. */
export function emptyServerSteps(context: ProcedureContext, servers: readonly PlacedService[]) {
  return [
    ...disableSteps(context, servers),
    ...asideSteps(context, servers),
    ...writeSteps(context, servers),
    ...startSteps(context, servers),
    ...quorumSteps(context, servers),
  ];
}

/** Stores the edited folder and the record at once. */
export function storeStep(
  { folder, site }: ProcedureContext,
  title: string,
  record: FolderRecord,
): Step {
  const run = () => {
    const kept = storeFolder(folder.withRecord({ cluster: "begun", ...record }));
    if (kept !== undefined) site.say(`    the former files are in ${kept}`);
    return Promise.resolve();
  };
  return { title: `${folder.path}: ${title}`, run };
}

export function noteStep({ path }: ClusterFolder, title: string, record: FolderRecord): Step {
  return { title: `${path}: note ${title}`, run: () => Promise.resolve(storeRecord(path, record)) };
}

/** A failing check may need other settings, so `apply` may run again from here on. */
export function lastStep(context: ProcedureContext, unfinished: Unfinished): Step {
  const { path } = context.folder;
  const wait = waitStep(context);
  const run = async () => {
    storeRecord(path, { unfinished: { ...unfinished, isOnlyChecking: true } });
    await wait.run();
    storeRecord(path, { unfinished: undefined });
  };
  return { title: wait.title, run };
}
