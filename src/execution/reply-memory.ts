/**
 * Memory for long replies, of any command. The reply writer asks for it whenever it needs more, so no handler has to.
 *
 *     the reply grows ─┬─ the account has room ──────► taken at once, with room to grow; the rest goes back when the reply is complete
 *                      ├─ others hold it ────────────► the unit is taken back, waits for its turn, and runs again
 *                      └─ too much for one request ──► the unit is taken back, and refused with OOM
 */
import { LOOSE_BYTES_MAX, SCARCE_BYTES_MAX } from "../base/memory/memory-account.ts";
import { OUT_OF_MEMORY } from "../base/reply-errors.ts";
import type { ReplyGuard, ReplyWriter } from "../resp/reply-writer.ts";
import type { UnitWork } from "../store/units/interrupt.ts";
import type { CommandContext } from "./handler.ts";
import { FLAG_NOSCRIPT, FLAG_PUBSUB } from "./table/command-table.ts";

/** A unit takes so many times the length that its reply has reached. Each step copies the reply, and each wait makes it again. */
const GROWTH_FACTOR = 4;
const REPLY_BYTES_MAX = 2 ** 31;

/** Whether the unsent replies may have taken memory from the account. */
export const isLarge = ({ pieces, length }: ReplyWriter): boolean =>
  pieces.length > 0 || length > SCARCE_BYTES_MAX;

/** The guard of one client's replies. */
export class ReplyBudget implements ReplyGuard {
  readonly #context: CommandContext;

  constructor(context: CommandContext) {
    this.#context = context;
  }

  admit(bytes: number): number {
    const { server, client, reply } = this.#context;
    if (!this.#canInterrupt) return bytes + reply.length;
    const { work } = client;
    const account = server.account;
    work.replyBytes ||= work.awaitedReplyBytes;
    const length = lengthOf(reply, work);
    const needed = length.all + bytes;
    if (needed > account.holderBytesMax || length.own + bytes > REPLY_BYTES_MAX)
      throw OUT_OF_MEMORY;
    // A reply that has taken that much gets the loose bytes on top, so that its limit does not depend on other clients.
    const freeBytes = work.heldBytes > LOOSE_BYTES_MAX ? LOOSE_BYTES_MAX : account.freeBytes;
    const missing = bytes - freeBytes - roomOf(work, length);
    if (missing > 0) {
      if (!account.couldFit(work, missing)) throw OUT_OF_MEMORY;
      if (!account.tryTake(work, missing)) {
        // A reply that is mostly one value is probably complete.
        const wanted =
          work.replyBytes + missing + (GROWTH_FACTOR - 1) * length.all + SCARCE_BYTES_MAX;
        const most = work.replyBytes + account.holderBytesMax - work.heldBytes;
        throw work.postponeForMemory(() => this.#wait(Math.min(wanted, most)));
      }
      const rest = account.roomFor(work);
      // A last small step would copy the whole reply once more.
      const spare = rest < 2 * GROWTH_FACTOR * needed ? rest : (GROWTH_FACTOR - 1) * needed;
      account.tryTake(work, spare);
      work.replyBytes += missing + spare;
    }
    return Math.min(freeBytes + roomOf(work, length), REPLY_BYTES_MAX - length.own);
  }

  get isStrict(): boolean {
    return this.#context.server.account.isScarce;
  }

  /**
   * False for messages and for the replies of other nodes, which have limits of their own. Also false for PUBLISH, SUBSCRIBE
   * and their relatives outside of EXEC: no unit takes them back. They only reply the client's own messages and names.
   */
  get #canInterrupt(): boolean {
    const { work, lastCommand } = this.#context.client;
    if (!work.isRunning || lastCommand!.isPublishing) return false;
    return !(lastCommand!.has(FLAG_PUBSUB) && lastCommand!.has(FLAG_NOSCRIPT));
  }

  /** Waits until the reply holds `bytes`. REQUIRES: the unit has been taken back. */
  #wait(bytes: number): Promise<void> | undefined {
    const { account } = this.#context.server;
    const { work } = this.#context.client;
    // The unit may end without that reply: its wait for elements times out, or it finds none and blocks for any time.
    work.atEnd(() => {
      account.cancel(work);
      account.give(work, Math.min(work.awaitedReplyBytes, work.heldBytes));
      work.awaitedReplyBytes = 0;
    });
    const onTaken = (): void => {
      work.awaitedReplyBytes = bytes;
    };
    const wait = account.take(work, bytes - work.awaitedReplyBytes, onTaken);
    if (wait === undefined) onTaken();
    return wait;
  }
}

/** Called when the reply is complete: gives back the memory that it does not need. */
export const settleReply = ({ server, client, reply }: CommandContext): void => {
  const { work } = client;
  work.awaitedReplyBytes = 0;
  // The replies to a script's calls may have been far longer than its own.
  reply.shrink();
  const unused = Math.min(work.replyBytes, SCARCE_BYTES_MAX + roomOf(work, lengthOf(reply, work)));
  if (unused <= 0) return;
  work.replyBytes -= unused;
  server.account.give(work, unused);
};

interface ReplyLength {
  /** Bytes in the writer's buffer, and in pieces with memory of their own. */
  readonly own: number;
  /** Also those of other pieces: copies of large values, results of jobs. The unit may hold memory for them already. */
  readonly all: number;
}

/** Measures the unit's reply. */
const lengthOf = ({ length, pieces }: ReplyWriter, work: UnitWork): ReplyLength => {
  const start = work.replyStart;
  let own = length - start + work.asideOwnBytes;
  let all = length - start + work.asideBytes;
  for (let i = pieces.length - 1; i >= 0 && pieces[i]!.at > start; i--) {
    own += pieces[i]!.own?.length ?? 0;
    all += pieces[i]!.bytes.length;
  }
  return { own, all };
};

/** Returns how many bytes the reply may still grow with the memory that the unit holds; negative if it lacks some. */
const roomOf = ({ replyBytes, heldBytes }: UnitWork, { own, all }: ReplyLength): number =>
  Math.min(replyBytes - own, heldBytes - all);
