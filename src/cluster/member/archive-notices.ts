/**
 * Tells the replicas and learners of a set which frames the backup still needs. They keep those, so that the next writer can
 * continue the archive without a gap.
 *
 *     the writer ── once a second: epoch, last frame that is archived ──► each other node of the set
 *
 * A notice is two doubles, little-endian. It may be lost, repeated or late, which only keeps more log. It counts in its epoch
 * alone: after CLUSTER FAILOVER TAKEOVER an index may name another frame. A node that has had no notice keeps all of its log,
 * up to backup-log-max.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { Store } from "../../store/store.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { nodesOf } from "../topology.ts";
import type { SetMember } from "./set-member.ts";

const NOTICE_BYTES = 16;
const NOTICE_MS = 1000;
/** A writer that is heard for this many periods without a notice does not archive. */
const SILENT_PERIODS = 10;

const WRITER_WITHOUT =
  "the primary of this replica set makes no backup, so this node keeps its log, up to backup-log-max: give all nodes the same backup-to";
const NODE_WITHOUT =
  "the primary of this replica set makes a backup, which stops if this node becomes the primary: give all nodes the same backup-to";

/** The time in which this node is its set's writer. */
export interface ArchivedTerm {
  readonly clusterId: string;
  readonly setId: string;
  readonly store: Store;
  /** Resolves with true only if this node was the writer at some moment after the call. */
  confirm(): Promise<boolean>;
  /** Returns the set's slots by its document. */
  slots(): readonly SlotRange[];
}

/** The backup of a node's replica set. */
export interface SetArchive {
  /** The last frame that the archive is known to have; 0 if none is known. The log is kept from there on. */
  readonly archivedIndex: number;
  /** Takes the writer's `archivedIndex`. */
  noteArchived(index: number): void;
  serve(term: ArchivedTerm): void;
  /** Ends the term, if there is one. The store is not used after this call. */
  leave(): void;
  /** Archives all committed frames without waiting for the interval. */
  hurry(): void;
  /** Returns true if the set's nodes may go. Called repeatedly at the writer of a set that has been drained. */
  mayRetire(): boolean;
}

export interface ArchiveLinks {
  /** The notice may be lost. */
  sendNotice(to: string, notice: Uint8Array): void;
}

export interface ArchiveNoticesOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly links: ArchiveLinks;
  readonly member: Pick<SetMember, "epoch" | "isServing" | "hearsWriter">;
  /** Undefined without backup-to. */
  readonly archive: Pick<SetArchive, "archivedIndex" | "noteArchived"> | undefined;
}

export class ArchiveNotices {
  readonly #options: ArchiveNoticesOptions;
  readonly #ticker: Timer | undefined;
  #silentPeriods = 0;
  /** The epoch of the last warning: there is one for each writer. */
  #warnedEpoch = 0;

  constructor(options: ArchiveNoticesOptions) {
    this.#options = options;
    const { archive, clock } = options;
    this.#ticker = archive && clock.every(NOTICE_MS, () => this.#tick(archive.archivedIndex));
  }

  /** Handles a notice, which is borrowed. A later version may send a longer one. */
  receive(notice: Uint8Array): void {
    const { member, archive } = this.#options;
    if (notice.length < NOTICE_BYTES || member.isServing) return;
    const view = new DataView(notice.buffer, notice.byteOffset, NOTICE_BYTES);
    const archivedIndex = view.getFloat64(8, true);
    if (view.getFloat64(0, true) !== member.epoch || !Number.isSafeInteger(archivedIndex)) return;
    this.#silentPeriods = 0;
    if (archive === undefined) this.#warn(NODE_WITHOUT);
    else archive.noteArchived(archivedIndex);
  }

  stop(): void {
    this.#ticker?.cancel();
  }

  #tick(archivedIndex: number): void {
    const { member } = this.#options;
    if (member.isServing) this.#tell(archivedIndex);
    const isListening = !member.isServing && member.hearsWriter;
    this.#silentPeriods = isListening ? this.#silentPeriods + 1 : 0;
    if (this.#silentPeriods >= SILENT_PERIODS) this.#warn(WRITER_WITHOUT);
  }

  #tell(archivedIndex: number): void {
    const { nodeId, topology, links, member } = this.#options;
    const set = topology.value.setOf(nodeId);
    if (set === undefined) return;
    const notice = Buffer.alloc(NOTICE_BYTES);
    notice.writeDoubleLE(member.epoch, 0);
    notice.writeDoubleLE(archivedIndex, 8);
    for (const { id } of nodesOf(set)) if (id !== nodeId) links.sendNotice(id, notice);
  }

  #warn(message: string): void {
    const { member, logger } = this.#options;
    if (this.#warnedEpoch === member.epoch) return;
    this.#warnedEpoch = member.epoch;
    logger.warn({ epoch: member.epoch }, message);
  }
}
