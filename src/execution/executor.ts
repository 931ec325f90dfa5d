/** Runs commands within an open unit of the store: a single command, or those of a transaction or a script. */
import type { Clock } from "../base/clock.ts";
import { CorruptionError } from "../base/errors.ts";
import { CommandError, Refusal } from "../base/reply-errors.ts";
import { PREPARING } from "../store/units/interrupt.ts";
import { ElementsMissing } from "./elements-missing.ts";
import type { Handler, Handlers, RunningClient } from "./handler.ts";
import { sourceOf } from "./internal-errors.ts";
import { bindHandlers } from "./table/command-table.ts";
import type { Transaction } from "./transaction.ts";

/** Notes the command for the log, unless `error` is routine. Within EXEC or a script, the innermost command comes first. */
const noted = (client: RunningClient, error: unknown): unknown => {
  const { context, work } = client;
  const isRoutine =
    error instanceof Refusal ||
    error instanceof ElementsMissing ||
    error instanceof CorruptionError ||
    (context.store.isInterrupt(error) && error !== PREPARING);
  if (!isRoutine) work.source ??= sourceOf(context);
  return error;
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
    client.context.server.store.uses?.begin(!client.isNoTouch);
    try {
      handler(client.context);
    } catch (error) {
      if (!(error instanceof CommandError)) throw noted(client, error);
      client.reply.truncate(start);
      client.reply.error(error.reply);
    }
  }

  /** Runs the first `count` queued commands of EXEC in order, within EXEC's own unit. */
  runTransaction(client: RunningClient, count = client.transaction!.specs.length): void {
    const transaction = client.transaction!;
    const { micros, errors } = transaction;
    const own = client.request;
    client.reply.array(transaction.specs.length);
    // An interrupted EXEC runs again from its start, so drop what the last run has noted.
    micros.length = 0;
    errors.length = 0;
    try {
      for (let i = 0; i < count; i++) {
        const spec = transaction.specs[i]!;
        client.request = transaction.requests[i]!;
        client.context.store.collections.release();
        const start = client.reply.length;
        const startMicros = this.#clock.monotonicMicros();
        this.call(client, this.handlers[spec.id]!, start);
        const endMicros = this.#clock.monotonicMicros();
        transaction.databases[i] = client.database;
        micros.push(endMicros - startMicros);
        errors.push(client.reply.isErrorAt(start) ? client.reply.lineAt(start) : undefined);
      }
      this.ran = transaction;
    } finally {
      client.request = own;
    }
  }
}
