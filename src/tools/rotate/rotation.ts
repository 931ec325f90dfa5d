/**
 * A rotation changes a secret in three rounds: accept both, use the new, drop the old. Each round is
 *
 *     store the folder, with the round's number ─► make the machines match it ─► make sure that each node has it in force
 *
 * Invariant: each machine has the folder's round or the one before, and machines that are one round apart work together. So a
 * killed run continues, and any other procedure may bring a machine to the folder's round meanwhile.
 *
 * Beside the folder's `password`, `backup.key` or `ca.key`, a file `<name>.also` has the other one until the rotation ends.
 */

import { SECRET_NAMES } from "../../base/secrets.ts";
import { listText } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import type { ClusterFolder, FolderEdits, MachineFolder } from "../apply/folder/cluster-folder.ts";
import { differingPaths, storeFolder } from "../apply/folder/folder-store.ts";
import { directiveOf, wordsOfLines } from "../apply/folder/settings-text.ts";
import { anyGatewayWords } from "../apply/gateways.ts";
import { compareMachine } from "../apply/machine-change.ts";
import { requireMachines } from "../apply/match-folder.ts";
import type {
  Procedure,
  ProcedureContext,
  ProcedurePlan,
  RunFlags,
  Step,
} from "../apply/procedure.ts";
import { requireSameSecrets } from "../apply/refusals.ts";
import { observeAll, rollSteps } from "../apply/rolling.ts";
import { checkCluster, waitUntil } from "../apply/waiting.ts";
import { ToolError } from "../tool-error.ts";
import { type InForce, waitUntilInForce } from "./in-force.ts";

export interface RotateFlags extends RunFlags {
  readonly finish?: boolean;
  /** Further names for the certificates. */
  readonly name?: readonly string[];
  /** The content of `--password-file`. */
  readonly password?: string;
}

export type RotateContext = ProcedureContext<RotateFlags>;

export interface Round {
  readonly title: string;
  /** Returns the edits that lead from the round before to this one. */
  edit(context: RotateContext): FolderEdits;
  /** Returns the steps that follow once the nodes have the round in force. */
  after?(context: RotateContext): Step[];
}

export interface Rotation {
  /** The word after `cluster rotate`. */
  readonly name: string;
  readonly rounds: readonly Round[];
  /** Clients have to change after this round, which counts from 1. `words` tells how. */
  readonly pause?: {
    readonly round: number;
    words(folder: ClusterFolder): string[];
    /** Default: always. */
    isNeeded?(folder: ClusterFolder): boolean;
  };
  /** Findings that the rotation fixes, so they stop no step. */
  readonly fixes?: readonly string[];
  /** Undefined if nodes keep nothing of it in memory. */
  readonly inForce?: InForce;
  /** Throws ToolError if the rotation cannot begin. */
  requireStart(context: RotateContext): Promise<void> | void;
  /** Throws ToolError if the options ask for something else than the rotation that has begun. */
  requireSameWish?(context: RotateContext): void;
  /** Returns the edits after the last round, and the last words. */
  end(context: RotateContext): { edits: FolderEdits; words: string[] };
}

const READ_AT_SIGHUP = /^(node\.key|node\.pem|ca\.pem|backup\.key(\.also)?)$/;

const commandFor = (verb: string, { path }: ClusterFolder) =>
  `dkv cluster ${verb} ${shellWord(path)}`;

/** Returns the settings of a file, without those that SIGHUP reads. */
function restartingLines({ files }: Pick<MachineFolder, "files">, name: string): string {
  const isRead = (word: string) => SECRET_NAMES.some((it) => it === directiveOf(word));
  const lines = wordsOfLines(`${files.get(name) ?? ""}`);
  return JSON.stringify(lines.filter((words) => words?.length !== 0 && !isRead(words?.[0] ?? "")));
}

/** ZooKeeper restarts for its files: 3.8.0 never reads those of its client port again. */
function canReload({ folder, states }: RotateContext, name: string): boolean {
  if (!name.endsWith(".conf")) return READ_AT_SIGHUP.test(name);
  return folder.machines.every(
    (it) => restartingLines(it, name) === restartingLines(states.get(it.host)!, name),
  );
}

/** Throws ToolError unless each machine has its data. A new rotation also needs the folder's files there. */
function requireReady(context: RotateContext, isNew: boolean): void {
  const { folder, states } = context;
  const apply = commandFor("apply", folder);
  for (const machine of folder.machines) {
    const { host } = machine;
    const state = states.get(host)!;
    const { services } = compareMachine(machine, state, {});
    const isEmpty = services.some((it) => it.service.dataDirectory && !it.state.hasData);
    if (state.version === undefined || isEmpty)
      throw new ToolError(`${host} is not set up`, { hint: `First run: ${apply}` });
    if (isNew && services.some((it) => it.files.size > 0 || it.state.owed === "restart"))
      throw new ToolError(`${host} does not run what ${machine.path} has`, {
        hint: `First run: ${apply}`,
      });
  }
  requireMachines(context);
}

/** Returns a line for each group of machines whose files change alike. */
function changesBetween(before: ClusterFolder, after: ClusterFolder): string[] {
  const workOf = ({ host, files, services }: MachineFolder) => {
    const names = differingPaths(before.machine(host)!.files, files);
    const actions = services
      .filter(({ reads }) => names.some(reads))
      .map(({ kind, unit }) =>
        kind === "zookeeper" ? `restart ${unit} in turn` : `reload ${unit}`,
      );
    return names.length === 0 ? "" : [`write ${listText(names)}`, ...actions].join("; ");
  };
  return [...Map.groupBy(after.machines, workOf)].flatMap(([work, machines]) =>
    work === "" ? [] : `${machines.map(({ host }) => host).join(", ")}: ${work}`,
  );
}

/** `context.folder` has the round, and `before` is on disk by then. */
function roundSteps(rotation: Rotation, context: RotateContext, before: ClusterFolder): Step[] {
  const { folder } = context;
  const { rounds, inForce } = rotation;
  const number = folder.record.rotation!.round;
  const { title, after } = rounds[number - 1]!;
  const roll = async () => {
    storeFolder(folder);
    const now = { ...context, states: await observeAll(context, folder) };
    return await rollSteps(now, { canReload: (name) => canReload(now, name) });
  };
  const confirm = inForce && {
    title: "make sure that each node has this round in force",
    run: () => waitUntilInForce(context, inForce),
  };
  return [
    {
      title: `round ${number} of ${rounds.length}${folder === before ? ", again" : ""}: ${title}`,
      details: changesBetween(before, folder),
      run: roll,
    },
    ...(confirm === undefined ? [] : [confirm]),
    ...(after?.(context) ?? []),
  ];
}

function storeStep(title: string, folder: ClusterFolder): Step {
  return { title, run: async () => void storeFolder(folder) };
}

function pauseWords({ name, pause }: Rotation, folder: ClusterFolder): string[] {
  return [
    ...pause!.words(folder),
    ...anyGatewayWords(folder),
    `Then run: ${commandFor(`rotate ${name}`, folder)} --finish`,
  ];
}

/** Returns the steps from the folder's round up to the pause or the end. */
function planRounds(rotation: Rotation, context: RotateContext): Omit<ProcedurePlan, "notes"> {
  const { name, rounds, pause } = rotation;
  let { folder } = context;
  const begun = folder.record.rotation;
  const steps = begun === undefined ? [] : roundSteps(rotation, context, folder);
  const first = (begun?.round ?? 0) + 1;
  const isPausing =
    pause !== undefined &&
    pause.isNeeded?.(folder) !== false &&
    first <= pause.round + 1 &&
    begun?.isWaiting !== true;
  for (let round = first; round <= (isPausing ? pause.round : rounds.length); round++) {
    const before = folder;
    const edits = rounds[round - 1]!.edit({ ...context, folder });
    folder = folder.with(edits).withRecord({ rotation: { name, round } });
    steps.push(...roundSteps(rotation, { ...context, folder }, before));
  }
  if (isPausing) {
    const waiting = folder.withRecord({ rotation: { name, round: pause.round, isWaiting: true } });
    steps.push(storeStep("stop until the clients have changed", waiting));
    return { steps, lastWords: pauseWords(rotation, folder) };
  }
  const { edits, words } = rotation.end({ ...context, folder });
  const ended = folder.with(edits).withRecord({ rotation: undefined });
  return { steps: [...steps, storeStep("note the end in the folder", ended)], lastWords: words };
}

async function plan(rotation: Rotation, given: RotateContext): Promise<ProcedurePlan> {
  const { name, pause, rounds } = rotation;
  const { folder, flags } = given;
  const despite = [...(flags.despite ?? []), ...(rotation.fixes ?? [])];
  const context = { ...given, flags: { ...flags, despite } };
  const begun = folder.record.rotation;
  if (begun !== undefined && (begun.name !== name || begun.round > rounds.length))
    throw new ToolError(`the rotation of '${begun.name}' has not ended`, {
      hint: `First run: ${commandFor(`rotate ${begun.name}`, folder)}`,
    });
  if (begun === undefined && flags.finish === true)
    return { notes: [`No rotation of '${name}' waits for its end.`], steps: [] };
  if (begun !== undefined) rotation.requireSameWish?.(context);
  if (begun?.isWaiting === true && flags.finish !== true)
    return { notes: pauseWords(rotation, folder), steps: [] };
  if (flags.finish === true && begun?.isWaiting !== true && begun!.round <= pause!.round)
    throw new ToolError("the rotation has not come to the point at which clients can change", {
      hint: `First run: ${commandFor(`rotate ${name}`, folder)}`,
    });
  requireReady(context, begun === undefined);
  await requireSameSecrets(context);
  if (begun !== undefined)
    return { notes: ["This continues a rotation."], ...planRounds(rotation, context) };
  await rotation.requireStart(context);
  const { steps, lastWords = [] } = planRounds(rotation, context);
  const check = {
    title: "wait until the cluster passes its check",
    run: () => waitUntil(context, "a passed check", () => checkCluster(context)),
  };
  return { notes: [], steps: flags.check === false ? steps : [check, ...steps], lastWords };
}

export function procedureOf(rotation: Rotation): Procedure<RotateFlags> {
  return {
    name: `rotate ${rotation.name}`,
    needsGateways: true,
    plan: (context) => plan(rotation, context),
  };
}
