import { expect, onTestFinished, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";

function spawnShell(script: string): LocalProcess {
  const directory = mkdtempSync(join(tmpdir(), "dkv-local-"));
  const child = new LocalProcess(join(directory, "log"));
  child.spawn(["sh", "-c", script]);
  onTestFinished(async () => {
    await child.kill();
    rmSync(directory, { recursive: true });
  });
  return child;
}

test("LocalProcess.stop kills a process that ignores SIGTERM", async () => {
  const child = spawnShell("trap '' TERM; echo ready; exec sleep 600");
  await child.untilAnswering(Infinity, () => child.output.includes("ready"));
  expect([await child.stop(1), child.howItEnded]).toEqual([false, "SIGKILL"]);
});

test("LocalProcess.untilAnswering throws with the output of a process that has ended", async () => {
  const child = spawnShell("echo out; echo error >&2; exit 3");
  const error = await child.untilAnswering(Infinity, () => false).catch(String);
  expect(error).toEndWith("does not start:\nout\nerror\n");
  expect(child.howItEnded).toBe("exit code 3");
});

test("LocalProcess.untilAnswering kills a process that does not answer in time", async () => {
  const child = spawnShell("exec sleep 600");
  expect(await child.untilAnswering(1, () => false).catch(String)).toContain("does not start");
  expect(child.howItEnded).toBe("SIGKILL");
});
