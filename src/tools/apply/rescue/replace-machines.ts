/**
 * `cluster apply --replace`: an empty machine takes the place of a lost one, while the others serve.
 *
 *     clear the new machine ─► start it ─► a new name: restart the other servers of ZooKeeper ─► forget the old node ─► restart the nodes
 *
 * The new server of ZooKeeper has the lost one's number. Of two servers, the one with the higher number dials the other, at the address
 * in its own zoo.cfg. So the servers with higher numbers restart first, and each such restart costs the quorum for some seconds. The
 * new server is in the quorum before the others restart. Primaries serve meanwhile.
 */
import { Option } from "commander";
import { ToolError } from "../../tool-error.ts";
import { listArgument } from "../apply-options.ts";
import type { ClusterState } from "../cluster-access.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import { requireProgram, startStep } from "../machine-steps.ts";
import type {
  ApplyFlags,
  ApplyProcedure,
  ProcedureContext,
  ProcedurePlan,
  Step,
} from "../procedure.ts";
import { requireNoOtherCluster, requireOwnMachine, requireSameSecrets } from "../refusals.ts";
import { observeAll, rollSteps } from "../rolling.ts";
import { waitUntil } from "../waiting.ts";
import { replacementsOf, withNewNames } from "./folder-edits.ts";
import {
  asideSteps,
  changeOf,
  disableSteps,
  equipSteps,
  hasEnsemble,
  hostsText,
  lastStep,
  noteStep,
  optionsText,
  quorumSteps,
  servicesOf,
  startSteps,
  stateOf,
  storeStep,
  type Unfinished,
  writeSteps,
} from "./rescue-steps.ts";

type Context = ProcedureContext<ApplyFlags>;

/** A node reports these until it has restarted with the new server's name. Its restart takes nothing from ZooKeeper. */
const OLD_SERVER_FINDINGS = [
  "zookeeper-server-down",
  "zookeeper-server-unreachable",
  "zookeeper-port-closed",
  "zookeeper-at-risk",
  "zookeeper-servers-unlisted",
  "zookeeper-names-unanswered",
  "dns-failing",
];
const FROM_HINT =
  "Start the machines that are only down. If they are lost, rebuild the cluster from a survivor with --from, or use --restore.";

/** Asks only these machines: a new one may have the stale data of another cluster. */
async function lookThrough(context: Context, machines: readonly MachineFolder[]) {
  const { folder, site } = context;
  const others = [...folder.files.keys()].filter(
    (path) => path.includes("/") && !machines.some(({ host }) => path.startsWith(`${host}/`)),
  );
  const cluster = site.openCluster(folder.with(others.map((path) => [path, undefined])));
  try {
    // Without the check's trials, nodes show a ZooKeeper server for some seconds after its end. Only a new name depends on that.
    if (replacementsOf(context.flags.replace).some(({ from, to }) => from !== to))
      await cluster.check();
    return await cluster.look();
  } finally {
    cluster.close();
  }
}

/** Throws ToolError if a machine that is to be replaced still works. */
function requireGone(old: MachineFolder, isRenamed: boolean, { nodes }: ClusterState): void {
  const own = nodes.filter(({ address }) => old.nodes.some((it) => it.address === address));
  const isServer = (line: string) =>
    line.split(",").includes(`host=${old.endpoint.host}`) && /state=(leader|follower)\b/.test(line);
  const seen = nodes.flatMap(({ info }) => [...info]);
  const hasServer = seen.some(([name, line]) => /^zookeeper_server\d/.test(name) && isServer(line));
  // A machine with the same name is stopped through SSH. Under its old name, none is.
  const isAlive = isRenamed
    ? hasServer || own.some(({ info }) => info.size > 0)
    : own.some(({ isHealthy }) => isHealthy);
  const units = old.services.map(({ unit }) => unit).reverse();
  if (isAlive)
    throw new ToolError(`${old.host} still answers as a member of the cluster`, {
      hint: `To replace it anyway, pass \`dkv cluster check --without ${old.host}\`, and run there: sudo systemctl disable --now ${units.join(" ")}`,
    });
}

/** Throws ToolError unless the other machines have the cluster, so that the new ones can only join it. */
function requireRest(context: Context, rest: readonly MachineFolder[]): void {
  const isEmpty = (machine: MachineFolder) =>
    machine.services.some(
      ({ kind, dataDirectory }) =>
        dataDirectory !== undefined && !stateOf(context, machine, kind)!.hasData,
    );
  if (!hasEnsemble(context, ({ hasData }, machine) => hasData && rest.includes(machine)))
    throw new ToolError("the other machines have no majority of ZooKeeper", { hint: FROM_HINT });
  const empty = rest.filter(isEmpty);
  if (empty.length > 0)
    throw new ToolError(`${hostsText(empty)} lost data, too`, {
      hint: "Name all lost machines in --replace, with commas.",
    });
  for (const machine of rest) requireOwnMachine(machine, context.states.get(machine.host)!);
}

async function requireReplaceable(context: Context, rest: readonly MachineFolder[]): Promise<void> {
  const cluster = await lookThrough(context, rest);
  for (const { from, to } of replacementsOf(context.flags.replace)) {
    const old = context.storedFolder.machine(from);
    if (old !== undefined) requireGone(old, from !== to, cluster);
  }
  if (!hasEnsemble(context, ({ role }, machine) => role !== undefined && rest.includes(machine)))
    throw new ToolError("the other machines have no quorum of ZooKeeper", { hint: FROM_HINT });
  if (!cluster.isServing)
    throw new ToolError(
      `the other machines do not serve all slots${cluster.problem ? `: ${cluster.problem}` : ""}`,
      { hint: `During a failover, try again. ${FROM_HINT}` },
    );
}

const numberOf = ({ files }: MachineFolder) => Number(`${files.get("myid")}`);

/** Restarts the servers that do not know a new name yet. */
function ensembleSteps(
  context: Context,
  fresh: readonly MachineFolder[],
  rest: readonly MachineFolder[],
) {
  const joining = servicesOf(fresh, "zookeeper");
  if (joining.length === 0) return [];
  const lowest = Math.min(...joining.map(({ machine }) => numberOf(machine)));
  const servers = servicesOf(rest, "zookeeper").sort(
    (a, b) => numberOf(b.machine) - numberOf(a.machine),
  );
  const restart = (placed: (typeof servers)[number]): Step[] => {
    const { machine, service } = placed;
    const change = changeOf(context, machine).services.find((it) => it.service === service)!;
    const isDue = change.files.has("zoo.cfg") || change.state.owed === "restart";
    const start = startStep(context, machine, service, isDue ? "restart" : "start");
    const steps = isDue || change.state.activity === "stopped" ? [start] : [];
    return [...(isDue ? writeSteps(context, [placed]) : []), ...steps];
  };
  const inTurn = (placed: typeof servers) =>
    placed.flatMap((each) => {
      const steps = restart(each);
      return steps.length === 0 ? [] : [...steps, ...quorumSteps(context, [each])];
    });
  return [
    ...inTurn(servers.filter(({ machine }) => numberOf(machine) > lowest)),
    ...quorumSteps(context, joining),
    ...inTurn(servers.filter(({ machine }) => numberOf(machine) < lowest)),
  ];
}

/** A node at the address of a lost one forgets that by itself. */
export function forgetSteps(context: ProcedureContext, addresses: readonly string[] = []): Step[] {
  return addresses.map((address) => ({
    title: `forget the node ${address}, once its set has enough other copies`,
    run: () =>
      waitUntil(context, `the end of ${address}`, async () => {
        const { nodes, problem } = await context.cluster.look();
        const problems = problem === undefined ? [] : [problem];
        for (const { id } of nodes.filter((node) => node.address === address))
          problems.push((await context.cluster.forget(id)) ?? "");
        return problems.filter(Boolean).map((text) => ({ text }));
      }),
  }));
}

/** Returns the addresses of the machines that get a new name, with those that an unfinished rescue has not forgotten. */
export function formerAddresses({ storedFolder, folder }: ProcedureContext): string[] {
  const present = folder.nodes.map(({ address }) => address);
  const stored = storedFolder.nodes.map(({ address }) => address);
  const all = new Set([...(storedFolder.record.unfinished?.former ?? []), ...stored]);
  return [...all].filter((address) => !present.includes(address));
}

/** Brings the other machines to the folder, one at a time. */
function rollStep(context: Context, rest: readonly MachineFolder[]): Step[] {
  const changes = rest.map((each) => changeOf(context, each));
  const due = changes.flatMap(({ services }) => services).filter(({ work }) => work !== undefined);
  if (due.length === 0) return [];
  const run = async () => {
    const states = await observeAll(context, context.folder);
    const hosts = rest.map(({ host }) => host);
    return await rollSteps(context, { states, hosts, despite: OLD_SERVER_FINDINGS });
  };
  const details = due.flatMap(({ machine, service, details: lines }) =>
    service.kind === "node" ? lines.map((line) => `${machine.host}: ${line}`) : [],
  );
  return [{ title: `update ${hostsText(rest)} one at a time, between checks`, details, run }];
}

async function plan(context: Context): Promise<ProcedurePlan> {
  const { folder, storedFolder, flags } = context;
  const replacements = replacementsOf(flags.replace);
  const fresh = replacements.map(({ to }) => folder.machine(to)!);
  const rest = folder.machines.filter((each) => !fresh.includes(each));
  const options = optionsText(["--replace", flags.replace!.join(",")]);
  const earlier = storedFolder.record.unfinished;
  const isContinued = earlier?.options === options;
  if (!isContinued && replacements.every(({ from }) => storedFolder.machine(from) === undefined))
    return { notes: [`${hostsText(fresh)} took that place already.`], steps: [] };
  for (const { host } of folder.machines) requireProgram(context, host, context.states.get(host)!);
  requireRest(context, rest);
  await requireSameSecrets(context);
  requireNoOtherCluster(context);
  const uncleared = fresh.filter(({ host }) => !(isContinued && earlier.cleared?.includes(host)));
  if (uncleared.length > 0) await requireReplaceable(context, rest);

  const begun: Unfinished = { procedure: "replace", options, former: formerAddresses(context) };
  const unfinished = { ...begun, cleared: fresh.map(({ host }) => host) };
  const clearing = [
    storeStep(context, "note the replacement, and write any new name", { unfinished: begun }),
    ...disableSteps(context, servicesOf(uncleared)),
    ...asideSteps(context, servicesOf(uncleared)),
    noteStep(folder, `that the data of ${hostsText(fresh)} is new from now on`, { unfinished }),
  ];
  const isRenamed = begun.former!.length > 0;
  return {
    notes: [
      `${hostsText(fresh)} will join without data, and take a copy. The cluster serves meanwhile.`,
      ...(isRenamed
        ? [
            "The old machines must stay off. Clients and monitoring that list the hosts need the new names.",
          ]
        : []),
    ],
    steps: [
      ...equipSteps(context, fresh),
      ...(uncleared.length > 0 ? clearing : []),
      ...writeSteps(context, servicesOf(fresh)),
      ...startSteps(context, servicesOf(fresh)),
      ...ensembleSteps(context, fresh, rest),
      ...forgetSteps(context, begun.former),
      ...rollStep(context, rest),
      lastStep(context, unfinished),
    ],
  };
}

export const REPLACE_MACHINES: ApplyProcedure = {
  name: "replace",
  supersedes: ["replace"],
  options: () => [
    new Option(
      "--replace <hosts>",
      "lost machines, with commas: db2, or db2=db4 for a new name, also beside --from and --restore",
    ).argParser(listArgument),
  ],
  target: withNewNames,
  plan,
};
