/** The CPU time of each test file in one run. test/support/setup.ts appends a line of JSON for each: [path, milliseconds]. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { ROOT } from "./toolchain.mjs";

/** Has the format of `bun test --timings`. */
export const TIMINGS_FILE = join(ROOT, "test", "timings.json");
const SHOWN_FILES = 10;

const slowestFirst = (entries) => entries.toSorted(([, a], [, b]) => b - a);

export class CpuLog {
  constructor() {
    const folder = mkdtempSync(join(tmpdir(), "dkv-cpu-"));
    process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
    this.path = join(folder, "log");
    writeFileSync(this.path, "");
  }

  /** Returns the slowest files and the sum, a line each. */
  summary() {
    const entries = slowestFirst(this.#entries());
    const sum = ["in all", entries.reduce((total, [, ms]) => total + ms, 0)];
    return [...entries.slice(0, SHOWN_FILES), sum]
      .map(([name, ms]) => `${(ms / 1000).toFixed(1).padStart(8)} s of CPU  ${name}`)
      .join("\n");
  }

  /** Files that have not run keep their figures, unless they are gone. */
  updateTimings(path = TIMINGS_FILE) {
    const { version, files: before } = JSON.parse(readFileSync(path, "utf8"));
    const merged = new Map([...Object.entries(before), ...this.#entries()]);
    const existing = [...merged].filter(([file]) => existsSync(join(ROOT, file)));
    const files = Object.fromEntries(slowestFirst(existing));
    writeFileSync(path, `${JSON.stringify({ version, files }, null, 2)}\n`);
  }

  #entries() {
    const lines = readFileSync(this.path, "utf8").split("\n").filter(Boolean);
    return lines.map((line) => JSON.parse(line)).map(([file, ms]) => [relative(ROOT, file), ms]);
  }
}
