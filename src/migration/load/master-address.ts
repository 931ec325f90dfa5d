/** How REPLICAOF reaches its master. The directives and their files are read for each attempt, so a change needs no restart. */
import type { Config } from "../../config/config.ts";
import { diallingTls } from "../../config/dialling-tls.ts";
import type { DialedServer } from "../psync/byte-connection.ts";

export function dialedMaster(
  address: { readonly host: string; readonly port: number },
  config: Config,
  nowMs: number,
): DialedServer {
  return {
    ...address,
    tls: config.get("tls-replication") ? diallingTls(config, nowMs) : undefined,
    user: config.get("masteruser"),
    password: config.get("masterauth"),
  };
}
