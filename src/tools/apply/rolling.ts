/**
 * Makes the machines match a folder, while the cluster serves.
 *
 *     1. check the new files on all machines, before any is installed
 *     2. start the services that are down: that takes nothing from the cluster, and may be the fix for a failing check
 *     3. send SIGHUP where that is enough
 *     4. restart the others one at a time, each between `check --without` and `check --wait`:
 *        nodes that are in trouble, replicas, primaries, ZooKeeper's followers, its leader, gateways. A machine's nodes take one turn together
 *     5. start the nodes that are added to a machine: the others have their smaller budgets by now
 *
 * Nodes come before ZooKeeper, so that a package that cannot run stops the procedure at its first machine.
 */
import type { ClusterState } from "./cluster-access.ts";
import type { ClusterFolder } from "./folder/cluster-folder.ts";
import type { MachineState } from "./machine/machine-session.ts";
import {
  compareMachine,
  isAddedNode,
  type MachineChange,
  type ServiceChange,
} from "./machine-change.ts";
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
  service.kind === "node"
    ? nodes.find(({ address }) => address === machine.viewOf(service).address)
    : undefined;

function rankOf(change: ServiceChange, cluster: ClusterState): number {
  if (change.service.kind === "gateway") return 6;
  if (change.service.kind === "zookeeper")
    return [undefined, "follower", "leader"].indexOf(change.state.role) + 3;
  const node = nodeOf(change, cluster);
  if (node?.isHealthy !== true) return 0;
  return node.isPrimary ? 2 : 1;
}

const turnOf = ({ machine, service }: ServiceChange) => `${machine.host} ${service.kind}`;

function inTurns(restarts: readonly ServiceChange[], cluster: ClusterState): ServiceChange[][] {
  const rank = (turn: readonly ServiceChange[]) => {
    const ranks = turn.map((each) => rankOf(each, cluster));
    return ranks.includes(0) ? 0 : Math.max(...ranks);
  };
  return [...Map.groupBy(restarts, turnOf).values()].sort((a, b) => rank(a) - rank(b));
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
        const successor = await context.cluster.handOver(machine.viewOf(service).address);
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
  const restarts = changes.filter(isDisruptive);

  const unwritten = new Set(changes);
  const filesFor = (change: ServiceChange) =>
    changes.flatMap((it) =>
      turnOf(it) === turnOf(change) && unwritten.delete(it) ? fileSteps(context, it) : [],
    );
  const gentleSteps = (change: ServiceChange): Step[] => {
    const { machine, service, work } = change;
    if (work === "start" || work === "restart")
      return [...packageFor(change), ...filesFor(change), reviveStep(context, change)];
    if (work === "reload") return [...filesFor(change), startStep(context, machine, service, work)];
    return restarts.some((it) => turnOf(it) === turnOf(change)) ? [] : filesFor(change);
  };

  const cluster = restarts.length > 0 ? await context.cluster.look() : undefined;
  // A wiped node looks new, but the check before a restart waits for it.
  const isKnown = (each: ServiceChange) =>
    cluster !== undefined && nodeOf(each, cluster) !== undefined;
  const added = changes.filter((each) => isAddedNode(each, changes) && !isKnown(each));
  const steps = [
    ...machines.flatMap((each) => checkSteps(context, each)),
    ...changes.filter((each) => !isDisruptive(each) && !added.includes(each)).flatMap(gentleSteps),
  ];
  const turns = inTurns(restarts, cluster!);
  const isChecked = context.flags.check !== false;
  for (const turn of turns) {
    const first = turn[0]!;
    const title = `wait until the cluster can do without ${first.machine.host}`;
    if (isChecked && first.service.kind !== "gateway")
      steps.push({ title, run: () => waitUntilSpared(context, ...turn) });
    steps.push(...packageFor(first), ...filesFor(first));
    for (const change of turn)
      steps.push(restartStep(context, change, nodeOf(change, cluster!)?.isPrimary === true));
    if (isChecked && (turn !== turns.at(-1) || added.length > 0))
      steps.push(waitStep(context, turn));
  }
  steps.push(...added.flatMap(gentleSteps));
  steps.push(...changes.flatMap(packageFor));
  const isAnyOwed = changes.some(({ work }) => work !== undefined);
  return isAnyOwed ? [...steps, waitStep(context, hosts && changes)] : steps;
}
