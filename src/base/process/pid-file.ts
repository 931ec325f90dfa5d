/** A file that holds the process's number while it runs, for scripts that stop it. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";

/** Throws when it cannot be written. It goes with the process, unless another one has written its own number there. */
export function keepPidFile(path: string): void {
  const content = `${process.pid}\n`;
  writeFileSync(path, content, { mode: 0o644 });
  process.on("exit", () => {
    try {
      if (readFileSync(path, "utf8") === content) rmSync(path);
    } catch {
      // Gone already.
    }
  });
}
