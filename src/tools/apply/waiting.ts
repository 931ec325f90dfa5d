/** The checks between the steps of a procedure, each with a limit. */
import { sleep } from "../../base/clock.ts";
import { durationText } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { CheckObstacle } from "./cluster-access.ts";
import type { MachineFolder } from "./folder/cluster-folder.ts";
import type { MachineService } from "./folder/services.ts";
import type { ServiceState } from "./machine/machine-session.ts";
import type { ProcedureContext, Step } from "./procedure.ts";

const PAUSE_MS = 1000;
const REMINDER_MS = 30_000;

export interface PlacedService {
  readonly machine: MachineFolder;
  readonly service: MachineService;
}

/** Asks until no obstacle is left, and shows what it waits for. Throws ToolError after `--wait`. */
export async function waitUntil(
  { site, flags }: ProcedureContext,
  what: string,
  obstaclesNow: () => Promise<readonly CheckObstacle[]>,
): Promise<void> {
  const { clock } = site;
  const startMs = clock.monotonicMs();
  for (let told = "", toldMs = 0; ; await sleep(clock, PAUSE_MS)) {
    const obstacles = await obstaclesNow();
    if (obstacles.length === 0) return;
    const waitedMs = clock.monotonicMs() - startMs;
    if (waitedMs >= flags.wait)
      throw givenUp(`waited ${durationText(waitedMs / 1000)} for ${what}`, obstacles);
    const kinds = obstacles.map(({ finding, text }) => finding ?? text).join();
    if (kinds === told && waitedMs < toldMs + REMINDER_MS) continue;
    site.say(
      `    waiting (${durationText(waitedMs / 1000)}): ${obstacles.map(({ text }) => text).join(" ")}`,
    );
    [told, toldMs] = [kinds, waitedMs];
  }
}

function givenUp(problem: string, obstacles: readonly CheckObstacle[]): ToolError {
  const lines = obstacles.map(
    ({ text, advice }) => `\n  ${text}${advice ? `\n    ${advice}` : ""}`,
  );
  const findings = [...new Set(obstacles.flatMap(({ finding }) => finding ?? []))];
  const isOnlyFindings = obstacles.every(({ finding }) => finding !== undefined);
  return new ToolError(`${problem}:${lines.join("")}`, {
    hint: `If the folder has the fix, add ${isOnlyFindings ? `--despite ${findings.join(",")}` : "--no-check, which may interrupt clients"}. For more time, raise --wait.`,
    exitCode: EXIT_FAILED,
  });
}

export function observeService(
  context: ProcedureContext,
  { machine, service }: PlacedService,
): Promise<ServiceState> {
  return context.sessions.get(machine.host)!.observeService(machine, service);
}

/** The services of the machines that answer. */
function placedServices({ folder, sessions }: ProcedureContext): PlacedService[] {
  return folder.machines
    .filter(({ host }) => sessions.has(host))
    .flatMap((machine) => machine.services.map((service) => ({ machine, service })));
}

/** Asks the machines, since no node may be running yet. */
export async function idleServices(
  context: ProcedureContext,
  services: readonly PlacedService[],
): Promise<CheckObstacle[]> {
  const asked = services.map(async ({ machine, service }) => {
    const { activity, role } = await observeService(context, { machine, service });
    const isIdle = activity !== "running";
    if (!isIdle && (service.kind !== "zookeeper" || role !== undefined)) return [];
    return {
      text: `${service.unit} on ${machine.host} is ${isIdle ? activity : "in no quorum"}.`,
      advice: `Read its log: ssh -t ${shellWord(machine.host)} sudo journalctl -eu ${service.unit}`,
    };
  });
  return (await Promise.all(asked)).flat();
}

/** Returns the obstacles of `cluster check`, except those of `--despite`. */
export async function checkCluster(
  { cluster, flags }: ProcedureContext,
  without?: string,
): Promise<CheckObstacle[]> {
  const obstacles = await cluster.check(without);
  return obstacles.filter(({ finding = "" }) => !flags.despite?.includes(finding));
}

async function quorumWithout(context: ProcedureContext, host: string): Promise<CheckObstacle[]> {
  const others = placedServices(context).filter(
    ({ machine, service }) => service.kind === "zookeeper" && machine.host !== host,
  );
  const idle = await idleServices(context, others);
  const isMajority =
    2 * (others.length - idle.length) > context.folder.machinesWith("zookeeper").length;
  return isMajority ? [] : [{ text: `ZooKeeper would have no majority without ${host}.` }, ...idle];
}

/** Waits until the cluster can do without these services, of one machine and kind. It can always do without one that does not run. */
export async function waitUntilSpared(
  context: ProcedureContext,
  ...placed: readonly PlacedService[]
): Promise<void> {
  const { machine, service } = placed[0]!;
  if (context.flags.check === false || service.kind === "gateway") return;
  await waitUntil(context, `a cluster that continues without ${machine.host}`, async () => {
    const states = await Promise.all(placed.map((each) => observeService(context, each)));
    if (states.every(({ activity }) => activity !== "running")) return [];
    const quorum = service.kind === "zookeeper" ? await quorumWithout(context, machine.host) : [];
    return quorum.length > 0 ? quorum : await checkCluster(context, machine.host);
  });
}

/** Waits until the services run and the cluster passes its check. Default: all services. */
export function waitStep(context: ProcedureContext, services = placedServices(context)): Step {
  return {
    title: "wait until the cluster passes its check",
    async run() {
      await waitUntil(context, "a passed check", async () => {
        const idle = await idleServices(context, services);
        return idle.length > 0 ? idle : await checkCluster(context);
      });
      for (const { machine, service } of services)
        await context.sessions.get(machine.host)!.settle(service);
    },
  };
}
