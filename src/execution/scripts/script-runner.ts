/**
 * Runs scripts within the unit of their command.
 *
 *     at once ─┬─ ends, also with an error ─► the unit ends: what it has written stays
 *              ├─ an interrupt ─────────────► the unit is taken back, and the script runs again from its start
 *              └─ too long, or too often ───► the same, but in slices of a held unit (long-command.ts)
 *
 * Hot: longOf, run.
 */

import type { Clock } from "../../base/clock.ts";
import type { Config } from "../../config/config.ts";
import { TAKES_LONG } from "../command-steps.ts";
import type { Executor } from "../executor.ts";
import type { RunningClient } from "../handler.ts";
import { EnginePool } from "../lua/engine-pool.ts";
import { LuaRandom } from "../lua/libraries/random.ts";
import type { Invocation } from "../lua/script.ts";
import { ScriptCache } from "../lua/script-cache.ts";
import { FunctionLibraries } from "./function-libraries.ts";
import { LongCommand } from "./long-command.ts";
import { ScriptRun } from "./script-run.ts";
import type { Scripting } from "./scripting.ts";

const AT_ONCE_MS_MAX = 20;
/** A script that reads n cold keys runs n times. After so many runs it goes on in slices, where it waits in place. */
const RUNS_MAX = 32;
const ENGINE_BYTES_MIN = 32 << 20;
const ENGINE_BYTES_MAX = 256 << 20;

/** The state of a command that has been taken back, until it is answered. */
interface Setbacks {
  /** Runs of its scripts that were interrupted. */
  runs: number;
  long: LongCommand | undefined;
}

export class ScriptRunner implements Scripting {
  readonly cache: ScriptCache;
  readonly functions: FunctionLibraries;
  readonly engines: EnginePool;
  long: LongCommand | undefined = undefined;
  readonly #executor: Executor;
  readonly #random = new LuaRandom();
  #run: ScriptRun | undefined = undefined;
  readonly #setbacks = new Map<RunningClient, Setbacks>();

  /** An engine may take an eighth of maxmemory. */
  constructor(executor: Executor, clock: Clock, config: Config) {
    const engineBytes = () =>
      Math.min(ENGINE_BYTES_MAX, Math.max(ENGINE_BYTES_MIN, config.memoryBytes / 8));
    const cacheBytes = () => engineBytes() >> 4;
    this.#executor = executor;
    const options = { clock, random: this.#random, memoryBytes: engineBytes(), release: config };
    this.engines = new EnginePool(options);
    config.onChange("maxmemory", () => {
      options.memoryBytes = engineBytes();
      this.engines.clear();
      this.cache.resize(cacheBytes());
    });
    config.onChange("redis-compatibility", () => this.engines.clear());
    this.cache = new ScriptCache(cacheBytes(), ({ source }) => this.engines.forget(source));
    this.functions = new FunctionLibraries((source) => this.engines.forget(source));
  }

  longOf(client: RunningClient): LongCommand | undefined {
    return this.#setbacks.size === 0 ? undefined : this.#setbacks.get(client)?.long;
  }

  run(client: RunningClient, invocation: Invocation): void {
    if (this.#setbacks.size > 0 && this.#isLong(client, invocation)) return;
    this.#run ??= new ScriptRun(
      { server: client.context.server, executor: this.#executor },
      AT_ONCE_MS_MAX,
    );
    const run = this.#run;
    const engine = this.engines.current;
    const { state } = this.#random;
    run.begin(client, invocation);
    engine.run(invocation, run);
    if (run.thrown !== undefined) {
      this.#random.state = state;
      this.#setbacksOf(client).runs++;
      throw run.thrown;
    }
    run.answer(engine, client.transaction === undefined);
    this.engines.dropWorn();
  }

  /** Returns true if the client's long command runs the script. Throws TAKES_LONG if it has yet to begin. */
  #isLong(client: RunningClient, invocation: Invocation): boolean {
    const { runs = 0, long } = this.#setbacks.get(client) ?? {};
    if (long === undefined && runs >= RUNS_MAX) throw TAKES_LONG;
    long?.ask(invocation);
    return long !== undefined;
  }

  /** ServerContext.runTransaction. */
  runTransaction(client: RunningClient): void {
    if (this.longOf(client) !== undefined) throw TAKES_LONG;
    this.#executor.runTransaction(client);
  }

  runInSlices(client: RunningClient): Promise<void> {
    const setbacks = this.#setbacksOf(client);
    const { server } = client.context;
    if (setbacks.long !== undefined) {
      this.long = setbacks.long;
      return setbacks.long.start();
    }
    const parts = { server, executor: this.#executor, engines: this.engines, random: this.#random };
    setbacks.long = new LongCommand(parts, client);
    // The store's own work gets a turn between two long commands.
    return server.store.nextTurn();
  }

  #setbacksOf(client: RunningClient): Setbacks {
    const known = this.#setbacks.get(client);
    if (known !== undefined) return known;
    const setbacks: Setbacks = { runs: 0, long: undefined };
    this.#setbacks.set(client, setbacks);
    client.work.atEnd(() => {
      this.#setbacks.delete(client);
      setbacks.long?.takeBack();
      if (this.long === setbacks.long) this.long = undefined;
    });
    return setbacks;
  }
}
