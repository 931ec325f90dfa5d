/**
 * A command that takes long: a script, a transaction, a write with very many arguments, or a handler with many steps. It runs once more
 * from its start, in slices of one unit that has the store to itself (held-unit.ts).
 *
 *     TAKES_LONG ─► a turn ─► the dispatcher's checks ─► start() ─► slices ─┬─► the dispatcher calls answer(), which ends the unit
 *                                        ▲                                  │
 *                                        └─ wait ◄─ taken back, let go ◄────┘ an interrupt, or a change of the node's role
 *
 * A run has one time, and nothing happens between its commands. So it does exactly what a short run would.
 */

import { Refusal } from "../../base/reply-errors.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import type { DatabaseSummary } from "../../store/keyspace/databases.ts";
import { Interrupt, PREPARING } from "../../store/units/interrupt.ts";
import { refusalOfRights } from "../access/denials.ts";
import { unwatchAll } from "../clients/watched-keys.ts";
import { CommandParts, isDivided } from "../command-parts.ts";
import { TAKES_LONG } from "../command-steps.ts";
import type { RunningClient, ServerContext } from "../handler.ts";
import { HeldUnit, REVOKED } from "../held-unit.ts";
import type { EnginePool } from "../lua/engine-pool.ts";
import type { LuaRandom } from "../lua/libraries/random.ts";
import type { Invocation } from "../lua/script.ts";
import { HELD_AT_OWNER } from "../router.ts";
import {
  type CommandSpec,
  FLAG_ALLOW_BUSY,
  FLAG_NOSCRIPT,
  FLAG_PUBSUB,
} from "../table/command-table.ts";
import type { RunParts } from "./script-run.ts";
import type { LongWork } from "./scripting.ts";
import { SlicedRun } from "./sliced-run.ts";

const KILLED = new Refusal("ERR Script killed by user with SCRIPT KILL...");
/** Part of the transaction is to be left out, or to run in another way. */
const AGAIN = new Interrupt("the long command runs again at once");
/** After this time another node's blocking command waits at that node, which knows its timeout and whether its client is there. */
const PEER_WAIT_MS = 200;

export function busyError({ script }: Invocation): string {
  return `BUSY Redis is busy running a script. You can only call ${script.isFunction ? "FUNCTION" : "SCRIPT"} KILL or SHUTDOWN NOSAVE.`;
}

export interface LongParts extends RunParts {
  readonly engines: EnginePool;
  readonly random: LuaRandom;
}

export class LongCommand implements LongWork {
  readonly client: RunningClient;
  readonly database: number;
  readonly #parts: LongParts;
  readonly #server: ServerContext;
  readonly #spec: CommandSpec;
  readonly #startMs: number;
  /** The unit of the current run, or of the last one. */
  #unit: HeldUnit | undefined = undefined;
  /** Set once a run needs only its answer. `error` is undefined if the unit is open and complete. */
  #outcome: { readonly error: unknown } | undefined = undefined;
  /** The line of the error that the last command has replied. */
  #error: string | undefined = undefined;
  /** The script that a handler has just asked for. */
  #asked: Invocation | undefined = undefined;
  /** The script that runs, or that waits to run again, and its place in the transaction. */
  invocation: Invocation | undefined = undefined;
  #scriptPlace = 0;
  /** By place in the transaction: the errors of killed scripts, and the commands of which a part has failed. */
  readonly #killed = new Map<number, string>();
  readonly #undivided = new Set<number>();
  #databases: readonly DatabaseSummary[] = [];
  /** The time for which earlier runs have held the store, and the start of the current hold. Waits between runs stop no client. */
  #heldMs = 0;
  #holdStartMs = 0;
  #isBusy = false;
  #refusesPeerWaits = false;
  /** Resolves when commands that wait should ask again. */
  #changed = Promise.withResolvers<void>();

  constructor(parts: LongParts, client: RunningClient) {
    this.client = client;
    this.database = client.database;
    this.#parts = parts;
    this.#server = parts.server;
    this.#spec = client.lastCommand!;
    this.#startMs = parts.server.clock.monotonicMs();
  }

  get elapsedMs(): number {
    return this.#server.clock.monotonicMs() - this.#startMs;
  }

  get databasesBefore(): readonly DatabaseSummary[] | undefined {
    return this.#unit?.isOpen === true && !this.#unit.isEntered ? this.#databases : undefined;
  }

  get isOver(): boolean {
    return this.#outcome !== undefined;
  }

  kill(): void {
    this.#killed.set(this.#scriptPlace, KILLED.reply);
  }

  refusalOf(client: RunningClient, spec: CommandSpec): string | undefined {
    // Nodes continue to talk to each other.
    if (client === this.client || spec.isOfCluster || this.#unit?.isOpen !== true) return undefined;
    const isBusy = this.#isBusy && this.invocation !== undefined && !spec.has(FLAG_ALLOW_BUSY);
    if (isBusy && !this.#server.blockedClients.isWaiting(client))
      return busyError(this.invocation!);
    const isPeerWait = client.routing?.peerWait !== undefined;
    return isPeerWait && this.#refusesPeerWaits ? HELD_AT_OWNER : undefined;
  }

  waitOf(spec: CommandSpec): Promise<void> | undefined {
    return this.#unit?.isOpen === true && !spec.runsBesideHold ? this.#changed.promise : undefined;
  }

  /** Called by the handler of a script, which then writes no reply. */
  ask(invocation: Invocation): void {
    this.#asked = invocation;
    if (this.#unit?.isEntered !== true) throw TAKES_LONG;
  }

  /**
   * Holds the store, and runs the command. Resolves when the dispatcher has to continue.
   * REQUIRES: the handler has just thrown TAKES_LONG, and so has made its checks, such as that of WATCH, at the time of this batch.
   */
  async start(): Promise<void> {
    const { store, clock } = this.#server;
    const { random } = this.#parts;
    const script = this.#spec.isScript ? this.#asked : undefined;
    const { nowMs } = store;
    this.#outcome = undefined;
    this.#databases = store.databases.summarize(nowMs);
    for (;;) {
      const { state } = random;
      store.nowMs = nowMs;
      this.#holdStartMs = clock.monotonicMs();
      const unit = new HeldUnit(this.client, () => {
        this.#heldMs += clock.monotonicMs() - this.#holdStartMs;
        this.#notify();
      });
      this.#unit = unit;
      try {
        // The session that has started this is in the middle of its batch.
        await this.#pause(unit);
        if (script !== undefined) await this.#runScript(unit, script);
        else if (this.client.transaction !== undefined) await this.#runTransaction(unit);
        else await this.#runCommand(unit, this.#spec, this.client.request);
        unit.within(() => store.held.checkDisk());
        unit.leave();
        unit.logReceipt();
        this.#outcome = { error: undefined };
        return;
      } catch (thrown) {
        const error = unit.isOpen ? thrown : unit.revoked;
        unit.takeBack(thrown);
        random.state = state;
        if (error === REVOKED) return;
        if (!store.isInterrupt(error)) {
          this.#outcome = { error };
          return;
        }
        const wait = this.#waitFor(error);
        if (wait !== undefined || store.isSuspended) return wait;
      }
    }
  }

  /** Returns undefined if the command can run again now. No other unit then takes the room that was made for it. */
  #waitFor(interrupt: unknown): Promise<void> | undefined {
    if (interrupt === PREPARING) return this.client.work.finish();
    return interrupt === AGAIN ? undefined : this.#server.store.resolve(interrupt);
  }

  takeBack(): void {
    if (this.#outcome?.error === undefined) this.#outcome = undefined;
    this.#unit?.takeBack();
  }

  get isComplete(): boolean {
    return this.isOver && this.#outcome!.error === undefined;
  }

  get isRevoked(): boolean {
    return this.#unit?.revoked !== undefined;
  }

  answer(): unknown {
    const { client } = this;
    const { error } = this.#outcome!;
    this.#outcome = undefined;
    if (error !== undefined) return error;
    this.#unit!.end();
    if (client.transaction === undefined) return undefined;
    this.#parts.executor.ran = client.transaction;
    client.transaction = undefined;
    unwatchAll(this.#server, client);
    return undefined;
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  /** The place of the running command in the client's transaction; 0 without one. */
  get #place(): number {
    return this.client.transaction?.place ?? 0;
  }

  /** Lets other work run. Rejects if the command cannot continue. */
  async #pause(unit: HeldUnit): Promise<void> {
    await unit.pause();
    if (unit.revoked !== undefined) throw unit.revoked;
    if (this.client.isClosed) throw REVOKED;
    const { clock, config, logger } = this.#server;
    const { invocation } = this;
    const heldMs = this.#heldMs + clock.monotonicMs() - this.#holdStartMs;
    if (!this.#refusesPeerWaits && heldMs >= PEER_WAIT_MS) {
      this.#refusesPeerWaits = true;
      this.#notify();
    }
    const thresholdMs = config.get("busy-reply-threshold");
    if (this.#isBusy || invocation === undefined || thresholdMs === 0 || heldMs < thresholdMs)
      return;
    this.#isBusy = true;
    logger.warn(
      { script: invocation.script.name, thresholdMs },
      "a script is still running, and clients get BUSY: SCRIPT KILL or FUNCTION KILL ends it",
    );
    this.#notify();
  }

  /** As Executor.runTransaction. This and the next methods leave the unit before they return. */
  async #runTransaction(unit: HeldUnit): Promise<void> {
    const { client } = this;
    const { clock } = this.#server;
    const transaction = client.transaction!;
    transaction.rewind();
    unit.within(() => client.reply.array(transaction.specs.length));
    // Each pause undoes and redoes all changes of subscriptions so far. Only a script pauses after one: it may never end.
    let hasSubscribed = false;
    for (const [place, request] of transaction.requests.entries()) {
      const spec = transaction.specs[place]!;
      // A refused command has no pause of its own.
      if (this.#error !== undefined && !hasSubscribed && unit.isDue()) await this.#pause(unit);
      const startMicros = clock.monotonicMicros();
      // Most commands need no `await`, which would end the slice.
      const isPlain =
        !spec.isScript && (hasSubscribed || (!isDivided(spec, request) && !unit.isDue()));
      let hasRun =
        this.#refuse(unit, spec, request) || (isPlain && this.#attempt(unit, spec, request));
      // A second attempt without a pause reads its blocks synchronously.
      if (isPlain && hasSubscribed) hasRun ||= this.#attempt(unit, spec, request);
      if (!hasRun) await this.#runCommand(unit, spec, request);
      hasSubscribed ||= spec.has(FLAG_PUBSUB) && spec.has(FLAG_NOSCRIPT);
      transaction.note(clock.monotonicMicros() - startMicros, this.#error, client.database);
    }
    unit.leave();
  }

  /** Returns true if the user may no longer run a queued command. The error has been replied. */
  #refuse(unit: HeldUnit, spec: CommandSpec, request: Request): boolean {
    const { context, reply } = this.client;
    const refusal = refusalOfRights(context, spec, request, "exec");
    if (refusal === undefined) return false;
    unit.within(() => reply.error(refusal));
    this.#error = refusal;
    return true;
  }

  async #runCommand(unit: HeldUnit, spec: CommandSpec, request: Request): Promise<void> {
    if (isDivided(spec, request) && !this.#undivided.has(this.#place))
      return await this.#runParts(unit, spec, request);
    this.#asked = undefined;
    do if (unit.isDue()) await this.#pause(unit);
    while (!this.#attempt(unit, spec, request));
    unit.leave();
    if (this.#asked !== undefined) await this.#runScript(unit, this.#asked);
  }

  /** Returns false if the command has to run again after a pause. */
  #attempt(unit: HeldUnit, spec: CommandSpec, request: Request): boolean {
    const { client } = this;
    const { reply, request: own } = client;
    const { executor } = this.#parts;
    const run = (): void => {
      const start = reply.length;
      this.#server.store.collections.release();
      executor.call(client, executor.handlers[spec.id]!, start);
      this.#noteReply(start);
    };
    client.request = request;
    try {
      return unit.within(() => unit.attempt(spec, request, run));
    } finally {
      client.request = own;
    }
  }

  #noteReply(start: number): void {
    const { reply } = this.client;
    this.#error = reply.isErrorAt(start) ? reply.lineAt(start) : undefined;
  }

  /** If a part fails, the command runs whole. It then fails before its first write, with the error that Redis finds first. */
  async #runParts(unit: HeldUnit, spec: CommandSpec, request: Request): Promise<void> {
    const { clock, keyEvents } = this.#server;
    const { reply } = this.client;
    const parts = new CommandParts(spec, request);
    // A command on one key has each of its events once.
    const events = spec.lastKey === 1 ? new Set<string>() : undefined;
    unit.within(() => parts.beginReply(reply));
    while (!parts.isDone) {
      if (parts.isAtOption) this.#runWholeAgain(unit);
      const part = parts.take();
      for (let hasRun = false; !hasRun;) {
        if (unit.isDue()) await this.#pause(unit);
        const start = reply.length;
        const startMs = clock.monotonicMs();
        hasRun = keyEvents.withoutRepeats(events, () => this.#attempt(unit, spec, part));
        if (!hasRun) continue;
        const line = reply.lineAt(start);
        if (this.#error !== undefined || parts.isRefusal(line)) this.#runWholeAgain(unit);
        parts.note(reply, start, clock.monotonicMs() - startMs);
      }
    }
    unit.within(() => parts.endReply(reply));
    unit.leave();
  }

  #runWholeAgain(unit: HeldUnit): never {
    this.#undivided.add(this.#place);
    unit.abandonSlice();
    throw AGAIN;
  }

  async #runScript(unit: HeldUnit, invocation: Invocation): Promise<void> {
    const { client } = this;
    const place = this.#place;
    const killed = this.#killed.get(place);
    if (killed !== undefined && client.transaction === undefined) throw new Refusal(killed);
    if (killed === undefined) {
      await this.#runLua(unit, invocation, place);
    } else {
      unit.within(() => client.reply.error(killed));
      this.#error = killed;
      unit.leave();
    }
    this.invocation = undefined;
    this.#isBusy = false;
  }

  async #runLua(unit: HeldUnit, invocation: Invocation, place: number): Promise<void> {
    const { reply, transaction } = this.client;
    const run = new SlicedRun(this.#parts, unit, async () => {
      await this.#pause(unit);
      if (this.#killed.has(place)) throw KILLED;
    });
    this.invocation = invocation;
    this.#scriptPlace = place;
    run.begin(this.client, invocation);
    await this.#parts.engines.lend(async (engine) => {
      await engine.runInSlices(invocation, run);
      if (run.thrown === KILLED || (run.thrown === undefined && this.#killed.has(place))) {
        const writer = new ReplyWriter();
        engine.reply(writer, invocation.script, KILLED.reply);
        this.#killed.set(place, writer.lineAt(0));
        // The rest of a transaction still takes effect.
        run.thrown = transaction === undefined ? new Refusal(writer.lineAt(0)) : AGAIN;
      }
      if (run.thrown !== undefined) return;
      const start = reply.length;
      unit.within(() => run.answer(engine, false));
      this.#noteReply(start);
      unit.leave();
    });
    if (run.thrown !== undefined) throw run.thrown;
  }
}
