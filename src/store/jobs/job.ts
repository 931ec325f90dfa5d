/**
 * A job is the work of one command on many elements, written as a generator of steps. jobs.ts runs it over several turns, so
 * that other clients are served in between, or at once within the command's unit. The job's code is the same for both.
 *
 *     elements of keys ──each()──► sink ──► … ──► a reply, or staged pages that the command's unit then names in a root
 *
 * The generator itself never touches the store: an interrupt would end it. It yields a function instead, which runs as a unit,
 * and again after each interrupt.
 */

import { INVARIANTS } from "../../base/assert.ts";
import type { Clock } from "../../base/clock.ts";
import {
  giveBuffer,
  POOLED_BYTES,
  POOLED_BYTES_MAX,
  takeBuffer,
} from "../../base/memory/buffer-pool.ts";
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import { countWork, showProgress } from "../../base/progress.ts";
import { RecordType } from "../../base/record/record.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import type { Records } from "../records/records.ts";
import type { Collections } from "../types/collections/collections.ts";
import type { HashedPlace } from "../types/collections/hashed-pages.ts";
import { chunkedValueOf, type Values } from "../types/strings/values.ts";
import type { UnitWork } from "../units/interrupt.ts";
import type { FurtherKeys } from "../units/key-guards.ts";
import { holdLarge, takeLarge } from "../units/large-hold.ts";

/** A function runs as a unit. A promise is awaited. Undefined marks a place where the turn may end. */
export type JobStep = (() => void) | Promise<void> | undefined;
export type Steps<T = void> = Generator<JobStep, T, void>;

/** Runs steps within the open unit. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
    showProgress();
    if (typeof value === "function") value();
  }
}

/** Returns the result of one step. */
export function* inUnit<T>(step: () => T): Steps<T> {
  let result: T;
  yield () => {
    result = step();
  };
  return result!;
}

/** REQUIRES: the job is in turns. */
export function* awaited<T>(promise: Promise<T>): Steps<T> {
  let result: T;
  yield promise.then((value) => {
    result = value;
  });
  return result!;
}

/** Collects the output of a step, and passes it on between two steps. */
export interface Outlet {
  readonly isFull: boolean;
  flush(): Steps;
}

/** For steps that put nothing out. */
export const NO_OUTLET: Outlet = {
  isFull: false,
  *flush() {
    yield;
  },
};

export class BothOutlets implements Outlet {
  readonly #one: Outlet;
  readonly #other: Outlet;

  constructor(one: Outlet, other: Outlet) {
    this.#one = one;
    this.#other = other;
  }

  get isFull(): boolean {
    return this.#one.isFull || this.#other.isFull;
  }

  *flush(): Steps {
    if (this.#one.isFull) yield* this.#one.flush();
    if (this.#other.isFull) yield* this.#other.flush();
  }
}

/** A loop over indexes [from, to). */
export interface JobLoop<T> {
  readonly from: number;
  /** May be lowered by visit(). */
  readonly to: number;
  /** Whether one element may be the work of a whole step. */
  readonly isHeavy?: boolean;
  /** Opens the collection for a step. */
  open(): T;
  /** Is called again with the same index after an interrupt. So it looks everything up before it has an effect. */
  visit(collection: T, index: number): void;
}

/** What a job needs of its plan. */
export interface JobTarget extends FurtherKeys {
  /** The target may have so many parts again, also beyond the limit for a long key (long-keys.ts). Infinity for a removal. */
  readonly partsBefore?: number;
}

export interface JobParts {
  readonly records: Records;
  readonly values: Values;
  readonly collections: Collections;
  readonly account: MemoryAccount;
  readonly clock: Clock;
}

const STEP_ELEMENTS_MAX = 4096;
/** Elements between two looks at the clock. Each may read a block from the disk. */
const TIMED_ELEMENTS = 16;
/** A unit may be unable to yield. Its steps stay long enough to pay for opening the collection. */
const UNIT_STEP_ELEMENTS_MIN = 256;
/** Memory that a job has without the budget, and the least that it takes from there. */
const BYTES_FREE = 1 << 20;
/** Any number of jobs may take turns at one time. So one that uses more than this takes BYTES_FREE as a deposit. */
const BYTES_WITHOUT_DEPOSIT = 32 * 1024;
/** Share of the budget that a job waits for at most. */
const RESERVED_SHARE = 0.5;
export const BLOCK_BYTES = POOLED_BYTES;
/** The sizes of a growing block. All but the first come from the pool. */
const GROWN_BYTES = [512, BLOCK_BYTES, 4 * BLOCK_BYTES, POOLED_BYTES_MAX];

export class Job {
  readonly parts: JobParts;
  readonly work: UnitWork;
  /** The key that gets the result; undefined if the job only reads. */
  readonly target: Buffer | undefined;
  /** The key spaces of the sources and of the target. */
  readonly space: number;
  readonly targetSpace: number;
  readonly partsBefore: number;
  /** False if all steps run within the unit of the command. */
  isInTurns = false;
  /** Whether the job may wait for memory. */
  canWait = false;
  /** The newest version of parts that the job has written beside the target; 0 if there is none. */
  stagedVersion = 0;
  /** The number of those parts, if they are the chunks of a string. */
  stagedChunks = 0;
  /** Slabs that hold the reply. */
  readonly slabs: Buffer[] = [];
  /** Bytes taken from the budget. The owner of the unit's work gives them back. */
  reservedBytes = 0;
  #usedBytes = 0;
  #hasDeposit = false;

  constructor(
    parts: JobParts,
    work: UnitWork,
    { target, targetSpace, partsBefore = 0 }: JobTarget,
  ) {
    this.parts = parts;
    this.work = work;
    this.target = target;
    this.space = parts.records.space;
    this.targetSpace = targetSpace ?? this.space;
    this.partsBefore = partsBefore;
  }

  /** Selects a key. REQUIRES: a unit is open. */
  select(key: Buffer, space = this.space): void {
    this.parts.records.space = space;
    this.parts.records.select(key, 0, key.length);
  }

  selectTarget(): void {
    this.select(this.target!, this.targetSpace);
  }

  /** Stages a chunk of the target's string. Chunk 0 comes first, and begins the version. REQUIRES: a unit is open. */
  stageChunk(index: number, bytes: Uint8Array, start: number, end: number): void {
    const { records } = this.parts;
    const version = index === 0 ? records.nextSequence : this.stagedVersion;
    this.selectTarget();
    records.parts.write(version, index, bytes, start, end);
    this.stagedVersion = version;
    this.stagedChunks = index + 1;
  }

  /** Makes the staged chunks the target's string. REQUIRES: as publish(). */
  publishString(length: number, expiry: number): void {
    this.publish(RecordType.CHUNKED, chunkedValueOf(length, this.stagedVersion), expiry);
  }

  /** Writes the target's own record, which names the staged parts. REQUIRES: the command's unit is open. */
  publish(type: number, value: Buffer, expiry: number): void {
    const { records } = this.parts;
    this.selectTarget();
    records.append(type, 0, value, 0, value.length, expiry);
    // The record hides all other versions of the job.
    const { stagedVersion } = this;
    this.stagedVersion = 0;
    records.addUndo(() => {
      this.stagedVersion = stagedVersion;
    });
  }

  /** Waits until the memory that the job is likely to need is free. So many jobs at once take turns instead of failing. */
  *reserve(bytes: number, share = RESERVED_SHARE): Steps {
    if (!this.canWait || bytes <= BYTES_FREE) return;
    this.returnDeposit();
    if (this.work.heldBytes > 0) return;
    const { account } = this.parts;
    const wanted = Math.ceil(Math.min(bytes, account.portionBytes * share));
    this.reservedBytes += wanted;
    yield holdLarge(account, this.work, wanted);
  }

  /** Counts memory that the job has allocated, or freed if `bytes` is negative. */
  use(bytes: number): void {
    this.#usedBytes += bytes;
  }

  /** Exchanges a block for one of at least `bytes` that begins with the same content. */
  grow(block: Buffer, bytes: number): Buffer {
    const size = GROWN_BYTES.find((each) => each >= bytes) ?? Math.max(bytes, 2 * block.length);
    const larger = this.takeBlock(size);
    if (block.length > 0) block.copy(larger);
    this.giveBlock(block);
    return larger;
  }

  /** Returns memory for elements. giveBlock() pools it or frees it at once: the collector would free it too late. */
  takeBlock(bytes: number): Buffer {
    this.use(bytes);
    if (bytes < BLOCK_BYTES) return Buffer.allocUnsafe(bytes);
    return GROWN_BYTES.includes(bytes) ? takeBuffer(bytes) : Buffer.from(new ArrayBuffer(bytes));
  }

  giveBlock(block: Buffer): void {
    this.use(-block.length);
    if (INVARIANTS) block.fill(0xdb);
    if (block.length < BLOCK_BYTES) return;
    if (GROWN_BYTES.includes(block.length)) giveBuffer(block);
    else (block.buffer as ArrayBuffer).transfer(0);
  }

  /** Takes the memory in use from the account, without a wait. Throws a Refusal if it is too much. */
  settleMemory(): void {
    const bytes = this.#reserveMissing();
    if (bytes === 0) return;
    if (!this.isInTurns) takeLarge(this.parts.account, this.work, bytes);
    else if (!this.parts.account.tryForce(this.work, bytes)) throw OUT_OF_MEMORY;
  }

  /** As settleMemory(), between two steps in turns. Returns a promise if the next step has to wait. */
  awaitMemory(): Promise<void> | undefined {
    if (!this.canWait) {
      this.settleMemory();
      return undefined;
    }
    const bytes = this.#reserveMissing();
    const needsDeposit =
      bytes + this.work.heldBytes === 0 && this.#usedBytes > BYTES_WITHOUT_DEPOSIT;
    this.#hasDeposit ||= needsDeposit;
    return this.parts.account.take(this.work, needsDeposit ? BYTES_FREE : bytes);
  }

  /** Called when the job ends or takes more. A script may run many jobs, so their deposits must not add up. */
  returnDeposit(): void {
    if (this.#hasDeposit)
      this.parts.account.give(this.work, Math.min(BYTES_FREE, this.work.heldBytes));
    this.#hasDeposit = false;
  }

  #reserveMissing(): number {
    const missing = this.#usedBytes - BYTES_FREE - this.reservedBytes;
    if (missing <= 0) return 0;
    const bytes = Math.max(missing, BYTES_FREE);
    // The deposit becomes a part of these bytes, and the job keeps its place in the account.
    const lacking = this.#hasDeposit ? bytes - BYTES_FREE : bytes;
    if (!this.parts.account.couldFit(this.work, lacking)) throw OUT_OF_MEMORY;
    this.#hasDeposit = false;
    this.reservedBytes += bytes;
    return lacking;
  }

  /** Whether elements that are not needed now should wait in the store. Only a job that writes can put them there. */
  get isShortOfMemory(): boolean {
    const canSpill = this.isInTurns && this.target !== undefined;
    return canSpill && this.#usedBytes > this.parts.account.portionBytes * RESERVED_SHARE;
  }

  /** Runs a loop in steps that are short in time, and flushes the outlet whenever it is full. */
  *each<T>(loop: JobLoop<T>, outlet: Outlet): Steps {
    const { scheduler } = this.parts.clock;
    let index = loop.from;
    countWork(1);
    let place: HashedPlace | undefined;
    const step = (): void => {
      const collection = loop.open();
      const placed = collection as { place?: HashedPlace } | undefined;
      if (place !== undefined) placed!.place = place;
      const end = index + STEP_ELEMENTS_MAX;
      const earliestEnd = this.isInTurns || loop.isHeavy ? index : index + UNIT_STEP_ELEMENTS_MIN;
      while (index < end && index < loop.to && !outlet.isFull) {
        countWork(1);
        loop.visit(collection, index);
        if (++index % TIMED_ELEMENTS !== 0 && !loop.isHeavy) continue;
        place = placed?.place;
        if (index >= earliestEnd && scheduler.shouldYield()) return;
      }
    };
    while (index < loop.to) {
      yield step;
      if (outlet.isFull) yield* outlet.flush();
    }
  }
}
