/** Tools as processes: what they print, and how they end. */
import { DKV } from "./dkv-program.ts";

const TOOL_MS_MAX = 60_000;

export interface ToolResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `dkv <words>` to its end, with `input` on its standard input. Nothing is a terminal. */
export async function runTool(words: readonly string[], input: string | Uint8Array = "") {
  const child = Bun.spawn([...DKV, ...words], {
    stdin: Buffer.from(input),
    stdout: "pipe",
    stderr: "pipe",
    timeout: TOOL_MS_MAX,
    killSignal: "SIGKILL",
    env: { ...process.env, DKV_CLI_HISTORY: "/dev/null" },
  });
  const [stdout, stderr, status] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ]);
  return { status, stdout, stderr } satisfies ToolResult;
}
