/**
 * The commands `backup list | verify | prune | rekey <repository>`: arguments, progress, reports and exit status. The work itself
 * is in src/backup/repository.
 *
 *   0 done    1 the backup is damaged, or cannot be restored    2 not done: wrong arguments, no repository, a wrong key
 */
import * as path from "node:path";
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import type { ObjectStore } from "../../backup/objects/object-store.ts";
import { DamagedObjectError, RepositoryError } from "../../backup/repository/format.ts";
import { readKeyFile } from "../../backup/repository/keys.ts";
import { Repository } from "../../backup/repository/repository.ts";
import { momentText } from "../../backup/restore/moment-text.ts";
import { forgetHistory, type PruneResult, pruneHistory } from "../../backup/retention/prune.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import { formatDuration } from "../../base/text/duration.ts";
import { bytesText, counted } from "../../base/text/figures.ts";
import { BACKUP } from "../../config/backup-directives.ts";
import { toVariable } from "../../config/variables.ts";
import { guardProgram } from "../../tools/terminal/commander-output.ts";
import { styleFor } from "../../tools/terminal/text-table.ts";
import { addRepositoryOptions } from "../shared/backup-options.ts";
import { historyJson, historyLines, listHistory, problemJson } from "./backup-list.ts";
import { BACKUP_ERRORS, openPlace } from "./backup-moment.ts";
import {
  type BackupEnvironment,
  type BackupFlags,
  type BackupOutcome,
  BackupRun,
} from "./backup-run.ts";
import { type VerifyFlags, verifyBackup } from "./backup-verify.ts";

const EXIT_DONE = 0;
const EXIT_DAMAGED = 1;
const EXIT_NOT_DONE = 2;
const FLUSHES_DEFAULT = 20;
const DELETIONS_MAX = 8;
const KEEP_VARIABLE = toVariable("backup-keep");

interface ListFlags extends BackupFlags {
  readonly flushes: number;
}

interface PruneFlags extends BackupFlags {
  readonly keep?: string;
  readonly forget?: string;
  readonly dryRun: boolean;
}

interface RekeyFlags extends BackupFlags {
  readonly newKeyFile: string;
}

type Action<Flags> = (run: BackupRun, flags: Flags) => Promise<BackupOutcome>;

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runBackup(
  argv: readonly string[],
  environment: BackupEnvironment,
): Promise<number> {
  const { command } = environment;
  let status = EXIT_DONE;
  const program = new Command(`${command} backup`)
    .description(
      "Shows, checks and thins out the repository that a server writes with backup-to. These commands run on any machine " +
        `that reaches it, also while servers write there. ${command} restore brings the data back.`,
    )
    .showHelpAfterError("Try --help.");
  const add = <Flags extends BackupFlags>(inner: Command, action: Action<Flags>): void => {
    inner.argument("<repository>", "the server's backup-to: a directory, or s3://bucket/prefix");
    inner.option("--json", "print the report as JSON", false);
    inner.option("-q, --quiet", "show no progress", false);
    addRepositoryOptions(inner).action(async (address: string, flags: Flags) => {
      status = await execute(inner.name(), address, flags, environment, action);
    });
  };
  add(describeList(program.command("list"), command), list);
  add<VerifyFlags>(describeVerify(program.command("verify"), command), verifyBackup);
  add(describePrune(program.command("prune"), command), prune);
  add(describeRekey(program.command("rekey"), command), rekey);
  try {
    await guardProgram(program, environment).parseAsync([...argv], { from: "user" });
    return status;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    return error.exitCode === 0 ? EXIT_DONE : EXIT_NOT_DONE;
  }
}

async function execute<Flags extends BackupFlags>(
  name: string,
  address: string,
  flags: Flags,
  environment: BackupEnvironment,
  action: Action<Flags>,
): Promise<number> {
  const { stdout, stderr } = environment;
  const print = (json: object) => stdout.write(`${JSON.stringify(json, undefined, 2)}\n`);
  let objects: ObjectStore | undefined;
  try {
    const place = openPlace(address, flags, environment);
    objects = place.objects;
    const run = new BackupRun(place, flags, environment);
    const { isGood, json, lines } = await action(run, flags).finally(() => run.endProgress());
    if (flags.json) print({ repository: objects.address, ...json });
    else stdout.write(`${lines.join("\n")}\n`);
    return isGood ? EXIT_DONE : EXIT_DAMAGED;
  } catch (error) {
    const kinds = [...BACKUP_ERRORS, StartupError, DiskError];
    if (!kinds.some((kind) => error instanceof kind)) throw error;
    const isDamage = error instanceof DamagedObjectError;
    const message = `${(error as Error).message}${isDamage ? ": put back a copy of it" : ""}`;
    if (flags.json) print({ outcome: isDamage ? "damaged" : "not done", error: message });
    stderr.write(`dkv: cannot ${name} the backup: ${message}\n`);
    return isDamage ? EXIT_DAMAGED : EXIT_NOT_DONE;
  } finally {
    objects?.close();
  }
}

async function list(run: BackupRun, flags: ListFlags): Promise<BackupOutcome> {
  const { clock, stdout, variables } = run.environment;
  const repository = await run.open();
  const ids = await run.histories(repository, flags.history);
  run.beginProgress("listing");
  const histories = [];
  for (const id of ids) histories.push(await listHistory(repository, id, flags.flushes));
  histories.sort((left, right) => (left.facts?.createdMs ?? 0) - (right.facts?.createdMs ?? 0));
  const { address } = repository.objects;
  const { isEncrypted } = repository;
  const style = styleFor(stdout, variables);
  return {
    isGood: histories.every(({ problems }) => problems.length === 0),
    json: { isEncrypted, histories: histories.map(historyJson) },
    lines: [
      `repository ${address}, ${isEncrypted ? "" : "not "}encrypted`,
      ...(ids.length === 0 ? ["it has no data yet: send BGSAVE to its server"] : []),
      ...histories.flatMap((each) => ["", ...historyLines(each, clock.wallMs(), style)]),
    ],
  };
}

/** There is no default: one shorter than the server's would delete what the server keeps. */
function keepMsOf({ keep }: PruneFlags, { variables }: BackupEnvironment): number {
  const text = keep ?? variables[KEEP_VARIABLE] ?? "";
  if (text === "") throw new StartupError("say how far back a restore has to go, as in --keep 7d");
  const parsed = BACKUP["backup-keep"].kind.parse([text], undefined);
  if ("value" in parsed) return parsed.value;
  throw new StartupError(`${keep === undefined ? KEEP_VARIABLE : "--keep"}: ${parsed.error}`);
}

async function prune(run: BackupRun, flags: PruneFlags): Promise<BackupOutcome> {
  const { forget, dryRun: isDryRun } = flags;
  const keepMs = forget === undefined ? keepMsOf(flags, run.environment) : 0;
  const repository = await run.open();
  const ids = await run.histories(repository, forget ?? flags.history);
  if (forget !== undefined && ids[0] !== forget)
    throw new RepositoryError(`--forget takes a history's whole id: ${ids[0]}`);
  const show = run.beginProgress("pruning");
  let count = 0;
  const options = {
    keepMs,
    isDryRun,
    nowMs: Math.floor(run.environment.clock.wallMs()),
    requestsMax: DELETIONS_MAX,
    onDeleted: () => show(++count, 0, () => counted(count, "object")),
  };
  const results: (PruneResult & { id: string })[] = [];
  const work = forget === undefined ? pruneHistory : forgetHistory;
  for (const id of ids) results.push({ id, ...(await work(repository, id, options)) });
  const isStopped = forget !== undefined && results[0]!.heldUntilMs !== 0;
  if (isStopped) throw new RepositoryError(heldText(results[0]!));
  const kept = keepMs === Infinity ? "forever" : formatDuration(keepMs);
  return {
    isGood: results.every(({ problems }) => problems.length === 0),
    json: {
      isDryRun,
      histories: results.map(({ heldUntilMs, problems, ...figures }) => ({
        ...figures,
        heldUntil: heldUntilMs === 0 ? null : momentText(heldUntilMs),
        problems: problems.map(problemJson),
      })),
    },
    lines: [
      ...results.flatMap((result) => pruneLines(result, isDryRun)),
      ...(forget === undefined ? [`kept: ${kept}, and two bases of each set`] : []),
    ],
  };
}

function heldText({ heldUntilMs }: PruneResult): string {
  return `a restore is reading the history: try again when it has ended, or at ${momentText(heldUntilMs)} if it was killed`;
}

function pruneLines(result: PruneResult & { id: string }, isDryRun: boolean): string[] {
  const { id, objects, bytes, bases, heldUntilMs, problems } = result;
  const what = `${counted(objects, "object")} with ${counted(bases, "base")}, ${bytesText(bytes)}`;
  return [
    `history ${id}: ${isDryRun ? "would delete" : "deleted"} ${what}`,
    ...(heldUntilMs === 0 ? [] : [`  stopped, since ${heldText(result)}`]),
    ...problems.map(({ message }) => `  ${message}, so its set keeps all pieces of tables`),
  ];
}

async function rekey(run: BackupRun, { newKeyFile }: RekeyFlags): Promise<BackupOutcome> {
  const file = path.resolve(newKeyFile);
  const secret = readKeyFile(file);
  const options = { objects: run.objects, secret, random: run.environment.randomBytes };
  // An earlier run may have written the key, and lost the reply.
  const repository = await run.open().catch((error: unknown) =>
    Repository.open(options).catch(() => {
      throw error;
    }),
  );
  await repository.rekey(secret);
  await Repository.open(options);
  return {
    isGood: true,
    json: { keyFile: file },
    lines: [
      `from now on only ${file} opens ${run.objects.address}`,
      "running servers continue: copy the new file over each one's backup-key-file before its next start or failover. They need no restart",
    ],
  };
}

function historyOption(): Option {
  return new Option("--history <id>", "only this history; the start of its id is enough");
}

function afterHelp(statuses: readonly string[], examples: readonly string[]): string {
  const lines = examples.map((example) => `\n  ${example}`);
  return `\nExit status: ${statuses.join(", ")}.\n\nExamples:${lines.join("")}`;
}

function parseCount(text: string): number {
  if (!/^\d{1,6}$/.test(text)) throw new InvalidArgumentError("Give a number below a million.");
  return Number(text);
}

function describeList(inner: Command, command: string): Command {
  return inner
    .summary("shows the moments that can be restored, the gaps and the flushes")
    .description(
      "Shows for each history the times that can be restored, the gaps between them, and each FLUSHALL and FLUSHDB. A history " +
        `is the data of one server or cluster; each restore begins a new one. Times are in UTC, as ${command} restore --at takes them.`,
    )
    .addOption(historyOption())
    .option("--flushes <count>", "the newest flushes to show of a set", parseCount, FLUSHES_DEFAULT)
    .addHelpText(
      "after",
      afterHelp(
        ["0 listed", "1 an object is damaged", "2 cannot list"],
        [
          `${command} backup list /mnt/backup`,
          `${command} backup list s3://bucket/dkv --json | jq -r '.histories[-1].sets[0].spans[-1].until'`,
        ],
      ),
    );
}

function describeVerify(inner: Command, command: string): Command {
  return inner
    .summary("reads every byte, and names each object that is changed, swapped or missing")
    .description(
      "Reads every byte of a repository, and names each object that is changed, swapped or missing. It then plans a " +
        "restore, and fails if that does, or if the replica sets have no moment in common. A gap that the server has reported is no damage. Servers and prunes may run meanwhile.",
    )
    .addOption(historyOption())
    .option("--quick", "check only that all objects are there: list, and read the bases", false)
    .option(
      "--restore",
      `also restore the newest moment of each set into a temporary directory, and run ${command} check on it`,
      false,
    )
    .option("--scratch <dir>", "the place for that directory (default: TMPDIR, or /var/tmp)")
    .addOption(
      new Option(
        "--remove-damaged",
        "delete the damaged pieces of tables; the next base sends them again if its server still has those tables",
      )
        .default(false)
        .conflicts(["quick", "withoutKey"]),
    )
    .addOption(
      new Option("--without-key", "check only the objects' checksums, which misses lost objects")
        .default(false)
        .conflicts(["quick", "restore", "history", "keyFile"]),
    )
    .addHelpText(
      "after",
      afterHelp(
        ["0 whole", "1 damaged, or it cannot be restored", "2 cannot verify"],
        [
          `${command} backup verify /mnt/backup`,
          `${command} backup verify s3://bucket/dkv --key-file backup.key --restore --scratch /mnt/spare`,
        ],
      ),
    );
}

function describePrune(inner: Command, command: string): Command {
  return inner
    .summary("deletes what no moment of the kept time needs")
    .description(
      "Deletes what no moment of the kept time needs, in all histories. Each set keeps two bases however old they are, unless " +
        "it was retired before that time, and the last moment of the whole cluster stays. A time in which a set has stored nothing counts for two hours at most, so a wrong clock deletes no history. Servers prune their own history by backup-keep; this command is for the other " +
        "histories, and for servers without the right to delete. It leaves a history alone while a restore reads it.",
    )
    .option("--keep <duration>", `how far back a restore can go: 36h, 7d (or ${KEEP_VARIABLE})`)
    .addOption(historyOption())
    .addOption(
      new Option(
        "--forget <id>",
        "delete this whole history, such as a drill's; stop its servers first",
      ).conflicts(["keep", "history"]),
    )
    .option("-n, --dry-run", "count what would be deleted, and delete nothing", false)
    .addHelpText(
      "after",
      afterHelp(
        ["0 done, or stopped for a restore", "1 a kept base is damaged", "2 cannot prune"],
        [
          `${command} backup prune /mnt/backup --keep 7d --dry-run`,
          `${command} backup prune s3://bucket/dkv --forget 5f0c1a7e9b2d4c6f8a0e1b3d5f7a9c2e`,
        ],
      ),
    );
}

function describeRekey(inner: Command, command: string): Command {
  return inner
    .summary("changes the key file of an encrypted repository")
    .description(
      "Changes the key file of an encrypted repository by rewriting one object, REPOSITORY. The data keeps its own key: an old " +
        "key file together with an old copy of that object still opens it. After a leak of both, begin a new repository.",
    )
    .requiredOption("--new-key-file <file>", "the key from now on; --key-file is the present one")
    .addHelpText(
      "after",
      afterHelp(
        ["0 changed", "1 REPOSITORY is damaged", "2 cannot change it"],
        [
          "openssl rand -hex 32 > new.key",
          `${command} backup rekey /mnt/backup --key-file old.key --new-key-file new.key`,
        ],
      ),
    );
}
