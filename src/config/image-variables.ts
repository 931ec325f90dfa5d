/**
 * The variables by which the images of Bitnami, Valkey and Redis Stack are configured: REDIS_PASSWORD, VALKEY_EXTRA_FLAGS and
 * the like. Such a variable is often meant for a client in the same environment, so `image-variables` decides what happens.
 *
 * A variable that contradicts dkv's own sources ends the start. Messages name a variable, and never show its value.
 *
 * dkv's image lists the places of its volumes in DKV_VOLUMES, with colons between them. The first is the default of `dir`.
 */

import { StartupError } from "../base/errors.ts";
import { lookUp, RENAME_COMMAND } from "./catalogue.ts";
import type { DirectiveValues } from "./directives.ts";
import { type Assignment, readFlags } from "./sources.ts";
import { type Environment, readSecret, toVariable, type UnsetVariable } from "./variables.ts";

/** A directive and its arguments. */
type Line = readonly [name: string, ...args: string[]];

interface ImageVariable {
  /** Its counterpart in dkv. Undefined: the variable has flags, or the like. */
  readonly directive?: string;
  /** The values that ask for something. Default: all. */
  readonly when?: RegExp;
  /** `other` returns the value of another variable of the same prefix. Default: the value is that of `directive`. */
  lines?(value: string, other: (suffix: string) => string | undefined): Line[];
}

const PREFIXES = ["REDIS_", "VALKEY_"];
const FILE_SUFFIX = "_FILE";
const YES = /^(yes|true|1)$/i;
const DEFAULT_PORT = "6379";
const TLS_DIRECTIVES = {
  TLS_CERT_FILE: "tls-cert-file",
  TLS_KEY_FILE: "tls-key-file",
  TLS_KEY_FILE_PASS: "tls-key-file-pass",
  TLS_CA_FILE: "tls-ca-cert-file",
  TLS_CA_DIR: "tls-ca-cert-dir",
  TLS_AUTH_CLIENTS: "tls-auth-clients",
};
const NO_REPLICAS =
  "asks for replication, and dkv would be a standalone server. Use the nodes of a plain cluster: see docs/high-availability.md";
const FOR_ANOTHER_PROGRAM =
  "If the variable is meant for another program, set DKV_IMAGE_VARIABLES=ignore";

/** The images split flags at white space, and know no quotes. */
function flagLines(value: string): Line[] {
  const words = value.split(/\s+/).filter((word) => word !== "");
  if (words[0]?.startsWith("--") === false) throw new StartupError("it has to begin with a flag");
  const { assignments } = readFlags(words.map((word) => (/^(""|'')$/.test(word) ? "" : word)));
  return assignments.map(({ name, args }) => [name, ...args]);
}

const tlsLines: ImageVariable["lines"] = (_, other) => {
  const port = other("TLS_PORT_NUMBER") ?? other("TLS_PORT") ?? DEFAULT_PORT;
  const lines: Line[] = [["tls-port", port]];
  if (port === (other("PORT_NUMBER") ?? DEFAULT_PORT)) lines.push(["port", "0"]);
  for (const [suffix, directive] of Object.entries(TLS_DIRECTIVES)) {
    const value = other(suffix);
    if (value !== undefined) lines.push([directive, value]);
  }
  return lines;
};

/** By the name after the prefix, in the order in which they apply. */
const PREFIXED: Readonly<Record<string, ImageVariable>> = {
  PASSWORD: { directive: "requirepass" },
  ACLFILE: { directive: "aclfile" },
  DATA_DIR: { directive: "dir" },
  PORT_NUMBER: { directive: "port" },
  ALLOW_REMOTE_CONNECTIONS: {
    directive: "bind",
    when: /^(no|false|0)$/i,
    lines: () => [["bind", "127.0.0.1", "-::1"]],
  },
  TLS_ENABLED: { directive: "tls-port", when: YES, lines: tlsLines },
  DISABLE_COMMANDS: {
    directive: RENAME_COMMAND,
    lines: (value) => {
      const commands = new Set(value.toLowerCase().match(/[^,\s]+/g));
      return [...commands].map((command) => [RENAME_COMMAND, command, ""]);
    },
  },
  RDB_POLICY: { directive: "save", lines: (value) => [["save", value.replaceAll("#", " ")]] },
  OVERRIDES_FILE: {
    lines: (path) =>
      readFlags(["--include", path]).assignments.map(({ name, args }) => [name, ...args]),
  },
  ARGS: { lines: flagLines },
  EXTRA_FLAGS: { lines: flagLines },
};

const VARIABLES: readonly (ImageVariable & { name: string; prefix: string })[] = [
  {
    name: "ALLOW_EMPTY_PASSWORD",
    prefix: "",
    directive: "protected-mode",
    when: YES,
    lines: () => [["protected-mode", "no"]],
  },
  ...["redisearch", "redistimeseries", "redisbloom"].map((module) => ({
    name: `${module.toUpperCase()}_ARGS`,
    prefix: "",
    lines: (value: string): Line[] => [
      ["loadmodule", `${module}.so`, ...value.trim().split(/\s+/)],
    ],
  })),
  ...PREFIXES.flatMap((prefix) =>
    Object.entries(PREFIXED).map(([suffix, rest]) => ({ name: prefix + suffix, prefix, ...rest })),
  ),
];

/** Two assignments with the same subject decide the same thing. */
function subjectOf({ name, args }: Pick<Assignment, "name" | "args">): string {
  return lookUp(name)?.name ?? `${name} ${args[0]}`.toLowerCase();
}

/** Returns the name under which the variable is set: with `_FILE`, as Bitnami allows for each, or without. */
function spellingOf(environment: Environment, name: string): string | undefined {
  return [name + FILE_SUFFIX, name].find((each) => (environment[each] ?? "") !== "");
}

function read(environment: Environment, name: string): string | undefined {
  const spelling = spellingOf(environment, name);
  if (spelling === undefined) return undefined;
  if (spelling === name) return environment[name];
  return readSecret(spelling, environment[spelling]!);
}

function assignmentsOf(
  environment: Environment,
  variable: (typeof VARIABLES)[number],
): Assignment[] {
  const { name, prefix, directive, when, lines } = variable;
  const value = read(environment, name);
  if (value === undefined || value === "" || when?.test(value) === false) return [];
  const place = `environment variable ${spellingOf(environment, name)}`;
  try {
    const all = lines?.(value, (suffix) => read(environment, prefix + suffix));
    const given: Line[] = all ?? [[directive!, value]];
    return given.map(([first, ...args]) => ({ name: first, args, place, source: "image" }));
  } catch (cause) {
    if (!(cause instanceof StartupError)) throw cause;
    throw new StartupError(`${place}: ${cause.message}`, { cause });
  }
}

/** Reads no file, and refuses no value: the variables may belong to another program. */
function warningsOf(environment: Environment, decided: ReadonlySet<string>): string[] {
  return VARIABLES.flatMap(({ name, directive, when }) => {
    const spelling = spellingOf(environment, name);
    if (spelling === undefined || decided.has(directive ?? "")) return [];
    if (spelling === name && when?.test(environment[name]!) === false) return [];
    const own = directive === undefined ? "give dkv its settings" : `set ${toVariable(directive)}`;
    return `environment variable ${spelling} has no effect: set DKV_IMAGE_VARIABLES=apply, or ${own}. ${FOR_ANOTHER_PROGRAM}`;
  });
}

/** Throws StartupError if a variable would be lost without a word. */
function refuseOverruled(all: Iterable<Assignment>, own: readonly Assignment[]): void {
  const textOf = ({ name, args }: Assignment) => args.slice(lookUp(name) ? 0 : 1).join(" ");
  for (const assignment of all) {
    const winner = own.findLast((each) => subjectOf(each) === subjectOf(assignment));
    if (winner === undefined || textOf(winner) === textOf(assignment)) continue;
    throw new StartupError(
      `${assignment.place} and ${winner.place} give different values for ${lookUp(winner.name)?.name ?? "one setting"}: remove one of them. ${FOR_ANOTHER_PROGRAM}`,
    );
  }
}

/** Returns a text for each variable that asks for replicas which this server would not have. */
function replicaProblems(environment: Environment, decided: ReadonlySet<string>): string[] {
  if (decided.has("replicaof") || decided.has("cluster-enabled")) return [];
  const asksForReplicas = (name: string) =>
    name.endsWith("_NODES")
      ? (environment[name] ?? "") !== ""
      : /^(slave|replica)$/.test(environment[name] ?? "");
  return PREFIXES.flatMap((prefix) => [`${prefix}REPLICATION_MODE`, `${prefix}NODES`])
    .filter(asksForReplicas)
    .map((name) => `environment variable ${name} ${NO_REPLICAS}. ${FOR_ANOTHER_PROGRAM}`);
}

function unsetOf(environment: Environment): UnsetVariable[] {
  return VARIABLES.flatMap(({ name, directive }) => {
    const variable =
      spellingOf(environment, name) ?? [name, name + FILE_SUFFIX].find((it) => it in environment);
    if (variable === undefined || directive === undefined) return [];
    return (read(environment, name) ?? "") === "" ? [{ variable, directive }] : [];
  });
}

interface ImageSource {
  /** They apply before dkv's own. */
  readonly assignments: readonly Assignment[];
  readonly unset: readonly UnsetVariable[];
  readonly warnings: readonly string[];
  readonly volumes: readonly string[];
}

/** Throws StartupError only in the mode `apply`. */
export function readImageVariables(
  environment: Environment,
  mode: DirectiveValues["image-variables"],
  own: readonly Assignment[],
): ImageSource {
  const volumes = environment["DKV_VOLUMES"]?.match(/[^:]+/g) ?? [];
  const defaults = volumes.slice(0, 1).map(
    (volume): Assignment => ({
      name: "dir",
      args: [volume],
      place: "the image",
      source: "image",
    }),
  );
  const unchanged = { assignments: defaults, unset: [], warnings: [], volumes };
  if (mode === "ignore") return unchanged;
  const decided = new Set(own.map(subjectOf));
  const replicas = replicaProblems(environment, decided);
  if (mode === "warn")
    return { ...unchanged, warnings: [...warningsOf(environment, decided), ...replicas] };
  if (replicas.length > 0) throw new StartupError(replicas[0]);
  const all = VARIABLES.flatMap((variable) => assignmentsOf(environment, variable));
  const last = new Map(all.map((assignment) => [subjectOf(assignment), assignment]));
  refuseOverruled(last.values(), own);
  // A command can be disabled only once, though two variables name it.
  const isRepeated = (assignment: Assignment) =>
    assignment.name === RENAME_COMMAND && last.get(subjectOf(assignment)) !== assignment;
  const applied = all.filter((each) => !decided.has(subjectOf(each)) && !isRepeated(each));
  return { ...unchanged, assignments: [...defaults, ...applied], unset: unsetOf(environment) };
}
