/** The tools that talk to servers: their names, arguments and exit status. Loaded only when one is asked for. */

import { Command, CommanderError } from "commander";
import { benchCommand } from "./bench/bench-command.ts";
import { cliCommand, runCli } from "./cli/cli-command.ts";
import { clusterCommand } from "./cluster/cluster-command.ts";
import type { RecoveryEnvironment } from "./cluster/recover-command.ts";
import { importCommand } from "./import/import-command.ts";
import type { SetupEnvironment } from "./setup/setup-commands.ts";
import { guardProgram } from "./terminal/commander-output.ts";
import { EXIT_NOT_DONE, EXIT_OK, ToolError } from "./tool-error.ts";
import { verifyCommand } from "./verify/verify-command.ts";

/** Runs `argv[0]` with the words behind it; the exit status. */
export async function runTool(
  argv: readonly string[],
  environment: RecoveryEnvironment & SetupEnvironment,
): Promise<number> {
  const { command, stderr } = environment;
  let status = EXIT_OK;
  const keep = (outcome: number): void => {
    status = outcome;
  };
  const program = new Command(command).enablePositionalOptions();
  const cli = cliCommand(environment);
  cli.action(async (words: string[]) => keep(await runCli(words, cli.opts(), environment)));
  program.addCommand(cli);
  program.addCommand(clusterCommand(environment, keep));
  program.addCommand(benchCommand(environment, keep));
  program.addCommand(importCommand(environment, keep));
  program.addCommand(verifyCommand(environment, keep));
  guardProgram(program, environment);
  adviseHelp(program);
  try {
    await program.parseAsync([...argv], { from: "user" });
    return status;
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT_OK : EXIT_NOT_DONE;
    if (!(error instanceof ToolError)) throw error;
    stderr.write(`dkv: ${error.message}\n${error.hint === "" ? "" : `${error.hint}\n`}`);
    return error.exitCode;
  }
}

function adviseHelp(command: Command): void {
  command.showHelpAfterError("Try --help.");
  for (const inner of command.commands) adviseHelp(inner);
}
