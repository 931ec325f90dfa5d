/**
 * The role that INFO and HELLO show in a plain cluster, by `cluster-announce-role`. ROLE always has the actual one: nodes ask each
 * other with it whether a writer serves, and so do clients of Sentinel.
 *
 * Every node takes writes, but StackExchange.Redis sends none while INFO says that its node is a replica. It asks once a minute,
 * on the connection that it has. So with `auto` every node is a primary for that library, unless it follows Sentinel.
 *
 * Why not for all clients: monitors and the check of HAProxy need the actual role. Why not for Valkey GLIDE, which also judges by the
 * role: with the addresses of several nodes it refuses to start if two of them are primaries.
 */
import { hostOf } from "../base/text/typed-words.ts";
import type { Config } from "../config/config.ts";
import type { Client } from "./client.ts";

/** It is in the library's name, and in the name that the library gives a connection by default. */
export const isStackExchangeName = (name: string): boolean => name.includes("SE.Redis");

/**
 * The machines from which StackExchange.Redis follows this node's Sentinel port. Its connections for data do not show that, but
 * it stays connected to each sentinel that it is given.
 */
export class SentinelFollowers {
  /** The number of connections, by host. */
  readonly #counts = new Map<string, number>();

  /** Returns the function to call when the connection ends. */
  add(address: string): () => void {
    const host = hostOf(address);
    this.#counts.set(host, (this.#counts.get(host) ?? 0) + 1);
    return () => {
      const left = this.#counts.get(host)! - 1;
      if (left === 0) this.#counts.delete(host);
      else this.#counts.set(host, left);
    };
  }

  hasHostOf(address: string): boolean {
    return this.#counts.has(hostOf(address));
  }
}

interface RoleServer {
  readonly config: Config;
  readonly cluster:
    | {
        readonly isGateway?: boolean | undefined;
        readonly topology: { readonly isPlain: boolean };
        readonly sentinelFollowers: SentinelFollowers;
      }
    | undefined;
}

/** Returns true if INFO and HELLO present the replica set to this client as one primary. */
export function isShownAsPrimary({ cluster, config }: RoleServer, client: Client): boolean {
  if (cluster?.isGateway) return true;
  if (cluster?.topology.isPlain !== true) return false;
  const wanted = config.get("cluster-announce-role");
  if (wanted !== "auto") return wanted === "primary";
  const judgesByRole = client.isStackExchange || isStackExchangeName(client.name);
  return judgesByRole && !cluster.sentinelFollowers.hasHostOf(client.address);
}
