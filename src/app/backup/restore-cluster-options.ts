/** The options of `dkv restore --cluster`, and the connection to the ZooKeeper that they name. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { StartupError } from "../../base/errors.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import type { ZookeeperCoordinator } from "../../cluster/coordination/zookeeper-coordinator.ts";
import type { Config } from "../../config/config.ts";
import { loadToolConfig, withToolSession } from "../node/open-coordinator.ts";
import type { MomentEnvironment } from "./backup-moment.ts";
import type { CopiesWish } from "./fixed-restore.ts";

/** As for the directive replication-factor. */
const COPIES_MAX = 32;
const SETS_MAX = 1024;
const NEEDS_CLUSTER = [
  "zookeeper",
  "config",
  "set",
  "replicationFactor",
  "writeQuorum",
  "dryRun",
  "json",
  "plan",
  "ownPassword",
] as const;

/** A plan has the choices of these options. */
const PLANNED = [
  "at",
  "beforeFlush",
  "history",
  "line",
  "users",
  "oldUsers",
  "replicationFactor",
  "writeQuorum",
];

export interface ClusterFlags extends CopiesWish {
  readonly cluster: boolean;
  readonly zookeeper?: string | undefined;
  readonly config?: string | undefined;
  readonly set?: number | undefined;
  readonly dryRun?: boolean | undefined;
  readonly json?: boolean | undefined;
  readonly plan?: string | undefined;
  readonly ownPassword?: boolean | undefined;
}

export const CLUSTER_HELP = `
Clusters:
  Without --cluster, all replica sets go into one server. With it they become a new cluster of as many sets, under a new path in ZooKeeper.
  The first call fixes the moment there, and prints the next steps. Then one call with --set and --dir restores each set, on the machine
  of its first node. The other nodes start with empty directories. Every call may be repeated. A server's backup becomes a plain set.
  To restore the sets before ZooKeeper runs, save the output of --dry-run --json, and give that file to each call as --plan.
  A call with --dir then needs no ZooKeeper, and one call without --dir makes the cluster there.
`;

function wholeNumber(max: number): (text: string) => number {
  return (text) => {
    if (/^[1-9]\d*$/.test(text) && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`Give a number from 1 to ${max}.`);
  };
}

export function addClusterOptions(command: Command): Command {
  return command
    .option("--cluster", "make a new cluster instead of one server", false)
    .option(
      "--zookeeper <address>",
      "the new cluster's ZooKeeper, with a path that has no cluster: host:2181/dkv-restored",
    )
    .option(
      "--config <file>",
      "a node's configuration, for zookeeper, cluster-secret, zookeeper-auth and zookeeper-tls; DKV_<NAME> counts, too",
    )
    .option(
      "--set <number>",
      "the replica set to restore into --dir, from 1; needed if there are several",
      wholeNumber(SETS_MAX),
    )
    .option(
      "--replication-factor <n>",
      "the copies of each set (default: as in the backup)",
      wholeNumber(COPIES_MAX),
    )
    .option(
      "--write-quorum <n>",
      "the copies that hold a write before it is answered (default: as in the backup, or a majority of other copies)",
      wholeNumber(COPIES_MAX),
    )
    .addOption(
      new Option("-n, --dry-run", "print the moment and the sets, and restore nothing").conflicts([
        "dir",
        "plan",
      ]),
    )
    .option(
      "--own-password",
      "give a stored user default the requirepass of --config, in place of its passwords in the backup",
    )
    .option("--json", "with --dry-run: print them as a plan for --plan")
    .addOption(
      new Option("--plan <file>", "the output of --dry-run --json, in place of a moment").conflicts(
        PLANNED,
      ),
    );
}

/** Returns what is wrong with the combination of options; undefined if nothing is. */
export function clusterUsageProblem(
  flags: ClusterFlags & { readonly dir?: string | undefined },
): string | undefined {
  if (flags.cluster && flags.json === true && flags.dryRun !== true)
    return "--json needs --dry-run";
  if (flags.cluster)
    return flags.set !== undefined && flags.dir === undefined
      ? "--set needs --dir: name the directory of that set's first node"
      : undefined;
  const given = NEEDS_CLUSTER.find((name) => flags[name] !== undefined);
  if (given !== undefined)
    return `--${given.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`)} is for a new cluster: add --cluster`;
  return flags.dir === undefined ? "required option '--dir <dir>' not specified" : undefined;
}

/** Runs `action` with a session, and with the directives. Throws StartupError. */
export async function withCoordinator<T>(
  flags: ClusterFlags,
  { clock, variables, randomBytes }: MomentEnvironment,
  action: (coordinator: ZookeeperCoordinator, config: Config) => Promise<T>,
): Promise<T> {
  const config = loadToolConfig(flags, variables);
  if (config.get("zookeeper") === "")
    throw new StartupError(
      "name the place of the new cluster with --zookeeper host:port[,host:port…]/path",
    );
  const random = () => Buffer.from(randomBytes(4)).readUInt32LE() / 2 ** 32;
  return await withToolSession(config, { clock, random }, (coordinator) =>
    action(coordinator, config),
  );
}

/** Returns the command that restores a set of the same plan, up to `--set`. */
export function repeatedCommand(command: string, program: Command): string {
  const chosenOnce = [...PLANNED, "set", "dir", "quiet"];
  const words = program.options.flatMap((option) => {
    const name = option.attributeName();
    if (program.getOptionValueSource(name) !== "cli" || chosenOnce.includes(name)) return [];
    return option.required ? [option.long!, `${program.getOptionValue(name)}`] : [option.long!];
  });
  return [command, "restore", ...[program.args[0]!, ...words].map(shellWord)].join(" ");
}
