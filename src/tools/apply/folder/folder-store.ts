/**
 * Reads and stores the folder of `cluster init`.
 *
 * An edit of several files is atomic: it is first stored whole in `.edit`, which counts from then on, and the next store
 * completes it. The former files go to `.replaced/<number>/`.
 */
import { join } from "node:path";
import {
  listSorted,
  readPrivateFile,
  removePrivateFile,
  replacePrivateFile,
  statsOf,
} from "../../../base/disk/private-files.ts";
import { decodeText, isText, linesOf, NOT_TEXT } from "../../../base/disk/text-file.ts";
import { ToolError } from "../../tool-error.ts";
import { ClusterFolder, type FileSet, type FolderRecord, RECORD_FILE } from "./cluster-folder.ts";

const EDIT_FILE = ".edit";
const REPLACED = ".replaced";
export const FILE_BYTES_MAX = 1024 * 1024;

/** Left by editors, file managers and merges. */
const LITTER =
  /^[.#]|~$|\.(bak|orig|rej|swp|swo|tmp|save|old)$|^(Thumbs\.db|desktop\.ini)$|:Zone\.Identifier$/i;
const SETTINGS = /\.(conf|cfg|acl)$/;
const VALUE = /\.pem$|^(myid|(node|ca|backup.*)\.key(\.also)?)$/;
/** A folder without one of these is the operator's own. */
const MACHINE_FILE = /\.conf$|^(zoo\.cfg|myid)$/;

/** By path: base64, or null for a removed file. */
type StoredEdit = Record<string, string | null>;

const isTextFile = (name: string) => SETTINGS.test(name) || VALUE.test(name);
export const isLitter = (name: string) => LITTER.test(name);

/** Returns a text file as it is installed: without a byte order mark, and with LF after each line. A value also loses the spaces around it. */
export function normalized(name: string, content: Buffer): Buffer {
  if (!isTextFile(name) || content.length === 0) return content;
  const text = decodeText(content).replace(/\r*\n|\r/g, "\n");
  const bare = VALUE.test(name)
    ? text.replace(/[ \t]+$/gm, "").replace(/^[ \t\n]+|\n+$/g, "")
    : text;
  return Buffer.from(bare.endsWith("\n") ? bare : `${bare}\n`);
}

/** Returns a file of the operator's as it is installed. Throws ToolError if a line other than a comment is no text. */
function readNormalized(directory: string, name: string): Buffer {
  const path = join(directory, name);
  const content = readPrivateFile(path);
  const lines = isTextFile(name) ? linesOf(decodeText(content)) : [];
  const index = lines.findIndex((line) => !isText(line) && !line.trim().startsWith("#"));
  if (index >= 0) throw new ToolError(`${path}:${index + 1}: ${NOT_TEXT}`);
  return normalized(name, content);
}

function explained<T>(action: () => T): T {
  try {
    return action();
  } catch (cause) {
    if (!(cause instanceof Error && "syscall" in cause)) throw cause;
    throw new ToolError(cause.message, { cause, hint: "Check the path and its permissions." });
  }
}

const namesIn = (directory: string) => listSorted(directory).filter((name) => !isLitter(name));

/** Reads one machine's folder. Throws ToolError. */
export function readMachineFiles(directory: string): FileSet {
  const read = (name: string) => {
    const path = join(directory, name);
    const stats = statsOf(path);
    if (!stats?.isFile() || stats.size > FILE_BYTES_MAX || /\p{Cc}/u.test(name))
      throw new ToolError(`${path} is not a file of settings: a plain name, and up to 1 MiB`, {
        hint: "Move it out of the machine's folder.",
      });
    return [name, readNormalized(directory, name)] as const;
  };
  return explained(() => new Map(namesIn(directory).map(read)));
}

function readStored(path: string): Map<string, Buffer> {
  const files = new Map<string, Buffer>();
  for (const name of namesIn(path)) {
    const inner = join(path, name);
    const stats = statsOf(inner);
    if (stats?.isFile() && stats.size <= FILE_BYTES_MAX)
      files.set(name, readNormalized(path, name));
    if (!stats?.isDirectory() || !namesIn(inner).some((each) => MACHINE_FILE.test(each))) continue;
    for (const [file, content] of readMachineFiles(inner)) files.set(`${name}/${file}`, content);
  }
  return files;
}

function readEdit(path: string): StoredEdit {
  const file = join(path, EDIT_FILE);
  return statsOf(file) ? JSON.parse(`${readPrivateFile(file)}`) : {};
}

/** Changes nothing. Throws ToolError. */
export function readFolder(path: string): ClusterFolder {
  const hint = "Name the folder that dkv cluster init has written.";
  if (explained(() => statsOf(path))?.isDirectory() !== true)
    throw new ToolError(`there is no folder ${path}`, { hint });
  const folder = explained(() => {
    const files = readStored(path);
    for (const [name, content] of Object.entries(readEdit(path))) {
      if (content === null) files.delete(name);
      else files.set(name, Buffer.from(content, "base64"));
    }
    return new ClusterFolder(path, files);
  });
  if (!folder.hasMachines) throw new ToolError(`${path} has no folders of machines`, { hint });
  return folder;
}

function completeEdit(path: string): void {
  for (const [name, content] of Object.entries(readEdit(path))) {
    if (content === null) removePrivateFile(join(path, name));
    else replacePrivateFile(join(path, name), Buffer.from(content, "base64"));
  }
  removePrivateFile(join(path, EDIT_FILE));
}

/** Returns the new directory; undefined without files. */
function keepReplaced(path: string, files: FileSet): string | undefined {
  if (files.size === 0) return undefined;
  let number = 1;
  while (statsOf(join(path, REPLACED, `${number}`))) number++;
  const directory = join(path, REPLACED, `${number}`);
  for (const [name, content] of files) replacePrivateFile(join(directory, name), content);
  return directory;
}

/** Returns the paths whose contents differ. */
export function differingPaths(one: FileSet, other: FileSet): string[] {
  const isSame = (a: Buffer | undefined, b: Buffer | undefined) => a && b && a.equals(b);
  const paths = new Set([...one.keys(), ...other.keys()]);
  return [...paths].filter((path) => !isSame(one.get(path), other.get(path)));
}

/** Makes the disk match `folder`. Returns the directory that keeps the former files, if there were any. Throws ToolError. */
export function storeFolder({ path, files }: ClusterFolder): string | undefined {
  return explained(() => {
    if (statsOf(join(path, EDIT_FILE))) completeEdit(path);
    const stored = readStored(path);
    const changed = differingPaths(stored, files);
    if (changed.length === 0) return undefined;
    const former = [...stored].filter(([name]) => changed.includes(name) && name !== RECORD_FILE);
    const kept = keepReplaced(path, new Map(former));
    const edit = changed.map((name) => [name, files.get(name)?.toString("base64") ?? null]);
    replacePrivateFile(join(path, EDIT_FILE), JSON.stringify(Object.fromEntries(edit)));
    completeEdit(path);
    return kept;
  });
}

export function storeRecord(path: string, fields: FolderRecord): void {
  storeFolder(readFolder(path).withRecord(fields));
}
