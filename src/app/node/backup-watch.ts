/**
 * Shows the backup to commands and metrics, the same on every node of a replica set.
 *
 * Only the writer archives. A replica asks it for INFO persistence every few seconds, and keeps the times that it has heard, also when it
 * becomes the writer. So a failover raises no alarm, and the times grow old on all nodes if none archives. For a save, a replica sends
 * BGSAVE to the writer and waits for its end.
 */
import type { Archiver } from "../../backup/archiver/archiver.ts";
import type { WriterProgress } from "../../backup/archiver/repository-opener.ts";
import { sleep } from "../../base/clock.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { OtherNodes } from "../../execution/other-nodes.ts";
import type { BackupControl, BackupReport, BackupTrial, SaveKind } from "../../execution/saves.ts";
import { infoFields } from "../../tools/client/reply-value.ts";

const ASK_MS = 2000;
const SAVE_POLL_MS = 100;
/** A handover or a failover is over by then. */
const SILENCE_MS_MAX = 30_000;
const NO_WRITER = "the primary of this replica set does not answer: see dkv cluster status";
const NOT_ARCHIVING = "the primary of this replica set has no backup-to: give it to every node";
const STOPPING = "the server stops";
const BGSAVE_WORDS = { log: "SCHEDULE", base: "BASE", adopt: "ADOPT" };

type WatchedArchiver = Pick<
  Archiver,
  "status" | "archivedIndex" | "archiveNow" | "takeBase" | "adopt" | "tryNow" | "compareWithWriter"
>;
type WatchedServer = Pick<ServerContext, "clock" | "cluster">;
type Fields = ReadonlyMap<string, string>;

export function watchBackup(archiver: WatchedArchiver | undefined, server: ServerContext): void {
  if (archiver === undefined) return;
  server.saves.backup = new BackupWatch(archiver, server);
  server.trials.add("backup", () => archiver.tryNow());
}

export class BackupWatch implements BackupControl {
  readonly #archiver: WatchedArchiver;
  readonly #server: WatchedServer;
  readonly #timer: { cancel(): void } | undefined;
  /** Each ends a save that runs. */
  readonly #endings = new Set<(problem: string) => void>();
  #isStopping = false;
  /** The fields of the last writer that has answered. */
  #told: Fields = new Map();
  /** When a writer last answered, or this node was the writer; on the monotonic clock. */
  #toldMs: number;
  /** The newest times that other nodes have told. A writer that has just begun tells 0. */
  readonly #times = { restorable: 0, oldest: 0, base: 0, verified: 0 };
  /** The archiver's newest moment, and the same on the wall clock. */
  #restorable = { logMs: 0, wallMs: 0 };

  constructor(archiver: WatchedArchiver, server: WatchedServer) {
    this.#archiver = archiver;
    this.#server = server;
    this.#toldMs = server.clock.monotonicMs();
    this.#timer = server.cluster && server.clock.every(ASK_MS, () => void this.#ask());
    archiver.compareWithWriter((history) => this.#askProgress(history));
  }

  get report(): BackupReport | undefined {
    if (this.#server.cluster !== undefined && this.#set === undefined) return undefined;
    const own = this.#archiver.status;
    const times = this.#times;
    const report = {
      isArchiving: own.isArchiving,
      restorableMs: Math.max(this.#restorableOnWall(own.restorableMs), times.restorable),
      oldestMs: own.isArchiving ? own.oldestMs || times.oldest : times.oldest || own.oldestMs,
      baseMs: Math.max(own.baseMs, times.base),
      verifiedMs: Math.max(own.verifiedMs, times.verified),
      archivedIndex: this.#archiver.archivedIndex,
      pendingBytes: own.pendingBytes,
      isTakingBase: own.isTakingBase,
      sentBytes: own.sentBytes,
      failureCount: own.failures,
      gapCount: own.gaps,
      error: own.lastError ?? "",
      line: own.line ?? "",
      lacksBase: own.lacksBase,
      isDisputed: own.isDisputed,
    };
    if (this.#others === undefined) return report;
    const told = this.#told;
    return {
      ...report,
      pendingBytes: Number(told.get("backup_pending_bytes") ?? 0),
      isTakingBase: told.get("backup_base_in_progress") === "1",
      lacksBase: told.get("backup_lacks_base") === "1",
      isDisputed: told.get("backup_disputed") === "1",
      error: this.#writersError() || own.trial.error,
    };
  }

  get trial(): BackupTrial {
    return this.#archiver.status.trial;
  }

  /** The log's clock may be hours ahead, and would keep the alarm silent for as long. A moment is no later than its first sight. */
  #restorableOnWall(logMs: number): number {
    if (logMs !== this.#restorable.logMs)
      this.#restorable = { logMs, wallMs: Math.min(logMs, this.#server.clock.wallMs()) };
    return this.#restorable.wallMs;
  }

  get #set() {
    const { cluster } = this.#server;
    return cluster?.topology.value.setOf(cluster.id);
  }

  /** Undefined on a server by itself, and on a writer. */
  get #others(): OtherNodes | undefined {
    const { cluster } = this.#server;
    return cluster?.replication.isServing === false ? cluster.others : undefined;
  }

  save(kind: SaveKind): Promise<string | undefined> {
    if (this.#isStopping) return Promise.resolve(STOPPING);
    if (this.report === undefined)
      return Promise.resolve("this node is in no replica set, and has no data: ask another one");
    const others = this.#others;
    const work = others ? this.#saveAsReplica(others, kind) : this.#saveHere(kind);
    return new Promise((resolve) => {
      this.#endings.add(resolve);
      void work.then(resolve).finally(() => this.#endings.delete(resolve));
    });
  }

  stop(): void {
    this.#isStopping = true;
    this.#timer?.cancel();
    for (const end of this.#endings) end(STOPPING);
  }

  async #saveHere(kind: SaveKind): Promise<string | undefined> {
    try {
      if (kind === "adopt") await this.#archiver.adopt();
      else await (kind === "base" ? this.#archiver.takeBase() : this.#archiver.archiveNow());
      return undefined;
    } catch (error) {
      return (error as Error).message;
    }
  }

  /** A replica that could not continue the backup fails, too. */
  async #saveAsReplica(others: OtherNodes, kind: SaveKind): Promise<string | undefined> {
    const problem = await this.#saveAtWriter(others, kind);
    if (problem !== undefined || this.trial.error === "") return problem;
    await this.#archiver.tryNow();
    return this.trial.error || undefined;
  }

  async #saveAtWriter(others: OtherNodes, kind: SaveKind): Promise<string | undefined> {
    const epoch = this.#set?.epoch;
    const index = await others.writerIndex();
    if (index === undefined || !(await this.#ask())) return NO_WRITER;
    if (!this.#told.has("backup_error")) return NOT_ARCHIVING;
    const reply = await others.askWriter("BGSAVE", BGSAVE_WORDS[kind]);
    if (!`${reply}`.startsWith("+")) return NO_WRITER;
    while (!this.#isStopping) {
      await sleep(this.#server.clock, SAVE_POLL_MS);
      if (this.#others === undefined) return this.#saveHere(kind);
      const isTold = await this.#ask();
      if (!isTold && this.#isWriterSilent) return NO_WRITER;
      if (!isTold || this.#told.get("rdb_bgsave_in_progress") !== "0") continue;
      const isArchived = Number(this.#told.get("backup_archived_frame")) >= index;
      // Another writer was not asked: it may have sent the log, and still lack a base.
      const isSaved = isArchived && this.#set?.epoch === epoch;
      const problem = isSaved ? undefined : "the primary has changed: try again";
      return this.#writersError() || problem;
    }
    return STOPPING;
  }

  get #isWriterSilent(): boolean {
    return this.#server.clock.monotonicMs() - this.#toldMs > SILENCE_MS_MAX;
  }

  #writersError(): string {
    if (this.#isWriterSilent) return NO_WRITER;
    return this.#told.get("backup_error") ?? (this.#told.size > 0 ? NOT_ARCHIVING : "");
  }

  async #askProgress(history: string): Promise<WriterProgress | undefined> {
    const set = this.#set?.id;
    if (set === undefined || !(await this.#ask()) || set !== this.#set?.id) return undefined;
    const told = this.#told;
    const line = told.get("backup_line");
    // A line without a base may have no object yet.
    if (!line || told.get("backup_lacks_base") !== "0") return undefined;
    return {
      repositoryId: told.get("backup_repository") ?? "",
      line: { history, set, line },
      index: Number(told.get("backup_archived_frame")),
    };
  }

  /** Returns true if the writer has answered. */
  async #ask(): Promise<boolean> {
    const { clock } = this.#server;
    const others = this.#others;
    if (others === undefined) {
      this.#told = new Map();
      this.#toldMs = clock.monotonicMs();
      return false;
    }
    const fields = infoFields(`${await others.askWriter("INFO", "persistence")}`);
    // A node that has stepped down only repeats what it has heard.
    if (!fields.has("rdb_saves") || fields.get("backup_archiving") === "0") return false;
    this.#told = fields;
    this.#toldMs = clock.monotonicMs();
    const times = this.#times;
    for (const name of Object.keys(times) as (keyof typeof times)[])
      times[name] = Math.max(times[name], 1000 * Number(fields.get(`backup_${name}_time`) ?? 0));
    return true;
  }
}
