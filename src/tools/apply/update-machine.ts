/** `cluster install --update`: the steps of `cluster apply` for this machine alone. The caller checks the cluster before and after. */
import { basename, resolve } from "node:path";
import { ToolError } from "../tool-error.ts";
import { checkMachineFolder } from "./folder/check-folder.ts";
import { MachineFolder } from "./folder/cluster-folder.ts";
import { readMachineFiles } from "./folder/folder-store.ts";
import { readPackage } from "./machine/debian-package.ts";
import { compareMachine, isAddedNode, type ServiceChange } from "./machine-change.ts";
import { installSteps, requireProgram, requireStartable, startStep } from "./machine-steps.ts";
import { realSite, type SiteEnvironment } from "./real-site.ts";
import { requireOwnMachine } from "./refusals.ts";
import { printPlan, runSteps } from "./run-procedure.ts";

export interface UpdateFlags {
  readonly package?: string;
  readonly dryRun?: boolean;
  readonly addressCheck: boolean;
}

/** Its last line begins with `Changed` or `Unchanged`. Throws ToolError. */
export async function updateMachine(
  path: string,
  flags: UpdateFlags,
  environment: SiteEnvironment,
): Promise<void> {
  const { system } = environment;
  if (!system.isRoot()) throw new ToolError("only root can install", { hint: "Use sudo." });
  const site = realSite(environment, () => ["sh"]);
  const machine = new MachineFolder(basename(resolve(path)), path, readMachineFiles(path));
  if (machine.services.length === 0)
    throw new ToolError(`${path} has no dkv.conf`, {
      hint: "Give the folder that dkv cluster init has named after this machine.",
    });
  await checkMachineFolder(machine, site);
  const { host } = machine.endpoint;
  if (flags.addressCheck && !machine.service("gateway") && !(await system.isOwnHost(host)))
    throw new ToolError(`the folder is for ${host}, which does not lead to this machine`, {
      hint: "Take this machine's folder, or correct DNS. Behind NAT, add --no-address-check.",
    });
  const debian = flags.package === undefined ? undefined : await readPackage(flags.package, system);
  const session = await site.openSession(machine.host);
  try {
    const context = {
      site,
      flags: { dryRun: flags.dryRun === true },
      debian,
      sessions: new Map([[machine.host, session]]),
    };
    const state = await session.observe(machine);
    requireOwnMachine(machine, state);
    requireProgram(context, machine.host, state);
    const change = compareMachine(machine, state, { debian });
    const isAdded = (each: ServiceChange) => isAddedNode(each, change.services);
    // A node's handover needs ZooKeeper, so the node restarts first.
    const starts = change.services
      .toReversed()
      .sort((a, b) => Number(isAdded(a)) - Number(isAdded(b)))
      .flatMap(({ service, work }) =>
        work === undefined || work === "check" ? [] : startStep(context, machine, service, work),
      );
    const steps = [...installSteps(context, change), ...starts];
    await requireStartable(context, [change]);
    printPlan({ notes: [], steps }, site);
    if (steps.length === 0) return site.say("Unchanged: this machine matches its folder.");
    if (flags.dryRun === true) return site.say("Unchanged: this was a dry run.");
    await runSteps(steps, site);
    for (const service of machine.services) await session.settle(service);
    site.say("Changed. Before the next machine, run: dkv cluster check --wait 5m");
  } finally {
    session.close();
  }
}
