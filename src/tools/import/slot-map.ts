/** Which master has which slots, in a Redis Cluster or in dkv, kept current by asking its nodes in turn. */
import { CLIENT_SLOT_COUNT } from "../../base/slots/client-slot.ts";
import { askMap } from "../client/cluster-map.ts";
import { decodeReply } from "../client/reply-value.ts";
import {
  type ClientOptions,
  formatAddress,
  RespClient,
  type ServerAddress,
} from "../client/resp-client.ts";
import { PASSWORD_HINT, ToolError } from "../tool-error.ts";

export interface MapShard {
  /** Its slots, such as `0-99,200-5460`. They name the shard through failovers. */
  readonly name: string;
  readonly master: ServerAddress;
}

type NodeRow = readonly [host: string | null, port: number];
type SlotRow = readonly [start: number, end: number, ...nodes: NodeRow[]];

const ANSWER_MS = 3000;

interface Reading {
  /** In the order of their first slots. */
  readonly shards: readonly MapShard[];
  readonly shardOfSlot: Uint16Array;
  readonly nodes: readonly ServerAddress[];
}

/** Returns undefined if the server is not a node of a cluster. Throws ToolError. */
async function readMap(client: RespClient, { hints }: ClientOptions): Promise<Reading | undefined> {
  const rows = decodeReply(await askMap((words) => client.request(words, ANSWER_MS), "SLOTS"));
  const name = formatAddress(client.address);
  if (rows instanceof Error) {
    if (/support disabled|unknown command/i.test(rows.message)) return undefined;
    const info = await client.request(["INFO", "cluster"], ANSWER_MS);
    if (info.includes("cluster_enabled:0")) return undefined;
    const hint = rows.message.startsWith("NOAUTH")
      ? (hints?.password ?? PASSWORD_HINT)
      : "The user needs INFO, and in a cluster CLUSTER SLOTS.";
    throw new ToolError(`${name} does not tell whether it is in a cluster: ${rows.message}`, {
      hint,
    });
  }
  const here = client.address.host.startsWith("/") ? "127.0.0.1" : client.address.host;
  const addressOf = ([host, port]: NodeRow) => ({ host: host && host !== "?" ? host : here, port });
  const runs = (rows as unknown as SlotRow[]).toSorted(([a], [b]) => a - b);
  const shards = new Map<string, { index: number; master: ServerAddress; runs: number[][] }>();
  const shardOfSlot = new Uint16Array(CLIENT_SLOT_COUNT);
  let next = 0;
  for (const [start, end, first] of runs) {
    if (start !== next || first === undefined) break;
    const master = addressOf(first);
    const shard = shards.get(formatAddress(master)) ?? { index: shards.size, master, runs: [] };
    shards.set(formatAddress(master), shard);
    const last = shard.runs.at(-1);
    if (last?.[1] === start - 1) last[1] = end;
    else shard.runs.push([start, end]);
    shardOfSlot.fill(shard.index, start, end + 1);
    next = end + 1;
  }
  if (next !== CLIENT_SLOT_COUNT)
    throw new ToolError(`the cluster of ${name} does not serve slot ${next}`, {
      hint: "Try again when it serves all slots.",
    });
  return {
    shards: [...shards.values()].map(({ master, runs: own }) => ({
      name: own.map((run) => run.join("-")).join(),
      master,
    })),
    shardOfSlot,
    nodes: runs.flatMap(([, , ...nodes]) => nodes.map(addressOf)),
  };
}

const layoutOf = ({ shards }: Reading) => shards.map(({ name }) => name).join(" ");

export class SlotMap {
  readonly isCluster: boolean;
  readonly #options: ClientOptions;
  readonly #first: ServerAddress;
  #reading: Reading;
  #turn = 0;
  #refreshing: Promise<void> | undefined = undefined;
  /** A node has shown other shards than there were at the start. */
  hasChanged = false;

  private constructor(first: ServerAddress, options: ClientOptions, reading: Reading | undefined) {
    this.isCluster = reading !== undefined;
    this.#options = options;
    this.#first = first;
    this.#reading = reading ?? {
      shards: [{ name: "", master: first }],
      shardOfSlot: new Uint16Array(CLIENT_SLOT_COUNT),
      nodes: [],
    };
  }

  /** A server by itself is one shard. Throws ToolError. */
  static async read(client: RespClient, options: ClientOptions): Promise<SlotMap> {
    return new SlotMap(client.address, options, await readMap(client, options));
  }

  get shards(): readonly MapShard[] {
    return this.#reading.shards;
  }

  /** The index of a shard for each slot of stock clients. */
  get shardOfSlot(): Uint16Array {
    return this.#reading.shardOfSlot;
  }

  /** Asks the next node. The map stays as it is if that gives no whole map. */
  refresh(): Promise<void> {
    if (!this.isCluster) return Promise.resolve();
    this.#refreshing ??= this.#askNext().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #askNext(): Promise<void> {
    const all = [this.#first, ...this.#reading.nodes];
    const nodes = [...new Map(all.map((node) => [formatAddress(node), node])).values()];
    let client: RespClient | undefined;
    try {
      client = await RespClient.open(nodes[this.#turn++ % nodes.length]!, this.#options);
      const reading = await readMap(client, this.#options);
      if (reading === undefined) return;
      if (layoutOf(reading) === layoutOf(this.#reading)) this.#reading = reading;
      else this.hasChanged = true;
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
    } finally {
      client?.close();
    }
  }
}
