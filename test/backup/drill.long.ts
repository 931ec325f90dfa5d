/** Runs the drill of docs/backup.md as it is written, but for its ports. */
import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DirectoryInUseError, requireUnused } from "../../src/base/disk/directory-lock.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";

const PAGE = readFileSync(join(import.meta.dirname, "../../docs/backup.md"), "utf8");
const END = "-- end of a command";

function isInUse(directory: string): boolean {
  try {
    requireUnused(directory);
    return false;
  } catch (error) {
    if (error instanceof DirectoryInUseError) return true;
    throw error;
  }
}

test("the drill brings back a key from before FLUSHALL", async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-drill-"));
  const cwd = join(root, "drill");
  mkdirSync(cwd);
  writeFileSync(join(root, "dkv"), `#!/bin/sh\nexec ${DKV.join(" ")} "$@"\n`, { mode: 0o755 });
  const ports = [freePort(), freePort()];
  const lines = /```sh\n(.*?)```/s
    .exec(PAGE)![1]!
    .replace(/710(\d)/g, (_, at) => `${ports[at]}`)
    .split("\n")
    .filter((line) => line !== "");
  const script = lines.map((line) => `${line}\necho '${END}'`).join("\n");
  const log = join(root, "output");
  const shell = Bun.spawn(["sh", "-ec", `exec > ${log} 2>&1\n${script}`], {
    cwd,
    env: { PATH: `${root}:${process.env["PATH"]}`, DKV_BIND: "127.0.0.1" },
    timeout: 200_000,
  });
  try {
    const status = await shell.exited;
    const output = readFileSync(log, "utf8");
    expect(status, output).toBe(0);
    const outputs = output.split(END);
    for (const [at, line] of lines.entries())
      expect(outputs[at], line).toContain(line.split("# ")[1] ?? "");
    expect(lines.at(-2)).toEndWith("# paid");
  } finally {
    for (const port of ports) await askAll(port, [["SHUTDOWN"]]).catch(() => undefined);
    for (const name of ["data", "rescued"])
      await until(`the server in ${name} has ended`, async () => !isInUse(join(cwd, name)));
    rmSync(root, { recursive: true });
  }
}, 300_000);
