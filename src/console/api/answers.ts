/** The JSON that the console's page and a node exchange. Keys, values and names are strings with one character per byte. */

/** A string of which only a part was sent (RunOptions.stringBytesMax). */
export interface CutString {
  readonly cut: string;
  readonly length: number;
}

/** A reply of RESP2. Integers beyond 2^53 are strings. */
export type ConsoleReply = string | number | null | { error: string } | CutString | ConsoleReply[];

export type ConsoleCommands = readonly (readonly string[])[];

export interface RunOptions {
  /** The node that runs the commands, for itself alone. Without it they run here, and are forwarded by their keys. */
  readonly nodeId?: string | undefined;
  readonly database?: number | undefined;
  /** Time for all the commands: 5 s by default with `nodeId`, else 30 s, which is also the most. */
  readonly timeoutMs?: number | undefined;
  /** Longer strings come as CutString. Without it no string is cut. */
  readonly stringBytesMax?: number | undefined;
  /** Offset at which the part of such a string begins; 0 by default. */
  readonly cutFrom?: number | undefined;
}

export interface ConsoleSession {
  readonly user: string;
  /** False if this user is `default` and needs no password. */
  readonly hasPassword: boolean;
  readonly mode: "single" | "plain" | "sharded";
  readonly databases: number;
  readonly nodeId: string;
  readonly address: string;
  readonly version: string;
  /** Whether the node loads a copy of Redis's data, and refuses commands on keys. */
  readonly isLoading: boolean;
  readonly hasDemo: boolean;
}

export interface ConsoleNode {
  readonly id: string;
  readonly address: string;
  /** Null for a spare, and for a server by itself. */
  readonly setId: string | null;
  readonly role: "writer" | "replica" | "learner" | "spare";
  /** Whether the cluster counts the node as gone. */
  readonly isDown: boolean;
}

/** The answer to lines of the command line: their replies as redis-cli prints them, or the name of a command that needs the user's confirmation. */
export type LinesAnswer =
  | { readonly drastic: string }
  | { readonly replies: readonly { readonly text: string; readonly isError: boolean }[] };
