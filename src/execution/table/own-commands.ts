/**
 * Commands that only dkv has, and those of module-commands.ts, in the same forms as Redis's in commands.json, command-docs.txt and command-help.txt.
 * Each is a top-level command, or a subcommand of Redis's container or of an own one.
 */

import { assert } from "../../base/assert.ts";
import {
  BLOOM_COMMANDS,
  JSON_COMMANDS,
  SEARCH_COMMANDS,
  SERIES_COMMANDS,
  SKETCH_COMMANDS,
  VECTOR_SET_COMMANDS,
} from "./module-commands.ts";
import type { AddedCommand, RawCommand } from "./raw-command.ts";

interface OwnSubcommand {
  readonly name: string;
  readonly arity: number;
  readonly summary: string;
  /** The line that HELP shows. */
  readonly words: string;
  readonly flags?: string;
  readonly since?: string;
}

/** Subcommands of CLUSTER (commands/cluster). */
const OF_CLUSTER: readonly OwnSubcommand[] = [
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
    flags: "write admin",
  },
  {
    name: "join",
    arity: -3,
    words: "JOIN <set-id> [DRYRUN]",
    summary: "Make this spare a learner of a replica set.",
    flags: "admin stale no_async_loading no_multi",
    since: "0.4.0",
  },
  {
    name: "leave",
    arity: 2,
    words: "LEAVE",
    summary: "Remove this learner from its replica set; it restarts as a spare, without its data.",
    flags: "admin stale no_async_loading no_multi",
    since: "0.4.0",
  },
  {
    name: "mode",
    arity: -2,
    words: "MODE [PLAIN|SHARDED]",
    summary: "Return the mode of the cluster, or change it; every node then closes its clients.",
    flags: "admin stale no_async_loading no_multi",
    since: "0.3.0",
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
  {
    name: "recover",
    arity: -3,
    words: "RECOVER REPORT|FENCE <epoch>",
    summary: "Report to `dkv cluster recover`, or stop serving until it has made the documents.",
    flags: "admin noscript stale no_async_loading no_multi",
    since: "0.4.0",
  },
  {
    name: "show",
    arity: 3,
    words: "SHOW INFO|NODES|SHARDS|SLOTS|PLACES",
    summary:
      "Return what that subcommand returns in a sharded cluster, also in a plain one. PLACES: zones and machines.",
    flags: "stale",
    since: "0.3.0",
  },
];

/** Subcommands of FEED (commands/feed). */
const OF_FEED: readonly OwnSubcommand[] = [
  {
    name: "open",
    arity: -3,
    words: "OPEN <source> [READONLY] [LENIENT]",
    summary: "Make this connection a feed of another server's commands, and return its mark.",
    flags: "admin noscript loading no_multi",
  },
  {
    name: "mark",
    arity: 5,
    words: "MARK <source> <from> <to>",
    summary: "Advance the mark of a source, or take the whole transaction back.",
  },
  {
    name: "release",
    arity: 4,
    words: "RELEASE <source> <release>",
    summary: "Record which release of Redis a source runs.",
    since: "0.8.0",
  },
  { name: "list", arity: 2, words: "LIST", summary: "Return the sources with their marks." },
  {
    name: "close",
    arity: 3,
    words: "CLOSE <source>",
    summary: "Forget a source; keys expire again once none is left.",
    flags: "admin noscript loading no_multi",
  },
  { name: "help", arity: 2, words: "HELP", summary: "Prints this help.", flags: "loading stale" },
];

const FEED_DOCS = { since: "0.4.0", group: "server", complexity: "O(1)" };

const FEED_COMMANDS: readonly AddedCommand[] = [
  {
    info: { name: "feed", arity: -2, flags: "", acl: "slow" },
    docs: { summary: "A container for commands that import from another server.", ...FEED_DOCS },
    help: ["FEED <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"],
  },
  ...OF_FEED.map(({ name, arity, words, summary, flags = "admin noscript loading" }) => ({
    info: { name: `feed|${name}`, arity, flags, acl: aclOf(flags) },
    docs: { summary, ...FEED_DOCS },
    help: [words, `    ${summary}`],
  })),
];

function aclOf(flags: string): string {
  return flags.includes("admin") ? "admin slow dangerous" : "slow";
}

const CLUSTER_COMMANDS: readonly AddedCommand[] = OF_CLUSTER.map(
  ({ name, arity, words, summary, flags = "admin stale no_async_loading", since = "0.1.0" }) => ({
    info: { name: `cluster|${name}`, arity, flags, acl: aclOf(flags) },
    docs: {
      summary,
      since,
      group: "cluster",
      complexity: "O(N) where N is the number of slots",
    },
    help: [words, `    ${summary}`],
  }),
);

const READS_SUMMARY = "Choose whether a replica may answer this connection with old data.";

const CLIENT_READS: AddedCommand = {
  info: { name: "client|reads", arity: 3, flags: "noscript loading stale", acl: "slow connection" },
  docs: { summary: READS_SUMMARY, since: "0.5.0", group: "connection", complexity: "O(1)" },
  help: ["READS (CONFIRMED|STALE)", `    ${READS_SUMMARY}`],
};

const COMPACT: AddedCommand = {
  info: {
    name: "compact",
    arity: 1,
    flags: "admin noscript stale no_async_loading",
    acl: aclOf("admin"),
  },
  docs: {
    summary:
      "Rewrite this node's data files in the background, without deleted and overwritten values.",
    since: "0.8.0",
    group: "server",
    complexity: "O(1)",
  },
  help: [],
};

const SCRUB: AddedCommand = {
  info: { ...COMPACT.info, name: "scrub" },
  docs: {
    summary: "Verify this node's data files in the background.",
    since: "0.11.0",
    group: "server",
    complexity: "O(1)",
  },
  help: [],
};

const TRIAL: AddedCommand = {
  info: { ...COMPACT.info, name: "trial", flags: `${COMPACT.info.flags} no_multi` },
  docs: {
    summary: "Run this node's trials now, and wait until INFO has their results.",
    since: "0.12.0",
    group: "server",
    complexity: "O(1)",
  },
  help: [],
};

const FINALIZE: AddedCommand = {
  info: { ...TRIAL.info, name: "finalize" },
  docs: {
    summary: "Raise this primary's data to the latest format; older versions then refuse it.",
    since: "0.13.0",
    group: "server",
    complexity: "O(1)",
  },
  help: [],
};

export const OWN_COMMANDS: readonly AddedCommand[] = [
  ...VECTOR_SET_COMMANDS,
  ...BLOOM_COMMANDS,
  ...SKETCH_COMMANDS,
  CLIENT_READS,
  ...CLUSTER_COMMANDS,
  COMPACT,
  ...FEED_COMMANDS,
  FINALIZE,
  ...JSON_COMMANDS,
  SCRUB,
  ...SEARCH_COMMANDS,
  ...SERIES_COMMANDS,
  TRIAL,
];

function subcommandsOf(container: string, own: readonly AddedCommand[]): AddedCommand[] {
  const prefix = `${container}|`;
  return own.filter(({ info }) => info.name.startsWith(prefix));
}

/** Returns Redis's top-level commands followed by dkv's, each with dkv's subcommands after Redis's. */
export function withOwnCommands(ofRedis: readonly RawCommand[], own = OWN_COMMANDS): RawCommand[] {
  const infos = own.map(({ info }) => info);
  const all: RawCommand[] = [...ofRedis, ...infos.filter(({ name }) => !name.includes("|"))];
  const names = new Set(all.map(({ name }) => name));
  assert(names.size === all.length, "an own command has the name of another command");
  for (const { name } of infos)
    assert(names.has(name.split("|")[0]!), "an own subcommand has no container");
  return all.map((command) => {
    const added = subcommandsOf(command.name, own).map(({ info }) => info);
    return { ...command, subcommands: [...(command.subcommands ?? []), ...added] };
  });
}

/** Returns the COMMAND DOCS of a top-level command with those of dkv's subcommands. `ofRedis` is empty for an own command. */
export function withOwnDocs(
  name: string,
  ofRedis: { readonly subcommands?: object },
  own = OWN_COMMANDS,
): object {
  const all = { ...ofRedis, ...own.find(({ info }) => info.name === name)?.docs };
  const added = subcommandsOf(name, own).map(({ info, docs }) => [info.name, docs]);
  if (added.length === 0) return all;
  return { ...all, subcommands: { ...ofRedis.subcommands, ...Object.fromEntries(added) } };
}

/** Returns dkv's lines for a container's HELP. Those of an own container come before those of its subcommands. */
export function ownHelp(container: string, own = OWN_COMMANDS): string[] {
  const itself = own.filter(({ info }) => info.name === container);
  return [...itself, ...subcommandsOf(container, own)].flatMap(({ help }) => help);
}
