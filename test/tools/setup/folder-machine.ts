/** A machine with dkv's package, below a folder. It has neither systemd nor Java, and its ports are not this machine's. */
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import type { PortHolder } from "../../../src/base/net/port-holders.ts";
import { LocalSystem, type ProgramResult } from "../../../src/base/process/local-system.ts";
import { runTool } from "../../../src/tools/run-tool.ts";

export const ZOOKEEPER = "/usr/lib/dkv/zookeeper";
export const IS_ROOT = process.getuid!() === 0;
/** Root may read every file, so both services run as this user and group then. */
export const NOBODY = 65_534;

export class FolderMachine extends LocalSystem {
  readonly root: string;
  readonly started: string[] = [];
  /** The programs that listen, by their ports. */
  readonly listeners = new Map<number, readonly string[]>();
  /** The output of `systemctl show` and of `journalctl`, by unit. */
  readonly units = new Map<string, string>();
  readonly journals = new Map<string, string>();
  version = "3.9.4";
  failing = "";
  /** Programs that get a path below this one hang. */
  hanging = "/nowhere";
  readonly #scratch: string;
  readonly #host: string;

  constructor(scratch: string, host: string) {
    super();
    this.#scratch = scratch;
    this.#host = host;
    this.root = join(scratch, "machine");
    fs.chmodSync(scratch, 0o755);
    fs.mkdirSync(this.root);
    for (const name of ["dkv", "dkv-zookeeper"]) {
      this.makeForService(`/etc/${name}`);
      this.makeForService(`/var/lib/${name}`);
    }
    this.put(ZOOKEEPER);
  }

  override pathOf(path: string): string {
    return path.startsWith(this.#scratch) ? path : join(this.root, path);
  }

  makeForService(directory: string): void {
    const path = this.pathOf(directory);
    if (fs.existsSync(path)) return;
    this.makeForService(dirname(directory));
    fs.mkdirSync(path);
    if (IS_ROOT) fs.chownSync(path, NOBODY, NOBODY);
  }

  /** Writes a file of the service. */
  put(path: string, content: string | Buffer = "earlier"): void {
    this.makeForService(dirname(path));
    fs.writeFileSync(this.pathOf(path), content);
    if (IS_ROOT) fs.chownSync(this.pathOf(path), NOBODY, NOBODY);
  }

  override isRoot = () => true;
  override userIdOf = () => (IS_ROOT ? NOBODY : undefined);
  override isOwnHost = (host: string) => Promise.resolve(host === this.#host);
  override exists = (path: string) => super.exists(this.pathOf(path));
  override list = (path: string) => super.list(this.pathOf(path));
  override read = (path: string) => super.read(this.pathOf(path));
  override create: LocalSystem["create"] = (path, ...rest) =>
    super.create(this.pathOf(path), ...rest);

  override withScratch<T>(action: (directory: string) => T): T {
    const directory = fs.mkdtempSync(join(this.#scratch, "scratch-"));
    try {
      return action(directory);
    } finally {
      fs.rmSync(directory, { recursive: true });
    }
  }

  override holdersOf(port: number): PortHolder[] {
    const words = this.listeners.get(port);
    return words === undefined ? [] : [{ userId: 0, process: { id: 77, words } }];
  }

  override tryListening({ hostname, port }: { hostname: string; port: number }): void {
    if (this.listeners.has(port)) throw Object.assign(new Error("in use"), { code: "EADDRINUSE" });
    if (!["0.0.0.0", "::", "127.0.0.1", this.#host].includes(hostname))
      throw Object.assign(new Error("not here"), { code: "EADDRNOTAVAIL" });
  }

  override run(program: string, args: readonly string[]): ProgramResult {
    if (program === this.failing) return { isSuccess: false, output: "broken" };
    if (program === "systemctl") this.started.push(args.join(" "));
    return { isSuccess: true, output: `Apache ZooKeeper, version ${this.version} 2025-08-19` };
  }

  override async runWithin(words: readonly string[], limitMs: number) {
    if (words.some((word) => word.startsWith(this.pathOf(this.hanging)))) return undefined;
    const outputs = { systemctl: this.units, journalctl: this.journals }[words[0]!];
    if (outputs !== undefined) return { isSuccess: true, output: outputs.get(words.at(-1)!) ?? "" };
    const asNobody = words.map((word) =>
      word.replace(/^(--re[ug]id=).*/, `$1${NOBODY}`).replace("--init-groups", "--clear-groups"),
    );
    return await super.runWithin(asNobody, limitMs);
  }
}

/** Runs `dkv cluster <words>` in this process. */
export async function cluster(system: LocalSystem, ...words: string[]) {
  const parts: unknown[] = [];
  const output = { write: (text: unknown) => parts.push(text) };
  const status = await runTool(["cluster", ...words], {
    ...toolEnvironment({ command: "dkv", variables: {}, random: Math.random }),
    ...{ system, stdout: output, stderr: output },
  });
  return { status, text: parts.join("") };
}
