/** The differences between a machine and its folder that no restart may bring about. */
import { basename, join } from "node:path";
import { decodeText, linesOf } from "../../base/disk/text-file.ts";
import { ruleUnknownTo } from "../../base/record/formats.ts";
import { mixedMachine } from "../setup/install-machine.ts";
import { readProperties } from "../setup/java-properties.ts";
import { GATEWAY_FILE, PLACES, targetOf } from "../setup/machine-files.ts";
import { ToolError } from "../tool-error.ts";
import type { ClusterState } from "./cluster-access.ts";
import { type FileSet, MachineFolder } from "./folder/cluster-folder.ts";
import { directiveOf } from "./folder/settings-text.ts";
import type { MachineState } from "./machine/machine-session.ts";
import type { ProcedureContext } from "./procedure.ts";
import { hasReplacedPassword } from "./stored-users.ts";

type Reading = (machine: MachineFolder) => string | undefined;

const directive =
  (name: string): Reading =>
  ({ settings }) =>
    settings.get(name);
const file =
  (name: string): Reading =>
  ({ files }) =>
    files.has(name) ? decodeText(files.get(name)!).trim() : undefined;

/** With another value, a service would leave its data behind, or begin another cluster. */
const FIXED: Readonly<Record<string, Reading>> = {
  "the path in `zookeeper`": ({ settings }) =>
    /\/.*/.exec(settings.get("zookeeper") ?? "")?.[0] ?? "/dkv",
  "`cluster-slot-hash`": directive("cluster-slot-hash"),
  "`dir`": (machine) => machine.service("node")?.dataDirectory,
  "ZooKeeper's dataDir": (machine) => machine.service("zookeeper")?.dataDirectory,
  "ZooKeeper's myid": file("myid"),
};

/** The first and the second value, by the word of `cluster rotate`. A node with a new value cannot work with the others, or with its clients. */
const SECRETS: Readonly<Record<string, readonly [Reading, Reading]>> = {
  password: [directive("requirepass"), directive("requirepass-also")],
  secret: [directive("cluster-secret"), directive("cluster-secret-also")],
  "backup-key": [
    (machine) => (machine.settings.get("backup-to") ? file("backup.key")(machine) : undefined),
    file("backup.key.also"),
  ],
};

/** Each folder of `cluster init` has its own. */
const OWN_SECRETS = ["cluster-secret", "zookeeper-auth", "requirepass"];

const installedFolder = ({ host }: MachineFolder, { files }: MachineState) =>
  new MachineFolder(host, PLACES.settings, files);

function requireSameDirectories(
  { host, path, services }: MachineFolder,
  installed: MachineFolder,
): void {
  for (const { unit, dataDirectory: there } of installed.nodes
    .slice(1)
    .flatMap((it) => it.services)) {
    const here = services.find((it) => it.unit === unit)?.dataDirectory ?? there;
    if (here !== there)
      throw new ToolError(`\`dir\` of ${unit} is ${there} on ${host}, and ${here} in ${path}`, {
        hint: "A restart cannot change that. Correct the folder.",
      });
  }
}

/** Throws ToolError if the machine has a node that no procedure would see. */
export function requireNodes(machine: MachineFolder, state: MachineState): void {
  const { host, path, services } = machine;
  const stray = installedFolder(machine, state).services.find(
    ({ kind, unit }) => kind === "node" && services.every((it) => it.unit !== unit),
  );
  if (stray !== undefined && machine.nodes.length > 0)
    throw new ToolError(`${host} has the node ${stray.unit}, which ${path} lacks`, {
      hint: `Take the folder's newest copy. If its set is drained or given up, run there: sudo systemctl disable --now ${stray.unit}, and remove ${targetOf(stray.settingsFile)}.`,
    });
}

/** Throws ToolError if the machine has the data or the settings of another server. */
export function requireOwnMachine(machine: MachineFolder, state: MachineState): void {
  const { host, path } = machine;
  for (const { unit, settingsFile, dataDirectory } of machine.services) {
    if (state.services.get(unit)!.hasData && !state.files.has(settingsFile))
      throw new ToolError(`${dataDirectory} on ${host} has the data of another server`, {
        hint: "Stop that server, and move the directory away.",
      });
  }
  const isGateway = machine.service("gateway") !== undefined;
  if (state.files.has(isGateway ? "dkv.conf" : GATEWAY_FILE)) throw mixedMachine(host);
  if (!state.files.has(isGateway ? GATEWAY_FILE : "dkv.conf")) return;
  const installed = installedFolder(machine, state);
  // Without data, and with its directory unchanged, the node has joined no cluster.
  const isUnused =
    FIXED["`dir`"]!(installed) === FIXED["`dir`"]!(machine) &&
    machine.services.every(({ unit }) => !state.services.get(unit)!.hasData);
  for (const [name, read] of isUnused ? [] : Object.entries(FIXED)) {
    const [there, here] = [read(installed), read(machine)];
    if (there === undefined || here === undefined || there === here) continue;
    throw new ToolError(`${name} is ${there} on ${host}, and ${here} in ${path}`, {
      hint: "A restart cannot change that. Correct the folder, or check that the name leads to the right machine.",
    });
  }
  requireSameDirectories(machine, installed);
  const isOther = (name: string) => directive(name)(installed) !== directive(name)(machine);
  if ((isGateway || !isUnused) && OWN_SECRETS.every(isOther))
    throw new ToolError(`${host} belongs to another cluster: none of its secrets is in ${path}`, {
      hint: "Take that cluster's folder, or check that the name leads to the right machine.",
    });
}

/** Throws ToolError if the settings name a command that this version lacks. */
export function requireKnownCommands(
  { path, files, settings }: MachineFolder,
  version: string,
): void {
  const named = settings.lines.flatMap(({ name, args, place }) => {
    if (directiveOf(name) === "rename-command") return { place, words: [`-${args[0]}`] };
    return directiveOf(name) === "user" ? { place, words: args.slice(1) } : [];
  });
  const aclFile = basename(settings.get("aclfile") ?? "");
  for (const [at, line] of linesOf(`${files.get(aclFile) ?? ""}`).entries()) {
    const [keyword, , ...words] = line.trim().split(/\s+/);
    if (keyword === "user") named.push({ place: `${join(path, aclFile)}:${at + 1}`, words });
  }
  for (const { place, words } of named) {
    const rules = words.filter((word) => !/^[<>]/.test(word)).map((it) => it.replace(/^\(/, ""));
    const rule = ruleUnknownTo(version, ` ${rules.join(" ")}`.toLowerCase());
    if (rule !== undefined)
      throw new ToolError(`${place}: dkv ${version} does not start with ${rule.slice(1)} here`, {
        hint: "It lacks that command. Remove it from the line, or install a later version.",
      });
  }
}

/** Throws ToolError if the running cluster has something outside the folder that the package cannot serve. */
export function requireWayBack({ debian }: ProcedureContext, cluster: ClusterState): void {
  if (debian === undefined) return;
  const { version } = debian;
  for (const { info } of cluster.nodes) {
    const oldest = info.get("data_oldest_version") ?? version;
    if (Bun.semver.order(version, oldest) < 0)
      throw new ToolError(
        `the cluster has ${info.get("data_oldest_version_for")}, with which dkv ${version} does not start`,
        {
          hint: `Take ${oldest} or later, or make the users of ACL LIST again without such rules.`,
        },
      );
  }
}

/** Returns the file and line for which OBSERVE_SERVICE (machine-scripts.ts) cannot ask the server for its role. */
function placeHidingRole(directory: string, files: FileSet): string | undefined {
  if (!files.has("zoo.cfg")) return undefined;
  const lines = readProperties(files.get("zoo.cfg")!);
  const find = (key: string) => lines.findLast((it) => it.key === key && /^\S+\s*=/.test(it.raw));
  if (find("clientPort") !== undefined) return undefined;
  const file = join(directory, "zoo.cfg");
  const location = find("ssl.keyStore.location");
  if (find("secureClientPort") === undefined || location === undefined) return file;
  const type = find("ssl.keyStore.type") ?? location;
  if (!/(^|\.)pem$/i.test(type.value)) return `${file}:${type.line}`;
  const password = find("ssl.keyStore.password");
  return password?.value ? `${file}:${password.line}` : undefined;
}

/** Throws ToolError if a ZooKeeper server would seem to be outside the quorum. Each wait would fail, and a rescue would empty it. */
export function requireVisibleRoles({ folder, states }: ProcedureContext): void {
  for (const machine of folder.machinesWith("zookeeper")) {
    const { host, path, files } = machine;
    const state = states.get(host);
    const runs = state?.services.get(machine.service("zookeeper")!.unit)?.activity === "running";
    const own = placeHidingRole(path, files);
    const place =
      own ?? (runs ? placeHidingRole(PLACES.zookeeperSettings, state!.files) : undefined);
    if (place === undefined) continue;
    const edit =
      "That needs clientPort=, or secureClientPort= with a keystore in PEM without a password. With any other, add clientPort=2182 and clientPortAddress=127.0.0.1.";
    const install = `Copy ${path} to ${host}, and run there, on one machine at a time: sudo dkv cluster install --update ${host}`;
    throw new ToolError(
      `${place}: ZooKeeper on ${host} cannot be asked whether it is in the quorum`,
      {
        hint: own === undefined ? install : edit,
      },
    );
  }
}

function runsNode({ services }: MachineFolder, state: MachineState | undefined): boolean {
  return services.some(({ kind, unit }) => {
    const node = state?.services.get(unit);
    return kind === "node" && node?.activity === "running" && node.hasData;
  });
}

/** Throws ToolError if the folder has a secret that no running node has. A single machine that differs is corrected. */
export async function requireSameSecrets(context: ProcedureContext): Promise<void> {
  const { folder, states } = context;
  const running = folder.machines.filter((it) => runsNode(it, states.get(it.host)));
  const installed = running.map((it) => installedFolder(it, states.get(it.host)!));
  for (const [name, [first, second]] of Object.entries(SECRETS)) {
    const accepts = (one: MachineFolder, other: MachineFolder) =>
      first(one) === undefined || [undefined, first(one), second(one)].includes(first(other));
    const isChanged = (machine: MachineFolder, at: number) =>
      !accepts(installed[at]!, machine) || !accepts(machine, installed[at]!);
    if (running.length < 2 || !running.every(isChanged)) continue;
    const [former, next] = [installed.map((it) => first(it)!), first(running[0]!)!];
    if (name === "password" && (await hasReplacedPassword(context, former, next))) continue;
    throw new ToolError(`${folder.path} has another ${name} than the running nodes`, {
      hint: `Take the folder's newest copy, or put the former value back and run: dkv cluster rotate ${name}`,
    });
  }
}

/**
 * Throws ToolError if a machine runs a node that has none of the folder's secrets. A rescue takes a machine whatever data it has,
 * so a wrong name would stop another cluster.
 */
export function requireNoOtherCluster({ folder, states }: ProcedureContext): void {
  for (const machine of folder.machinesWith("node")) {
    const { host, path, services } = machine;
    const state = states.get(host)!;
    const installed = installedFolder(machine, state);
    const isOther = (name: string) => directive(name)(installed) !== directive(name)(machine);
    if (runsNode(machine, state) && OWN_SECRETS.every(isOther))
      throw new ToolError(
        `${host} runs a node of another cluster: none of its secrets is in ${path}`,
        {
          hint: `Check that the name leads to the right machine. To take it anyway, run there: sudo systemctl disable --now ${services.map(({ unit }) => unit).join(" ")}`,
        },
      );
  }
}
