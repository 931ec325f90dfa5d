/** The routing state of one connection. It is made when there is something to keep: most connections never miss a slot. */

import { ByteChunks } from "../base/memory/byte-chunks.ts";
import type { Client, PeerReceipts, PeerWaitView, RoutingView } from "../execution/client.ts";
import type { ReadMode } from "../execution/router.ts";
import type { Deferral } from "./backpressure/deferral.ts";
import { type ConnectionState, Lanes } from "./lane.ts";
import type { Confirmation } from "./reads/read-questions.ts";
import type { RemoteWatch } from "./remote-watch.ts";

/** Bytes of forwarded commands that one client may have in flight; beyond them, its next commands wait. */
const FORWARDED_BYTES_MAX = 8 * 1024 * 1024;
/** Turns whose commands one client may have in flight. An owner grants its credit of reply bytes for each of them. */
const TURNS_IN_FLIGHT_MAX = 8;
/** Memory for forwarded requests that an idle connection keeps. */
const REQUEST_BYTES_KEPT = 4 * 1024;

/** A MOVED that the client has got for a slot. */
export interface Told {
  readonly ms: number;
  /** End of the reply, as Outbox.position. Until the reply has left, the client cannot know the new address. */
  readonly end: number;
}

/**
 * client: a connection of a user. peer: carries the commands that another node forwards; they are answered or refused here,
 * never passed on. local: made by this process; its commands are forwarded, never answered with MOVED.
 */
export type ConnectionKind = "client" | "peer" | "local";

/** A client as routing sees it. */
export interface RoutedClient extends Client {
  routing: ClientRouting | undefined;
}

export class ClientRouting implements RoutingView {
  /** The client has sent READONLY. */
  isReadonly = false;
  /** Set by CLIENT READS. */
  readMode: ReadMode | undefined = undefined;
  /** The question to the writer that the client's reads have joined last. */
  confirmation: Confirmation | undefined = undefined;
  /** The end of the input in which a read has last met damage at this replica. The reads of that batch go to the writer. */
  damagedEnd = -1;
  readonly kind: ConnectionKind;
  /** The last MOVED by slot. */
  readonly told = new Map<number, Told>();
  /** Writers that a MOVED has named to the client: by id, the time since which the node was a writer. */
  readonly knownWriters = new Map<string, number>();
  /** The client has read the map of slots on this connection. */
  hasReadMap = false;
  /**
   * Whether the client uses the map of slots: `mappedCommands` counts its commands that belong to this node's set, and
   * `ignoresMap` is set by the first command that belongs elsewhere. Commands in a row for one slot are checked once.
   */
  mappedCommands = 0;
  lastCheckedSlot = -1;
  ignoresMap = false;
  /** Units in flight, by slot. */
  readonly lanes = new Lanes();
  /** The state of the connection at its newest unit. */
  state: ConnectionState | undefined = undefined;
  /** The requests of single commands in the lanes. */
  readonly requests = new ByteChunks(REQUEST_BYTES_KEPT);
  /** The number of units that the client has had. */
  unitCount = 0;
  /** The number of turns whose first lane has not ended, and whether the current turn has a lane. */
  turnsInFlight = 0;
  isTurnOpen = false;
  /** Set from the first deferred unit until all lanes have ended. */
  deferral: Deferral | undefined = undefined;
  /**
   * For a peer: slots of refused commands. Later commands for these slots are refused, too, so that they keep their order;
   * the other node sends them again.
   */
  readonly refusedSlots = new Set<number>();
  /** Bytes of the units in all lanes. */
  forwardedBytes = 0;
  /** The keys that the client watches at another node. Keys watched at this node are in Client.watchedKeys. */
  watch: RemoteWatch | undefined = undefined;
  /** Slots whose WATCH was answered with MOVED. The client watches them at another node, over another connection. */
  readonly watchedElsewhere = new Set<number>();
  /**
   * The smallest write quorum among the sets that the client has written to through this node. WAIT uses it, since this
   * node does not know how many nodes hold those writes.
   */
  forwardedQuorum = Number.POSITIVE_INFINITY;
  /** When the current request began to wait for a slot that moves, or for a writer; 0 if it does not wait. */
  heldSinceMs = 0;
  /** The reply to the current request, if the client was parked until it came. */
  answer: Buffer | undefined = undefined;
  peerWait: PeerWaitView | undefined = undefined;
  isNodeAsking = false;
  isDeferring = false;
  creditEnd = Number.POSITIVE_INFINITY;
  defersWaits = false;
  receipts: PeerReceipts | undefined = undefined;

  constructor(kind: ConnectionKind = "client") {
    this.kind = kind;
  }

  get isFull(): boolean {
    // The current turn does not count: it would end after its first command.
    const turns = this.turnsInFlight - (this.isTurnOpen ? 1 : 0);
    if (this.deferral !== undefined || turns >= TURNS_IN_FLIGHT_MAX) return true;
    return this.forwardedBytes > FORWARDED_BYTES_MAX;
  }

  get isPeer(): boolean {
    return this.kind === "peer";
  }
}
