/** Finds the mistakes in a folder that show without a machine, and names their file and line. */
import { join } from "node:path";
import { StartupError } from "../../../base/errors.ts";
import { lookUp } from "../../../config/catalogue.ts";
import { Config } from "../../../config/config.ts";
import { mixedMachine } from "../../setup/install-machine.ts";
import {
  ANY_GATEWAY,
  GATEWAY_FILE,
  isCutShort,
  ZOOKEEPER_FILES,
} from "../../setup/machine-files.ts";
import { isNodeFile } from "../../setup/machine-nodes.ts";
import { OWN_PATHS } from "../../setup/set-files.ts";
import { ToolError } from "../../tool-error.ts";
import type { Site } from "../procedure.ts";
import type { ClusterFolder, MachineFolder } from "./cluster-folder.ts";
import { directiveOf } from "./settings-text.ts";

/** Nodes that differ in one of these cannot work together. */
const SHARED = ["cluster-secret", "cluster-slot-hash"];
const SHARED_BY_GATEWAYS = ["cluster-secret", "requirepass", "zookeeper-auth"];
/** Procedures read and edit these once for a machine. */
const OF_MACHINE =
  /^(zookeeper|requirepass|availability-zone|cluster-(secret|slot-hash|machine|announce-ip)|backup-(to|key|s3))/;
const hint = "No machine was changed. Correct that, and run this command again.";

function refuse(problem: string): never {
  throw new ToolError(problem, { hint });
}

function checkDirectives({ settings }: MachineFolder): void {
  settings.requireReadable();
  // A stray line may be a pasted secret, also with a comment, so it is not shown.
  const stray = settings.lines.find(
    ({ name, args: [first = "#"] }) => first.startsWith("#") && !lookUp(name),
  );
  if (stray !== undefined) refuse(`${stray.place}: this line is no directive`);
  try {
    Config.of(settings.lines);
  } catch (error) {
    if (!(error instanceof StartupError)) throw error;
    const layout = /^FATAL.*\nReading the configuration, at (.*)\n>>> (.*)\n/;
    refuse(error.message.replace(layout, "$1: $2: "));
  }
}

/** With too low a count, nodes exceed the memory, and a set may get two copies here. Without one of its nodes, a set never forms. */
function checkNodeCount({ path, files, nodes, services }: MachineFolder): void {
  const unused = [...files.keys()].find(
    (name) => isNodeFile(name) && services.every(({ settingsFile }) => settingsFile !== name),
  );
  for (const { settings } of nodes) {
    const count = Number(settings.get("machine-nodes") ?? 1);
    const place = settings.lineOf("machine-nodes")?.place ?? join(path, "dkv.conf");
    if (count < nodes.length)
      refuse(`${place}: the machine has more nodes, so set machine-nodes ${nodes.length}`);
    if (count > nodes.length && unused !== undefined)
      refuse(`${join(path, unused)} lacks the line: include dkv.conf`);
  }
}

function checkNodes({ path, nodes }: MachineFolder): void {
  const owners = new Map<string, string>();
  for (const { settings, services, endpoint } of nodes) {
    const { unit, settingsFile, dataDirectory } = services[0]!;
    const file = join(path, settingsFile);
    const own = settings.lines.filter(
      ({ place }) => isNodeFile(settingsFile) && place.startsWith(`${file}:`),
    );
    const shared = own.find(({ name }) => OF_MACHINE.test(directiveOf(name)));
    if (shared !== undefined)
      refuse(
        `${shared.place}: all nodes of a machine share ${shared.name}, so it belongs in dkv.conf`,
      );
    const paths = OWN_PATHS.map((name) => [
      name,
      name === "dir" ? dataDirectory : settings.get(name),
    ]);
    for (const [name, value] of [...paths, ["port", `${endpoint.port}`]]) {
      const line = `${name} ${value}`;
      if (value && owners.has(line))
        refuse(`${file} needs its own ${name}: ${owners.get(line)} has ${value}, too`);
      owners.set(line, unit);
    }
  }
}

/** Throws ToolError. */
export async function checkMachineFolder(
  machine: MachineFolder,
  site: Pick<Site, "checkZooCfg">,
): Promise<void> {
  const { path, files, services } = machine;
  if (files.has(GATEWAY_FILE) && services.length > 1) throw mixedMachine(path);
  if (machine.host === ANY_GATEWAY && !files.has(GATEWAY_FILE))
    refuse(`${path} has no ${GATEWAY_FILE}`);
  for (const [name, content] of files) {
    if (isCutShort(name, `${content}`))
      refuse(
        `${join(path, name)}:${`${content}`.split("\n").length}: the file is cut short, or has lost the line that marks its end`,
      );
    if (!services.some((service) => service.reads(name)))
      refuse(`${path} has ${name}, but no ${ZOOKEEPER_FILES.has(name) ? "zoo.cfg" : "dkv.conf"}`);
  }
  for (const each of new Set([machine, ...machine.nodes])) checkDirectives(each);
  if (machine.nodes.length > 1) checkNodes(machine);
  checkNodeCount(machine);
  const zooCfg = files.get("zoo.cfg");
  if (zooCfg === undefined) return;
  await site.checkZooCfg(join(path, "zoo.cfg"), zooCfg);
  const id = `${files.get("myid") ?? ""}`.split("\n")[0]!;
  if (!/^\d+$/.test(id)) refuse(`${join(path, "myid")}:1: the server's number is missing`);
}

/** A copy of a machine's folder would start a second server under the same name. */
function checkDistinct(machines: readonly MachineFolder[]): void {
  const twinOf = (machine: MachineFolder, keyOf: (each: MachineFolder) => string | undefined) =>
    machines
      .slice(0, machines.indexOf(machine))
      .find((other) => keyOf(other) !== undefined && keyOf(other) === keyOf(machine));
  for (const machine of machines) {
    const node = twinOf(machine, (each) => each.service("node") && each.address);
    const place = machine.settings.lineOf("cluster-announce-ip")?.place ?? machine.path;
    if (node !== undefined) refuse(`${place}: ${node.path} has the address ${node.address}, too`);
    const server = twinOf(machine, ({ files }) => files.get("myid")?.toString().trim());
    if (server !== undefined) refuse(`${machine.path}/myid:1: ${server.path} has this number, too`);
  }
}

/** Throws ToolError. */
export async function checkFolder(folder: ClusterFolder, site: Site): Promise<void> {
  for (const machine of folder.folders) await checkMachineFolder(machine, site);
  checkDistinct(folder.machines);
  const [first, ...others] = folder.machinesWith("node");
  if (first === undefined) refuse(`no machine in ${folder.path} has a dkv.conf`);
  for (const directive of SHARED) {
    const other = others.find((it) => it.settings.get(directive) !== first.settings.get(directive));
    if (other === undefined) continue;
    const places = [first, other].map((it) => it.settings.lineOf(directive)?.place ?? it.path);
    refuse(`${places.join(", ")}: the machines differ in ${directive}`);
  }
  for (const { path, settings } of folder.folders.filter((it) => it.service("gateway"))) {
    const other = SHARED_BY_GATEWAYS.find((it) => settings.get(it) !== first.settings.get(it));
    if (other === undefined) continue;
    refuse(`${settings.lineOf(other)?.place ?? path}: ${first.path} has another ${other}`);
  }
}
