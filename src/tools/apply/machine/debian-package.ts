/** Reads dkv.deb on the operator's machine, which need not have dpkg. It is an ar archive with two tar archives. */
import { createHash } from "node:crypto";
import type { LocalSystem } from "../../../base/process/local-system.ts";
import { ToolError } from "../../tool-error.ts";

const AR_MAGIC = "!<arch>\n";
const AR_HEAD_BYTES = 60;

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

function unpacked(name: string, content: Buffer): Uint8Array {
  const bytes = content as Buffer<ArrayBuffer>;
  if (name.endsWith(".tar")) return content;
  if (name.endsWith(".zst")) return Bun.zstdDecompressSync(bytes);
  if (!name.endsWith(".gz")) throw new Error(`its ${name} is packed neither by gzip nor by zstd`);
  return Bun.gunzipSync(bytes);
}

/** Returns the regular files by their absolute paths. */
async function tarFiles(members: readonly [string, Buffer][], stem: string) {
  const member = members.find(([name]) => name.startsWith(stem));
  if (member === undefined) throw new Error(`it has no ${stem}`);
  const files = new Map<string, Buffer>();
  for (const [name, file] of await new Bun.Archive(unpacked(...member)).files())
    files.set(name.replace(/^\.?\/?/, "/"), Buffer.from(await file.arrayBuffer()));
  return files;
}

/** Throws ToolError. */
export async function readPackage(path: string, system: LocalSystem): Promise<DebianPackage> {
  try {
    const content = system.read(path);
    const members = arMembers(content);
    const control = `${(await tarFiles(members, "control.tar")).get("/control") ?? ""}`;
    const field = (name: string) => new RegExp(`^${name}: *(\\S+)`, "m").exec(control)?.[1] ?? "";
    if (field("Package") !== "dkv") throw new Error(`it is the package '${field("Package")}'`);
    const files = [...(await tarFiles(members, "data.tar"))];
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
