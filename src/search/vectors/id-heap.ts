/** A binary heap of ids. The top has the least key, and among equal keys the greatest id. */

const precedes = (key: number, id: number, otherKey: number, otherId: number): boolean =>
  key < otherKey || (key === otherKey && id > otherId);

export class IdHeap {
  readonly #keys: number[] = [];
  readonly #ids: number[] = [];

  get size(): number {
    return this.#ids.length;
  }

  /** Infinite if the heap is empty. */
  get topKey(): number {
    return this.size === 0 ? Number.POSITIVE_INFINITY : this.#keys[0]!;
  }

  /** REQUIRES: the heap is not empty. The same holds for pop(). */
  get topId(): number {
    return this.#ids[0]!;
  }

  push(key: number, id: number): void {
    this.#rise(this.size, key, id);
  }

  /** Removes the top, and returns its id. */
  pop(): number {
    const keys = this.#keys;
    const ids = this.#ids;
    const { topId } = this;
    const key = keys.pop()!;
    const id = ids.pop()!;
    let hole = 0;
    for (let child = 1; child < ids.length; child = 2 * hole + 1) {
      if (
        child + 1 < ids.length &&
        precedes(keys[child + 1]!, ids[child + 1]!, keys[child]!, ids[child]!)
      )
        child++;
      keys[hole] = keys[child]!;
      ids[hole] = ids[child]!;
      hole = child;
    }
    if (ids.length > 0) this.#rise(hole, key, id);
    return topId;
  }

  clear(): void {
    this.#keys.length = 0;
    this.#ids.length = 0;
  }

  #rise(from: number, key: number, id: number): void {
    const keys = this.#keys;
    const ids = this.#ids;
    let hole = from;
    while (hole > 0) {
      const parent = (hole - 1) >> 1;
      if (!precedes(key, id, keys[parent]!, ids[parent]!)) break;
      keys[hole] = keys[parent]!;
      ids[hole] = ids[parent]!;
      hole = parent;
    }
    keys[hole] = key;
    ids[hole] = id;
  }
}
