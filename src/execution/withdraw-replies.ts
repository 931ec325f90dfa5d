/**
 * Withdraws replies whose frames may never be committed, because this node is no longer writer or its quorum is silent.
 *
 *     reply buffer   [ sent or sure | reply | reply | … ]      each reply is marked with what it reveals
 *                                      │ no data: stays
 *                                      │ a read:  -TRYAGAIN …   (for another node: -MOVED, so that it sends the read again)
 *                                      └ a write: -UNKNOWN …    must not be sent again; -TRYAGAIN … once it is known to be lost
 */
import { assert } from "../base/assert.ts";
import { encodeReply, freePiece, type Piece, type ReplyWriter } from "../resp/reply-writer.ts";

/** What a reply reveals. A write may also have read. */
export type Effect = "none" | "read" | "write";

/** "beyond": the command has done something that the loss of its frame does not take back, such as a SELECT within EXEC. */
export type ReplyEffect = Effect | "beyond";

export interface ReplyMark {
  /** Where the reply ends in the buffer. */
  readonly end: number;
  readonly effect: ReplyEffect;
}

/** The encoded errors that take the place of withdrawn replies. */
export type Withdrawal = Readonly<Record<Exclude<ReplyEffect, "none">, Buffer>>;

const UNKNOWN_WRITE = encodeReply(
  "-UNKNOWN the write may or may not come to be: its node lost its quorum or its role before it was committed\r\n",
);
export const WITHDRAWN: Withdrawal = {
  read: encodeReply(
    "-TRYAGAIN the node lost its quorum or its role before the read was confirmed\r\n",
  ),
  write: UNKNOWN_WRITE,
  beyond: UNKNOWN_WRITE,
};
/** For replies whose frames will never be committed. */
export const LOST: Withdrawal = {
  read: WITHDRAWN.read,
  write: encodeReply(
    "-TRYAGAIN the primary has changed before the write was committed, and nothing was written: send it again\r\n",
  ),
  beyond: encodeReply(
    "-UNKNOWN the primary has changed: the command's writes are lost, but its other effects may stay, such as those on the connection. Check them before you send it again\r\n",
  ),
};
/** For a lost write that runs again, and is answered then. */
export const RUNS_AGAIN: Withdrawal = { ...LOST, write: Buffer.alloc(0) };
/** For requests that another node has forwarded: that node sends refused reads again by itself. */
export const WITHDRAWN_FROM_PEER: Withdrawal = {
  read: encodeReply("-MOVED 0 :0\r\n"),
  write: UNKNOWN_WRITE,
  beyond: UNKNOWN_WRITE,
};

/** Moves the pieces that remain to their places in the new buffer. */
class PieceMover {
  readonly #reply: ReplyWriter;
  readonly #pieces: Piece[];
  #next = 0;

  constructor(reply: ReplyWriter, from: number) {
    this.#reply = reply;
    const kept = reply.pieces.findIndex(({ at }) => at > from);
    this.#pieces = kept < 0 ? [] : reply.pieces.splice(kept);
  }

  /** Keeps the pieces before the old byte `end`, and moves them `shift` bytes towards the front. */
  moveBefore(end: number, shift: number): void {
    for (
      let piece = this.#pieces[this.#next];
      piece !== undefined;
      piece = this.#pieces[this.#next]
    ) {
      if (piece.at >= end) return;
      piece.at -= shift;
      this.#reply.pieces.push(piece);
      this.#next++;
    }
  }

  /** Drops the pieces before the old byte `end`: they belong to a withdrawn reply. */
  dropBefore(end: number): void {
    while (this.#next < this.#pieces.length && this.#pieces[this.#next]!.at < end) {
      assert(this.#pieces[this.#next]!.hole === "none", "a hole within a reply");
      freePiece(this.#pieces[this.#next]!);
      this.#next++;
    }
  }
}

/** Replaces the replies from byte `from` on. Bytes behind the last mark stay, and holes stay between their neighbours. */
export function withdraw(
  reply: ReplyWriter,
  from: number,
  marks: readonly ReplyMark[],
  withdrawal: Withdrawal,
): void {
  const old = Buffer.from(reply.buffer.subarray(from, reply.length));
  const end = reply.length;
  const pieces = new PieceMover(reply, from);
  reply.length = from;
  let start = from;
  const keep = (to: number): void => {
    pieces.moveBefore(to, start - reply.length);
    reply.raw(old.subarray(start - from, to - from));
    start = to;
  };
  for (const mark of marks) {
    if (mark.end <= start) continue;
    // Keep the holes of earlier commands.
    pieces.moveBefore(start + 1, start - reply.length);
    if (mark.effect === "none") {
      keep(mark.end);
      continue;
    }
    pieces.dropBefore(mark.end);
    reply.raw(withdrawal[mark.effect]);
    start = mark.end;
  }
  keep(end);
  pieces.moveBefore(end + 1, start - reply.length);
}
