/**
 * IDENTITY: what a data directory is. Written when it is created, and again before its first record of a later
 * format.
 *
 *   {"format":12,"directoryId":"<32 hex digits>","hashSeed":[low,high]}
 *
 * A directory whose keys are placed by CRC-16 also has "slotHash":"crc16".
 */

import { z } from "zod";
import type { FileSystem } from "../../base/disk/file-system.ts";
import {
  hasContent,
  readConfirmedFile,
  removeIfPresent,
  replaceSmallFile,
} from "../../base/disk/whole-files.ts";
import { CorruptionError, fitsDisk, StartupError } from "../../base/errors.ts";
import { WRITTEN_FORMAT } from "../../base/record/formats.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import { IDENTITY_FILE } from "./layout.ts";

const FILE_BYTES_MAX = 4096;
const seedWord = z.int32();
const schema = z.strictObject({
  format: z.int().min(1).max(FORMAT_MAX),
  directoryId: z.string().regex(/^[0-9a-f]{32}$/),
  hashSeed: z.tuple([seedWord, seedWord]),
  slotHash: z.literal("crc16").optional(),
});

const laterSchema = z.object({ format: z.int().gt(FORMAT_MAX) });

export type Identity = z.infer<typeof schema>;

/** A newer dkv has raised the directory's format. This one treats it as unreadable, but a copy is not the remedy. */
export class LaterFormatError extends CorruptionError {}

export function slotHashOf({ slotHash }: Identity): SlotHash {
  return slotHash ?? "crc32";
}

/**
 * Reads the identity of a directory, or gives a new directory one. `random` holds at least 24 random bytes.
 * Throws StartupError if the directory has another slot hash.
 */
export function openIdentity(
  fileSystem: FileSystem,
  directory: string,
  random: Uint8Array,
  slotHash: SlotHash = "crc32",
): Identity {
  const path = `${directory}/${IDENTITY_FILE}`;
  if (fileSystem.exists(path)) {
    const stored = readIdentity(fileSystem, directory);
    const own = slotHashOf(stored);
    if (own === slotHash) return stored;
    throw new StartupError(
      `${directory} was made with cluster-slot-hash ${own}, and this node has ${slotHash}: set cluster-slot-hash ${own}. To change the hash, copy the keys into a new directory`,
    );
  }
  // Without its hash seed no key of existing data could be found again.
  if (fileSystem.exists(`${directory}/tables/CURRENT`)) {
    throw new CorruptionError("the directory holds data, but its identity is missing", { path });
  }
  const identity = newIdentity(random, slotHash);
  writeIdentity(fileSystem, directory, identity);
  return identity;
}

/** `random` holds at least 24 random bytes. */
export function newIdentity(random: Uint8Array, slotHash: SlotHash): Identity {
  const view = new DataView(random.buffer, random.byteOffset, random.byteLength);
  return {
    format: WRITTEN_FORMAT,
    directoryId: Buffer.from(random.subarray(0, 16)).toString("hex"),
    hashSeed: [view.getInt32(16, true), view.getInt32(20, true)],
    ...(slotHash === "crc16" && { slotHash }),
  };
}

export function writeIdentity(fileSystem: FileSystem, directory: string, identity: Identity): void {
  const path = `${directory}/${IDENTITY_FILE}`;
  replaceSmallFile(fileSystem, path, textOf(identity));
}

/** The identity of an open store. The file has no checksum, so nothing relies on a later read of it. */
export class KeptIdentity {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  #identity: Identity;

  constructor(fileSystem: FileSystem, directory: string, identity: Identity) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.#identity = identity;
  }

  get format(): number {
    return this.#identity.format;
  }

  /** Says that the directory has records of `format`: an older dkv refuses it from then on. Throws DiskFullError. */
  raiseFormat(format: number): void {
    if (format <= this.#identity.format) return;
    const raised = { ...this.#identity, format };
    if (!fitsDisk(() => writeIdentity(this.#fileSystem, this.#directory, raised)))
      this.#overwrite(raised);
    this.#identity = raised;
  }

  /**
   * A deletion on a full disk needs the raise, too. This needs no block and no inode. It changes one sector and keeps the length
   * of the file, so a crash leaves the old text or the new one. A second digit of the format takes the place of the newline.
   */
  #overwrite(identity: Identity): void {
    const path = `${this.#directory}/${IDENTITY_FILE}`;
    removeIfPresent(this.#fileSystem, `${path}.new`);
    const file = this.#fileSystem.open(path, "read-write");
    try {
      file.write(Buffer.from(textOf(identity).trimEnd().padEnd(file.size(), "\n")), 0);
      file.sync();
    } finally {
      file.close();
    }
    // The failed attempt may have got as far as its rename.
    this.#fileSystem.syncDirectory(this.#directory);
  }

  /** Returns true if the file was damaged, and has been written again. */
  repair(): boolean {
    const path = `${this.#directory}/${IDENTITY_FILE}`;
    const text = textOf(this.#identity);
    if ([text, text.trimEnd()].some((each) => hasContent(this.#fileSystem, path, each)))
      return false;
    writeIdentity(this.#fileSystem, this.#directory, this.#identity);
    return true;
  }
}

function textOf({ format, directoryId, hashSeed, slotHash }: Identity): string {
  return `${JSON.stringify({ format, directoryId, hashSeed, slotHash })}\n`;
}

/** Throws CorruptionError when the file is not an identity of this format. */
export function readIdentity(fileSystem: FileSystem, directory: string): Identity {
  const path = `${directory}/${IDENTITY_FILE}`;
  const bytes = readConfirmedFile(fileSystem, path, FILE_BYTES_MAX);
  let stored: unknown;
  try {
    stored = JSON.parse(bytes.toString("utf8"));
    return schema.parse(stored);
  } catch (cause) {
    const later = laterSchema.safeParse(stored).data;
    if (later !== undefined) {
      const problem = `format ${later.format} is of a newer version of dkv; this one reads up to ${FORMAT_MAX}`;
      throw new LaterFormatError(problem, { path, cause });
    }
    throw new CorruptionError("the directory's identity cannot be read", {
      path,
      offset: 0,
      cause,
    });
  }
}
