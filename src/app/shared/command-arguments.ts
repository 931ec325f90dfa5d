/** Parses the arguments of commands that run in this process. Commander neither prints to the console nor exits by itself. */
import { type Command, CommanderError } from "commander";
import { guardProgram, type Printed } from "../../tools/terminal/commander-output.ts";

/** "help": the help text was requested and has been printed. "wrong": the error has been printed. */
export function parseArguments(
  program: Command,
  argv: readonly string[],
  printed: Printed,
): "parsed" | "help" | "wrong" {
  // Commander runs hooks only before an action.
  guardProgram(program, printed).action(() => undefined);
  try {
    program.parse([...argv], { from: "user" });
    return "parsed";
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    return error.exitCode === 0 ? "help" : "wrong";
  }
}
