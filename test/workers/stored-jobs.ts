/** What dkv itself says of jobs: which ones its keys still hold, and which frames of its log changed their lists. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Redis } from "ioredis";
import {
  keyBytesAt,
  keyStartAt,
  recordBytesAt,
  subKeyBytesAt,
} from "../../src/base/record/record.ts";
import {
  type ArenaViews,
  FRAME_HEADER_BYTES,
  frameLengthAt,
  readFrame,
  SEGMENT_HEADER_BYTES,
} from "../../src/wal/frame.ts";
import { jobsIn } from "./wire-tap.ts";

/** A frame that changed a list. */
export interface ListChange {
  readonly index: number;
  readonly clockMs: number;
}

interface ListRecord extends ListChange {
  readonly key: string;
  readonly jobs: ReadonlySet<string>;
}

/** Returns the key of each job in the lists and hashes of a database: those that wait, and those that a queue keeps until they are done. */
export async function storedJobs(port: number, db: number): Promise<Map<string, string>> {
  const redis = new Redis({ host: "127.0.0.1", port, db });
  try {
    const read = async (key: string): Promise<string[]> => {
      const type = await redis.type(key);
      if (type === "list") return await redis.lrange(key, 0, -1);
      return type === "hash" ? await redis.hvals(key) : [];
    };
    const keys = await redis.keys("*");
    const jobs = (await Promise.all(keys.map(read))).map((all) => jobsIn(Buffer.from(all.join())));
    return new Map(keys.flatMap((key, at) => [...jobs[at]!].map((job) => [job, key] as const)));
  } finally {
    redis.disconnect();
  }
}

/** The records of some lists, as the writers' logs have them. */
export class ListHistory {
  readonly #keys: readonly string[];
  /** By the frame's index. A later writer's frame replaces an earlier one's, so a write that a failover drops is gone here, too. */
  readonly #frames: ListRecord[][] = [];

  constructor(keys: readonly string[]) {
    this.#keys = keys;
  }

  /** Reads the log of the present writer. Call it after each failover, since old log files are deleted. */
  read(nodeDirectory: string): void {
    const directory = join(nodeDirectory, "wal");
    const names = readdirSync(directory).filter((name) => name.endsWith(".log"));
    for (const name of names.sort()) {
      const arena = readArena(join(directory, name));
      if (arena === undefined) continue;
      for (let start = SEGMENT_HEADER_BYTES; ;) {
        const length = frameLengthAt(arena, start, arena.bytes.length);
        if (length === 0) break;
        this.#addFrame(arena, start);
        start += length;
      }
    }
  }

  /** Returns the changes of `key` from the job's push on; none if the log lacks that. A patch does not name the job that it removes. */
  changesSince(key: string, job: string): ListChange[] {
    const records = this.#frames.flat().filter((record) => record.key === key);
    const push = records.findIndex(({ jobs }) => jobs.has(job));
    return push < 0 ? [] : records.slice(push);
  }

  #addFrame(arena: ArenaViews, start: number): void {
    const { bytes, words } = arena;
    const { index, clockMs, recordCount } = readFrame(arena, start);
    const records: ListRecord[] = [];
    for (let at = start + FRAME_HEADER_BYTES, left = recordCount; left > 0; left--) {
      const keyEnd = keyStartAt(words, at) + keyBytesAt(words, at);
      const subKeyEnd = keyEnd + subKeyBytesAt(words, at);
      const end = at + recordBytesAt(words, at);
      const key = bytes.toString("latin1", keyStartAt(words, at), keyEnd);
      if (this.#keys.includes(key))
        records.push({
          index,
          clockMs,
          key,
          jobs: jobsIn(bytes.subarray(subKeyEnd, end)),
        });
      at = end;
    }
    this.#frames[index] = records;
  }
}

/** Returns undefined if the node has deleted the file meanwhile. */
function readArena(path: string): ArenaViews | undefined {
  let content: Buffer;
  try {
    content = readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
  const buffer = new ArrayBuffer(Math.ceil(content.length / 8) * 8);
  const bytes = Buffer.from(buffer);
  bytes.set(content);
  return { bytes, words: new Int32Array(buffer), words64: new BigUint64Array(buffer) };
}
