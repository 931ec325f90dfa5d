/**
 * The command `backup verify`: checks the objects of each history (backup/repository/verify.ts), makes the plan of a restore, carries
 * it out if asked to, and reports. It has no opinion of its own on what can be restored, so it succeeds only if `restore` would.
 */
import * as path from "node:path";
import type { ListedObject } from "../../backup/objects/object-store.ts";
import { DamagedObjectError, RepositoryError } from "../../backup/repository/format.ts";
import { holdHistory } from "../../backup/repository/hold.ts";
import {
  listObjects,
  type Repository,
  requireDocument,
} from "../../backup/repository/repository.ts";
import { mapSideBySide, SETS_AT_ONCE } from "../../backup/repository/side-by-side.ts";
import {
  hasEnvelope,
  removeDamagedPieces,
  verifyEnvelopes,
  verifyHistory,
} from "../../backup/repository/verify.ts";
import { TwoCopiesError } from "../../backup/restore/choose-lines.ts";
import { type CutSet, latestMsOf, planCluster } from "../../backup/restore/cluster-plan.ts";
import { withCutStore } from "../../backup/restore/cluster-slots.ts";
import { momentText } from "../../backup/restore/moment-text.ts";
import { RestoreError } from "../../backup/restore/restore-error.ts";
import { checkPoint, restoreSet } from "../../backup/restore/restore-set.ts";
import { makeScratchDirectory, removeTree } from "../../base/disk/scratch-files.ts";
import { CorruptionError } from "../../base/errors.ts";
import { bytesText, counted } from "../../base/text/figures.ts";
import { checkDirectory } from "../../store/check/check-directory.ts";
import { DISPUTED, problemJson } from "./backup-list.ts";
import { garbageCollector } from "./backup-moment.ts";
import type { BackupFlags, BackupOutcome, BackupRun } from "./backup-run.ts";

/** The report for people names so many objects; JSON has all. */
const PROBLEMS_SHOWN_MAX = 50;
const DAMAGE_ADVICE =
  "Moments that need these objects cannot be restored. Put back copies of them. Without copies, run this command with --remove-damaged, so that no new base shares a damaged piece, and send BGSAVE BASE to the primaries.";

export interface VerifyFlags extends BackupFlags {
  readonly quick: boolean;
  readonly restore: boolean;
  readonly scratch?: string;
  readonly withoutKey: boolean;
  readonly removeDamaged: boolean;
}

/** The restore of one set's newest moment. */
interface TrialRestore {
  readonly history: string;
  readonly set: string;
  readonly at: string;
  readonly keys: number | null;
  /** Null if the directory was clean. */
  readonly failure: string | null;
}

class Findings {
  readonly problems: DamagedObjectError[] = [];
  readonly restores: TrialRestore[] = [];
  readonly notes: string[] = [];
  readObjects = 0;
  readBytes = 0;
  /** True if a history cannot be restored, or not to one moment. A note says why. */
  isIncomplete = false;
  isDisputed = false;
}

export async function verifyBackup(run: BackupRun, flags: VerifyFlags): Promise<BackupOutcome> {
  const findings = new Findings();
  if (flags.withoutKey) {
    await requireDocument(run.objects);
    const onRead = await beginReading(run, [""], findings);
    findings.problems.push(...(await verifyEnvelopes(run.objects, { onRead })));
    return report(findings, "the checksums are right");
  }
  const repository = await run.open();
  const ids = await run.histories(repository, flags.history);
  const prefixes = flags.quick ? [] : ids.map((id) => `${id}/`);
  const options = { isQuick: flags.quick, onRead: await beginReading(run, prefixes, findings) };
  for (const id of ids)
    for (const problem of await verifyHistory(repository, id, options))
      findings.problems.push(problem);
  if (flags.removeDamaged) {
    const count = await removeDamagedPieces(repository, findings.problems);
    findings.notes.push(`removed ${counted(count, "damaged piece")}`);
  }
  findings.isIncomplete = ids.length === 0;
  for (const id of ids) {
    const { clock } = run.environment;
    const hold = flags.restore ? await holdHistory(repository, id, clock) : undefined;
    await trySets(run, repository, id, flags, findings).finally(() => hold?.release());
  }
  return report(findings, flags.quick ? "no object is missing" : "the backup is whole");
}

/** Adds up the objects to read, and returns what counts them. */
async function beginReading(
  run: BackupRun,
  prefixes: readonly string[],
  findings: Findings,
): Promise<(object: ListedObject) => void> {
  const show = run.beginProgress("verifying");
  let totalBytes = 0;
  for (const prefix of prefixes)
    for await (const { name, bytes } of listObjects(run.objects, prefix))
      if (hasEnvelope(name)) totalBytes += bytes;
  const collect = garbageCollector(run.environment.processMemory);
  return ({ bytes }) => {
    findings.readObjects++;
    findings.readBytes += bytes;
    collect(findings.readBytes);
    show(findings.readBytes, totalBytes, () => bytesText(findings.readBytes));
  };
}

async function trySets(
  run: BackupRun,
  repository: Repository,
  history: string,
  flags: VerifyFlags,
  findings: Findings,
): Promise<void> {
  const note = (text: string) => findings.notes.push(`history ${history}: ${text}`);
  const refuse = (text: string) => {
    findings.isIncomplete = true;
    note(text);
  };
  let sets: readonly CutSet[] = [];
  try {
    const plan = await planCluster(repository, history, {}, note);
    await mapSideBySide(plan.sets, SETS_AT_ONCE, ({ point }) => checkPoint(repository, point));
    if (plan.lacksSharedMoment === true)
      refuse("its replica sets have no moment in common: check their clocks, and their backups");
    await repository.layoutAt(history, latestMsOf(plan));
    const based = new Set((await repository.bases({ history })).map(({ set }) => set));
    for (const { id, slots } of (await repository.layoutAt(history, Infinity))?.sets ?? [])
      if (slots.length > 0 && !based.has(id)) refuse(`set ${id} has slots, but no whole base`);
    ({ sets } = plan);
  } catch (error) {
    if (!(error instanceof RestoreError || error instanceof RepositoryError)) throw error;
    if (run.environment.signal.aborted) throw error;
    const isNew = (found: DamagedObjectError) =>
      findings.problems.every(({ object }) => object !== found.object);
    if (error instanceof DamagedObjectError && isNew(error)) findings.problems.push(error);
    findings.isDisputed ||= error instanceof TwoCopiesError;
    refuse(`a restore would fail: ${error.message}`);
  }
  if (flags.restore)
    for (const set of sets) findings.restores.push(await tryRestore(run, repository, set, flags));
}

async function tryRestore(
  run: BackupRun,
  repository: Repository,
  cut: CutSet,
  { scratch }: VerifyFlags,
): Promise<TrialRestore> {
  const { fileSystem, processMemory, clock } = run.environment;
  const { point } = cut;
  const trial = { history: point.history, set: point.set, at: momentText(point.timeMs!) };
  const directory = makeScratchDirectory(scratch && path.resolve(scratch));
  const progress = (title: string) => {
    const show = run.beginProgress(title);
    const collect = garbageCollector(processMemory);
    return (done: number, total: number) => {
      collect(done);
      show(done, total, () => bytesText(done));
    };
  };
  try {
    const failures: string[] = [];
    const { segmentBytes } = await restoreSet(repository, point, {
      fileSystem,
      directory,
      // Each note names a damaged object.
      note: (text) => failures.push(text),
      onProgress: progress("restoring"),
    });
    const checked = checkDirectory({ fileSystem, directory, onProgress: progress("checking") });
    for (const damage of checked.damage) failures.push(`${damage.path}: ${damage.message}`);
    if (failures.length === 0)
      await withCutStore({ fileSystem, directory, clock, segmentBytes }, cut);
    return { ...trial, keys: checked.keys?.total ?? null, failure: failures[0] ?? null };
  } catch (error) {
    // A scratch directory without room says nothing about the backup.
    const isDamage = error instanceof RestoreError && error.cause instanceof DamagedObjectError;
    if (!(isDamage || error instanceof CorruptionError)) throw error;
    return { ...trial, keys: null, failure: error.message };
  } finally {
    await removeTree(directory);
  }
}

function report(findings: Findings, verdict: string): BackupOutcome {
  const { problems, restores, notes, readObjects, readBytes } = findings;
  const isDamaged = problems.length > 0 || restores.some(({ failure }) => failure !== null);
  const undamaged = findings.isIncomplete ? "incomplete" : "whole";
  const outcome = isDamaged ? "damaged" : undamaged;
  const verdicts = {
    whole: verdict,
    incomplete: findings.isDisputed
      ? DISPUTED
      : "the backup cannot be restored yet: check backup-to on all nodes, and send BGSAVE to the primaries",
    damaged: `the backup is damaged. ${DAMAGE_ADVICE}`,
  };
  const hidden = problems.length - PROBLEMS_SHOWN_MAX;
  return {
    isGood: outcome === "whole",
    json: { outcome, readObjects, readBytes, problems: problems.map(problemJson), restores, notes },
    lines: [
      ...(readObjects === 0
        ? []
        : [`read ${counted(readObjects, "object")}, ${bytesText(readBytes)}`]),
      ...problems.slice(0, PROBLEMS_SHOWN_MAX).map((each) => `${each.object} ${each.problem}`),
      ...(hidden > 0 ? [`and ${counted(hidden, "more object")}: --json names all`] : []),
      ...restores.map(trialText),
      ...notes,
      verdicts[outcome],
    ],
  };
}

function trialText({ history, set, at, keys, failure }: TrialRestore): string {
  const what = `set ${set} of history ${history} at ${at}`;
  if (failure !== null) return `the restore of ${what} has failed: ${failure}`;
  return `restored and checked ${what}: ${counted(keys ?? 0, "key")}`;
}
