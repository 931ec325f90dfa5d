/**
 * Messages that wait for the commit of a frame. They leave in the order of their frames, and those of one frame in the order
 * in which they came. A publisher's later message never waits for an earlier frame, so its messages keep their order.
 */
import type { Client } from "../client.ts";

/** A message, a key event or an invalidation that is ready to be sent. */
export interface Notice {
  /** Memory that the notice holds. */
  readonly bytes: number;
  /** Whether it is sent even if the outcome of its write is unknown. Only invalidations are. */
  readonly isSentInDoubt: boolean;
  /** The client of this node that has published the message. */
  readonly publisher?: Client | undefined;
  send(): void;
}

export interface QueuedNotice {
  readonly index: number;
  readonly notice: Notice;
}

interface FrameNotices {
  readonly index: number;
  readonly notices: Notice[];
}

export class CommitQueue {
  /** By ascending index. */
  readonly #frames: FrameNotices[] = [];
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns true if take() has something to return. */
  hasReady(committed: number): boolean {
    return this.#frames.length > 0 && this.#frames[0]!.index <= committed;
  }

  add(index: number, notice: Notice): void {
    const frames = this.#frames;
    let at = frames.length;
    while (at > 0 && frames[at - 1]!.index > index) at--;
    if (at > 0 && frames[at - 1]!.index === index) frames[at - 1]!.notices.push(notice);
    else frames.splice(at, 0, { index, notices: [notice] });
    this.#bytes += notice.bytes;
  }

  takeAll(): QueuedNotice[] {
    this.#bytes = 0;
    return this.#frames
      .splice(0)
      .flatMap(({ index, notices }) => notices.map((notice) => ({ index, notice })));
  }

  /** Removes and returns the notices of the frames up to `committed`. */
  take(committed: number): Notice[] {
    let taken: Notice[] = [];
    while (this.hasReady(committed)) taken = taken.concat(this.#frames.shift()!.notices);
    for (const notice of taken) this.#bytes -= notice.bytes;
    return taken;
  }
}
