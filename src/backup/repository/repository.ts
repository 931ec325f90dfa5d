/**
 * A backup's repository: writes, reads and lists its objects (format.ts) in an ObjectStore. It keeps no state but its keys, so
 * any number of nodes, Workers and tools may have it open.
 *
 * A read returns only what was written under that name, and throws DamagedObjectError otherwise. ObjectStoreError passes
 * through, unless it says that an object is missing. Compression and encryption run in the caller's thread.
 */
import { createHmac } from "node:crypto";
import type { z } from "zod";
import { assert } from "../../base/assert.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import {
  type ArenaViews,
  FRAME_HEADER_BYTES,
  frameChecksumAt,
  newViews,
  readFrame,
  SEGMENT_HEADER_BYTES,
} from "../../wal/frame.ts";
import {
  isMissingObject,
  type ListedObject,
  type ObjectStore,
  ObjectStoreError,
} from "../objects/object-store.ts";
import {
  type ArchivedFlush,
  type ArchivedMoveStep,
  type BackupHistory,
  type BackupLayout,
  type BaseContent,
  decodeBase,
  decodeJson,
  encodeJson,
  flushesSchema,
  historySchema,
  layoutSchema,
  movesSchema,
  partsSchema,
  type SeenMark,
  seenSchema,
  type TablePiece,
} from "./documents.ts";
import {
  DamagedObjectError,
  MISSING,
  RepositoryError,
  SALT_BYTES,
  sealObject,
  unsealObject,
} from "./format.ts";
import {
  chainEnds,
  type KnownSpaces,
  type LogSummary,
  partBounds,
  summarizeLog,
  viewsOfFrames,
} from "./frames.ts";
import {
  decodeRepositoryDocument,
  deriveKeys,
  encodeRepositoryDocument,
  type KeySecrets,
  newRepositoryDocument,
  type RandomBytes,
  REPOSITORY_OBJECT,
  type RepositoryDocument,
  type RepositoryKeys,
  unwrapKey,
  withKey,
} from "./keys.ts";
import {
  type BaseEntry,
  baseName,
  digestOfPiece,
  HISTORIES,
  historyName,
  isId,
  type LineRef,
  type LogEntry,
  type LogFolder,
  layoutsPrefix,
  logName,
  logNamesFrom,
  nextLine,
  numberOfSeen,
  type PrunedHole,
  parseBaseName,
  parseHoleName,
  parseLogName,
  parseSeenName,
  parseTimedName,
  partName,
  pieceName,
  prefixIn,
  type SetRef,
  seenName,
  type TimedEntry,
  timedName,
} from "./names.ts";

/** One request to S3. */
const PAGE_OBJECTS = 1000;
const DIGEST_BYTES = 16;
const LINK_BYTES = 8;

export interface RepositoryOptions {
  readonly objects: ObjectStore;
  /** The result of readKeyFiles(); undefined for a repository without encryption. */
  readonly secret?: KeySecrets | undefined;
  readonly random: RandomBytes;
}

/** The last frame that a line has. */
export interface LineEnd {
  readonly index: number;
  /** Equals linkOf() of that frame's checksum in a log that continues the line. */
  readonly link: string;
}

export interface StoredLog extends LogEntry {
  /** The length of the log object itself. */
  readonly storedBytes: number;
}

/** A history, or only one of its sets or lines. */
export type HistoryPart = { readonly history: string } | SetRef | LineRef;

export class Repository {
  readonly objects: ObjectStore;
  readonly id: string;
  readonly random: RandomBytes;
  readonly #key: Buffer | undefined;
  readonly #keys: RepositoryKeys;

  private constructor(options: RepositoryOptions, document: RepositoryDocument) {
    this.objects = options.objects;
    this.random = options.random;
    this.id = document.id;
    this.#key = unwrapKey(document, options.secret, this.objects.address);
    this.#keys = deriveKeys(document.id, this.#key);
  }

  /** Throws RepositoryError if there is no repository, if its format is a later one, or if the secret does not fit. */
  static async open(options: RepositoryOptions): Promise<Repository> {
    return new Repository(options, await requireDocument(options.objects));
  }

  /** Like open(), but begins a repository where there is none. Nodes may race. */
  static async openOrCreate(options: RepositoryOptions): Promise<Repository> {
    const { objects, secret, random } = options;
    const document = await readDocument(objects);
    if (document !== undefined) return new Repository(options, document);
    const fresh = encodeRepositoryDocument(newRepositoryDocument(secret, random));
    await objects.putIfAbsent(REPOSITORY_OBJECT, fresh);
    return await Repository.open(options);
  }

  get isEncrypted(): boolean {
    return this.#key !== undefined;
  }

  /** From now on only `secret` opens the repository. Processes that have it open continue. Throws RepositoryError. */
  async rekey(secret: string): Promise<void> {
    if (this.#key === undefined)
      throw new RepositoryError(
        `the backup in ${this.objects.address} is not encrypted: begin an encrypted one in another place, with backup-key-file`,
      );
    const document = withKey(this.id, this.#key, secret, this.random);
    await this.objects.put(REPOSITORY_OBJECT, encodeRepositoryDocument(document));
  }

  digestOf(content: Uint8Array): string {
    const mac = createHmac("sha256", this.#keys.names).update(content).digest();
    return mac.toString("hex", 0, DIGEST_BYTES);
  }

  /** Returns the text that stands for a frame's checksum in names. */
  linkOf(checksum: bigint): string {
    const bytes = Buffer.alloc(LINK_BYTES);
    bytes.writeBigUInt64LE(checksum);
    return this.digestOf(bytes).slice(0, 2 * LINK_BYTES);
  }

  /** Stores content under a name. Returns the number of bytes that were sent. */
  async write(name: string, content: Uint8Array): Promise<number> {
    const object = this.#seal(name, content);
    const bytes = object.length;
    await this.objects.put(name, object);
    freeBuffer(object);
    return bytes;
  }

  async read(name: string): Promise<Buffer> {
    const object = await this.objects.get(name).catch((error: unknown) => {
      throw isMissingObject(error) ? new DamagedObjectError(name, MISSING) : error;
    });
    const content = unsealObject(name, object, this.#keys.contents);
    if (content.buffer !== object.buffer) freeBuffer(object);
    return content;
  }

  list(prefix: string, after?: string): AsyncGenerator<ListedObject> {
    return listObjects(this.objects, prefix, after);
  }

  /** Throws RepositoryError unless REPOSITORY is still there, and is the one that was opened. */
  async checkOwnObject(): Promise<void> {
    const document = await readDocument(this.objects);
    if (document?.id !== this.id)
      throw new DamagedObjectError(
        REPOSITORY_OBJECT,
        document === undefined ? MISSING : "is that of another repository",
      );
  }

  /** Returns the ids of all histories, including those whose own object is missing. */
  async historyIds(): Promise<string[]> {
    const named = await this.#parsed(HISTORIES, (name) => name.slice(HISTORIES.length));
    const ids = new Set(named.filter(isId));
    for (const folder of await this.objects.listFolders("")) {
      if (ids.has(folder) || !isId(folder)) continue;
      const [first] = await this.objects.list(prefixIn("bases", { history: folder }), { limit: 1 });
      if (first !== undefined && parseBaseName(first.name) !== undefined) ids.add(folder);
    }
    return [...ids].sort();
  }

  history(id: string): Promise<BackupHistory> {
    return this.#readJson(historySchema, historyName(id));
  }

  /** Stores a history unless it is there. Throws RepositoryError if the stored one places its keys in another way. */
  async putHistory(history: BackupHistory): Promise<void> {
    const name = historyName(history.id);
    const object = this.#seal(name, encodeJson(historySchema, history));
    if (await this.objects.putIfAbsent(name, object)) return;
    const stored = await this.history(history.id);
    if (!Bun.deepEquals(stored.hashSeed, history.hashSeed) || stored.slotHash !== history.slotHash)
      throw new RepositoryError(
        `the history ${history.id} in ${this.objects.address} has another hash seed or slot hash than this data: set backup-to to another place`,
      );
  }

  /** Oldest first. */
  layouts(history: string): Promise<TimedEntry[]> {
    return this.#parsed(layoutsPrefix(history), parseTimedName);
  }

  readLayout({ name }: TimedEntry): Promise<BackupLayout> {
    return this.#readJson(layoutSchema, name);
  }

  /** Stores a layout as the newest one, unless it equals that. */
  async putLayout(history: string, timeMs: number, layout: BackupLayout): Promise<void> {
    const content = encodeJson(layoutSchema, layout);
    const digest = this.digestOf(content);
    const newest = (await this.layouts(history)).at(-1);
    if (newest?.suffix === digest) return;
    // The clock of another node may have been ahead.
    const laterMs = Math.max(timeMs, (newest?.timeMs ?? -1) + 1);
    await this.write(timedName(layoutsPrefix(history), laterMs, digest), content);
  }

  /** Returns the layout that held at a moment, the oldest for an earlier moment, and undefined if there is none. */
  async layoutAt(history: string, timeMs: number): Promise<BackupLayout | undefined> {
    const all = await this.layouts(history);
    const entry = all.findLast((each) => each.timeMs <= timeMs) ?? all[0];
    return entry === undefined ? undefined : await this.readLayout(entry);
  }

  /** Returns the lines of a set that have any object, oldest first. */
  async lines({ history, set }: SetRef): Promise<LineRef[]> {
    const names = new Set<string>();
    for (const folder of ["bases", "log"] as const)
      for (const line of await this.objects.listFolders(prefixIn(folder, { history, set })))
        names.add(line);
    const lines = [...names].sort().map((line) => parseSeenName(seenName({ history, set, line })));
    return lines.filter((line) => line !== undefined);
  }

  /** Names a line after all that the set has. The epoch orders lines that two writers begin at once. */
  async newLine({ history, set }: SetRef, epoch = 0): Promise<LineRef> {
    const newest = (await this.lines({ history, set })).at(-1);
    return { history, set, line: nextLine(newest?.line, epoch, this.random(4)) };
  }

  /** Returns the end of a line's log, or else the frame of its newest base; undefined if it has neither. */
  async endOf(line: LineRef): Promise<LineEnd | undefined> {
    // `seen` only saves requests here, and the next one replaces a damaged one.
    const seen = await this.seen(line).catch(ignoreDamage);
    for (const from of new Set([seen?.index ?? 0, 0])) {
      let newest: LogEntry | undefined;
      for await (const entry of this.logEntries(line, from)) newest = entry;
      if (newest !== undefined) return { index: newest.last, link: newest.link };
    }
    const base = (await this.bases(line)).at(-1);
    return base === undefined ? undefined : { index: base.index, link: base.link };
  }

  /**
   * Stores frames as one log object, after its flushes and steps of moves. Sending the same frames again is harmless.
   * REQUIRES: they are whole, follow each other, and stay unchanged until this resolves.
   */
  async putLog(line: LineRef, bytes: Uint8Array, spaces?: KnownSpaces): Promise<StoredLog> {
    return await this.#putLog(line, summarizeLog(bytes, spaces), 0, bytes);
  }

  /** Stores the bytes at partBounds() of frames that are too long for putLog(). Returns the number of bytes that were sent. */
  putLogPart(
    line: LineRef,
    summary: LogSummary,
    parts: number,
    number: number,
    bytes: Uint8Array,
  ): Promise<number> {
    const [start, end] = partBounds(summary.bytes, parts, number);
    assert(bytes.length === end - start, "a part has another length");
    return this.write(partName(this.#entryOf(line, summary, parts), number), bytes);
  }

  /** REQUIRES: putLogPart() has stored all parts. */
  finishLog(line: LineRef, summary: LogSummary, parts: number): Promise<StoredLog> {
    return this.#putLog(line, summary, parts, encodeJson(partsSchema, summary));
  }

  /** Lists a line's objects that have frames from `fromIndex` on, in the order of their last frames. */
  async *logEntries(
    line: LineRef,
    fromIndex = 0,
    folder: LogFolder = "log",
  ): AsyncGenerator<LogEntry> {
    const from = logNamesFrom(line, fromIndex, folder);
    for await (const { name } of this.list(prefixIn(folder, line), from)) {
      const entry = parseLogName(name);
      if (entry !== undefined) yield entry;
    }
  }

  /** Returns the frames `entry.first` to `entry.last`. Their checksums and their chain are checked. */
  async readLog(entry: LogEntry): Promise<ArenaViews> {
    const name = logName(entry);
    const frames =
      entry.parts === 0 ? viewsOfFrames(await this.read(name)) : await this.#readParts(entry);
    const ends = chainEnds(frames);
    const isNamed =
      ends?.first === entry.first &&
      ends.last === entry.last &&
      this.linkOf(ends.previous) === entry.previousLink &&
      this.linkOf(ends.checksum) === entry.link;
    if (!isNamed) throw new DamagedObjectError(name, "does not have the frames of its name");
    return frames;
  }

  readFlushes(entry: LogEntry): Promise<readonly ArchivedFlush[]> {
    return this.#readJson(flushesSchema, logName(entry, "flushes"));
  }

  readMoves(entry: LogEntry): Promise<readonly ArchivedMoveStep[]> {
    return this.#readJson(movesSchema, logName(entry, "moves"));
  }

  /**
   * Stores `seen` under the name with this number, or under a new one if the store refuses: MinIO limits the versions of an object.
   * Returns the number that it has used. REQUIRES: the line has all frames up to `seen.index`.
   */
  async putSeen(line: LineRef, seen: SeenMark, number = 0): Promise<number> {
    const content = encodeJson(seenSchema, seen);
    try {
      await this.write(seenName(line, number), content);
      return number;
    } catch (error) {
      if (!isRefusal(error)) throw error;
    }
    const next = Math.max(number, await this.#lastSeenNumber(line)) + 1;
    await this.write(seenName(line, next), content);
    return next;
  }

  /** A new writer begins with the first name again, so either that or the last one is the newest. */
  async seen(line: LineRef): Promise<SeenMark | undefined> {
    let newest: SeenMark | undefined;
    for (const number of new Set([0, await this.#lastSeenNumber(line)])) {
      const seen = await this.#readJson(seenSchema, seenName(line, number)).catch((error) => {
        if (!(error instanceof DamagedObjectError && error.isMissing)) throw error;
      });
      if (seen && seen.timeMs >= (newest?.timeMs ?? 0)) newest = seen;
    }
    return newest;
  }

  holes(part: SetRef | LineRef): Promise<PrunedHole[]> {
    return this.#parsed(prefixIn("holes", part), parseHoleName);
  }

  /** In the order of sets, lines and frames. BaseUpload (base-upload.ts) adds one. */
  bases(part: HistoryPart): Promise<BaseEntry[]> {
    return this.#parsed(prefixIn("bases", part), parseBaseName);
  }

  /** Returns a base with its whole segment, whose frame is checked. */
  async readBase(entry: BaseEntry): Promise<BaseContent> {
    const { segmentRest = [], ...base } = await this.readBaseObject(entry);
    const views = newViews(
      segmentRest.reduce((sum, { bytes }) => sum + bytes, base.segment.length),
    );
    views.bytes.set(base.segment);
    let offset = base.segment.length;
    for (const piece of segmentRest)
      offset += (await this.readPiece(entry, piece)).copy(views.bytes, offset);
    const ends = chainEnds(viewsOfFrames(views.bytes.subarray(SEGMENT_HEADER_BYTES)));
    if ((ends?.last ?? 0) !== entry.index)
      throw new DamagedObjectError(baseName(entry), "does not have one whole frame");
    return { ...base, segment: views.bytes };
  }

  /** Reads only the base's own object: `segmentRest` names the pieces that complete its segment. */
  async readBaseObject(entry: BaseEntry): Promise<BaseContent> {
    const name = baseName(entry);
    const base = decodeBase(name, await this.read(name));
    const frame = this.frameOfBase(base);
    if (frame?.index !== entry.index || frame.link !== entry.link)
      throw new DamagedObjectError(name, "does not have the frame of its name");
    return base;
  }

  /** Reads the header of a base's frame. Returns undefined if the segment ends within it. */
  frameOfBase({ segment }: Pick<BaseContent, "segment">): LineEnd | undefined {
    if (segment.length === 0) return { index: 0, link: this.linkOf(0n) };
    const end = SEGMENT_HEADER_BYTES + FRAME_HEADER_BYTES;
    if (segment.length < end) return undefined;
    const header = viewsOfFrames(segment.subarray(SEGMENT_HEADER_BYTES, end));
    return { index: readFrame(header, 0).index, link: this.linkOf(frameChecksumAt(header, 0)) };
  }

  async readPiece(set: SetRef, { id }: Pick<TablePiece, "id">): Promise<Buffer> {
    const name = pieceName(set, id);
    const content = await this.read(name);
    if (this.digestOf(content) !== digestOfPiece(id))
      throw new DamagedObjectError(name, "does not have the content of its name");
    return content;
  }

  async #lastSeenNumber(line: LineRef): Promise<number> {
    const numbers = await this.#parsed(`${seenName(line)}.`, numberOfSeen);
    return numbers.reduce((most, number) => Math.max(most, number), 0);
  }

  #entryOf({ history, set, line }: LineRef, summary: LogSummary, parts: number): LogEntry {
    const { first, last, firstMs, lastMs } = summary;
    return {
      history,
      set,
      line,
      first,
      last,
      firstMs,
      lastMs,
      parts,
      previousLink: this.linkOf(summary.previous),
      link: this.linkOf(summary.checksum),
      hasFlushes: summary.flushes.length > 0,
      hasMoves: summary.steps.length > 0,
    };
  }

  async #putLog(
    line: LineRef,
    summary: LogSummary,
    parts: number,
    content: Uint8Array,
  ): Promise<StoredLog> {
    const entry = this.#entryOf(line, summary, parts);
    assert(parseLogName(logName(entry)) !== undefined, "a log object's name cannot be read");
    if (entry.hasFlushes)
      await this.write(logName(entry, "flushes"), encodeJson(flushesSchema, summary.flushes));
    if (entry.hasMoves)
      await this.write(logName(entry, "moves"), encodeJson(movesSchema, summary.steps));
    return { ...entry, storedBytes: await this.write(logName(entry), content) };
  }

  async #readParts(entry: LogEntry): Promise<ArenaViews> {
    const { bytes } = await this.#readJson(partsSchema, logName(entry));
    const frames = newViews(bytes);
    for (let number = 0; number < entry.parts; number++) {
      const part = await this.read(partName(entry, number));
      part.copy(frames.bytes, partBounds(bytes, entry.parts, number)[0]);
    }
    return frames;
  }

  #seal(name: string, content: Uint8Array): Buffer {
    const key = this.#keys.contents;
    if (key === undefined) return sealObject(name, content, undefined);
    const salt = this.random(SALT_BYTES);
    assert(salt.length === SALT_BYTES, "too few random bytes");
    return sealObject(name, content, { key, salt });
  }

  async #readJson<T>(schema: z.ZodType<T>, name: string): Promise<T> {
    return decodeJson(schema, name, await this.read(name));
  }

  async #parsed<T>(prefix: string, parse: (name: string) => T | undefined): Promise<T[]> {
    const entries: T[] = [];
    for await (const { name } of this.list(prefix)) {
      const entry = parse(name);
      if (entry !== undefined) entries.push(entry);
    }
    return entries;
  }
}

/** Lists a page at a time, in the order of names. */
export async function* listObjects(
  objects: ObjectStore,
  prefix: string,
  from?: string,
): AsyncGenerator<ListedObject> {
  for (let after = from; ;) {
    const page = await objects.list(prefix, { after, limit: PAGE_OBJECTS });
    yield* page;
    if (page.length < PAGE_OBJECTS) return;
    after = page.at(-1)!.name;
  }
}

export function isRefusal(error: unknown): boolean {
  return error instanceof ObjectStoreError && error.kind === "refused";
}

/** For `catch`: other errors pass. */
export function ignoreRefusal(error: unknown): void {
  if (!isRefusal(error)) throw error;
}

/** For `catch`: a damaged or missing object gives undefined, and other errors pass. */
export function ignoreDamage(error: unknown): undefined {
  if (error instanceof DamagedObjectError) return undefined;
  throw error;
}

/** Throws RepositoryError unless the store has a repository that this dkv reads. It needs no key. */
export async function requireDocument(objects: ObjectStore): Promise<RepositoryDocument> {
  const document = await readDocument(objects);
  if (document !== undefined) return document;
  throw new RepositoryError(
    `${objects.address} holds no backup: give the address that the server has as backup-to`,
  );
}

/** Returns undefined if the store has no repository. */
export async function readDocument(objects: ObjectStore): Promise<RepositoryDocument | undefined> {
  // Listed first: a node that begins the repository meanwhile writes its history after REPOSITORY.
  const histories = await objects.list(HISTORIES, { limit: 1 });
  try {
    return decodeRepositoryDocument(await objects.get(REPOSITORY_OBJECT), objects.address);
  } catch (error) {
    if (!isMissingObject(error)) throw error;
  }
  if (histories.length > 0) throw new DamagedObjectError(REPOSITORY_OBJECT, MISSING);
  return undefined;
}
