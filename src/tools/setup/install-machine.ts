/**
 * `cluster install`: copies a folder of `cluster init` to the places of the Debian package, and starts the services.
 * All checks come before the first write. An equal file counts as installed, so the command can be repeated.
 */
import { join } from "node:path";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { GATEWAY_FILE, PLACES, targetOf } from "./machine-files.ts";
import { endsStart, findingText, type MachineChecker } from "./machine-findings.ts";
import { nodesAt } from "./machine-nodes.ts";

const MKDIR_MS = 10_000;

interface Installation {
  readonly folder: string;
  readonly addressCheck: boolean;
}

/** Returns the text to print. */
export async function installMachine(
  request: Installation,
  { system, checkMachine }: MachineChecker,
): Promise<string> {
  const { folder } = request;
  requirePackage(system);
  const { findings, host, directories } = await checkMachine(folder, system);
  if (request.addressCheck && host !== undefined && !(await system.isOwnHost(host)))
    throw new ToolError(`the folder is for ${host}, which does not lead to this machine`, {
      hint: "Take this machine's folder, or correct DNS. Behind NAT, add --no-address-check.",
    });
  const obstacles = findings.filter(endsStart);
  if (obstacles.length > 0)
    throw new ToolError(obstacles.map(findingText).join("\n"), {
      hint: "Nothing was changed. Correct that, and run this command again.",
    });
  const isGateway = system.exists(join(folder, GATEWAY_FILE));
  if (system.exists(targetOf(isGateway ? "dkv.conf" : GATEWAY_FILE)))
    throw mixedMachine("this machine");
  const files = missingFiles(folder, system);
  const nodes = isGateway ? [] : nodesAt(folder, system);
  for (const [at, { settingsFile }] of nodes.entries())
    refuseOtherData(directories![at]!, targetOf(settingsFile), system);
  const hasZookeeper = system.exists(join(folder, "zoo.cfg"));
  if (hasZookeeper)
    refuseOtherData(join(PLACES.zookeeperData, "version-2"), targetOf("zoo.cfg"), system);

  for (const directory of directories ?? []) await makeDataDirectory(directory, system);
  for (const { target, content } of files) system.create(target, content, "group");
  const units = [
    ...(hasZookeeper ? ["dkv-zookeeper"] : []),
    ...(isGateway ? ["dkv-gateway"] : nodes.map(({ unit }) => unit)),
  ];
  // The first machine must not wait for the others.
  const { isSuccess, output } = system.run("systemctl", [
    "enable",
    "--now",
    "--no-block",
    ...units,
  ]);
  if (!isSuccess)
    throw new ToolError(`the files are installed, but systemctl has failed: ${output}`, {
      hint: "Correct that, and run this command again.",
      exitCode: EXIT_FAILED,
    });
  return `${files.map(({ target }) => `Wrote ${target}\n`).join("")}Starting ${new Intl.ListFormat("en-GB").format(units)}, now and at each boot. A new cluster serves once all three machines run.
The log: journalctl ${units.map((unit) => `-u ${unit}`).join(" ")}
${findings.map((finding) => `Warning: ${findingText(finding)}\n`).join("")}`;
}

/** The user dkv makes it, whom NFS may allow more than root. */
async function makeDataDirectory(directory: string, system: LocalSystem): Promise<void> {
  const words = ["mkdir", "-p", "-m", "0700", system.pathOf(directory)];
  const result = await system.runWithin(system.wordsAs("dkv", words), MKDIR_MS);
  if (result?.isSuccess !== true)
    throw new ToolError(`cannot make ${directory}: ${result?.output ?? "no answer"}`, {
      hint: "Make it for the user dkv, and run this command again.",
    });
}

/** The two would share secrets.conf, the certificate and the port. */
export function mixedMachine(name: string): ToolError {
  return new ToolError(`${name} would have both a node and a gateway`, {
    hint: "Nothing was changed. A gateway belongs on the host of an application.",
  });
}

function requirePackage(system: LocalSystem): void {
  if (!system.isRoot()) throw new ToolError("only root can install", { hint: "Use sudo." });
  if (!system.exists(PLACES.zookeeperProgram))
    throw new ToolError("dkv's Debian package is not installed", {
      hint: "npm run build makes it. Then: apt-get install ./dkv.deb",
    });
}

/** Returns the files that are not installed yet. Throws ToolError if an installed one differs. */
function missingFiles(folder: string, system: LocalSystem): { target: string; content: Buffer }[] {
  const files = system.list(folder).map((name) => ({
    target: targetOf(name),
    content: system.read(join(folder, name)),
  }));
  const different = files
    .filter(({ target, content }) => system.exists(target) && !system.read(target).equals(content))
    .map(({ target }) => target);
  if (different.length > 0)
    throw new ToolError(`this machine has other settings: ${different.join(", ")}`, {
      hint: "Nothing was changed. Edit those files in place, and restart the service.",
    });
  return files.filter(({ target }) => !system.exists(target));
}

/** Data without its settings belongs to another server, and joining a cluster cannot be undone. */
function refuseOtherData(directory: string, settings: string, system: LocalSystem): void {
  if (system.exists(settings) || !system.exists(directory)) return;
  if (system.list(directory).some((name) => name !== "lost+found"))
    throw new ToolError(`${directory} has the data of another server`, {
      hint: "Nothing was changed. Stop that server, and move the directory away.",
    });
}
