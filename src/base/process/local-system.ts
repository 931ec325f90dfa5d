/** The files, programs and addresses of this machine, for the tools that set it up. Failures are the system's own errors. */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";
import * as fs from "node:fs";
import { networkInterfaces } from "node:os";
import { dirname } from "node:path";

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

  removeTree(path: string): void {
    fs.rmSync(path, { recursive: true });
  }

  /** Writes and syncs a file for this user, or also for its directory's group. Fails if it exists, and leaves no part of a file. */
  create(path: string, content: string | Buffer, readers: "user" | "group" = "user"): void {
    const file = fs.openSync(path, "wx", 0o600);
    try {
      if (readers === "group") {
        fs.fchownSync(file, fs.fstatSync(file).uid, fs.statSync(dirname(path)).gid);
        fs.fchmodSync(file, 0o640);
      }
      fs.writeFileSync(file, content);
      fs.fsyncSync(file);
    } catch (error) {
      fs.rmSync(path);
      throw error;
    } finally {
      fs.closeSync(file);
    }
  }
}
