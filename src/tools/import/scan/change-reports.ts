/**
 * Collects the names of the keys that change at the source.
 *
 *                                   CLIENT TRACKING … BCAST    key events    counts of INFO commandstats
 *     writes, expiry, eviction      yes                        yes
 *     FLUSHALL, FLUSHDB             yes                                      yes
 *     SWAPDB                                                                 yes
 *     XREADGROUP, XACK, XCLAIM      (none of them: streams are copied again at the cut-over)
 *
 * Tracking is preferred, since it needs no CONFIG. It names no database, so a name stands for its keys in all of them.
 */

import { encodeCommand } from "../../../resp/request-encoder.ts";
import { decodeBytes, itemsOf } from "../../client/reply-value.ts";
import { errorOf, RespClient } from "../../client/resp-client.ts";
import { type NodeLink, ServerAway, SILENCE_MS_MAX } from "../../remote/node-link.ts";
import { infoOf, type RemoteKeyspace } from "../../remote/remote-keyspace.ts";
import { openTracking } from "../../remote/tracking.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";

/** Beyond this the names are dropped, and a new pass finds the changes. */
const NAME_BYTES_MAX = 128 << 20;
const BYTES_PER_NAME = 64;
const WIDE_COMMANDS = ["flushall", "flushdb", "swapdb"];
const EVENT_CLASSES = [..."g$lshzxet"];
const PING = encodeCommand(["PING"]);

interface Subscription {
  /** Resolves when the node has answered. Throws ServerAway. */
  ping(): Promise<unknown>;
  close(): void;
}

export class ChangeReports {
  /** Set when keys have changed whose names are not known. Its reader clears it. */
  lossReason: string | undefined = undefined;
  /** Why changes may go unreported; undefined if none does, apart from those of streams' groups. */
  doubt: string | undefined = undefined;
  readonly #source: RemoteKeyspace;
  readonly #isWanted: (key: string) => boolean;
  readonly #subscriptions: Subscription[] = [];
  /** Oldest first. */
  readonly #names = new Set<string>();
  #nameBytes = 0;
  #wideCounts: string | undefined = undefined;

  constructor(source: RemoteKeyspace, isWanted: (key: string) => boolean) {
    this.#source = source;
    this.#isWanted = isWanted;
  }

  get count(): number {
    return this.#names.size;
  }

  /** Throws ToolError if the source cannot report. */
  async subscribe(): Promise<void> {
    for (const node of this.#source.nodes) {
      const tracker = await openTracking(this.#source, node, ["BCAST"], (keys) => {
        if (keys === undefined) this.#lose("the source has been flushed");
        for (const key of keys ?? []) this.#add(key);
      });
      if (tracker === undefined) await this.#subscribeToEvents(node);
      else
        this.#subscriptions.push({
          ping: () => tracker.askOne("PING"),
          close: () => tracker.client.close(),
        });
    }
    await this.catchUp();
  }

  /** Removes and returns the oldest names. */
  take(count: number): string[] {
    const taken: string[] = [];
    for (const name of this.#names) {
      if (taken.length === count) break;
      taken.push(name);
      this.#names.delete(name);
      this.#nameBytes -= name.length + BYTES_PER_NAME;
    }
    return taken;
  }

  /** Resolves when all changes up to now have been reported. Throws ServerAway if reports may have been lost. */
  async catchUp(): Promise<void> {
    // Redis sends the reports of one turn after that turn's replies.
    for (let ping = 0; ping < 2; ping++)
      await Promise.all(this.#subscriptions.map((each) => each.ping()));
    const infos = await Promise.all(this.#source.nodes.map((node) => infoOf(node, "commandstats")));
    if (infos.some(({ size }) => size === 0)) this.doubt ??= "it refuses INFO commandstats";
    const counts = infos
      .flatMap((info) => WIDE_COMMANDS.map((name) => info.get(`cmdstat_${name}`)?.split(",")[0]))
      .join();
    if (counts !== (this.#wideCounts ?? counts))
      this.#lose("the source has flushed or swapped a database");
    this.#wideCounts = counts;
    if (await this.#source.hasLayoutChanged())
      throw new ServerAway("slots of the source have changed their node");
  }

  close(): void {
    for (const subscription of this.#subscriptions) subscription.close();
  }

  #add(key: string): void {
    if (this.#names.has(key) || !this.#isWanted(key)) return;
    this.#names.add(key);
    this.#nameBytes += key.length + BYTES_PER_NAME;
    if (this.#nameBytes > NAME_BYTES_MAX) this.#lose("keys change faster than they are copied");
  }

  #lose(reason: string): void {
    this.lossReason = reason;
    this.#names.clear();
    this.#nameBytes = 0;
  }

  /** Returns the letter of the kind of channel that has all events: E or K; undefined if the node does not tell. */
  async #channelKind(node: NodeLink): Promise<string | undefined> {
    const reply = await node.askOne("CONFIG", "GET", "notify-keyspace-events");
    const letters = itemsOf<string>(reply)[1];
    if (reply instanceof Error || letters === undefined) return undefined;
    const hasAll = letters.includes("A") || EVENT_CLASSES.every((each) => letters.includes(each));
    const kind = [..."EK"].find((each) => letters.includes(each));
    if (hasAll && kind !== undefined) return kind;
    throw cannotReport(node, `notify-keyspace-events is "${letters}"`);
  }

  async #subscribeToEvents(node: NodeLink): Promise<void> {
    const { options } = this.#source;
    const kind = await this.#channelKind(node);
    if (kind === undefined) this.doubt = "it refuses tracking, and does not show its key events";
    const client = await RespClient.open(node.client.address, options);
    let pong = Promise.withResolvers<void>();
    let ended: Promise<never>;
    const ping = () => {
      pong = Promise.withResolvers();
      const timer = options.clock.after(SILENCE_MS_MAX, () => client.close());
      client.pipeline(PING, 0).catch(() => undefined);
      return Promise.race([pong.promise, ended]).finally(() => timer.cancel());
    };
    this.#subscriptions.push({ ping, close: () => client.close() });
    const pattern = { E: "__keyevent@*", K: "__keyspace@*" }[kind ?? ""] ?? "__key*@*";
    const error = errorOf(await client.request(["PSUBSCRIBE", pattern], SILENCE_MS_MAX));
    if (error !== undefined) throw cannotReport(node, `it answers PSUBSCRIBE with ${error}`);
    const onMessage = (message: Buffer) => {
      const [type, , channel = "", text = ""] = itemsOf<string>(decodeBytes(message));
      if (type !== "pmessage") pong.resolve();
      else if (channel.startsWith("__keyevent@")) this.#add(text);
      else this.#add(channel.slice(channel.indexOf(":") + 1));
    };
    ended = client.stream(onMessage).catch((cause: Error) => {
      throw new ServerAway(cause.message, { cause });
    });
    ended.catch(() => undefined);
  }
}

function cannotReport(node: NodeLink, why: string): ToolError {
  return new ToolError(`${node.name} reports no changes: it refuses CLIENT TRACKING, and ${why}`, {
    hint: "Allow CLIENT TRACKING, or set notify-keyspace-events to EA and allow PSUBSCRIBE. Or stop the writes, and leave out --follow.",
    exitCode: EXIT_FAILED,
  });
}
