/**
 * `cluster install`: copies a folder of `cluster init` to the places of the Debian package, and starts the services.
 * All checks come before the first write. An equal file counts as installed, so the command can be repeated.
 */
import { basename, join, resolve } from "node:path";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { Config } from "../../config/config.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { isCutShort, PLACES } from "./machine-files.ts";

const ZOOKEEPER_ADVISED = "3.9.4";
/** All other files are dkv's, also those that the operator has added. */
const ZOOKEEPER_FILES = new Map([
  ["zoo.cfg", PLACES.zookeeperSettings],
  ["zookeeper.pem", PLACES.zookeeperSettings],
  ["zookeeper-ca.pem", PLACES.zookeeperSettings],
  ["myid", PLACES.zookeeperData],
]);
/** The kinds of files that `cluster init` writes. */
const NEVER_EMPTY = /^(dkv\.conf|secrets\.conf|zoo\.cfg|myid)$|\.(key|pem)$/;
/** A setting whose value is a file beside dkv.conf or zoo.cfg. */
const FILE_SETTING = /^[\w.-]+[ \t=]+(\/etc\/dkv(?:-zookeeper)?\/[\w.-]+)[ \t]*$/gm;

const targetOf = (name: string) => join(ZOOKEEPER_FILES.get(name) ?? PLACES.settings, name);

interface Installation {
  readonly folder: string;
  readonly addressCheck: boolean;
}

/** Returns the text to print. */
export async function installMachine(request: Installation, system: LocalSystem): Promise<string> {
  const { folder } = request;
  checkMachine(system);
  const config = readFolder(folder, system);
  const host = config.get("cluster-announce-ip");
  if (request.addressCheck && !(await system.isOwnHost(host)))
    throw new ToolError(`the folder is for ${host}, which does not lead to this machine`, {
      hint: "Take this machine's folder, or correct DNS. Behind NAT, add --no-address-check.",
    });
  const files = missingFiles(folder, system);
  refuseOtherData(config.get("dir"), join(PLACES.settings, "dkv.conf"), system);
  const hasZookeeper = system.exists(join(folder, "zoo.cfg"));
  const warning = hasZookeeper ? checkZookeeper(system) : "";

  for (const { target, content } of files) system.create(target, content, "group");
  const units = hasZookeeper ? ["dkv-zookeeper", "dkv"] : ["dkv"];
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
  return `${files.map(({ target }) => `Wrote ${target}\n`).join("")}Starting ${units.join(" and ")}, now and at each boot. A new cluster serves once all three machines run.
The log: journalctl ${units.map((unit) => `-u ${unit}`).join(" ")}
${warning}`;
}

function checkMachine(system: LocalSystem): void {
  if (!system.isRoot()) throw new ToolError("only root can install", { hint: "Use sudo." });
  if (!system.exists(PLACES.zookeeperProgram))
    throw new ToolError("dkv's Debian package is not installed", {
      hint: "npm run build makes it. Then: apt-get install ./dkv.deb",
    });
}

function readFolder(folder: string, system: LocalSystem): Config {
  const file = resolve(folder, "dkv.conf");
  if (!system.exists(file))
    throw new ToolError(`${folder} has no dkv.conf`, {
      hint: "Give the folder that dkv cluster init has named after this machine.",
    });
  for (const name of system.list(folder)) checkFile(join(folder, name), system);
  checkComplete(folder, system);
  return Config.load({ argv: [file], environment: {} });
}

function checkFile(path: string, system: LocalSystem): void {
  if (!system.isFile(path))
    throw new ToolError(`${path} is not a file`, { hint: "Move it out of the folder." });
  if (NEVER_EMPTY.test(basename(path)) && system.read(path).length === 0)
    throw new ToolError(`${path} is empty`, { hint: "Copy the folder again." });
  if (isCutShort(basename(path), `${system.read(path)}`))
    throw new ToolError(`${path} is cut short`, {
      hint: "Copy the folder again. If you edit a file, keep its last line.",
    });
}

/** The services start in the background, so they would report a missing file only in their logs. */
function checkComplete(folder: string, system: LocalSystem): void {
  const names = system.list(folder);
  const targets = names.map(targetOf);
  const lacking = names
    .filter((name) => name === "dkv.conf" || name === "zoo.cfg")
    .flatMap((name) => [...`${system.read(join(folder, name))}`.matchAll(FILE_SETTING)])
    .map(([, path]) => path!)
    .filter((path) => !targets.includes(path) && !system.exists(path))
    .map((path) => basename(path));
  if (names.some((name) => ZOOKEEPER_FILES.has(name)))
    lacking.push(...["zoo.cfg", "myid"].filter((name) => !names.includes(name)));
  if (lacking.length > 0)
    throw new ToolError(`${folder} lacks ${[...new Set(lacking)].join(", ")}`, {
      hint: "Copy the folder again, or put each file where the settings expect it.",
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

/** Returns a warning for an old release, or else "". */
function checkZookeeper(system: LocalSystem): string {
  const data = join(PLACES.zookeeperData, "version-2");
  refuseOtherData(data, join(PLACES.zookeeperSettings, "zoo.cfg"), system);
  const { isSuccess, output } = system.run(PLACES.zookeeperProgram, ["--version"]);
  if (!isSuccess)
    throw new ToolError(`ZooKeeper cannot run: ${output}`, {
      hint: "Install it: apt-get install default-jre-headless libzookeeper-java",
    });
  const version = /version (\d+\.\d+\.\d+)/.exec(output)?.[1];
  if (version !== undefined && Bun.semver.order(version, ZOOKEEPER_ADVISED) >= 0) return "";
  return `Warning: this is ZooKeeper ${version ?? "of an unknown version"}. Releases before ${ZOOKEEPER_ADVISED} can lose transactions in rare cases.
Unpack a newer one at /opt/zookeeper, then: systemctl restart dkv-zookeeper
`;
}
