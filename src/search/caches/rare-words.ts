/**
 * The postings of the words that few documents of a zone have. A word with ten matches in ten zones would otherwise seek ten times.
 * It is a hash table with chains, in one buffer:
 *
 *     the first entry of each chain (4) …     entry: the next one (4), bytes of the term (1), bytes of the run (1), term, run
 *
 * A write empties the run of its term, and queries then seek for that one.
 */
import { addRun, type DocumentSink, type PostingRun } from "../index/index-trees.ts";

export const RARE_WORDS_BYTES_MAX = 512 * 1024;
const CHAIN_COUNT = 8192;
const LINK_BYTES = 4;
const TERM_LENGTH_OFFSET = 4;
const RUN_LENGTH_OFFSET = 5;
const TERM_OFFSET = 6;
/** Eight documents. */
const RUN_BYTES_MAX = 24;

const chainOf = (hash: number): number => LINK_BYTES * (hash & (CHAIN_COUNT - 1));

export class RareWords {
  #view = new DataView(new ArrayBuffer(RARE_WORDS_BYTES_MAX));
  #end = LINK_BYTES * CHAIN_COUNT;

  get bytes(): number {
    return this.#view.byteLength;
  }

  /** Does nothing if the run is long, or has no room. REQUIRES: the term is new, and has no other run in the zone. */
  add(term: string, hash: number, run: PostingRun): void {
    const view = this.#view;
    const entry = this.#end;
    const runBytes = run.end - run.start;
    if (runBytes > RUN_BYTES_MAX || entry + TERM_OFFSET + term.length + runBytes > view.byteLength)
      return;
    view.setInt32(entry, view.getInt32(chainOf(hash)));
    view.setInt32(chainOf(hash), entry);
    view.setUint8(entry + TERM_LENGTH_OFFSET, term.length);
    view.setUint8(entry + RUN_LENGTH_OFFSET, runBytes);
    let end = entry + TERM_OFFSET;
    for (let at = 0; at < term.length; at++) view.setUint8(end++, term.charCodeAt(at));
    for (let at = run.start; at < run.end; at++) view.setUint8(end++, run.view.getUint8(at));
    this.#end = end;
  }

  /** Frees the room for further terms. */
  finish(): void {
    this.#view = new DataView(this.#view.buffer.slice(0, this.#end));
  }

  forget(term: string, hash: number): void {
    const entry = this.#find(term, hash);
    if (entry > 0) this.#view.setUint8(entry + RUN_LENGTH_OFFSET, 0);
  }

  /** Returns false if the term's postings are not here. `first` is the first number of the zone. */
  read(term: string, hash: number, first: number, into: DocumentSink): boolean {
    const entry = this.#find(term, hash);
    const runBytes = entry > 0 ? this.#view.getUint8(entry + RUN_LENGTH_OFFSET) : 0;
    const start = entry + TERM_OFFSET + term.length;
    addRun(into, this.#view, start, start + runBytes, first);
    return runBytes > 0;
  }

  /** Returns 0 if the term has no entry. */
  #find(term: string, hash: number): number {
    const view = this.#view;
    for (let entry = view.getInt32(chainOf(hash)); entry > 0; entry = view.getInt32(entry)) {
      if (view.getUint8(entry + TERM_LENGTH_OFFSET) !== term.length) continue;
      let at = 0;
      while (at < term.length && view.getUint8(entry + TERM_OFFSET + at) === term.charCodeAt(at))
        at++;
      if (at === term.length) return entry;
    }
    return 0;
  }
}
