/** What memory this process takes, as the system counts it, and how garbage leaves it early. */
import * as fs from "node:fs";
import {
  collectAll,
  collectYoung,
  dropCompiled,
  type ForcedCollections,
  forcedCollections,
  recordCollections,
  trimHeap,
} from "./garbage-collector.ts";
import { releaseCode } from "./memory-pages.ts";
import { SwappedMemory } from "./swapped-memory.ts";

export interface MemoryReading {
  /** All of the process that is in memory. */
  readonly residentBytes: number;
  /** The part that is neither a file's pages nor shared with others: what was allocated. */
  readonly allocatedBytes: number;
  /** What JavaScript objects take, with the buffers that they hold. */
  readonly heapUsedBytes: number;
}

export interface ProcessMemory {
  /** The part of this process's budget that a child process has now. */
  lentBytes?: number;
  /** Some tens of microseconds: not for every command. */
  read(): MemoryReading;
  /** MemoryReading.residentBytes alone, in a few microseconds. */
  residentBytes(): number;
  /**
   * Collects this thread's garbage that was allocated since the last collection, in one to five milliseconds. Its
   * objects are few, its buffers many: left to itself the collector lets as much garbage gather as there is live data.
   */
  collectYoung(): void;
  /**
   * Collects all garbage of this thread, in ten to thirty milliseconds. The allocator gives its memory back within 100 ms; with
   * `isPurging` at once, which takes several times as long.
   */
  collect(isPurging?: boolean): void;
  /** Drops this thread's compiled code after the turn: up to 40 MiB, in a tenth of a second. Code in use is compiled again. */
  dropCompiled?(): void;
  /** These are undefined in a simulation. */
  readonly forcedCollections?: ForcedCollections;
  readonly recordCollections?: typeof recordCollections;
  readonly trimHeap?: typeof trimHeap;
  readonly releaseCode?: typeof releaseCode;
  readonly allocatedBytesOf?: typeof allocatedBytesOf;
  readonly swap?: typeof SwappedMemory.begin;
}

const STATUS = "/proc/self/status";
/** Has room for a thousand groups, which come before the fields of memory. */
const STATUS_BYTES = 16 * 1024;
/** Pages: of the address space, resident, … in decimal, on one line. */
const STATM = "/proc/self/statm";
const STATM_BYTES = 128;
/** The runtime tells the size of its heap only together with /proc/self/stat. Redis samples its allocator as often. */
const HEAP_AGE_MS_MAX = 100;
const KIB = 1024;

let statusFile: { readonly descriptor: number; readonly text: Buffer } | undefined;

function readStatus(): string {
  statusFile ??= { descriptor: fs.openSync(STATUS, "r"), text: Buffer.alloc(STATUS_BYTES) };
  const { descriptor, text } = statusFile;
  return text.toString("latin1", 0, fs.readSync(descriptor, text, 0, STATUS_BYTES, 0));
}

/** A field of /proc/self/status in bytes. */
function field(status: string, name: string): number | undefined {
  const at = status.indexOf(`\n${name}:`);
  return at < 0 ? undefined : Number.parseInt(status.slice(at + name.length + 2), 10) * KIB;
}

/** Shared mappings without a file (arenas are such) count as RssShmem. */
function allocatedIn(status: string): number | undefined {
  const bytes = field(status, "RssAnon");
  return bytes === undefined ? undefined : bytes + (field(status, "RssShmem") ?? 0);
}

/** Returns MemoryReading.allocatedBytes of another process; undefined if it has ended, or the system does not tell. */
function allocatedBytesOf(pid: number): number | undefined {
  try {
    return allocatedIn(fs.readFileSync(`/proc/${pid}/status`, "latin1"));
  } catch {
    return undefined;
  }
}

/**
 * Resident bytes from /proc/self/statm: what the runtime asks (/proc/self/stat) adds up the times of all threads first,
 * which takes a hundred times as long in a busy process.
 */
class ResidentPages {
  readonly #file: number;
  readonly #line = Buffer.alloc(STATM_BYTES);
  readonly #pageBytes: number;

  constructor(residentBytes: number) {
    this.#file = fs.openSync(STATM, "r");
    this.#pageBytes = 2 ** Math.round(Math.log2(residentBytes / this.#pages()));
  }

  get bytes(): number {
    return this.#pages() * this.#pageBytes;
  }

  #pages(): number {
    const length = fs.readSync(this.#file, this.#line, 0, STATM_BYTES, 0);
    return Number(this.#line.toString("latin1", 0, length).split(" ")[1]);
  }
}

export class SystemProcessMemory implements ProcessMemory {
  readonly #pages = fs.existsSync(STATM) ? new ResidentPages(process.memoryUsage.rss()) : undefined;
  readonly collectYoung = collectYoung;
  readonly collect = collectAll;
  readonly dropCompiled = dropCompiled;
  readonly forcedCollections = forcedCollections;
  readonly recordCollections = recordCollections;
  readonly trimHeap = trimHeap;
  readonly releaseCode = releaseCode;
  readonly allocatedBytesOf = allocatedBytesOf;
  readonly swap = SwappedMemory.begin;
  #heap = { atMs: -Infinity, bytes: 0 };
  #last: MemoryReading | undefined = undefined;

  read(): MemoryReading {
    try {
      this.#last = this.#readNow();
    } catch (error) {
      // There may be no file left to ask with.
      if (this.#last === undefined) throw error;
    }
    return this.#last;
  }

  #readNow(): MemoryReading {
    const nowMs = performance.now();
    if (nowMs - this.#heap.atMs >= HEAP_AGE_MS_MAX)
      this.#heap = { atMs: nowMs, bytes: process.memoryUsage().heapUsed };
    const status = this.#pages === undefined ? "" : readStatus();
    const residentBytes = field(status, "VmRSS") ?? this.residentBytes();
    const allocatedBytes = allocatedIn(status) ?? residentBytes;
    return { residentBytes, allocatedBytes, heapUsedBytes: this.#heap.bytes };
  }

  residentBytes(): number {
    return this.#pages?.bytes ?? process.memoryUsage.rss();
  }
}
