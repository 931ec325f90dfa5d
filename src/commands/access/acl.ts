/** The subcommands of ACL that only show something (https://redis.io/docs/latest/commands/acl/). */

import { lowerCase } from "../../base/bytes/byte-text.ts";
import { secretBytes } from "../../base/bytes/secret-bytes.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { formatDouble } from "../../base/text/double.ts";
import { CATEGORIES } from "../../execution/access/rule-targets.ts";
import type { SelectorRules } from "../../execution/access/rules.ts";
import { integerArgument, isWord, NOT_AN_INTEGER } from "../../execution/arguments.ts";
import { ECHOED_BYTES_MAX, echoed, subcommandError } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { COMMANDS, commandOf } from "../../execution/table/command-table.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { Request } from "../../resp/request.ts";

const PASSWORD_BITS = 256;
const PASSWORD_BITS_MAX = 4096;
const ENTRIES_SHOWN = 10;

/** Replies a string that has one character per byte. */
function bulk(reply: ReplyWriter, text: string): void {
  reply.bulkBytes(Buffer.from(text, "latin1"));
}

function list(reply: ReplyWriter, texts: readonly string[]): void {
  reply.array(texts.length);
  for (const text of texts) bulk(reply, text);
}

/** Throws unless the subcommand has at most one argument. Returns true if it has one. */
function hasArgument(request: Request): boolean {
  if (request.count <= 3) return request.count === 3;
  throw new CommandError(subcommandError(request, "ACL"));
}

function categories({ request, reply }: CommandContext): void {
  if (!hasArgument(request)) {
    list(reply, CATEGORIES);
    return;
  }
  const category = lowerCase(request.latin1(2));
  if (!CATEGORIES.includes(category))
    throw new CommandError(`ERR Unknown category '${echoed(request, 2, ECHOED_BYTES_MAX)}'`);
  const members = COMMANDS.filter(({ aclCategories }) => aclCategories.includes(category));
  list(
    reply,
    members.map(({ name }) => name),
  );
}

function replySelector(reply: ReplyWriter, selector: SelectorRules): void {
  reply.bulkString("commands");
  bulk(reply, selector.commands.describe().join(" "));
  reply.bulkString("keys");
  bulk(reply, selector.keyRules().join(" "));
  reply.bulkString("channels");
  bulk(reply, selector.channelRules().join(" "));
}

function getUser({ server, request, reply }: CommandContext): void {
  const rules = server.users.named(request.latin1(2))?.rules;
  if (rules === undefined) {
    reply.nullBulk();
    return;
  }
  const [root, ...others] = rules.selectors;
  const flags = rules.flags();
  reply.map(6);
  reply.bulkString("flags");
  reply.set(flags.length);
  for (const flag of flags) reply.bulkString(flag);
  reply.bulkString("passwords");
  list(reply, [...rules.passwords]);
  replySelector(reply, root!);
  reply.bulkString("selectors");
  reply.array(others.length);
  for (const selector of others) {
    reply.map(3);
    replySelector(reply, selector);
  }
}

/** Returns the words of `request` from `first` on. REQUIRES: none of them is large. */
function tailOf(request: Request, first: number): Request {
  const tail = new Request();
  tail.bytes = request.bytes;
  tail.count = request.count - first;
  tail.starts = request.starts.slice(first, request.count);
  tail.ends = request.ends.slice(first, request.count);
  return tail;
}

function dryRun({ server: { users, commandNames, config }, request, reply }: CommandContext): void {
  const user = users.named(request.latin1(2));
  if (user === undefined) throw new CommandError(`ERR User '${echoed(request, 2)}' not found`);
  const call = commandNames.restore(tailOf(request, 3));
  const spec = call && commandOf(call);
  if (call === undefined || spec === undefined)
    throw new CommandError(`ERR Command '${echoed(request, 3)}' not found`);
  if (!spec.acceptsArity(call.count))
    throw new CommandError(`ERR wrong number of arguments for '${spec.name}' command`);
  const denial = user.denialOf(spec, call);
  if (denial === undefined) {
    reply.ok();
    return;
  }
  const { reason, index } = denial;
  const act =
    reason === "command" ? `run the '${spec.name}'` : `access the '${call.latin1(index)}'`;
  const subject = config.isRedis74 ? `User ${user.name}` : "This user";
  bulk(reply, `${subject} has no permissions to ${act} ${reason}`);
}

function makePassword({ request, reply }: CommandContext): void {
  const bits = hasArgument(request) ? integerArgument(request, 2) : PASSWORD_BITS;
  if (Number.isNaN(bits)) throw new CommandError(NOT_AN_INTEGER);
  if (bits <= 0 || bits > PASSWORD_BITS_MAX)
    throw new CommandError(
      `ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to ${PASSWORD_BITS_MAX}`,
    );
  const digits = secretBytes(Math.ceil(bits / 8)).toString("hex");
  reply.bulkString(digits.slice(0, Math.ceil(bits / 4)));
}

function log({ server: { denials, clock }, request, reply }: CommandContext): void {
  const isGiven = hasArgument(request);
  if (isGiven && isWord(request, 2, "reset")) {
    denials.entries.length = 0;
    reply.ok();
    return;
  }
  const count = isGiven ? integerArgument(request, 2) : ENTRIES_SHOWN;
  if (Number.isNaN(count)) throw new CommandError(NOT_AN_INTEGER);
  const entries = denials.entries.slice(0, Math.max(0, count));
  reply.array(entries.length);
  for (const entry of entries) {
    reply.map(7);
    reply.bulkString("count");
    reply.integer(entry.count);
    for (const field of ["reason", "context", "object", "username"] as const) {
      reply.bulkString(field);
      bulk(reply, entry[field]);
    }
    reply.bulkString("age-seconds");
    reply.double(formatDouble(Math.floor(clock.monotonicMs() - entry.lastMs) / 1000));
    reply.bulkString("client-info");
    bulk(reply, entry.client);
  }
}

export const ACL_HANDLERS: Handlers = {
  "acl|cat": categories,
  "acl|dryrun": dryRun,
  "acl|genpass": makePassword,
  "acl|getuser": getUser,
  "acl|list": ({ server, reply }) =>
    list(
      reply,
      server.users.all().map(({ name, rules }) => `user ${name} ${rules.text("shown")}`),
    ),
  "acl|log": log,
  "acl|users": ({ server, reply }) =>
    list(
      reply,
      server.users.all().map(({ name }) => name),
    ),
  "acl|whoami": ({ client, reply }) => bulk(reply, client.user.name),
};
