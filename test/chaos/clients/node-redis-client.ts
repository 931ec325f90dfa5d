/** node-redis, with or without its client-side cache. It never sends again what may have run. */
import { type BasicClientSideCache, createClient, createCluster } from "redis";
import type { ReplyValue } from "../../support/raw-connection.ts";
import { type CallNotes, type ClusterClient, isRead, NotConnected } from "./cluster-client.ts";
import type { Address } from "./resp-socket.ts";

/** What the cluster client and the client of one server have in common. */
interface Library {
  on(event: "error", listener: () => void): unknown;
  connect(): Promise<unknown>;
  get(key: string): Promise<string | null>;
  destroy(): void;
  readonly isOpen: boolean;
  readonly clientSideCache: unknown;
}

/** Sends a command past the cache. */
type Send = (words: string[]) => Promise<unknown>;

function cacheOptions(hasCache: boolean) {
  return hasCache ? { clientSideCache: {} } : {};
}

export class NodeRedisClient implements ClusterClient {
  readonly #library: Library;
  readonly #send: Send;
  readonly #connected: Promise<unknown>;
  /** Reads under way, with their keys. The cache gives their replies to later reads of the same key. */
  readonly #reading = new Map<Promise<unknown>, string>();

  private constructor(library: Library, send: Send) {
    this.#library = library;
    this.#send = send;
    library.on("error", () => undefined);
    this.#connected = library.connect().catch((cause) => Promise.reject(new NotConnected(cause)));
    this.#connected.catch(() => undefined);
  }

  static ofCluster(nodes: readonly Address[], hasCache: boolean): NodeRedisClient {
    const rootNodes = nodes.map((socket) => ({ socket }));
    const cluster = createCluster({ rootNodes, ...cacheOptions(hasCache) });
    return new NodeRedisClient(cluster, (words) => cluster.sendCommand(words[1], false, words));
  }

  static ofServer(socket: Address, database: number, hasCache: boolean): NodeRedisClient {
    const client = createClient({ socket, database, ...cacheOptions(hasCache) });
    return new NodeRedisClient(client, (words) => client.sendCommand(words));
  }

  async call(words: readonly string[], notes: CallNotes): Promise<ReplyValue> {
    await this.#connected;
    if (isRead(words)) return await this.#read(words[1]!, notes);
    // The user has given up these reads. The library can miss all invalidations in the packet that has both replies.
    await Promise.allSettled(this.#readsOf(words));
    return (await this.#send([...words])) as ReplyValue;
  }

  async differingKeys(): Promise<string[]> {
    const entries = new Map(this.#cache?.entryEntries());
    const looks = [...(this.#cache?.keySetEntries() ?? [])].map(async ([key, names]) => {
      const [name] = names;
      const entry = entries.get(name!);
      if (entry === undefined || !("value" in entry)) return [];
      const value = await this.#send(["GET", key]).catch(() => undefined);
      return value === entry.value || !entry.validate() ? [] : [key];
    });
    return (await Promise.all(looks)).flat();
  }

  close(): void {
    if (this.#library.isOpen) this.#library.destroy();
  }

  get #cache(): BasicClientSideCache | undefined {
    return this.#library.clientSideCache as BasicClientSideCache | undefined;
  }

  #readsOf(keys: readonly string[]): Promise<unknown>[] {
    return [...this.#reading].filter(([, key]) => keys.includes(key)).map(([read]) => read);
  }

  async #read(key: string, notes: CallNotes): Promise<ReplyValue> {
    const cache = this.#cache;
    if (cache === undefined) return await this.#library.get(key);
    const isShared = this.#readsOf([key]).length > 0;
    const { hitCount } = cache.stats();
    const read = this.#library.get(key);
    this.#reading.set(read, key);
    try {
      return await read;
    } finally {
      this.#reading.delete(read);
      notes.isCached = isShared || cache.stats().hitCount > hitCount;
    }
  }
}
