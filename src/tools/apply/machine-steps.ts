/** The steps that change one machine. `cluster apply` runs them through SSH, and `cluster install --update` on the machine itself. */
import { isTooOld, OLDEST_PEER, tooOldText, UPGRADE_ADVICE } from "../../base/oldest-peer.ts";
import { FORMATS, formatOfVersion } from "../../base/record/formats.ts";
import {
  endsStart,
  findingText,
  type MachineFinding,
  type MachineFindingName,
} from "../setup/machine-findings.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { MachineFolder } from "./folder/cluster-folder.ts";
import type { MachineService } from "./folder/services.ts";
import { FolderSettings } from "./folder/settings-text.ts";
import type { DebianPackage } from "./machine/debian-package.ts";
import type { MachineSession, MachineState } from "./machine/machine-session.ts";
import { type MachineChange, type ServiceChange, updateOf } from "./machine-change.ts";
import type { ProcedureContext, RunFlags, Site, Step } from "./procedure.ts";
import { requireKnownCommands, requireNodes } from "./refusals.ts";

/** The part of a ProcedureContext that needs no cluster. */
export interface MachineContext extends Pick<ProcedureContext, "sessions" | "debian"> {
  readonly site: Pick<Site, "say">;
  readonly flags: Pick<RunFlags, "despite" | "dryRun">;
}

export const sessionOf = ({ sessions }: MachineContext, { host }: MachineFolder): MachineSession =>
  sessions.get(host)!;

export const installedSettings = ({ files }: MachineState) =>
  new FolderSettings("", files, "dkv.conf");

/** Throws ToolError if the package cannot read a directory of this format. */
export function requireFormat({ version }: DebianPackage, host: string, format = 0): void {
  if (format <= formatOfVersion(version)) return;
  const since = FORMATS.find((row) => row.format === format)?.since;
  // This program does not know which later versions read a format beyond its own.
  if (since === undefined && Bun.semver.order(version, FORMATS.at(-1)!.since) > 0) return;
  throw new ToolError(
    `the data on ${host} has format ${format}, and dkv ${version} reads only up to ${formatOfVersion(version)}`,
    {
      hint: `Take ${since ?? "a later version"}${since ? " or later" : ""}. The only way further back is to export the data, and import it.`,
    },
  );
}

/** Throws ToolError if the machine would have a version that is too old, or would run one beside a later package. */
function requireOldestPeer(
  debian: DebianPackage | undefined,
  host: string,
  state: MachineState,
): void {
  if (debian !== undefined && isTooOld(debian.version))
    throw new ToolError(`the package is ${tooOldText(debian.version)}`, {
      hint: "Take a later package. To go further back, export the data and import it.",
    });
  if (state.version === undefined || !isTooOld(state.version)) return;
  const running = [...state.services]
    .filter(([unit, { activity }]) => unit !== "dkv-zookeeper" && activity !== "stopped")
    .map(([unit]) => unit);
  if (debian !== undefined && running.length === 0) return;
  throw new ToolError(`${host} has ${tooOldText(state.version)}`, {
    hint: `${UPGRADE_ADVICE}.\nFor the first, use dkv cluster apply of ${OLDEST_PEER}. For the second, stop ${running.join(" and ") || "dkv"} on each machine with systemctl, and run: dkv cluster apply --package dkv.deb`,
  });
}

/** Throws ToolError if the machine would have no dkv that can run. */
export function requireProgram(
  { debian }: MachineContext,
  host: string,
  state: MachineState,
): void {
  if (debian === undefined && state.version === undefined)
    throw new ToolError(`${host} has no dkv`, {
      hint: "Add --package dkv.deb, which npm run build makes.",
    });
  requireOldestPeer(debian, host, state);
  if (debian === undefined) return;
  if (debian.architecture !== state.architecture)
    throw new ToolError(
      `the package is for ${debian.architecture}, and ${host} is ${state.architecture}`,
      {
        hint: "Build it on a machine of that kind.",
      },
    );
  for (const { format } of state.services.values()) requireFormat(debian, host, format);
}

export function packageSteps(
  context: MachineContext,
  { machine, state, needsPackage }: MachineChange,
): Step[] {
  if (!needsPackage) return [];
  const debian = context.debian!;
  const former = state.version === debian.version ? "another build" : state.version;
  const run = async () => {
    const session = sessionOf(context, machine);
    // A command may have raised the format since the plan.
    for (const service of machine.services)
      requireFormat(debian, machine.host, (await session.observeService(machine, service)).format);
    await session.installPackage(debian, machine);
  };
  return [
    {
      title: `${machine.host}: install dkv ${debian.version}${former ? ` in place of ${former}` : ""}`,
      run,
    },
  ];
}

/** These findings hold on an empty machine, too: the package fixes none of them. */
const WITHOUT_PACKAGE: readonly MachineFindingName[] = [
  "folder-incomplete",
  "settings-refused",
  "tls-files-refused",
  "certificate-untrusted",
  "redis-files-unread",
];

function obstaclesAmong(findings: readonly MachineFinding[], { flags }: MachineContext) {
  return findings.filter((each) => endsStart(each) && !flags.despite?.includes(each.name));
}

const isBackupNew = ({ machine, state }: MachineChange) =>
  state.version === undefined ||
  installedSettings(state).get("backup-to") !== machine.settings.get("backup-to");

/** Returns true if the steps before the machine's check may end the finding. */
function isFixedFirst({ name }: MachineFinding, change: MachineChange): boolean {
  if (change.state.version === undefined) return !WITHOUT_PACKAGE.includes(name);
  return name === "backup-directory-unusable" && isBackupNew(change);
}

/**
 * Has the program that will run check the machines, where no step would do so first: on an empty machine, and in a dry run.
 * Throws ToolError with the obstacles of all machines.
 */
export async function requireStartable(
  context: MachineContext,
  changes: readonly MachineChange[],
): Promise<void> {
  const { debian, flags } = context;
  const obstacles: string[] = [];
  for (const change of changes) {
    const { machine, state, needsPackage, services } = change;
    const isChanged = needsPackage || services.some(({ files }) => files.size > 0);
    const isDue = state.version === undefined ? needsPackage : flags.dryRun === true && isChanged;
    if (!isDue) continue;
    const findings = await sessionOf(context, machine).checkFiles(
      machine,
      needsPackage ? debian : undefined,
    );
    for (const each of obstaclesAmong(findings, context))
      if (!isFixedFirst(each, change)) obstacles.push(findingText(each));
  }
  if (obstacles.length > 0)
    throw new ToolError(obstacles.join("\n"), {
      hint: "No machine was changed. Correct that, and run this command again.",
    });
}

/** Returns the steps up to `check --local`. They install the package only on a machine that has none. Throws ToolError. */
export function checkSteps(context: MachineContext, change: MachineChange): Step[] {
  const { machine, state, needsPackage, services } = change;
  const version = context.debian?.version ?? state.version!;
  requireNodes(machine, state);
  if (!needsPackage && services.every(({ files }) => files.size === 0)) return [];
  requireKnownCommands(machine, version);
  const session = sessionOf(context, machine);
  const isNew = state.version === undefined;
  const backup = machine.backupDirectory;
  const steps = isNew ? packageSteps(context, change) : [];
  if (backup !== undefined && isBackupNew(change))
    steps.push({
      title: `${machine.host}: let dkv write ${backup}`,
      run: () => session.prepareBackup(backup),
    });
  const run = async () => {
    const findings = await session.checkFiles(
      machine,
      needsPackage && !isNew ? context.debian : undefined,
    );
    const obstacles = obstaclesAmong(findings, context);
    if (obstacles.length > 0)
      throw new ToolError(obstacles.map(findingText).join("\n"), { exitCode: EXIT_FAILED });
    for (const { weight, title, advice } of findings)
      context.site.say(`    ${weight}: ${title} ${advice}`);
  };
  return [...steps, { title: `${machine.host}: check its files, ports and mounts`, run }];
}

export function fileSteps(context: MachineContext, change: ServiceChange): Step[] {
  const { machine, service, files, details } = change;
  if (files.size === 0) return [];
  const run = async () => {
    const kept = await sessionOf(context, machine).updateFiles(updateOf(change));
    if (kept !== undefined) context.site.say(`    the former files are in ${kept}`);
  };
  const isFirst =
    details.every((line) => line.endsWith(" is new")) && files.has(service.settingsFile);
  const title = `${machine.host}: write ${[...files.keys()].join(", ")}`;
  return [{ title, details: isFirst ? [] : details, run }];
}

/** Returns the steps that install the package and all files, and start nothing. */
export function installSteps(context: MachineContext, change: MachineChange): Step[] {
  return [
    ...checkSteps(context, change),
    ...(change.state.version === undefined ? [] : packageSteps(context, change)),
    ...change.services.flatMap((each) => fileSteps(context, each)),
  ];
}

/** It checks nothing, and does not wait until the service serves. */
export function startStep(
  context: MachineContext,
  machine: MachineFolder,
  service: MachineService,
  action: "start" | "restart" | "reload" = "start",
): Step {
  return {
    title: `${machine.host}: ${action} ${service.unit}`,
    run: () => sessionOf(context, machine).control(action, service),
  };
}
