/** Scripts as handlers and the dispatcher see them. script-runner.ts implements this. */
import type { EnginePool } from "../../scripting/engine-pool.ts";
import type { Invocation } from "../../scripting/script.ts";
import type { ScriptCache } from "../../scripting/script-cache.ts";
import type { Client } from "../client.ts";
import type { CommandSpec } from "../table/command-table.ts";
import type { FunctionLibraries } from "./function-libraries.ts";

/** A command whose script runs in slices (long-command.ts). */
export interface LongScript {
  readonly client: Client;
  readonly invocation: Invocation | undefined;
  readonly elapsedMs: number;
  hold(client: Client, spec: CommandSpec): Promise<void> | string | undefined;
  /** REQUIRES: there is an invocation. */
  kill(): void;
}

export interface Scripting {
  readonly cache: ScriptCache;
  readonly functions: FunctionLibraries;
  readonly engines: EnginePool;
  readonly long: LongScript | undefined;
  /** Seeds the random choices of a command that may have to be repeated; undefined for all other commands. */
  seed: number | undefined;
  /** Runs a script within the open unit, and appends its reply. */
  run(client: Client, invocation: Invocation): void;
}
