/**
 * The file of `aclfile`, in Redis's format: a line `user NAME RULE …` for each user. Words are never quoted.
 * Unlike in Redis 7.0, a line may be a comment, and the file may have a byte order mark or be UTF-16, and its rules have to be text.
 */
import { statSync } from "node:fs";
import { toBytes } from "../base/bytes/byte-text.ts";
import { isText, linesOf, readTextFile } from "../base/disk/text-file.ts";
import { replaceFile } from "./rewrite.ts";

const FILE_BYTES_MAX = 16 * 1024 * 1024;

export interface AclLine {
  /** For messages: `/etc/users.acl:12`. */
  readonly place: string;
  readonly isText: boolean;
  /** One character per byte. */
  readonly words: readonly string[];
}

/** Throws the system's error. */
export function readAclFile(file: string): AclLine[] {
  if (statSync(file).size > FILE_BYTES_MAX)
    throw new Error(`it has more than ${FILE_BYTES_MAX} bytes`);
  return linesOf(readTextFile(file))
    .map((line, index) => ({
      place: `${file}:${index + 1}`,
      isText: isText(line),
      words: toBytes(line)
        .split(/[ \t]+/)
        .filter((word) => word !== ""),
    }))
    .filter(({ words }) => words.length > 0 && !words[0]!.startsWith("#"));
}

/** `users`: the rules by name, with one character per byte. Throws the system's error. */
export function writeAclFile(file: string, users: ReadonlyMap<string, string>): void {
  const lines = [...users.keys()].sort().map((name) => `user ${name} ${users.get(name)}\n`);
  replaceFile(file, Buffer.from(lines.join(""), "latin1"), true);
}
