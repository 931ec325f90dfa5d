/**
 * Makes the machines match a folder, while the cluster serves.
 *
 *     1. check the new files on all machines, before any is installed
 *     2. start the services that are down: that takes nothing from the cluster, and may be the fix for a failing check
 *     3. send SIGHUP where that is enough
 *     4. restart the others one at a time, each between `check --without` and `check --wait`:
 *        nodes that are in trouble, replicas, primaries, ZooKeeper's followers, its leader, gateways
 *
 * Nodes come before ZooKeeper, so that a package that cannot run stops the procedure at its first machine.
 */
import type { ClusterState } from "./cluster-access.ts";
import type { ClusterFolder } from "./folder/cluster-folder.ts";
import type { MachineState } from "./machine/machine-session.ts";
import { compareMachine, type MachineChange, type ServiceChange } from "./machine-change.ts";
import {
  checkSteps,
  fileSteps,
  installSteps,
  packageSteps,
  sessionOf,
  startStep,
} from "./machine-steps.ts";
import type { ProcedureContext, Step } from "./procedure.ts";
import { waitStep, waitUntilSpared } from "./waiting.ts";

export interface RollOptions {
  /** Default: the context's. */
  readonly folder?: ClusterFolder;
  readonly states?: ReadonlyMap<string, MachineState>;
  /** Default: all machines that answer. */
  readonly hosts?: readonly string[];
  /** Returns true if SIGHUP makes the service read this file again. */
  canReload?(name: string): boolean;
  /** Findings that stop no step, besides those of `--despite`. */
  readonly despite?: readonly string[];
}

/** Observes the machines again, for a step that returns further steps. */
export async function observeAll(
  { sessions }: Pick<ProcedureContext, "sessions">,
  folder: ClusterFolder,
): Promise<Map<string, MachineState>> {
  const observed = folder.machines
    .filter(({ host }) => sessions.has(host))
    .map(
      async (machine) =>
        [machine.host, await sessions.get(machine.host)!.observe(machine)] as const,
    );
  return new Map(await Promise.all(observed));
}

/** Returns the steps that install the package and the files of one machine, and start nothing. */
export function prepareSteps(context: ProcedureContext, machine: MachineChange["machine"]): Step[] {
  return installSteps(context, compareMachine(machine, context.states.get(machine.host)!, context));
}

const nodeOf = ({ machine, service }: ServiceChange, { nodes }: ClusterState) =>
  service.kind === "node" ? nodes.find(({ address }) => address === machine.address) : undefined;

function rankOf(change: ServiceChange, cluster: ClusterState): number {
  if (change.service.kind === "gateway") return 6;
  if (change.service.kind === "zookeeper")
    return [undefined, "follower", "leader"].indexOf(change.state.role) + 3;
  const node = nodeOf(change, cluster);
  if (node?.isHealthy !== true) return 0;
  return node.isPrimary ? 2 : 1;
}

function restartStep(context: ProcedureContext, change: ServiceChange, isPrimary: boolean): Step {
  const { machine, service } = change;
  const restart = startStep(context, machine, service, "restart");
  if (service.kind === "gateway")
    return { ...restart, title: `${restart.title}, which disconnects its clients` };
  return {
    title: `${restart.title}${isPrimary ? ", after a handover" : ""}`,
    async run() {
      // The primary may have changed since the plan. Without checks, the node hands over by itself if it can.
      if (service.kind === "node" && context.flags.check !== false) {
        const successor = await context.cluster.handOver(machine.address);
        if (successor !== undefined) {
          context.site.say(`    ${successor} is the primary now`);
          await waitUntilSpared(context, change);
        }
      }
      await restart.run();
    },
  };
}

/** The service may have come up since the plan. */
function reviveStep(context: ProcedureContext, change: ServiceChange): Step {
  const { machine, service, work } = change;
  const session = sessionOf(context, machine);
  const run = async () => {
    const { activity, owed } = await session.observeService(machine, service);
    const isOutdated = work === "restart" || change.files.size > 0 || owed === "restart";
    const needsRestart =
      isOutdated && activity !== "stopped" && change.state.activity !== "running";
    if (needsRestart) await waitUntilSpared(context, change);
    await session.control(needsRestart ? "restart" : "start", service);
  };
  const verb = change.state.activity === "running" ? "enable" : work;
  return { title: `${machine.host}: ${verb} ${service.unit}`, run };
}

/** Returns no step if the machines match. REQUIRES: requireProgram() accepts each machine. */
export async function rollSteps(
  given: ProcedureContext,
  options: RollOptions = {},
): Promise<Step[]> {
  const { folder = given.folder, states = given.states, hosts, canReload } = options;
  const despite = [...(given.flags.despite ?? []), ...(options.despite ?? [])];
  const context = { ...given, folder, states, flags: { ...given.flags, despite } };
  const machines = folder.machines
    .filter(({ host }) => states.has(host) && (hosts?.includes(host) ?? true))
    .map((each) =>
      compareMachine(each, states.get(each.host)!, { debian: context.debian, canReload }),
    );
  const changes = machines.flatMap(({ services }) => services);
  const unpackaged = new Set(machines.filter(({ state }) => state.version !== undefined));
  const packageFor = ({ machine }: ServiceChange) =>
    machines.flatMap((it) =>
      it.machine === machine && unpackaged.delete(it) ? packageSteps(context, it) : [],
    );
  const isDisruptive = ({ work, state }: ServiceChange) =>
    work === "restart" && state.activity === "running";

  const steps = machines.flatMap((each) => checkSteps(context, each));
  for (const change of changes.filter((each) => !isDisruptive(each))) {
    const { machine, service, work } = change;
    const isRevived = work === "start" || work === "restart";
    if (isRevived) steps.push(...packageFor(change));
    steps.push(...fileSteps(context, change));
    if (isRevived) steps.push(reviveStep(context, change));
    if (work === "reload") steps.push(startStep(context, machine, service, "reload"));
  }
  const restarts = changes.filter(isDisruptive);
  const cluster = restarts.length > 0 ? await context.cluster.look() : undefined;
  restarts.sort((a, b) => rankOf(a, cluster!) - rankOf(b, cluster!));
  const isChecked = context.flags.check !== false;
  for (const change of restarts) {
    const title = `wait until the cluster can do without ${change.machine.host}`;
    if (isChecked && change.service.kind !== "gateway")
      steps.push({ title, run: () => waitUntilSpared(context, change) });
    steps.push(...packageFor(change), ...fileSteps(context, change));
    steps.push(restartStep(context, change, nodeOf(change, cluster!)?.isPrimary === true));
    if (isChecked && change !== restarts.at(-1)) steps.push(waitStep(context, [change]));
  }
  steps.push(...changes.flatMap(packageFor));
  const isAnyOwed = changes.some(({ work }) => work !== undefined);
  return isAnyOwed ? [...steps, waitStep(context, hosts && changes)] : steps;
}
