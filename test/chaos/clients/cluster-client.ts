/** What a workload needs of a client of a cluster: a command with its reply, and what the client did to get it. */
import type { ReplyValue } from "../../support/raw-connection.ts";

/** A client fills these in during one call. */
export interface CallNotes {
  /** Called when the command is sent again although an earlier copy may have run, or may yet. */
  readonly onResend: () => void;
  /** True if the reply may be from the client's cache. */
  isCached: boolean;
  /** The host that got the command on a READONLY connection; ANY_HOST if the library does not say which. */
  readonlyAt: string | undefined;
}

export interface ClusterClient {
  /** The second word is the key. Rejects with an error reply's text, or with whatever went wrong. */
  call(words: readonly string[], notes: CallNotes): Promise<ReplyValue>;
  /** Returns the keys whose cached values are not known to equal the server's now. Only clients with a cache have it. */
  differingKeys?(): Promise<string[]>;
  close(): void;
}

/** The library has given up connecting. No command has left, and a program would make a new client. */
export class NotConnected extends Error {
  override readonly name = "NotConnected";

  constructor(cause: unknown) {
    super(`not connected: ${cause instanceof Error ? cause.message : cause}`);
  }
}

export function isRead([name]: readonly string[]): boolean {
  return name === "GET";
}

/** Writes by one client, and reads by another. */
export function splitClient(writer: ClusterClient, reader: ClusterClient): ClusterClient {
  return {
    call: (words, notes) => (isRead(words) ? reader : writer).call(words, notes),
    close() {
      writer.close();
      reader.close();
    },
  };
}
