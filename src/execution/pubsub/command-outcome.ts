/** A write command as the rules of key events see it: its request, its reply, and the keys that it has written. */
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import type { EventClass } from "../../config/event-classes.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import type { Store } from "../../store/store.ts";
import { placesOfKeys } from "../table/command-keys.ts";
import type { CommandSpec } from "../table/command-table.ts";
import type { KeyEvents } from "./key-events.ts";

export interface ObservedCommand {
  readonly store: Store;
  readonly request: Request;
  readonly reply: ReplyWriter;
}

/** Returns the keys of a request, without those that are too long to exist. */
export function keysOfRequest(spec: CommandSpec, request: Request): string[] {
  return placesOfKeys(spec, request)
    .filter((at) => request.byteLength(at) <= KEY_BYTES_MAX)
    .map((at) => request.latin1(at));
}

/** Returns the index of the last argument from `first` on that is one of `words`; −1 if there is none. */
export function lastOption(request: Request, first: number, words: readonly string[]): number {
  for (let at = request.count - 1; at >= first; at--)
    if (!request.isLarge(at) && words.includes(request.latin1(at).toLowerCase())) return at;
  return -1;
}

export function hasKey(store: Store, key: string): boolean {
  store.select(Buffer.from(key, "latin1"), 0, key.length);
  return store.findAny();
}

export class CommandOutcome {
  readonly request: Request;
  readonly #command: ObservedCommand;
  readonly #events: KeyEvents;
  /** A command that pauses has a new one in each slice. */
  replyStart: number;
  /** The keys that did not exist before the command; undefined unless the event `new` or `expired` is wanted. */
  readonly #absent: Set<string> | undefined;
  /** The keys that the command has written or deleted, in that order. */
  written: readonly string[] = [];
  /** The fields that the events of the class `h` name. */
  fields: readonly string[] = [];
  /** The type of each key before the command, or undefined; only if `overwritten` or `type_changed` is wanted. */
  readonly #types: Map<string, string | undefined> | undefined;

  /** REQUIRES: the command is about to run. */
  constructor(command: ObservedCommand, spec: CommandSpec, events: KeyEvents) {
    this.request = command.request;
    this.#command = command;
    this.#events = events;
    this.replyStart = command.reply.length;
    // The lookup also finds an expired key that SET would overwrite without a look.
    this.#absent =
      events.wants("n") || events.wants("x")
        ? new Set(keysOfRequest(spec, this.request).filter((key) => !this.exists(key)))
        : undefined;
    this.#types =
      events.wants("o") || events.wants("c")
        ? new Map(keysOfRequest(spec, this.request).map((key) => [key, this.#typeOf(key)]))
        : undefined;
    if (this.#types !== undefined && spec.name === "copy")
      this.#types.set(this.word(2), this.#typeOf(this.word(2), this.databaseOption));
  }

  /** COPY's option DB; undefined if there is none, or if it names no database. */
  get databaseOption(): number | undefined {
    const at = this.findOption(3, "db") + 1;
    const database = at > 0 && at < this.request.count ? Number(this.word(at)) : -1;
    return Number.isInteger(database) && database >= 0 && database < DATABASE_COUNT_MAX
      ? database
      : undefined;
  }

  #typeOf(key: string, database = this.#command.store.database): string | undefined {
    const { store } = this.#command;
    if (key.length > KEY_BYTES_MAX) return undefined;
    return store.inDatabase(database, () =>
      hasKey(store, key) ? valueTypeOf(store.collectionContent).name : undefined,
    );
  }

  /** Announces that the key's whole value was replaced, if it had one. */
  emitOverwrite(key = this.word(1), database?: number): void {
    if (this.#types === undefined) return;
    const before = this.#types.get(key);
    const after = this.#typeOf(key, database);
    this.#types.set(key, after);
    if (before === undefined || after === undefined) return;
    this.emit("o", "overwritten", key, database);
    if (after !== before) this.emit("c", "type_changed", key, database);
  }

  /** Announces an event of a hash whose request has pairs of a field and a value. */
  emitForPairs(name: string): void {
    if (this.#events.wantsFields)
      this.fields = Array.from({ length: this.request.count / 2 - 1 }, (_, at) =>
        this.word(2 + 2 * at),
      );
    this.emit("h", name);
  }

  get hasWritten(): boolean {
    return this.written.length > 0;
  }

  /** The number in the first line of the reply: an integer, or a length. Nil is −1. */
  get count(): number {
    return Number(this.#command.reply.lineAt(this.replyStart) || -1);
  }

  word(index: number): string {
    return this.request.latin1(index);
  }

  findOption(first: number, ...words: string[]): number {
    return lastOption(this.request, first, words);
  }

  exists(key: string): boolean {
    return hasKey(this.#command.store, key);
  }

  /** Announces an event. The first one of a key that did not exist comes after `new`. */
  emit(eventClass: EventClass, name: string, key = this.word(1), database?: number): void {
    if (this.#absent?.delete(key) === true && eventClass !== "n")
      this.emit("n", "new", key, database);
    this.#events.stage({
      eventClass,
      name,
      key,
      database: database ?? this.#command.store.database,
      fields: eventClass === "h" ? this.fields : undefined,
    });
  }

  /** Announces that elements were taken from a collection, and its deletion if they were the last ones. */
  emitRemoval(eventClass: EventClass, name: string, key = this.word(1)): void {
    this.emit(eventClass, name, key);
    if (this.#events.wants("g") && !this.exists(key)) this.emit("g", "del", key);
  }
}
