/** A campaign as a process of its own, for tests: its exit code, its report, and what it printed. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { happensWithin } from "../../scripts/start/waiting.ts";
import type { Report } from "./report.ts";

const MAIN = join(import.meta.dirname, "main.ts");

export interface ChaosRun {
  /** Undefined: it was ended, because it took too long. */
  readonly exitCode: number | undefined;
  readonly report: Report | undefined;
  readonly output: string;
}

export async function runChaos(args: readonly string[], msMax: number): Promise<ChaosRun> {
  const directory = mkdtempSync(join(tmpdir(), "dkv-chaos-test-"));
  const json = join(directory, "report.json");
  const own = ["--json", json, "--directory", join(directory, "nodes")];
  const campaign = new LocalProcess(join(directory, "output"));
  campaign.spawn([process.execPath, MAIN, ...args, ...own]);
  const isLate = !(await happensWithin(msMax, campaign.exited()));
  if (isLate) campaign.signal("SIGTERM");
  const code = await campaign.exited();
  const { output } = campaign;
  const report = existsSync(json) ? (JSON.parse(readFileSync(json, "utf8")) as Report) : undefined;
  rmSync(directory, { recursive: true, force: true });
  return { exitCode: isLate ? undefined : code, report, output };
}
