/**
 * Follows what commands and the store do to keys, for key events and for tracking. It is attached to the store only while one of
 * the two is on.
 *
 *     Executor.call ─► begin ─► handler ─► store: onWrite, onEvent ─► end ─┬─► the command's rule ─► KeyEvents
 *                                                                         └─► keys read and written ─► Tracking
 */

import { counted } from "../../base/progress.ts";
import type { EventClass } from "../../config/event-classes.ts";
import type { Request } from "../../resp/request.ts";
import type { Store } from "../../store/store.ts";
import type { StoreEvent, StoreObserver } from "../../store/write-hooks.ts";
import type { Client } from "../client.ts";
import { commandOf } from "../table/command-table.ts";
import type { Broker } from "./broker.ts";
import { CommandOutcome, type ObservedCommand } from "./command-outcome.ts";
import { EVENT_RULES } from "./event-rules.ts";
import type { KeyEvent, KeyEvents } from "./key-events.ts";
import { missedKeys } from "./key-misses.ts";
import type { Tracking } from "./tracking.ts";

const STORE_EVENTS: Readonly<Record<StoreEvent, EventClass>> = {
  expired: "x",
  evicted: "e",
  hexpired: "h",
  del: "g",
};

export interface KeyObserverParts {
  readonly broker: Broker;
  readonly events: KeyEvents;
  readonly tracking: Tracking;
  store(): Store;
}

export class KeyObserver implements StoreObserver {
  /** Whether commands have to run through observe(). */
  isOn = false;
  readonly #parts: KeyObserverParts;
  /** The keys that the running command, or unit of the store, has written. */
  #written: string[] = [];
  /** The events that the running handler has noted. */
  #notes: KeyEvent[] = [];
  /** The fields of a hash that the running handler has noted. */
  #fields: string[] = [];
  /** The observations of a command's earlier slices. */
  readonly #ofPaused = new WeakMap<
    object,
    { outcome: CommandOutcome | undefined; written: string[] }
  >();

  constructor(parts: KeyObserverParts) {
    this.#parts = parts;
    parts.events.onSwitch = () => this.attach();
    parts.tracking.onSwitch = () => this.attach();
  }

  /** Called when a setting or the store has changed. */
  attach(): void {
    const { events, tracking, store } = this.#parts;
    this.isOn = events.isOn || tracking.isOn;
    store().hooks.observer = this.isOn ? this : undefined;
  }

  /** Calls `run`, which runs the client's current request. The commands within EXEC or a script come here again. */
  observe(client: Client, command: ObservedCommand, run: () => void): void {
    const { events, tracking } = this.#parts;
    const spec = commandOf(command.request)!;
    const rule = events.isHeard ? EVENT_RULES.get(spec.name) : undefined;
    const paused = client.slices?.paused;
    const earlier = paused && this.#ofPaused.get(paused);
    const outcome = rule && (earlier?.outcome ?? new CommandOutcome(command, spec, events));
    const { database } = command.store;
    for (const key of paused === undefined && events.wants("m") ? missedKeys(command, spec) : [])
      events.stage({ eventClass: "m", name: "keymiss", key, database });
    const start = command.reply.length;
    if (this.#notes.length > 0) this.#notes = [];
    if (this.#fields.length > 0) this.#fields = [];
    if (earlier !== undefined) this.#written = earlier.written;
    let written: string[];
    try {
      run();
    } finally {
      if (client.slices?.paused !== undefined) {
        this.#ofPaused.set(client.slices.paused, { outcome, written: this.#written });
        this.#written = [];
      }
      written = this.#takeWritten();
    }
    tracking.stageWrites(written, client);
    if (client.tracker !== undefined) tracking.stageRead(client, spec, command.request);
    if (command.reply.isErrorAt(start)) return;
    if (spec.changesAllKeys) tracking.stageFlush(client);
    if (outcome === undefined) return;
    outcome.replyStart = start;
    outcome.written = written;
    outcome.fields = this.#fields;
    rule!(outcome);
    for (const event of this.#notes) events.stage(event);
  }

  /** Adds an event of the selected key that no rule can tell from the request and the reply. It follows those of the rule. */
  note(eventClass: EventClass, name: string): void {
    if (!this.isOn) return;
    const { selectedKey: key, database } = this.#parts.store();
    this.#notes.push({
      eventClass,
      name,
      key,
      database,
      fields: eventClass === "h" ? this.#fields : undefined,
    });
  }

  get wantsFields(): boolean {
    return this.isOn && this.#parts.events.wantsFields;
  }

  /** Adds the field in argument `index` to the command's events of the class `h`. */
  noteField(request: Request, index: number): void {
    if (this.wantsFields) this.#fields.push(request.latin1(index));
  }

  /** Called by a command that has written only statistics: they cause no event and no invalidation. */
  ignoreWrites(): void {
    this.#written.length = 0;
  }

  onWrite(key: string): void {
    this.#written.push(key);
  }

  onEvent(name: StoreEvent, key: string, database: number, fields?: readonly string[]): void {
    const { events, tracking } = this.#parts;
    events.stage({ eventClass: STORE_EVENTS[name], name, key, database, fields });
    // The last write was the store's, and not the command's.
    if (this.#written.at(-1) === key) this.#written.pop();
    tracking.stageWrites([key], undefined);
  }

  onOwnUnit(hasEnded: boolean): void {
    const { broker, tracking } = this.#parts;
    tracking.stageWrites(this.#takeWritten(), undefined);
    if (!hasEnded) broker.takeBack();
    if (broker.isDue) broker.endCommand(undefined);
  }

  #takeWritten(): string[] {
    const written = this.#written;
    this.#written = [];
    return written.length > 1 ? [...new Set(counted(written))] : written;
  }
}
