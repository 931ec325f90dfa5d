/**
 * Memory for long replies, of any command. The reply writer asks for it whenever it needs more, so no handler has to. Like the
 * memory for one large value, it is taken from the budget for large values.
 *
 *     the reply grows ─┬─ the budget has room ─────► taken at once, with room to grow; the rest goes back when the reply is complete
 *                      ├─ others hold it ──────────► the unit is taken back, waits for its turn, and runs again
 *                      └─ beyond twice the budget ─► the unit is taken back, and refused with OOM
 *
 * A unit waits for at most half of the budget, and takes the rest by force. So a reply that fits the budget never fails, and a
 * little memory that other clients hold for long does not keep it waiting.
 */
import type { ByteBudget } from "../base/memory/byte-budget.ts";
import { OUT_OF_MEMORY } from "../base/reply-errors.ts";
import type { ReplyGuard, ReplyWriter } from "../resp/reply-writer.ts";
import { Postponed, type UnitWork } from "../store/units/interrupt.ts";
import { forceLarge } from "../store/units/large-hold.ts";
import type { CommandContext } from "./handler.ts";
import { FLAG_NOSCRIPT, FLAG_PUBSUB } from "./table/command-table.ts";

/** Each client may have so much of a reply without taking memory from the budget. */
const BYTES_FREE = 1 << 20;
/** A unit takes so many times the length that its reply has reached. Each step copies the reply, and each wait makes it again. */
const GROWTH_FACTOR = 4;
const REPLY_BYTES_MAX = 2 ** 31;

/** Whether the unsent replies may have taken memory from the budget. */
export const isLarge = ({ pieces, buffer }: ReplyWriter): boolean =>
  pieces.length > 0 || buffer.length > BYTES_FREE;

/** The guard of one client's replies. */
export class ReplyBudget implements ReplyGuard {
  readonly #context: CommandContext;
  /** Bytes that the current command has waited for. It holds them in all its further runs. */
  #awaitedBytes = 0;
  /** False once the current command has turned out to hold other memory, which others may wait for. */
  #mayWait = true;

  constructor(context: CommandContext) {
    this.#context = context;
  }

  admit(bytes: number): number {
    const { server, client, reply } = this.#context;
    if (!this.#canInterrupt) return bytes + reply.length;
    const { work } = client;
    const budget = server.largeBytes;
    work.replyBytes ||= this.#awaitedBytes;
    const length = lengthOf(reply, work);
    const needed = length.all + bytes;
    if (needed > budget.forcedMax || length.own + bytes > REPLY_BYTES_MAX) throw OUT_OF_MEMORY;
    const missing = bytes - roomOf(work, length);
    if (missing > 0) {
      const mayWait = this.#mayWait && this.#awaitedBytes < this.#awaitedBytesMax;
      if (mayWait && !budget.isFree(missing, work.heldBytes))
        throw new Postponed(Promise.resolve().then(() => this.#wait(needed)));
      const rest = budget.forcedMax - budget.used - missing;
      // A last small step would copy the whole reply once more.
      const spare = rest < 2 * GROWTH_FACTOR * needed ? rest : (GROWTH_FACTOR - 1) * needed;
      const taken = missing + Math.max(0, spare);
      forceLarge(budget, work, taken);
      work.replyBytes += taken;
    }
    return Math.min(roomOf(work, length), REPLY_BYTES_MAX - length.own);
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

  get #awaitedBytesMax(): number {
    return Math.floor(this.#context.server.largeBytes.capacity / 2);
  }

  /**
   * Waits for the memory of a reply that has reached `needed` bytes. A unit must not wait while it holds memory that others wait
   * for, so it gives back all that it has, and takes it again with the new bytes. REQUIRES: the unit has been taken back.
   */
  async #wait(needed: number): Promise<void> {
    const { largeBytes: budget } = this.#context.server;
    const { work } = this.#context.client;
    work.atEnd(() => this.#forgetWaits());
    const otherBytes = work.heldBytes - this.#awaitedBytes;
    this.#mayWait = otherBytes <= BYTES_FREE;
    if (!this.#mayWait) return;
    const bytes = Math.min(GROWTH_FACTOR * needed, this.#awaitedBytesMax);
    budget.release(work.heldBytes);
    work.heldBytes = 0;
    await budget.acquire(otherBytes + bytes);
    work.heldBytes += otherBytes + bytes;
    this.#awaitedBytes = bytes;
  }

  #forgetWaits(): void {
    const { server, client } = this.#context;
    // The last run has not needed the memory. It may have found no elements, and the client then blocks for any time.
    if (client.work.replyBytes === 0) giveBack(server.largeBytes, client.work, this.#awaitedBytes);
    this.#awaitedBytes = 0;
    this.#mayWait = true;
  }
}

/** Called when the reply is complete: gives back the memory that it does not need. */
export const settleReply = ({ server, client, reply }: CommandContext): void => {
  const { work } = client;
  // The replies to a script's calls may have been far longer than its own.
  reply.shrink();
  const unused = Math.min(work.replyBytes, roomOf(work, lengthOf(reply, work)));
  if (unused <= 0) return;
  work.replyBytes -= unused;
  giveBack(server.largeBytes, work, unused);
};

const giveBack = (budget: ByteBudget, work: UnitWork, bytes: number): void => {
  work.heldBytes -= bytes;
  budget.release(bytes);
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
  BYTES_FREE + Math.min(replyBytes - own, heldBytes - all);
