/** Builds a Bloom filter or a sketch of any size beside the target of a job: first its bits in their order, then its shape. */
import { RecordType } from "../../../base/record/record.ts";
import type { Job, Steps } from "../../jobs/job.ts";
import { StagedParts } from "../../jobs/staged-parts.ts";
import { refuseMoreParts } from "../../records/long-keys.ts";
import {
  EMPTY_PART,
  filterRoot,
  fitsOneRecord,
  PACKED_BYTES_MAX,
  PART_BYTES,
  packedFilter,
  partsFor,
  type StoredShape,
} from "./bloom-record.ts";

export class FilterBuilder {
  readonly #job: Job;
  readonly #staged: StagedParts;
  /** Bits that are in no part yet, followed by zeros. A packed filter never fills it. */
  readonly #block = Buffer.alloc(PACKED_BYTES_MAX);
  #filled = 0;
  #nextNumber = 0;
  #storedCount = 0;

  constructor(job: Job) {
    this.#job = job;
    this.#staged = new StagedParts(job);
  }

  *add(bits: Buffer): Steps {
    for (let at = 0; at < bits.length;) {
      const copied = bits.copy(this.#block, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled === this.#block.length) this.#stageBlock();
    }
    if (this.#staged.isFull) yield* this.#staged.flush();
    else yield;
  }

  #stageBlock(): void {
    for (let at = 0; at < this.#filled; at += PART_BYTES, this.#nextNumber++) {
      if (EMPTY_PART.compare(this.#block, at, at + PART_BYTES) === 0) continue;
      this.#staged.add(this.#nextNumber, this.#block, at, at + PART_BYTES);
      this.#storedCount++;
    }
    this.#block.fill(0);
    this.#filled = 0;
  }

  /** Returns the function that writes the key's record. REQUIRES: the shape is sound, and all its bits were added. */
  *finish(shape: StoredShape): Steps<(expiry: number) => void> {
    const job = this.#job;
    if (fitsOneRecord(shape)) {
      const value = packedFilter(shape, this.#block);
      return (expiry) => {
        job.selectTarget();
        job.parts.records.append(RecordType.PACKED, 0, value, 0, value.length, expiry);
      };
    }
    refuseMoreParts(job.target!.length, 0, partsFor(shape.bitBytes));
    this.#stageBlock();
    yield* this.#staged.flush();
    const root = filterRoot(shape, { count: this.#storedCount, version: 0, origin: 0 });
    return (expiry) => this.#staged.publish(root, expiry);
  }
}
