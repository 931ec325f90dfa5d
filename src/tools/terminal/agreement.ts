/** Asks the operator before a tool changes something. */
import * as readline from "node:readline";
import type { ToolEnvironment } from "../environment.ts";

type Terminal = Pick<ToolEnvironment, "stdin" | "stdout">;

export function canAsk({ stdin, stdout }: Terminal): boolean {
  return stdin.isTTY === true && stdout.isTTY === true;
}

/** Reads a line without showing it. Returns undefined at Ctrl-C or the end of the input. REQUIRES: `stdin` is a terminal. */
export async function askSecret(
  { stdin, stderr }: Pick<ToolEnvironment, "stdin" | "stderr">,
  question: string,
): Promise<string | undefined> {
  // Without an output, readline echoes nothing.
  const lines = readline.createInterface({ input: stdin, terminal: true, historySize: 0 });
  const answer = new Promise<string | undefined>((resolve) => {
    lines.once("line", resolve).once("close", () => resolve(undefined));
  });
  stderr.write(question);
  try {
    return await answer;
  } finally {
    lines.close();
    stderr.write("\n");
  }
}

/** Returns true if the answer is yes. */
export async function askAgreement(
  { stdin, stdout }: Terminal,
  question: string,
): Promise<boolean> {
  stdout.write(`${question} [y/N] `);
  const lines = readline.createInterface({ input: stdin });
  try {
    for await (const line of lines) return /^\s*y(es)?\s*$/i.test(line);
    return false;
  } finally {
    lines.close();
  }
}
