/**
 * Sends messages that carry frames. It reads the frames from the log and splits a message if they are too long for one, and
 * keeps the order in which the messages were given.
 *
 *     ship ─► a peer's lane: messages that wait for the log, or for room ─► peer
 *                                                             ▲ onRoom
 *
 * The core assumes that the messages it has sent are on their way. If a slow link dropped frames, the core would find the
 * gap, go back, and fill the link with frames that are in it already. So messages wait here instead.
 */
import { type FrameMessage, type Message, partOf } from "../replication/message.ts";
import type { ReplicatedLog, WholeFrames } from "./replicated-log.ts";

/** The most bytes of frames in one message, unless a single frame is longer. */
export const SHIPPED_BYTES_MAX = 1024 * 1024;
/** A message carries a whole frame, so no segment and no unit of a cluster is longer than this. */
export const FRAME_BYTES_MAX = 64 * 1024 * 1024;
const NO_FRAMES = new Uint8Array(0);

/**
 * Returns the limit of a unit in a cluster, given that of a node by itself. A replica that has forwarded the write has it in
 * memory twice, as request and as frame.
 */
export function unitBytesMaxOf(aloneBytes: number, segmentBytes: number): number {
  return Math.min(FRAME_BYTES_MAX, aloneBytes, Math.floor(aloneBytes / 2) + segmentBytes);
}

export interface Peers {
  /**
   * Messages without frames may be lost. Messages with frames (an empty list counts) arrive in order; if there is no room
   * for one, this returns false, and onRoom() follows. `frames` are borrowed until the call returns.
   */
  send(to: string, message: Message, frames: Uint8Array | undefined): boolean;
}

interface Waiting {
  readonly message: FrameMessage;
  /** Index of the first frame that has not been sent. */
  next: number;
}

interface Lane {
  readonly waiting: Waiting[];
  isReading: boolean;
}

export class FrameShipper {
  readonly #log: Pick<ReplicatedLog, "readFrames">;
  readonly #peers: Peers;
  readonly #onError: (error: Error) => void;
  readonly #lanes = new Map<string, Lane>();
  /** Peers without a connection. */
  readonly #gone = new Set<string>();
  #isStopped = false;

  constructor(
    log: Pick<ReplicatedLog, "readFrames">,
    peers: Peers,
    onError: (error: Error) => void,
  ) {
    this.#log = log;
    this.#peers = peers;
    this.#onError = onError;
  }

  /** Sends nothing more, not even frames that are being read. */
  stop(): void {
    this.#isStopped = true;
    this.#lanes.clear();
  }

  /** Drops all waiting messages, since the role for which they were made has ended. */
  forget(): void {
    this.#lanes.clear();
  }

  /**
   * A connection to `to` was made or has closed. The core begins anew with each connection, so older messages are dropped.
   */
  onLink(to: string, isUp: boolean): void {
    this.#lanes.delete(to);
    if (isUp) this.#gone.delete(to);
    else this.#gone.add(to);
  }

  ship(to: string, message: FrameMessage): void {
    if (this.#gone.has(to)) return;
    const next = message.previous.index + 1;
    let lane = this.#lanes.get(to);
    if (message.last < next) {
      // A message without frames asks whether all earlier ones have arrived. It makes no sense while some of these wait
      // here.
      if (lane === undefined || lane.waiting.length === 0) this.#peers.send(to, message, NO_FRAMES);
      return;
    }
    if (lane === undefined) {
      lane = { waiting: [], isReading: false };
      this.#lanes.set(to, lane);
    }
    const { waiting } = lane;
    // The core has gone back and will send the waiting frames again.
    if (waiting.length > 0 && next <= waiting[0]!.next) waiting.length = 0;
    waiting.push({ message, next });
    if (waiting.length === 1) this.#send(to, lane);
  }

  /** `to` has room for frames again. */
  onRoom(to: string): void {
    const lane = this.#lanes.get(to);
    if (lane !== undefined) this.#send(to, lane);
  }

  /** Sends frames until none are left, the log has to read, or the link is full. */
  #send(to: string, lane: Lane): void {
    const { waiting } = lane;
    while (!lane.isReading && waiting.length > 0) {
      const first = waiting[0]!;
      const read = this.#log.readFrames(first.next, first.message.last, SHIPPED_BYTES_MAX);
      if (read instanceof Promise) {
        lane.isReading = true;
        read.then((frames) => this.#onRead(to, lane, first, frames), this.#onError);
      } else if (!this.#sendRead(to, lane, read)) {
        return;
      }
    }
  }

  #onRead(to: string, lane: Lane, readFor: Waiting, frames: WholeFrames | undefined): void {
    lane.isReading = false;
    if (this.#isStopped || this.#lanes.get(to) !== lane) return;
    const isAwaited = readFor === lane.waiting[0];
    if (!isAwaited || this.#sendRead(to, lane, frames)) this.#send(to, lane);
  }

  /**
   * Returns false if the link has no room. If the log does not have the frames, the message is dropped; the receiver sees a
   * lost message.
   */
  #sendRead(to: string, { waiting }: Lane, frames: WholeFrames | undefined): boolean {
    const first = waiting[0]!;
    if (frames === undefined) {
      waiting.shift();
      return true;
    }
    const part = partOf(first.message, frames.first, frames.last);
    if (!this.#peers.send(to, part, frames.bytes)) return false;
    first.next = frames.last + 1;
    if (first.next > first.message.last) waiting.shift();
    return true;
  }
}
