/**
 * The writer's view of a set that lacks a member: why, how far the next member has come, and how fast clients may write.
 *
 * Writes are slowed only if the set would not heal otherwise:
 *
 *   - A copy holds log and merged tables until the node has them (disk-space.ts). When half of the room for these is gone,
 *     the rest is spread over the time that the copy still takes.
 *   - A learner that follows the log, and comes no closer, gets twice the rate of the writes.
 *
 * If many copies in a row heal nothing, the writes are not the cause. Copies then continue for a while without slowing them.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { HealingReport } from "../../base/reports/healing-report.ts";
import type { SetState } from "../replication/event.ts";
import type { MemberStatus, PeerStatus } from "../replication/member-status.ts";
import type { ReplicationOptions } from "../replication/options.ts";
import type { CheckpointSender } from "./checkpoint-sender.ts";

const UNLIMITED = Number.POSITIVE_INFINITY;
const LOOK_MS = 3000;
/** A written byte takes so many on the disk during a copy: in the log, in a table, and in the tables that its merges leave. */
const DISK_COST = 4;
/** The time from a copy's last byte until its node takes log. */
const INSTALL_SECONDS = 3;
/** Writes keep this share of a copy's rate. It is halved whenever the copy has to start again. */
const COPY_SHARE_MIN = 1 / 32;
const COPY_WRITE_RATE_MIN = 16 * 1024;
/** After so many copies for one vacancy, copies slow no write for this long. */
const SLOWING_COPIES_MAX = 8;
const REST_MS = 3_600_000;
/** A learner comes no closer if the writes are more than this share of its gain. They are then kept to the second share. */
const STANDING_SHARE = 0.8;
const CHASED_SHARE = 0.5;
const CHASED_WRITE_RATE_MIN = 256 * 1024;

export interface HealingOptions {
  readonly clock: Clock;
  readonly replication: Pick<ReplicationOptions, "lossMs" | "learnerLagMax">;
  readonly sender: Pick<CheckpointSender, "status" | "begunCount" | "restartCount" | "refusedBy">;
  readonly log: {
    readonly writtenBytes: number;
    readonly copiedBytes: number;
    readonly copyRoomBytes: number;
    bytesAfter(index: number): number;
  };
  member(): Pick<MemberStatus, "peers" | "commit">;
  document(): Pick<SetState, "members" | "replicationFactor">;
}

/** A learner that follows the log, at the last look. */
interface Chase {
  readonly nodeId: string;
  readonly durable: number;
  readonly atMs: number;
  readonly writtenBytes: number;
  readonly copiedBytes: number;
  readonly lagBytes: number;
  readonly doneBytes: number;
  /** The rate at which the lag shrinks. */
  readonly closedPerSecond: number;
  readonly writeRate: number;
  /** True if it lacked frames at the look before, and has stored none since. */
  readonly isStuck: boolean;
}

/** Lasts for one term of a writer. */
export class Healing {
  readonly #options: HealingOptions;
  readonly #timer: Timer;
  #chase: Chase | undefined = undefined;
  /** The most room that the present copy has had. */
  #roomBytesMax = 0;
  /** The sender's counts when the set was last complete, or at the end of a rest. */
  #earlierRestarts = 0;
  #earlierCopies = 0;
  /** Undefined unless a rest is under way. */
  #restEndMs: number | undefined = undefined;

  constructor(options: HealingOptions) {
    this.#options = options;
    this.#forgetCopies();
    this.#timer = options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** Returns the bytes that clients may log, or copy for edits, in a second. Called at each commit. */
  writeRate(): number {
    if (!this.#hasVacancy) return UNLIMITED;
    return Math.min(this.#rateBesideCopy(), this.#chase?.writeRate ?? UNLIMITED);
  }

  /** Undefined if the set has all its members. */
  get status(): HealingReport | undefined {
    const { document } = this.#options;
    const heard = this.#heardPeers();
    const counting = heard.filter((peer) => this.#counts(peer));
    const lackingCount = document().replicationFactor - 1 - counting.length;
    if (lackingCount <= 0) return undefined;
    return {
      lackingCount,
      isSlowing: this.writeRate() < UNLIMITED,
      doneBytes: 0,
      totalBytes: 0,
      secondsLeft: undefined,
      ...this.#progress(heard.filter((peer) => !counting.includes(peer))),
    };
  }

  #progress(
    learners: readonly PeerStatus[],
  ): Pick<HealingReport, "reason" | "nodeId"> & Partial<HealingReport> {
    const { sender, log } = this.#options;
    const chaser = nearestOf(learners);
    if (chaser !== undefined) {
      const { nodeId, durable } = chaser;
      const chase = this.#chase?.nodeId === nodeId ? this.#chase : undefined;
      const { doneBytes = 0, closedPerSecond = 0 } = chase ?? {};
      const lagBytes = log.bytesAfter(durable);
      const secondsLeft = secondsFor(lagBytes, closedPerSecond);
      const totalBytes = doneBytes + lagBytes;
      const reason = chase?.isStuck ? "stuck" : "catching-up";
      return { reason, nodeId, doneBytes, totalBytes, secondsLeft };
    }
    const copy = sender.status;
    const { nodeId } = learners.find((each) => each.nodeId === copy?.nodeId) ?? learners[0] ?? {};
    if (nodeId === undefined) return { reason: "absent", nodeId: "" };
    if (nodeId === sender.refusedBy) return { reason: "refused", nodeId };
    if (nodeId !== copy?.nodeId) return { reason: "waiting", nodeId };
    const { doneBytes, totalBytes, bytesPerSecond = 0 } = copy;
    const secondsLeft = secondsFor(totalBytes - doneBytes, bytesPerSecond);
    return { reason: "copying", nodeId, doneBytes, totalBytes, secondsLeft };
  }

  get #hasVacancy(): boolean {
    const { members, replicationFactor } = this.#options.document();
    return members.length < replicationFactor;
  }

  #heardPeers(): PeerStatus[] {
    const { clock, member, replication } = this.#options;
    const sinceMs = clock.monotonicMs() - replication.lossMs;
    return member().peers.filter(({ lastHeardMs }) => lastHeardMs >= sinceMs);
  }

  #counts({ nodeId, state }: PeerStatus): boolean {
    const { members } = this.#options.document();
    return state !== "checkpoint" && members.some((member) => member.nodeId === nodeId);
  }

  #rateBesideCopy(): number {
    const { sender, log } = this.#options;
    const copy = sender.status;
    const roomBytes = log.copyRoomBytes;
    this.#roomBytesMax = copy?.bytesPerSecond ? Math.max(this.#roomBytesMax, roomBytes) : 0;
    if (!copy?.bytesPerSecond || this.#restEndMs !== undefined) return UNLIMITED;
    const restarts = sender.restartCount - this.#earlierRestarts;
    if (restarts === 0 && 2 * roomBytes > this.#roomBytesMax) return UNLIMITED;
    const seconds = (copy.totalBytes - copy.doneBytes) / copy.bytesPerSecond + INSTALL_SECONDS;
    const rate = Math.max(roomBytes / DISK_COST / seconds, copy.bytesPerSecond * COPY_SHARE_MIN);
    return Math.max(COPY_WRITE_RATE_MIN, rate / 2 ** restarts);
  }

  #look(): void {
    if (this.#hasVacancy) {
      const chaser = nearestOf(this.#heardPeers().filter((peer) => !this.#counts(peer)));
      this.#chase = chaser && this.#measure(chaser);
      this.#restIfFutile();
      return;
    }
    this.#chase = undefined;
    this.#forgetCopies();
  }

  #restIfFutile(): void {
    const { clock, sender } = this.#options;
    if (sender.begunCount - this.#earlierCopies <= SLOWING_COPIES_MAX) return;
    this.#restEndMs ??= clock.monotonicMs() + REST_MS;
    if (clock.monotonicMs() >= this.#restEndMs) this.#forgetCopies();
  }

  #forgetCopies(): void {
    this.#restEndMs = undefined;
    this.#roomBytesMax = 0;
    this.#earlierCopies = this.#options.sender.begunCount;
    this.#earlierRestarts = this.#options.sender.restartCount;
  }

  #measure({ nodeId, durable }: PeerStatus): Chase {
    const { clock, log, member, replication } = this.#options;
    const { writtenBytes, copiedBytes } = log;
    const lagBytes = log.bytesAfter(durable);
    const now = { nodeId, durable, atMs: clock.monotonicMs(), writtenBytes, copiedBytes, lagBytes };
    const last = this.#chase;
    if (last?.nodeId !== nodeId || now.atMs <= last.atMs)
      return { ...now, doneBytes: 0, closedPerSecond: 0, writeRate: UNLIMITED, isStuck: false };
    const seconds = (now.atMs - last.atMs) / 1000;
    const addedBytes = writtenBytes - last.writtenBytes;
    const hasGained = durable > last.durable;
    // The lag also shrinks when log is deleted.
    const gainedBytes = hasGained ? Math.max(0, addedBytes + last.lagBytes - lagBytes) : 0;
    // Slower writes do not help a learner that takes nothing, or one that only waits for the coordinator.
    const isHelped = hasGained && member().commit - durable > replication.learnerLagMax;
    const isStanding = last.writeRate < UNLIMITED || addedBytes > STANDING_SHARE * gainedBytes;
    // The gain is in bytes of log, but the throttle also counts what edits copy.
    const weight = 1 + (copiedBytes - last.copiedBytes) / Math.max(1, addedBytes);
    const rate = Math.max(CHASED_WRITE_RATE_MIN, (CHASED_SHARE * weight * gainedBytes) / seconds);
    return {
      ...now,
      doneBytes: last.doneBytes + gainedBytes,
      closedPerSecond: (gainedBytes - addedBytes) / seconds,
      writeRate: isHelped && isStanding ? rate : UNLIMITED,
      isStuck: !hasGained && last.lagBytes > 0,
    };
  }
}

/** Returns the most advanced of the learners that follow the log. */
function nearestOf(learners: readonly PeerStatus[]): PeerStatus | undefined {
  const following = learners.filter(({ state }) => state !== "checkpoint");
  return following.toSorted((a, b) => b.durable - a.durable)[0];
}

function secondsFor(bytes: number, bytesPerSecond: number): number | undefined {
  return bytesPerSecond > 0 ? Math.ceil(bytes / bytesPerSecond) : undefined;
}
