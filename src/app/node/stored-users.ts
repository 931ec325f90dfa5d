/**
 * Decides where a server's users are stored, and connects that store to the server.
 *
 *     a server by itself     with aclfile or user lines: in memory, as in Redis. Otherwise in the file USERS
 *     a node of a cluster    in ZooKeeper. A cluster without users takes those of the configuration, or else those of USERS
 *
 * edited-users.ts loads later edits of the configuration.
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
import { sourcePasswords, type UserLines } from "../../execution/access/user-lines.ts";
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
import { ClusterEdits, isOpenWithoutRequirepass, ServerEdits } from "./edited-users.ts";
import type { NodeParts } from "./node-parts.ts";

const FILE_UNUSED = `the users of the file ${UNUSED_USERS_FILE} have no effect, since the configuration has aclfile or user lines: remove that file if they are not needed`;
const OWN_USERS_DROPPED = `the users of the file ${USERS_FILE} are replaced by those of the cluster`;
const OPEN_DEFAULT =
  "the cluster has stored the user default with nopass, but at this node clients need the password of requirepass: CONFIG SET requirepass stores it for all nodes";
const OTHER_PASSWORD =
  "requirepass has no effect, since the cluster has stored the user default with other passwords: remove the directive, or give it the present password";
const STAYS_CLOSED =
  "ERR the user default would still need the password of requirepass: remove that directive from all nodes first";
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

/** Throws StartupError if configured users that lack `default` would take the place of a stored one that needs a login. */
function refuseToOpen({ fileSystem, directory }: Place, users: Users): void {
  const path = `${directory}/${USERS_FILE}`;
  if (users.newcomer === NO_USER || users.configuredDigests.has(DEFAULT_USER)) return;
  if (!fileSystem.exists(path)) return;
  if (!isOpenWithoutRequirepass(readOwn({ fileSystem, directory })!.lines))
    throw new StartupError(
      `${path} gives the user default a login, and aclfile or the user lines would take its place without one: set requirepass, or write a line for default`,
    );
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
function repairFile({ fileSystem, directory }: Place, stored: StoredUsers | undefined): boolean {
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
  const edits = new ServerEdits(place, users, logger);
  users.edits = edits;
  if (users.configured !== undefined) edits.checkConfigured(users.configured);
  if (users.configured !== undefined || config.userLines.length > 0) edits.note();
  if (users.configured !== undefined) {
    refuseToOpen(place, users);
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
  if (stored !== undefined) {
    const lines = edits.applyTo(stored.lines);
    if (lines !== stored.lines) {
      stored = { clusterId: "", lines };
      writeUsersFile(fileSystem, directory, stored);
    }
    edits.note();
    const warn = (message: string) => logger.warn({}, message);
    users.install(reconciled(config, lines, `${directory}/${USERS_FILE}`, warn));
  }
  let isInDoubt = false;
  const store = (lines: UserLines): void => {
    if (!isInDoubt && areSameLines(lines, users.lines)) return;
    const refusal = refusalOfSize(lines);
    if (refusal !== undefined) throw new CommandError(refusal);
    try {
      if (stored === undefined) edits.note();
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
  return () => repairFile(place, stored);
}

export interface NodeUsersParts extends Place, Omit<ClusterUsersOptions, "install"> {
  readonly config: NodeParts["config"];
  readonly clusterId: string;
  /** Called when other users or passwords are in effect. */
  onInstalled?(): void;
  onFatal?(error: Error): void;
}

/** The users of a node of a cluster. The node's server is made after this, and before start(). */
export class NodeUsers {
  readonly #parts: NodeUsersParts;
  readonly #cluster: ClusterUsers;
  #users!: Users;
  #hasInstalled = false;
  /** Whether the directory had no copy of the cluster's users before this start. */
  #isNew = true;
  /** Whether the start has read the cluster's users, and loaded the edits. */
  #hasStarted = false;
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

  repairFile(): boolean {
    return repairFile(this.#parts, this.#copy);
  }

  /** Waits for the coordinator, or until `lost` shows that it lacks the cluster. Throws StartupError. */
  async start(users: Users, lost = new Promise<void>(() => undefined)): Promise<void> {
    this.#users = users;
    // They stay in effect at a gateway whose cluster has none.
    if (this.#parts.isGateway) this.#stored = users.lines;
    const edits = new ClusterEdits(this.#parts, this.#cluster, users);
    users.edits = edits;
    users.store = {
      change: (edit) =>
        this.#cluster.change((lines) => this.#checkOpening(edit(this.#protect(lines)))),
    };
    users.lease = this.held;
    for (const name of ["requirepass", "requirepass-also"] as const)
      this.#parts.config.onChange(name, () => this.#reinstall());
    const started = this.#cluster
      .start(() => users.configured ?? this.#fromFile())
      .then(async () => {
        if (this.#parts.isGateway) return;
        await edits.start(this.#isNew);
        this.#hasStarted = true;
        if (this.#isNew) this.#writeCopy();
        this.#compareRequirepass();
      });
    if (await Promise.race([started.then(() => true), lost.then(() => false)])) return;
    if (this.held.hasDocument) started.catch(this.#parts.onFatal);
    else this.#guardByFile(started);
  }

  /** At a gateway: takes the rules for the nodes' passwords; none if they ask for no password. */
  inherit(passwords: readonly string[]): void {
    const inherited = passwords.length === 0 ? undefined : passwords;
    if (Bun.deepEquals(inherited, this.#users.inherited)) return;
    this.#users.inherited = inherited;
    this.#reinstall();
  }

  #reinstall(): void {
    this.#users.install(this.#protect(this.#stored));
    this.#parts.onInstalled?.();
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
    const own = readOwn(this.#parts)?.lines;
    const warn = (message: string) => logger.warn({}, message);
    if (own === undefined) return undefined;
    return withKnownRules(() => {
      // No node could take a document with an unknown rule.
      for (const text of own.values()) parseRules(text);
      return reconciled(config, own, `${directory}/${USERS_FILE}`, warn);
    });
  }

  /**
   * Gives a `default` without a password those of this node's configuration. A password of CONFIG SET does not count: it was stored
   * for all nodes, and any of them may have removed it since. Throws CommandError.
   */
  #protect(lines: UserLines): UserLines {
    const passwords = this.#users.inherited ?? sourcePasswords(this.#parts.config);
    const text = lines.get(DEFAULT_USER);
    if (text === undefined || passwords.length === 0) return lines;
    const rules = withKnownRules(() => parseRules(text));
    if (!rules.hasNoPassword) return lines;
    for (const rule of passwords) rules.apply(rule);
    return new Map(lines).set(DEFAULT_USER, rules.text());
  }

  /** Throws CommandError for a change that removes the password of `default`, and would not hold at this node. */
  #checkOpening(lines: UserLines): UserLines {
    if (this.#protect(lines) !== lines && isOpenWithoutRequirepass(lines))
      throw new CommandError(STAYS_CLOSED);
    return lines;
  }

  /** Warns if the stored `default` lacks the password of `requirepass`. */
  #compareRequirepass(): void {
    const [password] = sourcePasswords(this.#parts.config);
    const text = this.#stored.get(DEFAULT_USER);
    if (password === undefined || text === undefined) return;
    const { passwords, hasNoPassword } = parseRules(text);
    if (!passwords.has(password.slice(1)))
      this.#parts.logger.warn({}, hasNoPassword ? OPEN_DEFAULT : OTHER_PASSWORD);
  }

  #install(lines: UserLines, version: number): void {
    const { clusterId } = this.#parts;
    withKnownRules(() => this.#users.install(this.#protect(lines)));
    const isNewDefault = lines.get(DEFAULT_USER) !== this.#stored.get(DEFAULT_USER);
    this.#stored = lines;
    this.#copy = { clusterId, version, lines };
    this.#parts.onInstalled?.();
    if (this.#parts.isGateway) return;
    if (isNewDefault && this.#hasStarted) this.#compareRequirepass();
    if (this.#hasStarted && !this.#hasInstalled)
      queueMicrotask(() => this.#users.edits!.onReloaded());
    const isCopied = !this.#hasInstalled && this.#compareAtFirst(lines, version);
    // A directory stays new until its edits are loaded, also if its start is refused.
    if (!isCopied && (this.#hasStarted || !this.#isNew)) this.#writeCopy();
  }

  #writeCopy(): void {
    const { fileSystem, directory, logger } = this.#parts;
    try {
      if (this.#copy !== undefined) writeUsersFile(fileSystem, directory, this.#copy);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn(
        { error },
        `the file ${USERS_FILE} is out of date until the next change or start`,
      );
    }
  }

  /** Warns of users that are replaced. Returns true if the file has the lines and their version already. */
  #compareAtFirst(lines: UserLines, version: number): boolean {
    const { fileSystem, directory, clusterId, logger } = this.#parts;
    this.#hasInstalled = true;
    try {
      const stored = readUsersFile(fileSystem, directory);
      if (stored === undefined) return false;
      this.#isNew = stored.clusterId !== clusterId;
      const isSame = areSameLines(stored.lines, lines);
      if (!isSame && this.#isNew) logger.warn({}, OWN_USERS_DROPPED);
      return isSame && !this.#isNew && stored.version === version;
    } catch (error) {
      if (!(error instanceof UsersFileError || error instanceof DiskError)) throw error;
      this.#isNew = false;
      logger.warn({ error }, OWN_USERS_DROPPED);
      return false;
    }
  }
}
