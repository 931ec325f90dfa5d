/**
 * What the commands of all benchmarks share: flags, their parsers, the three sizes of a run, and the exit status.
 * Each benchmark declares its command at the end of its own file, and main.ts lists it.
 */

import { Command, InvalidArgumentError, Option } from "commander";
import { PEERS_HELP, SetupError, Violation } from "./harness.ts";

export const FSYNC_POLICIES = ["everysec", "always"] as const;

export interface CommonFlags {
  quick?: true;
  smoke?: true;
  target?: string;
  peer: string;
  maxmemory: string;
  portBase: number;
  dir?: string;
  keep?: true;
  out?: string;
  assert?: true;
  connections: number;
}

export function count(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new InvalidArgumentError("must be a positive number");
  return value;
}

export const counts = (text: string): number[] => text.split(",").map(count);

/** A parser of comma-separated words that refuses others than `offered`. */
export function words(offered: readonly string[]): (text: string) => string[] {
  return (text) => {
    const chosen = text.split(",");
    const unknown = chosen.find((word) => !offered.includes(word));
    if (unknown === undefined) return chosen;
    throw new InvalidArgumentError(`${unknown} is none of ${offered.join(", ")}`);
  };
}

/** Bytes of a size as Redis writes them: 100, 64k, 512mb, 1gb (powers of 1024 with a b, of 1000 without). */
export function sizeBytes(text: string): number {
  const match = /^(\d+)([kmg]?)(b?)$/i.exec(text);
  if (match === null) throw new SetupError(`not a size: ${text}`);
  const power = ["", "k", "m", "g"].indexOf(match[2]!.toLowerCase());
  return Number(match[1]) * (match[3] === "" ? 1000 : 1024) ** power;
}

/** Returns a command with the flags of CommonFlags. `maxmemory` and `connections` are the defaults of those flags. */
export function benchmarkCommand(
  name: string,
  { maxmemory = "512mb", connections = 50, hasTarget = true } = {},
): Command {
  const command = new Command(name)
    .option("--quick", "shorter and fewer cells")
    .option("--smoke", "seconds only: does the tool work")
    .option("--maxmemory <size>", "memory budget given to dkv", maxmemory)
    .option("--connections <n>", "client connections", count, connections)
    .option("--port-base <port>", "first port to try", count, 21200)
    .option("--dir <path>", "where to put temporary data (default: the system's)")
    .option("--keep", "keep the data and the servers' logs")
    .option("--out <file>", "where to save the results")
    .option("--assert", "exit with 1 when a budget is missed")
    .addOption(
      new Option(
        "--peer <programs>",
        "what to compare with, or none; of several (a,b) the best counts in each cell, but cluster, programs, eviction and any-size take one; compare also takes epoll: dkv without io_uring",
      ).default("redis-server"),
    )
    .addHelpText("after", `\n${PEERS_HELP}`);
  if (!hasTarget) return command;
  return command.option(
    "--target <command>",
    "measure this instead of dkv; {port} {dir} {fsync} {maxmemory}",
  );
}

export function sizeOf(flags: CommonFlags): "full" | "quick" | "smoke" {
  return flags.smoke ? "smoke" : flags.quick ? "quick" : "full";
}

export function commonOptions(flags: CommonFlags) {
  return {
    connections: flags.connections,
    maxmemory: flags.maxmemory,
    peer: flags.peer,
    target: flags.target,
    portBase: flags.portBase,
    parent: flags.dir,
    keep: flags.keep === true,
    out: flags.out,
    isLocal: sizeOf(flags) !== "full",
  };
}

/**
 * Returns the action of a command. It runs `benchmark`, which returns the number of missed budgets, and ends the process.
 * Exit status: 1 after a Violation, or if `--assert` is given and a budget was missed; 2 if the benchmark could not run.
 */
export function exitAfter<Flags extends CommonFlags>(
  benchmark: (flags: Flags) => Promise<number>,
): (flags: Flags) => Promise<void> {
  return async (flags) => {
    try {
      const missed = await benchmark(flags);
      process.exit(flags.assert && missed > 0 ? 1 : 0);
    } catch (error) {
      if (error instanceof Violation) {
        console.error(`bench: ${error.message}`);
        process.exit(1);
      }
      if (error instanceof SetupError) console.error(`bench: ${error.message}`);
      else console.error(error);
      process.exit(2);
    }
  };
}
