/**
 * Finds the files in which Redis keeps its data: an RDB file, or an AOF. An AOF is one file (before Redis 7.0), or a directory
 * with a manifest that names a base file and incremental files:
 *
 *     file appendonly.aof.2.base.rdb seq 2 type b
 *     file appendonly.aof.1.incr.aof seq 1 type h
 *     file appendonly.aof.2.incr.aof seq 2 type i startoffset 195
 *
 * A line has pairs of words, quoted as in redis.conf. Unknown pairs, lines that begin with `#` and files of type `h` (history)
 * are ignored. The base is loaded first, then the incremental files, whose numbers ascend.
 */
import { basename, dirname, join } from "node:path";
import type { File, FileSystem } from "../base/disk/file-system.ts";
import { measureFile } from "../base/disk/whole-files.ts";
import { splitInline } from "../resp/inline.ts";
import { Request } from "../resp/request.ts";

/** The values of Redis's directives. An empty name finds nothing. */
export interface RedisFileNames {
  readonly dbfilename: string;
  readonly appenddirname: string;
  readonly appendfilename: string;
}

export const USUAL_NAMES: RedisFileNames = {
  dbfilename: "dump.rdb",
  appenddirname: "appendonlydir",
  appendfilename: "appendonly.aof",
};

export interface RedisFiles {
  readonly kind: "rdb" | "aof";
  /** One file; or an AOF's manifest, which may be missing. */
  readonly path: string;
  readonly hasManifest: boolean;
  /** When Redis has last written to it. */
  readonly modifiedMs: number;
}

/** An AOF cannot be loaded. The message names the file, and says what to do. */
export class AofError extends Error {
  override readonly name = "AofError";
}

export const MANIFEST_SUFFIX = ".manifest";
/** Redis's own manifests have a few lines. */
const MANIFEST_BYTES_MAX = 1 << 20;

function oneFile(fileSystem: FileSystem, kind: RedisFiles["kind"], path: string): RedisFiles {
  return { kind, path, hasManifest: false, modifiedMs: fileSystem.status(path).modifiedMs };
}

/** Returns the AOF of the manifest at `path`. */
export function aofOfManifest(fileSystem: FileSystem, path: string): RedisFiles {
  const directory = dirname(path);
  const modifiedMs = fileSystem
    .list(directory)
    .reduce((last, name) => Math.max(last, fileSystem.status(join(directory, name)).modifiedMs), 0);
  return { kind: "aof", path, hasManifest: true, modifiedMs };
}

/** Returns what `directory` has: nothing, the RDB file, the AOF, or both in this order. */
export function findRedisFiles(
  fileSystem: FileSystem,
  directory: string,
  names: RedisFileNames,
): RedisFiles[] {
  const has = (name: string) => name !== "" && fileSystem.exists(join(directory, name));
  // Docker makes a directory for a mounted file that is missing.
  const hasFile = (name: string) =>
    has(name) && !fileSystem.status(join(directory, name)).isDirectory;
  const { dbfilename, appenddirname, appendfilename } = names;
  const found = hasFile(dbfilename)
    ? [oneFile(fileSystem, "rdb", join(directory, dbfilename))]
    : [];
  const folder = join(directory, appenddirname);
  const isFolder = has(appenddirname) && fileSystem.status(folder).isDirectory;
  const inFolder = isFolder ? fileSystem.list(folder) : [];
  // Redis 7 takes over an old file by writing a manifest, and then moving the file beside it.
  const isOld = hasFile(appendfilename) && inFolder.every((name) => name.endsWith(MANIFEST_SUFFIX));
  if (isOld) found.push(oneFile(fileSystem, "aof", join(directory, appendfilename)));
  else if (inFolder.length > 0)
    found.push(aofOfManifest(fileSystem, join(folder, appendfilename + MANIFEST_SUFFIX)));
  return found;
}

/** Returns the file or directory with its date, for a message. */
export function describeFiles({ path, hasManifest, modifiedMs }: RedisFiles): string {
  // Swedish dates are those of ISO 8601.
  const dates = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "long" });
  return `${hasManifest ? dirname(path) : path} (written ${dates.format(modifiedMs)})`;
}

function pairsOf(line: string): Map<string, string> | undefined {
  const request = new Request();
  if (!splitInline(Buffer.from(line, "latin1"), request) || request.count % 2 !== 0)
    return undefined;
  const pairs = new Map<string, string>();
  for (let at = 0; at < request.count; at += 2)
    pairs.set(request.latin1(at).toLowerCase(), request.latin1(at + 1));
  return pairs;
}

/** Returns the names of the files in the order of loading. Throws AofError. */
export function parseManifest(bytes: Buffer, path: string): string[] {
  const refuse = (problem: string) =>
    new AofError(`the manifest ${path} ${problem}: restore it from a copy`);
  const lines = bytes.toString("latin1").split("\n");
  if (lines.pop() !== "") throw refuse("ends in the middle of a line");
  const bases: string[] = [];
  const increments: string[] = [];
  let lastNumber = 0;
  for (const [index, line] of lines.entries()) {
    if (line.startsWith("#")) continue;
    const pairs = pairsOf(line);
    const name = Buffer.from(pairs?.get("file") ?? "", "latin1").toString();
    const number = Number(pairs?.get("seq"));
    const type = pairs?.get("type") ?? "";
    if (!/^[^/\\\0]+$/.test(name) || !(number > 0) || !/^[bih]$/.test(type))
      throw refuse(`is damaged in line ${index + 1}`);
    if (type === "b") bases.push(name);
    if (type !== "i") continue;
    if (number <= lastNumber) throw refuse(`is out of order in line ${index + 1}`);
    lastNumber = number;
    increments.push(name);
  }
  const names = [...bases, ...increments];
  if (bases.length > 1) throw refuse("names two base files");
  if (names.length === 0) throw refuse("names no file");
  if (new Set(names).size < names.length) throw refuse("names a file twice");
  return names;
}

const incrementNumberOf = (name: string): number =>
  Number(/\.(\d+)\.incr\.aof$/.exec(name)?.[1] ?? 0);

/** A manifest has no checksum. Only a later file with commands shows that it has lost its last lines, or is an older one. */
function checkLastFile(fileSystem: FileSystem, path: string, manifest: Buffer): void {
  const directory = dirname(path);
  const prefix = basename(path, MANIFEST_SUFFIX);
  const own = fileSystem.list(directory).filter((name) => name.startsWith(`${prefix}.`));
  // The manifest may have the prefix with escapes.
  const last = Math.max(
    0,
    ...own.filter((name) => manifest.includes(name.slice(prefix.length))).map(incrementNumberOf),
  );
  for (const name of own.filter((each) => incrementNumberOf(each) > last)) {
    if (measureFile(fileSystem, join(directory, name)) > 0)
      throw new AofError(
        `the manifest ${path} lacks the later file ${name}: restore the manifest from a copy, or move that file away`,
      );
  }
}

function pathsOfManifest(fileSystem: FileSystem, path: string): string[] {
  const directory = dirname(path);
  if (!fileSystem.exists(path)) {
    const other = fileSystem.list(directory).find((name) => name.endsWith(MANIFEST_SUFFIX));
    const advice =
      other === undefined
        ? "restore it from a copy, or move the directory away"
        : `set appendfilename to ${basename(other, MANIFEST_SUFFIX)}`;
    throw new AofError(`${directory} has files, but no ${basename(path)}: ${advice}`);
  }
  const file = fileSystem.open(path, "read");
  try {
    if (file.size() > MANIFEST_BYTES_MAX) throw new AofError(`${path} is too long for a manifest`);
    const bytes = Buffer.alloc(file.size());
    const names = parseManifest(bytes.subarray(0, file.read(bytes, 0)), path);
    checkLastFile(fileSystem, path, bytes);
    const paths = names.map((name) => join(directory, name));
    const missing = paths.find((each) => !fileSystem.exists(each));
    if (missing === undefined) return paths;
    throw new AofError(`${missing} is in the manifest, but is missing: restore it from a copy`);
  } finally {
    file.close();
  }
}

/** A file that is open for reading. A server that still runs may append to it: only the first `bytes` count. */
export interface SourceFile {
  readonly file: File;
  readonly bytes: number;
}

/** Opens all files at once, in the order of loading, so that a rewrite cannot remove one. Throws AofError and DiskError. */
export function openRedisFiles(fileSystem: FileSystem, files: RedisFiles): SourceFile[] {
  const paths = files.hasManifest ? pathsOfManifest(fileSystem, files.path) : [files.path];
  const opened: File[] = [];
  try {
    for (const path of paths) opened.push(fileSystem.open(path, "read"));
    return opened.map((file) => ({ file, bytes: file.size() }));
  } catch (error) {
    for (const file of opened) file.close();
    throw error;
  }
}
