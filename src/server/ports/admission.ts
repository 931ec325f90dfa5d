/**
 * Decides whether a client may connect. In protected mode, clients on other machines may not. The number of clients is limited
 * by `maxclients` and by the open files that the system allows: without a file for it, a connection cannot even be refused.
 * The Sentinel port and the HTTP port take their files from the clients'.
 */

import type { Logger } from "../../base/logger.ts";
import type { Host } from "../../base/process/host.ts";
import type { Topology } from "../../cluster/topology.ts";
import type { Config } from "../../config/config.ts";
import type { Users } from "../../execution/access/users.ts";
import type { ClientRegistry } from "../../execution/clients/client-registry.ts";
import { isLoopback, PROTECTED_MODE_REPLY } from "./network.ts";

/** Fewest files that are kept for tables, the log and peers. If the system's limit is low, half of it. */
const OWN_FILES_MIN = 1024;
/** Share of these files for tables, for each of the two threads that read tables. */
const TABLE_SHARE = 0.4;
/** Share for the log that a backup or another node still needs. */
const KEPT_LOG_SHARE = 0.1;
/** Share for the links to other nodes. A cluster that needs more takes them from the clients' files. */
const PEER_SHARE = 0.1;
/** Links to and from a node of another set: for commands, and for a move. */
const FILES_PER_NODE = 4;
const TABLE_FILES_MAX = 16_384;
/** Connections that the HTTP port may always have, so that probes reach a full server. Their files are the server's own. */
export const HTTP_RESERVED = 16;
/** Connections to the HTTP port beyond `maxclients`. That limits only the requests that run commands. */
const HTTP_SPARE = 1024;
export const MAX_CLIENTS_REPLY: Buffer = Buffer.from("-ERR max number of clients reached\r\n");

/** Number of files that clients can never use: a quarter of the limit, if `maxclients` leaves that many. */
const ownFiles = (openFilesMax: number, config: Config): number => {
  if (openFilesMax === Number.POSITIVE_INFINITY) return OWN_FILES_MIN;
  const least = Math.min(OWN_FILES_MIN, Math.floor(openFilesMax / 2));
  const left = openFilesMax - config.get("maxclients");
  return Math.max(least, Math.min(Math.floor(openFilesMax / 4), left));
};

/** Number of tables that a thread may have open. */
export const openTablesMax = (openFilesMax: number, config: Config): number =>
  Math.max(1, Math.min(TABLE_FILES_MAX, Math.floor(ownFiles(openFilesMax, config) * TABLE_SHARE)));

/** Number of files of the log that may stay open for a backup and for other nodes, which share them. */
export const keptLogFilesMax = (openFilesMax: number, config: Config): number =>
  openFilesMax === Number.POSITIVE_INFINITY
    ? openFilesMax
    : Math.floor(ownFiles(openFilesMax, config) * KEPT_LOG_SHARE);

/** Number of connections that the HTTP port may have. It leaves half of the clients' files to the other ports. */
export const httpConnectionsMax = (openFilesMax: number, config: Config): number =>
  Math.min(
    config.get("maxclients") + HTTP_SPARE,
    Math.floor((openFilesMax - ownFiles(openFilesMax, config)) / 2),
  );

export interface AdmissionOptions {
  readonly config: Config;
  readonly host: Host;
  readonly clients: ClientRegistry;
  readonly users: Pick<Users, "isProtected" | "isUnconfirmed" | "unconfirmed">;
  readonly cluster?:
    | { readonly topology: { readonly isLost: boolean; readonly value: Topology } }
    | undefined;
  readonly logger: Logger;
}

export class ConnectionAdmission {
  /** That port listens before the server exists, so it counts its connections itself. */
  httpPort: { readonly connectionCount: number } | undefined = undefined;
  readonly #options: AdmissionOptions;
  readonly #ownFiles: number;
  /** Files for clients that the connections of the Sentinel port have taken. */
  #takenFiles = 0;
  /** Connections to `tls-port` that are not clients yet. */
  #handshakes = 0;

  constructor(options: AdmissionOptions) {
    this.#options = options;
    const { config, host } = options;
    this.#ownFiles = ownFiles(host.openFilesMax, config);
    this.#compare(config.get("maxclients"));
    config.onChange("maxclients", (wanted) => this.#compare(wanted));
  }

  /** The error for a refused client; undefined if it may connect. */
  refusalOf(remoteAddress: string): Buffer | undefined {
    const { users, cluster } = this.#options;
    if (users.isProtected && !isLoopback(remoteAddress)) return PROTECTED_MODE_REPLY;
    // The recovery has to get in. The router refuses all that it does not need.
    if (users.isUnconfirmed && cluster?.topology.isLost !== true)
      return Buffer.from(`-${users.unconfirmed}\r\n`);
    return this.#isFull ? MAX_CLIENTS_REPLY : undefined;
  }

  get #clientsMax(): number {
    const { host, cluster } = this.#options;
    const peerFiles = FILES_PER_NODE * (cluster?.topology.value.nodeCount ?? 0);
    const taken = Math.max(0, peerFiles - Math.floor(this.#ownFiles * PEER_SHARE));
    return Math.max(1, host.openFilesMax - this.#ownFiles - taken);
  }

  get #count(): number {
    return this.#options.clients.count + this.#handshakes;
  }

  /** Whether one of the files for clients is left. */
  get hasFile(): boolean {
    const httpFiles = Math.max(0, (this.httpPort?.connectionCount ?? 0) - HTTP_RESERVED);
    return this.#count + this.#takenFiles + httpFiles < this.#clientsMax;
  }

  get #isFull(): boolean {
    return this.#count >= this.#options.config.get("maxclients") || !this.hasFile;
  }

  /** Counts a connection as a client during its TLS handshake. Returns false if there is no room. */
  beginHandshake(): boolean {
    if (this.#isFull) return false;
    this.#handshakes++;
    return true;
  }

  endHandshake(): void {
    this.#handshakes--;
  }

  /** Takes one of the files for clients, for a connection to another port. Returns false if none is left. */
  takeFile(): boolean {
    const isLeft = this.hasFile;
    if (isLeft) this.#takenFiles++;
    return isLeft;
  }

  returnFile(): void {
    this.#takenFiles--;
  }

  #compare(wanted: number): void {
    const { logger, host } = this.#options;
    const { openFilesMax } = host;
    if (wanted <= this.#clientsMax) return;
    logger.warn(
      { maxclients: wanted, openFilesMax },
      `no more than ${this.#clientsMax} clients can connect: the system lets the process open too few files (ulimit -Hn)`,
    );
  }
}
