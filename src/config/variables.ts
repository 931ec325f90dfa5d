/**
 * The environment as a source of settings.
 *
 *     DKV_<NAME>=value      dashes become underscores: DKV_MAXCLIENTS, DKV_MIN_FREE_DISK
 *     DKV_<NAME>_FILE=path  for secrets: the value is the file's content
 */
import { readValueFile } from "../base/disk/text-file.ts";
import { StartupError } from "../base/errors.ts";
import { ALL_NAMES, lookUp, nearestName, RENAME_COMMAND } from "./catalogue.ts";
import { looksLikePath, NO_SUCH_FILE } from "./mistakes/misplaced-secrets.ts";
import { splitArguments } from "./quoting.ts";
import { type Assignment, configurationError, reasonOf } from "./sources.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

const VARIABLE_PREFIX = "DKV_";
const FILE_SUFFIX = "_FILE";
/** These belong to the tools, the image and the tests, or tell an application or a build where dkv is. */
const OTHER_VARIABLES =
  /^DKV_(COMMAND|CLI_.*|SOURCE_.*|VOLUMES|INVARIANTS|TEST_.*|FUZZ_.*|MODEL_.*|\w*SEEDS?|REWRITE_GOLDEN|COMPAT_TARGET|CLIENTS|CRASH_STATES|DISK_MATRIX|EVERY_CALL|EXTREME_LARGE|LUA_PROGRAMS|PEERS|REPLICATION_RUNS|SCALE_CALLERS|SESSIONS|URL|URI|HOST|VERSION|IMAGE)$/;
/** Kubernetes sets such variables in every pod beside a Service whose name is dkv or begins with `dkv-`. */
const SERVICE_LINK = /^DKV_(\w+_)?(SERVICE_(HOST|PORT(_\w+)?)|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?)$/;
const SERVICE_PORT = /^DKV_(\w+_)?PORT$/;
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;

export const toVariable = (name: string) =>
  VARIABLE_PREFIX + name.replaceAll("-", "_").toUpperCase();

/** A variable of a directive that is empty, or names an empty file. */
export interface UnsetVariable {
  readonly variable: string;
  readonly directive: string;
}

interface EnvironmentSource {
  readonly assignments: readonly Assignment[];
  readonly unset: readonly UnsetVariable[];
  readonly warnings: readonly string[];
}

/** Returns the content of the file that a variable names. Throws StartupError. */
export function readSecret(variable: string, file: string): string {
  if (!looksLikePath(file)) throw new StartupError(`${variable} ${NO_SUCH_FILE}`);
  try {
    return readValueFile(file);
  } catch (cause) {
    const failure = cause instanceof StartupError ? "" : `cannot read ${file}: `;
    throw new StartupError(`${variable}: ${failure}${reasonOf(cause)}`, { cause });
  }
}

/** Variables with the prefix that are meant for something else. */
function isForeign(variable: string, value: string): boolean {
  if (OTHER_VARIABLES.test(variable) || SERVICE_LINK.test(variable)) return true;
  return SERVICE_PORT.test(variable) && SERVICE_ADDRESS.test(value);
}

const VARIABLES = new Map([...ALL_NAMES, RENAME_COMMAND].map((name) => [toVariable(name), name]));

/** Returns the directive that a variable sets; undefined if there is none. */
function directiveOf(variable: string): string | undefined {
  const direct = VARIABLES.get(variable);
  if (direct !== undefined || !variable.endsWith(FILE_SUFFIX)) return direct;
  const name = VARIABLES.get(variable.slice(0, -FILE_SUFFIX.length));
  return name !== undefined && lookUp(name)?.isSecret === true ? name : undefined;
}

function argumentsOf(variable: string, name: string, value: string): string[] {
  if (!VARIABLES.has(variable)) {
    const secret = readSecret(variable, value);
    // Clients would get the password without it. Only nodes know the cluster's secret, which may be any text.
    if (secret !== secret.trim() && !name.startsWith("cluster-secret"))
      throw new StartupError(`the file of ${variable} begins or ends with white space: remove it`);
    return [secret];
  }
  const isList = name === RENAME_COMMAND || lookUp(name)?.kind.isList === true;
  const args = isList ? splitArguments(value) : [value];
  if (args !== undefined) return args;
  throw configurationError(`environment variable ${variable}`, name, "Unbalanced quotes");
}

function unknownVariable(variable: string): StartupError {
  const name = variable.slice(VARIABLE_PREFIX.length).replaceAll("_", "-");
  const nearest = nearestName(name);
  const isWrong = nearest === undefined || !VARIABLES.has(toVariable(nearest));
  const hint = isWrong ? "Correct it" : `Did you mean ${toVariable(nearest)}? Correct it`;
  return new StartupError(
    `environment variable ${variable} is no directive. ${hint}, or unset it for dkv`,
  );
}

/** Throws StartupError, also for a variable that is no directive: it may be a mistyped request for a password or a volume. */
export function readEnvironment(environment: Environment): EnvironmentSource {
  const assignments: Assignment[] = [];
  const unset: UnsetVariable[] = [];
  const variables = Object.keys(environment)
    .filter((each) => each.startsWith(VARIABLE_PREFIX) && environment[each] !== undefined)
    .sort();
  const foreign = variables.filter((variable) => isForeign(variable, environment[variable]!));
  for (const variable of variables.filter((each) => !foreign.includes(each))) {
    const value = environment[variable]!;
    const name = directiveOf(variable);
    if (name === undefined && value !== "") throw unknownVariable(variable);
    if (name === undefined) continue;
    const args = value === "" ? [] : argumentsOf(variable, name, value);
    if (args.join("") === "") unset.push({ variable, directive: name });
    if (value === "") continue;
    const place = `environment variable ${variable}`;
    const rival = assignments.find((other) => other.name === name);
    if (rival !== undefined)
      throw new StartupError(`${place} and ${rival.place} set the same directive`);
    assignments.push({ name, args, place, source: "environment" });
  }
  // Such a variable may have taken the place of a setting that the container's image or manifest has.
  const warnings = foreign
    .filter((variable) => VARIABLES.has(variable))
    .map(
      (variable) =>
        `environment variable ${variable} describes a Service of Kubernetes and was ignored; enableServiceLinks: false keeps such variables out of the pod`,
    );
  return { assignments, unset, warnings };
}
