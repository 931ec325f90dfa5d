/** Scripts and other long commands as handlers and the dispatcher see them. script-runner.ts implements this. */

import type { DatabaseSummary } from "../../store/keyspace/databases.ts";
import type { Client } from "../client.ts";
import type { EnginePool } from "../lua/engine-pool.ts";
import type { Invocation } from "../lua/script.ts";
import type { ScriptCache } from "../lua/script-cache.ts";
import type { CommandSpec } from "../table/command-table.ts";
import type { FunctionLibraries } from "./function-libraries.ts";

/** A command that runs in slices (long-command.ts). */
export interface LongWork {
  readonly client: Client;
  /** The client's database before the command. */
  readonly database: number;
  /** The script that it runs now. */
  readonly invocation: Invocation | undefined;
  readonly elapsedMs: number;
  /** The counts of keys without its open unit; undefined if the store's own counts apply. */
  readonly databasesBefore: readonly DatabaseSummary[] | undefined;
  /** Returns the error for another client's command that may not wait. */
  refusalOf(client: Client, spec: CommandSpec): string | undefined;
  /** Returns a promise if another client's command has to wait. */
  waitOf(spec: CommandSpec): Promise<void> | undefined;
  /** REQUIRES: there is an invocation. */
  kill(): void;
  /** Whether it has run to its end or has failed, so that answer() is next. */
  readonly isOver: boolean;
  /** Whether it has run to its end, and whether its unit has been taken back since. */
  readonly isComplete: boolean;
  readonly isRevoked: boolean;
  /** Ends the unit and appends the reply. Returns the error instead if the command has failed. REQUIRES: isOver. */
  answer(): unknown;
  /** Takes the unit back if it is open. The command may run again. */
  takeBack(): void;
}

export interface Scripting {
  readonly cache: ScriptCache;
  readonly functions: FunctionLibraries;
  readonly engines: EnginePool;
  /** The command that holds the store, or that has held it last and waits to run again. */
  readonly long: LongWork | undefined;
  /** Returns the client's own long command. One that has failed or waits holds nothing, so `long` may be another one by then. Hot. */
  longOf(client: Client): LongWork | undefined;
  /** Runs a script within the open unit, and appends its reply. */
  run(client: Client, invocation: Invocation): void;
  /** Resolves TAKES_LONG. Returns what the client waits for. REQUIRES: the unit was taken back. */
  runInSlices(client: Client): Promise<void>;
}
