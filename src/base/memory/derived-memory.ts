/**
 * Counts the caches that are derived from records, such as the columns of a search index, and decides which of them stay.
 *
 * A new cache replaces only caches that have not been used for a while. So a scan of more than fits keeps the part that it has,
 * instead of replacing all of it on each pass. When work needs the memory, any cache goes.
 */
import { RUNTIME_BYTES } from "./memory-account.ts";

/** The capacity is a share of what the runtime leaves, and at least a share of the whole. */
const SHARE = 1 / 3;
const SHARE_MIN = 1 / 32;
const IDLE_MS = 30_000;
/** The number of caches in use that one request passes over. */
const LOOKS_MAX = 8;
/** One call frees about so much at most. */
const FREED_BYTES_MAX = 16 << 20;

export interface DerivedCache {
  /** The owner sets it to DerivedMemory.nowMs at each use. */
  usedMs: number;
  /** Called when the cache has to go: between two steps of work, or within take() for another cache. Its bytes are no longer counted. */
  discard(): void;
}

export class DerivedMemory {
  /** A coarse clock. */
  nowMs = 0;
  readonly #account: { readonly limitBytes: number };
  /** The bytes of each cache. The first one is the next to go. */
  readonly #caches = new Map<DerivedCache, number>();
  #usedBytes = 0;
  #allowedBytes = Number.POSITIVE_INFINITY;

  constructor(account: { readonly limitBytes: number }) {
    this.#account = account;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get capacityBytes(): number {
    const { limitBytes } = this.#account;
    const ownBytes = Math.max(limitBytes * SHARE_MIN, (limitBytes - RUNTIME_BYTES) * SHARE);
    return Math.min(ownBytes, this.#allowedBytes);
  }

  /** Sets the size of a new or known cache. Returns false, and leaves its size as it was, if there is no room. */
  take(cache: DerivedCache, bytes: number): boolean {
    const addedBytes = bytes - (this.#caches.get(cache) ?? 0);
    cache.usedMs = this.nowMs;
    if (addedBytes > 0 && !this.makeRoom(addedBytes)) return false;
    this.#caches.set(cache, bytes);
    this.#usedBytes += addedBytes;
    return true;
  }

  /** Discards idle caches until `bytes` are free. Returns false if they are not. */
  makeRoom(bytes: number): boolean {
    const keptBytes = this.capacityBytes - bytes;
    if (this.#usedBytes <= keptBytes) return true;
    if (keptBytes < 0) return false;
    let looks = 0;
    for (const [cache, ownBytes] of this.#caches) {
      if (this.nowMs - cache.usedMs >= IDLE_MS) this.discard(cache);
      else if (++looks > LOOKS_MAX) return false;
      else {
        this.#caches.delete(cache);
        this.#caches.set(cache, ownBytes);
      }
      if (this.#usedBytes <= keptBytes) return true;
    }
    return false;
  }

  /** Stops counting a cache, and calls its discard(). Does nothing if it is not counted. */
  discard(cache: DerivedCache): void {
    const bytes = this.#caches.get(cache);
    if (bytes === undefined) return;
    this.#caches.delete(cache);
    this.#usedBytes -= bytes;
    cache.discard();
  }

  /** Advances the clock, and follows a lower limit of the account. Called between two steps of work, as are the next ones. */
  tick(nowMs: number): void {
    this.nowMs = nowMs;
    this.#free(Math.min(FREED_BYTES_MAX, this.#usedBytes - this.capacityBytes));
  }

  /** Frees about `bytes` for work, and takes no more until restore(). Returns how many it has freed. */
  shrink(bytes: number): number {
    const freedBytes = this.#free(Math.min(FREED_BYTES_MAX, bytes));
    this.#allowedBytes = this.#usedBytes;
    return freedBytes;
  }

  restore(bytes: number): void {
    this.#allowedBytes += bytes;
  }

  clear(): void {
    this.#free(Number.POSITIVE_INFINITY);
  }

  #free(bytes: number): number {
    const before = this.#usedBytes;
    for (const cache of this.#caches.keys()) {
      if (before - this.#usedBytes >= bytes) break;
      this.discard(cache);
    }
    return before - this.#usedBytes;
  }
}
