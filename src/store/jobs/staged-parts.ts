/**
 * Parts that a job writes beside its target key, under a new version. No reader sees them until a root names that version. If
 * none does, the next record of the key hides them (lsm/keys/chunk-filter.ts).
 */
import { assert } from "../../base/assert.ts";
import { copyBytes } from "../../base/bytes/bytes.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  RECORD_HEADER_BYTES,
  RecordType,
  VERSION_BYTES,
} from "../../base/record/record.ts";
import { refuseMoreParts } from "../records/long-keys.ts";
import { NO_BYTES } from "../types/collections/page.ts";
import type { Job, Outlet, Steps } from "./job.ts";

/** Bytes of log that one step writes, about. */
const STEP_BYTES = 128 * 1024;

export class StagedParts implements Outlet {
  readonly #job: Job;
  readonly #overheadBytes: number;
  /** 0 until the first flush. */
  #version = 0;
  /** Parts that are not written yet: part i is bytes[offsets[i], offsets[i + 1]). */
  #bytes = NO_BYTES;
  readonly #offsets = [0];
  readonly #numbers: number[] = [];
  #addedCount = 0;

  /** REQUIRES: the job has a target. */
  constructor(job: Job) {
    this.#job = job;
    this.#overheadBytes = RECORD_HEADER_BYTES + job.target!.length + CHUNK_SUB_KEY_BYTES;
  }

  get isFull(): boolean {
    return this.#logBytes(0, this.#numbers.length) >= STEP_BYTES;
  }

  #logBytes(first: number, end: number): number {
    return this.#offsets[end]! - this.#offsets[first]! + (end - first) * this.#overheadBytes;
  }

  /** Copies bytes[start, end) as the part `number`. */
  add(number: number, bytes: Uint8Array, start: number, end: number): void {
    refuseMoreParts(this.#job.target!.length, this.#job.partsBefore, ++this.#addedCount);
    const at = this.#offsets[this.#numbers.length]!;
    const behind = at + end - start;
    if (behind > this.#bytes.length) this.#bytes = this.#job.grow(this.#bytes, behind);
    copyBytes(bytes, start, end, this.#bytes, at);
    this.#offsets.push(behind);
    this.#numbers.push(number);
  }

  *flush(): Steps {
    if (this.#version === 0) yield () => this.#begin();
    const count = this.#numbers.length;
    const bytesMax = Math.min(STEP_BYTES, this.#job.parts.records.unitBytesMax / 4);
    for (let first = 0, end = 0; first < count; first = end) {
      while (end < count && this.#logBytes(first, end) < bytesMax) end++;
      yield () => this.#write(first, end);
    }
    this.#numbers.length = 0;
    this.#offsets.length = 1;
    this.#job.giveBlock(this.#bytes);
    this.#bytes = NO_BYTES;
  }

  #begin(): void {
    const { records } = this.#job.parts;
    this.#version = records.nextSequence;
    this.#job.selectTarget();
    records.parts.writeMarker(this.#version);
    this.#job.stagedVersion = this.#version;
  }

  #write(first: number, end: number): void {
    const { records } = this.#job.parts;
    const offsets = this.#offsets;
    this.#job.selectTarget();
    for (let index = first; index < end; index++) {
      const number = this.#numbers[index]!;
      records.parts.write(this.#version, number, this.#bytes, offsets[index]!, offsets[index + 1]!);
    }
  }

  /** Copies a part that has been flushed to target[at]. REQUIRES: a unit is open. */
  read(number: number, target: Buffer, at: number): void {
    this.#job.selectTarget();
    const part = this.#job.parts.records.parts.find(this.#version, number);
    assert(part !== undefined, "a staged part stays until its key is written");
    copyBytes(part.bytes, part.valueStart, part.valueEnd, target, at);
  }

  /** Makes the parts the key's collection. Sets the version in `root`. REQUIRES: all are flushed, and the command's unit is open. */
  publish(root: Buffer, expiry: number): void {
    root.writeUIntLE(this.#version, VERSION_BYTES, VERSION_BYTES);
    // These parts came from no other replica set.
    root.fill(0, 2 * VERSION_BYTES, 3 * VERSION_BYTES);
    this.#job.publish(RecordType.PAGED, root, expiry);
  }
}
