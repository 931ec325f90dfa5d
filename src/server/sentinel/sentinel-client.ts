/** One client of the Sentinel port as its commands see it, and the form of those commands. */

import type { PortContext } from "../../commands/connection/any-port.ts";
import type { User } from "../../execution/access/user.ts";
import type { Users } from "../../execution/access/users.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
import type { MonitoredSet } from "./sentinel-view.ts";

/** The command of the data port whose rules hold for SENTINEL FAILOVER. */
export const CLUSTER_FAILOVER = commandNamed("cluster|failover")!;

export interface SentinelClient {
  readonly id: number;
  name: string;
  /** Whether the client has named a library other than StackExchange.Redis, which mostly names none at this port. */
  hasOtherLibrary: boolean;
  isAuthenticated: boolean;
  /** The user of the cluster that the client has logged in as; undefined for the port's own `default`. */
  user: User | undefined;
  /** Whether the connection closes once all replies have been sent. No more commands run. */
  isClosing: boolean;
  /** One byte a character, as are `patterns`. */
  readonly channels: Set<string>;
  readonly patterns: Set<string>;
  /** Called at SENTINEL MASTERS, which is part of the handshake of StackExchange.Redis (execution/shown-role.ts). */
  noteFollowing(): void;
}

/** The Sentinel port of this node. */
export interface SentinelService {
  readonly nodeId: string;
  readonly port: number;
  /** Empty: none. */
  readonly passwords: readonly string[];
  /** The users of the data port. Their `default` does not apply here. */
  readonly users: Pick<Users, "authenticate" | "named" | "lease" | "newcomer" | "isReplaced">;
  /** The error for SENTINEL FAILOVER of any client; undefined if that depends on the login. */
  readonly whyNoFailover: string | undefined;
  readonly redisVersion: string;
  readonly uptimeMs: number;
  readonly clientCount: number;
  /** Returns the present view; undefined if there is no master. */
  monitored(): MonitoredSet | undefined;
  /** Begins a handover. Resolves with the text of the error if it has not begun. */
  failOver(set: MonitoredSet): Promise<string | undefined>;
}

export interface SentinelContext extends PortContext {
  readonly service: SentinelService;
  readonly client: SentinelClient;
}

export interface SentinelCommand {
  /** As in Redis: the number of words, or the least number if it is negative. */
  readonly arity: number;
  readonly runsWithoutAuth?: boolean;
  /** Whether a subscriber may send it in RESP2. */
  readonly runsSubscribed?: boolean;
  /** Writes the reply. A command that returns a promise writes it later, and must not read the request then. */
  run(context: SentinelContext): Promise<void> | void;
}

/** By name; a subcommand is named `container|name`. */
export type SentinelCommands = Readonly<Record<string, SentinelCommand>>;
