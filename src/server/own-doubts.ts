/**
 * Finds out what has become of the writes that this node has run for its own clients, if it loses its role before their commit.
 * Their replies are still in the sessions, each with the frame that proves it (batch-host.ts). So one number decides them all:
 * the last frame of the node's epoch that the set has kept.
 *
 *     step-down ─► add(session) ─► the end of the epoch ─┬─ from this node's log, once it follows ─┬─► Session.endDoubt
 *                                                        └─ from the set's present writer ─────────┘
 *
 * The writer is asked since this node may follow late or never: it may need a checkpoint, or have no room on its disk.
 * The sessions keep their own time limit (BatchHost.withdrawOverdue).
 */
import type { Clock, Timer } from "../base/clock.ts";
import type { TopologySet } from "../cluster/topology.ts";
import type { ServerContext } from "../execution/handler.ts";
import { askNode, type RoutedNode } from "../routing/forward-unit.ts";
import { isSameOwner } from "../routing/lost-owners.ts";
import { decodeNumber, encodeNumber } from "../routing/once/outcome-messages.ts";
import { endOfEpoch } from "./peers/outcome-search.ts";
import type { Session } from "./session/session.ts";

const LOOK_MS = 20;

export interface OwnDoubtParts {
  readonly clock: Clock;
  readonly node: Pick<RoutedNode, "id" | "topology" | "forwarder">;
  readonly context: Pick<ServerContext, "store">;
}

/** The doubts of one epoch. */
interface Inquiry {
  /** Each with its Session.doubt: the session may have given that up, and have a later one. */
  readonly sessions: Map<Session, unknown>;
  /** The set whose writer has the question that is in flight. */
  asked: TopologySet | undefined;
  /** Undefined until a writer has told it. */
  end: number | undefined;
}

export class OwnDoubts {
  readonly #parts: OwnDoubtParts;
  /** By epoch. */
  readonly #inquiries = new Map<number, Inquiry>();
  /** The set that this node was last seen in. The successor may have dropped it before it steps down. */
  #setId: string | undefined = undefined;
  #timer: Timer | undefined = undefined;

  constructor(parts: OwnDoubtParts) {
    this.#parts = parts;
    const { id, topology } = parts.node;
    const noteSet = (): void => {
      this.#setId = topology.value.setOf(id)?.id ?? this.#setId;
    };
    noteSet();
    topology.onChange(noteSet);
  }

  /** REQUIRES: Session.beginDoubt() has returned true, and its replies are of `epoch`. */
  add(session: Session, epoch: number): void {
    const inquiry = this.#inquiries.getOrInsertComputed(epoch, () => ({
      sessions: new Map(),
      asked: undefined,
      end: undefined,
    }));
    inquiry.sessions.set(session, session.doubt);
    this.#timer ??= this.#parts.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #look(): void {
    const { store } = this.#parts.context;
    for (const [epoch, inquiry] of this.#inquiries) {
      const end = inquiry.end ?? (store.isSuspended ? undefined : endOfEpoch(store, epoch));
      for (const [session, doubt] of inquiry.sessions) {
        const isOpen = session.doubt === doubt;
        if (isOpen && end === undefined && !session.isClosed) continue;
        inquiry.sessions.delete(session);
        if (isOpen) session.endDoubt(end ?? 0);
      }
      if (inquiry.sessions.size === 0) this.#inquiries.delete(epoch);
      else this.#ask(epoch, inquiry);
    }
    if (this.#inquiries.size === 0) this.stop();
  }

  #ask(epoch: number, inquiry: Inquiry): void {
    const { node } = this.#parts;
    const set = node.topology.value.sets.find(({ id }) => id === this.#setId);
    if (set === undefined || set.epoch <= epoch || isSameOwner(inquiry.asked, set)) return;
    if (set.writer === undefined || set.writer.id === node.id) return;
    inquiry.asked = set;
    askNode(node.forwarder, set.writer, {
      slot: 0,
      kind: "floor",
      bytes: [encodeNumber(epoch)],
      settle(outcome) {
        if (inquiry.asked === set) inquiry.asked = undefined;
        if (outcome.kind === "reply") inquiry.end ??= decodeNumber(outcome.bytes);
      },
    });
  }
}
