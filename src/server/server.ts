/**
 * The RESP server. It builds its parts, keeps the sessions, sends replies once their frames are committed, and stops without
 * losing replies.
 *
 *   Listeners → Session per connection → Dispatcher → Store;   Store.committed grows → gated sessions send
 */

import { xxh64 } from "../base/bytes/checksum.ts";
import { type Clock, sleep, type Timer } from "../base/clock.ts";
import type { SpillFile } from "../base/disk/spill-file.ts";
import type { Logger } from "../base/logger.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { ProcessMemory } from "../base/memory/process-memory.ts";
import type { TlsCredentials } from "../base/net/tls-credentials.ts";
import type { Host } from "../base/process/host.ts";
import type { SocketRing } from "../base/ring/socket-ring.ts";
import { slotOfName } from "../base/slots/slot.ts";
import { refusalOfFormat } from "../cluster/format-gate.ts";
import { COMMAND_HANDLERS } from "../commands/all.ts";
import { clientLine } from "../commands/connection/client-line.ts";
import type { Config } from "../config/config.ts";
import { DenialLog } from "../execution/access/denial-log.ts";
import type { User } from "../execution/access/user.ts";
import { Users } from "../execution/access/users.ts";
import { BlockedClients } from "../execution/clients/blocked-clients.ts";
import { ClientRegistry, firstClientId } from "../execution/clients/client-registry.ts";
import { followWrites, WatchedKeys } from "../execution/clients/watched-keys.ts";
import type { ClusterContext } from "../execution/cluster-context.ts";
import { Dispatcher } from "../execution/dispatch/dispatcher.ts";
import { Executor } from "../execution/executor.ts";
import type { ServerContext } from "../execution/handler.ts";
import { NodeAuthority } from "../execution/node-authority.ts";
import type { KeyEvents } from "../execution/pubsub/key-events.ts";
import { type DumpWriter, Saves } from "../execution/saves.ts";
import { ScriptRunner } from "../execution/scripts/script-runner.ts";
import { SentinelFollowers } from "../execution/shown-role.ts";
import { LatencyMonitor } from "../execution/statistics/latency-monitor.ts";
import { MemoryGauge } from "../execution/statistics/memory-gauge.ts";
import { SlowLog } from "../execution/statistics/slow-log.ts";
import { Statistics } from "../execution/statistics/statistics.ts";
import { CommandNames } from "../execution/table/command-names.ts";
import { Trials } from "../execution/trials.ts";
import { ClusterKeys } from "../routing/cluster-keys.ts";
import { ClusterRouter } from "../routing/cluster-router.ts";
import { clientsGone } from "../routing/departure.ts";
import type { ForwardUnit, RoutedNode } from "../routing/forward-unit.ts";
import { NodeQuestions } from "../routing/node-questions.ts";
import type { MessageMesh } from "../routing/pubsub/message-mesh.ts";
import { ReadAnswers } from "../routing/reads/read-answers.ts";
import { SharedState } from "../routing/shared-state/shared-state.ts";
import { VersionSpread } from "../routing/version-spread.ts";
import type { Store } from "../store/store.ts";
import { BatchHost } from "./batch-host.ts";
import { ClientEviction } from "./client-eviction.ts";
import { ClientLimits } from "./client-limits.ts";
import { KeyPreview } from "./key-preview.ts";
import { LocalClient } from "./local-client.ts";
import { makeMessaging, startMessaging } from "./messaging.ts";
import { MigrateLinkPool } from "./migrate-links.ts";
import { OwnDoubts } from "./own-doubts.ts";
import { Fences } from "./peers/fences.ts";
import { NodeVisit, type NodeVisitParts } from "./peers/node-visit.ts";
import { OutcomeSearch } from "./peers/outcome-search.ts";
import { PeerLink } from "./peers/peer-link.ts";
import { ConnectionAdmission } from "./ports/admission.ts";
import { Listeners, type SessionFactory } from "./ports/listeners.ts";
import { Session } from "./session/session.ts";
import { Spiller } from "./session/spiller.ts";
import { StalledClients } from "./session/stalled-clients.ts";
import { applyEncodingLimits, followSettings } from "./settings.ts";
import { StallWatch } from "./stall-watch.ts";
import { TroubleLog } from "./trouble-log.ts";

export interface ServerOptions {
  readonly account: MemoryAccount;
  readonly config: Config;
  readonly store: Store;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly host: Host;
  readonly processMemory: ProcessMemory;
  /** Undefined: the bytes of waiting clients stay in memory. */
  readonly spill?: SpillFile | undefined;
  readonly runId: string;
  /** Undefined: not a node of a cluster. */
  readonly cluster?: RoutedNode;
  /** Serves the clients' sockets; `clock` is then the ring's. Undefined: the runtime serves them. */
  readonly ring?: SocketRing | undefined;
  /** Undefined: nothing uses TLS. */
  readonly tls?: TlsCredentials | undefined;
  /** Undefined: SYNC is refused. */
  readonly rdbSender?: ServerContext["rdbSender"];
  /** Undefined: SAVE and BGSAVE write no file. */
  readonly dumpWriter?: DumpWriter<ServerContext>;
  /** Replaces Bun.listen in simulations. */
  readonly listen?: typeof Bun.listen;
  /** Called for each chunk from a client, and for each unit that is forwarded for one. */
  onInput?(): void;
  onShutdown(): void;
  onFatal(error: Error): void;
}

const TICK_MS = 1000;
const DRAIN_MS_MAX = 5000;
const DRAIN_POLL_MS = 5;

export class Server {
  readonly #options: ServerOptions;
  readonly #context: ServerContext;
  readonly #dispatcher: Dispatcher;
  readonly #host: BatchHost;
  readonly #clients = new ClientRegistry<Session>();
  readonly #limits: ClientLimits;
  /** Undefined if this is not a node of a cluster: every command may run, and every committed reply may leave. */
  readonly #authority: NodeAuthority | undefined;
  /** All sessions, also those of other nodes' clients and of HTTP clients. */
  readonly #sessions = new Set<Session>();
  readonly admission: ConnectionAdmission;
  readonly stalls: StallWatch;
  readonly #listeners: Listeners;
  readonly #stalled: StalledClients;
  readonly #eviction: ClientEviction;
  readonly #troubles: TroubleLog;
  readonly #migrateLinks: MigrateLinkPool;
  readonly #ticker: Timer;
  readonly #spread: VersionSpread | undefined;
  readonly #router: ClusterRouter | undefined;
  readonly #readAnswers: ReadAnswers | undefined;
  readonly #mesh: MessageMesh | undefined;
  readonly #fences = new Fences(() => this.#context.store.log.epoch);
  readonly #keptReplies = { bytes: 0 };
  readonly #outcomes: OutcomeSearch;
  readonly #doubts: OwnDoubts | undefined;
  /** Executes units that routing sends to this node itself. */
  #loopback: PeerLink | undefined = undefined;
  #nextId = 1;
  #isStopping = false;

  constructor(options: ServerOptions) {
    this.#options = options;
    const { config, store, clock, logger, cluster: node } = options;
    const statistics = new Statistics(clock.wallMs());
    const blockedClients = new BlockedClients(clock, statistics);
    const executor = new Executor(clock, COMMAND_HANDLERS);
    const scripts = new ScriptRunner(executor, clock, config);
    this.#spread = node && new VersionSpread(node, scripts.functions);
    const access = this.#makeAccess(statistics);
    this.#router = node && this.#makeRouter(node, { blockedClients, scripts, ...access });
    this.#limits = new ClientLimits({ ...options, statistics });
    this.#migrateLinks = new MigrateLinkPool(options);
    const messaging = this.#makeMessaging();
    const shared = node && this.#makeSharedState(node, messaging.keyEvents, scripts);
    this.#context = {
      config,
      commandNames: new CommandNames(config.renamedCommands),
      store,
      loading: undefined,
      following: undefined,
      clock,
      logger,
      statistics,
      limits: this.#limits,
      account: options.account,
      spill: options.spill,
      clients: this.#clients,
      ...access,
      ...makeGauges(options),
      host: options.host,
      watchedKeys: new WatchedKeys(),
      blockedClients,
      ...messaging,
      cluster:
        node && clusterContext(node, this.#router!, shared!, clock, () => this.#context.store),
      scripts,
      migrateLinks: this.#migrateLinks,
      rdbSender: options.rdbSender,
      saves: new Saves(() => this.#context, options.dumpWriter),
      trials: new Trials(clock, logger),
      tls: options.tls,
      runId: options.runId,
      startedMs: clock.monotonicMs(),
      runTransaction: (client) => scripts.runTransaction(client as Session),
      shutdown: () => options.onShutdown(),
    };
    this.#authority = node && this.#makeAuthority(node);
    this.#readAnswers =
      node?.readIndex && new ReadAnswers(node.readIndex, this.#context, this.#authority!);
    const shares = { server: this.#context, authority: this.#authority };
    this.#dispatcher = new Dispatcher({ ...shares, executor });
    this.#host = new BatchHost({
      ...shares,
      dispatcher: this.#dispatcher,
      spiller: new Spiller({ ...options, file: options.spill, sessions: this.#sessions }),
      onOpened: (session) => this.#sessions.add(session),
      onClosed: (session) => this.#onClosed(session),
      onFatal: options.onFatal,
    });
    followSettings(this.#context, this.#dispatcher);
    this.#mesh = startMessaging(this.#context, node, this.#router?.redirects, shared);
    this.#clients.onPause = (isPaused) => this.#keepExpired(isPaused);
    if (node !== undefined) this.#followTopology(node);
    this.#stalled = new StalledClients(options.account);
    this.#eviction = new ClientEviction({ ...options, clients: this.#clients, statistics });
    this.#troubles = new TroubleLog(logger);
    this.#outcomes = this.#makeOutcomeSearch();
    this.#doubts = node && new OwnDoubts({ clock, node, context: this.#context });
    this.stalls = new StallWatch(this.#context, options.processMemory);
    this.admission = new ConnectionAdmission(this.#context);
    this.#listeners = this.#makeListeners();
    this.#ticker = clock.every(TICK_MS, () => this.#tick());
  }

  #makeRouter(
    node: RoutedNode,
    parts: { blockedClients: BlockedClients; scripts: ScriptRunner; users: Users },
  ): ClusterRouter {
    return new ClusterRouter({
      logger: this.#options.logger,
      node,
      account: this.#options.account,
      config: this.#options.config,
      clock: this.#options.clock,
      blockedClients: parts.blockedClients,
      scripts: parts.scripts.cache,
      users: parts.users,
      sender: senderOf(node.id, this.#options),
      executeHere: (units) => this.#executeHere(units),
      appliedIndex: () => this.#context.store.committed,
      storeDamage: () => {
        const { replica, housekeeping } = this.#context.store;
        if (replica?.unreadBase !== undefined) return "unread base";
        return housekeeping.health.hasLostKeys ? "lost keys" : undefined;
      },
    });
  }

  #makeOutcomeSearch(): OutcomeSearch {
    const { clock, onFatal } = this.#options;
    const servedStore = (): Store | undefined => {
      const { store } = this.#context;
      const isServed = this.#authority?.isServing === true && !store.isSuspended;
      return isServed && store.replica === undefined ? store : undefined;
    };
    return new OutcomeSearch({ clock, fences: this.#fences, servedStore, onFatal });
  }

  #keepExpired(isPaused: boolean): void {
    this.#context.store.keepsExpired = isPaused || this.#authority?.isHandingOver === true;
  }

  /** During a handover no key is removed for its expiry: the replies that show the removal would wait for a further commit. */
  setHandingOver(isHandingOver: boolean): void {
    this.#authority!.isHandingOver = isHandingOver;
    this.#keepExpired(this.#clients.pausedUntilMs !== 0);
  }

  /** False while a reply may wait for the open frame, or waits for a round. A held unit has no reply, and is taken back. */
  get isSettled(): boolean {
    const { log, hold } = this.#context.store;
    return (!log.hasOpenRecords || hold.isTaken) && !this.#authority!.isRoundAwaited;
  }

  #executeHere(units: readonly ForwardUnit[]): void {
    this.#loopback ??= this.peerLink();
    this.#loopback.execute(units);
  }

  #followTopology({ id, topology, gateways }: RoutedNode): void {
    gateways?.rules.govern(this.#context.commandNames, topology);
    let epoch = topology.value.setOf(id)?.epoch;
    let { mode } = topology;
    let pauseEpoch = epochOfPause(topology, id);
    this.#gateFormat();
    topology.onChange(() => {
      if (topology.mode !== mode) this.#closeForMode(topology.isPlain);
      mode = topology.mode;
      // Tools pause a writer in order to replace it. In Redis its successor is not paused.
      const lastEpoch = pauseEpoch;
      pauseEpoch = epochOfPause(topology, id);
      if (lastEpoch !== undefined && pauseEpoch !== lastEpoch) this.#clients.unpause();
      const { value } = topology;
      const { slotHash } = this.#context.store;
      const isHere = (key: string) => value.ownerOf(slotOfName(key, slotHash))?.writer?.id === id;
      // Break watches now, not at EXEC: the slot may be back by then, with other data.
      this.#context.watchedKeys.breakElsewhere(isHere);
      const isSameEpoch = epoch === value.setOf(id)?.epoch;
      epoch = value.setOf(id)?.epoch;
      this.#context.blockedClients.wakeElsewhere((key) => isSameEpoch && isHere(key));
      this.#spread!.catchUp(this.#context.store).catch(this.#options.onFatal);
    });
  }

  /**
   * Ends all sessions, since their databases, watches and lanes are those of the other mode. A waiting command must not run: it
   * could write to another database than its own. Commands that have run are answered, since clients would repeat them.
   */
  #closeForMode(isPlain: boolean): void {
    for (const session of [...this.#sessions]) {
      if (session.isParked && session.lastCommand?.name === "cluster|mode")
        session.closeAfterReplies();
      else session.closeBeforeNextCommand();
    }
    // The pause was one of all nodes, and CLIENT UNPAUSE now reaches only one.
    if (!isPlain) this.#clients.unpause();
  }

  /** Keeps the store's log from a later format while a node of the cluster cannot read that. */
  #gateFormat(): void {
    const { store, cluster } = this.#context;
    store.log.refusalOfFormat = (format) => refusalOfFormat(cluster!.topology.value, format);
  }

  #makeListeners(): Listeners {
    const { config, clock, logger, tls, ring, listen = Bun.listen } = this.#options;
    const clients = this.#clients;
    return new Listeners({
      config,
      clock,
      logger,
      tls,
      users: this.#context.users,
      admission: this.admission,
      clients,
      statistics: this.#context.statistics,
      ring,
      listen,
      onData: (session, chunk) => this.#onData(session, chunk),
    });
  }

  #makeAccess(statistics: Statistics): Pick<ServerContext, "users" | "denials"> {
    const { config, clock, logger } = this.#options;
    const warn = (message: string) => logger.warn({}, message);
    return {
      users: new Users({ config, clock, clients: () => this.#sessions, warn }),
      denials: new DenialLog({
        config,
        clock,
        statistics,
        describe: (client) => clientLine(client, (client as Session).context).trimEnd(),
      }),
    };
  }

  #makeMessaging(): ReturnType<typeof makeMessaging> {
    return makeMessaging({
      clock: this.#options.clock,
      config: this.#options.config,
      clients: this.#clients,
      store: () => this.#context.store,
      onSent: (client) => {
        this.#limits.checkUnasked(client as Session);
        this.#eviction.noteUnasked(client as Session);
      },
    });
  }

  #makeSharedState(
    { id, topology, isGateway }: RoutedNode,
    events: KeyEvents,
    scripts: ScriptRunner,
  ): SharedState {
    const { clock, config, logger } = this.#options;
    const node = { nodeId: id, topology, isGateway };
    return new SharedState({ ...node, clock, config, logger, events, scripts });
  }

  #makeAuthority(node: RoutedNode): NodeAuthority {
    const { config, clock, onFatal } = this.#options;
    return new NodeAuthority({
      authority: node.authority,
      clock,
      onFatal,
      quorumTimeoutMs: () => config.get("cluster-quorum-timeout"),
      confirmsAllReads: () => config.get("read-mode") === "quorum",
      onConfirmed: () => {
        this.#readAnswers?.onConfirmed();
        this.onCommitted();
      },
      onTick: (since, writesSince) => this.#host.withdrawOverdue(since, writesSince),
    });
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  get context(): ServerContext {
    return this.#context;
  }

  /** Ends every session without a reply, also those of the HTTP port and of other nodes. */
  killSessions(): void {
    for (const session of [...this.#sessions]) session.kill();
  }

  /** The connections to the port and to the Unix socket. */
  get clientSessions(): Iterable<Session> {
    return this.#clients.all();
  }

  /**
   * Stops the use of the store, because this node has lost its role or the store will be replaced. Waiting replies are
   * withdrawn or in doubt, and commands wait for resume(). Resolves when nothing runs on the store. REQUIRES: a node of a cluster.
   */
  async suspend(): Promise<void> {
    const { clock } = this.#options;
    // If a batch is running, let it end first. Its replies wait.
    while (this.#host.isRunning) await new Promise<void>((resolve) => clock.immediate(resolve));
    this.#authority!.suspend();
    const isUnfed = this.#context.following?.pause();
    this.#context.broker.beginDoubt((client) => (client as Session).awaitsOutcome);
    this.#context.tracking.flushStore();
    const { store, scripts } = this.#context;
    const isQuiet = store.suspend();
    for (const session of [...this.#sessions]) {
      const isAtWork = session.work.pending !== undefined || scripts.longOf(session) !== undefined;
      session.work.hasLostWriter ||= isAtWork && store.replica === undefined;
      if (session.beginDoubt()) this.#doubts!.add(session, store.log.epoch);
      session.unblockForRole();
    }
    await Promise.all([isQuiet, isUnfed]);
  }

  /** Runs commands on `store` from now on. */
  resume(store: Store): void {
    this.#context.store = store;
    applyEncodingLimits(this.#options.config, store);
    store.keepsExpired = this.#clients.pausedUntilMs !== 0;
    this.#gateFormat();
    followWrites(this.#context);
    store.resume();
    for (const session of this.#sessions) session.adopt(store);
    this.#dispatcher.adopt(store);
    this.stalls.adopt(store);
    this.#context.keyObserver.attach();
    this.#authority!.resume();
  }

  #newClientId(): number {
    const { cluster, runId } = this.#options;
    return (cluster?.topology.isPlain === true ? firstClientId(runId) : 0) + this.#nextId++;
  }

  /** Resolves when this node of a plain cluster is ready to look like one server with the others. Called before listen(). */
  async joined(): Promise<void> {
    await this.#mesh?.joined();
  }

  /** Begins to accept connections. Throws StartupError if an address cannot be used. */
  listen(): void {
    this.stalls.adopt(this.#context.store);
    const { ring } = this.#options;
    if (ring !== undefined) ring.preview = new KeyPreview((keys) => this.#context.store.warm(keys));
    this.#listeners.listen(this.#makeSession);
  }

  /** Returns the handler that serves a local socket which is connected already. */
  socketHandler(): Bun.SocketHandler<Session | undefined> {
    return this.#listeners.handlerOf(true, this.#makeSession);
  }

  readonly #makeSession: SessionFactory = (socket) =>
    new Session(this.#newClientId(), socket, this.#host, this.#context.users.newcomer);

  /** Opens a PeerLink for the units that another node forwards over one link. REQUIRES: a node of a cluster. */
  peerLink(): PeerLink {
    return new PeerLink({
      host: this.#host,
      server: this.#context,
      fences: this.#fences,
      kept: this.#keptReplies,
      outcomes: this.#outcomes,
      nextId: () => this.#nextId++,
      onInput: this.#options.onInput,
    });
  }

  /** Opens a client within this process. The caller has authenticated its user, and closes it. */
  localClient(
    user: User,
    remoteAddress: string,
    remotePort: number,
    onClose: () => void,
  ): LocalClient {
    return new LocalClient({
      id: this.#newClientId(),
      host: this.#host,
      user,
      remoteAddress,
      remotePort,
      onInput: this.#options.onInput,
      onClose,
    });
  }

  /** Opens a client whose commands run at one node of the cluster. The caller has authenticated its user. */
  nodeVisit(visitor: Omit<NodeVisitParts, "id" | "context" | "forwarder">): NodeVisit {
    const { forwarder } = this.#router!;
    return new NodeVisit({
      ...visitor,
      id: this.#newClientId(),
      context: this.#context,
      forwarder,
    });
  }

  /** 0 if the server does not listen on TCP. */
  get port(): number {
    return this.#options.config.get("port");
  }

  /** Sends the replies that have waited for the frames committed since the last call. */
  onCommitted(): void {
    this.#host.release();
    this.#router?.reads.onApplied();
  }

  /** Moves clients to other nodes before stop(), after this node has handed over its writer role (routing/departure.ts). */
  async sendClientsAway(): Promise<void> {
    if (this.#context.cluster!.topology.isPlain) return;
    this.#router!.redirects.isLeaving = true;
    await clientsGone(this.#context.cluster!, this.#options.clock);
  }

  /** Accepts no more connections and commands, answers those under way, and closes all connections. */
  async stop(): Promise<void> {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#listeners.stop();
    const savesEnded = this.#context.saves.stop();
    this.#context.trials.stop();
    await this.#context.following?.pause();
    this.#context.broker.deliveries.sendAll();
    this.#ticker.cancel();
    this.stalls.stop();
    this.#authority?.stop();
    const { clock } = this.#options;
    const clients = this.#clients;
    clients.unpause();
    this.#router?.waits.stop();
    const deadline = clock.monotonicMs() + DRAIN_MS_MAX;
    for (const session of clients.all()) {
      // This session waits for its turn in the middle of a pipeline. The rest of the pipeline is still answered.
      if (session.isParked && session.request.count === 0) session.hasEnded = true;
      // As Redis: there is nothing to answer.
      else if (this.#context.blockedClients.isWaiting(session)) session.kill();
      else session.closeAfterReplies();
    }
    while (clients.count > 0 && clock.monotonicMs() < deadline) {
      await sleep(clock, DRAIN_POLL_MS);
    }
    this.#giveUpReplies();
    if (clients.count > 0) await sleep(clock, DRAIN_POLL_MS);
    for (const session of [...clients.all()]) session.kill();
    this.#host.spiller.stop();
    this.#options.spill?.tidy();
    this.#migrateLinks.close();
    this.#loopback?.close();
    await savesEnded;
    await this.#context.saves.saveLast();
  }

  /** Answers the commands that still wait for a commit or for another node. Clients would repeat them after a silent end. */
  #giveUpReplies(): void {
    if (this.#router === undefined) return;
    this.#doubts!.stop();
    this.#router.forwarding.stop();
    for (const session of [...this.#clients.all()]) {
      if (session.outbox.isGated) session.withdraw();
      session.sendNow();
    }
  }

  #onData(session: Session, chunk: Buffer): boolean {
    this.#options.onInput?.();
    const isKept = session.onData(chunk);
    this.#eviction.note(session);
    return isKept;
  }

  #onClosed(session: Session): void {
    this.#sessions.delete(session);
    const clients = this.#clients;
    if (clients.get(session.id) === undefined) return;
    this.#limits.forget(session);
    this.#eviction.forget(session);
    clients.remove(session);
    this.#router?.forget(session);
    this.#context.broker.forget(session);
    this.#context.tracking.disable(session);
    this.#context.watchedKeys.removeAll(session);
  }

  #tick(): void {
    const { clock, config } = this.#options;
    const { statistics, store } = this.#context;
    const clients = this.#clients;
    statistics.tick();
    this.stalls.tick();
    this.#context.memory.read();
    store.housekeeping.maintain();
    if (!store.hold.isTaken) this.#context.blockedClients.wakeWritten();
    this.#spread?.catchUp(store).catch(this.#options.onFatal);
    this.#context.following?.look();
    this.#context.saves.tick();
    this.#troubles.check(this.#context);
    if (clients.pausedUntilMs !== 0 && clock.monotonicMs() >= clients.pausedUntilMs) {
      clients.unpause();
    }
    const nowMs = clock.monotonicMs();
    this.#limits.check([...clients.all()], nowMs);
    this.#stalled.check(this.#sessions, nowMs, config.get("memory-wait-timeout") * 1000);
    this.#eviction.check();
    this.#options.spill?.tidy();
  }
}

/** Returns the number by which receipts name this process. */
function senderOf(nodeId: string, { runId, clock }: ServerOptions): number {
  return Number(BigInt.asUintN(48, xxh64(Buffer.from(`${nodeId} ${runId} ${clock.wallMs()}`))));
}

function makeGauges({
  clock,
  processMemory,
}: ServerOptions): Pick<ServerContext, "slowLog" | "latency" | "memory"> {
  return {
    slowLog: new SlowLog(),
    latency: new LatencyMonitor(clock),
    memory: new MemoryGauge(processMemory),
  };
}

function clusterContext(
  node: RoutedNode,
  router: ClusterRouter,
  shared: SharedState,
  clock: Clock,
  store: () => Store,
): ClusterContext {
  return {
    id: node.id,
    isGateway: node.isGateway,
    gateways: node.gateways,
    topology: node.topology,
    authority: node.authority,
    replication: node.replication,
    moves: node.moves,
    handOver: (successor, timeoutMs) => node.handOver(successor, timeoutMs),
    abortHandover: () => node.abortHandover(),
    requestHandover: () => node.requestHandover(),
    takeOver: (without) => node.takeOver(without),
    forgetNode: (nodeId) => node.forgetNode(nodeId),
    joinSet: (setId, isDry) => node.joinSet(setId, isDry),
    leaveSet: () => node.leaveSet(),
    changeMode: (mode) => node.changeMode(mode),
    recovery: node.recovery,
    links: () => node.links(),
    isLostWriter: (nodeId) => node.isLostWriter(nodeId),
    unservedMs: (set) => node.unservedMs(set),
    isHeld: (slot) => node.isHeld(slot),
    heldSlotsChanged: () => node.heldSlotsChanged(),
    router,
    mapReaders: router.mapReaders,
    sentinelFollowers: new SentinelFollowers(),
    keys: new ClusterKeys(node, router, clock, store),
    others: new NodeQuestions(node, clock),
    shared,
  };
}

/** Returns the epoch that a CLIENT PAUSE at this node belongs to. In a plain cluster a pause covers the spares, too. */
function epochOfPause({ isPlain, value }: RoutedNode["topology"], id: string): number | undefined {
  return (isPlain ? value.sets[0] : value.setOf(id))?.epoch;
}
