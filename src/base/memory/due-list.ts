/**
 * Items that gather during a turn and are then handled together. Two arrays take turns, so a turn allocates nothing.
 *
 * Hot: once a turn.
 */

export class DueList<T> {
  items: T[] = [];
  #spare: T[] | undefined = undefined;

  /** Removes all items, and calls `handle` with each. Items that it adds stay for the next call, which it may make itself. */
  drain(handle: (item: T) => void): void {
    const { items } = this;
    if (items.length === 0) return;
    this.items = this.#spare ?? [];
    this.#spare = undefined;
    for (const item of items) handle(item);
    // Setting the length would free the array's memory.
    while (items.length > 0) items.pop();
    this.#spare = items;
  }
}
