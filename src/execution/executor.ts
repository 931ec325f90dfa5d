/** Runs commands within an open unit of the store: a single command, or those of a transaction or a script. */

import type { Clock } from "../base/clock.ts";
import { CorruptionError } from "../base/errors.ts";
import { CommandError, Refusal } from "../base/reply-errors.ts";
import { PREPARING } from "../store/units/interrupt.ts";
import { refusalOfRights } from "./access/denials.ts";
import { ElementsMissing } from "./clients/elements-missing.ts";
import type { Transaction } from "./clients/transaction.ts";
import { isDivided } from "./command-parts.ts";
import { callHeld, runSteps, TAKES_LONG } from "./command-steps.ts";
import type { Handler, Handlers, RunningClient } from "./handler.ts";
import { sourceOf } from "./internal-errors.ts";
import { bindHandlers } from "./table/command-table.ts";

/** A transaction that takes longer continues in slices. */
const AT_ONCE_MICROS_MAX = 50_000;
/** A transaction with more commands begins in slices: they would take longer. */
const AT_ONCE_COMMANDS_MAX = 65_536;

/** Notes the command for the log, unless `error` is routine. Within EXEC or a script, the innermost command comes first. Returns what to throw. */
const noted = (client: RunningClient, error: unknown): unknown => {
  const { context, work } = client;
  const isRoutine =
    error instanceof Refusal ||
    error instanceof ElementsMissing ||
    error instanceof CorruptionError ||
    (context.store.isInterrupt(error) && error !== PREPARING);
  if (!isRoutine) work.source ??= sourceOf(context);
  return error instanceof Refusal ? context.store.jobs.reconsider(error) : error;
};

export class Executor {
  readonly #clock: Clock;
  /** By command id; undefined for a container, which only runs with a subcommand. */
  readonly handlers: readonly (Handler | undefined)[];
  /** The transaction of the current EXEC, once all its commands have run. */
  ran: Transaction | undefined = undefined;

  constructor(clock: Clock, handlers: Handlers) {
    this.#clock = clock;
    this.handlers = bindHandlers(handlers);
  }

  /** Runs a handler. `start`: where its reply begins. */
  call(client: RunningClient, handler: Handler, start: number): void {
    if (client.context.server.keyObserver.isOn) this.#callObserved(client, handler, start);
    else this.#call(client, handler, start);
  }

  /** A method of its own: the closure would cost call() an allocation, whether it is made or not. */
  #callObserved(client: RunningClient, handler: Handler, start: number): void {
    const { context } = client;
    context.server.keyObserver.observe(client, context, () => this.#call(client, handler, start));
  }

  #call(client: RunningClient, handler: Handler, start: number): void {
    const { uses, indexes } = client.context.server.store;
    uses?.begin(!client.isNoTouch);
    try {
      const { context, slices } = client;
      const steps = slices === undefined ? handler(context) : callHeld(context, handler, slices);
      if (steps !== undefined) runSteps(context, steps, start);
    } catch (error) {
      if (!(error instanceof CommandError)) throw noted(client, error);
      client.reply.truncate(start);
      client.reply.error(error.reply);
    }
    if (!indexes.hasNotes) return;
    try {
      indexes.settle();
    } catch (error) {
      // A record of an index may be the one that makes the unit too large.
      throw noted(client, error);
    }
  }

  /** Runs the queued commands of EXEC in order, within EXEC's own unit. Throws TAKES_LONG if they have to run in slices. */
  runTransaction(client: RunningClient): void {
    const transaction = client.transaction!;
    const { specs, requests } = transaction;
    const { reply, request: own } = client;
    if (specs.length > AT_ONCE_COMMANDS_MAX) throw TAKES_LONG;
    // Before any command, since an interrupt does not take back those for the node or the connection.
    if (specs.some((spec) => spec.changesAllKeys)) client.context.store.keyspace.beginFlush();
    const shown = requests.newView();
    const beganMicros = this.#clock.monotonicMicros();
    let spentMicros = 0;
    reply.array(specs.length);
    transaction.rewind();
    try {
      for (let i = 0; i < specs.length; i++) {
        const spec = specs[i]!;
        client.request = requests.at(i, shown);
        if (spentMicros > AT_ONCE_MICROS_MAX || isDivided(spec, client.request)) throw TAKES_LONG;
        client.context.store.collections.release();
        const start = reply.length;
        const refusal = refusalOfRights(client.context, spec, client.request, "exec");
        if (refusal === undefined) this.call(client, this.handlers[spec.id]!, start);
        else reply.error(refusal);
        const micros = this.#clock.monotonicMicros() - beganMicros - spentMicros;
        spentMicros += micros;
        const error = reply.isErrorAt(start) ? reply.lineAt(start) : undefined;
        transaction.note(micros, error, client.database);
      }
      this.ran = transaction;
    } finally {
      client.request = own;
    }
  }
}
