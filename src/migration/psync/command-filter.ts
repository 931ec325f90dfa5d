/**
 * Finds the commands of a stream that dkv cannot run, before they are sent: unknown ones, those with an argument beyond the
 * limit, and those for a database that dkv does not have. Each is an obstacle. If its kind is skipped, the batch is cut around it.
 *
 * Hot: once for each command. Nothing is allocated for a batch without obstacles.
 */

import {
  isIndexCommand,
  isRedis8Command,
  type Obstacle,
  type ObstacleKind,
  type Obstacles,
} from "../../rdb/obstacles.ts";
import { BatchRows, CommandBatch } from "./batch.ts";
import { EncodedCommand, NameTable } from "./encoded-command.ts";
import { admitSeriesCommand, type SeriesLimits } from "./series-obstacles.ts";

export interface FilterLimits extends SeriesLimits {
  /** The names of the commands that the target knows, in lower case. */
  readonly commands: Iterable<string>;
  readonly databases: number;
  readonly valueBytesMax: number;
}

/** These commands do the same in every database. */
const OF_SERVER = new Set(["flushall", "function", "script", "swapdb"]);
const SHOWN_NAME_MAX = 40;

/** Returns the kind of obstacle that an unknown command is. `name` is in lower case. */
export const kindOfCommand = (name: string): ObstacleKind => {
  if (isIndexCommand(name)) return "indexes";
  if (name.includes(".") || isRedis8Command(name)) return "modules";
  return /^ar(del|insert|mset|ring|seek|set)/.test(name) ? "arrays" : "commands";
};

/** Returns one command of a batch as a batch that runs in database 0. */
const inFirstDatabase = (batch: CommandBatch, index: number): CommandBatch => {
  const { bytes, endOffset } = batch.slice(index, index + 1);
  const rows = new BatchRows();
  rows.add(bytes.length, endOffset, 0, false);
  const end = { endOffset, endDatabase: batch.databaseBefore(index + 1), wantsAck: false };
  return new CommandBatch({ bytes, rows: rows.take(1), database: 0, ...end });
};

export class CommandFilter {
  readonly #limits: FilterLimits;
  readonly #obstacles: Obstacles;
  /** True for a command on time series. */
  readonly #known: NameTable<boolean>;
  readonly #words = new EncodedCommand();
  /** Commands that have passed, without SELECT. */
  passedCount = 0;
  /** After partsOf() has thrown: the command that is the obstacle. */
  lastIndex = 0;

  constructor(limits: FilterLimits, obstacles: Obstacles) {
    this.#limits = limits;
    this.#obstacles = obstacles;
    const known = [...limits.commands].filter((name) => !obstacles.skipsCommand(name));
    this.#known = new NameTable(known.map((name) => [name, name.startsWith("ts.")] as const));
  }

  get databaseCount(): number {
    return this.#limits.databases;
  }

  /** Returns the parts of the batch that can be applied. Throws ObstacleError. */
  partsOf(batch: CommandBatch): CommandBatch[] {
    const { databases } = this.#limits;
    const parts: CommandBatch[] = [];
    let from = 0;
    for (let index = 0; index < batch.count; index++) {
      this.lastIndex = index;
      const passes = this.#passes(batch, index);
      if (passes && batch.databaseBefore(index) < databases) continue;
      if (from < index) parts.push(batch.slice(from, index));
      if (passes) parts.push(inFirstDatabase(batch, index));
      from = index + 1;
    }
    if (from < batch.count) parts.push(from === 0 ? batch : batch.slice(from, batch.count));
    return parts;
  }

  #passes(batch: CommandBatch, index: number): boolean {
    const { databases } = this.#limits;
    const words = this.#words.read(batch.bytes, batch.startOf(index), 2);
    const database = batch.databaseBefore(index);
    // Each part selects its first database itself.
    if (words.is(0, "select"))
      return database < databases && batch.databaseBefore(index + 1) < databases;
    const isOfSeries = this.#known.find(words);
    const problem =
      isOfSeries === undefined ? this.#unknown : this.#problemOf(batch, index, database);
    if (problem !== undefined) {
      const key = words.count > 1 && problem.kind !== "commands" ? words.word(1) : undefined;
      this.#obstacles.meet({ ...problem, key, database, command: words.lower(0) });
      return false;
    }
    if (isOfSeries) {
      words.read(batch.bytes, batch.startOf(index));
      if (!admitSeriesCommand(words, database, this.#obstacles, this.#limits)) return false;
    }
    this.passedCount++;
    return true;
  }

  get #unknown(): Obstacle {
    return {
      kind: kindOfCommand(this.#words.lower(0)),
      reason: `dkv has no command ${this.#name}`,
    };
  }

  #problemOf(batch: CommandBatch, index: number, database: number): Obstacle | undefined {
    const { databases, valueBytesMax } = this.#limits;
    const words = this.#words;
    if (database >= databases && !OF_SERVER.has(words.lower(0)))
      return { kind: "databases", reason: `dkv's last database is ${databases - 1}` };
    if (batch.startOf(index + 1) - batch.startOf(index) <= valueBytesMax) return undefined;
    const long = batch.words(index).find(({ length }) => length > valueBytesMax);
    if (long === undefined) return undefined;
    const reason = `${this.#name} with ${long.length} bytes, where ${valueBytesMax} are the most`;
    return { kind: "oversized", reason };
  }

  get #name(): string {
    return this.#words
      .lower(0)
      .slice(0, SHOWN_NAME_MAX)
      .replace(/[^!-~]/g, "?")
      .toUpperCase();
  }
}
