/**
 * The names in a data directory, and what becomes of each when the directory is emptied. The owner of a file specifies its format.
 * `npm run docs` writes this table into docs/internals/storage.md.
 */
import type { FileSystem } from "../../base/disk/file-system.ts";
import { StartupError } from "../../base/errors.ts";
import { SPOOL_DIRECTORY } from "../log/feed-sources.ts";
import { CUT_DIRECTORY } from "../log/segment-file.ts";

export const LOG_FOLDER = "wal";
export const TABLES_FOLDER = "tables";
/** Each may be a link or a mount. So dkv moves and removes only the files in them. */
export const STORE_FOLDERS = [LOG_FOLDER, TABLES_FOLDER] as const;
export const IDENTITY_FILE = "IDENTITY";
export const STAMP_PREFIX = "STAMP-";
export const MEMBER_FILE = "MEMBER";
export const LEFT_FILE = "LEFT";
export const COPY_FILE = "COPY";
export const FOUNDER_FILE = "FOUNDER";
export const DOCUMENTS_FILE = "DOCUMENTS";
export const USERS_FILE = "USERS";
export const UNUSED_USERS_FILE = "USERS.unused";
export const CONFIGURED_USERS_FILE = "USERS.configured";
export const IMPORTING_FILE = "IMPORTING";
export const IMPORTED_FILE = "IMPORTED";
export const EXPORTED_FILE = "EXPORTED";
export const RESTORING_FILE = "RESTORING";
export const RESTORED_FILE = "RESTORED";
export const RESTORED_SET_FILE = "RESTORED_SET";
export const INSTALLATION = "INSTALL";
export const STAGING = "checkpoint";
export const SET_ASIDE = "set-aside";
export const BACKUP_FILE = "BACKUP";
export const BACKUP_DIRECTORY = "dkv-backup-state";
/** A start deletes it, so it has a name that no operator would choose. */
export const SNAPSHOT_DIRECTORY = "dkv-scratch-sync";

/**
 * store    goes with the data: at a damaged start, a failed import, a new restore, and CLUSTER LEAVE
 * node     goes when the node takes a new id: with a damaged MEMBER, and at CLUSTER LEAVE
 * history  goes only at CLUSTER LEAVE
 */
type Part = "store" | "node" | "history";

interface Entry {
  /** A folder's name ends with a slash, and that of a family of files with `…`. */
  readonly name: string;
  readonly owner: string;
  readonly meaning: string;
  /** Undefined if emptying leaves it. */
  readonly part?: Part;
  /** The note of `dkv check`, for a name that only an interruption leaves. */
  readonly leftover?: string;
}

const entry = (name: string, owner: string, meaning: string, more?: Partial<Entry>): Entry => ({
  name,
  owner,
  meaning,
  ...more,
});

/** Files move and go in this order. */
const LAYOUT: readonly Entry[] = [
  entry(`${LOG_FOLDER}/`, "segment.ts", "the log, which a start replays", { part: "store" }),
  entry(`${TABLES_FOLDER}/`, "manifest.ts", "the tables", { part: "store" }),
  entry(INSTALLATION, "checkpoint-staging.ts", "a start finishes the switch to a copy", {
    part: "store",
  }),
  entry(IDENTITY_FILE, "identity.ts", "format, id, hash seed and slot hash", { part: "store" }),
  entry(`${STAMP_PREFIX}…`, "stamps.ts", "a start needs the same one in `wal/` and `tables/`"),
  entry(USERS_FILE, "users-file.ts", "the users that clients have made; a copy in a cluster", {
    part: "node",
  }),
  entry(CONFIGURED_USERS_FILE, "configured-file.ts", "a start finds edits of the users by it", {
    part: "node",
  }),
  entry(DOCUMENTS_FILE, "kept-documents.ts", "ZooKeeper's documents as last read, for a recovery", {
    part: "node",
  }),
  entry(MEMBER_FILE, "member-file.ts", "a cluster's node: its id, incarnation and promise", {
    part: "node",
  }),
  entry(`${STAGING}/`, "checkpoint-staging.ts", "another node's tables on their way here", {
    part: "history",
  }),
  entry(BACKUP_FILE, "recorded-repository.ts", "the id of the repository at `backup-to`", {
    part: "history",
  }),
  entry(`${BACKUP_DIRECTORY}/`, "archive-access.ts", "links to tables that a base has to send", {
    part: "history",
  }),
  entry(IMPORTING_FILE, "import-marker.ts", "a start deletes the store, and imports again"),
  entry(
    IMPORTED_FILE,
    "import-marker.ts",
    "the same file, once all data is durable; it names Redis's files that were read",
  ),
  entry(RESTORING_FILE, "restore-directory.ts", "a start refuses: the restore has not finished"),
  entry(RESTORED_FILE, "restore-directory.ts", "the same file, once all data is durable", {
    part: "history",
  }),
  entry(RESTORED_SET_FILE, "restored-set.ts", "the set to join, until `MEMBER` has it"),
  entry(FOUNDER_FILE, "founder.ts", "the ids for a new cluster, until `MEMBER` has them"),
  entry(LEFT_FILE, "leave-set.ts", "the former `MEMBER`: a start removes the data", {
    leftover: "the node has left its replica set, and the next start removes its data",
  }),
  entry(COPY_FILE, "join-cluster.ts", "a start refuses: the node was found running elsewhere"),
  entry(`${SET_ASIDE}/`, "set-aside.ts", "a damaged store, until the set has a new copy"),
  entry(`${CUT_DIRECTORY}/`, "repair/", "log files as they were before a repair"),
  entry(UNUSED_USERS_FILE, "users-file.ts", "`USERS`, once configured users have taken its place"),
  entry(
    EXPORTED_FILE,
    "export-marker.ts",
    "names the RDB file of the last save, which no start imports",
  ),
  entry(`${SNAPSHOT_DIRECTORY}/`, "snapshot.ts", "the source of an export; a start removes it", {
    leftover: "superfluous: an export was interrupted, and the next start removes it",
  }),
  entry(`${SPOOL_DIRECTORY}/`, "follower.ts", "the commands of a Redis that wait for its copy"),
  entry("MOVE.tmp", "slot-backlog.ts", "the writes to moving slots that are still to be sent"),
  entry("LOCK", "directory-lock.ts", "locked by the process that uses the directory"),
  entry("LOCK.pid", "directory-lock.ts", "the id of that process"),
];

/** Returns LAYOUT as a table in Markdown. */
export function layoutTable(): string {
  const rows = LAYOUT.map(
    ({ name, owner, meaning, part = "" }) =>
      `| \`${name}\` | \`${owner}\` | ${meaning} | ${part} |\n`,
  );
  return `| in \`dir\` | owner | meaning | goes as |\n| --- | --- | --- | --- |\n${rows.join("")}`;
}

export function isStamp(name: string): boolean {
  return name.startsWith(STAMP_PREFIX);
}

/** Returns undefined for a name that is not dkv's. */
export function entryOf(name: string): Entry | undefined {
  const listed = isStamp(name) ? [`${STAMP_PREFIX}…`] : [name, `${name}/`];
  return LAYOUT.find((each) => listed.includes(each.name));
}

export function namesOf(...parts: readonly Part[]): { folders: string[]; files: string[] } {
  const names = LAYOUT.filter(({ part }) => parts.some((each) => each === part)).map(
    ({ name }) => name,
  );
  return {
    folders: names.filter((name) => name.endsWith("/")).map((name) => name.slice(0, -1)),
    files: names.filter((name) => !name.endsWith("/")),
  };
}

/** Returns the names of a folder's data. Its stamp belongs to the place, and a folder within it, such as lost+found, is not dkv's. */
export function dataFilesIn(fileSystem: FileSystem, folder: string): string[] {
  if (!fileSystem.exists(folder)) return [];
  return fileSystem
    .list(folder)
    .filter((name) => !isStamp(name) && isFile(fileSystem, `${folder}/${name}`));
}

export function isFile(fileSystem: FileSystem, path: string): boolean {
  return fileSystem.exists(path) && !fileSystem.status(path).isDirectory;
}

/** Removes these parts of a directory, durably. REQUIRES: a marker tells the next start to repeat this after a crash. */
export function removeParts(
  fileSystem: FileSystem,
  directory: string,
  ...parts: readonly Part[]
): void {
  const { folders, files } = namesOf(...parts);
  for (const folder of folders.map((name) => `${directory}/${name}`)) {
    if (!fileSystem.exists(folder)) continue;
    for (const name of dataFilesIn(fileSystem, folder)) fileSystem.remove(`${folder}/${name}`);
    fileSystem.syncDirectory(folder);
  }
  for (const path of files.map((name) => `${directory}/${name}`))
    if (isFile(fileSystem, path)) fileSystem.remove(path);
  fileSystem.syncDirectory(directory);
}

/**
 * Throws StartupError if a restore into the directory has not finished. A version that does not know RESTORING refuses it as well, since a
 * restore writes tables/CURRENT first and IDENTITY last.
 */
export function refuseUnfinishedRestore(fileSystem: FileSystem, directory: string): void {
  if (!fileSystem.exists(`${directory}/${RESTORING_FILE}`)) return;
  throw new StartupError(
    `${directory} has only a part of a backup: run the same dkv restore again, which continues there. To give that restore up, empty the directory`,
  );
}
