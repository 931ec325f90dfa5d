/** Tools as processes: what they print, and how they end. */
import { DKV } from "./dkv-program.ts";

const TOOL_MS_MAX = 60_000;

export interface ToolResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program to its end, with `input` on its standard input. Nothing is a terminal. */
export async function runProgram(
  words: readonly string[],
  {
    input = "" as string | Uint8Array,
    env = process.env,
    cwd = process.cwd(),
    timeoutMs = TOOL_MS_MAX,
  } = {},
): Promise<ToolResult> {
  const child = Bun.spawn([...words], {
    stdin: Buffer.from(input),
    stdout: "pipe",
    stderr: "pipe",
    timeout: timeoutMs,
    killSignal: "SIGKILL",
    env,
    cwd,
  });
  const [stdout, stderr, status] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ]);
  return { status, stdout, stderr };
}

/** Runs `dkv <words>`. */
export function runTool(
  words: readonly string[],
  input: string | Uint8Array = "",
  variables: Readonly<Record<string, string>> = {},
) {
  const env = { ...process.env, DKV_CLI_HISTORY: "/dev/null", ...variables };
  return runProgram([...DKV, ...words], { input, env });
}
