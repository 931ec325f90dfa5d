/**
 * The archives of many sets after a busy week: a log object each 10 s and a base a day. The log's names are made when they are
 * listed. The store answers in waves, so the number of waves is the time of a plan in round trips.
 */

import type { ListedObject, ListingRange } from "../../src/backup/objects/object-store.ts";
import { encodeBase } from "../../src/backup/repository/documents.ts";
import {
  baseName,
  type LineRef,
  logName,
  logNamesFrom,
  prefixIn,
} from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import {
  FRAME_HEADER_BYTES,
  newViews,
  SEGMENT_HEADER_BYTES,
  sealFrame,
} from "../../src/wal/frame.ts";
import { MemoryObjects } from "../support/memory-objects.ts";
import { START_MS, seededBytes } from "./archive-fixture.ts";

const OBJECT_MS = 10_000;
const OBJECT_FRAMES = 10;
const DAY_OBJECTS = 8640;
const WEEK_OBJECTS = 7 * DAY_OBJECTS;
const LINK = "0".repeat(16);
export const LAST_INDEX = WEEK_OBJECTS * OBJECT_FRAMES;

/** By the object's number. All lines have the same ones, and a plan lists millions. */
const namesInLine = new Map<number, string>();

/** Returns the name of a log object without the prefix of its line. */
function nameInLine(line: LineRef, number: number, lastMs: number): string {
  const cached = namesInLine.get(number);
  if (cached !== undefined) return cached;
  const last = number * OBJECT_FRAMES;
  const name = logName({
    ...{ ...line, first: last - OBJECT_FRAMES + 1, last, firstMs: lastMs - 9000, lastMs },
    ...{ previousLink: LINK, link: LINK, hasFlushes: false, hasMoves: false, parts: 0 },
  }).slice(prefixIn("log", line).length);
  namesInLine.set(number, name);
  return name;
}

export class BusyWeek extends MemoryObjects {
  requests = 0;
  waves = 0;
  repository!: Repository;
  /** By the prefix of their log. */
  readonly #lines = new Map<string, LineRef>();
  #wave: Promise<void> | undefined = undefined;

  static async of(setCount: number): Promise<BusyWeek> {
    const objects = new BusyWeek({ wallMs: () => START_MS });
    const repository = await Repository.openOrCreate({ objects, random: seededBytes(1) });
    const facts = { createdMs: START_MS, isCluster: true, hashSeed: [1, 2] as const };
    await repository.putHistory({ ...facts, id: "h1", slotHash: "crc32" });
    objects.repository = repository;
    const edge = (number: number) => Math.floor((number * SLOT_COUNT) / setCount);
    for (let number = 0; number < setCount; number++)
      await objects.#addSet(`s${number}`, edge(number), edge(number + 1) - 1);
    objects.before = () => objects.#nextWave();
    return objects;
  }

  override async list(prefix: string, range: ListingRange = {}): Promise<ListedObject[]> {
    const stored = await super.list(prefix, range);
    const line = this.#lines.get(prefix);
    if (line === undefined) return stored;
    const { after = logNamesFrom(line, 0, "log"), limit = WEEK_OBJECTS } = range;
    const index = Number.parseInt(after.slice(prefix.length).replaceAll("/", ""), 10);
    const page: ListedObject[] = [];
    const first = Math.max(1, Math.floor(index / OBJECT_FRAMES));
    for (let number = first; number <= WEEK_OBJECTS && page.length < limit; number++) {
      const lastMs = START_MS + number * OBJECT_MS;
      const name = prefix + nameInLine(line, number, lastMs);
      if (name > after) page.push({ name, bytes: 1000, modifiedMs: lastMs });
    }
    return page;
  }

  async #addSet(set: string, start: number, end: number): Promise<void> {
    const { repository } = this;
    const line = await repository.newLine({ history: "h1", set });
    this.#lines.set(prefixIn("log", line), line);
    for (let day = 0; day < 7; day++) {
      const index = day * DAY_OBJECTS * OBJECT_FRAMES + 1;
      const takenMs = START_MS + index * 1000;
      const frame = newViews(FRAME_HEADER_BYTES);
      const checksum = sealFrame(frame, 0, FRAME_HEADER_BYTES, 0n, {
        ...{ epoch: 0, index, durableIndex: 0, clockMs: takenMs },
        ...{ firstSequence: index, recordCount: 0, format: 1 },
      });
      const facts = { index, readyIndex: index, takenMs, generation: day + 1 };
      const content = encodeBase({
        ...{ format: 1, segmentBytes: 1 << 20, runs: [], tables: [], manifest: Buffer.alloc(0) },
        segment: Buffer.concat([Buffer.alloc(SEGMENT_HEADER_BYTES), frame.bytes]),
        slots: { index, owned: [{ start, end }], moves: [] },
      });
      const link = repository.linkOf(checksum);
      await repository.write(baseName({ ...line, ...facts, link }), content);
    }
  }

  /** Resolves once all that can be asked without an answer has been asked. */
  #nextWave(): Promise<void> {
    this.requests++;
    this.#wave ??= new Promise((resolve) =>
      setImmediate(() => {
        this.waves++;
        this.#wave = undefined;
        resolve();
      }),
    );
    return this.#wave;
  }
}
