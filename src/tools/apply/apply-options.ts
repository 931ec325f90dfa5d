/** The options of every command that runs a procedure (RunFlags). */
import { type Command, InvalidArgumentError, Option } from "commander";
import { durationArgument } from "../cluster/check/check-command.ts";

export const DEFAULT_FOLDER = "dkv-cluster";
const WAIT_MS = 300_000;

/** An empty variable in `--add $HOSTS --yes` must not take the next option for a value. */
export function listArgument(text: string, before: readonly string[] = []): string[] {
  const words = text.split(",").map((word) => word.trim());
  if (text.startsWith("-") || words.includes(""))
    throw new InvalidArgumentError("A name is missing.");
  return [...before, ...words];
}

export function addRunOptions(command: Command): Command {
  return command
    .option("-y, --yes", "do not ask")
    .option("--dry-run", "only print the plan")
    .addOption(
      new Option("--wait <duration>", "the limit of each wait for the cluster")
        .default(WAIT_MS, "5m")
        .argParser(durationArgument),
    )
    .option(
      "--despite <findings>",
      "continue although the check has these findings, with commas",
      listArgument,
    )
    .option("--no-check", "restart without checks, for a cluster that does not serve anyway");
}
