/** Tries whether the writer commits a frame. It runs only on demand, so an idle log does not grow. */

import { type Clock, sleep } from "../../base/clock.ts";
import { DiskFullError } from "../../base/errors.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { ClusterNode } from "../node/cluster-node.ts";
import type { CommitTrialStatus } from "../replication-status.ts";
import type { LinkTrials } from "./link-trials.ts";

/** Longer than a usual packet. The trials of links send the long messages, and the backup compresses these zeros. */
const PADDING_BYTES = 2048;
const WAIT_MS_MAX = 7000;
const POLL_MS = 10;

export interface CommitTrialOptions {
  readonly node: Pick<ClusterNode, "document" | "member" | "store">;
  readonly links: Pick<LinkTrials, "tryAll" | "resultOf">;
  readonly clock: Clock;
}

export class CommitTrial {
  readonly #options: CommitTrialOptions;
  /** `index` is undefined if no frame was written. */
  #last: { epoch: number; index: number | undefined; atMs: number } | undefined = undefined;
  #isStopped = false;

  constructor(options: CommitTrialOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Undefined unless this node serves, and has made a trial in this epoch. */
  get status(): CommitTrialStatus | undefined {
    const { node, clock } = this.#options;
    const { member } = node;
    const last = this.#last;
    if (member?.isServing !== true || last?.epoch !== member.epoch) return undefined;
    const msAgo = clock.monotonicMs() - last.atMs;
    if (last.index === undefined) return { outcome: "skipped", msAgo };
    return { outcome: member.commitIndex >= last.index ? "committed" : "waiting", msAgo };
  }

  /** Resolves when the frame is committed, or after WAIT_MS_MAX. Does nothing unless this node serves. */
  async run(): Promise<void> {
    const { node, links, clock } = this.#options;
    if (node.member?.isServing !== true) return;
    await links.tryAll();
    const { member } = node;
    if (member?.isServing !== true || this.#isStopped) return;
    const { epoch } = member;
    const index = await this.#write();
    this.#last = { epoch, index, atMs: clock.monotonicMs() };
    while (
      !this.#isStopped &&
      this.status?.outcome === "waiting" &&
      this.status.msAgo < WAIT_MS_MAX
    )
      await sleep(clock, POLL_MS);
  }

  /** Returns the index of the frame; undefined if a client's write would wait or be refused, too. */
  async #write(): Promise<number | undefined> {
    const { node, links } = this.#options;
    const { member, store, document } = node;
    const { housekeeping } = store;
    // A frame that cannot pass would hold up all later ones, also the small ones that could.
    const lost = document!.members.filter(
      ({ nodeId }) => links.resultOf(nodeId)?.outcome === "lost",
    );
    if (document!.members.length - lost.length < document!.writeQuorum) return undefined;
    if (member!.admission !== "accept" || !housekeeping.mayWrite) return undefined;
    // `keepsExpired` is true during CLIENT PAUSE, when nothing may be logged.
    if (housekeeping.refusal !== undefined || store.keepsExpired) return undefined;
    try {
      await store.logPadding(new Uint8Array(PADDING_BYTES));
      return store.log.newestIndex;
    } catch (error) {
      if (error instanceof Refusal || error instanceof DiskFullError) return undefined;
      throw error;
    }
  }
}
