/**
 * Renewal: a replica with corrupt data takes the tables of a sound writer, and replays its own log over them.
 *
 *     replica   keeps its log from here ── want ─►                ┌─► stages and verifies ─► replaces its tables
 *     writer                                      flushes, offers ┘
 *
 * The replica stays a member, and loses no frame after the checkpoint's, which is committed. So it keeps every promise, and counts
 * for commits and elections throughout. Its old tables go only when all new ones are verified and synced.
 *
 * A replica without room for both leaves the set instead: it declines all frames, as a busy log does. Its writer then drops it from
 * the members, and it lacks the frame of the next checkpoint. So its data goes as that of any node that is behind (old-copy.ts).
 * It takes frames again as soon as the set needs it: a commit waits, or a member is absent or sick.
 *
 * Renewal is for damage that no refetch removes (range-exchange.ts). A corrupt writer answers no want, so no node drops anything while none is sound. The sender serves one node at a time.
 */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { SetMember } from "../member/set-member.ts";
import type { StoreLog } from "../member/store-log.ts";
import type { Append } from "../replication/message.ts";
import type { CheckpointOffer } from "./checkpoint-codec.ts";

/** The pause after a want. It doubles with each offer, so that a disk which keeps failing does not keep the writer copying. */
const PAUSE_MS_MIN = 10_000;
const PAUSE_MS_MAX = 3_600_000;
/** The pause between two wants of a node that leaves, and the longest time for which it declines frames. */
const LEAVING_PAUSE_MS = 3000;
const LEAVING_MS_MAX = 60_000;
/** A frame that stays uncommitted for so long may be waiting for this node. */
const COMMIT_MS_MAX = 1000;
const WANTS =
  "this node's data is corrupt: it asks the primary for a copy. If no member is sound, restore a backup";

export interface RenewalOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Pick<StoreLog, "advanceCheckpoint" | "isFull" | "keepFor" | "standing" | "store">;
  member(): SetMember | undefined;
  /** Returns true while corrupt tables may still be refetched without a copy (range-exchange.ts). */
  mayBeRefetched(): boolean;
  /** Returns true if enough sound members work without this node (old-copy.ts). */
  mayLeave(): boolean;
  sendWant(to: string): void;
  offer(node: string): void;
}

interface Leaving {
  readonly endMs: number;
  /** A frame of the writer that was not committed at `awaitedMs`. */
  awaitedIndex: number;
  awaitedMs: number;
}

export class Renewal {
  readonly #options: RenewalOptions;
  /** At the writer: the node that waits for an offer, and the lowest index that the checkpoint's frame may have. */
  #wanted: { readonly node: string; readonly index: number } | undefined = undefined;
  /** At a replica: true from its first want on. */
  #isKeepingLog = false;
  #pauseMs = PAUSE_MS_MIN;
  /** When the last want was sent, or a transfer was last seen. */
  #activeMs = Number.NEGATIVE_INFINITY;
  /** The free space that the last offer needed, if it was refused. */
  #neededBytes = Number.POSITIVE_INFINITY;
  /** Undefined unless this node declines frames. */
  #leaving: Leaving | undefined = undefined;

  constructor(options: RenewalOptions) {
    this.#options = options;
  }

  get #health() {
    return this.#options.log.store.housekeeping.health;
  }

  /** Has a table verified that a copy has failed with. */
  suspect(path: string): void {
    this.#health.suspect(path);
  }

  onWant(node: string): void {
    const member = this.#options.member();
    if (member?.status().peers.some(({ nodeId }) => nodeId === node))
      this.#wanted ??= { node, index: member.lastIndex + 1 };
  }

  /** Returns true if the tables of this checkpoint should replace this node's. */
  takes({ epoch, last }: CheckpointOffer): boolean {
    const { member, log } = this.#options;
    // The renewal would queue after work that waits for the room of the staged tables.
    if (log.isFull) return false;
    return this.#isKeepingLog && epoch === member()?.epoch && last >= log.standing.firstRetained;
  }

  /** Called when a transfer to this node begins. */
  onBegun(): void {
    if (this.#isKeepingLog) this.#pauseMs = Math.min(PAUSE_MS_MAX, 2 * this.#pauseMs);
  }

  /**
   * Called when this node has refused an offer, which needs `neededBytes` of free space. Each want costs the writer a flush.
   * Returns what a corrupt node does about an offer that would fit in place of its data.
   */
  onRefused(neededBytes: number, fitsInPlace: boolean): "leaves" | "stays" | undefined {
    if (this.#leaving !== undefined && fitsInPlace) return "leaves";
    this.#leaving = undefined;
    if (!this.#isKeepingLog) return undefined;
    this.#pauseMs = Math.min(PAUSE_MS_MAX, 2 * this.#pauseMs);
    this.#neededBytes = neededBytes;
    this.releaseLog();
    if (!fitsInPlace) return undefined;
    if (!this.#options.mayLeave()) return "stays";
    const nowMs = this.#options.clock.monotonicMs();
    this.#leaving = { endMs: nowMs + LEAVING_MS_MAX, awaitedIndex: 0, awaitedMs: nowMs };
    return "leaves";
  }

  /** Returns true if this node leaves the set, and so does not take the writer's frames. Hot. */
  declines(append: Append): boolean {
    const leaving = this.#leaving;
    if (leaving === undefined) return false;
    const nowMs = this.#options.clock.monotonicMs();
    if (append.commit >= leaving.awaitedIndex) {
      leaving.awaitedIndex = append.last;
      leaving.awaitedMs = nowMs;
    } else if (nowMs - leaving.awaitedMs >= COMMIT_MS_MAX) this.#leaving = undefined;
    return this.#leaving !== undefined;
  }

  /** Called when the store is about to be left. It keeps its log until it is closed. */
  leaveStore(): void {
    this.#wanted = undefined;
    this.#isKeepingLog = false;
  }

  /** Called several times a second. */
  tick(isReceiving: boolean): void {
    const member = this.#options.member();
    if (this.#leaving !== undefined && (isReceiving || !this.#mayKeepLeaving(this.#leaving)))
      this.#leaving = undefined;
    if (member?.isServing) this.#answer();
    else if (!this.#health.isCorrupt) this.releaseLog();
    else if (isReceiving) this.#activeMs = this.#options.clock.monotonicMs();
    else if (member?.hearsWriter && this.#needsCopy) this.#ask(member);
  }

  #mayKeepLeaving({ endMs }: Leaving): boolean {
    const { clock, mayLeave } = this.#options;
    return this.#health.isCorrupt && clock.monotonicMs() < endMs && mayLeave();
  }

  get #needsCopy(): boolean {
    return this.#health.hasLostKeys || !this.#options.mayBeRefetched();
  }

  /** Called when this node needs no renewal, or begins to serve. */
  releaseLog(): void {
    if (this.#isKeepingLog) this.#options.log.keepFor(undefined);
    this.#isKeepingLog = false;
  }

  #answer(): void {
    if (this.#health.isCorrupt) this.#wanted = undefined;
    if (this.#wanted === undefined || !this.#options.log.advanceCheckpoint(this.#wanted.index))
      return;
    this.#options.offer(this.#wanted.node);
    this.#wanted = undefined;
  }

  #ask(member: SetMember): void {
    const { clock, log, logger, sendWant } = this.#options;
    const { writer, commit } = member.status();
    const idleMs = clock.monotonicMs() - this.#activeMs;
    if (log.store.housekeeping.disk.unusedBytes >= this.#neededBytes) this.#pauseMs = PAUSE_MS_MIN;
    const pauseMs = this.#leaving === undefined ? this.#pauseMs : LEAVING_PAUSE_MS;
    if (writer === undefined || log.isFull || idleMs < pauseMs) return;
    this.#neededBytes = Number.POSITIVE_INFINITY;
    if (idleMs > 2 * PAUSE_MS_MAX) this.#pauseMs = PAUSE_MS_MIN;
    if (!this.#isKeepingLog) logger.warn({ writer }, WANTS);
    this.#isKeepingLog = true;
    this.#activeMs = clock.monotonicMs();
    log.keepFor(commit);
    sendWant(writer);
  }
}
