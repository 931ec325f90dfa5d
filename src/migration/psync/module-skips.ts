/**
 * While the kind `modules` is skipped, no time series, sketch or vector set stops a feed. series-obstacles.ts finds what a command
 * itself shows; this file leaves out and counts what only the target can tell:
 *
 *   the target                          left out
 *   answers an error within a batch     that command or sample (FEED OPEN … LENIENT)
 *   refuses a batch for one command     that command; the batch is sent again
 */
import { SERIES_TYPE, SKETCH_TYPES } from "../../base/record/data-types.ts";
import { moduleIdOf } from "../../rdb/foreign-values.ts";
import { VECTOR_SET_ID } from "../../rdb/module-values.ts";
import { isRedis8Command, type Obstacles, shownKey } from "../../rdb/obstacles.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import type { CommandBatch } from "./batch.ts";
import { withoutArguments } from "./byte-connection.ts";
import { EncodedCommand } from "./encoded-command.ts";
import type { ToleratedError } from "./feed-connection.ts";

const WARNINGS_MAX = 20;
const SAMPLE_WORDS = 3;
const RESTORE_WORDS = 4;
/** A payload has its type and the marker of a long number before the module's ID. */
const MODULE_ID_AT = 2;
const VERSION_BITS = 1023n;

/** The type in a report, by the module's ID without its version. */
const TYPES = new Map([
  [moduleIdOf(SERIES_TYPE, 0), "time series"],
  [VECTOR_SET_ID, "vector set"],
  ...SKETCH_TYPES.map((type) => [moduleIdOf(type, 0), "sketch"] as const),
]);

/** Returns undefined unless the command restores a value of these types. */
function restoredType(words: EncodedCommand): string | undefined {
  if (!words.lower(0).startsWith("restore") || words.count < RESTORE_WORDS) return undefined;
  const payload = words.word(RESTORE_WORDS - 1);
  if (payload[0] !== RdbType.MODULE || payload.length < MODULE_ID_AT + 8) return undefined;
  return TYPES.get(payload.readBigUInt64BE(MODULE_ID_AT) & ~VERSION_BITS);
}

function isOfTypes(words: EncodedCommand): boolean {
  const name = words.lower(0);
  return name.startsWith("ts.") || isRedis8Command(name) || restoredType(words) !== undefined;
}

export class ModuleSkips {
  readonly #obstacles: Obstacles;
  readonly #warn: ((text: string) => void) | undefined;
  readonly #warnedReasons = new Set<string>();
  readonly #words = new EncodedCommand();

  /** REQUIRES: the obstacles skip `modules`. */
  constructor(obstacles: Obstacles, warn: ((text: string) => void) | undefined) {
    this.#obstacles = obstacles;
    this.#warn = warn;
  }

  /** Returns the batch to send instead; undefined if none of these types is the cause. `index` is that of the refused command, if it is known. */
  afterRefusal(
    batch: CommandBatch,
    index: number | undefined,
    reply: string,
  ): CommandBatch | undefined {
    if (index === undefined) return undefined;
    const words = this.#read(batch, index);
    const renamesSkipped = words.lower(0).startsWith("rename") && reply === "ERR no such key";
    if (!renamesSkipped && !isOfTypes(words)) return undefined;
    this.#count(batch, index, this.#reasonOf(reply));
    return batch.without((each) => each === index);
  }

  /** Counts the errors of a batch that is committed. */
  countErrors(batch: CommandBatch, errors: readonly ToleratedError[]): void {
    for (const [at, { index, sample, reply }] of errors.entries()) {
      if (index !== errors[at - 1]?.index) this.#read(batch, index);
      this.#count(batch, index, this.#reasonOf(reply), 1 + sample * SAMPLE_WORDS);
    }
  }

  #read(batch: CommandBatch, index: number): EncodedCommand {
    return this.#words.read(batch.bytes, batch.startOf(index));
  }

  #reasonOf(reply: string): string {
    return `${this.#words.lower(0).toUpperCase()} was refused: ${withoutArguments(reply)}`;
  }

  /** REQUIRES: the command has just been read. */
  #count(batch: CommandBatch, index: number, reason: string, keyAt = 1): void {
    const words = this.#words;
    const key = keyAt < words.count ? words.word(keyAt) : undefined;
    const type = restoredType(words);
    const database = batch.databaseBefore(index);
    this.#obstacles.meet({ kind: "modules", reason, key, database, type });
    if (this.#warnedReasons.size === WARNINGS_MAX || this.#warnedReasons.has(reason)) return;
    this.#warnedReasons.add(reason);
    const first = key === undefined ? "" : `, first of key ${shownKey(key)}`;
    this.#warn?.(`skipping modules leaves out writes${first}: ${reason}`);
  }
}
