/**
 * The configuration of a running server: every directive's value, checked and typed; what CONFIG GET, SET and
 * REWRITE do, with Redis's words for what clients get wrong. Texts of errors come without the leading `-`.
 *
 * Invariant: every directive of the catalogue has a value, whether it was given or not.
 */

import { existsSync, readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { isText } from "../base/disk/text-file.ts";
import { StartupError } from "../base/errors.ts";
import { matchesGlob } from "../base/text/glob.ts";
import {
  ALL_NAMES,
  type CatalogueEntry,
  defaultArguments,
  lookUp,
  REDACTED,
  RENAME_COMMAND,
  USER,
} from "./catalogue.ts";
import {
  type ConfigValues,
  DIRECTIVE_NAMES,
  type DirectiveName,
  type DirectiveValues,
} from "./directives.ts";
import { isIgnoredName, LACKING, whyLacking } from "./ignored-directives.ts";
import { readImageVariables } from "./image-variables.ts";
import type { Parsed } from "./kinds.ts";
import {
  BUDGET_BYTES_MIN,
  BUDGET_RAISED,
  defaultBudgetBytes,
  LOADED_BYTES_MIN,
  type MachineView,
  memoryLimitBytes,
  thisMachine,
} from "./memory-limit.ts";
import { isFileOfSecret, looksLikePath, NO_SUCH_FILE } from "./mistakes/misplaced-secrets.ts";
import { refuseEmptySecrets, refuseSecondSecretAlone } from "./mistakes/missing-protection.ts";
import {
  directivesOfModule,
  directiveTextOf,
  optionTextOf,
  SEARCH_OPTIONS,
} from "./module-directives.ts";
import { quoteArgument } from "./quoting.ts";
import { type RenamedCommand, readRenames } from "./renamed-commands.ts";
import { type Change, replaceFile, rewriteContent } from "./rewrite.ts";
import {
  type Assignment,
  configurationError,
  displayLine,
  readFileSource,
  readFlags,
  refusal,
  refuseMisplacedSecret,
  STDIN,
} from "./sources.ts";
import { readEnvironment } from "./variables.ts";

export interface ConfigSources {
  /** Arguments behind the program's name. */
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly machine?: MachineView;
  /** Returns the path at which this process finds an included file. Default: the one that is written. */
  locate?(pattern: string): string;
}

type Listener<T> = (value: T) => void;

interface ChangeCheck {
  readonly names: readonly string[];
  apply(planned: ConfigValues): string | undefined;
}

interface Slot {
  readonly entry: CatalogueEntry;
  value: unknown;
  /** Whether a file has it that the configuration file includes. */
  isIncluded: boolean;
  /** What the environment or the command line gave, which counts again at the next start. */
  outside: { readonly place: string; readonly text: string } | undefined;
}

function parseArguments(
  entry: CatalogueEntry,
  args: readonly string[],
  previous: unknown,
): Parsed<unknown> {
  return entry.kind.parse(args, previous);
}

function setFailed(name: string, problem: string): string {
  return `ERR CONFIG SET failed (possibly related to argument '${name}') - ${problem}`;
}

function initialSlots(): Map<string, Slot> {
  const slots = new Map<string, Slot>();
  for (const name of ALL_NAMES) {
    const entry = lookUp(name)!;
    if (slots.has(entry.name)) continue;
    const parsed = parseArguments(entry, defaultArguments(entry), undefined);
    if ("error" in parsed) throw new Error(`default of ${name}: ${parsed.error}`);
    slots.set(entry.name, {
      entry,
      value: parsed.value,
      isIncluded: false,
      outside: undefined,
    });
  }
  return slots;
}

/** A value that is not valid counts as `ignore`: the constructor reports it. */
function imageModeOf(assignments: readonly Assignment[]): DirectiveValues["image-variables"] {
  const entry = lookUp("image-variables")!;
  const given = assignments.findLast(({ name }) => lookUp(name)?.name === entry.name);
  const parsed = parseArguments(entry, given?.args ?? defaultArguments(entry), undefined);
  return "value" in parsed ? (parsed.value as DirectiveValues["image-variables"]) : "ignore";
}

function moduleDirectivesOf({ name, args }: Assignment) {
  return name.toLowerCase() === "loadmodule" ? directivesOfModule(args) : undefined;
}

/** The arguments of modules come first, so a directive wins wherever it is. CONFIG REWRITE treats them like an included file. */
function withModuleArguments(assignments: readonly Assignment[]): Assignment[] {
  const given = assignments.flatMap((line) =>
    (moduleDirectivesOf(line) ?? []).map(
      (directive): Assignment => ({ ...directive, place: line.place, source: "include" }),
    ),
  );
  return [...given, ...assignments];
}

/** Returns true for a line that has no effect, and no value that CONFIG GET could show. */
function isOnlyForFiles(assignment: Assignment): boolean {
  const name = assignment.name.toLowerCase();
  if (lookUp(name) !== undefined) return false;
  return isIgnoredName(name) || moduleDirectivesOf(assignment) !== undefined;
}

/** Throws StartupError for a value that dkv would not honour. */
function refuseLacking(assignment: Assignment): void {
  const { name, args, place } = assignment;
  const problem = whyLacking(lookUp(name)?.name ?? name.toLowerCase(), args.join(" "));
  if (problem !== undefined)
    throw configurationError(place, displayLine(assignment), `${problem}. Remove this setting`);
}

/** Throws StartupError for a variable or flag whose bytes were no UTF-8. The reader of a file has checked its lines. */
function refuseOtherEncodings(assignments: readonly Assignment[]): void {
  const other = assignments.find(({ isInFile, args }) => !isInFile && !args.every(isText));
  const problem = "This value is not text in UTF-8: convert it, or give random bytes as base64";
  if (other !== undefined) throw configurationError(other.place, displayLine(other), problem);
}

/** Throws StartupError for a secret in place of its file, which later messages would repeat as a path. */
function refuseSecretsAsFiles(config: Config): void {
  for (const name of DIRECTIVE_NAMES) {
    const value = config.get(name);
    if (!name.endsWith("-file") || !isFileOfSecret(name) || value === "") continue;
    if (!looksLikePath(`${value}`) && !existsSync(resolve(config.get("dir"), `${value}`)))
      throw new StartupError(`${name} (${config.originOf(name)?.place}) ${NO_SUCH_FILE}`);
  }
}

const SECRET_FILE_VARIABLE = /^(DKV|REDIS|VALKEY)_\w*(PASS|SECRET|AUTH)\w*_FILE$/;

export function isPipe(file: string): boolean {
  try {
    return !statSync(file).isFile();
  } catch {
    // The attempt to read it has the better message.
    return false;
  }
}

/** A pipe that is read again is empty, or blocks. Throws StartupError. */
export function comesFromPipe({ argv, environment }: ConfigSources): boolean {
  const { file } = readFlags(argv);
  if (file === STDIN || (file !== undefined && isPipe(file))) return true;
  return Object.entries(environment).some(
    ([name, path = ""]) => SECRET_FILE_VARIABLE.test(name) && isPipe(path),
  );
}

/** Returns the reason why a new start would not get a configuration from these sources; undefined if it would. */
export function whyNoReload(sources: ConfigSources): string | undefined {
  try {
    if (comesFromPipe(sources)) return "its configuration came from standard input or a pipe";
    Config.load(sources);
    return undefined;
  } catch (error) {
    if (!(error instanceof StartupError)) throw error;
    // The message may show a line with a secret.
    return "its configuration has an error now, or a file of it is missing";
  }
}

export class Config {
  /** Absolute path of the configuration file; undefined without one or when it was standard input. */
  readonly file: string | undefined;
  /** What should be logged once at start: directives without effect and the like. */
  readonly warnings: readonly string[];
  /** The directories at which dkv's image expects a volume; empty outside the image. */
  readonly imageVolumes: readonly string[];
  /** The memory of the container or the machine, or this node's part of it. */
  readonly machineBytes: number;
  readonly #defaultBudgetBytes: number;
  /** What `rename-command` gave, in the order in which it applies. The names are not checked against the commands. */
  readonly renamedCommands: readonly RenamedCommand[];
  /** The `user` lines of all sources. execution/access reads their rules. */
  readonly userLines: Assignment[] = [];
  readonly #slots: ReadonlyMap<string, Slot>;
  /** Invariant: holds the value of every directive in #slots; read by constant name, so a plain object. */
  readonly #values: Record<string, unknown> = {};
  /** The last assignment of each canonical name that a source gave at the start. */
  readonly #given = new Map<string, Assignment>();
  /** Canonical names that CONFIG SET changed since the start. */
  readonly #changed = new Set<string>();
  /** The values that the sources had when they were last read, or written by CONFIG REWRITE. */
  readonly #ofSources: Record<string, unknown>;
  readonly #listeners = new Map<string, Listener<unknown>[]>();
  readonly #checks: ChangeCheck[] = [];
  /** Why directives that can be set elsewhere cannot be set in this process. */
  readonly #frozen = new Map<string, string>();

  /** Reads all sources. Throws StartupError for whatever is wrong with one of them. */
  static load(sources: ConfigSources): Config {
    const flags = readFlags(sources.argv);
    const environment = readEnvironment(sources.environment);
    const fromFile = flags.file === undefined ? [] : readFileSource(flags.file, sources.locate);
    const own = [...fromFile, ...environment.assignments, ...flags.assignments];
    const image = readImageVariables(sources.environment, imageModeOf(own), own);
    const assignments = [...image.assignments, ...own];
    refuseOtherEncodings(assignments);
    const config = new Config({
      file: flags.file === STDIN ? undefined : flags.file,
      assignments,
      warnings: [...environment.warnings, ...image.warnings],
      machine: sources.machine ?? thisMachine(),
      imageVolumes: image.volumes,
    });
    refuseEmptySecrets(config, [...environment.unset, ...image.unset], sources.environment);
    refuseSecretsAsFiles(config);
    return config;
  }

  /** Takes assignments that have been read already. Throws StartupError. */
  static of(assignments: readonly Assignment[]): Config {
    return new Config({ file: undefined, assignments, warnings: [], machine: thisMachine() });
  }

  private constructor(options: {
    file: string | undefined;
    assignments: readonly Assignment[];
    warnings: readonly string[];
    machine: MachineView;
    imageVolumes?: readonly string[];
  }) {
    this.file = options.file;
    this.imageVolumes = options.imageVolumes ?? [];
    this.#slots = initialSlots();
    const warnings = [...options.warnings];
    const withoutEffect = new Set<string>();
    const renames: RenamedCommand[] = [];
    for (const assignment of withModuleArguments(options.assignments)) {
      const name = assignment.name.toLowerCase();
      refuseMisplacedSecret(assignment);
      refuseLacking(assignment);
      if (name === RENAME_COMMAND) renames.push(...readRenames(assignment));
      else if (name === USER) this.userLines.push(assignment);
      else if (isOnlyForFiles(assignment)) withoutEffect.add(name);
      else {
        const entry = this.#assign(assignment);
        this.#given.set(entry.name, assignment);
        if (!entry.hasEffect) withoutEffect.add(entry.name);
      }
    }
    if (withoutEffect.size > 0)
      warnings.push(`directives without effect in dkv: ${[...withoutEffect].join(", ")}`);
    for (const [name, slot] of this.#slots) this.#values[name] = slot.value;
    this.#ofSources = { ...this.#values };
    this.machineBytes = Math.floor(memoryLimitBytes(options.machine) / this.get("machine-nodes"));
    this.#defaultBudgetBytes = Math.floor(
      defaultBudgetBytes(options.machine) / this.get("machine-nodes"),
    );
    if (this.memoryBytes < LOADED_BYTES_MIN) warnings.push(BUDGET_RAISED);
    this.renamedCommands = renames;
    refuseSecondSecretAlone(this);
    this.warnings = warnings;
  }

  /** maxmemory, or what was derived for it: the budget of the whole process. */
  get memoryBytes(): number {
    return Math.max(this.get("maxmemory") || this.#defaultBudgetBytes, BUDGET_BYTES_MIN);
  }

  #assign(assignment: Assignment): CatalogueEntry {
    const { name, args, place, source } = assignment;
    const slot = this.#slotOf(name);
    if (slot === undefined) {
      throw configurationError(place, displayLine(assignment), refusal(name));
    }
    const parsed = parseArguments(slot.entry, args, slot.value);
    if ("error" in parsed) {
      throw configurationError(place, displayLine(assignment), parsed.error);
    }
    slot.value = parsed.value;
    if (source === "include") slot.isIncluded = true;
    if (source === "environment" || source === "flags")
      slot.outside = { place, text: slot.entry.kind.format(parsed.value) };
    return slot.entry;
  }

  #slotOf(name: string): Slot | undefined {
    const entry = lookUp(name);
    return entry === undefined ? undefined : this.#slots.get(entry.name);
  }

  /** A directive's typed value. One property read: cheap enough for every command. */
  get<Name extends DirectiveName>(name: Name): DirectiveValues[Name] {
    return (this.#values as DirectiveValues)[name];
  }

  /** Returns the value that the sources are known to have. CONFIG SET alone does not change it. */
  getOfSources<Name extends DirectiveName>(name: Name): DirectiveValues[Name] {
    return (this.#ofSources as DirectiveValues)[name];
  }

  /** Whether the file, the environment or the command line has the directive. */
  isGiven(name: DirectiveName): boolean {
    return this.#given.has(name);
  }

  /** Returns the assignment that gave the directive its value at the start; undefined if it has its default. */
  originOf(name: DirectiveName): Assignment | undefined {
    return this.#given.get(name);
  }

  /** Whether the directive was given, or changed by CONFIG SET. */
  isSet(name: DirectiveName): boolean {
    return this.#given.has(name) || this.#changed.has(name);
  }

  /** Whether CONFIG SET has changed any directive since the start. */
  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /** Whether replies are those of Redis 7.4 or later, where they differ from those of 7.0. */
  get isRedis74(): boolean {
    return this.get("redis-compatibility") !== "7.0";
  }

  /** Whether replies are those of Redis 8.6, where they differ from those of 7.4. */
  get isRedis8(): boolean {
    return this.get("redis-compatibility") === "8";
  }

  /** What CONFIG GET prints for a name, an alias included; undefined for a name that is none. Secrets are masked. */
  getString(name: string): string | undefined {
    const slot = this.#slotOf(name);
    if (slot === undefined) return LACKING.get(name.toLowerCase())?.only;
    const { kind, isSecret, isShownByRedis } = slot.entry;
    const text = kind.format(slot.value);
    return isSecret && !isShownByRedis && text !== "" ? REDACTED : text;
  }

  /** CONFIG GET: names and values for patterns in any case; each once, like Redis. */
  match(patterns: readonly string[]): [string, string][] {
    if (patterns.length === 0) return [];
    const globs = patterns.map((pattern) => pattern.toLowerCase());
    return ALL_NAMES.filter((name) => globs.some((glob) => matchesGlob(glob, name))).map((name) => [
      name,
      this.getString(name)!,
    ]);
  }

  /**
   * CONFIG SET: all of them, or none and the error's text; a value that is undefined is no text. Listeners run after all
   * values are in place. `beforeSet` gets the directives whose values will change, once all are parsed. It may throw.
   */
  set(
    pairs: readonly (readonly [name: string, value: string | undefined])[],
    beforeSet?: (changed: readonly string[]) => void,
  ): string | undefined {
    const error = this.#refusalOfNames(pairs.map(([name]) => name));
    if (error !== undefined) return error;
    const planned = new Map<Slot, unknown>();
    for (const [name, value] of pairs) {
      const problem =
        value === undefined ? "argument must be UTF-8" : this.#plan(name, value, planned);
      if (problem !== undefined) return setFailed(name.toLowerCase(), problem);
    }
    const changes = [...planned].filter(([slot, value]) => !Bun.deepEquals(slot.value, value));
    beforeSet?.(changes.map(([{ entry }]) => entry.name));
    const refused = this.#refusalOfValues(planned);
    if (refused !== undefined) return refused;
    for (const [slot, value] of planned) {
      slot.value = value;
      this.#values[slot.entry.name] = value;
      this.#changed.add(slot.entry.name);
    }
    for (const [slot, value] of planned) {
      for (const listener of this.#listeners.get(slot.entry.name) ?? []) listener(value);
    }
    return undefined;
  }

  /** FT.CONFIG GET: names and values for an option in capitals, or for `*`. */
  matchSearchOptions(wanted: string): [string, string][] {
    return [...SEARCH_OPTIONS].flatMap(([option, name]) => {
      const text = wanted === "*" || wanted === option ? this.getString(name) : undefined;
      return text === undefined ? [] : [[option, optionTextOf(name, text)]];
    });
  }

  /** FT.CONFIG SET of an option in capitals. Returns the error's text, as set() does. */
  setSearchOption(option: string, value: string): string | undefined {
    const name = SEARCH_OPTIONS.get(option);
    if (name !== undefined) return this.set([[name, directiveTextOf(name, value)]]);
    return `Invalid option \`${option}\`: FT.CONFIG GET * lists those that dkv has`;
  }

  /** Adds one value of CONFIG SET to `planned`, or returns its problem. */
  #plan(name: string, value: string, planned: Map<Slot, unknown>): string | undefined {
    const slot = this.#slotOf(name);
    if (slot !== undefined) {
      const previous = slot.entry.kind.isReplacedBySet
        ? undefined
        : (planned.get(slot) ?? slot.value);
      const parsed = parseArguments(slot.entry, [value], previous);
      if ("error" in parsed) return parsed.error;
      planned.set(slot, parsed.value);
    }
    return whyLacking(slot?.entry.name ?? name.toLowerCase(), value);
  }

  /** Takes the value that the cluster has decided for a fixed directive. CONFIG GET shows it; CONFIG REWRITE does not write it. */
  adopt<Name extends DirectiveName>(name: Name, value: DirectiveValues[Name]): void {
    this.#slots.get(name)!.value = value;
    this.#values[name] = value;
  }

  /** Takes values that the sources have now, also for fixed directives. Listeners run after all values are in place. */
  renew(values: Partial<DirectiveValues>): void {
    const names = Object.keys(values) as DirectiveName[];
    for (const name of names) {
      this.adopt(name, values[name]!);
      this.#ofSources[name] = values[name];
      this.#changed.delete(name);
    }
    for (const name of names)
      for (const listener of this.#listeners.get(name) ?? []) listener(values[name]);
  }

  /** From now on CONFIG SET refuses the directive, and says why. */
  freeze(name: DirectiveName, reason: string): void {
    this.#frozen.set(name, reason);
  }

  /** As Redis, which looks at all names before any value; two names of one directive are two to it. */
  #refusalOfNames(names: readonly string[]): string | undefined {
    const seen = new Set<string>();
    for (const name of names) {
      const entry = this.#slotOf(name)?.entry;
      if (entry === undefined && LACKING.has(name.toLowerCase())) continue;
      if (entry === undefined)
        return `ERR Unknown option or number of arguments for CONFIG SET - '${name.split("\0", 1)[0]}'`;
      if (entry.isImmutable) return setFailed(name, "can't set immutable config");
      const frozen = this.#frozen.get(entry.name);
      if (frozen !== undefined) return setFailed(name, frozen);
      if (seen.has(name.toLowerCase())) return setFailed(name, "duplicate parameter");
      seen.add(name.toLowerCase());
    }
    return undefined;
  }

  /**
   * Calls `apply` once for a CONFIG SET that has some of `names`, before any value changes. If it returns a problem, CONFIG SET
   * fails with that.
   */
  beforeChange(names: readonly DirectiveName[], apply: ChangeCheck["apply"]): void {
    this.#checks.push({ names, apply });
  }

  #refusalOfValues(planned: ReadonlyMap<Slot, unknown>): string | undefined {
    const changes = Object.fromEntries(
      [...planned].map(([{ entry }, value]) => [entry.name, value]),
    );
    for (const { names, apply } of this.#checks) {
      const first = Object.keys(changes).find((name) => names.includes(name));
      if (first === undefined) continue;
      const values = { ...this.#values, ...changes } as DirectiveValues;
      const problem = apply({ get: (name) => values[name], isGiven: (name) => this.isGiven(name) });
      if (problem !== undefined) return setFailed(first, problem);
    }
    return undefined;
  }

  /** Calls `listener` with the new value after every CONFIG SET of the directive. */
  onChange<Name extends DirectiveName>(
    name: Name,
    listener: Listener<DirectiveValues[Name]>,
  ): void {
    const list = this.#listeners.get(name) ?? [];
    list.push(listener as Listener<unknown>);
    this.#listeners.set(name, list);
  }

  /**
   * CONFIG REWRITE: writes what CONFIG SET changed into the file. Values of the environment and the command line
   * are not copied there: they apply again at the next start. If they will undo a change, that is the error. The error's
   * text, or undefined. `userLines` replace the `user` lines of the file.
   */
  rewrite(userLines?: readonly string[]): string | undefined {
    if (this.file === undefined) return "ERR The server is running without a config file";
    const changes = new Map<string, Change>();
    for (const name of this.#changed) changes.set(name, this.#changeOf(this.#slots.get(name)!));
    const getsSecret =
      (userLines?.length ?? 0) > 0 ||
      [...changes].some(([name, { isDefault }]) => lookUp(name)!.isSecret && !isDefault);
    try {
      replaceFile(
        this.file,
        rewriteContent(readFileSync(this.file), changes, userLines),
        getsSecret,
      );
    } catch (cause) {
      return `ERR Rewriting config file: ${(cause as Error).message}`;
    }
    for (const name of this.#changed)
      if (this.#slots.get(name)!.outside === undefined) this.#ofSources[name] = this.#values[name];
    return this.#undoneAtNextStart();
  }

  #undoneAtNextStart(): string | undefined {
    const undone = [...this.#changed].flatMap((name) => {
      const { entry, value, outside } = this.#slots.get(name)!;
      if (outside === undefined || outside.text === entry.kind.format(value)) return [];
      return [`'${name}' (${outside.place})`];
    });
    if (undone.length === 0) return undefined;
    return `ERR The config file is written, but the next start brings back another value of ${undone.join(", ")}: change it there too`;
  }

  #changeOf(slot: Slot): Change {
    const { entry, value } = slot;
    const text = entry.kind.format(value);
    const initial = parseArguments(entry, defaultArguments(entry), undefined);
    const words = entry.kind.isList && text !== "" ? text : quoteArgument(text);
    return {
      line: `${entry.name} ${words}`,
      isIncluded: slot.isIncluded,
      isDefault: "value" in initial && entry.kind.format(initial.value) === text,
    };
  }
}
