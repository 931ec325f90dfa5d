/** Compares a machine with its folder: which files differ, and what each service then needs. It shows no secret. */
import { decodeText } from "../../base/disk/text-file.ts";
import { lookUp } from "../../config/catalogue.ts";
import { plannedLine } from "../../config/sources.ts";
import { readProperties } from "../setup/java-properties.ts";
import { targetOf } from "../setup/machine-files.ts";
import type { MachineFolder } from "./folder/cluster-folder.ts";
import type { MachineService } from "./folder/services.ts";
import { directiveOf, wordsOfLines } from "./folder/settings-text.ts";
import { type DebianPackage, sha256Of } from "./machine/debian-package.ts";
import type {
  FileUpdate,
  MachineState,
  OwedWork,
  ServiceState,
} from "./machine/machine-session.ts";

const LINES_SHOWN_MAX = 12;
/** Only a new cluster reads it, so its change needs no restart. */
const FIRST_START_ONLY = "cluster-mode";

export interface ServiceChange {
  readonly machine: MachineFolder;
  readonly service: MachineService;
  readonly state: ServiceState;
  /** The files that differ, by name. Undefined: the folder has lost a file that was applied. */
  readonly files: ReadonlyMap<string, Buffer | undefined>;
  /** The differences, for the plan. */
  readonly details: readonly string[];
  readonly work: OwedWork | "start" | undefined;
  /** Of a machine's first node: the others. They share files, so the first one has the `files` and `details` of all. */
  readonly siblings?: readonly ServiceChange[];
}

export interface MachineChange {
  readonly machine: MachineFolder;
  readonly state: MachineState;
  readonly needsPackage: boolean;
  readonly services: readonly ServiceChange[];
}

export interface ChangeOptions {
  readonly debian?: DebianPackage | undefined;
  /** Returns true if SIGHUP makes the service read this file again. Default: every change needs a restart. */
  readonly canReload?: ((name: string) => boolean) | undefined;
}

interface Setting {
  /** Equal for two lines that mean the same. */
  readonly meaning: string;
  readonly shown: string;
  readonly needsRestart: boolean;
}

/** Returns undefined for a file that has no lines of settings. */
function settingsOf(name: string, content: Buffer): Setting[] | undefined {
  if (name === "zoo.cfg")
    return readProperties(content).map(({ key, value }) => ({
      meaning: `${key}=${value}`,
      shown: `${key}=${/password|secret|digest/i.test(key) ? "***" : value}`,
      needsRestart: true,
    }));
  if (!name.endsWith(".conf")) return undefined;
  return wordsOfLines(decodeText(content)).flatMap((words, at) => {
    const [word, ...args] = words ?? [`unreadable ${at}`];
    if (word === undefined) return [];
    const directive = directiveOf(word);
    const isKnown =
      lookUp(directive) !== undefined || /^(include|user|rename-command)$/.test(directive);
    const line = { name: directive, args, place: "", source: "file" } as const;
    return {
      meaning: JSON.stringify([directive, ...args]),
      shown: isKnown ? plannedLine(line) : `(line ${at + 1})`,
      needsRestart: directive !== FIRST_START_ONLY,
    };
  });
}

/** Returns the lines for the plan, and whether the service has to read the file again. */
function compareFile(name: string, state: MachineState, wanted: Buffer | undefined) {
  const installed = state.files.get(name);
  const path = targetOf(name);
  if (installed === undefined) return { lines: [`${path} is new`], matters: true };
  if (wanted === undefined) return { lines: [`${path} is no longer in the folder`], matters: true };
  const applied = state.applied.get(name);
  const isEdited = applied !== undefined && applied !== sha256Of(installed);
  const head = isEdited
    ? `${path} was changed on the machine, and the folder undoes that`
    : `${path} differs`;
  const [before, after] = [settingsOf(name, installed), settingsOf(name, wanted)];
  if (before === undefined || after === undefined) return { lines: [head], matters: true };
  const only = (sign: string, own: Setting[], other: Setting[]) =>
    own
      .filter(({ meaning }) => !other.some((each) => each.meaning === meaning))
      .map(({ shown }) => `  ${sign} ${shown}`);
  const lines = [...only("-", before, after), ...only("+", after, before)];
  const effect = (all: Setting[]) =>
    all.flatMap((it) => (it.needsRestart ? it.meaning : [])).join("\n");
  const matters = effect(before) !== effect(after);
  if (lines.length === 0)
    return {
      lines: [`${head}: only in ${matters ? "the order of its lines" : "comments or spaces"}`],
      matters,
    };
  const more = lines.length - LINES_SHOWN_MAX;
  return {
    lines: [head, ...lines.slice(0, LINES_SHOWN_MAX), ...(more > 0 ? [`  and ${more} more`] : [])],
    matters,
  };
}

function hasOtherProgram(
  { programFiles }: MachineService,
  state: MachineState,
  debian?: DebianPackage,
) {
  return (
    debian !== undefined &&
    programFiles.some((it) => state.programs.get(it) !== debian.files.get(it))
  );
}

function compareService(
  machine: MachineFolder,
  service: MachineService,
  machineState: MachineState,
  { debian, canReload }: ChangeOptions,
): ServiceChange {
  const state = machineState.services.get(service.unit)!;
  const names = [...new Set([...machine.files.keys(), ...machineState.applied.keys()])].filter(
    (name) => {
      const [wanted, installed] = [machine.files.get(name), machineState.files.get(name)];
      return (
        service.reads(name) &&
        (wanted && installed ? !wanted.equals(installed) : wanted !== installed)
      );
    },
  );
  const compared = names.map((name) => ({
    name,
    ...compareFile(name, machineState, machine.files.get(name)),
  }));
  const read = compared.filter(({ matters }) => matters);
  const needsRestart =
    state.owed === "restart" ||
    hasOtherProgram(service, machineState, debian) ||
    read.some(({ name }) => canReload?.(name) !== true);
  const needsReload = read.length > 0 || state.owed === "reload";
  const workOf = (): ServiceChange["work"] => {
    if (state.activity === "stopped") return "start";
    if (needsRestart || (needsReload && state.activity === "starting")) return "restart";
    if (needsReload) return "reload";
    if (!state.isEnabled) return "start";
    return state.activity === "starting" ? "check" : state.owed;
  };
  const files = new Map(names.map((name) => [name, machine.files.get(name)]));
  return {
    machine,
    service,
    state,
    files,
    details: compared.flatMap(({ lines }) => lines),
    work: workOf(),
  };
}

function withSharedFiles(changes: readonly ServiceChange[], state: MachineState): ServiceChange[] {
  const nodes = changes.filter(({ service }) => service.kind === "node");
  const [first, ...siblings] = nodes;
  return changes.map((change) => {
    if (siblings.includes(change)) return { ...change, files: new Map(), details: [] };
    if (change !== first || siblings.length === 0) return change;
    const files = new Map(nodes.flatMap((each) => [...each.files]));
    const details = [...files].flatMap(([name, wanted]) => compareFile(name, state, wanted).lines);
    return { ...change, files, details, siblings };
  });
}

export function compareMachine(
  machine: MachineFolder,
  state: MachineState,
  options: ChangeOptions,
): MachineChange {
  const { debian } = options;
  const needsPackage =
    debian !== undefined &&
    (debian.version !== state.version ||
      machine.services.some((it) => hasOtherProgram(it, state, debian)));
  const services = machine.services.map((each) => compareService(machine, each, state, options));
  return { machine, state, needsPackage, services: withSharedFiles(services, state) };
}

/** Returns true for a node that has never run, beside one that has. It starts last, when the others have made room. */
export function isAddedNode(change: ServiceChange, all: readonly ServiceChange[]): boolean {
  const { machine, state } = change;
  const nodes = all.filter((it) => it.machine === machine && it.service.kind === "node");
  const isNew = state.activity === "stopped" && !state.isEnabled && !state.hasData;
  return isNew && nodes.includes(change) && nodes.some((it) => it.state.hasData);
}

/** Returns the update that installs a service's files. Each of them then counts as applied, also one that was equal. */
export function updateOf(change: ServiceChange): FileUpdate {
  const { machine, files, siblings = [] } = change;
  const readers = [change, ...siblings];
  const own = [...machine.files].filter(([name]) =>
    readers.some(({ service }) => service.reads(name)),
  );
  const hashes = own.map(([name, content]) => [name, sha256Of(content)] as const);
  const owed = readers.flatMap(({ service, work }) =>
    work === "restart" || work === "reload" ? [[service.unit, work] as const] : [],
  );
  return { files, applied: new Map(hashes), owed: new Map(owed) };
}
