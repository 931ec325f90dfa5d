/** What commands see of REPLICAOF. The source is a feed in the log, and migration/load/replicaof.ts follows it wherever the writer is. */
import type { FeedSource } from "../store/log/feed-sources.ts";
import type { Store } from "../store/store.ts";
import { LOADING_ERROR } from "./loading.ts";
import { READ_ONLY } from "./router.ts";
import { type CommandSpec, FLAG_ADMIN, FLAG_WRITE } from "./table/command-table.ts";

/** The name of its feed. */
export const REPLICAOF = "replicaof";

export interface FollowingStatus {
  /** `waiting`, `receiving` and `loading` are of a full copy. */
  readonly state: "connecting" | "waiting" | "receiving" | "loading" | "following" | "stopped";
  readonly isLinkUp: boolean;
  /** The source's replication id, and offsets in its stream. */
  readonly id: string;
  readonly receivedOffset: number;
  readonly appliedOffset: number;
  readonly copyBytes: number;
  /** −1 if the source has not told it. */
  readonly copyBytesTotal: number;
  readonly spoolBytes: number;
  /** Things that `import-skip` has left out. */
  readonly skippedCount: number;
  /** Monotonic times of the last bytes from the source, and of the link's last end; −1 if there were none. */
  readonly lastIoMs: number;
  readonly linkDownMs: number;
  /** What has stopped the work, or holds it up; empty if nothing does. */
  readonly error: string;
}

export interface Following {
  /** Undefined unless this node follows the source, or has stopped at an error. */
  readonly status: FollowingStatus | undefined;
  /** Begins or ends the work, as the log and this node's role say. With `retries`, work that has stopped begins again. */
  look(retries?: boolean): void;
  /** Ends the work until the next look(): the node loses its role, or stops. Resolves when nothing uses the store. */
  pause(): Promise<void>;
  /** Resolves to true when all that has arrived by now is applied, and to false if that takes long or cannot happen. */
  drain(): Promise<boolean>;
}

export type FollowedSource = FeedSource & Required<Pick<FeedSource, "server">>;

/** Returns the source of REPLICAOF, committed or not. */
export function followedSource({ feeds }: Store): FollowedSource | undefined {
  return feeds.sources.all.find((source): source is FollowedSource => source.server !== undefined);
}

/** Returns the error for a client's command while a feed has the store to itself; undefined if it runs. */
export function refusalWhenFed({ feeds }: Store, spec: CommandSpec): string | undefined {
  const { isReadOnly, isLoading } = feeds.sources;
  if (!isReadOnly || spec.isOfCluster) return undefined;
  if (spec.has(FLAG_WRITE)) return READ_ONLY;
  const showsData = spec.effect !== "none" && !spec.has(FLAG_ADMIN) && spec.name !== "exec";
  return isLoading && showsData ? LOADING_ERROR : undefined;
}
