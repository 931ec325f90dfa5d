/** Preloaded by bunfig.toml: turns expensive invariants on, and notes the file's CPU time (scripts/cpu-log.mjs). */
import { afterAll, mock } from "bun:test";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { removeCertificates } from "./certificates.ts";

const STAT_FILE = "/proc/self/stat";
const TICK_MS = 10;

/** Returns the CPU time of this process and of all descendants that have been waited for: fields 14 to 17 of proc_pid_stat(5). */
function cpuMs(): number {
  const fromThird = readFileSync(STAT_FILE, "latin1").split(") ").at(-1)!.split(" ");
  return fromThird.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) * TICK_MS, 0);
}

process.env["DKV_INVARIANTS"] = "1";
afterAll(removeCertificates);
// The next quick file has the same modules.
afterAll(() => void mock.restore());

const cpuLog = process.env["DKV_TEST_CPU_LOG"];
if (cpuLog !== undefined && existsSync(STAT_FILE)) {
  let startMs = cpuMs();
  afterAll(() => {
    const endMs = cpuMs();
    appendFileSync(cpuLog, `${JSON.stringify([Bun.main, endMs - startMs])}\n`);
    startMs = endMs;
  });
}
