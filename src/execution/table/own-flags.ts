/** Facts about commands that Redis's flags do not tell. CommandSpec has them; COMMAND INFO does not show them. */

/** A container's name stands for all its subcommands. */
const ON_NODE = new Set([
  ...["client", "memory", "cluster", "asking", "auth", "hello", "readonly", "readwrite"],
  ...["info", "role", "lastsave", "flushall", "flushdb", "swapdb"],
  ...["script|debug", "script|exists", "script|flush", "script|kill"],
  ...["function|kill", "function|stats"],
]);
const ON_KEYS = new Set([
  "memory|usage",
  "cluster|keyslot",
  "cluster|countkeysinslot",
  "cluster|getkeysinslot",
]);
const DELETIONS = new Set(["del", "unlink", "getdel", "xtrim", "flushdb", "flushall"]);
const KEEP_ARGUMENTS = /^(watch|[ps]?subscribe|[sz](union|inter|diff)(store|card)?)$/;

export function actsOnNode(name: string, isAdmin: boolean): boolean {
  if (name.endsWith("|help") || ON_KEYS.has(name)) return false;
  return isAdmin || ON_NODE.has(name) || ON_NODE.has(name.split("|", 1)[0]!);
}

export function onlyDeletes(name: string): boolean {
  return DELETIONS.has(name);
}

export function keepsArguments(name: string, isBlocking: boolean): boolean {
  return isBlocking || KEEP_ARGUMENTS.test(name);
}
