/** `import`: its command line, the choice of the way, the report and the exit status. */

import { resolve } from "node:path";
import { Command, InvalidArgumentError, Option } from "commander";
import { scratchPlace } from "../../base/disk/scratch-files.ts";
import { OBSTACLE_KINDS } from "../../base/obstacle-kinds.ts";
import { Glob } from "../../base/text/glob.ts";
import {
  OBSTACLE_MEANINGS,
  ObstacleError,
  type ObstacleKind,
  Obstacles,
} from "../../rdb/obstacles.ts";
import {
  addConnectionOptions,
  addressesOf,
  type ConnectionFlags,
  clientOptions,
  databaseOf,
  integerArgument,
} from "../client/connection-options.ts";
import { FollowingClient } from "../client/following-client.ts";
import { textOf } from "../client/reply-value.ts";
import {
  addSourceOptions,
  isServerUrl,
  SOURCE_URL_HELP,
  type SourceFlags,
  sourceServer,
} from "../client/source-options.ts";
import type { ToolEnvironment } from "../environment.ts";
import { EXIT_FAILED, EXIT_OK, ToolError } from "../tool-error.ts";
import { importFiles } from "./from-files.ts";
import { importFromServer } from "./from-server.ts";
import { ImportCounts, type ImportRequest } from "./import-request.ts";
import { importSummary } from "./import-summary.ts";
import { awaitIndexes } from "./index-wait.ts";
import { endImports } from "./recorded-feeds.ts";
import { importByScan } from "./scan/from-scan.ts";

interface ImportFlags extends ConnectionFlags, SourceFlags {
  readonly dryRun?: boolean;
  readonly follow?: boolean;
  readonly end?: boolean;
  readonly spoolDir?: string;
  readonly scan?: boolean;
  readonly rate?: number;
  readonly replace?: boolean;
  readonly keepExisting?: boolean;
  readonly aofLoadTruncated: boolean;
  readonly aofLoadCorruptTailMaxSize?: number;
  readonly match?: string;
  readonly skip?: readonly ObstacleKind[];
}

function skippedKinds(text: string, before: readonly ObstacleKind[] = []): ObstacleKind[] {
  const kinds = text.split(",").map((name) => {
    const kind = OBSTACLE_KINDS.find((each) => each === name.trim().toLowerCase());
    if (kind !== undefined) return kind;
    throw new InvalidArgumentError(`The kinds are ${OBSTACLE_KINDS.join(", ")}.`);
  });
  return [...before, ...kinds];
}

function helpText(command: string): string {
  const kinds = OBSTACLE_KINDS.map((kind) => `  ${kind.padEnd(11)}${OBSTACLE_MEANINGS[kind]}`);
  return `
The options from --host to --insecure are those of the target: a dkv server, or any node of a cluster.
${SOURCE_URL_HELP}

Data that dkv cannot hold stops the import, with key and reason, unless --skip names its kind:
${kinds.join("\n")}

--follow makes the target read-only, unless --replace is given. To cut over, stop the source's writes and press Ctrl-C:
the last writes are applied, and the target takes writes again. After SIGTERM, a crash or an error the target waits:
the same command continues (without --scan, with no new copy), and --end gives the import up.

Exit status: 0 done, 1 the import was stopped or interrupted, or a dry run has found what would stop it,
2 no connection or wrong arguments.

Examples:
  ${command} import dump.rdb -p 7000 --dry-run
  ${command} import /var/lib/redis/appendonlydir -p 7000
  ${command} import dump.rdb -p 7000 --match 'user:*' --replace --skip modules
  ${command} import lost.rdb -p 7000 --keep-existing
  DKV_SOURCE_AUTH=secret ${command} import redis://10.0.0.5:6379 -p 7000 --follow
  ${command} import rediss://managed.example.com:6380 -p 7000 --scan --follow
  ${command} import --end -p 7000`;
}

export function importCommand(
  environment: ToolEnvironment,
  keep: (status: number) => void,
): Command {
  const command = new Command("import")
    .description("Copies the data of Redis or Valkey into a running dkv server or cluster.")
    .argument(
      "[source]",
      "an RDB or AOF file, an appendonlydir, the dir of a server, or the URL of a running server",
    )
    .option("--dry-run", "list all that would stop the import, and write nothing")
    .option("--follow", "after the copy, apply the source's writes until Ctrl-C")
    .option(
      "--end",
      "without a source: end the imports that the target waits for, and keep their keys",
    )
    .option(
      "--spool-dir <dir>",
      "room for a server's copy and its writes meanwhile; default: TMPDIR, or /var/tmp",
    )
    .option("--scan", "read the source with SCAN and DUMP, where it forbids PSYNC")
    .option(
      "--rate <keys>",
      "with --scan: read at most so many keys a second",
      integerArgument(1, 1e9),
    )
    .option("--match <pattern>", "import only the keys that match, as in SCAN")
    .option("--replace", "import although the target has keys; those of the same name are replaced")
    .addOption(
      new Option(
        "--keep-existing",
        "import an RDB file although the target has keys; those of the same name stay as they are",
      ).conflicts("replace"),
    )
    .option("--no-aof-load-truncated", "refuse an AOF that ends within a command or transaction")
    .option(
      "--aof-load-corrupt-tail-max-size <bytes>",
      "leave out a corrupt end of an AOF that is shorter than this",
      integerArgument(0, Number.MAX_SAFE_INTEGER),
    )
    .option("--skip <kinds>", `leave out: ${OBSTACLE_KINDS.join(", ")}`, skippedKinds);
  addSourceOptions(addConnectionOptions(command));
  command.addHelpText("after", helpText(environment.command));
  command.action(async (source: string | undefined) => {
    const flags = command.opts<ImportFlags>();
    if ((source === undefined) !== (flags.end === true))
      throw new ToolError("import needs either a source or --end", {
        hint: "--help has examples.",
      });
    if (source !== undefined) return keep(await runImport(source, flags, environment));
    if (flags.dryRun === true)
      throw new ToolError("--end has no dry run", { hint: "FEED LIST shows what it would end." });
    environment.stdout.write(
      await endImports(addressesOf(flags), clientOptions(flags, environment)),
    );
  });
  return command;
}

/** Returns the way to import from `source`. Throws ToolError if the options do not fit it. */
function chooseWay(
  source: string,
  flags: ImportFlags,
  environment: ToolEnvironment,
): (request: ImportRequest) => Promise<void> {
  if (!isServerUrl(source)) {
    const name = Object.keys(flags).find((each) =>
      /^(follow|scan|rate|spoolDir|source.+)$/.test(each),
    );
    if (name !== undefined) {
      const option = `--${name.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`)}`;
      const hint = `Leave it out, or give the source as redis://host:port.`;
      throw new ToolError(`${option} is for a running server, not for files`, { hint });
    }
    return (request) =>
      importFiles(
        source,
        {
          allowsTornEnd: flags.aofLoadTruncated,
          corruptEndBytesLimit: flags.aofLoadCorruptTailMaxSize ?? 0,
        },
        request,
      );
  }
  if (flags.keepExisting === true)
    throw new ToolError("--keep-existing is for an RDB file, not for a running server", {
      hint: "Fetch a file with redis-cli --rdb, and import that.",
    });
  const server = sourceServer(source, flags, environment);
  if (flags.scan === true)
    return (request) =>
      importByScan(server, { match: flags.match ?? "", rate: flags.rate }, request);
  if (flags.rate !== undefined)
    throw new ToolError("--rate needs --scan", { hint: "Leave it out." });
  const own = {
    match: flags.match ?? "",
    spoolDirectory: resolve(flags.spoolDir ?? scratchPlace()),
  };
  return (request) => importFromServer(server, own, request);
}

async function deleteTemporaryKeys(request: ImportRequest): Promise<void> {
  const { addresses, connection, environment } = request;
  for (const { database, key } of request.temporaryKeys) {
    let client: FollowingClient | undefined;
    try {
      client = await FollowingClient.open(addresses, { ...connection, database });
      textOf(await client.request(["DEL", key]));
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      const line = `${environment.command} cli -n ${database} DEL '${key}'`;
      environment.stderr.write(
        `dkv: a temporary key is left (${error.message}). Delete it: ${line}\n`,
      );
    } finally {
      client?.close();
    }
  }
}

async function runImport(
  source: string,
  flags: ImportFlags,
  environment: ToolEnvironment,
): Promise<number> {
  const { clock, stdout } = environment;
  if (databaseOf(flags) !== 0) {
    const hint = "Keys stay in their databases: leave the number out.";
    throw new ToolError("--uri names a database", { hint });
  }
  const way = chooseWay(source, flags, environment);
  const isDryRun = flags.dryRun === true;
  const stop = new AbortController();
  const request: ImportRequest = {
    environment,
    addresses: addressesOf(flags),
    connection: clientOptions(flags, environment),
    isDryRun,
    isFollowing: flags.follow === true,
    isReplacing: flags.replace === true || flags.keepExisting === true,
    keepsExisting: flags.keepExisting === true,
    match: (flags.match ?? "*") === "*" ? undefined : new Glob(Buffer.from(flags.match!)),
    obstacles: new Obstacles(flags.skip ?? [], { isListing: isDryRun }),
    counts: new ImportCounts(),
    temporaryKeys: new Set(),
    signal: stop.signal,
  };
  const startMs = clock.monotonicMs();
  // A second signal ends the process at once.
  const release = environment.onStop(() => {
    release();
    stop.abort();
  });
  try {
    await way(request);
    // The signal of a cut-over does not end the wait.
    const isCutOver = stop.signal.aborted;
    if (!isDryRun) await awaitIndexes(request, () => stop.signal.aborted && !isCutOver);
  } catch (error) {
    await deleteTemporaryKeys(request);
    if (!(error instanceof ObstacleError)) throw error;
    const hint = `--dry-run lists all such data; --skip ${error.kind} leaves it out.`;
    throw new ToolError(error.message, { hint, exitCode: EXIT_FAILED, cause: error });
  } finally {
    release();
  }
  stdout.write(importSummary(request, (clock.monotonicMs() - startMs) / 1000));
  const { stoppers } = request.obstacles;
  if (stoppers.length === 0) return request.counts.stoppers.length === 0 ? EXIT_OK : EXIT_FAILED;
  const hint = `Remove that data from the source, or leave it out with --skip ${stoppers.join(",")}.`;
  throw new ToolError("the source has data that dkv cannot hold", { hint, exitCode: EXIT_FAILED });
}
