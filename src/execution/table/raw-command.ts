/** The form of commands.json, which scripts/extract-commands.ts makes from the replies of a redis-server. */

/**
 * Describes where a command has keys. They begin at the word `begin`, or behind the word `keyword`. The search for `keyword`
 * begins at `from`; if that is negative, it goes backwards from the end. The keys are a range, or `keynum` tells which word
 * has their number. Without `begin` and `keyword`, their places depend on the command's options.
 */
export interface RawKeySpec {
  readonly notes?: string;
  readonly flags: string;
  readonly begin?: number;
  readonly keyword?: string;
  readonly from?: number;
  readonly last?: number;
  readonly step?: number;
  readonly limit?: number;
  /** Places of the number of keys and of the first key, counted from the beginning. */
  readonly keynum?: readonly [number, number];
}

/** One command. Flags and categories are separated by spaces; empty properties are left out. */
export interface RawCommand {
  readonly name: string;
  readonly arity: number;
  readonly flags?: string;
  /** First key, last key (a negative one counts from the end), step. */
  readonly keys?: readonly number[];
  readonly acl: string;
  readonly tips?: readonly string[];
  readonly keySpecs?: readonly RawKeySpec[];
  readonly subcommands?: readonly RawCommand[];
}

/** A command that commands.json lacks. */
export interface AddedCommand {
  /** As COMMAND INFO has it. A subcommand is an entry of its own, named `container|name`. */
  readonly info: Omit<RawCommand, "subcommands">;
  /** As COMMAND DOCS has it. */
  readonly docs: Readonly<Record<"summary" | "since" | "group" | "complexity", string>> & {
    readonly arguments?: readonly object[];
  };
  /** Lines for the container's HELP. */
  readonly help: readonly string[];
}
