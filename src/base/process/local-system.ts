/** The files, programs and addresses of this machine, for the tools that set it up. Failures are the system's own errors. */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";
import * as fs from "node:fs";
import { networkInterfaces } from "node:os";
import { basename, dirname, join } from "node:path";

const SECRET_BYTES = 32;

export class LocalSystem {
  isRoot(): boolean {
    return process.geteuid?.() === 0;
  }

  /** Returns true if the name or address leads to this machine. */
  async isOwnHost(host: string): Promise<boolean> {
    const own = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
    const found = await lookup(host, { all: true }).catch(() => []);
    // Debian gives a machine's own name the address 127.0.1.1.
    return found.some(
      ({ address }) => address.startsWith("127.") || own.some((each) => each.address === address),
    );
  }

  makeSecret(): string {
    return randomBytes(SECRET_BYTES).toString("hex");
  }

  run(program: string, args: readonly string[]): { isSuccess: boolean; output: string } {
    const { status, error, stdout, stderr } = spawnSync(program, args, { encoding: "utf8" });
    return { isSuccess: status === 0, output: error?.message ?? `${stdout}${stderr}`.trim() };
  }

  exists(path: string): boolean {
    return fs.existsSync(path);
  }

  isFile(path: string): boolean {
    return fs.statSync(path).isFile();
  }

  list(directory: string): string[] {
    return fs.readdirSync(directory).sort();
  }

  read(path: string): Buffer {
    return fs.readFileSync(path);
  }

  /** Makes a directory for this user alone. Fails if it exists. */
  makeDirectory(path: string): void {
    fs.mkdirSync(path, { mode: 0o700 });
  }

  /** Makes a directory for this user alone, which gets its name only after `fill` has returned. Fails if it exists. */
  createDirectory(path: string, fill: (draft: string) => void): void {
    publish(path, (draft) => {
      this.makeDirectory(draft);
      fill(draft);
    });
  }

  /** Writes and syncs a file for this user, or also for its directory's group. Fails if it exists, and leaves no part of a file. */
  create(path: string, content: string | Buffer, readers: "user" | "group" = "user"): void {
    publish(path, (draft) => {
      const file = fs.openSync(draft, "wx", 0o600);
      try {
        if (readers === "group") {
          fs.fchownSync(file, fs.fstatSync(file).uid, fs.statSync(dirname(path)).gid);
          fs.fchmodSync(file, 0o640);
        }
        fs.writeFileSync(file, content);
        fs.fsyncSync(file);
      } finally {
        fs.closeSync(file);
      }
    });
  }
}

/** Has `make` write a hidden draft beside `path`, and renames that. Removes the drafts that killed processes have left of it. */
function publish(path: string, make: (draft: string) => void): void {
  const folder = dirname(path);
  const prefix = `.${basename(path)}.dkv-draft-`;
  for (const name of fs.readdirSync(folder)) {
    if (name.startsWith(prefix) && !isOtherProcess(name.slice(prefix.length)))
      fs.rmSync(join(folder, name), { recursive: true });
  }
  const draft = join(folder, `${prefix}${process.pid}`);
  try {
    make(draft);
    if (fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined)
      throw Object.assign(new Error(`EEXIST: ${path} exists`), { syscall: "rename" });
    fs.renameSync(draft, path);
  } finally {
    fs.rmSync(draft, { recursive: true, force: true });
  }
}

function isOtherProcess(id: string): boolean {
  return id !== `${process.pid}` && fs.existsSync(`/proc/${id}`);
}
