/**
 * Runs the steps of a query: for one quota within the command's unit, and then in units of their own, one a turn. A query holds no key,
 * so writes continue beside it. In a transaction or a script it stays in that unit.
 *
 * Why not a job: each write of the index would void it.
 */

import { sleep } from "../../base/clock.ts";
import { showProgress } from "../../base/progress.ts";
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import type { CommandContext, Handler } from "../../execution/handler.ts";
import { LACKS_MEMORY, QueryMemory } from "../../search/query/query-memory.ts";
import type { JobStep, Steps } from "../../store/jobs/job.ts";

/** A turn also ends after so many steps, whatever the clock says. */
const TURN_STEPS = 1024;
/** A second turn would cost a short query more than its work, so its steps may overrun the quota. */
const SHORT_STEPS_MAX = 24;
const WAIT_MS = 10;
const WORK_KIND = "query";
export const TIMED_OUT = new CommandError("Timeout limit was reached");
export const ABANDONED = new Refusal("ERR the client has gone");

export interface QueryWork<T> {
  readonly timeoutMs: number;
  /** Called in each unit. The steps wait while it is false. */
  isReady?(): boolean;
  steps(memory: QueryMemory): Steps<T>;
  /** Called in each later unit, before its steps. Throws if the query cannot continue. */
  check?(): void;
}

/** Whether the command shares its unit with others. */
export function isNested({ client }: CommandContext): boolean {
  return client.transaction !== undefined || client.lastCommand?.isScript === true;
}

/** Returns false if the step has to run again with more memory. */
function attempt(step: JobStep): boolean {
  try {
    if (typeof step === "function") step();
    return true;
  } catch (error) {
    if (error !== LACKS_MEMORY) throw error;
    return false;
  }
}

/** The steps of a query, and the one that is due. It stays due if it is interrupted. */
class QueryRun<T> {
  readonly #context: CommandContext;
  readonly memory: QueryMemory;
  readonly #steps: Steps<T>;
  readonly #endMs: number;
  readonly #work: QueryWork<T>;
  #stepCount = 0;
  isReady = false;
  #due: IteratorResult<JobStep, T> = { value: undefined };

  constructor(context: CommandContext, work: QueryWork<T>) {
    this.#context = context;
    this.#work = work;
    this.memory = new QueryMemory(
      context.store.account,
      isNested(context) ? undefined : context.client.work,
    );
    this.#steps = work.steps(this.memory);
    this.#endMs = context.server.clock.monotonicMs() + work.timeoutMs;
  }

  /** REQUIRES: advance() was true. */
  get result(): T {
    return this.#due.value as T;
  }

  /** Runs the steps of one turn. Returns true after the last one. */
  advance(): boolean {
    const { clock } = this.#context.server;
    if (clock.monotonicMs() > this.#endMs) throw TIMED_OUT;
    this.isReady = this.#work.isReady?.() ?? true;
    if (!this.isReady) return false;
    for (let count = 0; this.#due.done !== true; count++) {
      showProgress();
      if (count === TURN_STEPS || (count > 0 && this.#isLate())) return false;
      if (this.memory.isShort || !attempt(this.#due.value)) return false;
      this.#due = this.#steps.next();
    }
    return true;
  }

  #isLate(): boolean {
    const { scheduler } = this.#context.server.clock;
    return ++this.#stepCount <= SHORT_STEPS_MAX ? scheduler.mustYield() : scheduler.shouldYield();
  }

  close(): void {
    this.#steps.return(undefined as T);
    this.memory.release();
  }
}

async function finishInTurns<T>(
  { store, client, server }: CommandContext,
  run: QueryRun<T>,
  work: QueryWork<T>,
): Promise<T> {
  try {
    for (let isDone = false; !isDone;) {
      if (run.memory.isShort && !client.isClosed) await run.memory.grow();
      if (!run.isReady) await sleep(server.clock, WAIT_MS);
      await store.nextTurn();
      if (client.isClosed) throw ABANDONED;
      await store.runUnit(() => {
        store.work.findsExpired = false;
        work.check?.();
        isDone = run.advance();
      });
    }
    return run.result;
  } catch (error) {
    throw error instanceof CommandError ? new Refusal(error.reply) : error;
  } finally {
    run.close();
  }
}

export function* runQuery<T>(context: CommandContext, work: QueryWork<T>): Steps<T> {
  const { store } = context;
  const run = new QueryRun(context, work);
  let isHandedOver = false;

  try {
    if (isNested(context)) while (!run.advance()) yield;
    else if (store.work.hasPrepared(WORK_KIND) || !run.advance())
      return store.prepare(
        () => finishInTurns(context, run, work),
        WORK_KIND,
        () => {
          isHandedOver = true;
        },
      );
    return run.result;
  } finally {
    if (!isHandedOver) run.close();
  }
}

/** A query selects other databases. It also reads cached records, so its reply has to wait for all writes so far. */
export function onIndexes(handler: Handler): Handler {
  return function* (context) {
    const { store } = context;
    const { database } = store;
    store.tagNewest();
    try {
      yield* handler(context) ?? [];
    } finally {
      store.database = database;
    }
  };
}
