/**
 * The parts that a node runs only as the writer of its set, and the handover that ends them.
 *
 *     SetMember.onServe ──► begin() ──► end() ◄── a step-down, the set's retirement, the node's stop
 */

import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Checkpoints } from "../checkpoints/checkpoints.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { FormatGate } from "../format-gate.ts";
import type { TopologyReader } from "../formation/topology-reader.ts";
import type { SetArchive } from "../member/archive-notices.ts";
import type { SetMember } from "../member/set-member.ts";
import type { StoreLog } from "../member/store-log.ts";
import type { ModeChange } from "../operator/mode-change.ts";
import type { ReplicationOptions } from "../replication/options.ts";
import type { MoveRequests } from "../resharding/move-requests.ts";
import { SetBalance } from "../resharding/set-balance.ts";
import { type MoveLinks, type MovePace, SlotMover } from "../resharding/slot-mover.ts";
import type { Candidacy } from "./candidacy.ts";
import type { Spreader } from "./spreader.ts";

/** The longest wait for a successor, many times what a handover takes. There may be none, if all nodes are told to stop. */
const SUCCESSION_MS_MAX = 2000;

export interface WriterTermOptions {
  readonly clusterId: string;
  readonly setId: string;
  readonly nodeId: string;
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replication: ReplicationOptions;
  readonly topology: CurrentTopology;
  readonly log: StoreLog;
  readonly links: MoveLinks;
  readonly gate: FormatGate;
  readonly moves: MovePace;
  readonly requests: MoveRequests;
  readonly reader: Pick<TopologyReader, "setServing" | "noteSets">;
  readonly modeChange: Pick<ModeChange, "serve" | "stop">;
  readonly candidacy: Pick<Candidacy, "beginTerm" | "endTerm" | "handOver">;
  readonly spreader: Pick<Spreader, "beginTerm" | "endTerm" | "onHandoverEnd">;
  readonly checkpoints: Pick<Checkpoints, "serve" | "leaveStore">;
  /** Undefined without backup-to. */
  readonly archive?: SetArchive | undefined;
  /** The set's document, as last read. */
  document(): ReplicaSetDocument | undefined;
  isStopped(): boolean;
  onFatal(error: Error): void;
}

export class WriterTerm {
  readonly #options: WriterTermOptions;
  readonly mover: SlotMover;
  readonly #balance: SetBalance;
  #isHandingOver = false;
  /** Called when a handover has ended. `isDone`: the role was handed over. */
  #onHandedOver: ((isDone: boolean) => void) | undefined = undefined;
  /** Called with each document while this node waits for its successor. */
  #onSuccessor: ((document: ReplicaSetDocument) => void) | undefined = undefined;

  constructor(options: WriterTermOptions) {
    const { log, reader, moves, archive } = options;
    this.#options = options;
    this.mover = new SlotMover({
      ...options,
      pace: moves,
      store: () => log.store,
      noteSets: (sets) => reader.noteSets(sets),
      holdLog: (from) => log.holdFor(from),
    });
    this.#balance = new SetBalance({
      ...options,
      mover: this.mover,
      rebalances: () => moves.rebalances(),
      takesTurns: moves.takesTurns,
      mayRetire: () => archive?.mayRetire() ?? true,
    });
  }

  /** Starts the parts. Called before the member serves its first command. */
  begin(member: SetMember, epoch: number): void {
    const { clusterId, setId, clock, replication, topology, log, document } = this.#options;
    const { modeChange, reader, candidacy, checkpoints, archive } = this.#options;
    const { store } = log;
    modeChange.serve({ setId, epoch, store });
    reader.setServing(epoch);
    this.mover.serve();
    this.#balance.serve();
    candidacy.beginTerm(member, epoch);
    if (this.#options.isStopped()) return;
    this.#options.spreader.beginTerm({ member, candidacy });
    const first = document()!;
    store.housekeeping.throttle.healing = checkpoints.serve({
      clock,
      replication,
      log,
      member: () => member.status(),
      document: () => document() ?? first,
    });
    archive?.serve({
      setId,
      clusterId,
      store,
      confirm: () => member.confirm(),
      // The topology has the newest document, but is empty until all nodes' documents have been read.
      slots: () => (topology.value.sets.find(({ id }) => id === setId) ?? document()!).slots,
    });
  }

  /** Stops the parts, if they run. A checkpoint that is being sent still uses the store. */
  end(): void {
    const { modeChange, reader, candidacy, spreader, archive } = this.#options;
    this.mover.stop();
    this.#balance.stop();
    candidacy.endTerm();
    spreader.endTerm();
    modeChange.stop();
    reader.setServing(undefined);
    archive?.leave();
  }

  /** Ends the term since the store is about to change. Resolves when neither the server nor a checkpoint uses it any more. */
  async stepDown(suspendServer: () => Promise<void>): Promise<void> {
    const { log, checkpoints } = this.#options;
    this.#endHandover(true);
    this.end();
    log.store.housekeeping.throttle.healing = undefined;
    await Promise.all([suspendServer(), checkpoints.leaveStore()]);
  }

  /**
   * Hands over the role to `successor`, or to the best member by priority and log. Returns false if no member can take it.
   * Waits until the successor serves, or should: it may need this node's seal, and its copy.
   */
  async handOver(member: SetMember, successor?: string): Promise<boolean> {
    const epoch = this.#options.document()?.epoch ?? 0;
    const isDone = await new Promise<boolean>((resolve) => {
      this.#onHandedOver = resolve;
      member.handOver(successor);
      if (!this.#isHandingOver) this.#endHandover(false);
    });
    if (isDone) await this.#untilSucceeded(epoch);
    return isDone;
  }

  onPause(): void {
    this.#isHandingOver = true;
  }

  onResume(): void {
    this.#endHandover(false);
  }

  onDocument(document: ReplicaSetDocument, version: number): void {
    this.mover.onSetDocument(document, version);
    this.#onSuccessor?.(document);
  }

  #untilSucceeded(epoch: number): Promise<void> {
    return new Promise((resolve) => {
      const deadline = this.#options.clock.after(SUCCESSION_MS_MAX, resolve);
      this.#onSuccessor = (document) => {
        if (document.epoch <= epoch || document.phase !== "ACTIVE") return;
        deadline.cancel();
        resolve();
      };
      const known = this.#options.document();
      if (known !== undefined) this.#onSuccessor(known);
    });
  }

  #endHandover(isDone: boolean): void {
    if (this.#isHandingOver) this.#options.spreader.onHandoverEnd(isDone);
    this.#isHandingOver = false;
    this.#onHandedOver?.(isDone);
    this.#onHandedOver = undefined;
  }
}
