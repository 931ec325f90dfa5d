/** Commands that only dkv has, in the same forms as Redis's in commands.json, command-docs.txt and command-help.txt. */
import type { RawCommand } from "./raw-command.ts";

interface OwnCommand {
  readonly name: string;
  readonly arity: number;
  readonly summary: string;
  /** The line that CLUSTER HELP shows. */
  readonly words: string;
  readonly isWrite?: boolean;
}

/** Subcommands of CLUSTER (commands/cluster/cluster-moves.ts). */
const OF_CLUSTER: readonly OwnCommand[] = [
  {
    name: "abort",
    arity: 3,
    words: "ABORT <move-id>|ALL",
    summary: "End moves of slots that have not been decided.",
  },
  {
    name: "clients",
    arity: -2,
    words: "CLIENTS [<address> <library> ...]",
    summary: "Return the clients that have read the map of slots; nodes add those of others.",
  },
  {
    name: "drain",
    arity: -3,
    words: "DRAIN <set-id> [DRYRUN]",
    summary: "Move all slots of a replica set to the others.",
  },
  {
    name: "functions",
    arity: 3,
    words: "FUNCTIONS <libraries>",
    summary: "Take the function libraries of another replica set; only nodes send this.",
    isWrite: true,
  },
  {
    name: "move",
    arity: -5,
    words: "MOVE <slots> [<slots> ...] TO <set-id> [DRYRUN]",
    summary: "Move slots, or ranges of slots, to a replica set.",
  },
  {
    name: "moves",
    arity: 2,
    words: "MOVES",
    summary: "Return information about moves of slots that have not ended.",
  },
  {
    name: "rebalance",
    arity: -2,
    words: "REBALANCE [WEIGHT <set-id> <weight>] ... [DRYRUN]",
    summary: "Give each replica set its share of the slots, with the fewest moves.",
  },
];

export const OWN_CLUSTER_COMMANDS: readonly RawCommand[] = OF_CLUSTER.map(
  ({ name, arity, isWrite }) => ({
    name: `cluster|${name}`,
    arity,
    flags: isWrite ? "write admin" : "admin stale no_async_loading",
    acl: "admin slow dangerous",
  }),
);

/** By printed name. */
export const OWN_CLUSTER_DOCS = Object.fromEntries(
  OF_CLUSTER.map(({ name, summary }) => [
    `cluster|${name}`,
    {
      summary,
      since: "0.1.0",
      group: "cluster",
      complexity: "O(N) where N is the number of slots",
    },
  ]),
);

export const OWN_CLUSTER_HELP: readonly string[] = OF_CLUSTER.flatMap(({ words, summary }) => [
  words,
  `    ${summary}`,
]);
