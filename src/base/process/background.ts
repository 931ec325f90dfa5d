/**
 * `daemonize yes`: the server runs in a process and session of its own, and the one that was started ends as soon as that
 * serves clients, or with its error. The runtime cannot fork, so the configuration is read once more there.
 */
import { spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ownArguments } from "./own-program.ts";

const READY = "ready";
const EXIT_FAILURE = 1;

/** Runs the program with `argv` in the background. Resolves with the exit code of this process. */
export async function startInBackground(argv: readonly string[]): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "dkv-start-"));
  const errorPath = join(directory, "errors");
  // A file and no pipe: the server may write there after this process has ended.
  const errors = openSync(errorPath, "w");
  const child = spawn(process.execPath, ownArguments(argv), {
    detached: true,
    stdio: ["ignore", "ignore", errors, "ipc"],
  });
  closeSync(errors);
  const code = await new Promise<number>((resolve) => {
    child.on("message", (message) => {
      if (message === READY) resolve(0);
    });
    child.on("exit", (status) => resolve(status ?? EXIT_FAILURE));
    child.on("error", () => resolve(EXIT_FAILURE));
  });
  process.stderr.write(readFileSync(errorPath));
  rmSync(directory, { recursive: true });
  return code;
}

/** Tells the process that has started this one, if it listens, that clients are served. */
export function reportReady(): void {
  process.send?.(READY);
}
