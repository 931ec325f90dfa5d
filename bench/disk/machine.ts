/** The disk's own rate, and a limit for the page cache of a server. */

import { existsSync, mkdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type ServerKind, SetupError } from "../harness.ts";

/** Returns random reads of 4 KiB a second, past the page cache; NaN if fio is not installed. */
export function diskRate(directory: string, bytes: number, seconds: number): number {
  if (Bun.which("fio") === null) return Number.NaN;
  const file = join(directory, "fio");
  const options = `--name=reads --size=${bytes} --rw=randread --bs=4k --direct=1 --ioengine=libaio --iodepth=128
    --iodepth_batch_submit=32 --iodepth_batch_complete_max=128 --runtime=${seconds * 1000}ms --time_based --minimal`;
  const { stdout } = Bun.spawnSync(["fio", `--filename=${file}`, ...options.split(/\s+/)]);
  rmSync(file, { force: true });
  return Number(stdout.toString().split(";")[7]);
}

/** Returns the directory of this process's control group for memory, of version 1 or 2. */
export function ownGroup(): string {
  const groups = readFileSync("/proc/self/cgroup", "utf8");
  const old = /^\d+:memory:(.*)$/m.exec(groups)?.[1];
  if (old !== undefined) return join("/sys/fs/cgroup/memory", old);
  return join("/sys/fs/cgroup", /^0::(.*)$/m.exec(groups)?.[1] ?? "");
}

/** Returns `kind` in a new control group below `parent`, where the process and its page cache share `bytes`. */
export function limitedKind(kind: ServerKind, parent: string, bytes: number): ServerKind {
  const group = join(parent, `dkv-bench-${process.pid}-${kind.name}`);
  try {
    mkdirSync(group);
    process.on("exit", () => removeGroup(group));
    const name = existsSync(join(group, "memory.max")) ? "memory.max" : "memory.limit_in_bytes";
    writeFileSync(join(group, name), String(bytes), { flag: "r+" });
  } catch (error) {
    throw new SetupError(
      `cannot limit the page cache: ${(error as Error).message}. Name with --cgroup a control group that you may write, and whose children have the memory controller`,
      { cause: error },
    );
  }
  const enter = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', group];
  return { ...kind, commandLine: (options) => [...enter, ...kind.commandLine(options)] };
}

function removeGroup(group: string): void {
  try {
    rmdirSync(group);
  } catch {
    console.error(`bench: a server is still ending; remove ${group} with rmdir`);
  }
}
