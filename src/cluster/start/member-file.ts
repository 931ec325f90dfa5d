/**
 * MEMBER: a file in the data directory with everything that a node of a cluster has to remember beside its data.
 *
 *     {"format":1,"content":{…},"checksum":"<XXH64 of its values as a JSON array, 16 hex digits>"}
 *
 * It is replaced durably, by rename, before any other node hears of its content. The promise only grows (invariant I2).
 * Spaces pad it to one sector. On a full disk it is overwritten in place: a disk writes a sector wholly or not at all.
 *
 * An incarnation is one life of the data: everything that the node acknowledged under it still exists. With appendfsync
 * everysec or no, a power failure may take some of that. `isExposed` notes that this is possible; a new boot id of the
 * kernel shows that it may have happened. (In containers with boot ids of their own, the start time of the machine shows
 * it.) Then the node takes the next incarnation, and has to become a member again.
 */
import { z } from "zod";
import { assert } from "../../base/assert.ts";
import { checksumText } from "../../base/bytes/checksum.ts";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { isDamagedFile, readConfirmedFile } from "../../base/disk/whole-files.ts";
import { CorruptionError, DiskFullError } from "../../base/errors.ts";
import { isSameBoot } from "../../base/process/host.ts";
import { MEMBER_FILE } from "../../store/directory/layout.ts";
import { ID } from "../coordination/paths.ts";
import type { PersistedPromise } from "../replication/event.ts";

const FORMAT = 1;
export const MEMBER_BYTES_MAX = 4096;
const SECTOR_BYTES = 512;

const id = z.string().regex(ID);
const count = z.int().nonnegative();
const contentSchema = z.strictObject({
  /** Made once and never changed. */
  nodeId: id,
  /** The cluster to which the directory's data belongs. */
  clusterId: id,
  /** The replica set to which log and tables belong; empty until the node is in a set. */
  setId: z.union([z.literal(""), id]),
  incarnation: z.int().min(1),
  promise: z.strictObject({ epoch: count, leaseMs: count }),
  bootId: z.uuid(),
  isExposed: z.boolean(),
  /**
   * Frames from this index on were written while the node was a member, so the durable index in them holds for this node.
   * Null: the node is not a member, and the durable index in new frames speaks of other nodes.
   */
  marksFrom: count.nullable(),
});
const schema = z.strictObject({
  format: z.literal(FORMAT),
  content: contentSchema,
  checksum: z.string(),
});

export type MemberState = z.infer<typeof contentSchema>;

/** The machine and the durability at a start. */
export interface StartConditions {
  readonly bootId: string;
  /** True if a power failure may lose acknowledged writes: appendfsync everysec or no. */
  readonly isExposed: boolean;
}

export class MemberFile {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  #state: MemberState;
  #writing: Promise<void> = Promise.resolve();

  private constructor(fileSystem: FileSystem, directory: string, state: MemberState) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.#state = state;
  }

  /** Makes the state of a directory without the file. begin() writes it. */
  static create(
    fileSystem: FileSystem,
    directory: string,
    ids: Pick<MemberState, "nodeId" | "clusterId" | "bootId">,
  ): MemberFile {
    const promise = { epoch: 0, leaseMs: 0 };
    const state = {
      ...ids,
      setId: "",
      incarnation: 1,
      promise,
      isExposed: false,
      marksFrom: null,
    };
    return new MemberFile(fileSystem, directory, state);
  }

  /** Returns undefined if the directory has no such file. Throws CorruptionError if the file is not valid. */
  static open(fileSystem: FileSystem, directory: string): MemberFile | undefined {
    const path = `${directory}/${MEMBER_FILE}`;
    if (!fileSystem.exists(path)) return undefined;
    const bytes = readConfirmedFile(fileSystem, path, MEMBER_BYTES_MAX);
    return new MemberFile(fileSystem, directory, parseMemberState(path, bytes));
  }

  get state(): MemberState {
    return this.#state;
  }

  /**
   * Notes that a process starts. Returns true if acknowledged writes may have been lost, so that the node has a new
   * incarnation. Data that the last process left unsynced stays exposed until setExposed().
   */
  begin(conditions: StartConditions): boolean {
    const { bootId } = conditions;
    const wasExposed = this.#state.isExposed;
    const isNew = wasExposed && !isSameBoot(bootId, this.#state.bootId);
    const incarnation = this.#state.incarnation + (isNew ? 1 : 0);
    const isExposed = conditions.isExposed || (wasExposed && !isNew);
    const marksFrom = isNew ? null : this.#state.marksFrom;
    const state = { ...this.#state, incarnation, bootId, isExposed, marksFrom };
    // An unchanged file is written, too: the last process may have overwritten it without a sync.
    const file = this.#write(state);
    file.sync();
    this.#publish(file);
    this.#state = state;
    this.#fileSystem.syncDirectory(this.#directory);
    return isNew;
  }

  /** Takes the next incarnation, since the log is about to be given up. */
  reincarnate(): Promise<void> {
    const incarnation = this.#state.incarnation + 1;
    return this.#replace({ ...this.#state, incarnation, marksFrom: null });
  }

  /** Stores a promise. Resolves when it is durable; calls take effect in order. */
  persist(promise: PersistedPromise): Promise<void> {
    assert(promise.epoch >= this.#state.promise.epoch, "a promise that shrinks");
    assert(promise.leaseMs >= this.#state.promise.leaseMs, "a lease that is forgotten");
    return this.#replace({ ...this.#state, promise });
  }

  /** Notes that the directory's data belongs to this set from now on. */
  async enter(setId: string): Promise<void> {
    assert(this.#state.setId === "" || this.#state.setId === setId, "data of another replica set");
    if (this.#state.setId !== setId) await this.#replace({ ...this.#state, setId });
  }

  /**
   * Sets `marksFrom`: the index of the next frame if the node is a member, or null. A late call does no harm: a missing
   * mark only makes the node assume that data was lost.
   */
  async setMarksFrom(index: number | null): Promise<void> {
    if ((index === null) !== (this.#state.marksFrom === null))
      await this.#replace({ ...this.#state, marksFrom: index });
  }

  /** Called with true before appendfsync becomes everysec or no, with false when all acknowledged data is synced. */
  setExposed(isExposed: boolean): Promise<void> {
    if (isExposed === this.#state.isExposed) return this.#writing;
    return this.#replace({ ...this.#state, isExposed });
  }

  /** Returns true if the file is damaged, and is being written again. */
  repair(onError: (error: Error) => void): boolean {
    const read = () => MemberFile.open(this.#fileSystem, this.#directory);
    if (!isDamagedFile(this.#fileSystem, this.#path, read)) return false;
    this.#replace(this.#state).catch(onError);
    return true;
  }

  #replace(state: MemberState): Promise<void> {
    this.#state = state;
    this.#writing = this.#writing.then(async () => {
      const file = this.#write(state);
      await file.syncAsync();
      this.#publish(file);
      await this.#fileSystem.syncDirectoryAsync(this.#directory);
    });
    return this.#writing;
  }

  get #path(): string {
    return `${this.#directory}/${MEMBER_FILE}`;
  }

  /** Returns the file that has the content, which the caller syncs and publishes. */
  #write(content: MemberState): File {
    const fileSystem = this.#fileSystem;
    const bytes = encodeMemberState(content);
    const sector = Buffer.alloc(SECTOR_BYTES, " ");
    sector.set(bytes);
    let file: File | undefined;
    try {
      file = fileSystem.open(`${this.#path}.new`, "create");
      file.write(sector, 0);
    } catch (error) {
      file?.close();
      if (!(error instanceof DiskFullError && fileSystem.exists(this.#path))) throw error;
      if (file !== undefined) fileSystem.remove(file.path);
      // Older versions wrote no padding, and a change of the length would not be atomic.
      const { length } = readConfirmedFile(fileSystem, this.#path, MEMBER_BYTES_MAX);
      if (length < bytes.length || length > SECTOR_BYTES) throw error;
      file = fileSystem.open(this.#path, "read-write");
      file.write(sector.subarray(0, length), 0);
    }
    return file;
  }

  #publish(file: File): void {
    file.close();
    if (file.path !== this.#path) this.#fileSystem.rename(file.path, this.#path);
  }
}

export function encodeMemberState(content: MemberState): Uint8Array {
  const text = JSON.stringify({ format: FORMAT, content, checksum: checksumOf(content) });
  return Buffer.from(`${text}\n`);
}

/** Throws CorruptionError and nothing else. */
export function parseMemberState(path: string, bytes: Buffer): MemberState {
  try {
    const { content, checksum } = schema.parse(JSON.parse(bytes.toString("utf8")));
    if (checksum !== checksumOf(content)) throw new Error("wrong checksum");
    return content;
  } catch (cause) {
    throw new CorruptionError("what the node has promised cannot be read", {
      path,
      offset: 0,
      cause,
    });
  }
}

/** The checksum covers the fields in the order of the schema. */
function checksumOf(content: MemberState): string {
  const { nodeId, clusterId, setId, incarnation, promise, bootId, isExposed, marksFrom } = content;
  const { epoch, leaseMs } = promise;
  const fields = [
    nodeId,
    clusterId,
    setId,
    incarnation,
    epoch,
    leaseMs,
    bootId,
    isExposed,
    marksFrom,
  ];
  return checksumText(JSON.stringify(fields));
}
