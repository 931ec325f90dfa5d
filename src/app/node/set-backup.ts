/**
 * The backup at a node of a cluster. The writer of each replica set archives that set, in the history that has the cluster's id.
 * It also stores the cluster's layout, so no set's failure holds that back. The other nodes only keep their log.
 */
import type { Archiver } from "../../backup/archiver/archiver.ts";
import type { BackupHistory, BackupLayout } from "../../backup/repository/documents.ts";
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import { modeOf } from "../../cluster/coordination/documents.ts";
import type { ArchivedTerm, SetArchive } from "../../cluster/member/archive-notices.ts";
import { type ClusterOutline, OutlineWatch } from "../../cluster/node/cluster-outline.ts";
import { moveStatesOf } from "../../store/slots/frame-steps.ts";

/** A drained set waits this long for the repository. */
const RETIREMENT_MS_MAX = 5 * 60_000;
/** The writer of a drained set asks once a second. After a longer pause, the set has had slots again. */
const ASKING_MS_MAX = 2500;
/** `dkv cluster drain` stops following after 10 s. The log has the reason by then. */
const QUIET_WAIT_MS = 5000;
const WAITING =
  "the drained replica set is not retired yet: it waits up to 5 minutes for the backup to take its last writes. Keep its nodes running, and see backup_error in INFO persistence";
const RETIRED_EARLY =
  "the drained replica set is retired although the backup lacks its last writes: moments from the end of its archive until now may not be restorable";

export interface SetBackupOptions {
  readonly archiver: Archiver;
  /** Called once the node has started. */
  coordinator(): Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Set if the node's directory was restored. */
  readonly origin?: BackupHistory["origin"];
}

/** The wait of a drained set. Times are on the monotonic clock. */
interface Retirement {
  readonly sinceMs: number;
  askedMs: number;
  hasWarned: boolean;
  state: "unarchived" | "archiving" | "archived" | "given up";
}

export class SetBackup implements SetArchive {
  readonly #options: SetBackupOptions;
  #outlines: OutlineWatch | undefined = undefined;
  #retirement: Retirement | undefined = undefined;

  constructor(options: SetBackupOptions) {
    this.#options = options;
  }

  get archivedIndex(): number {
    return this.#options.archiver.archivedIndex;
  }

  noteArchived(index: number): void {
    this.#options.archiver.noteArchived(index);
  }

  serve({ clusterId, setId, store, confirm, slots }: ArchivedTerm): void {
    const { archiver, coordinator, clock, logger, origin } = this.#options;
    archiver.start({
      store,
      origin,
      history: clusterId,
      set: setId,
      isStillWriter: confirm,
      slots: () => ({
        index: store.archive.lastIndex,
        owned: slots(),
        moves: moveStatesOf(store.slots.moves.all),
      }),
    });
    this.#outlines ??= new OutlineWatch({
      coordinator: coordinator(),
      clock,
      logger,
      clusterId,
      onOutline: (outline) => archiver.keepLayout(layoutOf(outline)),
    });
    this.#outlines.start();
  }

  leave(): void {
    this.#retirement = undefined;
    this.#outlines?.stop();
    this.#options.archiver.stop();
  }

  hurry(): void {
    // The archiver reports its failures itself.
    this.#options.archiver.archiveNow().catch(() => undefined);
  }

  mayRetire(): boolean {
    const { archiver, clock, logger } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#retirement === undefined || nowMs - this.#retirement.askedMs > ASKING_MS_MAX)
      this.#retirement = { sinceMs: nowMs, askedMs: nowMs, hasWarned: false, state: "unarchived" };
    const retirement = this.#retirement;
    retirement.askedMs = nowMs;
    if (retirement.state === "archived" || retirement.state === "given up") return true;
    if (nowMs - retirement.sinceMs >= RETIREMENT_MS_MAX) {
      logger.warn({}, RETIRED_EARLY);
      retirement.state = "given up";
      return true;
    }
    if (!retirement.hasWarned && nowMs - retirement.sinceMs >= QUIET_WAIT_MS) {
      logger.warn({}, WAITING);
      retirement.hasWarned = true;
    }
    if (retirement.state === "archiving") return false;
    retirement.state = "archiving";
    const end = (state: Retirement["state"]) => () => {
      if (retirement.state === "archiving") retirement.state = state;
    };
    archiver.archiveNow().then(end("archived"), end("unarchived"));
    return false;
  }
}

function layoutOf({ cluster, sets, users }: ClusterOutline): BackupLayout {
  const { databases, segmentBytes } = cluster;
  return { mode: modeOf(cluster), databases, segmentBytes, sets, users };
}
