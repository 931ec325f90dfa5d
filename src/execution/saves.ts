/**
 * The work behind SAVE, BGSAVE and the rules of `save`. It goes to an RDB file, to a repository (`backup-to`), or to both. A rule
 * and a stop write only the file.
 *
 *     request ─► all writes so far are committed and synced ─┬─► the file
 *                                                            └─► the repository
 *
 * One save runs at a time. All requests that come meanwhile share the next one. LASTSAVE speaks of the file if there is one, since a
 * job copies the file as soon as LASTSAVE changes.
 */
import { type Clock, sleep } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import { FIRST_SEQUENCE } from "../base/record/record.ts";
import type { Config } from "../config/config.ts";
import type { SaveRule } from "../config/kinds.ts";
import type { Store } from "../store/store.ts";
import type { ClusterContext } from "./cluster-context.ts";
import type { Statistics } from "./statistics/statistics.ts";

const POLL_MS = 5;
const SETTLE_MS_MAX = 30_000;
const LAST_SETTLE_MS_MAX = 2000;
/** After a save, the rules rest so many times as long as it took. */
const REST_FACTOR = 9;
const RETRY_MS = 5000;
/** Redis's default rules. They keep the files current that Redis has left, since a job may copy those. */
const REDIS_RULES: readonly SaveRule[] = [
  { seconds: 3600, changes: 1 },
  { seconds: 300, changes: 100 },
  { seconds: 60, changes: 10_000 },
];
const STOPPING = "the server stops";

interface SavingServer {
  readonly store: Store;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly statistics: Statistics;
  readonly config: Config;
  readonly startedMs: number;
  readonly loading: object | undefined;
  readonly cluster: ClusterContext | undefined;
}

/** The RDB file as it is on the disk. */
export interface SavedFile {
  readonly savedMs: number;
  /** The log's next sequence in it; undefined if it is not known. */
  readonly sequence: number | undefined;
  /** Whether a save also renews an AOF of Redis. */
  readonly hasAof: boolean;
  /** Whether the directory began with Redis's files. */
  readonly isInherited: boolean;
}

export interface DumpWish {
  /** Whether the server stops, so that it can ask no other node. */
  readonly isLast: boolean;
  /** Once it returns false, the write fails soon. */
  isWanted(): boolean;
}

/** Implemented by migration/export/dump-file.ts. */
export interface DumpWriter<Server> {
  /** Returns undefined if there is no file. */
  inspect(): SavedFile | undefined;
  /** Resolves with the reason of a failure. Never rejects. */
  write(server: Server, wish: DumpWish): Promise<string | undefined>;
}

/** The backup of this server or replica set. Times are in milliseconds since the epoch, and 0 if there is none. */
export interface BackupReport {
  /** Whether this node archives. Otherwise the figures are the last that its writer has told. */
  readonly isArchiving: boolean;
  /** The newest and the oldest moment that can be restored. */
  readonly restorableMs: number;
  readonly oldestMs: number;
  readonly baseMs: number;
  readonly verifiedMs: number;
  readonly archivedIndex: number;
  readonly pendingBytes: number;
  readonly isTakingBase: boolean;
  /** These three are counted by this node, since its start. */
  readonly sentBytes: number;
  readonly failureCount: number;
  readonly gapCount: number;
  /** The reason why the backup does not advance; empty if it does. */
  readonly error: string;
  /** The line that this node writes; empty if it writes none. */
  readonly line: string;
  /** True while the newest writes cannot be restored before the next base. */
  readonly lacksBase: boolean;
  /** True if a copy of the server or cluster has written to the same history. */
  readonly isDisputed: boolean;
}

/** This node's last trial of the repository (backup/archiver/repository-opener.ts). */
export interface BackupTrial {
  readonly outcome: string;
  readonly id: string;
  readonly error: string;
}

/** A save sends the log; also takes a base; or first adopts the repository. Requests that share a save get the last of these. */
const SAVE_KINDS = ["log", "base", "adopt"] as const;
export type SaveKind = (typeof SAVE_KINDS)[number];

/** Implemented by app/node/backup-watch.ts. */
export interface BackupControl {
  /** Undefined on a node that is in no replica set. */
  readonly report: BackupReport | undefined;
  readonly trial: BackupTrial;
  /** Resolves when all committed writes can be restored, or with the reason of a failure. Never rejects. */
  save(kind: SaveKind): Promise<string | undefined>;
  /** Makes a save that runs fail soon. */
  stop(): void;
}

export interface SaveRequest {
  /** BGSAVE: no client waits, and another BGSAVE is refused meanwhile. */
  readonly isInBackground?: boolean;
  readonly kind?: SaveKind;
  /** A replica asks for the repository's part of its own save. */
  readonly isForReplica?: boolean;
  readonly isByRule?: boolean;
  /** The transaction that asks. It may run several times. */
  readonly transaction?: object | undefined;
}

/** The figures of INFO persistence. */
export interface SaveState {
  readonly lastSaveMs: number;
  /** The records that the file lacks; without a file, the frames that are not archived or synced. */
  readonly changeCount: number;
  /** Empty if the last save has succeeded. */
  readonly error: string;
  /** −1 if there is none. */
  readonly lastSeconds: number;
  readonly runningSeconds: number;
}

/** Any other node has no data, or a part of its set's. */
function isMember({ id, topology }: ClusterContext): boolean {
  return topology.value.layout.sets.some(({ members }) =>
    members.some(({ nodeId }) => nodeId === id),
  );
}

function unarchivedFrames(report: BackupReport, { log }: Store): number {
  // The backup of an idle server lacks some frames that only tell the time.
  const isIdle = report.pendingBytes === 0 && report.restorableMs > 0 && report.error === "";
  return isIdle ? 0 : Math.max(0, log.newestIndex - report.archivedIndex);
}

class Save {
  readonly done = Promise.withResolvers<string | undefined>();
  isInBackground = false;
  kind: SaveKind = "log";
  wantsFile = false;
  wantsBackup = false;
  transaction: object | undefined = undefined;
  startedMs = 0;
}

export class Saves<Server extends SavingServer> {
  readonly #server: () => Server;
  readonly #dump: DumpWriter<Server> | undefined;
  backup: BackupControl | undefined = undefined;
  #running: Save | undefined = undefined;
  #next: Save | undefined = undefined;
  #isStopping = false;
  #lastSeconds = -1;
  #file: SavedFile | undefined;
  #fileError = "";
  /** On the monotonic clock: the end of the last write of the file, and the time before which no rule begins another. */
  #writtenMs: number | undefined = undefined;
  #restEndMs = 0;
  #stopWords: readonly string[] | undefined = undefined;
  /** Whether the file of a stop was not written. */
  hasLastFailed = false;
  /** Of the last save to the repository. */
  #backupFailure: { readonly reason: string; readonly wallMs: number } | undefined = undefined;

  constructor(server: () => Server, dump: DumpWriter<Server> | undefined) {
    this.#server = server;
    this.#dump = dump;
    this.#file = dump?.inspect();
  }

  /** If false, SAVE and BGSAVE only sync the log. */
  get isOn(): boolean {
    return this.backup !== undefined || this.#writesFile;
  }

  /** Whether BGREWRITEAOF is a save. */
  get renewsAof(): boolean {
    return this.#writesFile && this.#file?.hasAof === true;
  }

  get #writesFile(): boolean {
    if (this.#dump === undefined) return false;
    const { config } = this.#server();
    const choice = config.get("bgsave-rdb");
    if (choice !== "auto") return choice === "yes";
    if (config.get("dbfilename").length === 0) return false;
    return this.backup === undefined || this.#file !== undefined || config.get("save").length > 0;
  }

  get #rules(): readonly SaveRule[] {
    if (!this.#writesFile) return [];
    const { config } = this.#server();
    const given = config.get("save");
    // `save ""` turns off Redis's RDB file, but not its AOF.
    const wantsFile = this.#file?.isInherited === true && !config.isSet("save");
    return given.length === 0 && (wantsFile || this.renewsAof) ? REDIS_RULES : given;
  }

  /** The records that the file lacks. A node that has stepped down may also have fewer than its file. */
  get #changeCount(): number {
    const { nextSequence } = this.#server().store.log;
    const file = this.#file;
    if (file === undefined) return nextSequence - FIRST_SEQUENCE;
    return file.sequence === undefined ? nextSequence : Math.abs(nextSequence - file.sequence);
  }

  /** True while the keys are only a part of a copy, or wait for one. A file of them must not replace a whole one. */
  get #isLoading(): boolean {
    const { loading, store } = this.#server();
    const { isLoading, isReadOnly } = store.feeds.sources;
    return (
      loading !== undefined || isLoading || (isReadOnly && store.keyspace.approximateSize === 0)
    );
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Empty if all is well. A save that has failed counts until the backup has passed its time. */
  get backupError(): string {
    const { error = "", restorableMs = 0 } = this.backup?.report ?? {};
    const failure = this.#backupFailure;
    return error || (failure !== undefined && failure.wallMs >= restorableMs ? failure.reason : "");
  }

  /** A job must not take the end of a rule's save, which has begun earlier, for that of its BGSAVE. */
  get isRunningByRule(): boolean {
    return this.#running?.wantsBackup === false;
  }

  /** Whether a BGSAVE runs, and is not that of `transaction`. */
  isBusyFor(transaction: object | undefined): boolean {
    const running = this.#running;
    if (running?.isInBackground !== true) return false;
    return transaction === undefined || transaction !== running.transaction;
  }

  get state(): SaveState {
    const { statistics, store, clock } = this.#server();
    const hasFile = this.#writesFile;
    const report = hasFile ? undefined : this.backup?.report;
    const startedMs = this.#running?.startedMs;
    const fileMs = hasFile && this.#writtenMs === undefined ? this.#file?.savedMs : undefined;
    const withoutFile =
      report === undefined ? store.statistics.log.unsyncedFrames : unarchivedFrames(report, store);
    return {
      lastSaveMs: report?.restorableMs ?? fileMs ?? statistics.lastSaveMs,
      changeCount: hasFile ? this.#changeCount : withoutFile,
      error: (hasFile ? this.#fileError : "") || this.backupError,
      lastSeconds: Math.max(this.#lastSeconds, statistics.saves === 0 ? -1 : 0),
      runningSeconds:
        startedMs === undefined ? -1 : Math.floor((clock.monotonicMs() - startedMs) / 1000),
    };
  }

  /** Reads the state of the file again. */
  inspect(): void {
    this.#file = this.#dump?.inspect();
  }

  /** Called each second. Begins a save if a rule asks for one. */
  tick(): void {
    const rules = this.#rules;
    if (rules.length === 0 || this.#running !== undefined || this.#isLoading) return;
    const { clock, startedMs } = this.#server();
    const nowMs = clock.monotonicMs();
    const idleMs = nowMs - (this.#writtenMs ?? startedMs);
    const count = this.#changeCount;
    const isDue = rules.some(
      ({ seconds, changes }) => idleMs >= 1000 * seconds && count >= changes,
    );
    if (isDue && nowMs >= this.#restEndMs) void this.request({ isByRule: true });
  }

  /** May be called within a unit. Resolves with the reason of a failure. Never rejects. */
  request(request: SaveRequest): Promise<string | undefined> {
    this.#next ??= new Save();
    const save = this.#next;
    save.isInBackground ||= request.isInBackground === true;
    save.kind = SAVE_KINDS.findLast((kind) => kind === save.kind || kind === request.kind)!;
    save.wantsFile ||= request.isForReplica !== true;
    save.wantsBackup ||= request.isByRule !== true;
    save.transaction = request.transaction ?? save.transaction;
    if (this.#running === undefined) this.#beginNext();
    return save.done.promise;
  }

  /** Takes the options of SHUTDOWN, or of `shutdown-on-sigterm`. Without this call stop() writes no file, as before a restart. */
  planStop(words: readonly string[]): void {
    this.#stopWords ??= words;
  }

  /** Ends a save that runs. Resolves when none does. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.backup?.stop();
    await (this.#next ?? this.#running)?.done.promise;
  }

  /** Writes the file of a stop, if one is due. REQUIRES: stop() has resolved, and no client writes. */
  async saveLast(): Promise<void> {
    const words = this.#stopWords;
    if (words === undefined || words.includes("nosave")) return;
    this.inspect();
    if (!this.#writesFile || (!words.includes("save") && this.#rules.length === 0)) return;
    const { cluster, logger } = this.#server();
    if ((cluster !== undefined && !isMember(cluster)) || this.#isLoading) return;
    if (this.#file !== undefined && this.#changeCount === 0) return;
    // What a replica set does not commit now was never acknowledged.
    const unsettled = await this.#settle(
      () => true,
      cluster === undefined ? SETTLE_MS_MAX : LAST_SETTLE_MS_MAX,
    );
    const problem = await this.#writeFile(
      { isLast: true, isWanted: () => true },
      cluster ? undefined : unsettled,
    );
    this.hasLastFailed = problem !== undefined;
    if (problem !== undefined)
      logger.error(
        {},
        `the RDB file is out of date, and all data is in dkv's own files. dkv export writes a new one. The cause: ${problem}`,
      );
  }

  #beginNext(): void {
    const save = this.#next;
    this.#running = save;
    this.#next = undefined;
    if (save === undefined) return;
    const { clock } = this.#server();
    save.startedMs = clock.monotonicMs();
    void this.#run(save).then((problem) => {
      this.#lastSeconds = Math.floor((clock.monotonicMs() - save.startedMs) / 1000);
      this.#beginNext();
      save.done.resolve(problem);
    });
  }

  async #run({ wantsFile, wantsBackup, kind }: Save): Promise<string | undefined> {
    const isWanted = (): boolean => !this.#isStopping;
    const unsettled = await this.#settle(isWanted, SETTLE_MS_MAX);
    if (unsettled !== undefined) this.#server().logger.warn({}, `cannot save: ${unsettled}`);
    const backup = wantsBackup ? this.backup : undefined;
    const problems = await Promise.all([
      wantsFile && this.#writesFile
        ? this.#writeFile({ isLast: false, isWanted }, unsettled)
        : undefined,
      backup && this.#archive(backup, kind, unsettled),
    ]);
    return problems.find((problem) => problem !== undefined);
  }

  async #writeFile(wish: DumpWish, unsettled: string | undefined): Promise<string | undefined> {
    const server = this.#server();
    const { clock } = server;
    const startMs = clock.monotonicMs();
    const problem = unsettled ?? (await this.#dump!.write(server, wish));
    const endMs = clock.monotonicMs();
    this.#restEndMs =
      endMs + Math.max(REST_FACTOR * (endMs - startMs), problem === undefined ? 0 : RETRY_MS);
    this.#fileError = problem ?? "";
    this.inspect();
    if (problem !== undefined) return problem;
    this.#writtenMs = endMs;
    server.statistics.noteSave(clock.wallMs());
    return undefined;
  }

  async #archive(backup: BackupControl, kind: SaveKind, unsettled: string | undefined) {
    const { statistics, clock } = this.#server();
    const problem = unsettled ?? (await backup.save(kind));
    this.#backupFailure =
      problem === undefined ? undefined : { reason: problem, wallMs: clock.wallMs() };
    if (problem === undefined && !this.#writesFile) statistics.noteSave(clock.wallMs());
    return problem;
  }

  /** Waits until the writes before the request, and those of its transaction, are committed and synced. */
  async #settle(isWanted: () => boolean, limitMs: number): Promise<string | undefined> {
    const server = this.#server();
    const { clock } = server;
    const endMs = clock.monotonicMs() + limitMs;
    let index: number | undefined;
    while (isWanted()) {
      await sleep(clock, POLL_MS);
      const { isSuspended, hold, log, committed, pipeline } = server.store;
      if (!isSuspended && !hold.isTaken) {
        // A node that has stepped down may have lost its newest frames.
        index = Math.min(index ?? log.newestIndex, log.newestIndex);
        if (Math.min(log.durableIndex, committed) >= index) return undefined;
        pipeline.sync();
      }
      if (clock.monotonicMs() > endMs)
        return "a long command runs, or the replica set commits nothing: try again";
    }
    return STOPPING;
  }
}
