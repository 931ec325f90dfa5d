/**
 * REPLICAOF in INFO and ROLE. A server by itself looks like a replica of Redis. The nodes of a plain cluster keep their roles, by
 * which clients find the writer. The fields `replicaof_…` are the same for both.
 */
import { type FollowingStatus, followedSource } from "../../../execution/following.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import type { InfoField } from "./text.ts";

const NOT_BEGUN: FollowingStatus = {
  state: "connecting",
  isLinkUp: false,
  id: "",
  receivedOffset: 0,
  appliedOffset: 0,
  copyBytes: 0,
  copyBytesTotal: -1,
  spoolBytes: 0,
  skippedCount: 0,
  lastIoMs: -1,
  linkDownMs: -1,
  error: "",
};

const ROLE_STATES: Readonly<Record<FollowingStatus["state"], string>> = {
  connecting: "connecting",
  waiting: "sync",
  receiving: "sync",
  loading: "sync",
  following: "connected",
  stopped: "connect",
};

export interface MasterLink extends FollowingStatus {
  readonly host: string;
  readonly port: number;
  /** The state in the words of ROLE. */
  readonly roleState: string;
}

/** Returns undefined unless this is a server by itself with a master. */
export function masterLink({ cluster, store, following }: ServerContext): MasterLink | undefined {
  const source = cluster === undefined ? followedSource(store) : undefined;
  if (source === undefined) return undefined;
  const status = following?.status ?? NOT_BEGUN;
  return { ...status, ...source.server, roleState: ROLE_STATES[status.state] };
}

/** The fields of a replica of Redis, up to `master_repl_offset`. */
export function masterLinkFields(link: MasterLink, nowMs: number): InfoField[] {
  const secondsSince = (ms: number) => (ms < 0 ? -1 : Math.floor((nowMs - ms) / 1000));
  const { copyBytes, copyBytesTotal } = link;
  const isUp = link.state === "following";
  const isSyncing = link.roleState === "sync";
  const ofSync: InfoField[] = [
    ["master_sync_total_bytes", Math.max(0, copyBytesTotal)],
    ["master_sync_read_bytes", copyBytes],
    ["master_sync_left_bytes", Math.max(0, copyBytesTotal - copyBytes)],
    ["master_sync_perc", (copyBytesTotal > 0 ? (100 * copyBytes) / copyBytesTotal : 0).toFixed(2)],
    ["master_sync_last_io_seconds_ago", secondsSince(link.lastIoMs)],
  ];
  return [
    ["role", "slave"],
    ["master_host", link.host],
    ["master_port", link.port],
    ["master_link_status", isUp ? "up" : "down"],
    ["master_last_io_seconds_ago", isUp ? secondsSince(link.lastIoMs) : -1],
    ["master_sync_in_progress", isSyncing ? 1 : 0],
    ["slave_read_repl_offset", link.receivedOffset],
    ["slave_repl_offset", link.appliedOffset],
    ...(isSyncing ? ofSync : []),
    ...(isUp ? [] : [["master_link_down_since_seconds", secondsSince(link.linkDownMs)] as const]),
    // Sentinel never promotes a replica with this priority.
    ["slave_priority", 0],
    ["slave_read_only", 1],
    ["replica_announced", 1],
    ["connected_slaves", 0],
    ["master_failover_state", "no-failover"],
  ];
}

/** Nothing unless the store is fed. Only the writer knows the state of the link. */
export function feedFields({ store, following }: ServerContext): InfoField[] {
  const { all } = store.feeds.sources;
  if (all.length === 0) return [];
  const source = followedSource(store);
  const fields: InfoField[] = [["feeds", all.length]];
  if (source === undefined) return fields;
  fields.push(["replicaof_host", source.server.host], ["replicaof_port", source.server.port]);
  const status = following?.status;
  if (status === undefined) return fields;
  return [
    ...fields,
    ["replicaof_state", status.state],
    ["replicaof_up", status.state === "following" && status.error === "" ? 1 : 0],
    ["replicaof_offset", status.appliedOffset],
    ["replicaof_copy_bytes", status.copyBytes],
    ["replicaof_spool_bytes", status.spoolBytes],
    ["replicaof_skipped", status.skippedCount],
    ["replicaof_error", status.error.replace(/[^ -~]/g, "?")],
  ];
}
