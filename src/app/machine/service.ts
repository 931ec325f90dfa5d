/**
 * One of the package's services, and the files as it sees them: by its user's rights, within the sandbox of its unit.
 *
 * Child processes do the looking. They can run as that user, which NFS may allow more than root, and a mount that hangs stops
 * only them. Without the user they run as this process does, and without systemd there is no sandbox.
 */
import { linesOf } from "../../base/disk/text-file.ts";
import type { LocalSystem, ProgramResult } from "../../base/process/local-system.ts";
import { splitArguments } from "../../config/quoting.ts";
import { ToolError } from "../../tools/tool-error.ts";

export const LOOK_MS = 10_000;
const PROPERTIES =
  "Environment,EnvironmentFiles,ProtectSystem,ProtectHome,PrivateTmp,ReadWritePaths,StateDirectory,LogsDirectory,RuntimeDirectory,UnitFileState";
const OWN_DIRECTORIES = {
  StateDirectory: "/var/lib",
  LogsDirectory: "/var/log",
  RuntimeDirectory: "/run",
};
const HIDDEN = { ProtectHome: ["/home", "/root", "/run/user"], PrivateTmp: ["/tmp", "/var/tmp"] };

/** Prints the fields of DirectoryView. A file that another user has left, as after a restore by root, is `foreign`. myid is only read. */
const VIEW_DIRECTORY = `place=$1
until [ -e "$place" ]; do place=$(dirname "$place"); done
[ -d "$place" ] && [ -w "$place" ] && [ -x "$place" ] && writable=yes
[ "$place" != "$1" ] || foreign=$(find "$1/" -maxdepth "$2" \\( -name lost+found -o -name myid \\) -prune -o ! -user "$(id -u)" ! -writable -print -quit)
printf '%s\\0' "$place" "$(realpath "$place")" "$writable" "$(stat -f -c '%a %S' "$place")" "$foreign"`;

export interface DirectoryView {
  /** The directory, or else the nearest one above it that the service finds. The other fields describe this one. */
  readonly found: string;
  readonly realPath: string;
  readonly isWritable: boolean;
  readonly freeBytes: number;
  /** Empty if there is none. */
  readonly foreignFile: string;
}

export const isWithin = (path: string, directory: string) =>
  `${path}/`.startsWith(directory.replace(/\/?$/, "/"));

export class Service {
  /** Of its user. */
  readonly name: string;
  /** Its name in systemd. */
  readonly unitName: string;
  readonly userId: number | undefined;
  readonly #system: LocalSystem;
  readonly #unit: readonly (readonly [name: string, value: string])[];

  /** Throws ToolError if this process cannot act as the service's user. */
  static async find(name: string, system: LocalSystem, unit = name): Promise<Service> {
    const shown = await system.runWithin(["systemctl", "show", "-p", PROPERTIES, unit], LOOK_MS);
    return new Service(name, unit, system, shown?.isSuccess === true ? shown.output : "");
  }

  private constructor(name: string, unitName: string, system: LocalSystem, unit: string) {
    this.name = name;
    this.unitName = unitName;
    this.#system = system;
    this.#unit = assignmentsOf(linesOf(unit));
    this.userId = system.userIdOf(name);
    if (this.userId !== undefined && !system.isRoot())
      throw new ToolError(`only root can see this machine as the user ${name} does`, {
        hint: "Use sudo.",
      });
  }

  /** The variables that the unit sets. */
  get variables(): Record<string, string> {
    const files = this.#unit
      .filter(([name]) => name === "EnvironmentFiles")
      .map(([, value]) => value.replace(/ \(ignore_errors=\w+\)$/, ""))
      .filter((path) => path !== "" && this.#system.exists(path));
    const fromFiles = files
      .flatMap((path) => assignmentsOf(linesOf(`${this.#system.read(path)}`)))
      .map(([name, value]) => [name, value.replace(/^(["'])(.*)\1$/, "$2")]);
    return Object.fromEntries([...assignmentsOf(this.#words("Environment")), ...fromFiles]);
  }

  /** Whether it starts at a boot. */
  get isEnabled(): boolean {
    return this.#words("UnitFileState")[0] === "enabled";
  }

  /** Returns the line of the unit that hides the path from the service, if one does. */
  hiddenBy(path: string): string | undefined {
    const hides = ([name, directories]: [string, string[]]) =>
      this.#words(name)[0] === "yes" && directories.some((each) => isWithin(path, each));
    const name = Object.entries(HIDDEN).find(hides)?.[0];
    return name && `${name}=yes`;
  }

  /** Returns true if the unit makes the directory at each start. */
  isMadeByUnit(path: string): boolean {
    return this.#ownDirectories().includes(path);
  }

  isReadOnlyByUnit(path: string): boolean {
    if (this.#words("ProtectSystem")[0] !== "strict") return false;
    const allowed = this.#words("ReadWritePaths").map((each) => each.replace(/^[-+]+/, ""));
    return ![...allowed, ...this.#ownDirectories()].some((each) => isWithin(path, each));
  }

  /** Runs a program as the service's user. Returns undefined if it hangs. */
  run(...words: string[]): Promise<ProgramResult | undefined> {
    return this.#system.runWithin(this.#system.wordsAs(this.name, words), LOOK_MS);
  }

  /** Looks for foreign files down to `depth`. Returns undefined if the file system does not answer. */
  async viewDirectory(path: string, depth: number): Promise<DirectoryView | undefined> {
    const result = await this.run("sh", "-c", VIEW_DIRECTORY, "sh", path, `${depth}`);
    if (result === undefined) return undefined;
    if (!result.isSuccess)
      throw new ToolError(`cannot run a shell as the user ${this.name}`, {
        hint: "Check that setpriv is installed, and that the user has a group of its name.",
      });
    const [found = "", realPath = "", writable, space = "", foreignFile = ""] =
      result.output.split("\0");
    const [blocks, blockBytes] = space.split(" ").map(Number);
    const freeBytes = blocks! * blockBytes!;
    return { found, realPath, isWritable: writable === "yes", freeBytes, foreignFile };
  }

  #ownDirectories(): string[] {
    return Object.entries(OWN_DIRECTORIES).flatMap(([name, parent]) =>
      this.#words(name).map((each) => `${parent}/${each}`),
    );
  }

  #words(property: string): string[] {
    return splitArguments(this.#unit.find(([name]) => name === property)?.[1] ?? "") ?? [];
  }
}

function assignmentsOf(lines: readonly string[]): [string, string][] {
  return lines.flatMap((line) => {
    const [, name, value] = /^\s*(\w+)=(.*?)\s*$/.exec(line) ?? [];
    return name === undefined ? [] : [[name, value!]];
  });
}
