/** What commands need to give data to another server: SYNC and MIGRATE. */

/** Implemented by migration/export/live-export.ts. */
export interface RdbSender<Context> {
  /**
   * Sends all data to the client of a command that waits, and ends its connection. Resolves with the text of an error instead if nothing but
   * newlines was sent. Never rejects.
   */
  send(context: Context, isFunctionsOnly: boolean): Promise<string | undefined>;
}

export interface MigrateTarget {
  readonly host: string;
  readonly port: number;
  /** The arguments of AUTH, with one character per byte; empty if none is sent. */
  readonly auth: readonly string[];
  readonly database: string;
  /** The longest time without progress. */
  readonly timeoutMs: number;
}

export interface TargetReplies {
  /** The lines of the replies that have come, in the order of the requests. */
  readonly lines: readonly string[];
  /** The error for the client if some are missing. */
  readonly failure: string | undefined;
}

/** Implemented by server/migrate-links.ts. */
export interface MigrateLinks {
  /** The connections that are kept for later commands. */
  readonly idleCount: number;
  /** Sends encoded requests that have replies of one line. Never rejects. */
  ask(target: MigrateTarget, requests: readonly (readonly Buffer[])[]): Promise<TargetReplies>;
}

/** The error for the client, given the line of the target's. */
export const targetError = (line: string): string =>
  `ERR Target instance replied with error: ${line.slice(1).replace(/[\r\n]/g, " ")}`;
