/**
 * Judges the numbered messages that subscribers get. A message must never come twice, nor before an earlier one of its publisher.
 * It may be missing only between doubt() and trust().
 */

export class MessageHistory {
  readonly faults: string[] = [];
  received = 0;
  /** Messages that were missing while that was allowed. */
  lost = 0;
  /** The last number by subscriber and publisher. */
  readonly #last = new Map<string, number>();
  #isTrusted = false;

  lastOf(subscriber: string, publisher: string): number {
    return this.#last.get(`${publisher} to ${subscriber}`) ?? 0;
  }

  trust(): void {
    this.#isTrusted = true;
  }

  doubt(): void {
    this.#isTrusted = false;
  }

  add(subscriber: string, publisher: string, number: number): void {
    const way = `${publisher} to ${subscriber}`;
    const last = this.lastOf(subscriber, publisher);
    this.received++;
    this.#last.set(way, Math.max(last, number));
    if (number <= last || (this.#isTrusted && number > last + 1))
      this.faults.push(`message ${number} from ${way} came after message ${last}`);
    else this.lost += number - last - 1;
  }
}
