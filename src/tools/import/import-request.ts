/** What the command line of `import` hands to each way of importing, and what they hand back. */
import type { Glob } from "../../base/text/glob.ts";
import type { Obstacles } from "../../rdb/obstacles.ts";
import type { ClientOptions, ServerAddress } from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";

export interface ImportRequest {
  readonly environment: ToolEnvironment;
  /** The dkv server, or some nodes of the cluster: the first one that answers is used. */
  readonly addresses: readonly ServerAddress[];
  readonly connection: ClientOptions;
  /** Nothing may be written, and `obstacles` only counts. */
  readonly isDryRun: boolean;
  /** The import continues after the first copy, until it is interrupted. */
  readonly isFollowing: boolean;
  /** The target may have keys; a key of the source replaces one with its name. Otherwise the target has to be empty. */
  readonly isReplacing: boolean;
  /** With `isReplacing`, for files: a key of the target stays, and that of the source is left out. */
  readonly keepsExisting?: boolean;
  /** Selects the keys to import; undefined: all. */
  readonly match: Glob | undefined;
  readonly obstacles: Obstacles;
  /** Filled while the import runs, and printed at its end. */
  readonly counts: ImportCounts;
  /** Keys in which a large value is being built. They are deleted after a failure, when the feed has been closed. */
  readonly temporaryKeys: Set<{ readonly database: number; readonly key: Buffer }>;
  /** Aborted by Ctrl-C and SIGTERM. The import then cleans up, and returns if it follows; otherwise it throws ToolError. */
  readonly signal: AbortSignal;
}

export class ImportCounts {
  keys = 0;
  libraries = 0;
  /** Commands of an AOF or a replication stream. */
  commands = 0;
  /** Keys that `--match` has left out. */
  unmatchedKeys = 0;
  /** What a dry run has found to stop the import, besides obstacles. */
  readonly stoppers: string[] = [];
  /** Sentences for the end of the report, each once. */
  readonly notes = new Set<string>();
}
