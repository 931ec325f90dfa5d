/** The services that SlotMover gives to the drivers of both sides. */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import type { MoveDocuments } from "./move-documents.ts";
import type { MoveIntake } from "./move-intake.ts";
import type { MoveMessage } from "./move-message.ts";
import type { PiecePace } from "./piece-pace.ts";

export interface MoveServices {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly documents: MoveDocuments;
  /** Shared by all moves away from this set. */
  readonly pace: PiecePace;
  /** Shared by all moves to this set. */
  readonly intake: MoveIntake;
  /** Totals of the moves away, which the drivers add to. */
  readonly totals: { restarts: number; brakedMs: number };
  /** Sends a message to the writer of a replica set, if that is known. The message may be lost. */
  sendToSet(setId: string, message: MoveMessage, records: Uint8Array | undefined): void;
  /** Sends a message to a node. It may be lost. */
  reply(peer: string, message: MoveMessage): void;
  /** Resolves with true when the frame is committed, with false if this node is no longer the writer. */
  committed(index: number): Promise<boolean>;
  /** Updates the topology with newer documents. Routing uses them when this returns. */
  noteSets(sets: readonly FoundDocument<ReplicaSetDocument>[]): void;
  /** Invariant I10: this node does not serve slots whose keys are about to be deleted. */
  assertNotOwned(slots: readonly SlotRange[]): void;
  /** Runs `work`. Errors caused by the end of the term are ignored. */
  attempt(work: () => Promise<void>): Promise<void>;
}
