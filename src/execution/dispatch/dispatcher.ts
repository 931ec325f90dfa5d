/**
 * Runs one request: finds the command, makes the checks that Redis makes before any command, runs the handler as a unit of
 * the store, and resolves its interrupts.
 *
 *   request → lookup → arity → user's rights  → MULTI queue → unit { handler } ─┬─ done: counted, shown to monitors
 *                ▲                                                             └─ Interrupt: take back, wait,
 *                └────────────────────────────── run again ◄──────────────────────┘
 *
 * While a long command holds the store, commands for data wait before their unit (scripts/long-command.ts).
 * An unexpected error takes the unit back and is answered (store/units/boundary.ts). Outside of the unit it ends the connection.
 *
 * Hot: `execute` runs once per command.
 */

import type { Clock } from "../../base/clock.ts";
import { CorruptionError } from "../../base/errors.ts";
import { WritersRead } from "../../base/reply-errors.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import { LARGE_ARGUMENT_BYTES, type Request } from "../../resp/request.ts";
import type { Store } from "../../store/store.ts";
import { INTERNAL_ERROR } from "../../store/units/boundary.ts";
import {
  COLD_READ,
  DamageRefusal,
  KEEPS_CHANGING,
  PREPARING,
} from "../../store/units/interrupt.ts";
import { NO_AUTH } from "../access/authentication.ts";
import { refusalOfRights } from "../access/denials.ts";
import { NO_USER, SYSTEM_USER } from "../access/user.ts";
import type { PeerReceipts } from "../client.ts";
import { ElementsMissing } from "../clients/elements-missing.ts";
import { feedMonitors } from "../clients/monitor.ts";
import { followWrites, unwatchAll } from "../clients/watched-keys.ts";
import { FEW_ARGUMENTS_MAX, isDivided } from "../command-parts.ts";
import { TAKES_LONG } from "../command-steps.ts";
import type { Executor } from "../executor.ts";
import { refusalWhenFed } from "../following.ts";
import { refusalWhenFull } from "../full-server.ts";
import type { Handler, RunningClient, ServerContext } from "../handler.ts";
import { INTERNAL_ERROR_OUTSIDE, isCoveredByUnit, sourceOf } from "../internal-errors.ts";
import type { NodeAuthority } from "../node-authority.ts";
import { subscribedRefusal } from "../pubsub/subscribed-state.ts";
import { settleReply } from "../reply-memory.ts";
import { DEFERRED_REPLY, type Route, type Router } from "../router.ts";
import type { LongWork } from "../scripts/scripting.ts";
import { countObstacle, noteCommand } from "../statistics/sharding-obstacles.ts";
import { slowLogArguments } from "../statistics/slow-log.ts";
import type { Statistics } from "../statistics/statistics.ts";
import { placesOfKeys } from "../table/command-keys.ts";
import type { CommandNames } from "../table/command-names.ts";
import {
  type CommandSpec,
  FLAG_ADMIN,
  FLAG_FAST,
  FLAG_NO_AUTH,
  FLAG_NO_MULTI,
  FLAG_SKIP_MONITOR,
  FLAG_SKIP_SLOWLOG,
  FLAG_WRITE,
  lookup,
  lookupSubcommand,
} from "../table/command-table.ts";
import { type Effect, type ReplyEffect, WITHDRAWN_FROM_PEER } from "../withdraw-replies.ts";
import { isCrossProtocol, unknownCommand, unknownSubcommand } from "./error-text.ts";
import { noteRefusedSelect, refusalOfDatabase } from "./refused-select.ts";
import { brakeFor } from "./slot-brakes.ts";
import { loadUpcoming } from "./upcoming-keys.ts";

const NOT_IN_MULTI = "ERR Command not allowed inside a transaction";
const BASE_UNREAD =
  "TRYAGAIN this replica cannot read a value from its disk, and is behind until it can or has a copy: send the command to the primary";

export interface DispatcherOptions {
  readonly server: ServerContext;
  readonly executor: Executor;
  /** Undefined: not a node of a cluster. */
  readonly authority?: NodeAuthority | undefined;
}

/** For commands that keep their arguments. The limit of the others grows with maxmemory. */
const KEPT_ARGUMENTS_MAX = 1024 * 1024;
/** The warning about cross-protocol attacks is logged at most once in this time, as in Redis. */
const WARNING_MS = 60_000;

/** Returns true for the ROLE by which other nodes check a writer (routing/served-sets.ts). */
const isProbe = (client: RunningClient, spec: CommandSpec): boolean =>
  client.routing?.isPeer === true && spec.name === "role";

/** Returns true for a command that has run at the client's node, and that this node gets with the forwarded ones. */
const isShownBySender = (client: RunningClient, spec: CommandSpec): boolean =>
  client.routing?.isPeer === true &&
  (spec.name === "multi" || (spec.name === "unwatch" && client.lastCommand === spec));

/** Stands in for the handler of a command that runs in parts. */
const takeLong: Handler = () => {
  throw TAKES_LONG;
};

export class Dispatcher {
  readonly #server: ServerContext;
  #store: Store;
  readonly #clock: Clock;
  readonly #statistics: Statistics;
  readonly #executor: Executor;
  readonly #names: CommandNames;
  readonly #handlers: readonly (Handler | undefined)[];
  /** Undefined: not a node of a cluster, and every command runs here. */
  readonly #router: Router | undefined;
  readonly #topology: CurrentTopology | undefined;
  readonly #authority: NodeAuthority | undefined;
  slowLogMicros = 10_000;
  /** What the reply to the last command reveals. */
  effect: ReplyEffect = "none";
  #warnedMs = Number.NEGATIVE_INFINITY;
  readonly #damages = new Set<string>();

  constructor(options: DispatcherOptions) {
    this.#server = options.server;
    this.#store = options.server.store;
    this.#clock = options.server.clock;
    this.#statistics = options.server.statistics;
    this.#router = options.server.cluster?.router;
    this.#topology = options.server.cluster?.topology;
    this.#authority = options.authority;
    this.#executor = options.executor;
    this.#names = options.server.commandNames;
    this.#handlers = this.#executor.handlers;
  }

  /**
   * Runs the client's current request. Returns a promise if the request has to wait: call this again once it resolves.
   */
  execute(client: RunningClient): Promise<void> | undefined {
    try {
      const receipts = client.routing?.receipts;
      return receipts === undefined
        ? this.#execute(client)
        : this.#executeForPeer(client, receipts);
    } catch (error) {
      // The reply may be missing or half written, and the command may have run.
      this.#store.boundary.contain(error, { work: client.lastCommand?.name ?? "request" });
      client.work.abandon();
      client.kill();
      return undefined;
    }
  }

  #executeForPeer(client: RunningClient, receipts: PeerReceipts): Promise<void> | undefined {
    const start = client.reply.length;
    if (receipts.mustDefer) client.routing!.isDeferring = true;
    const wait = receipts.isFenced() ? this.#refuseFenced(client) : this.#execute(client);
    if (wait === undefined) receipts.onAnswered(start);
    return wait;
  }

  /** Refuses another node's request, whatever it has waited for. Its watches stay: that node takes them for whole. */
  #refuseFenced(client: RunningClient): undefined {
    this.effect = "none";
    this.#server.scripts.longOf(client)?.takeBack();
    this.#server.clients.forgetPaused(client);
    client.transaction = undefined;
    client.heldSinceMs = 0;
    client.work.abandon();
    client.reply.raw(WITHDRAWN_FROM_PEER.read);
  }

  #execute(client: RunningClient): Promise<void> | undefined {
    const long = this.#server.scripts.longOf(client);
    this.effect = "none";
    if (long !== undefined && this.#missesQuorum(client, long))
      return this.#awaitQuorum(client, long);
    // Before all checks: they were made when the unit began, and its commands may have changed their result.
    if (long !== undefined && this.#isAnswerDue(client, long))
      return this.#run(client, client.lastCommand!, long);
    const { routing } = client;
    if (routing !== undefined && this.#router !== undefined) {
      // Before all checks: another node has run the request, so its reply counts even if this node would now refuse it.
      if (routing.answer !== undefined) return this.#giveAnswer(this.#router, client);
      if (client.outbox.position >= routing.creditEnd) routing.isDeferring = true;
      // A transaction that has begun is not deferred in part.
      if (routing.isDeferring && client.transaction === undefined) return this.#defer(client);
    }
    const spec = this.#specOf(client);
    if (spec === undefined) return undefined;
    if (client.transaction?.spilled !== undefined && spec.name === "exec")
      return this.#loadTransaction(client, spec);
    const route = this.#router?.route(client, spec);
    if (route === undefined) return this.#runHere(client, spec);
    return route.kind === "read"
      ? this.#runAtReplica(client, spec, route)
      : this.#follow(client, spec, route);
  }

  #loadTransaction(client: RunningClient, spec: CommandSpec): Promise<void> | undefined {
    const { work, transaction } = client;
    if (work.memoryRefusal === undefined) return work.afterMemory(transaction!.spilled!.load());
    return this.#reject(client, spec, work.memoryRefusal.reply);
  }

  /** Answers a request whose arguments were skipped. */
  refuseSkipped(client: RunningClient, error: string): void {
    const start = client.reply.length;
    this.effect = "none";
    this.#refuse(client, error);
    client.routing?.receipts?.onAnswered(start);
  }

  #runAtReplica(
    client: RunningClient,
    spec: CommandSpec,
    route: Extract<Route, { kind: "read" }>,
  ): Promise<void> | undefined {
    const store = this.#store;
    const { nowMs } = store;
    if (route.clockMs > nowMs && store.replica !== undefined) store.nowMs = route.clockMs;
    store.forwardsExpired = route.clockMs > 0;
    try {
      const wait = this.#runHere(client, spec);
      if (wait === undefined) route.count++;
      return wait;
    } finally {
      store.nowMs = nowMs;
      store.forwardsExpired = false;
    }
  }

  #runHere(client: RunningClient, spec: CommandSpec): Promise<void> | undefined {
    if (this.#isRefusingWrites && this.#refuseWrite(client, spec)) return undefined;
    const busy = this.#refusalWhenBusy(client, spec);
    if (busy !== undefined && !isProbe(client, spec)) return this.#reject(client, spec, busy);
    if (client.transaction !== undefined && !spec.isUnqueued) {
      return this.#queue(client, spec);
    }
    return this.#runOrWait(client, spec);
  }

  #runOrWait(client: RunningClient, spec: CommandSpec): Promise<void> | undefined {
    const held = this.#server.scripts.long?.waitOf(spec) ?? this.#hold(client, spec);
    if (held === undefined) return this.#run(client, spec, undefined);
    return typeof held === "string" ? this.#reject(client, spec, held) : this.#wait(client, held);
  }

  #refusalWhenBusy(client: RunningClient, spec: CommandSpec): string | undefined {
    const { loading, scripts } = this.#server;
    return loading?.refusalOf(client, spec) ?? scripts.long?.refusalOf(client, spec);
  }

  /** Returns `held`, unless the request is another node's and is deferred instead. A watch would not outlast that. */
  #wait(client: RunningClient, held: Promise<void>): Promise<void> | undefined {
    const { routing, watchedKeys, isWatchBroken } = client;
    if (routing?.defersWaits !== true || watchedKeys.size > 0 || isWatchBroken)
      return awaitAdmission(client, held);
    this.#server.clients.forgetPaused(client);
    routing.isDeferring = true;
    client.transaction = undefined;
    return this.#defer(client);
  }

  /** Hands another node's request back. It has not run, and counts in no statistics. */
  #defer(client: RunningClient): undefined {
    client.heldSinceMs = 0;
    client.work.abandon();
    client.reply.raw(DEFERRED_REPLY);
  }

  #missesQuorum(client: RunningClient, long: LongWork): boolean {
    if (!long.isComplete || long.isRevoked || this.#authority?.isQuorumSilent !== true)
      return false;
    return this.#effectOf(client, client.lastCommand!) === "write";
  }

  /** The unit stays open. Its own last step may have kept the quorum from being heard, and would do so in each further run. */
  #awaitQuorum(client: RunningClient, long: LongWork): Promise<void> | undefined {
    const held = this.#authority!.admit(client) ?? this.#store.nextTurn();
    if (typeof held !== "string") return held;
    long.takeBack();
    return this.#reject(client, client.lastCommand!, held);
  }

  /** Returns true if the client's long command is over. Takes it back instead if this node may no longer write. */
  #isAnswerDue(client: RunningClient, long: LongWork): boolean {
    if (!long.isOver) return false;
    if (!long.isComplete) return true;
    const effect = this.#effectOf(client, client.lastCommand!);
    if (long.isRevoked || (effect === "write" && this.#authority?.admit(client) !== undefined)) {
      long.takeBack();
      return false;
    }
    this.effect = replyEffectOf(client, client.lastCommand!, effect);
    return true;
  }

  /** Runs a command that has passed all checks, or answers the `long` one, and counts it. */
  #run(
    client: RunningClient,
    spec: CommandSpec,
    long: LongWork | undefined,
  ): Promise<void> | undefined {
    const { reply, request } = client;
    const start = reply.length;
    const isTimed = this.#statistics.beginCall(spec.id, spec.isSlow);
    const startMicros = isTimed ? this.#clock.monotonicMicros() - (long?.elapsedMs ?? 0) * 1000 : 0;
    const isPlain = this.#topology?.isPlain === true;
    if (isPlain) noteCommand(this.#server, client, spec);
    const isWhole = request.count <= FEW_ARGUMENTS_MAX || !isDivided(spec, request);
    const wait =
      long === undefined
        ? this.#runUnit(client, isWhole ? this.#handlers[spec.id]! : takeLong, start)
        : this.#answerLong(client, long);
    if (wait !== undefined) {
      this.#statistics.calls[spec.id]!--;
      this.#statistics.commands--;
      return wait;
    }
    if (isPlain) countObstacle(this.#server, client, spec);
    const database =
      this.#executor.ran === undefined ? client.database : this.#accountTransaction(client);
    if (isTimed) {
      const micros = this.#clock.monotonicMicros() - startMicros;
      this.#endTimed(client, spec, request, micros);
    }
    if (reply.isErrorAt(start)) {
      this.#countError(spec, reply.lineAt(start));
      if (spec.name === "select") noteRefusedSelect(client);
    }
    if (this.#server.clients.isMonitored) this.#feedMonitors(client, spec, request, database);
    if (client.replyMode.isSilent) client.dropReply(start);
    return undefined;
  }

  /** Whether the store is full, or takes the writes of a feed alone. */
  get #isRefusingWrites(): boolean {
    const { housekeeping, feeds } = this.#store;
    return housekeeping.refusal !== undefined || feeds.sources.isReadOnly;
  }

  /** Returns true if the command is refused. The writes of a script are checked when it calls them. */
  #refuseWrite(client: RunningClient, spec: CommandSpec): boolean {
    const specs = spec.name === "exec" ? (client.transaction?.specs ?? []) : [spec];
    for (const each of specs) {
      const reason =
        (client.isFeed ? undefined : refusalWhenFed(this.#store, each)) ??
        refusalWhenFull(this.#store.housekeeping, each);
      if (reason === undefined) continue;
      this.#reject(client, spec, reason);
      return true;
    }
    return false;
  }

  adopt(store: Store): void {
    this.#store = store;
  }

  /** Counts the commands of an EXEC that has run to its end, and shows them to monitors. Returns the database that it ended in. */
  #accountTransaction(client: RunningClient): number {
    const { specs, requests, micros, errors, databases } = this.#executor.ran!;
    this.#executor.ran = undefined;
    for (let i = 0; i < specs.length; i++) {
      const spec = specs[i]!;
      const error = errors[i];
      if (this.#statistics.beginCall(spec.id, spec.isSlow)) {
        this.#endTimed(client, spec, requests.at(i), micros[i]!);
      }
      if (error !== undefined) this.#countError(spec, error);
      if (this.#server.clients.isMonitored)
        this.#feedMonitors(client, spec, requests.at(i), databases[i]);
    }
    return databases[specs.length - 1] ?? client.database;
  }

  #feedMonitors(
    client: RunningClient,
    spec: CommandSpec,
    request: Request,
    database = client.database,
  ): void {
    if (spec.has(FLAG_SKIP_MONITOR | FLAG_ADMIN) || isProbe(client, spec)) return;
    if (this.#topology?.isPlain === true && isShownBySender(client, spec)) return;
    // Shown when it began to wait.
    if (this.#server.blockedClients.isWaiting(client)) return;
    // A replica's store has the time of its last frame, and that of a gateway has none.
    const { replica, pipeline, nowMs: logMs } = this.#store;
    const nowMs = replica ? this.#server.clock.wallMs() : pipeline.time.timestampAt(logMs);
    feedMonitors(this.#server, { address: client.address, database }, request, nowMs);
  }

  /** Finds and checks the command. Returns undefined if it is refused; the error has then been replied. */
  #specOf(client: RunningClient): CommandSpec | undefined {
    const isKnown = !this.#names.areChanged || this.#restoreName(client);
    const request = client.request;
    if (request.starts[0]! < 0) request.materialize();
    let spec = isKnown ? lookup(request.bytes, request.starts[0]!, request.ends[0]!) : undefined;
    if (spec?.isContainer && request.count > 1) {
      if (request.starts[1]! < 0) request.materialize();
      const sub = lookupSubcommand(spec, request.bytes, request.starts[1]!, request.ends[1]!);
      if (sub === undefined) {
        client.lastCommand = undefined;
        return this.#refuse(client, unknownSubcommand(client));
      }
      spec = sub;
    }
    client.lastCommand = spec;
    if (spec === undefined) {
      if (isCrossProtocol(request)) return this.#closeCrossProtocol(client);
      return this.#refuse(client, unknownCommand(client));
    }
    return this.#check(client, spec);
  }

  #check(client: RunningClient, spec: CommandSpec): CommandSpec | undefined {
    const { request } = client;
    if (!spec.acceptsArity(request.count) || this.#handlers[spec.id] === undefined) {
      return this.#reject(client, spec, `ERR wrong number of arguments for '${spec.name}' command`);
    }
    // These commands process an argument in one go: a very long one would hold up all clients.
    if (request.large.length > 0 && !spec.takesLongArguments) {
      const error = `ERR an argument of '${spec.name}' is too long: it has at most ${LARGE_ARGUMENT_BYTES} bytes`;
      return this.#reject(client, spec, error);
    }
    if (request.count > KEPT_ARGUMENTS_MAX && spec.keepsArguments) {
      const error = `ERR '${spec.name}' has at most ${KEPT_ARGUMENTS_MAX} arguments: send several commands`;
      return this.#reject(client, spec, error);
    }
    const { user } = client;
    if (user === NO_USER && !spec.has(FLAG_NO_AUTH)) return this.#reject(client, spec, NO_AUTH);
    if (client.transaction !== undefined && spec.has(FLAG_NO_MULTI)) {
      return this.#reject(client, spec, NOT_IN_MULTI);
    }
    if (!user.isUnrestricted) {
      const denial = refusalOfRights(client.context, spec, request, "client");
      if (denial !== undefined) return this.#reject(client, spec, denial);
    }
    let refusal = client.subscriber && subscribedRefusal(client, spec);
    if (client.selection !== undefined || client.transaction !== undefined)
      refusal ??= refusalOfDatabase(client, spec);
    return refusal === undefined ? spec : this.#reject(client, spec, refusal);
  }

  /** Returns false if the name is unknown after rename-command. Another node has done this for the requests that it forwards. */
  #restoreName(client: RunningClient): boolean {
    if (client.routing?.isPeer === true) return true;
    const request = this.#names.restore(client.request);
    if (request !== undefined) client.request = request;
    // An AOF or a master uses the original names for the commands that it has rewritten.
    return request !== undefined || client.user === SYSTEM_USER;
  }

  /** Refuses a command that exists. If it is EXEC, the transaction ends. */
  #reject(client: RunningClient, spec: CommandSpec, error: string): undefined {
    this.#statistics.rejected[spec.id]!++;
    if (spec.name === "select") noteRefusedSelect(client);
    if (spec.name !== "exec") return this.#refuse(client, error);
    this.#refuse(
      client,
      `EXECABORT Transaction discarded because of: ${error.replace(/^ERR /, "")}`,
    );
    if (this.#server.clients.isMonitored) this.#feedMonitors(client, spec, client.request);
    this.#discard(client);
    return undefined;
  }

  #giveAnswer(router: Router, client: RunningClient): undefined {
    client.work.abandon();
    router.giveAnswer(client);
    if (client.tracker !== undefined) this.#server.tracking.stageLateReply(client);
  }

  /** Handles a command that does not run here now. Returns a promise if it has to wait. */
  #follow(
    client: RunningClient,
    spec: CommandSpec,
    route: Exclude<Route, { kind: "read" }>,
  ): Promise<void> | undefined {
    // The command may have waited for this node to accept writes. That wait is over.
    if (route.kind !== "wait") client.heldSinceMs = 0;
    switch (route.kind) {
      case "wait":
        return awaitAdmission(client, route.wait());
      case "queue":
        return this.#queue(client, spec);
      case "void":
        return this.#void(client);
      case "refuse":
        return this.#redirect(client, spec, route.error());
      case "settle": {
        const isPlain = this.#server.cluster!.topology.isPlain;
        // All nodes are paused. At the writer the command would be given up after some time, as a write in doubt.
        const paused = isPlain ? this.#pause(client, spec) : undefined;
        const held = paused ?? this.#awaitWindow(client, spec, route.setId);
        if (typeof held === "string") return this.#redirect(client, spec, held);
        if (held !== undefined) return awaitAdmission(client, held);
        if (client.tracker !== undefined) this.#server.tracking.stageForwardedRead(client, spec);
        const wait = isPlain ? this.#settleCounted(client, spec, route) : route.settle();
        if (wait === undefined) client.work.abandon();
        return wait;
      }
    }
  }

  #awaitWindow(
    client: RunningClient,
    spec: CommandSpec,
    setId?: string,
  ): Promise<void> | string | undefined {
    const isLong = client.work.heldBytes > 0 && setId !== undefined && mayWrite(client, spec);
    return isLong ? this.#router!.awaitWindow(client, setId) : undefined;
  }

  /**
   * Forwards a command, and counts it with the time that this node has spent on it. A node of a plain cluster stands for the whole
   * server, so its statistics show all commands of its clients.
   */
  #settleCounted(
    client: RunningClient,
    spec: CommandSpec,
    route: Extract<Route, { kind: "settle" }>,
  ): Promise<void> | undefined {
    const statistics = this.#statistics;
    if (client.transaction !== undefined)
      for (const { id, isSlow } of client.transaction.specs) statistics.beginCall(id, isSlow);
    if (!statistics.beginCall(spec.id, spec.isSlow)) return route.settle();
    const startMicros = this.#clock.monotonicMicros();
    const wait = route.settle();
    statistics.endCall(spec.id, spec.isSlow, this.#clock.monotonicMicros() - startMicros);
    return wait;
  }

  /** Answers nil to an EXEC whose watched keys may have changed at another node. */
  #void(client: RunningClient): undefined {
    client.work.abandon();
    this.#discard(client);
    const start = client.reply.length;
    client.reply.nullArray();
    if (this.#server.clients.isMonitored)
      this.#feedMonitors(client, client.lastCommand!, client.request);
    if (client.replyMode.isSilent) client.dropReply(start);
  }

  /** Refuses a command whose keys are at another node. If it is EXEC, the transaction ends. */
  #redirect(client: RunningClient, spec: CommandSpec, error: string): undefined {
    this.#statistics.rejected[spec.id]!++;
    if (spec.name === "select") noteRefusedSelect(client, true);
    this.#refuse(client, error);
    if (spec.name === "exec") this.#discard(client);
    return undefined;
  }

  #discard(client: RunningClient): void {
    client.transaction = undefined;
    unwatchAll(this.#server, client);
  }

  #closeCrossProtocol(client: RunningClient): undefined {
    client.kill();
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#warnedMs < WARNING_MS) return undefined;
    this.#warnedMs = nowMs;
    this.#server.logger.warn(
      { address: client.address },
      "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to dkv. " +
        "This is likely due to an attacker attempting to use Cross Protocol Scripting to compromise your instance. Connection aborted.",
    );
    return undefined;
  }

  /**
   * Answers an error to a command that does not run, or does not run again. Drops what was prepared for the command, so that
   * the next one does not get it.
   */
  #refuse(client: RunningClient, error: string): undefined {
    const start = client.reply.length;
    client.transaction?.fail();
    client.reply.error(refusalText(client, error));
    client.work.abandon();
    this.#statistics.countError(client.reply.lineAt(start));
    if (client.replyMode.isSilent) client.dropReply(start);
    return undefined;
  }

  #queue(client: RunningClient, spec: CommandSpec): Promise<void> | undefined {
    const { transaction, request, work } = client;
    const { account } = this.#server;
    if (work.memoryRefusal !== undefined)
      return this.#reject(client, spec, work.memoryRefusal.reply);
    const missing = transaction!.missingBytes(request, account, work);
    if (missing > 0 && !account.couldFit(work, missing)) {
      const error = `OOM the transaction needs more memory than maxmemory leaves for it (${account.holderBytesMax} bytes for all clients), and none of it will run: divide it, or raise maxmemory`;
      return this.#reject(client, spec, error);
    }
    work.queuedBytes += missing;
    const wait = account.take(work, missing);
    if (wait !== undefined) return work.afterMemory(wait);
    transaction!.add(spec, request);
    const start = client.reply.length;
    client.reply.simple("QUEUED");
    if (client.replyMode.isSilent) client.dropReply(start);
    return undefined;
  }

  /**
   * Returns a promise if the command has to wait before it runs here, the text of the error if it may not run, and undefined
   * if it may run now.
   */
  #hold(client: RunningClient, spec: CommandSpec): Promise<void> | string | undefined {
    const paused = this.#pause(client, spec);
    if (paused !== undefined) return paused;
    const { throttled } = this.#store.housekeeping;
    if (throttled !== undefined && mayWrite(client, spec))
      return this.#server.latency.time("write-throttle", throttled);
    if (this.#authority === undefined) return undefined;
    const { brakes } = this.#store.slots;
    if (brakes.length > 0) {
      const brake = brakeFor(brakes, client, spec, this.#server.config.get("cluster-slot-hash"));
      if (brake !== undefined) return brake.released;
    }
    const effect = this.#effectOf(client, spec);
    if (effect === "none") return undefined;
    const suspension = this.#authority.suspension ?? this.#heldFor(spec);
    if (suspension !== undefined) return suspension;
    // EXEC writes nothing if a watched key has changed. FINALIZE has written already, so NOREPLICAS would be untrue.
    const isExempt = spec.raisesFormat || (spec.name === "exec" && client.isWatchBroken);
    const held =
      effect === "write" && !isExempt ? this.#authority.admit(client) : this.#authority.admitRead();
    if (held === undefined) this.effect = replyEffectOf(client, spec, effect);
    return held;
  }

  /** A replica holds its store while it indexes a long frame. At an unread base it has a part of a frame for long. */
  #heldFor(spec: CommandSpec): Promise<void> | string | undefined {
    if (this.#store.replica?.unreadBase !== undefined && !spec.runsBesideHold) return BASE_UNREAD;
    const { released } = this.#store.hold;
    return released === undefined || spec.runsBesideHold ? undefined : released;
  }

  #effectOf(client: RunningClient, spec: CommandSpec): Effect {
    if (spec.name === "exec") {
      // A transaction with an error is not forwarded: the replica discards it, with the error of a writer.
      const isDiscarded = client.transaction?.isDirty === true && this.#store.replica !== undefined;
      return mayWrite(client, spec) && !isDiscarded ? "write" : "read";
    }
    // A script without keys runs on a replica, too, which refuses its writes. A change of indexes only asks the writers.
    if (
      spec.mayWrite &&
      (!spec.has(FLAG_WRITE) || (spec.changesIndexes && this.#topology?.isPlain === false)) &&
      this.#store.replica !== undefined &&
      placesOfKeys(spec, client.request).length === 0
    )
      return "read";
    return spec.raisesFormat && client.work.hasPrepared(spec.name) ? "write" : spec.effect;
  }

  /** Returns a promise if CLIENT PAUSE holds the command back. */
  #pause(client: RunningClient, spec: CommandSpec): Promise<void> | undefined {
    const clients = this.#server.clients;
    if (clients.pausedUntilMs === 0) return undefined;
    if (spec.ignoresPause || client.isClosing) return undefined;
    // A node's questions share one session. Its CLIENT UNPAUSE would wait for one that is held.
    if (client.routing?.isNodeAsking === true && this.#topology!.isPlain) return undefined;
    const isHeld = clients.pausesReads || mayWrite(client, spec) || spec.isPublishing;
    return isHeld ? clients.unpaused(client) : undefined;
  }

  /**
   * Runs a handler as one unit, and again after each interrupt that is resolved at once. Returns a promise if the command has
   * to wait.
   */
  #runUnit(client: RunningClient, handler: Handler, start: number): Promise<void> | undefined {
    const store = this.#store;
    const { database, user } = client;
    client.work.replyStart = start;
    for (;;) {
      store.database = database;
      store.beginUnit(client.work, client.lastCommand!.has(FLAG_WRITE));
      try {
        this.#executor.call(client, handler, start);
        // The reply of a command that goes on to wait is replaced.
        if (client.routing !== undefined && client.missingAfterWrite === undefined)
          client.routing.receipts?.log(start);
        store.endUnit();
        break;
      } catch (error) {
        store.abortUnit(error);
        client.missingAfterWrite = undefined;
        client.database = database;
        this.#server.users.restore(client, user);
        this.#server.broker.takeBack();
        client.reply.truncate(start);
        this.#executor.ran = undefined;
        if (this.#isForWriter(client, error)) return this.#routeAgain(client);
        if (this.#answerAborted(client, error)) return undefined;
        const wait = this.#waitFor(error, client);
        if (wait !== undefined) return wait;
      }
    }
    const missing = client.missingAfterWrite;
    if (missing === undefined) return this.#endCommand(client, database);
    client.missingAfterWrite = undefined;
    client.reply.truncate(start);
    return this.#answerAborted(client, missing) ? undefined : this.#block(client, missing);
  }

  #answerLong(client: RunningClient, long: LongWork): Promise<void> | undefined {
    const error = long.answer();
    if (error === undefined) return this.#endCommand(client, long.database);
    if (this.#isForWriter(client, error)) return this.#routeAgain(client);
    this.#answerAborted(client, error);
    return undefined;
  }

  /** Returns true if `error` has ended a read at a replica that the writer can answer. */
  #isForWriter(client: RunningClient, error: unknown): boolean {
    if (error === KEEPS_CHANGING) return this.#router?.canForward(client) === true;
    if (error instanceof CorruptionError) this.#noteDamage(error);
    else if (!(error instanceof DamageRefusal)) return error instanceof WritersRead;
    return this.#router?.leaveDamaged(client) === true;
  }

  /** Gives up a read at a replica that the writer has to answer. */
  #routeAgain(client: RunningClient): Promise<void> {
    client.work.abandon();
    this.#router!.leaveToWriter(client);
    return Promise.resolve();
  }

  /** Called after the command's unit has ended. `database` is the client's before the command. */
  #endCommand(client: RunningClient, database: number): undefined {
    // Another node names the database of each unit. A SELECT in one must not reach those that are queued behind it.
    if (client.database !== database && client.routing?.isPeer === true) client.database = database;
    if (client.work.replyBytes > 0) settleReply(client.context);
    client.work.clear();
    return undefined;
  }

  /** Answers a command that does not run again after `error`. Returns false for all others. */
  #answerAborted(client: RunningClient, error: unknown): boolean {
    if (error instanceof ElementsMissing) {
      const peerWait = client.routing?.peerWait;
      if (peerWait === undefined) return false;
      this.effect = "read";
      client.reply.simple(peerWait.onMissing(error));
      followWrites(this.#server);
    } else if (this.#store.isInterrupt(error)) {
      return false;
    } else {
      this.#answerFailed(client, error);
    }
    client.work.abandon();
    return true;
  }

  #answerFailed(client: RunningClient, error: unknown): void {
    const refusal = this.#store.boundary.refusalOf(
      error,
      client.work.source ?? sourceOf(client.context),
    );
    const isInternal = refusal === INTERNAL_ERROR;
    const isInDoubt = isInternal && !isCoveredByUnit(client);
    // The error may have passed through Lua.
    if (isInternal) this.#server.scripts.engines.clear();
    if (isInDoubt) client.isClosing = true;
    // An open transaction ends, whether the command was its EXEC or has opened it.
    if (client.transaction !== undefined) this.#discard(client);
    client.reply.error(isInDoubt ? INTERNAL_ERROR_OUTSIDE : refusalText(client, refusal.reply));
  }

  /** Logs damaged data that a command needs, each place once, and has its table verified. */
  #noteDamage(error: CorruptionError): void {
    if (!this.#damages.has(error.message)) {
      this.#damages.add(error.message);
      this.#server.logger.error({ error }, "a command needs data that is damaged on the disk");
    }
    this.#store.housekeeping.health.suspect(error.path);
  }

  #waitFor(interrupt: unknown, client: RunningClient): Promise<void> | undefined {
    if (interrupt === PREPARING) return client.work.finish();
    if (interrupt === TAKES_LONG) return this.#server.scripts.runInSlices(client);
    if (interrupt instanceof ElementsMissing) return this.#block(client, interrupt);
    if (interrupt === COLD_READ) return loadUpcoming(this.#store, client);
    return this.#store.resolve(interrupt);
  }

  /** The client waits for elements. */
  #block(client: RunningClient, missing: ElementsMissing): Promise<void> {
    const { clients, blockedClients } = this.#server;
    client.work.abandon();
    if (clients.isMonitored) this.#feedMonitors(client, client.lastCommand!, client.request);
    if (this.#topology?.isPlain === true) countObstacle(this.#server, client, client.lastCommand!);
    const wait = blockedClients.wait(client, missing);
    followWrites(this.#server);
    return wait;
  }

  #endTimed(client: RunningClient, spec: CommandSpec, request: Request, micros: number): void {
    this.#statistics.endCall(spec.id, spec.isSlow, micros);
    const { config, latency, slowLog } = this.#server;
    if (latency.thresholdMs > 0 && micros >= latency.thresholdMs * 1000) {
      const event = spec.has(FLAG_FAST) ? "fast-command" : "command";
      latency.note(event, micros / 1000);
    }
    const threshold = this.slowLogMicros;
    if (threshold < 0 || micros < threshold || spec.has(FLAG_SKIP_SLOWLOG)) return;
    if (isProbe(client, spec)) return;
    slowLog.add(
      {
        time: Math.floor(this.#clock.wallMs() / 1000),
        micros: Math.round(micros),
        args: slowLogArguments(request, config),
        address: client.address,
        clientName: client.name,
      },
      config.get("slowlog-max-len"),
    );
  }

  #countError(spec: CommandSpec, line: string): void {
    this.#statistics.failed[spec.id]!++;
    this.#statistics.countError(line);
  }
}

const awaitAdmission = (client: RunningClient, wait: Promise<void>): Promise<void> => {
  client.awaitsAdmission = true;
  return wait;
};

const refusalText = ({ work }: RunningClient, error: string): string =>
  work.isInDoubt
    ? `UNKNOWN other replica sets may have the change, and then all get it; repeat the command. This node has refused it: ${error}`
    : error;

const outlastsUnit = (spec: CommandSpec): boolean =>
  spec.actsBeyondUnit || spec.changesConnection || spec.needsOwnConnection;

/** Another node decides for itself which of its commands it repeats. */
const replyEffectOf = (client: RunningClient, spec: CommandSpec, effect: Effect): ReplyEffect => {
  const isBeyond =
    spec.name === "exec"
      ? client.transaction?.specs.some(outlastsUnit) === true
      : effect === "write" && (spec.actsBeyondUnit || spec.raisesFormat || client.work.isInDoubt);
  return isBeyond && client.routing?.isPeer !== true ? "beyond" : effect;
};

/** Whether the command is a write, or an EXEC with a write. */
const mayWrite = (client: RunningClient, spec: CommandSpec): boolean => {
  if (spec.name !== "exec") return spec.mayWrite;
  return client.transaction?.specs.some((each) => each.mayWrite) ?? false;
};
