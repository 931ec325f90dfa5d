/**
 * An element on its way through a job, and its bytes while it waits:
 *
 *     order (8)   varint: 2 × bytes of the name, + 1 with a score   varint: bytes of the value   [score (8)]   name   value
 *
 * A million elements as objects would take ten times the memory, and the collector would stop all clients to walk them.
 */
import { compareBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import { readVarint, varintEnd, writeVarint } from "../../base/bytes/varint.ts";
import { countWork } from "../../base/progress.ts";
import { scoreAt, writeScore } from "../types/collections/page.ts";
import type { Outlet, Steps } from "./job.ts";

const NUMBER_BYTES = 8;
const HEADER_BYTES_MAX = 2 * NUMBER_BYTES + 10;
const NO_BYTES = Buffer.alloc(0);

/** Takes elements one after the other. Its user calls flush() whenever it is full. */
export interface ElementSink extends Outlet {
  /** Borrows the element for the call, and may change its order. */
  add(element: JobElement): void;
}

export class JobElement {
  /** Elements are sorted by this number, then by name, then by value. */
  order = 0;
  score = 0;
  /** The name is bytes[from, to). */
  bytes: Uint8Array = NO_BYTES;
  from = 0;
  to = 0;
  valueBytes: Uint8Array = NO_BYTES;
  valueFrom = 0;
  valueTo = 0;

  setName(bytes: Uint8Array, from: number, to: number): this {
    // Storing a reference costs a barrier of the collector: bench any-size.
    if (this.bytes !== bytes) this.bytes = bytes;
    this.from = from;
    this.to = to;
    return this;
  }

  setValue(bytes: Uint8Array, from: number, to: number): this {
    if (this.valueBytes !== bytes) this.valueBytes = bytes;
    this.valueFrom = from;
    this.valueTo = to;
    return this;
  }

  get encodedBytesMax(): number {
    return HEADER_BYTES_MAX + this.to - this.from + this.valueTo - this.valueFrom;
  }

  /** Writes the element at target[start]. Returns the offset behind it. */
  encode(target: Uint8Array, start: number): number {
    countWork(1);
    const nameBytes = this.to - this.from;
    const valueBytes = this.valueTo - this.valueFrom;
    const hasScore = !Object.is(this.score, 0);
    let at = writeScore(target, start, this.order);
    at = writeVarint(target, at, 2 * nameBytes + (hasScore ? 1 : 0));
    at = writeVarint(target, at, valueBytes);
    if (hasScore) at = writeScore(target, at, this.score);
    copyFewBytes(this.bytes, this.from, this.to, target, at);
    at += nameBytes;
    if (valueBytes > 0) copyFewBytes(this.valueBytes, this.valueFrom, this.valueTo, target, at);
    return at + valueBytes;
  }

  /** Shows the element at bytes[start]. Returns the offset behind it. */
  decode(bytes: Uint8Array, start: number): number {
    this.order = scoreAt(bytes, start);
    const head = readVarint(bytes, start + NUMBER_BYTES);
    let at = varintEnd(bytes, start + NUMBER_BYTES);
    const valueBytes = readVarint(bytes, at);
    at = varintEnd(bytes, at);
    const hasScore = (head & 1) === 1;
    this.score = hasScore ? scoreAt(bytes, at) : 0;
    if (hasScore) at += NUMBER_BYTES;
    this.setName(bytes, at, at + (head >>> 1));
    this.setValue(bytes, this.to, this.to + valueBytes);
    return this.valueTo;
  }

  compareNames(other: JobElement): number {
    const mine = this.to - this.from;
    const theirs = other.to - other.from;
    const common = Math.min(mine, theirs);
    return compareBytes(this.bytes, this.from, other.bytes, other.from, common) || mine - theirs;
  }

  compare(other: JobElement): number {
    if (this.order !== other.order) return this.order < other.order ? -1 : 1;
    return this.compareNames(other) || this.#compareValues(other);
  }

  #compareValues({ valueBytes, valueFrom, valueTo }: JobElement): number {
    const mine = this.valueTo - this.valueFrom;
    const theirs = valueTo - valueFrom;
    const common = Math.min(mine, theirs);
    const order = compareBytes(this.valueBytes, this.valueFrom, valueBytes, valueFrom, common);
    return order || mine - theirs;
  }
}

/** An element with bytes of its own, which the next one takes over. */
export class KeptElement {
  readonly element = new JobElement();
  #bytes = NO_BYTES;

  keep(element: JobElement): JobElement {
    const { from, to, valueFrom, valueTo } = element;
    const nameEnd = to - from;
    const end = nameEnd + valueTo - valueFrom;
    if (end > this.#bytes.length) this.#bytes = Buffer.allocUnsafe(end + (end >>> 2));
    countWork(1);
    copyFewBytes(element.bytes, from, to, this.#bytes, 0);
    copyFewBytes(element.valueBytes, valueFrom, valueTo, this.#bytes, nameEnd);
    this.element.order = element.order;
    this.element.score = element.score;
    return this.element.setName(this.#bytes, 0, nameEnd).setValue(this.#bytes, nameEnd, end);
  }
}

/** A sink that hands its elements to a function, which fills `outlet`. */
export class Relay implements ElementSink {
  readonly #outlet: Outlet;
  readonly add: (element: JobElement) => void;

  constructor(outlet: Outlet, add: (element: JobElement) => void) {
    this.#outlet = outlet;
    this.add = add;
  }

  get isFull(): boolean {
    return this.#outlet.isFull;
  }

  flush(): Steps {
    return this.#outlet.flush();
  }
}
