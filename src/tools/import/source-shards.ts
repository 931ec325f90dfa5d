/** The source of an import by PSYNC: a server, or the shards of a Redis Cluster. Asks their masters what the links do not tell. */
import type { DialedServer } from "../../migration/psync/byte-connection.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { decodeReply, infoFields } from "../client/reply-value.ts";
import { formatAddress, RespClient } from "../client/resp-client.ts";
import type { SourceServer } from "../client/source-options.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { SlotMap } from "./slot-map.ts";
import { SLOTS_MOVED_HINT } from "./target-divider.ts";

const ANSWER_MS = 3000;

export class SourceShards {
  readonly map: SlotMap;
  readonly #server: SourceServer;
  /** By the address of a master. */
  readonly #clients = new Map<string, Promise<RespClient>>();
  #isClosed = false;

  private constructor(server: SourceServer, map: SlotMap) {
    this.#server = server;
    this.map = map;
  }

  /** Throws ToolError. */
  static async open(server: SourceServer): Promise<SourceShards> {
    const client = await RespClient.open(server.address, server.options);
    try {
      return new SourceShards(server, await SlotMap.read(client, server.options));
    } finally {
      client.close();
    }
  }

  masterOf(shard: number): DialedServer {
    const { tls, user, password } = this.#server.options;
    return { ...this.map.shards[shard]!.master, tls, user, password };
  }

  /** Throws ToolError. */
  async clientOf(shard: number): Promise<RespClient> {
    if (this.#isClosed) throw new ToolError("the import has ended");
    const { master } = this.map.shards[shard]!;
    const name = formatAddress(master);
    const opening = this.#clients.get(name) ?? RespClient.open(master, this.#server.options);
    this.#clients.set(name, opening);
    const client = await opening.catch((error) => {
      this.#clients.delete(name);
      throw error;
    });
    if (!client.isClosed) return client;
    if (this.#clients.get(name) === opening) this.#clients.delete(name);
    return this.clientOf(shard);
  }

  /** Returns how far the shard's stream has come; undefined if its master does not answer. */
  async offsetOf(shard: number): Promise<number | undefined> {
    const info = await this.#askText(shard, ["INFO", "replication"]);
    const offset = infoFields(info).get("master_repl_offset");
    return offset === undefined ? undefined : Number(offset);
  }

  /** Returns the histories that the masters can continue. */
  async replicationIds(): Promise<string[]> {
    const asked = this.map.shards.map((_, shard) => this.#askText(shard, ["INFO", "replication"]));
    return (await Promise.all(asked))
      .map(infoFields)
      .flatMap((info) => ["master_replid", "master_replid2"].flatMap((id) => info.get(id) ?? []));
  }

  /**
   * Throws ToolError if slots move or have moved. The RESTORE and the DEL of a key would come over two links in any order,
   * and over none from a new shard.
   */
  async refuseMoves(hint = SLOTS_MOVED_HINT): Promise<void> {
    if (!this.map.isCluster) return;
    const asked = this.map.shards.map((_, shard) => this.#askText(shard, ["CLUSTER", "NODES"]));
    await this.map.refresh();
    const isMoving = (await Promise.all(asked)).some((nodes) => /\[\d+-[<>]-/.test(nodes));
    if (isMoving || this.map.hasChanged)
      throw new ToolError("slots are moving between the shards of the source", {
        hint,
        exitCode: EXIT_FAILED,
      });
  }

  close(): void {
    this.#isClosed = true;
    for (const opening of this.#clients.values())
      opening.then(
        (client) => client.close(),
        () => undefined,
      );
  }

  /** Returns an empty text if there is no answer, or an error. */
  async #askText(shard: number, words: Words): Promise<string> {
    try {
      const reply = decodeReply(await (await this.clientOf(shard)).request(words, ANSWER_MS));
      return typeof reply === "string" ? reply : "";
    } catch (error) {
      if (error instanceof ToolError) return "";
      throw error;
    }
  }
}
