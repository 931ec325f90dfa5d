/** A made-up log with its bases in a repository in memory. Frames are real; tables and manifests are any bytes. */
import { createHash } from "node:crypto";
import { BaseUpload, type NewBase } from "../../src/backup/repository/base-upload.ts";
import { chainTo, type RestorePoint } from "../../src/backup/repository/catalog.ts";
import { piecesOf } from "../../src/backup/repository/documents.ts";
import { eachArchivedFrame } from "../../src/backup/repository/frames.ts";
import type { BaseEntry, LineRef, LogEntry } from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { RECORD_HEADER_BYTES, RecordType, recordBytes } from "../../src/base/record/record.ts";
import { encodeSlotMoves } from "../../src/store/log/slot-moves.ts";
import {
  FRAME_HEADER_BYTES,
  newViews,
  readFrame,
  SEGMENT_HEADER_BYTES,
  sealFrame,
} from "../../src/wal/frame.ts";
import { MemoryObjects } from "../support/memory-objects.ts";

export const SECRET = "0123456789abcdef0123456789abcdef";
export const START_MS = Date.UTC(2026, 0, 1);

/** Returns a source of bytes that depend only on the seed. */
export function seededBytes(seed: number): (bytes: number) => Buffer {
  let calls = 0;
  return (outputLength) =>
    createHash("shake128", { outputLength }).update(`${seed} ${calls++}`).digest();
}

/** The clock of a store follows the line that has last changed its time. */
const STORE_TIMES = new WeakMap<Repository, { nowMs: number }>();

export async function newRepository(secret?: string) {
  const time = { nowMs: START_MS, errorMs: 0 };
  const objects = new MemoryObjects({ wallMs: () => time.nowMs + time.errorMs });
  const repository = await Repository.openOrCreate({ objects, secret, random: seededBytes(1) });
  STORE_TIMES.set(repository, time);
  return { objects, repository, time };
}

export class MadeUpLine {
  readonly repository: Repository;
  readonly ref: LineRef;
  /** By index; there is no frame 0. */
  readonly frames: Buffer[] = [Buffer.alloc(0)];
  #nowMs = 0;
  #checksum = 0n;
  #archived = 0;

  private constructor(repository: Repository, ref: LineRef, nowMs: number) {
    this.repository = repository;
    this.ref = ref;
    this.nowMs = nowMs;
  }

  static async begin(
    repository: Repository,
    { history = "h1", set = "server", nowMs = START_MS, origin = "" } = {},
  ): Promise<MadeUpLine> {
    await repository.putHistory({
      id: history,
      createdMs: nowMs,
      isCluster: set !== "server",
      hashSeed: [1, -2],
      slotHash: "crc32",
      origin: origin === "" ? undefined : { history: origin, timeMs: nowMs },
    });
    const line = new MadeUpLine(repository, await repository.newLine({ history, set }), nowMs);
    if ((await repository.layouts(history)).length === 0) await line.layout([set]);
    return line;
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  set nowMs(nowMs: number) {
    this.#nowMs = nowMs;
    Object.assign(STORE_TIMES.get(this.repository) ?? {}, { nowMs });
  }

  get last(): number {
    return this.frames.length - 1;
  }

  layout(sets: readonly string[]): Promise<void> {
    return this.repository.putLayout(this.ref.history, this.nowMs, {
      mode: this.ref.set === "server" ? "server" : "sharded",
      sets: sets.map((id) => ({ id, slots: [] })),
    });
  }

  /** Adds a frame `afterMs` after the last one. With `deleted` it deletes the slots [start, end). */
  write(afterMs = 1000, deleted?: readonly [number, number]): void {
    const value = Buffer.alloc(4);
    value.writeUInt32LE(deleted === undefined ? this.last : deleted[0] | (deleted[1] << 16));
    this.#add(afterMs, deleted === undefined ? RecordType.VALUE : RecordType.RANGE_DELETION, value);
  }

  /** Adds a frame in which the slots 0 to 9 are frozen for the move `id`. */
  freeze(id: string): void {
    const moves = encodeSlotMoves([{ kind: "frozen", id, slots: [{ start: 0, end: 9 }] }]);
    this.#add(1000, RecordType.SLOT_MOVES, moves);
  }

  #add(afterMs: number, type: RecordType, value: Buffer): void {
    this.nowMs += afterMs;
    const views = newViews(FRAME_HEADER_BYTES + recordBytes(0, 0, 0, value.length));
    views.bytes[FRAME_HEADER_BYTES] = type;
    views.bytes.writeUInt32LE(value.length, FRAME_HEADER_BYTES + 8);
    value.copy(views.bytes, FRAME_HEADER_BYTES + RECORD_HEADER_BYTES);
    const index = this.last + 1;
    this.#checksum = sealFrame(views, 0, views.bytes.length, this.#checksum, {
      epoch: 0,
      index,
      durableIndex: 0,
      clockMs: this.nowMs,
      firstSequence: index,
      recordCount: 1,
      format: 1,
    });
    this.frames.push(views.bytes);
  }

  /** Sends the frames that are not archived yet, or the given ones. */
  archive(first = this.#archived + 1, last = this.last): Promise<LogEntry> {
    this.#archived = Math.max(this.#archived, last);
    return this.repository.putLog(this.ref, Buffer.concat(this.frames.slice(first, last + 1)));
  }

  /** Writes `count` frames and archives them as one object. */
  advance(count: number, eachMs = 1000): Promise<LogEntry> {
    for (let done = 0; done < count; done++) this.write(eachMs);
    return this.archive();
  }

  /** Sends one table for each text, and returns what commit() takes. */
  async send(upload: BaseUpload, texts: readonly string[], index = this.last): Promise<NewBase> {
    const facts = { readyIndex: this.last, takenMs: this.nowMs };
    const tables = [];
    for (const [number, text] of texts.entries()) {
      const piece = await upload.addPiece(Buffer.from(text));
      tables.push({ name: `${number}.table`, bytes: piece.bytes, pieces: [piece] });
    }
    const header = Buffer.alloc(index === 0 ? 0 : SEGMENT_HEADER_BYTES);
    return {
      ...facts,
      format: 1,
      segmentBytes: 1 << 20,
      runs: [{ epoch: 0, first: 1 }],
      tables,
      manifest: Buffer.from(texts.join()),
      segment: Buffer.concat([header, this.frames[index]!]),
    };
  }

  async base(texts: readonly string[], index = this.last): Promise<BaseEntry> {
    const upload = await BaseUpload.begin(this.repository, this.ref);
    return await upload.commit(await this.send(upload, texts, index));
  }

  /** The index of the last frame that is not after a moment. */
  indexAt(timeMs: number): number {
    return this.frames.findLastIndex(
      (frame, index) => index === 0 || Number(frame.readBigUInt64LE(48)) <= timeMs,
    );
  }

  /** Reads all that a restore of the point reads, and throws unless it is what was written. */
  async restore(point: RestorePoint): Promise<void> {
    const { base, log } = await chainTo(this.repository, point);
    const content = await this.repository.readBase(base);
    const texts = [];
    for (const piece of piecesOf(content)) texts.push(await this.repository.readPiece(base, piece));
    if (texts.join() !== Buffer.from(content.manifest).toString()) throw new Error("other tables");
    let reached = base.index;
    for (const entry of log) {
      const frames = await this.repository.readLog(entry);
      eachArchivedFrame(frames, (start, end) => {
        if (readFrame(frames, start).index !== reached + 1) return;
        if (!frames.bytes.subarray(start, end).equals(this.frames[++reached]!))
          throw new Error(`another frame ${reached}`);
      });
    }
    if (reached < point.index) throw new Error(`the chain ends at ${reached}`);
  }
}
