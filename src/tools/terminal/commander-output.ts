/** How Commander prints: to the streams of a program, and without words that may be secret. */
import type { OutputConfiguration } from "commander";

export interface Printed {
  readonly stdout: { write(text: string): unknown };
  readonly stderr: { write(text: string): unknown };
}

/** Commander lists all arguments after their number. One may be a URI without its option, or the rest of a password. */
const SURPLUS = /^(error: too many arguments.*? but got \d+): .*/s;

export function commanderOutput({ stdout, stderr }: Printed): OutputConfiguration {
  return {
    writeOut: (text) => stdout.write(text),
    writeErr: (text) => stderr.write(text),
    outputError: (text, write) => write(text.replace(SURPLUS, "$1.\n")),
  };
}
