/**
 * The command `users reset`, for an operator who cannot log in any more. It changes the document in ZooKeeper, or the file
 * USERS of a server that has stopped.
 *
 *   0 done, or nothing to do    2 not done
 */
import * as path from "node:path";
import type { Clock } from "../../base/clock.ts";
import { DirectoryLock } from "../../base/disk/directory-lock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import { createLogger } from "../../base/logger.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { DocumentError } from "../../cluster/coordination/documents.ts";
import { writeUsers } from "../../cluster/users/write-users.ts";
import { Config } from "../../config/config.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { IDENTITY_FILE, MEMBER_FILE, USERS_FILE } from "../../store/directory/layout.ts";
import {
  readUsersFile,
  type StoredLines,
  UsersFileError,
  writeUsersFile,
} from "../../store/directory/users-file.ts";
import type { Printed } from "../../tools/terminal/commander-output.ts";
import { openCoordinator, untilConnected } from "../node/open-coordinator.ts";

const EXIT_DONE = 0;
const EXIT_REFUSED = 2;
const OPEN =
  "The user default may do everything, with the password of requirepass. Without that directive it needs no password.";

export interface UsersEnvironment extends Printed {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** The user of this process. */
  readonly userId: number;
  ownerOf(path: string): number;
  random(): number;
}

function helpOf(command: string): string {
  return `Usage: ${command} users reset [file] [--name value …] [--all]

Lets an operator back in: removes the stored rules of the user default.
${OPEN}
The other users stay. Log in as default, and give it new rules with ACL SETUSER.

  file, --name  the server's configuration, as for the server; DKV_<NAME> counts, too
  --zookeeper   a cluster: its ZooKeeper, with --cluster-secret-file and --zookeeper-tls as the nodes have them.
                cluster-enabled yes in the configuration selects this, too. Running nodes follow within seconds
  --dir         a server by itself: its data directory. Stop the server first, and run this as the owner of its files
  --all         removes all users, also if they are damaged or lost. Their clients are closed
  -h, --help    this text

A server by itself with aclfile or user lines stores no users: edit those instead.

Exit status:
  ${EXIT_DONE}  done, or nothing to do
  ${EXIT_REFUSED}  not done: ZooKeeper does not answer, the directory is in use, wrong arguments

Examples:
  ${command} users reset /etc/dkv.conf
  ${command} users reset --zookeeper zk1:2181,zk2:2181,zk3:2181/dkv
  ${command} users reset --dir /var/lib/dkv --all
`;
}

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runUsers(
  argv: readonly string[],
  environment: UsersEnvironment,
): Promise<number> {
  const { stdout, stderr, command, variables } = environment;
  const wantsHelp = argv.includes("--help") || argv.includes("-h");
  if (wantsHelp || argv[0] !== "reset") {
    (wantsHelp ? stdout : stderr).write(helpOf(command));
    return wantsHelp ? EXIT_DONE : EXIT_REFUSED;
  }
  const isAll = argv.includes("--all");
  const rest = argv.slice(1).filter((word) => word !== "--all");
  try {
    const config = Config.load({ argv: rest, environment: variables });
    const isCluster = config.get("cluster-enabled") || rest.includes("--zookeeper");
    const hasChanged = isCluster
      ? await resetCluster(config, isAll, environment)
      : resetDirectory(path.resolve(config.get("dir")), isAll, environment);
    const done = isAll ? "All users are removed." : "The rules of default are removed.";
    const needless = isAll ? "No users are stored." : "No rules of default are stored.";
    stdout.write(hasChanged ? `${done} ${OPEN}\n` : `${needless} Nothing was changed.\n`);
    return EXIT_DONE;
  } catch (error) {
    stderr.write(`dkv: cannot reset the users: ${problemOf(error)}\n`);
    return EXIT_REFUSED;
  }
}

/** Rethrows an error that is a bug. */
function problemOf(error: unknown): string {
  if (error instanceof UsersFileError) return `${error.message}: --all replaces it`;
  if (error instanceof CommandError) return error.reply.replace(/^[A-Z]+ /, "");
  if (error instanceof StartupError || error instanceof DiskError || error instanceof DocumentError)
    return error.message;
  throw error;
}

/** Returns undefined if the lines do not define `default`. */
function withoutDefault(lines: StoredLines | undefined): StoredLines | undefined {
  const others = new Map(lines);
  return others.delete(DEFAULT_USER) ? others : undefined;
}

async function resetCluster(
  config: Config,
  isAll: boolean,
  { clock, random }: UsersEnvironment,
): Promise<boolean> {
  if (config.get("zookeeper") === "")
    throw new StartupError("name the cluster with --zookeeper host:port[,host:port…][/path]");
  const logger = createLogger({ level: "nothing", file: "" });
  const coordinator = openCoordinator(config, { clock, logger, random });
  try {
    await untilConnected(coordinator, clock);
    const written = await writeUsers(coordinator, {
      edit: isAll ? () => new Map() : withoutDefault,
      startsOver: isAll,
      wallMs: clock.wallMs(),
    });
    return written !== undefined;
  } finally {
    await coordinator.close();
  }
}

function resetDirectory(directory: string, isAll: boolean, environment: UsersEnvironment): boolean {
  const { fileSystem, userId } = environment;
  const has = (name: string) => fileSystem.exists(`${directory}/${name}`);
  if (has(MEMBER_FILE))
    throw new StartupError(
      `${directory} belongs to a node of a cluster, whose users are in ZooKeeper: give --zookeeper`,
    );
  if (!has(IDENTITY_FILE))
    throw new StartupError(`${directory} is not a data directory: check --dir`);
  if (!has(USERS_FILE)) return false;
  const owner = environment.ownerOf(`${directory}/${IDENTITY_FILE}`);
  if (owner !== userId)
    throw new StartupError(
      `the files of ${directory} belong to user ${owner}: run this as that user`,
    );
  const lock = DirectoryLock.acquire(directory);
  try {
    const lines = isAll ? new Map() : withoutDefault(readUsersFile(fileSystem, directory)?.lines);
    if (lines !== undefined) writeUsersFile(fileSystem, directory, { clusterId: "", lines });
    return lines !== undefined;
  } finally {
    lock.release();
  }
}
