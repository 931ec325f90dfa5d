/** An ObjectStore in memory, for tests and the simulator. It has no timers of its own; hooks add delays and faults. */

import {
  assertFolder,
  assertName,
  assertPrefix,
  closedStore,
  type ListedObject,
  type ListingRange,
  missingObject,
  type ObjectStore,
  ObjectStoreError,
} from "../../src/backup/objects/object-store.ts";
import type { Clock } from "../../src/base/clock.ts";

export interface HeldObject {
  readonly bytes: Buffer;
  readonly modifiedMs: number;
}

export type ObjectCall = "put" | "putIfAbsent" | "get" | "list" | "listFolders" | "delete";

/** Throws to fail the call, or returns a promise to delay it. For a listing, `name` is the prefix. */
export type ObjectHook = (call: ObjectCall, name: string) => unknown;

export class MemoryObjects implements ObjectStore {
  readonly address = "memory";
  /** Tests may change it directly. Stores that share it are several nodes' ways to one bucket. */
  readonly objects: Map<string, HeldObject>;
  /** While true, every call fails as "away" and has no effect. */
  isAway = false;
  /** Runs before a call has its effect. */
  before: ObjectHook | undefined = undefined;
  /** Runs after a call has had its effect: an error here is a lost reply. */
  after: ObjectHook | undefined = undefined;
  readonly #clock: Pick<Clock, "wallMs">;
  #isClosed = false;

  constructor(clock: Pick<Clock, "wallMs">, objects = new Map<string, HeldObject>()) {
    this.#clock = clock;
    this.objects = objects;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    assertName(name);
    await this.#call("put", name, () => this.#set(name, bytes));
  }

  async putIfAbsent(name: string, bytes: Uint8Array): Promise<boolean> {
    assertName(name);
    return await this.#call("putIfAbsent", name, () => {
      if (this.objects.has(name)) return false;
      this.#set(name, bytes);
      return true;
    });
  }

  async get(name: string, bytesMax?: number): Promise<Buffer> {
    assertName(name);
    return await this.#call("get", name, () => {
      const held = this.objects.get(name);
      if (held === undefined) throw missingObject(this.address, name);
      return Buffer.from(held.bytes.subarray(0, bytesMax));
    });
  }

  async list(prefix: string, { after = "", limit }: ListingRange = {}): Promise<ListedObject[]> {
    assertPrefix(prefix);
    return await this.#call("list", prefix, () =>
      this.#namesFrom(prefix)
        .filter((name) => name > after)
        .sort()
        .slice(0, limit)
        .map((name) => {
          const { bytes, modifiedMs } = this.objects.get(name)!;
          return { name, bytes: bytes.length, modifiedMs };
        }),
    );
  }

  async listFolders(folder: string): Promise<string[]> {
    assertFolder(folder);
    return await this.#call("listFolders", folder, () => {
      const paths = this.#namesFrom(folder).map((name) => name.slice(folder.length).split("/"));
      return [...new Set(paths.filter((parts) => parts.length > 1).map(([top]) => top!))].sort();
    });
  }

  async delete(name: string): Promise<void> {
    assertName(name);
    await this.#call("delete", name, () => this.objects.delete(name));
  }

  close(): void {
    this.#isClosed = true;
  }

  #namesFrom(prefix: string): string[] {
    const names: string[] = [];
    for (const name of this.objects.keys()) if (name.startsWith(prefix)) names.push(name);
    return names;
  }

  #set(name: string, bytes: Uint8Array): void {
    this.objects.set(name, { bytes: Buffer.from(bytes), modifiedMs: this.#clock.wallMs() });
  }

  async #call<T>(call: ObjectCall, name: string, effect: () => T): Promise<T> {
    await this.before?.(call, name);
    if (this.#isClosed) throw closedStore(this.address);
    if (this.isAway) throw new ObjectStoreError("away", `${this.address} does not answer`);
    const result = effect();
    await this.after?.(call, name);
    return result;
  }
}
