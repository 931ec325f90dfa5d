/**
 * The graph that Redis's format needs, built from the lists: a navigable small world (Malkov and others, 2014) with HNSW's layers.
 *
 * A hash puts the elements into a random order. Each one chooses its nearest among those before it, and each link holds both ways.
 * So the graph is connected, and early elements have long links. Layer n has the first 16⁻ⁿ of the order, with the links among them.
 * Choices go by the estimates of codes, so each vector is read once.
 */
import type { Job, Steps } from "../../store/jobs/job.ts";
import type { SetIndex } from "./set-index.ts";
import { SetSearch } from "./set-search.ts";

/** An element has fewer choices if the links would not fit a job's memory. */
const CHOICES_MAX = 16;
const CHOICES_MIN = 4;
/** Equal vectors would all choose the same elements. */
const CHOSEN_MAX = 512;
const CODE_COUNT = 4096;
const LAYER_BITS = 4;

/** Returns the place in the order, by the finalizer of MurmurHash3. No two numbers share one. */
function placeOf(number: number): number {
  const once = Math.imul(number ^ (number >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return (twice ^ (twice >>> 16)) >>> 0;
}

export class SetGraph {
  readonly byteLength: number;
  readonly #count: number;
  readonly #width: number;
  /** Element n has the slots from n × width on. A slot has the chosen element plus 1, or 0. */
  #choices = new Uint32Array(0);
  /** The slots with the same choice form a chain: by element its last slot, and by slot the one before. Both plus 1, or 0. */
  #lastSlots = new Uint32Array(0);
  #earlierSlots = new Uint32Array(0);
  #chosenCounts = new Uint16Array(0);

  constructor(count: number, wantedBytes: number) {
    this.#count = count;
    this.#width = Math.max(
      CHOICES_MIN,
      Math.min(CHOICES_MAX, Math.floor((wantedBytes / count - 6) / 8)),
    );
    this.byteLength = count * (6 + 8 * this.#width);
  }

  /** Counts `byteLength` as memory of the job. `open` is called within each step. */
  *build(job: Job, open: () => SetIndex): Steps {
    job.use(this.byteLength);
    yield;
    this.#choices = new Uint32Array(this.#count * this.#width);
    this.#earlierSlots = new Uint32Array(this.#choices.length);
    this.#lastSlots = new Uint32Array(this.#count);
    this.#chosenCounts = new Uint16Array(this.#count);
    // Element 0 is the first in the order.
    let number = 1;
    let search: SetSearch | undefined;
    const step = (): void => {
      for (const index = open(); number < this.#count; number++) {
        search ??= this.#searchFor(index, number);
        if (!search.step(index)) return;
        this.#link(number, search);
        search = undefined;
      }
    };
    while (number < this.#count) yield step;
  }

  #searchFor(index: SetIndex, number: number): SetSearch {
    const place = placeOf(number);
    return new SetSearch(index, {
      vector: index.vectorOf(number),
      count: this.#width,
      codeCount: CODE_COUNT,
      isRough: true,
      isAllowed: (other) => placeOf(other) < place && this.#chosenCounts[other]! < CHOSEN_MAX,
    });
  }

  #link(number: number, { best }: SetSearch): void {
    // All earlier elements may be taken.
    if (best.size === 0) best.push(0, 0);
    for (let slot = number * this.#width; best.size > 0; slot++) {
      const chosen = best.pop();
      this.#choices[slot] = chosen + 1;
      this.#earlierSlots[slot] = this.#lastSlots[chosen]!;
      this.#lastSlots[chosen] = slot + 1;
      this.#chosenCounts[chosen]!++;
    }
  }

  #levelOf(number: number): number {
    return Math.floor(Math.min(Math.clz32(placeOf(number)), Math.log2(this.#count)) / LAYER_BITS);
  }

  /** Returns the linked elements in each layer of an element, from the lowest. */
  layersOf(number: number): number[][] {
    const width = this.#width;
    const links: number[] = [];
    for (const choice of this.#choices.subarray(number * width, (number + 1) * width))
      if (choice !== 0) links.push(choice - 1);
    for (let slot = this.#lastSlots[number]!; slot !== 0; slot = this.#earlierSlots[slot - 1]!)
      links.push(Math.floor((slot - 1) / width));
    const layers = [links];
    while (layers.length <= this.#levelOf(number))
      layers.push(links.filter((other) => this.#levelOf(other) >= layers.length));
    return layers;
  }
}
