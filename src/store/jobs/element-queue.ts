/**
 * Elements that wait within a job: all are added, then all are taken, once, in the same order. They lie in blocks. If the job is
 * short of memory, blocks are spilled: they wait in the store, as staged parts that no root will name.
 */
import { type ElementSink, JobElement } from "./element.ts";
import { BLOCK_BYTES, type Job, type Steps } from "./job.ts";
import { StagedParts } from "./staged-parts.ts";

/** Most queues are short. */
const FIRST_BLOCK_BYTES = 512;
const UNFLUSHED_BLOCKS_MAX = 8;
/** Numbers of spilled parts begin here, in groups of their own (base/record/part-groups.ts). */
const SPILL_BASE = 2 ** 20;

interface Block {
  /** Undefined while the block is spilled, and after it has been read. */
  bytes: Buffer | undefined;
  length: number;
  /** Number of its first part, if it is spilled. */
  number: number;
}

/** The spilled blocks of all queues of a job share a version. */
const spills = new WeakMap<Job, { readonly parts: StagedParts; next: number }>();

export class ElementQueue implements ElementSink {
  readonly #job: Job;
  readonly #blocks: Block[] = [];
  #last: Block | undefined = undefined;
  #flushedBlocks = 0;
  #unflushedBytes = 0;
  /** Where the next element is read. */
  #blockIndex = -1;
  #block: Block | undefined = undefined;
  #at = 0;
  /** The memory that taking elements needs at once. */
  longestBlockBytes = 0;
  /** The element that has been taken last. */
  readonly current = new JobElement();

  constructor(job: Job) {
    this.#job = job;
  }

  get isFull(): boolean {
    return this.#unflushedBytes >= UNFLUSHED_BLOCKS_MAX * BLOCK_BYTES;
  }

  add(element: JobElement): void {
    const needed = element.encodedBytesMax;
    let block = this.#last;
    if (block?.bytes === undefined || block.length + needed > block.bytes.length) {
      const least = block === undefined ? FIRST_BLOCK_BYTES : BLOCK_BYTES;
      block = { bytes: this.#job.takeBlock(Math.max(least, needed)), length: 0, number: 0 };
      this.#blocks.push(block);
      this.#last = block;
      this.longestBlockBytes = Math.max(this.longestBlockBytes, block.bytes!.length);
    }
    const bytes = element.encode(block.bytes!, block.length) - block.length;
    block.length += bytes;
    this.#unflushedBytes += bytes;
  }

  *flush(): Steps {
    const job = this.#job;
    const blocks = this.#blocks.slice(this.#flushedBlocks);
    this.#flushedBlocks = this.#blocks.length;
    this.#unflushedBytes = 0;
    yield;
    if (!job.isShortOfMemory) return;
    const spill = spills.get(job) ?? { parts: new StagedParts(job), next: SPILL_BASE };
    spills.set(job, spill);
    for (const block of blocks) {
      block.number = spill.next;
      for (let at = 0; at < block.length; at += BLOCK_BYTES) {
        spill.parts.add(spill.next++, block.bytes!, at, Math.min(block.length, at + BLOCK_BYTES));
        if (spill.parts.isFull) yield* spill.parts.flush();
      }
      this.#free(block);
    }
    yield* spill.parts.flush();
  }

  #free(block: Block): void {
    this.#job.giveBlock(block.bytes!);
    block.bytes = undefined;
  }

  /** Takes the next element of the current block. Returns false if there is none: call nextBlock() then. */
  next(): boolean {
    const block = this.#block;
    if (block === undefined || this.#at === block.length) return false;
    this.#at = this.current.decode(block.bytes!, this.#at);
    return true;
  }

  /** Takes the first element of the next block. Returns false at the end of the queue. */
  *nextBlock(): Steps<boolean> {
    if (this.#block !== undefined) this.#free(this.#block);
    const block = this.#blocks[++this.#blockIndex];
    this.#block = block;
    this.#at = 0;
    if (block !== undefined && block.bytes === undefined) {
      const bytes = this.#job.takeBlock(Math.max(BLOCK_BYTES, block.length));
      const { parts } = spills.get(this.#job)!;
      for (let at = 0; at < block.length; at += BLOCK_BYTES)
        yield () => parts.read(block.number + at / BLOCK_BYTES, bytes, at);
      block.bytes = bytes;
    }
    return this.next();
  }

  /** Passes all elements on. */
  *drain(sink: ElementSink): Steps {
    while (yield* this.nextBlock()) {
      do {
        sink.add(this.current);
        if (sink.isFull) yield* sink.flush();
      } while (this.next());
      yield;
    }
  }
}
