/**
 * Decides whether a replica answers a read itself. By default it does so only after it has applied what its writer had committed
 * when the read arrived:
 *
 *     read ─► waits for a question to the writer (read-questions.ts) ─┬─ confirmed ─► runs here, at the time of the answer
 *                                                                     └─ failed ────► forwarded
 *
 * Such a read is linearizable: no node shows a write before the writer has committed it, and the writer answers only under its
 * lease. READONLY alone cannot mean that old data will do, since libraries send it unasked. Stale reads need `replica-reads stale` or
 * CLIENT READS STALE.
 *
 * An answer covers the requests that had arrived when the client joined the question, so a pipeline waits once. It covers them only
 * until the client does something other than read here: the next read has to see what that has seen or done.
 *
 * Only the writer declares that a key has expired. A read of a key that has expired by the answer's clock is taken
 * back (EXPIRY_UNDECLARED) and forwarded. So is a job whose input keeps changing: here it would have to run in one turn.
 * A large value that changes during each attempt to copy it is read at the writer, too.
 *
 * A read that meets a damaged block is taken back and forwarded, also a stale one. A replica that has lost a key forwards all reads:
 * many commands would not notice that loss.
 */

import { type Clock, sleep } from "../../base/clock.ts";
import type { TopologySet } from "../../cluster/topology.ts";
import type { Config } from "../../config/config.ts";
import type { ReadMode, Route } from "../../execution/router.ts";
import { ClientRouting, type RoutedClient } from "../client-routing.ts";
import type { RoutedNode } from "../forward-unit.ts";
import type { Redirects } from "../redirects.ts";
import { type Confirmation, ReadQuestions } from "./read-questions.ts";

/** Interval at which a read that cannot be forwarded asks again. */
const RETRY_MS = 20;
const UNCONFIRMED =
  "TRYAGAIN this replica cannot confirm with its primary that its data is current: ask the primary, or accept old data by CLIENT READS STALE";

export interface ReplicaReadsParts {
  readonly node: RoutedNode;
  readonly config: Config;
  readonly clock: Clock;
  readonly redirects: Redirects;
  /** Index of the newest frame that reads see. */
  appliedIndex(): number;
  /** Returns what keeps reads from this store: it waits for the base of a patch, or has lost keys. Hot. */
  storeDamage(): "unread base" | "lost keys" | undefined;
}

/** The route of a read that runs here. One object serves all reads of a mode. */
class ReadRoute {
  readonly kind = "read";
  clockMs = 0;
  count = 0;
}

/** The route of a read that joins the next question. One object serves all reads. */
class QuestionRoute {
  readonly kind = "wait";
  readonly #questions: ReadQuestions;
  #client!: RoutedClient;

  constructor(questions: ReadQuestions) {
    this.#questions = questions;
  }

  of(client: RoutedClient): Route {
    this.#client = client;
    return this;
  }

  wait(): Promise<void> {
    const client = this.#client;
    client.routing ??= new ClientRouting();
    const { routing, receivedEnd: inputEnd } = client;
    const question = this.#questions.join();
    routing.confirmation = {
      question,
      inputEnd,
      unitCount: routing.unitCount,
      needsWriter: false,
    };
    return question.ended;
  }
}

export class ReplicaReads {
  readonly #node: RoutedNode;
  readonly #config: Config;
  readonly #clock: Clock;
  readonly #redirects: Redirects;
  readonly #storeDamage: ReplicaReadsParts["storeDamage"];
  /** Undefined if the node has no link for questions. */
  readonly #questions: ReadQuestions | undefined;
  readonly #questionRoute: QuestionRoute | undefined;
  readonly confirmed = new ReadRoute();
  readonly stale = new ReadRoute();
  /** Reads that would have run here, had they been confirmed. */
  forwarded = 0;
  /** The set of which this node is a replica that has caught up. */
  #ownSet: TopologySet | undefined = undefined;
  /** Whether this node also serves the clients that have not chosen a replica. */
  #servesAll = false;

  constructor({ node, config, clock, redirects, appliedIndex, storeDamage }: ReplicaReadsParts) {
    this.#storeDamage = storeDamage;
    this.#node = node;
    this.#config = config;
    this.#clock = clock;
    this.#redirects = redirects;
    const port = node.readIndex;
    this.#questions = port && new ReadQuestions({ node, port, clock, appliedIndex });
    this.#questionRoute = this.#questions && new QuestionRoute(this.#questions);
    node.topology.onChange(() => this.#look());
    config.onChange("maxmemory-policy", () => this.#look());
    config.onChange("notify-keyspace-events", () => this.#look());
    this.#look();
  }

  /** Called when more frames are applied. */
  onApplied(): void {
    this.#questions?.onApplied();
  }

  /**
   * Returns true if the client's reads of a slot of `set` are for this replica. `isOrdinary`: the read gives the same reply on every
   * node, so a plain cluster serves it here without READONLY, too. Hot.
   */
  areHere(
    client: RoutedClient,
    slot: number,
    set: TopologySet | undefined,
    isOrdinary: boolean,
  ): boolean {
    if (set === undefined || set !== this.#ownSet) return false;
    const { routing } = client;
    if (routing?.isPeer === true) return false;
    if (!(isOrdinary && this.#servesAll) && !hasChosenReplica(client)) return false;
    // The replica may be behind an invalidation. Then the client would cache an old value for ever.
    if (client.tracker !== undefined) return false;
    // The replica may be behind the watch. Then EXEC would write a value that was made from an old one.
    if (routing?.watch?.slot === slot) return false;
    // By this replica's log the slot is moving or has left, which the topology may not show yet.
    if (this.#node.isHeld(slot)) return false;
    return this.#modeOf(client) === "stale"
      ? this.#isFresh
      : !this.#redirects.isUnderWay(client, slot);
  }

  /** Routes a read for which areHere() is true. Returns undefined if it has to be forwarded. Hot. */
  route(client: RoutedClient): Route | undefined {
    if (this.#isDamagedFor(client)) return undefined;
    if (this.#modeOf(client) === "stale") return this.stale;
    const confirmation = this.#confirmationOf(client);
    if (confirmation?.question.state === "confirmed" && !confirmation.needsWriter)
      return this.#at(confirmation.question.clockMs);
    if (confirmation !== undefined || this.#questions?.isPromising !== true) return undefined;
    const { routing } = client;
    if (routing === undefined || routing.lanes.size === 0) return this.#questionRoute!.of(client);
    // The read has to follow the client's forwarded commands: in their turn it joins them, later it waits for them.
    if (routing.isTurnOpen) return undefined;
    return { kind: "wait", wait: () => routing.lanes.values().next().value!.ended() };
  }

  /**
   * Routes a command that may read any key of this node, in a sharded cluster. It cannot be forwarded. Without a confirmation it is
   * held if `isHeld`, and otherwise runs: servesScript() then refuses its keys. REQUIRES: the client has no forwarded commands.
   */
  routeUnbound(client: RoutedClient, isHeld: boolean): Route | undefined {
    const questions = this.#questions;
    if (this.#ownSet === undefined || client.routing?.isPeer === true) return undefined;
    if (questions === undefined || this.#modeOf(client, true) === "stale") return this.stale;
    const confirmation = this.#confirmationOf(client);
    if (confirmation?.question.state === "confirmed") {
      client.routing!.heldSinceMs = 0;
      // By the log's clock, no client has been told that the key has expired.
      return this.#at(confirmation.needsWriter ? 0 : confirmation.question.clockMs);
    }
    if (confirmation === undefined && questions.isPromising) return this.#questionRoute!.of(client);
    return isHeld ? this.#hold(client) : undefined;
  }

  /** Returns true if the client's running script may read keys of the slot at this replica. */
  servesScript(client: RoutedClient, slot: number): boolean {
    const set = this.#ownSet;
    if (set === undefined || set !== this.#node.topology.value.ownerOf(slot)) return false;
    if (!hasChosenReplica(client)) return false;
    if (this.#modeOf(client) === "stale")
      return this.#node.replication.hearsWriter || this.#servesUnheard;
    const { question, inputEnd = 0 } = client.routing!.confirmation ?? {};
    if (question?.state !== "confirmed" || client.parsedEnd > inputEnd) return false;
    return question.topology!.ownerOf(slot)?.id === set.id;
  }

  /** Notes that the client's command has met damage. Returns false if that is its reply: it was not a replica's read, or cannot be forwarded. */
  leaveDamaged(client: RoutedClient): boolean {
    if (this.#ownSet === undefined) return false;
    client.routing ??= new ClientRouting();
    if (client.routing.damagedEnd === client.parsedEnd) return false;
    client.routing.damagedEnd = client.parsedEnd;
    return true;
  }

  #isDamagedFor({ routing, parsedEnd }: RoutedClient): boolean {
    if (routing?.damagedEnd === parsedEnd) return true;
    const damage = this.#storeDamage();
    // Without a writer a stale read may still get the other keys.
    return damage !== undefined && (damage === "unread base" || this.#node.replication.hearsWriter);
  }

  #at(clockMs: number): Route {
    this.confirmed.clockMs = clockMs;
    return this.confirmed;
  }

  /** Returns the client's confirmation if that covers its current request. */
  #confirmationOf(client: RoutedClient): Confirmation | undefined {
    const confirmation = client.routing?.confirmation;
    if (confirmation === undefined || client.parsedEnd > confirmation.inputEnd) return undefined;
    if (confirmation.unitCount !== client.routing!.unitCount) return undefined;
    return confirmation.question.topology === this.#node.topology.value ? confirmation : undefined;
  }

  /** Waits for a writer. After the time limit the client gets TRYAGAIN. */
  #hold(client: RoutedClient): Route {
    client.routing ??= new ClientRouting();
    const { routing } = client;
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = routing.heldSinceMs || nowMs;
    if (nowMs - sinceMs < this.#config.get("cluster-quorum-timeout")) {
      const wait = (): Promise<void> => {
        routing.heldSinceMs = sinceMs;
        return sleep(this.#clock, RETRY_MS);
      };
      return { kind: "wait", wait };
    }
    const error = (): string => {
      routing.heldSinceMs = 0;
      return UNCONFIRMED;
    };
    return { kind: "refuse", error };
  }

  /** `followsNode`: whether the node's directives apply to the read. */
  #modeOf({ routing }: RoutedClient, followsNode = routing?.isReadonly === true): ReadMode {
    if (routing?.readMode !== undefined) return routing.readMode;
    if (!followsNode) return "confirmed";
    const config = this.#config;
    if (config.get("replica-reads") === "stale") return "stale";
    const isLenient = this.#servesUnheard && !config.isSet("replica-reads");
    return isLenient && !this.#node.replication.hearsWriter ? "stale" : "confirmed";
  }

  /** An empty node has no stale data: it would report every key as missing. */
  get #servesUnheard(): boolean {
    return this.#config.get("replica-serve-stale-data") && this.#node.replication.isEmpty !== true;
  }

  /** Whether stale reads are served now. */
  get #isFresh(): boolean {
    if (this.#servesUnheard) return true;
    return this.#node.replication.hearsWriter && !this.#redirects.isWriterSought;
  }

  #look(): void {
    const { id, topology } = this.#node;
    const set = topology.value.setOf(id);
    const isReplica = set?.replicas.some((each) => each.id === id && each.health !== "loading");
    this.#ownSet = isReplica === true ? set : undefined;
    // The writer has to see the reads if it evicts by their times, or announces their misses.
    const isWatching =
      /-l[rf]u$/.test(this.#config.get("maxmemory-policy")) ||
      this.#config.getString("notify-keyspace-events")!.includes("m");
    this.#servesAll = topology.isPlain && !isWatching;
  }
}

function hasChosenReplica({ routing }: RoutedClient): boolean {
  return routing?.isReadonly === true || routing?.readMode === "stale";
}
