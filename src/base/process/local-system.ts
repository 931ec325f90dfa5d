/** The files, programs and addresses of this machine, for the tools that set it up. Failures are the system's own errors. */
import { spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";
import * as fs from "node:fs";
import { hostname, networkInterfaces, tmpdir, userInfo } from "node:os";
import { basename, dirname, join } from "node:path";
import { holdersOfPort, type PortHolder } from "../net/port-holders.ts";

const SECRET_BYTES = 32;

const OUTPUT_BYTES_MAX = 8 * 1024 * 1024;

export interface ProgramResult {
  readonly isSuccess: boolean;
  readonly output: string;
}

export class LocalSystem {
  /** Returns the path under which this process finds a path of the machine. The two differ only for a machine in a folder. */
  pathOf(path: string): string {
    return path;
  }

  /** Returns undefined if there is no such user. */
  userIdOf(name: string): number | undefined {
    const { isSuccess, output } = this.run("id", ["-u", name]);
    return isSuccess && /^\d+$/.test(output) ? Number(output) : undefined;
  }

  /** Returns the command line that runs `words` as this user and its group; `words` itself if there is no such user. */
  wordsAs(name: string, words: readonly string[]): readonly string[] {
    if (this.userIdOf(name) === undefined) return words;
    return ["setpriv", `--reuid=${name}`, `--regid=${name}`, "--init-groups", ...words];
  }

  holdersOf(port: number): PortHolder[] {
    return holdersOfPort(port);
  }

  /** Listens, and stops at once. Throws the system's error. */
  tryListening(place: { hostname: string; port: number; ipv6Only: boolean }): void {
    Bun.listen({ ...place, socket: { data: () => undefined } }).stop(true);
  }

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

  /** Returns the words by which another operator can find this process. */
  processName(): string {
    return `${userInfo().username}@${hostname()}, process ${process.pid}`;
  }

  /** Returns the IANA name of this machine's time zone. */
  timeZone(): string {
    return Temporal.Now.timeZoneId();
  }

  /** Calls `action` with a directory for this user alone, which is removed afterwards. */
  withScratch<T>(action: (directory: string) => T): T {
    const directory = fs.mkdtempSync(join(tmpdir(), "dkv-"));
    try {
      return action(directory);
    } finally {
      fs.rmSync(directory, { recursive: true });
    }
  }

  randomBytes(count: number): Buffer {
    return randomBytes(count);
  }

  makeSecret(): string {
    return randomBytes(SECRET_BYTES).toString("hex");
  }

  run(program: string, args: readonly string[]): ProgramResult {
    const { status, error, stdout, stderr } = spawnSync(program, args, { encoding: "utf8" });
    return { isSuccess: status === 0, output: error?.message ?? `${stdout}${stderr}`.trim() };
  }

  /**
   * Returns the start of the program's standard output, or undefined after `limitMs`. It does not wait for the end of a
   * program that is late: on a mount that hangs, even a killed one may stay.
   */
  runWithin(words: readonly string[], limitMs: number): Promise<ProgramResult | undefined> {
    const child = spawn(words[0]!, words.slice(1), {
      stdio: ["ignore", "pipe", "ignore"],
      cwd: "/",
      detached: true,
    });
    const chunks: Buffer[] = [];
    let bytes = 0;
    child.stdout?.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= OUTPUT_BYTES_MAX) chunks.push(chunk);
    });
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        resolve(undefined);
        killGroup(child.pid!);
        child.stdout.destroy();
        child.unref();
      }, limitMs);
      const end = (isSuccess: boolean): void => {
        clearTimeout(timer);
        resolve({ isSuccess, output: Buffer.concat(chunks).toString() });
      };
      child.on("error", () => end(false)).on("close", (status) => end(status === 0));
    });
  }

  exists(path: string): boolean {
    return fs.existsSync(path);
  }

  isFile(path: string): boolean {
    return fs.statSync(path).isFile();
  }

  /** Returns true if every user may read the file, and enter the directories above it. */
  isPublic(path: string): boolean {
    const allows = (each: string, bit: number): boolean =>
      (fs.statSync(each).mode & bit) !== 0 &&
      (each === "/" || allows(dirname(each), fs.constants.S_IXOTH));
    return allows(fs.realpathSync(path), fs.constants.S_IROTH);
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

function killGroup(leader: number): void {
  try {
    process.kill(-leader, "SIGKILL");
  } catch {
    // It has ended just now.
  }
}

function isOtherProcess(id: string): boolean {
  return id !== `${process.pid}` && fs.existsSync(`/proc/${id}`);
}
