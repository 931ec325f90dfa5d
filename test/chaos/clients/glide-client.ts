/** Valkey GLIDE. Its sockets are in native code and cannot be watched, so no write of it is allowed to take effect twice. */
import { GlideClient, GlideClusterClient, Logger } from "@valkey/valkey-glide";
import type { ReplyValue } from "../../support/raw-connection.ts";
import { ANY_HOST } from "../operation-record.ts";
import { type CallNotes, type ClusterClient, isRead, NotConnected } from "./cluster-client.ts";
import type { Address } from "./resp-socket.ts";

// It writes of every failed node to the terminal.
Logger.init("off");

type Library = GlideClient | GlideClusterClient;

export interface GlideOptions {
  readonly nodes: readonly Address[];
  /** Undefined: the cluster client. */
  readonly database?: number;
  readonly readsReplicas: boolean;
}

export class Glide implements ClusterClient {
  readonly #library: Promise<Library>;
  readonly #readsReplicas: boolean;

  constructor({ nodes, database, readsReplicas }: GlideOptions) {
    this.#readsReplicas = readsReplicas;
    const options = {
      addresses: [...nodes],
      ...(readsReplicas && { readFrom: "preferReplica" as const }),
    };
    const opening: Promise<Library> =
      database === undefined
        ? GlideClusterClient.createClient(options)
        : GlideClient.createClient({ ...options, databaseId: database });
    this.#library = opening.catch((cause) => Promise.reject(new NotConnected(cause)));
    this.#library.catch(() => undefined);
  }

  async call(words: readonly string[], notes: CallNotes): Promise<ReplyValue> {
    const library = await this.#library;
    if (this.#readsReplicas && library instanceof GlideClusterClient) notes.readonlyAt = ANY_HOST;
    const reply = isRead(words) ? library.get(words[1]!) : library.customCommand([...words]);
    return (await reply) as ReplyValue;
  }

  close(): void {
    this.#library.then((library) => library.close()).catch(() => undefined);
  }
}
