/**
 * Runs scripts within the unit of their command.
 *
 *     at once ─┬─ ends, also with an error ─► the unit ends: what it has written stays
 *              ├─ an interrupt ─────────────► the unit is taken back, and the script runs again from its start
 *              └─ too long, or too often ───► the same, but in slices (long-command.ts)
 *
 * Hot: run.
 */
import type { Clock } from "../../base/clock.ts";
import { EnginePool } from "../../scripting/engine-pool.ts";
import { LuaRandom } from "../../scripting/libraries/random.ts";
import type { Invocation } from "../../scripting/script.ts";
import { ScriptCache } from "../../scripting/script-cache.ts";
import { Postponed } from "../../store/units/interrupt.ts";
import type { Executor } from "../executor.ts";
import type { RunningClient } from "../handler.ts";
import { FunctionLibraries } from "./function-libraries.ts";
import { LongCommand, placeInTransaction } from "./long-command.ts";
import { ScriptRun, TAKES_LONG } from "./script-run.ts";
import type { Scripting } from "./scripting.ts";

const AT_ONCE_MS_MAX = 20;
/** A script that reads n cold keys runs n times. After so many runs it goes on in slices, where it waits in place. */
const RUNS_MAX = 32;
const ENGINE_BYTES_MIN = 32 << 20;
const ENGINE_BYTES_MAX = 256 << 20;

export class ScriptRunner implements Scripting {
  readonly cache: ScriptCache;
  readonly functions: FunctionLibraries;
  readonly engines: EnginePool;
  long: LongCommand | undefined = undefined;
  seed: number | undefined = undefined;
  readonly #executor: Executor;
  readonly #random = new LuaRandom();
  #run: ScriptRun | undefined = undefined;
  /** For each client whose command waits: the runs that were taken back, by the script's place in the transaction. */
  readonly #setbacks = new Map<RunningClient, number[]>();

  /** `processBytes`: maxmemory. An engine may take an eighth of it. */
  constructor(executor: Executor, clock: Clock, processBytes: number) {
    const memoryBytes = Math.min(ENGINE_BYTES_MAX, Math.max(ENGINE_BYTES_MIN, processBytes / 8));
    this.#executor = executor;
    this.engines = new EnginePool({ clock, random: this.#random, memoryBytes });
    this.cache = new ScriptCache(memoryBytes >> 4, ({ source }) => this.engines.forget(source));
    this.functions = new FunctionLibraries((source) => this.engines.forget(source));
  }

  run(client: RunningClient, invocation: Invocation): void {
    const { long } = this;
    if (long?.client === client && long.repeat(invocation)) return;
    if (this.#setbacks.size > 0 && this.#runsOf(client) >= RUNS_MAX)
      throw this.#postpone(client, invocation);
    this.#run ??= new ScriptRun(
      { server: client.context.server, executor: this.#executor },
      AT_ONCE_MS_MAX,
    );
    const run = this.#run;
    const engine = this.engines.current;
    const { state } = this.#random;
    run.guard = long?.client === client ? undefined : long?.guard;
    run.begin(client, invocation);
    engine.run(invocation, run);
    if (run.thrown !== undefined) {
      this.#random.state = state;
      this.#noteSetback(client, run.thrown === TAKES_LONG ? RUNS_MAX : 1);
      throw run.thrown === TAKES_LONG ? this.#postpone(client, invocation) : run.thrown;
    }
    const start = client.reply.length;
    engine.reply(client.reply, invocation.script);
    if (client.reply.isErrorAt(start)) run.account.noteReplied(client.reply.lineAt(start));
    this.engines.dropWorn();
    run.account.settle(client.transaction === undefined);
  }

  /** ServerContext.runTransaction. */
  runTransaction(client: RunningClient): void {
    if (this.long?.client === client) this.long.frozen(() => this.#executor.runTransaction(client));
    else this.#executor.runTransaction(client);
  }

  #runsOf(client: RunningClient): number {
    return this.#setbacks.get(client)?.[placeInTransaction(client)] ?? 0;
  }

  #noteSetback(client: RunningClient, runs: number): void {
    if (!this.#setbacks.has(client)) {
      this.#setbacks.set(client, []);
      client.work.atEnd(() => this.#setbacks.delete(client));
    }
    this.#setbacks.get(client)![placeInTransaction(client)] = this.#runsOf(client) + runs;
  }

  /** Starts the script in slices, or has it wait for the long script of another client. */
  #postpone(client: RunningClient, invocation: Invocation): Postponed {
    if (this.long === undefined) {
      this.long = new LongCommand(
        { server: client.context.server, executor: this.#executor },
        this.engines,
        client,
      );
      client.work.atEnd(() => {
        this.long!.end();
        this.long = undefined;
      });
    }
    return new Postponed(
      this.long.client === client ? this.long.start(invocation) : this.long.changed,
    );
  }
}
