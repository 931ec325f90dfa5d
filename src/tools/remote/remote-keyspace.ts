/**
 * The keys of a running server or cluster, be it Redis, Valkey or dkv. Commands go to the node that has their key, and
 * follow MOVED and ASK. A lost connection is not opened again: cursors of SCAN would not be valid at another node.
 */

import { sleep } from "../../base/clock.ts";
import { CLIENT_SLOT_COUNT, clientSlotOf } from "../../base/slots/client-slot.ts";
import { SLOT_COUNT, slotOfName } from "../../base/slots/slot.ts";
import { infoFields, itemsOf, type ReplyValue } from "../client/reply-value.ts";
import {
  type ClientOptions,
  formatAddress,
  RespClient,
  type ServerAddress,
} from "../client/resp-client.ts";
import { ToolError } from "../tool-error.ts";
import { type ByteWords, NodeLink, PASSING, ServerAway } from "./node-link.ts";

const REDIRECT = /^(MOVED|ASK) \d+ \[?([^\]]*?)\]?:(\d+)$/;
const ATTEMPTS_MAX = 300;
const RETRY_MS = 100;
/** Databases with higher numbers are found only if INFO shows them. */
const PROBED_DATABASES = 256;
const NO_SUCH_DATABASE = /out of range|not allowed|invalid DB/i;

export interface KeyPlace {
  readonly database: number;
  /** As latin1. */
  readonly key: string;
}

/** The keys that one node has in one database. */
export interface KeyShare {
  readonly node: NodeLink;
  readonly database: number;
  readonly keyCount: number;
}

export class RemoteKeyspace {
  readonly options: ClientOptions;
  /** Commands that the server has turned out not to have, or to refuse. */
  readonly lacking = new Set<string>();
  readonly #first: NodeLink;
  readonly #links = new Map<string, Promise<NodeLink>>();
  #nodes: readonly NodeLink[];
  /** By the slot of stock clients; empty without a cluster. */
  #owners: NodeLink[] = [];
  #isCrc16 = true;
  /** The ranges of slots with their nodes, as they were at the start. */
  #layout = "";

  private constructor(first: NodeLink, options: ClientOptions) {
    this.options = options;
    this.#first = first;
    this.#nodes = [first];
    this.#links.set(first.name, Promise.resolve(first));
  }

  /** Throws ToolError if a node that has keys does not answer. */
  static async open(address: ServerAddress, given: ClientOptions): Promise<RemoteKeyspace> {
    const options = { ...given, database: 0 };
    const keyspace = new RemoteKeyspace(await openLink(address, options), options);
    try {
      await keyspace.#readMap();
    } catch (error) {
      keyspace.close();
      throw error;
    }
    return keyspace;
  }

  get name(): string {
    return this.#first.name;
  }

  /** The server, or the masters of a cluster. */
  get nodes(): readonly NodeLink[] {
    return this.#nodes;
  }

  get isCluster(): boolean {
    return this.#owners.length > 0;
  }

  nodeOf(key: string): NodeLink {
    return this.isCluster ? this.#owners[this.#slotOf(key)]! : this.#first;
  }

  /** Returns the replies of `commands`, which are about this key or about its node. */
  async ask({ database, key }: KeyPlace, commands: readonly ByteWords[]): Promise<ReplyValue[]> {
    let replies = await this.nodeOf(key).ask(commands, database);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const refusal = replies.find(isForLater);
      if (refusal === undefined) break;
      const redirect = REDIRECT.exec(refusal.message);
      if (redirect === null || attempt > 1) await sleep(this.options.clock, RETRY_MS);
      const host = redirect?.[2] || this.nodeOf(key).client.address.host;
      const node = redirect === null ? this.nodeOf(key) : await this.#link(host, +redirect[3]!);
      if (redirect?.[1] === "MOVED" && this.isCluster) this.#owners[this.#slotOf(key)] = node;
      replies = await (redirect?.[1] === "ASK"
        ? askImporter(node, commands, database)
        : node.ask(commands, database));
    }
    return replies;
  }

  /** Returns the reply of a command without a key. Throws ToolError if it is an error. */
  async askNode(node: NodeLink, words: ByteWords, database?: number): Promise<ReplyValue> {
    for (let attempt = 0; ; attempt++) {
      const [reply] = await node.ask([words], database);
      if (!(reply instanceof Error)) return reply!;
      if (attempt === ATTEMPTS_MAX || !PASSING.test(reply.message))
        throw node.failure(words, reply);
      await sleep(this.options.clock, RETRY_MS);
    }
  }

  /** Returns every database of every node, the empty ones too. */
  async shares(): Promise<KeyShare[]> {
    return (await Promise.all(this.#nodes.map((node) => this.#sharesOf(node)))).flat();
  }

  /** Returns `shares` with the number of keys that each has now. */
  recount(shares: readonly KeyShare[]): Promise<KeyShare[]> {
    const counted = shares.map(async ({ node, database }) => {
      const keyCount = Number(await this.askNode(node, ["DBSIZE"], database));
      return { node, database, keyCount };
    });
    return Promise.all(counted);
  }

  /** Yields the keys of a share in pages. A key may come twice. */
  async *scan({ node, database }: KeyShare, count: number, filter: ByteWords = []) {
    const options = ["COUNT", `${count}`, ...filter];
    let cursor = "0";
    do {
      const page = itemsOf(await this.askNode(node, ["SCAN", cursor, ...options], database));
      cursor = `${page[0]}`;
      yield itemsOf<string>(page[1]);
    } while (cursor !== "0");
  }

  /** Returns true if a slot has another node than at the start. A scan may then have missed its keys. */
  async hasLayoutChanged(): Promise<boolean> {
    if (!this.isCluster) return false;
    return layoutOf(await this.askNode(this.#first, ["CLUSTER", "SLOTS"])) !== this.#layout;
  }

  close(): void {
    for (const link of this.#links.values())
      link.then(
        ({ client }) => client.close(),
        () => undefined,
      );
  }

  #slotOf(key: string): number {
    if (this.#isCrc16) return clientSlotOf(Buffer.from(key, "latin1"));
    return slotOfName(key, "crc32") * (CLIENT_SLOT_COUNT / SLOT_COUNT);
  }

  #link(host: string, port: number): Promise<NodeLink> {
    const name = formatAddress({ host, port });
    const away = (cause: ToolError) => {
      throw new ServerAway(cause.message, { hint: cause.hint, cause });
    };
    if (!this.#links.has(name))
      this.#links.set(name, openLink({ host, port }, this.options).catch(away));
    return this.#links.get(name)!;
  }

  async #readMap(): Promise<void> {
    const first = this.#first;
    const map = await first.askOne("CLUSTER", "SLOTS");
    if (map instanceof Error) {
      const enabled = (await infoOf(first, "cluster")).get("cluster_enabled");
      const isHidden = enabled === undefined && /^NO(AUTH|PERM)/.test(map.message);
      if (enabled === "1" || isHidden) throw first.failure(["CLUSTER SLOTS"], map);
      return;
    }
    const owners = new Array<NodeLink | undefined>(CLIENT_SLOT_COUNT).fill(undefined);
    for (const [start, end, [host, port]] of itemsOf<SlotRow>(map)) {
      const isNamed = host !== null && host !== "" && host !== "?";
      const node = await this.#link(isNamed ? host : first.client.address.host, port);
      owners.fill(node, start, end + 1);
    }
    if (owners.includes(undefined))
      throw new ServerAway(`the cluster of ${first.name} does not serve all slots`, {
        hint: "Try again when it does.",
      });
    this.#owners = owners as NodeLink[];
    this.#nodes = [...new Set(this.#owners)];
    this.#layout = layoutOf(map);
    const slot = await first.askOne("CLUSTER", "KEYSLOT", "a");
    this.#isCrc16 = slot instanceof Error || slot === clientSlotOf(Buffer.from("a"));
    // A node of dkv shows the keys of all nodes to a connection that has not read the map.
    await Promise.all(this.#nodes.map((node) => node.askOne("CLUSTER", "SLOTS")));
  }

  /** dkv's INFO has estimates, so each database is asked. */
  async #sharesOf(node: NodeLink): Promise<KeyShare[]> {
    const info = await node.askOne("INFO", "keyspace");
    const shown = [...`${info}`.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number));
    const numbers = new Set([...Array(PROBED_DATABASES).keys(), ...shown]);
    const shares: KeyShare[] = [];
    for (const database of numbers) {
      const select = ["SELECT", `${database}`];
      const [reply] = database === 0 ? [] : await node.ask([select, ["SELECT", "0"]], 0);
      if (reply instanceof Error) {
        const hasKeys = shown.some((each) => each >= database);
        const isHidden = info instanceof Error && reply.message.startsWith("NOPERM");
        if (isHidden || (hasKeys && !NO_SUCH_DATABASE.test(reply.message)))
          throw node.failure(select, reply);
        break;
      }
      shares.push({ node, database, keyCount: 0 });
    }
    return this.recount(shares);
  }
}

type SlotRow = readonly [start: number, end: number, master: readonly [string | null, number]];

/** Returns a section of INFO; nothing if the user may not see it. */
export async function infoOf(node: NodeLink, section: string) {
  const reply = await node.askOne("INFO", section);
  return infoFields(typeof reply === "string" ? reply : "");
}

/** Throws ToolError if both are one server or cluster, under whatever addresses. */
export async function refuseSame(source: RemoteKeyspace, target: RemoteKeyspace): Promise<void> {
  const [ours, theirs] = await Promise.all(
    [source, target].map(async ({ nodes }) => {
      const info = await infoOf(nodes[0]!, "server");
      return info.has("run_id") ? `${info.get("run_id")} ${info.get("tcp_port")}` : nodes[0]!.name;
    }),
  );
  if (ours === theirs)
    throw new ToolError("source and target are the same server", {
      hint: "Check their addresses.",
    });
}

async function openLink(address: ServerAddress, options: ClientOptions): Promise<NodeLink> {
  const link = new NodeLink(await RespClient.open(address, options), options.clock);
  // Reading every key would spoil the order of eviction. Servers before 7.2 refuse this.
  await link.askOne("CLIENT", "NO-TOUCH", "ON");
  return link;
}

function isForLater(reply: ReplyValue): reply is Error {
  return reply instanceof Error && PASSING.test(reply.message);
}

/** Asks the node that a slot is moving to. ASKING holds for one command, or for one transaction. */
async function askImporter(node: NodeLink, commands: readonly ByteWords[], database: number) {
  if (commands[0]![0] === "MULTI")
    return (await node.ask([["ASKING"], ...commands], database)).slice(1);
  const asking = commands.flatMap((words) => [["ASKING"], words]);
  return (await node.ask(asking, database)).filter((_, at) => at % 2 === 1);
}

function layoutOf(map: ReplyValue): string {
  const rows = itemsOf<SlotRow>(map).map(
    ([start, end, [host, port]]) => `${start}-${end} ${host}:${port}`,
  );
  return rows.sort().join();
}
