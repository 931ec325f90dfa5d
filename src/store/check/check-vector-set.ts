/** The records of a vector set in `dkv check`: no element or page of names is missing. search/vector-sets/check-sets.ts reads their content. */
import { STRINGS_BASE } from "../types/collections/long-strings.ts";
import { ORDERED_BASE } from "../types/collections/ordered-pages.ts";
import { SetRoot } from "../types/vector-sets/set-root.ts";
import { StreamTally } from "./check-stream.ts";

const root = new SetRoot();

export const isSoundSetRoot = (value: Uint8Array): boolean => root.tryLoad(value);

export class VectorSetTally extends StreamTally {
  #expectedCount = 0;
  #count = 0;

  override addRoot(value: Uint8Array): void {
    if (!root.tryLoad(value)) return;
    this.#expectedCount = root.count;
    this.addRootLinks([root.top, root.free], root.pageBytes);
  }

  override addPart(number: number, value: Uint8Array): void {
    if (number >= STRINGS_BASE) this.#count++;
    else if (number >= ORDERED_BASE) super.addPart(number, value);
  }

  override get problem(): string | undefined {
    if (this.#count === this.#expectedCount) return super.problem;
    return `${this.#count} elements instead of ${this.#expectedCount}`;
  }
}
