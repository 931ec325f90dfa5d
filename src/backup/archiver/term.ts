/** The time during which one store is archived by this node, and what the archiver's parts share in it. */
import { type Clock, sleep } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { ArchiveAccess } from "../../store/directory/archive-access.ts";
import type { BackupHistory, BaseContent } from "../repository/documents.ts";
import { momentText } from "../restore/moment-text.ts";
import type { OwnRepository } from "./repository-opener.ts";
import type { Sending } from "./sender.ts";

/** The store to archive: that of a server by itself, or of a replica set's writer. */
export interface ArchiveSource {
  readonly store: { readonly archive: ArchiveAccess };
  /** The id of a server's directory, or of a cluster. */
  readonly history: string;
  /** SERVER_SET for a server by itself. */
  readonly set: string;
  readonly origin?: BackupHistory["origin"];
  /** Resolves with true only if this node was the writer at some moment after the call. */
  isStillWriter(): Promise<boolean>;
  /** Called when the archive has the frames up to `index`. Replicas keep the log from that frame on. */
  onArchived?(index: number): void;
  /** Returns the slots of a cluster's set, in the turn in which a base is taken. */
  slots?(): BaseContent["slots"];
}

export interface ArchiverSettings {
  readonly intervalMs: number;
  /** Infinity: nothing is pruned. */
  readonly keepMs: number;
  readonly logBytesMax: number;
  /** Limits the upload of a base; 0 for no limit. */
  readonly bytesPerSecond: number;
}

/** The note of the repository that a server or cluster has at this node's backup-to. Both calls reject if a cluster cannot be asked. */
export interface RepositoryRecord {
  /** `archivedHistory` is the node's history, if some repository is known to have it. That counts if nothing is recorded. */
  read(archivedHistory: string | undefined): Promise<OwnRepository>;
  /** Records `id` in place of `former`, the id from read(). Rejects if another node has recorded a third one. */
  keep(id: string, former: string | undefined): Promise<void>;
}

export interface ArchiverOptions {
  readonly sender: Sending;
  /** Without it, any repository is taken. */
  readonly record?: RepositoryRecord | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the current values. */
  settings(): ArchiverSettings;
  /** The log keeps at most so many files for the backup. */
  readonly logFilesMax?: number;
  /** A store with smaller tables takes its next base after this much log; 64 MiB by default. */
  readonly baseLogBytesMin?: number;
}

/** Figures that outlive a term. Times are in milliseconds since the epoch, and 0 if there is none. */
export class ArchiveFigures {
  /** The newest and the oldest moment that can be restored. */
  restorableMs = 0;
  oldestMs = 0;
  baseMs = 0;
  verifiedMs = 0;
  /** The last frame that the archive is known to have. */
  archivedIndex = 0;
  /** Counted since the start of the process. */
  failures = 0;
  gaps = 0;
  bases = 0;
  sentBytes = 0;
}

/** Ends work that has lost its purpose. It is not counted as a failure. */
export class Superseded extends Error {}

/** Keys expire by the log's time, so the repository may not raise it further than a wrong time zone explains. */
const RAISE_MS_MAX = 24 * 3_600_000;
const COMMIT_POLL_MS = 10;
const COMMIT_POLLS_MAX = 3000;

export class Term {
  readonly options: ArchiverOptions;
  readonly source: ArchiveSource;
  readonly figures: ArchiveFigures;
  isOver = false;
  /** The store keeps the log from this frame on. */
  keptIndex: number;

  constructor(options: ArchiverOptions, source: ArchiveSource, figures: ArchiveFigures) {
    this.options = options;
    this.source = source;
    this.figures = figures;
    this.keptIndex = figures.archivedIndex;
  }

  /** Throws Superseded once the term is over: the store may be closed then. */
  get store(): ArchiveAccess {
    this.check();
    return this.source.store.archive;
  }

  get sender(): Sending {
    this.check();
    return this.options.sender;
  }

  check(): void {
    if (this.isOver) throw new Superseded("this node has stopped archiving");
  }

  /** Has the log's time continue at `timeMs`, which the archive has reached, unless it is later already. Throws if that is far ahead. */
  continueAt(timeMs: number): void {
    if (timeMs - this.store.nowMs() > RAISE_MS_MAX)
      throw new Error(
        `the backup has moments up to ${momentText(timeMs)}, more than a day ahead of this node, and new writes would change them: correct this machine's clock, or if it is right, set backup-to to another place`,
      );
    this.store.raiseTime(timeMs);
  }

  /** Throws unless this node is still the writer. A deposed one must not speak for its set. */
  async confirm(): Promise<void> {
    this.check();
    if (!(await this.source.isStillWriter()))
      throw new Superseded("this node cannot confirm that it is still the primary");
  }

  /** Resolves when the frames up to `index` are committed and synced. */
  async settle(index: number): Promise<void> {
    for (let polls = 0; this.store.settledIndex < index; polls++) {
      if (polls > COMMIT_POLLS_MAX)
        throw new Error("the newest writes are not committed: check the replicas of this set");
      const syncing = this.store.durableIndex < index ? this.store.sync() : undefined;
      await (syncing ?? sleep(this.options.clock, COMMIT_POLL_MS));
    }
  }
}
