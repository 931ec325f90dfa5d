/** Runs a procedure (procedure.ts): locks, plan, question, and a line at the start and at the end of each step. */
import { counted, durationText } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { checkFolder } from "./folder/check-folder.ts";
import type { ClusterFolder } from "./folder/cluster-folder.ts";
import { differingPaths, readFolder, storeRecord } from "./folder/folder-store.ts";
import { anyGatewayWords, requireNoneLeftOut } from "./gateways.ts";
import { readPackage } from "./machine/debian-package.ts";
import { MachineLostError, type MachineSession } from "./machine/machine-session.ts";
import { compareMachine } from "./machine-change.ts";
import { requireStartable } from "./machine-steps.ts";
import type {
  Procedure,
  ProcedureContext,
  ProcedurePlan,
  RunFlags,
  Site,
  Step,
} from "./procedure.ts";
import { requireVisibleRoles } from "./refusals.ts";
import { observeAll } from "./rolling.ts";

type Terminal = Pick<Site, "say" | "clock">;

export function printPlan({ notes, steps }: ProcedurePlan, { say }: Pick<Site, "say">): void {
  for (const note of notes) say(note);
  if (steps.length > 0) say(`The plan has ${counted(steps.length, "step")}:`);
  for (const [at, { title, details = [] }] of steps.entries()) {
    say(`${`${at + 1}`.padStart(4)}. ${title}`);
    for (const line of details) say(`        ${line}`);
  }
}

/** Stops at the first failure, with a ToolError. */
export async function runSteps(planned: readonly Step[], { say, clock }: Terminal): Promise<void> {
  const steps = [...planned];
  for (const [at, step] of steps.entries()) {
    const startMs = clock.monotonicMs();
    say(`[${at + 1}/${steps.length}] ${step.title}`);
    try {
      steps.splice(at + 1, 0, ...((await step.run()) ?? []));
    } catch (cause) {
      if (!(cause instanceof ToolError)) throw cause;
      const next =
        "The steps before it are done. Correct the cause, and run the command again: it continues there.";
      throw new ToolError(`step ${at + 1} has failed (${step.title}):\n${cause.message}`, {
        hint: [cause.hint, next].filter(Boolean).join("\n"),
        exitCode: EXIT_FAILED,
        cause,
      });
    }
    say(
      `[${at + 1}/${steps.length}] done (${durationText((clock.monotonicMs() - startMs) / 1000)})`,
    );
  }
}

function requireUnchanged(stored: ClusterFolder): void {
  const [path] = differingPaths(stored.files, readFolder(stored.path).files);
  if (path !== undefined)
    throw new ToolError(`${stored.path}/${path} has changed since this run has read it`, {
      hint: "Nothing was changed. Run the command again.",
    });
}

/** In the middle of a rescue, another procedure could start an empty node, or one that has the former cluster's data. */
function requireNoRescue(
  { supersedes }: Pick<Procedure, "supersedes">,
  { path, record }: ClusterFolder,
): void {
  const { unfinished } = record;
  if (unfinished === undefined || unfinished.isOnlyChecking === true) return;
  if (supersedes?.includes(unfinished.procedure) !== true)
    throw new ToolError(`an earlier run with --${unfinished.procedure} has not finished`, {
      hint: `Finish it first: dkv cluster apply ${shellWord(path)} ${unfinished.options}`,
    });
}

/** The old secret or CA still works, and nothing else shows that. */
function remindOfRotation({ name }: Pick<Procedure, "name">, { folder, site }: ProcedureContext) {
  const { rotation } = folder.record;
  if (rotation === undefined || name === `rotate ${rotation.name}`) return;
  site.say(
    `The rotation of '${rotation.name}' has not ended. Afterwards run: dkv cluster rotate ${rotation.name} ${shellWord(folder.path)}`,
  );
}

/** From then on, the folder begins no other cluster. */
async function noteCluster({ folder, cluster, site }: ProcedureContext): Promise<void> {
  if (readFolder(folder.path).record.cluster === "begun" || !(await cluster.look()).isServing)
    return;
  try {
    storeRecord(folder.path, { cluster: "begun" });
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    site.say(`The folder cannot note that its cluster has begun: ${error.message}`);
  }
}

async function carryOut<Flags extends RunFlags>(
  procedure: Procedure<Flags>,
  context: ProcedureContext<Flags>,
): Promise<void> {
  const { site, flags, storedFolder } = context;
  requireVisibleRoles(context);
  const plan = await procedure.plan(context);
  const isEmpty = plan.steps.length === 0;
  const { folder, states } = context;
  const answering = isEmpty ? [] : folder.machines.filter(({ host }) => states.has(host));
  await requireStartable(
    context,
    answering.map((each) => compareMachine(each, states.get(each.host)!, context)),
  );
  remindOfRotation(procedure, context);
  printPlan(plan, site);
  if (isEmpty) site.say("Nothing to do: the machines match the folder.");
  if (flags.dryRun === true) return;
  if (!isEmpty && flags.yes !== true && !(await site.ask("Apply it?")))
    throw new ToolError("nothing was changed", { exitCode: EXIT_FAILED });
  requireUnchanged(storedFolder);
  try {
    await runSteps(plan.steps, site);
  } finally {
    await noteCluster(context);
  }
  if (readFolder(storedFolder.path).record.unfinished?.isOnlyChecking === true)
    storeRecord(storedFolder.path, { unfinished: undefined });
  const now = readFolder(storedFolder.path);
  const lines = new Set(["Done.", ...(plan.lastWords ?? []), ...anyGatewayWords(now)]);
  if (!isEmpty) for (const line of lines) site.say(line);
  requireNoneLeftOut(now, context.folder);
}

/** Throws ToolError. */
export async function runProcedure<Flags extends RunFlags>(
  procedure: Procedure<Flags>,
  path: string,
  flags: Flags,
  site: Site,
): Promise<void> {
  const storedFolder = readFolder(path);
  await checkFolder(storedFolder, site);
  requireNoRescue(procedure, storedFolder);
  let folder = procedure.target?.(storedFolder, flags, site) ?? storedFolder;
  if (folder !== storedFolder) await checkFolder(folder, site);
  const debian =
    flags.package === undefined ? undefined : await readPackage(flags.package, site.system);
  const sessions = new Map<string, MachineSession>();
  const cluster = site.openCluster(folder);
  try {
    // One after the other: ssh may ask something, and of two operators one gets all locks.
    for (const machine of folder.machines) {
      const { host } = machine;
      try {
        sessions.set(host, await site.openSession(host));
      } catch (error) {
        if (!(error instanceof MachineLostError)) throw error;
        if (machine.service("gateway") && !procedure.needsGateways)
          folder = folder.leavingOut(host);
        else if (procedure.canLack?.(host, flags) !== true) throw error;
        site.say(error.message);
      }
    }
    requireUnchanged(storedFolder);
    const states = await observeAll({ sessions }, folder);
    await carryOut(procedure, {
      site,
      flags,
      folder,
      storedFolder,
      debian,
      sessions,
      states,
      cluster,
    });
  } finally {
    cluster.close();
    for (const session of sessions.values()) session.close();
  }
}
