/**
 * The scrub: verifies all tables once in a period, at an even rate, so that damage is found while sound copies exist.
 *
 * A round takes the tables that existed at its start, by ascending id. The file tables/SCRUB has its place, so that a restart
 * continues there. It is never synced: without it a new round begins. A round ends with the small files and the manifest, which
 * only a start would read otherwise. These are written again from memory if they are damaged. The kept log follows (log-scrub.ts).
 *
 *     <id of the current table> <offset in it> <highest id of the round> <end of the last round, in Unix seconds>\n
 */

import { readSmallFile, writeSmallFile } from "../../base/disk/whole-files.ts";
import { DiskError } from "../../base/errors.ts";
import { LevelSummary } from "../../lsm/manifest/level-pieces.ts";
import { listsAround, type TableMeta } from "../../lsm/manifest/version-edit.ts";
import type { StoreParts } from "../store-parts.ts";
import { LogScrub } from "./log-scrub.ts";

export const SCRUB_FILE = "SCRUB";
const PLACE = /^(\d{1,15}) (\d{1,15}) (\d{1,15}) (\d{1,15})\n$/;
const PLACE_BYTES_MAX = 64;
/** Each step reads a table's index, so it waits until this much is due … */
const STEP_BYTES_MIN = 4 * 1024 * 1024;
/** … or this long. */
const STEP_SECONDS_MAX = 600;
/** The reads of the bytes that are due are spread over this time. */
const SPREAD_SECONDS = 0.5;
const DUE_BYTES_MAX = 256 * 1024 * 1024;
const REQUESTED_BYTES_PER_SECOND = 64 * 1024 * 1024;
const SAVE_SECONDS = 60;

/** Tables that a round still has to read: the one with the lowest id, and the bytes of all. */
interface LeftTables {
  readonly first: TableMeta | undefined;
  readonly bytes: number;
}

function combine(parts: readonly LeftTables[]): LeftTables {
  let first: TableMeta | undefined;
  let bytes = 0;
  for (const part of parts) {
    if (part.first !== undefined && (first === undefined || part.first.id < first.id))
      first = part.first;
    bytes += part.bytes;
  }
  return { first, bytes };
}

export class Scrub {
  readonly #parts: Pick<StoreParts, "identity" | "log" | "lsm" | "options">;
  readonly #path: string;
  readonly #keptLog: LogScrub;
  #tableId = 0;
  #offset = 0;
  /** 0 between two rounds. */
  #lastId = 0;
  #roundCount = 0;
  readonly #left = new LevelSummary<TableMeta, LeftTables>((piece) => {
    const tables = piece.filter(({ id }) => id >= this.#tableId && id <= this.#lastId);
    return combine(tables.map((first) => ({ first, bytes: first.bytes })));
  }, combine);
  #dueBytes = 0;
  #seconds = 0;
  #steppedAt = 0;
  #savedAt = 0;
  /** The share of all tables that this round need not read any more, as of its last step. */
  progress = 0;
  /** Unix seconds; 0 if no round has ended. */
  lastRoundTime = 0;
  /** True from start() to the end of that round. */
  isRequested = false;

  constructor(parts: Pick<StoreParts, "identity" | "log" | "lsm" | "options">) {
    const { fileSystem, directory } = parts.options;
    this.#parts = parts;
    this.#keptLog = new LogScrub(parts);
    this.#path = `${directory}/tables/${SCRUB_FILE}`;
    if (!fileSystem.exists(this.#path)) return;
    ifDiskAllows(() => {
      const place = PLACE.exec(`${readSmallFile(fileSystem, this.#path, PLACE_BYTES_MAX)}`) ?? [];
      [, this.#tableId = 0, this.#offset = 0, this.#lastId = 0, this.lastRoundTime = 0] =
        place.map(Number);
    });
  }

  get repairCount(): number {
    return this.#parts.lsm.corruption.repairCount;
  }

  /** Begins a fast round with the next tick(), whatever the period. Does nothing while one runs. */
  start(): void {
    if (this.isRequested) return;
    this.isRequested = true;
    this.#tableId = this.#offset = this.#lastId = this.progress = 0;
  }

  /** Called once a second. */
  tick(): void {
    const { lsm, options } = this.#parts;
    this.#keptLog.tick();
    const periodSeconds = options.scrubSeconds?.() ?? 0;
    const rate = Math.max(
      periodSeconds === 0 ? 0 : lsm.bytes / periodSeconds,
      this.isRequested ? REQUESTED_BYTES_PER_SECOND : 0,
    );
    if (rate === 0) return;
    this.#dueBytes = Math.min(DUE_BYTES_MAX, lsm.bytes, this.#dueBytes + rate);
    const isLate = ++this.#seconds - this.#steppedAt >= STEP_SECONDS_MAX;
    if (isLate || this.#dueBytes >= Math.min(STEP_BYTES_MIN, lsm.bytes)) this.#step();
  }

  #step(): void {
    const { lsm, options } = this.#parts;
    const { levels, corruption } = lsm;
    if (!corruption.isIdle) return;
    this.#steppedAt = this.#seconds;
    if (this.#lastId === 0) {
      this.#lastId = lsm.tables.reduce((last, { id }) => Math.max(last, id), 0);
      this.#roundCount++;
    }
    const left = combine(levels.map((level) => this.#left.of(level, this.#roundCount)));
    const table = left.first;
    if (table === undefined) {
      this.#tableId = this.#offset = this.#lastId = this.progress = 0;
      this.isRequested = false;
      this.lastRoundTime = Math.floor(options.clock.wallMs() / 1000);
      this.#save();
      corruption.scrubManifest();
      this.#scrubOtherFiles();
      return;
    }
    const end = this.#read(table);
    this.#left.forget(listsAround(levels, [table.minPosition]));
    this.progress = 1 - (left.bytes - end) / lsm.bytes;
    if (this.#seconds - this.#savedAt >= SAVE_SECONDS) this.#save();
    if (end === table.bytes) void corruption.running?.then(() => this.#step());
  }

  #scrubOtherFiles(): void {
    const { identity, log, lsm, options } = this.#parts;
    const others = options.scrubbedFiles && {
      ...options.scrubbedFiles,
      EPOCHS: () => log.repairEpochs(),
    };
    for (const [name, repair] of Object.entries({ IDENTITY: () => identity.repair(), ...others }))
      ifDiskAllows(() => repair() && lsm.corruption.noteRepair(name, options.directory));
    if (others !== undefined) this.#keptLog.start();
  }

  /** Begins to read the bytes that are due. Returns their end. */
  #read(table: TableMeta): number {
    const start = table.id === this.#tableId && this.#offset < table.bytes ? this.#offset : 0;
    const end = Math.min(table.bytes, start + Math.max(1, Math.ceil(this.#dueBytes)));
    const pace = this.isRequested ? 0 : Math.max(STEP_BYTES_MIN, this.#dueBytes) / SPREAD_SECONDS;
    this.#parts.lsm.corruption.scrub(table, start, end, pace);
    this.#dueBytes -= end - start;
    this.#tableId = end === table.bytes ? table.id + 1 : table.id;
    this.#offset = end % table.bytes;
    return end;
  }

  #save(): void {
    this.#savedAt = this.#seconds;
    const place = [this.#tableId, this.#offset, this.#lastId, this.lastRoundTime];
    const { fileSystem } = this.#parts.options;
    ifDiskAllows(() => writeSmallFile(fileSystem, this.#path, `${place.join(" ")}\n`, "unsynced"));
  }
}

function ifDiskAllows(action: () => void): void {
  try {
    action();
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
  }
}
