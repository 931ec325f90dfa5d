/** Reads dkv.deb on the operator's machine, which need not have dpkg. It is an ar archive with two tar archives. */
import { createHash } from "node:crypto";
import type { LocalSystem } from "../../../base/process/local-system.ts";
import { ToolError } from "../../tool-error.ts";

const AR_MAGIC = "!<arch>\n";
const AR_HEAD_BYTES = 60;
const TAR_BLOCK_BYTES = 512;

export interface DebianPackage {
  readonly version: string;
  readonly architecture: string;
  readonly content: Buffer;
  /** The SHA-256 of each file, by the path at which it is installed. */
  readonly files: ReadonlyMap<string, string>;
}

export const sha256Of = (content: Buffer) => createHash("sha256").update(content).digest("hex");

function arMembers(archive: Buffer): [name: string, content: Buffer][] {
  if (archive.toString("latin1", 0, AR_MAGIC.length) !== AR_MAGIC) throw new Error("it is no .deb");
  const members: [string, Buffer][] = [];
  for (let at = AR_MAGIC.length; at < archive.length;) {
    const bytes = Number.parseInt(archive.toString("latin1", at + 48, at + 58), 10);
    const start = at + AR_HEAD_BYTES;
    if (!(bytes >= 0 && start + bytes <= archive.length)) throw new Error("it is cut short");
    const name = archive.toString("latin1", at, at + 16).replace(/[/ ]+$/, "");
    members.push([name, archive.subarray(start, start + bytes)]);
    at = start + bytes + (bytes % 2);
  }
  return members;
}

function unpacked(name: string, content: Buffer): Buffer {
  const bytes = content as Buffer<ArrayBuffer>;
  if (name.endsWith(".tar")) return content;
  if (name.endsWith(".zst")) return Bun.zstdDecompressSync(bytes);
  if (!name.endsWith(".gz")) throw new Error(`its ${name} is packed neither by gzip nor by zstd`);
  const plain = Bun.gunzipSync(bytes);
  return Buffer.from(plain.buffer, plain.byteOffset, plain.length);
}

/** Returns the regular files by their absolute paths. */
function tarFiles(members: readonly [string, Buffer][], stem: string): Map<string, Buffer> {
  const member = members.find(([name]) => name.startsWith(stem));
  if (member === undefined) throw new Error(`it has no ${stem}`);
  const tar = unpacked(...member);
  const files = new Map<string, Buffer>();
  for (let at = 0; at < tar.length && tar[at] !== 0;) {
    const field = (from: number, to: number) =>
      tar.toString("latin1", at + from, at + to).split("\0")[0]!;
    const bytes = Number.parseInt(field(124, 136), 8);
    if (!(bytes >= 0)) throw new Error(`its ${stem} is damaged`);
    const start = at + TAR_BLOCK_BYTES;
    if (field(156, 157) === "0")
      files.set(field(0, 100).replace(/^\.?\/?/, "/"), tar.subarray(start, start + bytes));
    at = start + Math.ceil(bytes / TAR_BLOCK_BYTES) * TAR_BLOCK_BYTES;
  }
  return files;
}

/** Throws ToolError. */
export function readPackage(path: string, system: LocalSystem): DebianPackage {
  try {
    const content = system.read(path);
    const members = arMembers(content);
    const control = `${tarFiles(members, "control.tar").get("/control") ?? ""}`;
    const field = (name: string) => new RegExp(`^${name}: *(\\S+)`, "m").exec(control)?.[1] ?? "";
    if (field("Package") !== "dkv") throw new Error(`it is the package '${field("Package")}'`);
    const files = [...tarFiles(members, "data.tar")];
    return {
      version: field("Version"),
      architecture: field("Architecture"),
      content,
      files: new Map(files.map(([name, bytes]) => [name, sha256Of(bytes)])),
    };
  } catch (cause) {
    throw new ToolError(`cannot use ${path} as dkv's package: ${(cause as Error).message}`, {
      hint: "npm run build makes dist/dkv.deb.",
      cause,
    });
  }
}
