/** CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO (https://redis.io/docs/latest/commands/client-tracking/). */

import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Tracker } from "../../execution/pubsub/tracker.ts";
import { bulkOf } from "../../resp/reply-splitter.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import { askOtherNodes } from "./all-clients.ts";

const MODES = ["bcast", "optin", "optout"] as const;
const FLAGS = [...MODES, "noloop"];
/** Most prefixes of one client, and their length together. Each prefix is compared with all others. */
const PREFIXES_MAX = 1024;
const PREFIX_BYTES_MAX = 128 * 1024;
const SWITCH_OFF_FIRST =
  "before disabling tracking for this client, and then re-enabling it with a different mode.";
const NO_OVERLAP = "Prefixes for a single client must not overlap.";

interface GivenOptions {
  readonly flags: Set<string>;
  readonly prefixes: string[];
  redirect: number;
  redirectNode: string | undefined;
}

function refuseIf(isWrong: boolean, error: string): void {
  if (isWrong) throw new CommandError(error);
}

/** Returns the id of the other node that has client `id`; undefined if this node has it. Throws if none has. */
function nodeOfClient(context: CommandContext, id: number): string | undefined {
  if (context.server.clients.get(id) !== undefined) return undefined;
  const question = encodeWords("CLIENT", "LIST", "ID", String(id));
  const answers = Number.isSafeInteger(id) ? askOtherNodes(context, question) : [];
  const found = answers.find(({ reply }) => bulkOf(reply).length > 0);
  refuseIf(found === undefined, "ERR The client ID you want redirect to does not exist");
  return found!.nodeId;
}

function readOptions(context: CommandContext): GivenOptions {
  const { request } = context;
  const given: GivenOptions = {
    flags: new Set(),
    prefixes: [],
    redirect: 0,
    redirectNode: undefined,
  };
  for (let at = 3; at < request.count; at++) {
    const hasMore = at + 1 < request.count;
    if (hasMore && isWord(request, at, "redirect")) {
      refuseIf(given.redirect !== 0, "ERR A client can only redirect to a single other client");
      given.redirect = integerArgument(request, ++at);
      refuseIf(Number.isNaN(given.redirect), NOT_AN_INTEGER);
      given.redirectNode = nodeOfClient(context, given.redirect);
    } else if (hasMore && isWord(request, at, "prefix")) {
      given.prefixes.push(request.latin1(++at));
    } else {
      const flag = FLAGS.find((word) => isWord(request, at, word));
      refuseIf(flag === undefined, SYNTAX_ERROR);
      given.flags.add(flag!);
    }
  }
  return given;
}

function checkMode({ flags, prefixes }: GivenOptions, tracker: Tracker | undefined): void {
  const isBroadcast = flags.has("bcast");
  const isIn = flags.has("optin");
  const isOut = flags.has("optout");
  const mode = tracker?.options.mode;
  refuseIf(
    !isBroadcast && prefixes.length > 0,
    "ERR PREFIX option requires BCAST mode to be enabled",
  );
  refuseIf(
    mode !== undefined && isBroadcast !== (mode === "bcast"),
    `ERR You can't switch BCAST mode on/off ${SWITCH_OFF_FIRST}`,
  );
  refuseIf(isBroadcast && (isIn || isOut), "ERR OPTIN and OPTOUT are not compatible with BCAST");
  refuseIf(isIn && isOut, "ERR You can't specify both OPTIN mode and OPTOUT mode");
  refuseIf(
    (isIn && mode === "optout") || (isOut && mode === "optin"),
    `ERR You can't switch OPTIN/OPTOUT mode ${SWITCH_OFF_FIRST}`,
  );
}

function checkPrefixes(added: readonly string[], existing: readonly string[]): void {
  const all = [...existing, ...added];
  refuseIf(
    all.length > PREFIXES_MAX ||
      all.reduce((sum, { length }) => sum + length, 0) > PREFIX_BYTES_MAX,
    `ERR a client tracks at most ${PREFIXES_MAX} prefixes of ${PREFIX_BYTES_MAX} bytes together: use fewer, shorter ones`,
  );
  for (const [index, prefix] of added.entries()) {
    const overlaps = (other: string) => other.startsWith(prefix) || prefix.startsWith(other);
    const known = existing.find(overlaps);
    const other = known ?? added.slice(index + 1).find(overlaps);
    if (other === undefined) continue;
    const which = known === undefined ? "another provided" : "an existing";
    throw new CommandError(
      `ERR Prefix '${prefix}' overlaps with ${which} prefix '${other}'. ${NO_OVERLAP}`,
    );
  }
}

function prefixesOf(tracker: Tracker | undefined): string[] {
  return [...(tracker?.prefixes ?? [])].sort();
}

/** Restores the client's tracking if its transaction is taken back. */
function keepForUndo({ server, client }: CommandContext): void {
  if (client.transaction === undefined) return;
  const before = client.tracker && { ...client.tracker, prefixes: prefixesOf(client.tracker) };
  server.broker.addUndo(() => {
    server.tracking.disable(client);
    if (before === undefined || client.isClosed) return;
    server.tracking.enable(client, before.options, before.prefixes);
    client.tracker!.hasException = before.hasException;
  });
}

function tracking(context: CommandContext): void {
  const { server, client, request, reply } = context;
  refuseIf(
    client.routing?.isPeer === true,
    "ERR CLIENT TRACKING is not possible in a transaction on another node: send it outside of MULTI",
  );
  const given = readOptions(context);
  keepForUndo(context);
  if (isWord(request, 2, "on")) {
    const { flags, prefixes, redirect, redirectNode } = given;
    checkMode(given, client.tracker);
    checkPrefixes(prefixes, prefixesOf(client.tracker));
    const mode = MODES.find((each) => flags.has(each)) ?? "default";
    if (mode === "bcast" && prefixes.length === 0) prefixes.push("");
    const options = { mode, redirect, redirectNode, skipsOwn: flags.has("noloop") } as const;
    server.tracking.enable(client, options, prefixes);
    server.broker.holdReply(client);
  } else {
    refuseIf(!isWord(request, 2, "off"), SYNTAX_ERROR);
    server.tracking.disable(client);
  }
  reply.ok();
}

function caching(context: CommandContext): void {
  const { client, request, reply } = context;
  refuseIf(
    client.tracker === undefined,
    "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
  );
  const isYes = isWord(request, 2, "yes");
  refuseIf(!isYes && !isWord(request, 2, "no"), SYNTAX_ERROR);
  const mode = isYes ? "optin" : "optout";
  refuseIf(
    client.tracker!.options.mode !== mode,
    `ERR CLIENT CACHING ${isYes ? "YES" : "NO"} is only valid when tracking is enabled in ${mode.toUpperCase()} mode.`,
  );
  keepForUndo(context);
  client.tracker!.hasException = true;
  reply.ok();
}

function getRedirection({ client, reply }: CommandContext): void {
  reply.integer(client.tracker?.options.redirect ?? -1);
}

function flagsOf({ options, hasException, isRedirectBroken }: Tracker): string[] {
  const flags = ["on"];
  if (options.mode !== "default") flags.push(options.mode);
  if (hasException && options.mode === "optin") flags.push("caching-yes");
  if (hasException && options.mode === "optout") flags.push("caching-no");
  if (options.skipsOwn) flags.push("noloop");
  if (isRedirectBroken) flags.push("broken_redirect");
  return flags;
}

function trackingInfo(context: CommandContext): void {
  const { client, reply } = context;
  const flags = client.tracker === undefined ? ["off"] : flagsOf(client.tracker);
  const prefixes = prefixesOf(client.tracker);
  reply.map(3);
  reply.bulkString("flags");
  reply.set(flags.length);
  for (const flag of flags) reply.bulkString(flag);
  reply.bulkString("redirect");
  getRedirection(context);
  reply.bulkString("prefixes");
  reply.array(prefixes.length);
  for (const prefix of prefixes) reply.bulkLatin1(prefix);
}

export const TRACKING_HANDLERS: Handlers = {
  "client|caching": caching,
  "client|getredir": getRedirection,
  "client|tracking": tracking,
  "client|trackinginfo": trackingInfo,
};
