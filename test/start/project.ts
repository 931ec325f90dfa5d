/** A user's project in a temporary folder, with links to dkv and ioredis, and settings that must not reach a server. */
import { expect } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/dkv-cluster.ts";
import { runCommand } from "../support/managed-dkv.ts";

export const ROOT = join(import.meta.dir, "../..");

const STATE_LISTEN = "0A";
const PROGRAM_MS_MAX = 150_000;
const FILES = {
  ".env": "DKV_MAXCLIENTS=77\n",
  "bunfig.toml": 'preload = ["./preload.js"]\n',
  "preload.js": 'process.env.DKV_DATABASES = "77";\n',
};
/** Starts dkv with the options in its argument, and kills the writer at each input. It reports after each, and ends with its input. */
const PARENT = `import { start } from "dkv";
const { port, nodes, killWriter } = await start(JSON.parse(process.argv[2]));
const report = () => console.log(JSON.stringify({ port, pids: nodes.map(({ pid }) => pid) }));
report();
process.stdin.on("data", () => killWriter().then(report));`;

/** Returns the fields of /proc/<pid>/stat from the state on; none if the process is gone. */
function statOf(pid: number): string[] {
  try {
    return fs.readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]!.split(" ");
  } catch {
    return [];
  }
}

export const isRunning = (pid: number) => (statOf(pid)[0] ?? "Z") !== "Z";
export const parentOf = (pid: number) => Number(statOf(pid)[1]);

/** Returns the addresses on which the process listens for TCP, each once. Any but 127.0.0.1 is in the kernel's hexadecimal. */
export function listenersOf(pid: number): string[] {
  const folder = `/proc/${pid}/fd`;
  const isOwn = (inode: string) =>
    fs.readdirSync(folder).some((name) => targetOf(join(folder, name)) === `socket:[${inode}]`);
  const addresses = ["tcp", "tcp6"]
    .map((name) => `/proc/${pid}/net/${name}`)
    .filter((file) => fs.existsSync(file))
    .flatMap((file) => fs.readFileSync(file, "utf8").split("\n"))
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === STATE_LISTEN && isOwn(fields[9]!))
    .map((fields) => fields[1]!.split(":")[0]!.replace(/^0100007F$/, "127.0.0.1"));
  return [...new Set(addresses)];
}

/** Returns undefined if the descriptor has been closed meanwhile. */
function targetOf(link: string): string | undefined {
  try {
    return fs.readlinkSync(link);
  } catch {
    return undefined;
  }
}

export class Project {
  readonly folder = fs.mkdtempSync(join(tmpdir(), "dkv-project-"));
  readonly #temporary = join(this.folder, "tmp");
  readonly #children: Bun.Subprocess[] = [];

  constructor() {
    const modules = join(this.folder, "node_modules");
    for (const folder of [modules, this.#temporary]) fs.mkdirSync(folder);
    fs.symlinkSync(ROOT, join(modules, "dkv"));
    fs.symlinkSync(join(ROOT, "node_modules/ioredis"), join(modules, "ioredis"));
    for (const [name, text] of Object.entries({ ...FILES, "parent.mjs": PARENT }))
      fs.writeFileSync(join(this.folder, name), text);
  }

  /** The directories of deployments that are left. */
  get leftovers(): string[] {
    return fs.readdirSync(this.#temporary).filter((name) => name.startsWith("dkv-"));
  }

  /** Runs a CommonJS program to its end. */
  run(runtime: string, program: string, temporary = this.#temporary) {
    fs.writeFileSync(join(this.folder, "program.cjs"), program);
    const words = ["env", "-C", this.folder, `TMPDIR=${temporary}`, runtime, "program.cjs"];
    return runCommand(words, { msMax: PROGRAM_MS_MAX });
  }

  /** Runs PARENT in a process group of its own. `pids` has the nodes and their supervisor. */
  async startParent(runtime: string, options: object = {}) {
    const stray = { DKV_TIMEOUT: "77", DKV_BIND: "none", BUN_OPTIONS: "--preload=./preload.js" };
    const child = Bun.spawn([runtime, "parent.mjs", JSON.stringify(options)], {
      cwd: this.folder,
      env: { ...process.env, ...stray, TMPDIR: this.#temporary },
      stdio: ["pipe", "pipe", "inherit"],
      detached: true,
    });
    this.#children.push(child);
    const reader = child.stdout.getReader();
    const nextReport = async (): Promise<{ port: number; pids: number[] }> => {
      const { port, pids } = JSON.parse(Buffer.from((await reader.read()).value!).toString());
      return { port, pids: [...pids, parentOf(pids[0])] };
    };
    const killWriter = async (): Promise<number[]> => {
      await child.stdin.write("\n");
      await child.stdin.flush();
      return (await nextReport()).pids;
    };
    const report = await nextReport();
    expect(this.leftovers).toHaveLength(1);
    return { ...report, child, killWriter };
  }

  async expectNothingLeft(pids: readonly number[]): Promise<void> {
    await until("all processes have ended", async () => !pids.some(isRunning));
    expect(this.leftovers).toEqual([]);
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill("SIGKILL");
    fs.rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }
}
