/** The replica sets of the target, and the way to each one's writer. A server by itself counts as one set. */
import { OLDEST_PEER } from "../../base/oldest-peer.ts";
import { CLIENT_SLOT_COUNT } from "../../base/slots/client-slot.ts";
import { keySlotCount, keySlotOf, type SlotHash } from "../../base/slots/slot.ts";
import { authWords, dial } from "../../migration/psync/byte-connection.ts";
import { Feed, type FeedOptions } from "../../migration/psync/feed.ts";
import { askSlotHash } from "../client/cluster-map.ts";
import { listOf, textOf } from "../client/reply-value.ts";
import {
  type ClientOptions,
  errorOf,
  formatAddress,
  openAny,
  RespClient,
  type ServerAddress,
} from "../client/resp-client.ts";
import { ToolError } from "../tool-error.ts";
import { SlotMap } from "./slot-map.ts";
import { TargetCommands } from "./target-commands.ts";
import type { DividerTarget } from "./target-divider.ts";

const ANSWER_MS = 30_000;
const WATCH_MS = 1000;

interface SetsParts {
  readonly addresses: readonly ServerAddress[];
  readonly options: ClientOptions;
  readonly map: SlotMap;
  readonly hash: SlotHash;
  readonly commands: TargetCommands;
  readonly isSharded: boolean;
  readonly databaseCount: number;
}

type Ask = (...words: string[]) => Promise<Buffer>;

/** Finds the first database that SELECT refuses, since a user may lack CONFIG. */
async function countDatabases(ask: Ask): Promise<number> {
  let [low, high] = [1, 2 ** 31];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (errorOf(await ask("SELECT", `${middle}`)) === undefined) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class TargetSets implements DividerTarget {
  readonly options: ClientOptions;
  readonly map: SlotMap;
  readonly commands: TargetCommands;
  readonly isSharded: boolean;
  readonly setCount: number;
  readonly databaseCount: number;
  readonly #addresses: readonly ServerAddress[];
  readonly #hash: SlotHash;
  readonly #slotWidth: number;

  private constructor(parts: SetsParts) {
    this.options = parts.options;
    this.map = parts.map;
    this.commands = parts.commands;
    this.isSharded = parts.isSharded;
    this.setCount = parts.map.shards.length;
    this.databaseCount = parts.databaseCount;
    this.#addresses = parts.addresses;
    this.#hash = parts.hash;
    this.#slotWidth = CLIENT_SLOT_COUNT / keySlotCount(parts.hash);
  }

  /** Throws ToolError. */
  static async find(addresses: readonly ServerAddress[], options: ClientOptions) {
    const client = await openAny(addresses, options);
    const ask: Ask = (...words) => client.request(words, ANSWER_MS);
    try {
      if (!Array.isArray(listOf(await ask("COMMAND", "INFO", "feed"))[0]))
        throw new ToolError(`${formatAddress(client.address)} has no command FEED`, {
          hint: `The target has to be dkv ${OLDEST_PEER} or later. Are source and target exchanged?`,
        });
      return new TargetSets({
        addresses,
        options,
        map: await SlotMap.read(client, options),
        hash: await askSlotHash((words) => client.request(words, ANSWER_MS)),
        commands: new TargetCommands(await ask("COMMAND")),
        isSharded: textOf(await ask("INFO", "cluster")).includes("cluster_enabled:1"),
        databaseCount: await countDatabases(ask),
      });
    } finally {
      client.close();
    }
  }

  get linkHash(): SlotHash | undefined {
    return this.isSharded ? this.#hash : undefined;
  }

  setOf(bytes: Uint8Array, start: number, end: number): number {
    if (this.setCount === 1) return 0;
    return this.map.shardOfSlot[keySlotOf(bytes, start, end, this.#hash) * this.#slotWidth]!;
  }

  /** Throws ToolError. */
  openWriter(set: number): Promise<RespClient> {
    return this.setCount === 1
      ? openAny([this.#writerOf(set), ...this.#addresses], this.options)
      : RespClient.open(this.#writerOf(set), this.options);
  }

  /** Returns a feed that follows the set's writer through failovers, and the way to stop watching for them. */
  feedOf(
    set: number,
    options: Pick<FeedOptions, "source" | "isReadOnly" | "patienceMs" | "obstacles" | "warn">,
  ) {
    const { clock, tls, user, password } = this.options;
    let attempt = 0;
    let dialed = "";
    const connect = async () => {
      if (attempt++ > 0) await this.map.refresh();
      const writer = this.#writerOf(set);
      dialed = formatAddress(writer);
      return dial({ ...writer, tls, password }, clock).catch((error) => {
        if (this.setCount > 1) throw error;
        // The address that a node announces may not be reachable from here, as in a container.
        const given = this.#addresses[attempt % this.#addresses.length]!;
        return dial({ ...given, tls, password }, clock);
      });
    };
    const auth = authWords({ user, password });
    const shape = { databaseCount: this.databaseCount, isOfSeveralSets: this.setCount > 1 };
    const feed = new Feed({ ...options, ...shape, connect, auth, clock });
    // A writer that is stopped or cut off closes no connection.
    let markBefore: string | undefined;
    const look = async () => {
      const isStuck = feed.isWaiting && feed.mark === markBefore;
      markBefore = feed.mark;
      if (!isStuck) return;
      await this.map.refresh();
      if (formatAddress(this.#writerOf(set)) !== dialed) feed.reconnect();
    };
    return { feed, watch: clock.every(WATCH_MS, () => void look()) };
  }

  #writerOf(set: number): ServerAddress {
    return this.map.shards[set]!.master;
  }
}
