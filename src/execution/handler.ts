/**
 * The context that every command handler gets, and the state that all commands share.
 *
 * A handler is synchronous. It selects keys in the store, reads and writes them, and appends exactly one reply.
 * If the store cannot do something at once, it throws an Interrupt. The dispatcher then takes the unit back, waits, and runs
 * the handler again from its start. So a handler keeps no state of its own between reads and writes.
 * A client's mistake is an error reply, never an exception.
 */

import type { Clock } from "../base/clock.ts";
import type { SpillFile } from "../base/disk/spill-file.ts";
import type { Logger } from "../base/logger.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { TlsCredentials } from "../base/net/tls-credentials.ts";
import type { Host } from "../base/process/host.ts";
import type { Config } from "../config/config.ts";
import type { ReplyWriter } from "../resp/reply-writer.ts";
import type { Request } from "../resp/request.ts";
import type { Steps } from "../store/jobs/job.ts";
import type { Store } from "../store/store.ts";
import type { DenialLog } from "./access/denial-log.ts";
import type { Users } from "./access/users.ts";
import type { Client } from "./client.ts";
import type { BlockedClients } from "./clients/blocked-clients.ts";
import type { ClientRegistry } from "./clients/client-registry.ts";
import type { WatchedKeys } from "./clients/watched-keys.ts";
import type { ClusterContext } from "./cluster-context.ts";
import type { Following } from "./following.ts";
import type { Loading } from "./loading.ts";
import type { MigrateLinks, RdbSender } from "./other-servers.ts";
import type { Broker } from "./pubsub/broker.ts";
import type { KeyEvents } from "./pubsub/key-events.ts";
import type { KeyObserver } from "./pubsub/key-observer.ts";
import type { Tracking } from "./pubsub/tracking.ts";
import type { Saves } from "./saves.ts";
import type { Scripting } from "./scripts/scripting.ts";
import type { LatencyMonitor } from "./statistics/latency-monitor.ts";
import type { MemoryGauge } from "./statistics/memory-gauge.ts";
import type { SlowLog } from "./statistics/slow-log.ts";
import type { Statistics } from "./statistics/statistics.ts";
import type { CommandNames } from "./table/command-names.ts";
import type { Trials } from "./trials.ts";

export interface MonitorLimits {
  /** Called after each line that MONITOR sends. Disconnects a client that has too many unread bytes. */
  checkUnasked(client: Client): void;
}

export interface ServerContext {
  readonly config: Config;
  readonly commandNames: CommandNames;
  /** Replaced after a node of a cluster has stepped down. */
  store: Store;
  /** Set while a copy of Redis's data is loaded. */
  loading: Loading | undefined;
  /** Undefined on a server that cannot follow a master, as in tests. */
  following: Following | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly statistics: Statistics;
  readonly clients: ClientRegistry;
  readonly users: Users;
  readonly denials: DenialLog;
  readonly limits: MonitorLimits;
  /** Memory for the large arguments and values of all clients. */
  readonly account: MemoryAccount;
  readonly spill?: Pick<SpillFile, "diskBytes" | "writtenBytes" | "take" | "give"> | undefined;
  readonly slowLog: SlowLog;
  readonly latency: LatencyMonitor;
  readonly host: Host;
  readonly memory: MemoryGauge;
  readonly watchedKeys: WatchedKeys;
  readonly blockedClients: BlockedClients;
  readonly scripts: Scripting;
  readonly broker: Broker;
  readonly keyEvents: KeyEvents;
  readonly tracking: Tracking;
  readonly keyObserver: KeyObserver;
  /** Undefined on a server that is not in a cluster. */
  readonly cluster: ClusterContext | undefined;
  /** Undefined if nothing uses TLS. */
  readonly tls?: Pick<TlsCredentials, "certificates" | "due" | "serials"> | undefined;
  readonly migrateLinks: MigrateLinks;
  /** Undefined if the server has no directory on a real disk. */
  readonly rdbSender: RdbSender<CommandContext> | undefined;
  readonly saves: Saves<ServerContext>;
  readonly trials: Trials;
  /** 40 hexadecimal digits, new at each start. */
  readonly runId: string;
  /** Time of the server's start on the monotonic clock. */
  readonly startedMs: number;
  /** Runs the queued commands of the client's transaction within the open unit, and appends their replies. */
  runTransaction(client: Client): void;
  /** Stops the server as SIGTERM does. */
  shutdown(): void;
}

export interface CommandContext {
  readonly server: ServerContext;
  /** The same as server.store. */
  readonly store: Store;
  readonly client: Client;
  readonly request: Request;
  readonly reply: ReplyWriter;
}

/** A client that can run commands. */
export interface RunningClient extends Client {
  /** Passed to every handler. It is the same object for the client's whole life. */
  readonly context: CommandContext;
}

/** A handler replies at once, or returns the steps that do (command-steps.ts). */
// biome-ignore lint/suspicious/noConfusingVoidType: most handlers are declared as void.
export type HandlerResult = Steps | void;
export type Handler = (context: CommandContext) => HandlerResult;
export type Handlers = Readonly<Record<string, Handler>>;
