/** Asks the operator before a tool changes something. */
import * as readline from "node:readline";
import type { ToolEnvironment } from "../environment.ts";

type Terminal = Pick<ToolEnvironment, "stdin" | "stdout">;

export function canAsk({ stdin, stdout }: Terminal): boolean {
  return stdin.isTTY === true && stdout.isTTY === true;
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
