/**
 * SCAN, KEYS, DBSIZE and RANDOMKEY over the whole cluster, for clients that use a single node. A client that asks each
 * writer by itself sees only that writer's keys; redirects.ts decides which kind a client is. SCRIPT KILL reaches as far.
 *
 * All nodes keep keys in the same order, by slot and hash, so one cursor passes through the keys of all nodes:
 *
 *     cursor    WHOLE + slot * 2^32 + hash
 *     page      from the owner of the cursor's slot, up to the end of the slots that it owns in a row
 *
 * A SCAN finds each key that exists all the time, even if its slot moves: the key keeps its place in the order, and a node
 * answers only for slots that it owns at that moment.
 *
 * A client that scans each writer also gets the keys of the slots that have lately left that writer's set (reads/left-slots.ts).
 *
 * Requests to other nodes have a cursor without WHOLE. The reply of a node that has just changed to the plain mode lacks WHOLE,
 * too, and may go beyond the slots that the node owns in a row.
 */

import { assert } from "../base/assert.ts";
import type { Clock } from "../base/clock.ts";
import { Refusal } from "../base/reply-errors.ts";
import { SLOT_COUNT } from "../base/slots/slot.ts";
import type { TopologyNode } from "../cluster/topology.ts";
import {
  type ClusterPage,
  type ListedStretch,
  WHOLE,
  type WholeKeys,
} from "../execution/cluster-context.ts";
import { bulkOf, elementsOf } from "../resp/reply-splitter.ts";
import { encodeCommand, encodeWords } from "../resp/request-encoder.ts";
import { POSITIONS } from "../store/keyspace/scan.ts";
import type { Store } from "../store/store.ts";
import { ClientRouting, type RoutedClient } from "./client-routing.ts";
import { askNode, type RoutedNode } from "./forward-unit.ts";
import { type Forwarding, SLOT_NOT_SERVED } from "./forwarding.ts";
import type { ForwardPlan } from "./lane.ts";
import { LostOwners } from "./lost-owners.ts";
import { LeftSlots } from "./reads/left-slots.ts";
import type { Redirects } from "./redirects.ts";

const SLOT_POSITIONS = POSITIONS / SLOT_COUNT;

/**
 * How long a client may take for all writers: so long, and so much more for each key. KEYS gets little, since programs do not
 * expect it to repeat a key.
 */
const LISTING_MS = {
  scan: { least: 3_600_000, perKey: 1 },
  keys: { least: 60_000, perKey: 0.01 },
};

const MINUS = 0x2d;
const PLUS = 0x2b;
/** How often the sets are asked at most, if the slots that they are asked by keep moving. */
const ROUNDS_MAX = 4;
const DBSIZE = encodeWords("DBSIZE");
const NOT_BUSY = Buffer.from("-NOTBUSY No scripts in execution right now.\r\n");
const RANDOMKEY = encodeWords("RANDOMKEY");
const NOTHING: readonly string[] = ["$-1\r\n", "_\r\n"];

interface Routes {
  readonly forwarding: Forwarding;
  readonly redirects: Redirects;
}

export class ClusterKeys implements WholeKeys {
  readonly #node: RoutedNode;
  readonly #forwarding: Forwarding;
  readonly #redirects: Redirects;
  readonly #left: LeftSlots;
  readonly #store: () => Store;

  constructor(
    node: RoutedNode,
    { forwarding, redirects }: Routes,
    clock: Clock,
    store: () => Store,
  ) {
    this.#left = new LeftSlots(node, clock);
    this.#store = store;
    this.#node = node;
    this.#forwarding = forwarding;
    this.#redirects = redirects;
  }

  /** Returns true if DBSIZE and RANDOMKEY cover the whole cluster for this client. */
  isShownWhole(client: RoutedClient): boolean {
    // A transaction runs on one node.
    return client.transaction === undefined && this.#redirects.isServedAlone(client);
  }

  /**
   * Returns true if SCAN and KEYS cover the whole cluster. They also do for a cluster client that does not know all
   * writers: it finds keys twice rather than not at all.
   */
  isListedWhole(client: RoutedClient): boolean {
    if (this.isShownWhole(client)) return true;
    return client.transaction === undefined && this.#redirects.missesWriters(client);
  }

  /**
   * The position at which a page of this node's own keys ends; undefined if this node may not answer for the slot at
   * `position`.
   */
  ownEnd(position: number): number | undefined {
    const first = slotOfPosition(position);
    let slot = first;
    while (slot < SLOT_COUNT && this.#isOwn(slot)) slot++;
    return slot === first ? undefined : slot * SLOT_POSITIONS;
  }

  stretchAt(client: RoutedClient, position: number, command: "scan" | "keys"): ListedStretch {
    // These ask for the store's keys. A transaction runs on one node.
    if (client.transaction !== undefined || client.isFeed || client.routing?.isPeer === true)
      return { end: POSITIONS, isElsewhere: false };
    const { keyspace, slots } = this.#store();
    const { least, perKey } = LISTING_MS[command];
    const windowMs = () =>
      least + perKey * keyspace.approximateSize * this.#node.topology.value.sets.length;
    const { end, hasLeft } = this.#left.runAt(slotOfPosition(position), slots.moves, windowMs);
    return { end: end * SLOT_POSITIONS, isElsewhere: hasLeft };
  }

  /** Keys from `position` on, as SCAN with `options` returns them. */
  async page(
    client: RoutedClient,
    position: number,
    options: readonly Buffer[],
  ): Promise<ClusterPage> {
    await this.#quiet(client);
    const words = ["SCAN", `${position}`, ...options];
    const slot = slotOfPosition(position);
    const reply = await this.#ask(client, slot, encodeCommand(words), new LostOwners());
    const [cursor, keys] = elementsOf(reply);
    const next = Number(bulkOf(cursor!).toString("latin1"));
    return { next: next >= WHOLE ? next - WHOLE : this.#nextOf(slot, next), keys: keys! };
  }

  /** The number of keys in the cluster. */
  async count(client: RoutedClient): Promise<number> {
    await this.#quiet(client);
    const counts = await this.#counts(client);
    return counts.reduce((sum, { count }) => sum + count, 0);
  }

  /** The reply to RANDOMKEY. `random` is uniform in [0, 1). */
  async random(client: RoutedClient, random: number): Promise<Buffer> {
    await this.#quiet(client);
    const counts = await this.#counts(client);
    let rest = random * counts.reduce((sum, { count }) => sum + count, 0);
    const chosen = counts.findIndex(({ count }) => {
      rest -= count;
      return rest < 0;
    });
    // Counts include expired keys, so a set may have no live key. Then the next set is asked.
    const order = [...counts.slice(chosen), ...counts.slice(0, chosen)];
    let reply: Buffer = Buffer.from(NOTHING[0]!);
    for (const { slot } of order) {
      reply = await this.#ask(client, slot, RANDOMKEY, new LostOwners());
      if (!NOTHING.includes(reply.toString("latin1"))) break;
    }
    return reply;
  }

  async askSets(
    client: RoutedClient,
    words: readonly (string | Buffer)[],
    count?: number,
  ): Promise<Buffer[]> {
    await this.#quiet(client);
    const request = encodeCommand(words);
    const replies = await this.#ofEachSet(
      (slot) => this.#ask(client, slot, request, new LostOwners()),
      count,
    );
    if (replies.length === 0) throw new Refusal(SLOT_NOT_SERVED);
    return replies.map((reply) => bulkOf(reply));
  }

  async askSetsWithoutSlots(words: readonly (string | Buffer)[]): Promise<Buffer[]> {
    const { topology, forwarder } = this.#node;
    const owners = this.#slotsOfSets();
    const bytes = [encodeCommand(words)];
    const ask = (writer: TopologyNode) =>
      new Promise<Buffer[]>((resolve) =>
        askNode(forwarder, writer, {
          slot: 0,
          bytes,
          settle: (outcome) =>
            resolve(
              outcome.kind === "reply" && outcome.bytes[0] !== MINUS
                ? [bulkOf(Buffer.from(outcome.bytes))]
                : [],
            ),
        }),
      );
    const asked = topology.value.sets.flatMap(({ id, writer }) =>
      owners.has(id) || writer === undefined || writer.health === "fail" ? [] : ask(writer),
    );
    return (await Promise.all(asked)).flat();
  }

  /** Sends SCRIPT KILL or FUNCTION KILL to all writers. Returns OK if a script has ended, and else the error. */
  async kill(client: RoutedClient, container: "SCRIPT" | "FUNCTION"): Promise<Buffer> {
    await this.#quiet(client);
    const plan = { bytes: [encodeWords(container, "KILL")], whenRefused: () => NOT_BUSY };
    const replies = await Promise.all(
      [...this.#slotsOfSets().values()].map((slot) => this.#send(client, slot, plan)),
    );
    const killed = replies.find((reply) => reply[0] === PLUS);
    return killed ?? replies.find((reply) => !reply.equals(NOT_BUSY)) ?? NOT_BUSY;
  }

  #isOwn(slot: number): boolean {
    const { id, topology } = this.#node;
    return topology.value.ownerOf(slot)?.writer?.id === id && !this.#node.isHeld(slot);
  }

  /** The next position after a page from a node in the plain mode, which may return keys beyond its own slots. */
  #nextOf(slot: number, next: number): number {
    const run = this.#node.topology.value.runs.find(
      ({ start, end }) => start <= slot && slot <= end,
    );
    const end = ((run?.end ?? slot) + 1) * SLOT_POSITIONS;
    return next === 0 ? end : Math.min(next, end);
  }

  /** By set id, a slot that the set owns. The sets' own lists would not do: right after a move two may have the same slot. */
  #slotsOfSets(): Map<string, number> {
    const slots = new Map<string, number>();
    for (const { set, start } of this.#node.topology.value.runs)
      if (!slots.has(set.id)) slots.set(set.id, start);
    return slots;
  }

  /** The number of keys of each replica set, with a slot by which the set can be asked again. */
  #counts(client: RoutedClient): Promise<{ slot: number; count: number }[]> {
    return this.#ofEachSet(async (slot) => {
      const reply = await this.#ask(client, slot, DBSIZE);
      return { slot, count: Number(reply.toString("latin1", 1)) };
    });
  }

  /** Calls `ask` with a slot of each replica set, or of the first `count`. */
  async #ofEachSet<T>(ask: (slot: number) => Promise<T>, count?: number): Promise<T[]> {
    for (let round = 1; ; round++) {
      const asked = [...this.#slotsOfSets()].slice(0, count);
      const answers = await Promise.all(asked.map(([, slot]) => ask(slot)));
      // A refused question follows its slot. Then one set has been asked twice, and another not at all.
      const { value } = this.#node.topology;
      const haveStayed = asked.every(([id, slot]) => value.ownerOf(slot)?.id === id);
      if (haveStayed || round === ROUNDS_MAX) return answers;
    }
  }

  /** Resolves when the client's earlier commands have been answered, so that the result includes their effects. */
  async #quiet(client: RoutedClient): Promise<void> {
    client.routing ??= new ClientRouting();
    const { lanes } = client.routing;
    while (lanes.size > 0) await lanes.values().next().value!.ended();
  }

  /** Sends a read to the owner of a slot and returns the reply. Throws if that is an error. */
  async #ask(
    client: RoutedClient,
    slot: number,
    request: Buffer,
    lostOwners?: LostOwners,
  ): Promise<Buffer> {
    const plan = { bytes: [request], whenRefused: undefined, lostOwners };
    const reply = await this.#send(client, slot, plan);
    if (reply[0] === MINUS) throw new Refusal(reply.toString("latin1", 1, reply.length - 2));
    return reply;
  }

  /** REQUIRES: quiet() has resolved; one request at a time for each slot. */
  #send(
    client: RoutedClient,
    slot: number,
    own: Pick<ForwardPlan, "bytes" | "whenRefused" | "lostOwners">,
  ): Promise<Buffer> {
    const set = this.#node.topology.value.ownerOf(slot);
    const plan = {
      slot,
      kind: "command",
      watch: undefined,
      isWrite: false,
      isChecked: true,
      requests: 1,
    } as const;
    assert(client.routing!.lanes.get(slot) === undefined, "a question overtakes a command");
    return new Promise((finish) => this.#forwarding.send(client, { ...plan, ...own, finish }, set));
  }
}

function slotOfPosition(position: number): number {
  return Math.floor(position / SLOT_POSITIONS);
}
