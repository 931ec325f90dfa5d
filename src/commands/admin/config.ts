/** CONFIG (https://redis.io/docs/latest/commands/?group=server). The directives and their rules are in src/config. */

import { toBytes } from "../../base/bytes/byte-text.ts";
import {
  refuseOwnAdmission,
  rewriteConfiguration,
  rewrittenUsers,
} from "../../execution/access/configured-users.ts";
import { namesFit, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { passOnRequirepass } from "../shared/change-users.ts";

/** CONFIG GET. The reply repeats a name as the request has it, in upper or lower case, unless it is a pattern. */
function get(context: CommandContext): void {
  if (!namesFit(context, 2)) return;
  const { server, request, reply } = context;
  const patterns = new Set<string>();
  /** Keyed by the name in lower case. */
  const found = new Map<string, readonly [name: string, value: string]>();
  for (let at = 2; at < request.count; at++) {
    const name = request.text(at);
    const key = name.toLowerCase();
    if (/[[*?]/.test(name)) {
      patterns.add(key);
      continue;
    }
    const value = server.config.getString(name);
    if (value !== undefined && !found.has(key)) found.set(key, [name, value]);
  }
  for (const each of server.config.match([...patterns])) {
    if (!found.has(each[0])) found.set(each[0], each);
  }
  // Programs choose their cluster client by cluster-enabled, so it agrees with INFO. CONFIG REWRITE keeps the node's own value.
  const isPlain = server.cluster?.topology.isPlain === true;
  reply.map(found.size);
  for (const [key, [name, value]] of found) {
    reply.bulkString(name);
    if (key === "requirepass" && server.cluster !== undefined)
      reply.bulkString(server.users.shownRequirepass);
    else reply.bulkString(isPlain && key === "cluster-enabled" ? "no" : value);
  }
}

function set(context: CommandContext): void {
  const { server, client, request, reply } = context;
  if (request.count % 2 !== 0) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  const pairs: [string, string | undefined][] = [];
  for (let at = 2; at < request.count; at += 2) {
    const value = request.text(at + 1);
    // Values are stored as text. If a password has bytes that are not UTF-8, it would be changed, so it is refused.
    const isText = toBytes(value) === request.latin1(at + 1);
    pairs.push([request.latin1(at), isText ? value : undefined]);
  }
  const password = pairs.find(([name]) => name.toLowerCase() === "requirepass")?.[1];
  const error = server.config.set(pairs, (changed) => {
    if (server.cluster !== undefined) refuseOwnAdmission(changed);
    if (password !== undefined) passOnRequirepass(context, password, changed);
  });
  // The other nodes take over the shared directives (routing/shared-state/shared-settings.ts).
  server.broker.holdReplyIfPlain(client);
  if (error === undefined) reply.ok();
  else reply.error(error);
}

function resetStatistics({ server, store, reply }: CommandContext): void {
  server.statistics.reset();
  store.expiredKeys = 0;
  store.collections.expiredFields = 0;
  store.evictedKeys = 0;
  reply.ok();
}

function rewrite({ server, client, reply }: CommandContext): void {
  const { config, users } = server;
  const error = rewriteConfiguration(config, users.configured, users.lines);
  if (error === undefined) {
    server.cluster?.shared.shareRewrite();
    users.edits?.onWritten(rewrittenUsers(config, users.configured, users.lines));
  }
  server.broker.holdReplyIfPlain(client);
  if (error === undefined) reply.ok();
  else reply.error(error);
}

export const CONFIG_HANDLERS: Handlers = {
  "config|get": get,
  "config|resetstat": resetStatistics,
  "config|rewrite": rewrite,
  "config|set": set,
};
