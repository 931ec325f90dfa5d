/**
 * Decides where a server's users are stored, and connects that store to the server.
 *
 *     a server by itself     with aclfile or user lines: in memory, as in Redis. Otherwise in the file USERS
 *     a node of a cluster    in ZooKeeper. A cluster without users takes those of the configuration, or else those of USERS
 */

import { sleep } from "../../base/clock.ts";
import { isDamagedFile } from "../../base/disk/whole-files.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { hadUsers, readKept } from "../../cluster/orphan/kept-documents.ts";
import { ClusterUsers, type ClusterUsersOptions } from "../../cluster/users/cluster-users.ts";
import { reconciled } from "../../execution/access/configured-users.ts";
import { BadRule, parseRules } from "../../execution/access/rules.ts";
import { DEFAULT_USER, NO_USER } from "../../execution/access/user.ts";
import { passwordRule, type UserLines } from "../../execution/access/user-lines.ts";
import type { Users } from "../../execution/access/users.ts";
import { UNUSED_USERS_FILE, USERS_FILE } from "../../store/directory/layout.ts";
import {
  areSameLines,
  readUsersFile,
  refusalOfSize,
  type StoredUsers,
  UsersFileError,
  writeUsersFile,
} from "../../store/directory/users-file.ts";
import type { NodeParts } from "./node-parts.ts";

const FILE_UNUSED = `the users of the file ${UNUSED_USERS_FILE} have no effect, since the configuration has aclfile or user lines: remove that file if they are not needed`;
const OTHER_USERS =
  "the users of this node's configuration have no effect, since the cluster has stored others: ACL LIST shows those, and ACL LOAD replaces them by the aclfile";
const OWN_USERS_DROPPED = `the users of the file ${USERS_FILE} are replaced by those of the cluster`;
const OPEN_DEFAULT =
  "the cluster has stored the user default with nopass, but at this node clients need the password of requirepass: CONFIG SET requirepass stores it for all nodes";
const OTHER_PASSWORD =
  "requirepass has no effect, since the cluster has stored the user default with other passwords: remove the directive, or use CONFIG SET requirepass";
const NO_AUTH =
  "no zookeeper-auth: any process that reaches ZooKeeper can read the hashes of the passwords, and change the users";
const NO_COPY = `the cluster had users, and this directory has no copy of them, so the user default is off. To let \`dkv cluster recover\` in, restart this node with the file ${USERS_FILE} of another node, or with requirepass`;

const LOOK_MS = 50;

type Place = Pick<NodeParts, "fileSystem" | "directory">;

/** Renames the file, whose users may be deleted from now on without its knowing. Returns true if there is such a file. */
function setAside({ fileSystem, directory }: Place): boolean {
  const unused = `${directory}/${UNUSED_USERS_FILE}`;
  if (fileSystem.exists(`${directory}/${USERS_FILE}`)) {
    fileSystem.rename(`${directory}/${USERS_FILE}`, unused);
    fileSystem.syncDirectory(directory);
  }
  return fileSystem.exists(unused);
}

/** Throws StartupError if the file is damaged or was set aside: without it the server might be open. */
function readOwn({ fileSystem, directory }: Place): StoredUsers | undefined {
  const unused = `${directory}/${UNUSED_USERS_FILE}`;
  if (fileSystem.exists(unused) && !fileSystem.exists(`${directory}/${USERS_FILE}`))
    throw new StartupError(
      `${unused} has the users from before the configuration had aclfile or user lines: rename it to ${USERS_FILE} to use them again, or remove it to start without users`,
    );
  try {
    return readUsersFile(fileSystem, directory);
  } catch (error) {
    if (!(error instanceof UsersFileError)) throw error;
    throw new StartupError(
      `${error.message}: restore a copy of it, or remove it and make the users again`,
      { cause: error },
    );
  }
}

/** Throws CommandError for rules that only a later version of dkv knows. */
function withKnownRules<T>(action: () => T): T {
  try {
    return action();
  } catch (error) {
    throw error instanceof BadRule
      ? new CommandError(`ERR the stored rule '${error.rule}' is not known: ${error.message}`)
      : error;
  }
}

/** Returns true if the file was damaged, and has been written again. */
function mendFile({ fileSystem, directory }: Place, stored: StoredUsers | undefined): boolean {
  const read = () => readUsersFile(fileSystem, directory);
  if (stored === undefined || !isDamagedFile(fileSystem, `${directory}/${USERS_FILE}`, read))
    return false;
  writeUsersFile(fileSystem, directory, stored);
  return true;
}

/** For a server by itself. Calls `onStored` after each change of the file. Returns the scrub's function for it. Throws StartupError. */
export function storeUsersInFile(
  place: Place & Pick<NodeParts, "config">,
  users: Users,
  logger: Logger,
  onStored?: (lines: UserLines) => void,
): () => boolean {
  const { fileSystem, directory, config } = place;
  if (users.configured !== undefined) {
    if (setAside(place)) logger.warn({}, FILE_UNUSED);
    return () => false;
  }
  let stored = readOwn(place);
  try {
    withKnownRules(() => users.install(stored?.lines ?? new Map()));
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const advice = "start the version of dkv that has written it";
    const problem = `${directory}/${USERS_FILE}: ${error.reply.slice("ERR ".length)}: ${advice}`;
    throw new StartupError(problem, { cause: error });
  }
  const warn = (message: string) => logger.warn({}, message);
  users.install(reconciled(config, users.lines, `${directory}/${USERS_FILE}`, warn));
  let isInDoubt = false;
  const store = (lines: UserLines): void => {
    if (!isInDoubt && areSameLines(lines, users.lines)) return;
    const refusal = refusalOfSize(lines);
    if (refusal !== undefined) throw new CommandError(refusal);
    try {
      isInDoubt = true;
      writeUsersFile(fileSystem, directory, { clusterId: "", lines });
      stored = { clusterId: "", lines };
      isInDoubt = false;
    } catch (error) {
      throw error instanceof DiskError
        ? new CommandError(`ERR the users cannot be stored, and are unchanged: ${error.message}`)
        : error;
    }
    users.install(lines);
    onStored?.(lines);
  };
  users.store = { change: async (edit) => store(edit(users.lines)) };
  return () => mendFile(place, stored);
}

export interface NodeUsersParts extends Place, Omit<ClusterUsersOptions, "install"> {
  readonly config: NodeParts["config"];
  readonly clusterId: string;
  onFatal?(error: Error): void;
}

/** The users of a node of a cluster. The node's server is made after this, and before start(). */
export class NodeUsers {
  readonly #parts: NodeUsersParts;
  readonly #cluster: ClusterUsers;
  #users!: Users;
  #hasInstalled = false;
  /** The content that the file should have. */
  #copy: StoredUsers | undefined = undefined;
  /** The users as the cluster has stored them. */
  #stored: UserLines = new Map();

  constructor(parts: NodeUsersParts) {
    this.#parts = parts;
    this.#cluster = new ClusterUsers({
      ...parts,
      install: (lines, version) => this.#install(lines, version),
    });
  }

  get held(): ClusterUsers["held"] {
    return this.#cluster.held;
  }

  mendFile(): boolean {
    return mendFile(this.#parts, this.#copy);
  }

  /** Waits for the coordinator, or until `lost` shows that it lacks the cluster. Throws StartupError. */
  async start(users: Users, lost = new Promise<void>(() => undefined)): Promise<void> {
    this.#users = users;
    users.store = { change: (edit) => this.#cluster.change((lines) => edit(this.#protect(lines))) };
    users.lease = this.held;
    for (const name of ["requirepass", "requirepass-also"] as const)
      this.#parts.config.onChange(name, () => users.install(this.#protect(this.#stored)));
    const started = this.#cluster.start(() => users.configured ?? this.#fromFile());
    if (await Promise.race([started.then(() => true), lost.then(() => false)])) return;
    if (!this.held.hasDocument) this.#guardByFile(started);
  }

  /** Lets the users of the directory decide who may recover the cluster. No data is served by them: they may be out of date. */
  #guardByFile(started: Promise<void>): void {
    const { clock, clusterId, logger, onFatal } = this.#parts;
    const users = this.#users;
    const own = readOwn(this.#parts);
    const hasCopy = own?.clusterId === clusterId;
    this.#stored = hasCopy ? own.lines : (users.configured ?? own?.lines ?? new Map());
    withKnownRules(() => users.install(this.#protect(this.#stored)));
    if (!hasCopy && users.newcomer !== NO_USER && hadUsers(readKept(this.#parts, clusterId))) {
      logger.error({}, NO_COPY);
      this.#stored = new Map(this.#stored).set(DEFAULT_USER, "off");
      users.install(this.#stored);
    }
    users.lease = {
      isCurrent: false,
      lapsedAtMs: clock.monotonicMs(),
      usersVersion: 0,
      changed: () => sleep(clock, LOOK_MS),
    };
    started.then(() => {
      users.lease = this.held;
    }, onFatal);
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }

  /** Returns the users that the directory would have as a server by itself. */
  #fromFile(): UserLines | undefined {
    const { config, directory, logger } = this.#parts;
    const lines = readOwn(this.#parts)?.lines;
    const warn = (message: string) => logger.warn({}, message);
    if (lines === undefined) return undefined;
    return withKnownRules(() => {
      // No node could take a document with an unknown rule.
      for (const text of lines.values()) parseRules(text);
      return reconciled(config, lines, `${directory}/${USERS_FILE}`, warn);
    });
  }

  /** Gives a `default` without a password that of this node's `requirepass`. Throws CommandError. */
  #protect(lines: UserLines): UserLines {
    const { config } = this.#parts;
    if (config.get("requirepass") === "") return lines;
    return withKnownRules(() => reconciled(config, lines, "", () => undefined));
  }

  /** Warns if the stored `default` lacks the password of `requirepass`. */
  #compareRequirepass(lines: UserLines): void {
    const { config, logger } = this.#parts;
    const password = passwordRule(config.get("requirepass"));
    const rules = parseRules(lines.get(DEFAULT_USER) ?? password);
    if (password === "nopass" || rules.passwords.has(password.slice(1))) return;
    logger.warn({}, rules.hasNoPassword ? OPEN_DEFAULT : OTHER_PASSWORD);
  }

  #install(lines: UserLines, version: number): void {
    const { fileSystem, directory, clusterId, logger } = this.#parts;
    withKnownRules(() => this.#users.install(this.#protect(lines)));
    const isNewDefault = lines.get(DEFAULT_USER) !== this.#stored.get(DEFAULT_USER);
    this.#stored = lines;
    this.#copy = { clusterId, version, lines };
    if (isNewDefault) this.#compareRequirepass(lines);
    if (this.#parts.isGateway) return;
    try {
      if (this.#hasInstalled || !this.#compareAtFirst(lines, version))
        writeUsersFile(fileSystem, directory, { clusterId, version, lines });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn(
        { error },
        `the file ${USERS_FILE} is out of date until the next change or start`,
      );
    }
  }

  /** Warns of users that have no effect. Returns true if the file has the lines and their version already. */
  #compareAtFirst(lines: UserLines, version: number): boolean {
    const { fileSystem, directory, clusterId, logger, config } = this.#parts;
    const { configured } = this.#users;
    this.#hasInstalled = true;
    if (config.get("zookeeper-auth") === "") logger.warn({}, NO_AUTH);
    if (configured !== undefined && !areSameLines(configured, lines)) logger.warn({}, OTHER_USERS);
    try {
      const stored = readUsersFile(fileSystem, directory);
      if (stored === undefined) return false;
      const isSame = areSameLines(stored.lines, lines);
      if (!isSame && stored.clusterId !== clusterId) logger.warn({}, OWN_USERS_DROPPED);
      return isSame && stored.clusterId === clusterId && stored.version === version;
    } catch (error) {
      if (!(error instanceof UsersFileError)) throw error;
      logger.warn({ error }, OWN_USERS_DROPPED);
      return false;
    }
  }
}
