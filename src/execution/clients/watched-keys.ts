/** Keys under WATCH. After a write of such a key, EXEC answers nil to every client that watches it. */

import { countWork } from "../../base/progress.ts";
import { databaseOfQualified, keyOfQualified, qualifiedKey } from "../../base/slots/database.ts";
import type { Store } from "../../store/store.ts";
import type { Client } from "../client.ts";
import type { Router } from "../router.ts";
import type { BlockedClients } from "./blocked-clients.ts";

/** Memory of one watch besides its key, measured with 200,000 keys of one client. */
const WATCH_BYTES = 550;

export class WatchedKeys {
  /** The clients that watch each key. Keys are qualified by their database. */
  readonly #clients = new Map<string, Set<Client>>();
  readonly #bytes = new Map<Client, number>();

  get count(): number {
    return this.#clients.size;
  }

  /** Memory of the client's watches. */
  bytesOf(client: Client): number {
    return this.#bytes.get(client) ?? 0;
  }

  add(key: string, client: Client): void {
    countWork(1);
    if (client.watchedKeys.has(key)) return;
    this.#bytes.set(client, this.bytesOf(client) + key.length + WATCH_BYTES);
    let clients = this.#clients.get(key);
    if (clients === undefined) {
      clients = new Set();
      this.#clients.set(key, clients);
    }
    clients.add(client);
    client.watchedKeys.add(key);
  }

  /** Ends all watches of the client at this node. */
  removeAll(client: Client): void {
    this.#bytes.delete(client);
    for (const key of client.watchedKeys) {
      countWork(1);
      const clients = this.#clients.get(key);
      clients?.delete(client);
      if (clients?.size === 0) this.#clients.delete(key);
    }
    client.watchedKeys.clear();
    client.isWatchBroken = false;
  }

  /** Breaks the watches of the key bytes[start, end), which was written. */
  touch(bytes: Uint8Array, start: number, end: number, database: number): void {
    if (this.#clients.size === 0) return;
    const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString(
      "latin1",
      start,
      end,
    );
    this.breakWatches(qualifiedKey(database, key));
  }

  breakWatches(name: string): void {
    for (const client of this.#clients.get(name) ?? []) client.isWatchBroken = true;
  }

  /** Breaks the watches of keys whose slot is not served here, since this node does not see writes at other nodes. */
  breakElsewhere(isHere: (key: string) => boolean): void {
    for (const [key, clients] of this.#clients) {
      countWork(1);
      if (isHere(key)) continue;
      for (const client of clients) client.isWatchBroken = true;
    }
  }

  /** Every watched key, qualified by its database. */
  keys(): Iterable<string> {
    return this.#clients.keys();
  }
}

interface Written {
  readonly watchedKeys: WatchedKeys;
  readonly blockedClients: BlockedClients;
  readonly store: Store;
}

/** Has the store tell of writes for as long as keys are watched or waited for. */
export function followWrites({ watchedKeys, blockedClients, store }: Written): void {
  store.hooks.watcher = (bytes, start, end, database) => {
    watchedKeys.touch(bytes, start, end, database);
    blockedClients.touch(bytes, start, end, database);
    if (watchedKeys.count + blockedClients.count === 0) store.hooks.watcher = undefined;
  };
}

/** Returns whether a qualified key exists in its own database, or in another. Removes it if it has expired. */
export function findWatched(
  store: Store,
  name: string,
  database = databaseOfQualified(name),
): boolean {
  const key = Buffer.from(keyOfQualified(name), "latin1");
  store.uses?.begin(false);
  return store.inDatabase(database, () => {
    store.select(key, 0, key.length);
    return store.findAny();
  });
}

interface Watchers {
  readonly watchedKeys: WatchedKeys;
  readonly cluster: { readonly router: Router } | undefined;
}

/** Ends all watches of the client, here and at other nodes. */
export function unwatchAll({ watchedKeys, cluster }: Watchers, client: Client): void {
  watchedKeys.removeAll(client);
  cluster?.router.unwatch(client);
}
