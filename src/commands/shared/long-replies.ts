/**
 * Runs the job of a command (store/jobs/jobs.ts), and makes replies of very many elements. These are encoded some at a time into
 * memory of the account.
 */

import { bufferOf } from "../../base/bytes/bytes.ts";
import { SlabWriter } from "../../base/memory/slab-pool.ts";
import { countWork } from "../../base/progress.ts";
import { digestOfRequest } from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult } from "../../execution/handler.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import { bulkOf, ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import { type JobPlan, LONG_ELEMENTS } from "../../store/jobs/jobs.ts";

const STEP_BYTES = 128 * 1024;
const BULKY_BYTES = 4 << 20;
/** The objects that guard a million keys make the collector pause for longer than the writer timeout. */
const NAMED_SOURCES_MAX = 32_768;

/** Returns a copy of the key at argument `index`: a job outlives the bytes of its request. */
export const keyAt = ({ request }: CommandContext, index: number): Buffer =>
  bufferOf(request.bytes, request.starts[index]!, request.ends[index]!);

/**
 * Returns the result of a job for the current command. Collections that the command has opened are not valid afterwards.
 * `ordinal` tells the jobs of one command apart.
 */
export function jobSteps<T>(context: CommandContext, plan: JobPlan<T>, ordinal = 0): Steps<T> {
  const { server, store, client, request, reply } = context;
  const name = (): string => `${reply.protocol} ${ordinal} ${digestOfRequest(request)}`;
  const router = server.cluster?.router;
  return store.jobs.steps(plan, {
    name,
    isGone: () => client.isClosed,
    // READONLY asks to spare the writer, and its replies may be too long to forward.
    canForward: () => router?.canForward(client) === true && !router.isReadonly(client),
  });
}

/** Returns the sources of a job, from names with one character per byte. A job on very many keys guards all keys instead. */
export function sourcesNamed(
  names: readonly string[],
): Pick<JobPlan<unknown>, "sources" | "prefixes"> {
  const areMany = names.length > NAMED_SOURCES_MAX;
  const sources = (areMany ? names.slice(0, 1) : names).map((name) => {
    countWork(1);
    return Buffer.from(name, "latin1");
  });
  return { sources, prefixes: areMany ? [Buffer.alloc(0)] : [] };
}

/** Runs a job that walks the keys. No guard has them all, so within a transaction or a script it stays in that unit. */
export function walkSteps<T>(context: CommandContext, steps: JobPlan<T>["steps"]): Steps<T> {
  const size = context.client.transaction === undefined ? LONG_ELEMENTS : 0;
  return jobSteps(context, { sources: [], size, steps });
}

/** The elements of a reply, without its header. */
export class LongReply implements Outlet {
  readonly #job: Job;
  readonly #slabs: SlabWriter;
  /** Takes the next elements. */
  readonly writer = new ReplyWriter();
  /** Elements so far. The user of the writer counts them. */
  count = 0;
  /** The number of elements in the end, if it is known. */
  expectedCount = 0;

  constructor(job: Job, protocol: 2 | 3) {
    this.#job = job;
    this.#slabs = new SlabWriter(job.parts.account.slabs, job.slabs);
    this.writer.protocol = protocol;
  }

  get isFull(): boolean {
    return this.writer.length >= STEP_BYTES;
  }

  *flush(): Steps {
    const { buffer, length } = this.writer;
    if (this.#slabs.pieces.length === 0 && this.expectedCount > 0)
      yield* this.#job.reserve((length * this.expectedCount) / this.count, 1);
    this.#job.use(length);
    // A piece is sent before the byte that follows it, so the last byte is never part of one.
    this.#slabs.write(buffer, 0, length - 1);
    buffer[0] = buffer[length - 1]!;
    this.writer.length = 1;
    yield;
  }

  /** All bytes so far. */
  get pieces(): Buffer[] {
    return [...this.#slabs.pieces, this.writer.buffer.subarray(0, this.writer.length)];
  }

  appendTo(reply: ReplyWriter): void {
    for (const [at, piece] of this.#slabs.pieces.entries()) {
      // A piece before the first byte of a reply would count as the end of the reply before it.
      if (at === 0) reply.raw(piece.subarray(0, 1));
      reply.rawPiece(at === 0 ? piece.subarray(1) : piece);
    }
    reply.raw(this.writer.buffer.subarray(0, this.writer.length));
    // The result of a job in turns is used again if the unit is interrupted.
    if (!this.#job.isInTurns) this.writer.truncate(0);
  }
}

interface Range<T> {
  readonly from: number;
  readonly to: number;
  /** Opens the collection of the selected key. */
  open(): T;
  /** Replies the element at `index`. Looks it up before it writes anything. */
  write(reply: ReplyWriter, elements: T, index: number): void;
}

/** Replies elements [from, to) of `elements`, the collection of the key at argument 1. */
export function replyRange<T extends { readonly count: number }>(
  context: CommandContext,
  elements: T,
  range: Range<T>,
): HandlerResult {
  const { reply } = context;
  const { from, to, write } = range;
  if (to - from >= LONG_ELEMENTS || isBulky(context, (to - from) / elements.count))
    return replyLongRange(context, range);
  for (let index = from; index < to; index++) write(reply, elements, index);
}

/** Whether that share of the collection at argument 1 has megabytes, however few its elements are. */
function isBulky({ store, request }: CommandContext, share: number): boolean {
  store.select(request.bytes, request.starts[1]!, request.ends[1]!);
  return store.findAny() && bulkOf(store.found) * ELEMENT_BYTES * share >= BULKY_BYTES;
}

function* replyLongRange<T>(context: CommandContext, range: Range<T>): Steps {
  const { from, to } = range;
  const { protocol } = context.reply;
  const key = keyAt(context, 1);
  function* steps(job: Job): Steps<LongReply> {
    const long = new LongReply(job, protocol);
    long.expectedCount = to - from;
    const open = (): T => {
      job.select(key);
      return range.open();
    };
    const visit = (elements: T, index: number): void => {
      range.write(long.writer, elements, index);
      long.count++;
    };
    yield* job.each({ from, to, open, visit }, long);
    return long;
  }
  const plan = { sources: [key], size: LONG_ELEMENTS + to - from, steps };
  (yield* jobSteps(context, plan)).appendTo(context.reply);
}
