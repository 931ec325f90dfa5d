/**
 * A cluster as an operator wants to see it: every replica set with its nodes, put together from what one node knows of
 * the topology and what each node says of itself. Nodes that do not answer are there too, without figures.
 *
 *     CLUSTER SHARDS, CLUSTER NODES of one node ─┬─► sets, slots, epochs, roles, health
 *     INFO of every node ────────────────────────┴─► keys, load, lag (its writer knows it)
 */

import type { ReportedLayout } from "../../base/reports/layout-report.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { type SlotRange, slotCount } from "../../base/slots/slot-ranges.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { askLayout, askMap } from "../client/cluster-map.ts";
import { addressesOf, type ConnectionFlags, clientOptions } from "../client/connection-options.ts";
import { infoFields, listOf, mapOf, type ReplyValue, textOf } from "../client/reply-value.ts";
import {
  type ClientOptions,
  errorOf,
  formatAddress,
  HINTS,
  RespClient,
  type ServerAddress,
} from "../client/resp-client.ts";
import { CLIENT_SLOTS_PER_SLOT } from "../client/slot-report.ts";
import type { ToolEnvironment } from "../environment.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, ToolError } from "../tool-error.ts";

export interface AskedNode extends ServerAddress {
  readonly id: string;
  /** As CLUSTER SHARDS says: online, loading, fail. */
  readonly health: string;
  /** Fields of INFO; empty when it has not answered. */
  readonly info: ReadonlyMap<string, string>;
  /** The error that it has replied to INFO, or to the login. */
  readonly problem?: string | undefined;
}

export interface NodePicture extends AskedNode {
  readonly role: "writer" | "replica";
  /** Whether it has answered just now. */
  readonly isReachable: boolean;
  /** Member or learner, as its writer says; empty: not known. */
  readonly kind: string;
  /** Frames that it does not durably have yet; undefined: not known, or the writer itself. */
  readonly lagFrames: number | undefined;
}

export interface SetPicture {
  readonly id: string;
  readonly epoch: number;
  readonly slots: readonly SlotRange[];
  /** Its slots go to the other sets, and then it is retired. */
  readonly isDraining: boolean;
  /** The writer first. */
  readonly nodes: readonly NodePicture[];
}

export interface ClusterPicture {
  readonly isOk: boolean;
  readonly mode: "plain" | "sharded";
  readonly epoch: number;
  readonly slotsServed: number;
  readonly sets: readonly SetPicture[];
  /** The spares. Without sets: the nodes that were named, since each may be in a cluster of its own. */
  readonly others: readonly AskedNode[];
  /** Only takeAny() returns such a picture. The server is then the only one of `others`. */
  readonly isStandalone: boolean;
  /** The node that has given the map. */
  readonly guideId: string;
  /** On the wall clock. */
  readonly takenMs: number;
  /** Undefined if the node that was asked refuses to show it. */
  readonly layout?: ReportedLayout | undefined;
}

const NODE_MS = 2000;
const GUIDE_MS = 5000;
/** Some commands write many documents. */
const ASK_MS = 60_000;
const ADDRESS_HINT = `${HINTS.address} A node opens its port only after it has reached ZooKeeper: read its log.`;
const SECTIONS = "server clients memory persistence stats replication keyspace dkv summary".split(
  " ",
);
const MYSELF = /^(\w+) \S+ myself/m;
const REFUSAL = /\b(NOAUTH|WRONGPASS|NOPERM|ERR|BUSY)\b/;

/** askMap() hides a denial of CLUSTER SHOW, so that a plain cluster would seem to be a standalone server. */
async function askShards(ask: (words: Words) => Promise<Buffer>): Promise<Buffer> {
  const reply = await askMap(ask, "SHARDS");
  if (errorOf(reply)?.startsWith("ERR") !== true) return reply;
  const own = await ask(["INFO", "dkv"]);
  if (errorOf(own) === undefined && !own.includes("cluster_role:")) return reply;
  const shown = await ask(["CLUSTER", "SHOW", "SHARDS"]);
  return errorOf(shown)?.startsWith("NOPERM") === true ? shown : reply;
}

/** Fields of `id=…,lag_frames=…` lines of INFO dkv. */
function replicaFields(info: ReadonlyMap<string, string>): ReadonlyMap<string, string>[] {
  const replicas = [...info].filter(([name]) => /^cluster_replica\d+$/.test(name));
  return replicas.map(
    ([, value]) => new Map(value.split(",").map((pair) => pair.split("=") as [string, string])),
  );
}

/** A cluster as tools see it. */
export interface ClusterView {
  /** Throws ToolError when no node answers, or the server is not in a cluster. */
  take(): Promise<ClusterPicture>;
  /** The reply of any node. Throws ToolError when none answers. */
  ask(words: Words): Promise<Buffer>;
}

/** Keeps a connection to every node that answers, for pictures that are taken again and again. */
export class ClusterPoller implements ClusterView {
  readonly #entries: readonly ServerAddress[];
  readonly #options: ClientOptions;
  readonly #clients = new Map<string, RespClient>();

  /** `entries`: the nodes to ask, in this order. */
  constructor(entries: readonly ServerAddress[], options: ClientOptions) {
    this.#entries = entries;
    this.#options = { connectMs: NODE_MS, hints: { ...HINTS, address: ADDRESS_HINT }, ...options };
  }

  async ask(words: Words): Promise<Buffer> {
    const guide = await this.#byAny((client) => Promise.resolve(client));
    return await guide.request(words, ASK_MS);
  }

  take(): Promise<ClusterPicture> {
    return this.#byAny((client) => this.#takeBy(client));
  }

  /**
   * As take(), but it needs the right to INFO, and also accepts a standalone server. Among several addresses, that is a node
   * that lacks its settings.
   */
  async takeAny(): Promise<ClusterPicture> {
    if (this.#entries.length > 1) {
      const picture = await this.take();
      requireInfo(picture, EXIT_NOT_DONE);
      return picture;
    }
    return await this.#byAny(async (guide) => {
      const info = infoFields(textOf(await guide.request(["INFO", ...SECTIONS], GUIDE_MS)));
      if (info.has("cluster_role") || !info.has("dkv_version")) return await this.#takeBy(guide);
      const id = info.get("run_id")!;
      return {
        ...{ isOk: true, mode: "plain", epoch: 0, slotsServed: SLOT_COUNT, sets: [] },
        others: [{ ...guide.address, id, health: "online", info }],
        isStandalone: true,
        guideId: id,
        takenMs: this.#options.clock.wallMs(),
      };
    });
  }

  /** Asks the nodes that were named, one after the other, or when they say nothing any other that is known. */
  async #byAny<T>(ask: (guide: RespClient) => Promise<T>): Promise<T> {
    let problem: unknown;
    for (const entry of this.#entries) {
      try {
        return await ask(await this.clientOf(entry));
      } catch (error) {
        problem ??= error;
        if (!(error instanceof ToolError)) throw error;
      }
    }
    return await ask(this.#other(problem));
  }

  async #takeBy(guide: RespClient): Promise<ClusterPicture> {
    const ask = (words: Words) => guide.request(words, GUIDE_MS);
    const shards = listOf(await askShards(ask));
    const nodesText = textOf(await askMap(ask, "NODES"));
    const info = textOf(await askMap(ask, "INFO"));
    const clusterInfo = infoFields(info);
    // The guide may be the only node that can be reached from here. A user may lack the right to INFO.
    const own = await ask(["INFO", "dkv"]);
    const isPlain =
      errorOf(own) === undefined
        ? own.includes("cluster_mode:plain")
        : (await ask(["CLUSTER", "INFO"])).includes("cluster support disabled");
    const answer = await askLayout(ask);
    const layout = typeof answer === "string" ? undefined : answer;
    const epochs = epochsOf(nodesText);
    const [sets, others] = await Promise.all([
      Promise.all(shards.map((shard) => this.#set(shard, epochs, layout))),
      shards.length === 0 ? this.#named() : this.#spares(layout, idsIn(shards)),
    ]);
    const slotsServed = sets.filter(isServed).reduce((sum, set) => sum + slotCount(set.slots), 0);
    return {
      isOk: slotsServed === SLOT_COUNT && clusterInfo.get("cluster_state") === "ok",
      mode: isPlain ? "plain" : "sharded",
      epoch: Number(clusterInfo.get("cluster_current_epoch")),
      slotsServed,
      sets: sets.toSorted((a, b) => firstSlot(a) - firstSlot(b)),
      others,
      isStandalone: false,
      guideId:
        sets.length === 0 ? formatAddress(guide.address) : (MYSELF.exec(nodesText)?.[1] ?? ""),
      takenMs: this.#options.clock.wallMs(),
      layout,
    };
  }

  #named(): Promise<AskedNode[]> {
    const asked = this.#entries.map(async (entry) => ({
      ...entry,
      id: formatAddress(entry),
      health: "online",
      ...(await this.#answerOf(entry)),
    }));
    return Promise.all(asked);
  }

  /** A spare without a session is not asked, and one whose address another node has taken is left out. */
  #spares(layout: ReportedLayout | undefined, inSets: ReadonlySet<string>): Promise<AskedNode[]> {
    const spares = [...(layout?.nodes.values() ?? [])].filter(
      ({ id, host }) => host !== "" && !inSets.has(id),
    );
    const asked = spares.map(async ({ id, host, port, isPresent }) => ({
      ...{ id, host, port, health: isPresent ? "online" : "fail" },
      ...(isPresent ? await this.#answerOf({ host, port }) : { info: new Map() }),
    }));
    return Promise.all(asked);
  }

  /** A connection to the node, opened if there is none. Throws ToolError when it does not answer. */
  async clientOf(address: ServerAddress): Promise<RespClient> {
    const name = `${address.host} ${address.port}`;
    let client = this.#clients.get(name);
    if (client === undefined || client.isClosed) {
      client = await RespClient.open(address, this.#options);
      this.#clients.set(name, client);
    }
    return client;
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }

  /** A node that has answered before. Throws `error`, why the first that was named did not, when there is none. */
  #other(error: unknown): RespClient {
    const other = [...this.#clients.values()].find((client) => !client.isClosed);
    if (other === undefined || !(error instanceof ToolError)) throw error;
    return other;
  }

  async #set(
    shard: ReplyValue,
    epochs: ReadonlyMap<string, number>,
    layout: ReportedLayout | undefined,
  ): Promise<SetPicture> {
    const fields = mapOf(shard);
    const described = (fields.get("nodes") as readonly ReplyValue[]).map(mapOf);
    const answers = await Promise.all(
      described.map((node) => this.#answerOf(this.#addressOf(node))),
    );
    const infos = answers.map(({ info }) => info);
    const writerAt = described.findIndex((node) => node.get("role") === "master");
    const known = new Map(
      replicaFields(infos[writerAt] ?? new Map()).map((each) => [each.get("id")!, each]),
    );
    const nodes = described.map((node, at): NodePicture => {
      const id = `${node.get("id")}`;
      const seen = known.get(id);
      return {
        id,
        ...this.#addressOf(node),
        role: at === writerAt ? "writer" : "replica",
        health: `${node.get("health")}`,
        isReachable: infos[at]!.size > 0,
        kind: at === writerAt ? "member" : (seen?.get("kind") ?? ""),
        lagFrames: seen === undefined ? undefined : Number(seen.get("lag_frames")),
        ...answers[at]!,
      };
    });
    // The id of a set whose nodes are all gone is needed to give it up.
    const listed = layout?.sets.find(({ members }) =>
      members.some(({ nodeId }) => nodes.some(({ id }) => id === nodeId)),
    );
    const id = infos.map((info) => info.get("cluster_set_id")).find(Boolean) ?? listed?.id ?? "";
    const epoch = epochs.get(nodes[0]?.id ?? "") ?? 0;
    const isDraining = infos.some((info) => info.get("cluster_set_draining") === "1");
    return { id, epoch, slots: clientSpans(fields.get("slots")), isDraining, nodes };
  }

  /** The port of the kind that this tool speaks, if the node has one. With TLS the host is the one that certificates name. */
  #addressOf(node: ReadonlyMap<string, ReplyValue>): ServerAddress {
    const [plain, secure] = [node.get("port"), node.get("tls-port")];
    const ip = `${node.get("ip")}`;
    if (this.#options.tls === undefined) return { host: ip, port: Number(plain ?? secure) };
    return { host: `${node.get("endpoint") || ip}`, port: Number(secure ?? plain) };
  }

  async #answerOf(address: ServerAddress): Promise<Pick<AskedNode, "info" | "problem">> {
    try {
      const client = await this.clientOf(address);
      return { info: infoFields(textOf(await client.request(["INFO", ...SECTIONS], NODE_MS))) };
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      return { info: new Map(), problem: REFUSAL.test(error.message) ? error.message : undefined };
    }
  }
}

/** Runs `action` with a poller that looks at the cluster that the flags name. */
export async function withPoller<T>(
  flags: ConnectionFlags,
  environment: ToolEnvironment,
  action: (poller: ClusterPoller) => Promise<T>,
): Promise<T> {
  const poller = new ClusterPoller(addressesOf(flags), clientOptions(flags, environment));
  try {
    return await action(poller);
  } finally {
    poller.close();
  }
}

/** Documents may still name a writer that is gone, or that has just been started anew: it must say so itself, if it may be asked. */
function isServed({ nodes }: SetPicture): boolean {
  const writer = nodes.find(({ role }) => role === "writer");
  return writer !== undefined && (servesAsWriter(writer.info) || deniesInfo(writer));
}

/** Returns true if the node runs, but the user has no right to INFO. */
function deniesInfo({ problem }: AskedNode): boolean {
  return problem?.includes("NOPERM") === true;
}

/** Returns true if the node has replied to INFO just now, with its fields or with a denial. */
export function hasAnswered(node: NodePicture): boolean {
  return node.isReachable || deniesInfo(node);
}

/** Returns a node's refusal if the user may read the INFO of no node. By the rules of health, all would seem to be missing. */
export function infoDenialIn(picture: ClusterPicture): string | undefined {
  const nodes = askedNodes(picture);
  return nodes.some(({ info }) => info.size > 0) ? undefined : nodes.find(deniesInfo)?.problem;
}

/** Throws ToolError if the user may read the INFO of no node. */
export function requireInfo(picture: ClusterPicture, exitCode = EXIT_FAILED): void {
  const denial = infoDenialIn(picture);
  if (denial === undefined) return;
  throw new ToolError(`the state of the cluster is not known: ${denial}`, {
    hint: "Ask as another user, or add +info to this one with ACL SETUSER.",
    exitCode,
  });
}

/** With `cluster-announce-role primary` every node says role:master. REQUIRES: the sections replication and dkv. */
export function servesAsWriter(info: ReadonlyMap<string, string> | undefined): boolean {
  return info?.get("role") === "master" && info.get("cluster_writes") !== "not-writer";
}

function idsIn(shards: readonly ReplyValue[]): Set<string> {
  const nodes = shards.flatMap((shard) => mapOf(shard).get("nodes") as readonly ReplyValue[]);
  return new Set(nodes.map((node) => `${mapOf(node).get("id")}`));
}

function firstSlot({ slots }: SetPicture): number {
  return slots[0]?.start ?? SLOT_COUNT;
}

function clientSpans(value: ReplyValue | undefined): SlotRange[] {
  const bounds = Array.isArray(value) ? value.map(Number) : [];
  return Array.from({ length: bounds.length / 2 }, (_, at) => ({
    start: bounds[2 * at]! / CLIENT_SLOTS_PER_SLOT,
    end: (bounds[2 * at + 1]! + 1) / CLIENT_SLOTS_PER_SLOT - 1,
  }));
}

/** Epochs of nodes' sets, from CLUSTER NODES. */
function epochsOf(text: string): ReadonlyMap<string, number> {
  const lines = text.split("\n").filter((line) => line !== "");
  return new Map(
    lines.map((line) => {
      const words = line.split(" ");
      return [words[0]!, Number(words[6])];
    }),
  );
}

export function allNodes(picture: ClusterPicture): NodePicture[] {
  return picture.sets.flatMap(({ nodes }) => nodes);
}

/** Spares included. */
export function askedNodes(picture: ClusterPicture): AskedNode[] {
  return [...allNodes(picture), ...picture.others];
}
