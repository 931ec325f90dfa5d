/**
 * Bounds the memory of the long writes that one replica set has not answered. Such a write cannot be spilled, since it may have to
 * be sent again, and its owner may be paused. Further ones wait here in order, before they have begun, and are spilled if the window stands still.
 */
import type { Clock } from "../../base/clock.ts";
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import type { RoutedClient } from "../client-routing.ts";

/** Of the account's pool. A single write may be longer. */
const WINDOW_SHARE = 0.5;
const STILL_MS = 250;
const NO_WRITER = "TRYAGAIN The replica set has no primary at the moment";

interface SetWindow {
  bytes: number;
  /** When a write last entered. */
  movedMs: number;
  readonly queue: Set<Place>;
}

interface Place extends PromiseWithResolvers<void> {
  readonly window: SetWindow;
  readonly bytes: number;
  readonly sinceMs: number;
  isRefused?: true;
}

export class ForwardWindows {
  readonly #account: Pick<MemoryAccount, "poolBytes">;
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #windows = new Map<string, SetWindow>();
  /** A client has one long write at a time. */
  readonly #places = new Map<RoutedClient, Place>();

  constructor(account: Pick<MemoryAccount, "poolBytes">, clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
    this.#account = account;
  }

  /** Returns a promise if the client's current command has to wait before it is forwarded, or the error that ends its wait. */
  enter(client: RoutedClient, setId: string): Promise<void> | string | undefined {
    const known = this.#places.get(client);
    if (known !== undefined) return known.isRefused && NO_WRITER;
    // Earlier commands may be deferred until the client reads.
    const [earlier] = client.routing?.lanes.values() ?? [];
    if (earlier !== undefined) return earlier.ended();
    const window = this.#windows.get(setId) ?? { bytes: 0, movedMs: 0, queue: new Set() };
    const place = {
      ...Promise.withResolvers<void>(),
      window,
      bytes: client.work.heldBytes,
      sinceMs: this.#clock.monotonicMs(),
    };
    this.#windows.set(setId, window);
    this.#places.set(client, place);
    window.queue.add(place);
    client.isQueueMoving = () =>
      window.queue.has(place) && this.#clock.monotonicMs() - window.movedMs < STILL_MS;
    this.#admit(window);
    client.work.atEnd(() => {
      this.#places.delete(client);
      client.isQueueMoving = undefined;
      const lanes = [...(client.routing?.lanes.values() ?? [])];
      void Promise.all(lanes.map((lane) => lane.ended())).then(() => this.#leave(place));
    });
    return window.queue.has(place) ? place.promise : undefined;
  }

  /** Called when a command has found no writer for `waitedMs`. Writes that have waited as long fail with it, not each in its turn. */
  refuse(setId: string, waitedMs: number): void {
    for (const place of this.#windows.get(setId)?.queue ?? []) {
      if (this.#clock.monotonicMs() - place.sinceMs < waitedMs) return;
      place.window.queue.delete(place);
      place.isRefused = true;
      place.resolve();
    }
  }

  #leave(place: Place): void {
    if (place.isRefused) return;
    const { window } = place;
    if (!window.queue.delete(place)) window.bytes -= place.bytes;
    place.resolve();
    this.#admit(window);
  }

  #admit(window: SetWindow): void {
    const bytesMax = this.#account.poolBytes * WINDOW_SHARE;
    for (const place of window.queue) {
      if (window.bytes > 0 && window.bytes + place.bytes > bytesMax) return;
      window.queue.delete(place);
      window.bytes += place.bytes;
      window.movedMs = this.#clock.monotonicMs();
      place.resolve();
    }
  }
}
