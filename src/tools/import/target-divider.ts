/**
 * Divides a batch among the target's replica sets, and leaves out what is not to be imported.
 *
 *   command                          goes to
 *   with the keys of one set         that set
 *   DEL, UNLINK, MSET and relatives  each set, with its keys
 *   another with keys of two sets    none: it stops the import
 *   FLUSHALL, FLUSHDB, SWAPDB        every set
 *   without keys                     the first set, which passes on functions and messages
 *
 * Each part keeps the offsets of its commands, so every set has a mark of the same stream.
 * Hot: a command whose keys are of one set allocates nothing.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { keySlotOf, type SlotHash } from "../../base/slots/slot.ts";
import type { Glob } from "../../base/text/glob.ts";
import { BatchRows, CommandBatch } from "../../migration/psync/batch.ts";
import { kindOfCommand } from "../../migration/psync/command-filter.ts";
import { EncodedCommand } from "../../migration/psync/encoded-command.ts";
import { admitSeriesCommand } from "../../migration/psync/series-obstacles.ts";
import { type Obstacles, shownKey } from "../../rdb/obstacles.ts";
import { encodeCommand, type Words } from "../../resp/request-encoder.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { TargetCommand, TargetCommands } from "./target-commands.ts";

export interface DividerTarget {
  readonly commands: TargetCommands;
  readonly setCount: number;
  readonly databaseCount: number;
  /** Undefined unless the target is sharded. */
  readonly linkHash: SlotHash | undefined;
  setOf(bytes: Uint8Array, start: number, end: number): number;
}

/** How the commands of a source are chosen. */
export interface StreamRules {
  readonly obstacles: Obstacles;
  readonly match: Glob | undefined;
  readonly valueBytesMax: number;
  /** The target has keys of others, so the source may not flush it. */
  readonly isShared: boolean;
  /** Of a source that is one shard of a Redis Cluster. */
  readonly shard?: { readonly index: number; readonly shardOfSlot: Uint16Array } | undefined;
}

export interface DividedBatch {
  /** One for each set. */
  readonly parts: readonly CommandBatch[];
  /** The number of commands that the parts cover. Fewer than all if one is refused, or is a flush of one shard. */
  readonly count: number;
  /** Why the next command, or its transaction, is refused. */
  readonly error?: unknown;
}

export const SLOTS_MOVED_HINT =
  "Let the resharding finish. Then end this import with --end, delete the target's keys, and import again.";

const LEFT_OUT = -1;
const SEVERAL = -2;
/**
 * The words of each key with its values, for commands that can be divided. Tools cannot import the command table, so a test
 * compares the two.
 */
export const ITEM_WORDS = new Map([
  ["del", 1],
  ["unlink", 1],
  ["mset", 2],
  ["msetnx", 2],
  ["msetex", 2],
  ["json.mset", 3],
  ["ts.madd", 3],
]);

const stop = (problem: string, hint: string) =>
  new ToolError(problem, { hint, exitCode: EXIT_FAILED });

class Part {
  readonly rows = new BatchRows();
  bytes = Buffer.allocUnsafeSlow(64 * 1024);
  length = 0;

  append(from: Buffer, start: number, end: number): void {
    if (this.length + end - start > this.bytes.length) {
      const larger = Buffer.allocUnsafeSlow(2 * this.length + end - start);
      copyBytes(this.bytes, 0, this.length, larger, 0);
      this.bytes = larger;
    }
    copyBytes(from, start, end, this.bytes, this.length);
    this.length += end - start;
  }

  take({ database, endOffset, endDatabase, wantsAck }: CommandBatch): CommandBatch {
    const { bytes, length } = this;
    this.bytes =
      bytes.length - length < 4096 ? Buffer.allocUnsafeSlow(256 * 1024) : bytes.subarray(length);
    this.length = 0;
    const rows = this.rows.take(this.rows.count);
    return new CommandBatch({ bytes, rows, database, endOffset, endDatabase, wantsAck });
  }
}

export class BatchDivider {
  readonly #target: DividerTarget;
  readonly #rules: StreamRules | undefined;
  readonly #parts: readonly Part[];
  readonly #command = new EncodedCommand();
  #batch = CommandBatch.empty(0, 0);
  #index = 0;
  /** Commands that were passed on, other than SELECT. */
  commandCount = 0;

  /** Without `rules` nothing is left out. */
  constructor(target: DividerTarget, rules: StreamRules | undefined) {
    this.#target = target;
    this.#rules = rules;
    this.#parts = Array.from({ length: target.setCount }, () => new Part());
  }

  /** Returns no parts if `count` is 0 and the batch has commands. */
  divide(batch: CommandBatch): DividedBatch {
    this.#batch = batch;
    let error: unknown;
    try {
      for (this.#index = 0; this.#index < batch.count; this.#index++) {
        this.#command.read(batch.bytes, batch.startOf(this.#index));
        if (!this.#route()) break;
        if (this.#index > 0 && batch.isJoined(this.#index - 1) && !batch.isJoined(this.#index))
          for (const part of this.#parts) part.rows.endTransaction(batch.offsetAfter(this.#index));
      }
    } catch (thrown) {
      error = thrown;
    }
    const parts = this.#parts.map((part) => part.take(batch));
    if (this.#index === batch.count) return { parts, count: batch.count };
    const count = error === undefined ? this.#index : batch.transactionAround(this.#index).from;
    return { parts: count === 0 ? [] : this.divide(batch.slice(0, count)).parts, count, error };
  }

  /** Returns true for any key if the source is no cluster. */
  isOfShard(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
    const shard = this.#rules?.shard;
    return (
      shard === undefined ||
      shard.shardOfSlot[keySlotOf(bytes, start, end, "crc16")] === shard.index
    );
  }

  /** Returns false for a flush of one shard. */
  #route(): boolean {
    const { commands, databaseCount } = this.#target;
    const command = this.#command;
    const known = commands.find(command);
    if (known === undefined) {
      this.#refuseUnknown();
      return true;
    }
    const keyCount = commands.findKeys(known, command);
    if (keyCount === 0) return this.#routeKeyless(known);
    let set = this.#setOf(commands.places[0]!);
    for (let at = 1; at < keyCount; at++)
      if (this.#setOf(commands.places[at]!) !== set) set = SEVERAL;
    if (set === LEFT_OUT) return true;
    const database = this.#batch.databaseBefore(this.#index);
    const isOfSeries = known.name.startsWith("ts.");
    if (database >= databaseCount) {
      const reason =
        databaseCount === 1 ? "dkv has only database 0" : `dkv has ${databaseCount} databases`;
      const key = command.word(commands.places[0]!);
      if (this.#rules === undefined)
        throw stop(`key ${shownKey(key)} in database ${database}: ${reason}`, "");
      this.#rules.obstacles.meet({ kind: "databases", reason, key, database, command: known.name });
      return true;
    }
    if (this.#isOversized(known.name)) return true;
    if (isOfSeries && !this.#admitsSeries(set, database)) return true;
    if (set === SEVERAL) this.#split(known, keyCount);
    else this.#pass(set);
    this.commandCount++;
    return true;
  }

  #admitsSeries(set: number, database: number): boolean {
    if (this.#rules === undefined) return true;
    const { obstacles } = this.#rules;
    const { linkHash } = this.#target;
    const command = this.#command;
    if (!admitSeriesCommand(command, database, obstacles, { linkHash })) return false;
    if (set !== SEVERAL || command.is(0, "ts.madd")) return true;
    const reason = "a rule of which --match leaves out one key";
    obstacles.meet({ kind: "modules", reason, key: command.word(1), database });
    return false;
  }

  /** Returns true if the command is to be left out. */
  #isOversized(command: string): boolean {
    const { count, starts, ends } = this.#command;
    const rules = this.#rules;
    if (rules === undefined || ends[count - 1]! - starts[0]! <= rules.valueBytesMax) return false;
    const long = this.#command.all().find(({ length }) => length > rules.valueBytesMax);
    if (long === undefined) return false;
    rules.obstacles.meet({
      kind: "oversized",
      command,
      reason: `a write of ${long.length} bytes, where ${rules.valueBytesMax} are the most`,
      key: this.#command.word(this.#target.commands.places[0]!),
      database: this.#batch.databaseBefore(this.#index),
    });
    return true;
  }

  #refuseUnknown(): void {
    const command = this.#command;
    const isContainer = /^(cluster|function|script|xgroup)$/.test(command.lower(0));
    const name = `${command.lower(0)} ${isContainer ? command.lower(1) : ""}`.trim().toUpperCase();
    if (name === "CLUSTER SYNCSLOTS" || name === "TRIMSLOTS")
      throw stop("slots are moving between the shards of the source", SLOTS_MOVED_HINT);
    const reason = `dkv does not know the command ${shownKey(Buffer.from(name, "latin1"))}`;
    if (this.#rules === undefined) throw stop(reason, "");
    const key = command.count > 1 && !isContainer ? command.word(1) : undefined;
    const database = this.#batch.databaseBefore(this.#index);
    this.#rules.obstacles.meet({ kind: kindOfCommand(command.lower(0)), reason, key, database });
  }

  #setOf(place: number): number {
    const { bytes, starts, ends } = this.#command;
    const start = starts[place]!;
    const end = ends[place]!;
    if (!this.isOfShard(bytes, start, end))
      throw stop(
        `key ${shownKey(this.#command.word(place))} has moved to another shard of the source`,
        SLOTS_MOVED_HINT,
      );
    if (this.#rules?.match?.matches(bytes, start, end) === false) return LEFT_OUT;
    return this.#target.setOf(bytes, start, end);
  }

  #routeKeyless({ name }: TargetCommand): boolean {
    const { databaseCount } = this.#target;
    const batch = this.#batch;
    if (name === "select") {
      if (batch.databaseBefore(this.#index + 1) < databaseCount) this.#passToAll();
      return true;
    }
    if (this.#rules?.obstacles.skipsCommand(name) === true) {
      this.#refuseUnknown();
      return true;
    }
    if (name === "flushdb" && batch.databaseBefore(this.#index) >= databaseCount) return true;
    if (name === "flushall" || name === "flushdb" || name === "swapdb") {
      if (this.#rules?.isShared === true)
        throw stop(
          `the source has run ${name.toUpperCase()}, which would change the target's other keys, too`,
          "End this import with --end, delete the source's keys from the target, and import again.",
        );
      if (this.#rules?.shard !== undefined) return false;
      this.#passToAll();
    } else if (name.startsWith("function|") && this.#rules !== undefined) {
      this.#passFunction(name);
    } else {
      this.#pass(0);
    }
    this.commandCount++;
    return true;
  }

  /** Each shard of a source reports the same change. So a library is always replaced, and only the first shard deletes. */
  #passFunction(name: string): void {
    const { shard, isShared } = this.#rules!;
    const words = this.#command.all();
    if (name === "function|flush" && isShared)
      throw stop(
        "the source has run FUNCTION FLUSH, which would delete the target's other libraries, too",
        "End this import with --end, and import again.",
      );
    if (shard === undefined && !isShared) this.#pass(0);
    else if (name === "function|load") this.#add(0, ["FUNCTION", "LOAD", "REPLACE", words.at(-1)!]);
    else if (
      name === "function|restore" &&
      (isShared || shard?.index !== 0 || !this.#command.is(3, "flush"))
    )
      this.#add(0, [...words.slice(0, 3), "REPLACE"]);
    else if ((shard?.index ?? 0) === 0) this.#pass(0);
  }

  #split({ name }: TargetCommand, keyCount: number): void {
    const words = this.#command.all();
    const places = this.#target.commands.places.slice(0, keyCount);
    const bySet = Map.groupBy(places, (place) => this.#setOf(place));
    const itemWords = ITEM_WORDS.get(name);
    if (itemWords === undefined) {
      const [one, other] = [...bySet.values()].map((own) => shownKey(words[own[0]!]!));
      const command = `${name.toUpperCase()} has the keys ${one} and ${other}`;
      throw bySet.has(LEFT_OUT)
        ? stop(
            `${command}, of which --match leaves out one`,
            "Import again with a pattern that has both.",
          )
        : stop(
            `${command}, which are in different replica sets`,
            "A sharded cluster cannot run this command: give the keys a common {tag}, or import into a plain cluster.",
          );
    }
    bySet.delete(LEFT_OUT);
    const options = words.slice(places.at(-1)! + itemWords);
    for (const [set, own] of bySet) {
      const head = name === "msetex" ? [name, `${own.length}`] : [name];
      const items = own.flatMap((place) => words.slice(place, place + itemWords));
      this.#add(set, [...head, ...items, ...options]);
    }
  }

  #passToAll(): void {
    for (let set = 0; set < this.#parts.length; set++) this.#pass(set);
  }

  #pass(set: number): void {
    const batch = this.#batch;
    this.#parts[set]!.append(
      batch.bytes,
      batch.startOf(this.#index),
      batch.startOf(this.#index + 1),
    );
    this.#endCommand(set);
  }

  #add(set: number, words: Words): void {
    const bytes = encodeCommand(words);
    this.#parts[set]!.append(bytes, 0, bytes.length);
    this.#endCommand(set);
  }

  #endCommand(set: number): void {
    const batch = this.#batch;
    const index = this.#index;
    const { rows, length } = this.#parts[set]!;
    rows.add(
      length,
      batch.offsetAfter(index),
      batch.databaseBefore(index + 1),
      batch.isJoined(index),
    );
  }
}
