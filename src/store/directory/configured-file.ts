/**
 * USERS.configured: the users and passwords that the configuration had when this directory last followed it. A start compares the
 * two, to tell an edit from a change that commands have made since (app/node/edited-users.ts).
 *
 *     {"version":1798311600000,"lines":[["app","<digest>"],…],"passwords":["#<SHA-256>",…]}
 *     <XXH64 of that line, 16 hex digits>
 *
 * The file exists only beside stored or configured users. It is replaced by rename. A damaged one counts as missing.
 */
import { z } from "zod";
import { checksumText } from "../../base/bytes/checksum.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readConfirmedFile, replaceSmallFile } from "../../base/disk/whole-files.ts";
import { CONFIGURED_USERS_FILE } from "./layout.ts";

const schema = z.object({
  /** Of the cluster's document /loaded-users at that time; 0 without one. */
  version: z.int(),
  lines: z.array(z.tuple([z.string(), z.string()])),
  passwords: z.array(z.string().regex(/^#[0-9a-f]{64}$/)),
});

export type SeenConfiguration = z.infer<typeof schema>;

interface Place {
  readonly fileSystem: FileSystem;
  readonly directory: string;
}

export function readSeenConfiguration(place: Place): SeenConfiguration | undefined {
  const path = `${place.directory}/${CONFIGURED_USERS_FILE}`;
  if (!place.fileSystem.exists(path)) return undefined;
  try {
    const [text = "", checksum] = readConfirmedFile(place.fileSystem, path).toString().split("\n");
    return checksum === checksumText(text) ? schema.parse(JSON.parse(text)) : undefined;
  } catch {
    return undefined;
  }
}

/** Replaces the file durably, unless it has that content. Throws DiskError. */
export function writeSeenConfiguration(place: Place, seen: SeenConfiguration): void {
  if (Bun.deepEquals(seen, readSeenConfiguration(place))) return;
  const path = `${place.directory}/${CONFIGURED_USERS_FILE}`;
  const text = JSON.stringify(seen);
  replaceSmallFile(place.fileSystem, path, `${text}\n${checksumText(text)}\n`);
}
