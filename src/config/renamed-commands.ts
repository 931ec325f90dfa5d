/**
 * The directive `rename-command FROM TO`. It may be repeated, and its lines apply in their order. As in Redis it is only read at
 * start, and CONFIG GET does not show it: a new name may be meant as a secret.
 */
import { type Assignment, configurationError, displayLine } from "./sources.ts";

export interface RenamedCommand {
  /** As it was written, in any case. */
  readonly from: string;
  /** Empty: the command is disabled. */
  readonly to: string;
  /** For messages, as in `Assignment`. */
  readonly place: string;
}

/** Returns one rename for a line or a flag. A variable can be given only once, so it may hold several pairs. */
export function readRenames(assignment: Assignment): RenamedCommand[] {
  const { args, place, source } = assignment;
  const isPaired = source === "environment" ? args.length % 2 === 0 : args.length === 2;
  if (!isPaired) {
    const reason =
      'wrong number of arguments: give a command and its new name, or "" to disable it';
    throw configurationError(place, displayLine(assignment), reason);
  }
  const renames: RenamedCommand[] = [];
  for (let at = 0; at < args.length; at += 2) {
    renames.push({ from: args[at]!, to: args[at + 1]!, place });
  }
  return renames;
}
