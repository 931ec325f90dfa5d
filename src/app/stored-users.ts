/**
 * Decides where a server's users are stored, and connects that store to the server.
 *
 *     a server by itself     with aclfile or user lines: in memory, as in Redis. Otherwise in the file USERS
 *     a node of a cluster    in ZooKeeper. A cluster without users takes those of the configuration, or else those of USERS
 */
import { DiskError, StartupError } from "../base/errors.ts";
import type { Logger } from "../base/logger.ts";
import { CommandError } from "../base/reply-errors.ts";
import { ClusterUsers, type ClusterUsersOptions } from "../cluster/users/cluster-users.ts";
import { reconciled } from "../execution/access/configured-users.ts";
import { BadRule } from "../execution/access/rules.ts";
import { DEFAULT_USER } from "../execution/access/user.ts";
import { passwordRule, type UserLines } from "../execution/access/user-lines.ts";
import type { Users } from "../execution/access/users.ts";
import {
  areSameLines,
  readUsersFile,
  refusalOfSize,
  type StoredUsers,
  USERS_FILE,
  UsersFileError,
  writeUsersFile,
} from "../store/directory/users-file.ts";
import type { NodeParts } from "./node-parts.ts";

const FILE_UNUSED = `the users of the file ${USERS_FILE} have no effect, since the configuration has aclfile or user lines`;
const OTHER_USERS =
  "the users of this node's configuration have no effect, since the cluster has stored others: ACL LIST shows those, and ACL LOAD replaces them by the aclfile";
const OWN_USERS_DROPPED = `the users of the file ${USERS_FILE} are replaced by those of the cluster`;
const OPEN_DEFAULT =
  "requirepass has no effect, and clients need no password: the cluster has stored the user default with nopass. CONFIG SET requirepass gives it the password";
const OTHER_PASSWORD =
  "requirepass has no effect, since the cluster has stored the user default with other passwords: remove the directive, or use CONFIG SET requirepass";
const NO_AUTH =
  "no zookeeper-auth: any process that reaches ZooKeeper can read the hashes of the passwords, and change the users";

type Place = Pick<NodeParts, "fileSystem" | "directory">;

/** Throws StartupError if the file is damaged. */
function readOwn({ fileSystem, directory }: Place): StoredUsers | undefined {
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
function install(users: Users, lines: UserLines): void {
  try {
    users.install(lines);
  } catch (error) {
    throw error instanceof BadRule
      ? new CommandError(`ERR the stored rule '${error.rule}' is not known: ${error.message}`)
      : error;
  }
}

/** For a server by itself. Throws StartupError. */
export function storeUsersInFile(
  place: Place & Pick<NodeParts, "config">,
  users: Users,
  logger: Logger,
): void {
  const { fileSystem, directory, config } = place;
  if (users.configured !== undefined) {
    if (fileSystem.exists(`${directory}/${USERS_FILE}`)) logger.warn({}, FILE_UNUSED);
    return;
  }
  try {
    install(users, readOwn(place)?.lines ?? new Map());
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
      isInDoubt = false;
    } catch (error) {
      throw error instanceof DiskError
        ? new CommandError(`ERR the users cannot be stored, and are unchanged: ${error.message}`)
        : error;
    }
    users.install(lines);
  };
  users.store = { change: async (edit) => store(edit(users.lines)) };
}

export interface NodeUsersParts extends Place, Omit<ClusterUsersOptions, "install"> {
  readonly config: NodeParts["config"];
  readonly clusterId: string;
}

/** The users of a node of a cluster. The node's server is made after this, and before start(). */
export class NodeUsers {
  readonly #parts: NodeUsersParts;
  readonly #cluster: ClusterUsers;
  #users!: Users;
  #hasInstalled = false;

  constructor(parts: NodeUsersParts) {
    this.#parts = parts;
    this.#cluster = new ClusterUsers({ ...parts, install: (lines) => this.#install(lines) });
  }

  get held(): ClusterUsers["held"] {
    return this.#cluster.held;
  }

  /** Waits for the coordinator. Throws StartupError. */
  async start(users: Users): Promise<void> {
    this.#users = users;
    users.store = this.#cluster;
    users.lease = this.held;
    await this.#cluster.start(() => users.configured ?? this.#fromFile());
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }

  /** Returns the users that the directory would have as a server by itself. */
  #fromFile(): UserLines | undefined {
    const { config, directory, logger } = this.#parts;
    const lines = readOwn(this.#parts)?.lines;
    const warn = (message: string) => logger.warn({}, message);
    return lines && reconciled(config, lines, `${directory}/${USERS_FILE}`, warn);
  }

  /** One node's configuration cannot change the cluster's `default`, so a password that is not in effect is only reported. */
  #compareRequirepass(): void {
    const { config, logger } = this.#parts;
    const { rules } = this.#users.named(DEFAULT_USER)!;
    const password = passwordRule(config.get("requirepass"));
    if (password === "nopass" || rules.passwords.has(password.slice(1))) return;
    logger.warn({}, rules.isOn && rules.hasNoPassword ? OPEN_DEFAULT : OTHER_PASSWORD);
  }

  #install(lines: UserLines): void {
    const { fileSystem, directory, clusterId, logger } = this.#parts;
    install(this.#users, lines);
    try {
      if (this.#hasInstalled || !this.#compareAtFirst(lines))
        writeUsersFile(fileSystem, directory, { clusterId, lines });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn(
        { error },
        `the file ${USERS_FILE} is out of date until the next change or start`,
      );
    }
  }

  /** Warns of users that have no effect. Returns true if the file has the lines already. */
  #compareAtFirst(lines: UserLines): boolean {
    const { fileSystem, directory, clusterId, logger, config } = this.#parts;
    const { configured } = this.#users;
    this.#hasInstalled = true;
    if (config.get("zookeeper-auth") === "") logger.warn({}, NO_AUTH);
    this.#compareRequirepass();
    if (configured !== undefined && !areSameLines(configured, lines)) logger.warn({}, OTHER_USERS);
    try {
      const stored = readUsersFile(fileSystem, directory);
      if (stored === undefined) return false;
      const isSame = areSameLines(stored.lines, lines);
      if (!isSame && stored.clusterId !== clusterId) logger.warn({}, OWN_USERS_DROPPED);
      return isSame && stored.clusterId === clusterId;
    } catch (error) {
      if (!(error instanceof UsersFileError)) throw error;
      logger.warn({ error }, OWN_USERS_DROPPED);
      return false;
    }
  }
}
