/**
 * A disk that may be slow or hang, such as a network mount: no call blocks the event loop. Each call occupies one thread of
 * the runtime's pool until it ends. Failures are the system's errors, with their `code`.
 *
 * The durability contract is that of file-system.ts.
 */
import * as fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { freeBytesOf } from "./file-system.ts";

export interface DiskEntry {
  readonly name: string;
  readonly isDirectory: boolean;
}

export interface DiskStatus {
  readonly isDirectory: boolean;
  readonly bytes: number;
  readonly modifiedMs: number;
  /** Equal for the paths of one file system. */
  readonly device: number;
}

export interface AsyncDisk {
  /** Creates a file that must not exist, and syncs its contents. Root gives it to the owner of its directory. */
  create(path: string, bytes: Uint8Array): Promise<void>;
  read(path: string, bytesMax?: number): Promise<Buffer>;
  status(path: string): Promise<DiskStatus>;
  list(directory: string): Promise<DiskEntry[]>;
  /** The parent has to exist. Root gives the new directory to the owner of the path `like`. */
  makeDirectory(path: string, like?: string): Promise<void>;
  /** The directory has to be empty. */
  removeDirectory(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  /** Fails with EEXIST if `to` exists. */
  link(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Resolves symbolic links. */
  realPath(path: string): Promise<string>;
  freeBytes(path: string): Promise<number>;
}

const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

async function withFile<T>(path: string, flags: string, use: (file: fs.FileHandle) => Promise<T>) {
  const file = await fs.open(path, flags, FILE_MODE);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

/** Without this, a server could not read what a tool has written under sudo. */
async function handOver(like: string, chown: (uid: number, gid: number) => Promise<void>) {
  if (process.geteuid?.() !== 0) return;
  const { uid, gid } = await fs.stat(like);
  // Network mounts may refuse, and then decide about owners themselves.
  if (uid !== 0) await chown(uid, gid).catch(() => undefined);
}

async function readStart(file: fs.FileHandle, bytesMax: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(Math.min((await file.stat()).size, bytesMax));
  let done = 0;
  while (done < bytes.length) {
    const { bytesRead } = await file.read(bytes, done, bytes.length - done, done);
    if (bytesRead === 0) break;
    done += bytesRead;
  }
  return bytes.subarray(0, done);
}

export const SYSTEM_DISK: AsyncDisk = {
  create: (path, bytes) =>
    withFile(path, "wx", async (file) => {
      await handOver(dirname(path), (uid, gid) => file.chown(uid, gid));
      await file.writeFile(bytes);
      await file.datasync();
    }),
  read: (path, bytesMax = Number.POSITIVE_INFINITY) =>
    withFile(path, "r", (file) => readStart(file, bytesMax)),
  async status(path) {
    const found = await fs.stat(path);
    return {
      isDirectory: found.isDirectory(),
      bytes: found.size,
      modifiedMs: Math.floor(found.mtimeMs),
      device: found.dev,
    };
  },
  async list(directory) {
    const entries: DiskEntry[] = [];
    for (const entry of await fs.readdir(directory, { withFileTypes: true })) {
      // Links have no type of their own, nor has any entry on some network file systems.
      const isKnown = entry.isFile() || entry.isDirectory();
      const typed = isKnown ? entry : await fs.stat(join(directory, entry.name)).catch(() => entry);
      entries.push({ name: entry.name, isDirectory: typed.isDirectory() });
    }
    return entries;
  },
  async makeDirectory(path, like) {
    await fs.mkdir(path, DIRECTORY_MODE);
    if (like !== undefined) await handOver(like, (uid, gid) => fs.lchown(path, uid, gid));
  },
  removeDirectory: (path) => fs.rmdir(path),
  syncDirectory: (path) => withFile(path, "r", (directory) => directory.sync()),
  rename: (from, to) => fs.rename(from, to),
  link: (from, to) => fs.link(from, to),
  remove: (path) => fs.unlink(path),
  realPath: (path) => fs.realpath(path),
  freeBytes: async (path) => freeBytesOf(await fs.statfs(path)),
};
