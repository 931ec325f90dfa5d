/** The commands that change users: ACL SETUSER, DELUSER, LOAD and SAVE. */
import { CommandError } from "../../base/reply-errors.ts";
import {
  loadUsers,
  problemOfName,
  readLineDigests,
  saveUsers,
  writtenDigests,
} from "../../execution/access/configured-users.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { changeUsers, withRules } from "../shared/change-users.ts";

const NO_FILE =
  "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.";
/** One command has at most so many rules or names. They are read in one step. */
const WORDS_MAX = 65_536;

function wordsOf(request: Request, first: number): string[] {
  if (request.count > WORDS_MAX)
    throw new CommandError(`ERR the command has more than ${WORDS_MAX} words: send several`);
  return Array.from({ length: request.count - first }, (_, at) => request.latin1(first + at));
}

function setUser(context: CommandContext): void {
  const [name, ...words] = wordsOf(context.request, 2) as [string, ...string[]];
  const problem = problemOfName(name);
  if (problem !== undefined) throw new CommandError(`ERR ${problem}`);
  changeUsers(context, (lines) => withRules(context.server, lines, name, words));
  context.reply.ok();
}

function deleteUsers(context: CommandContext): void {
  const names = new Set(wordsOf(context.request, 2));
  if (names.has(DEFAULT_USER)) throw new CommandError("ERR The 'default' user cannot be removed");
  const before = changeUsers(
    context,
    (lines) => new Map([...lines].filter(([of]) => !names.has(of))),
  );
  context.reply.integer([...names].filter((name) => before.has(name)).length);
}

function load(context: CommandContext): void {
  const { config, logger, users } = context.server;
  if (config.get("aclfile") === "") throw new CommandError(NO_FILE);
  changeUsers(context, () => loadUsers(config, (message) => logger.warn({}, message)));
  users.edits?.onWritten(readLineDigests(config));
  context.reply.ok();
}

function save({ server: { config, users }, reply }: CommandContext): void {
  if (config.get("aclfile") === "") throw new CommandError(NO_FILE);
  // Without its line, `default` would lose a password of CONFIG SET at the next start.
  const plain =
    config.get("requirepass") === "" ? [] : [[DEFAULT_USER, users.plainDefault] as const];
  const lines = new Map([...plain, ...users.lines]);
  saveUsers(config, lines);
  users.edits?.onWritten(writtenDigests(lines));
  reply.ok();
}

export const USER_CHANGE_HANDLERS: Handlers = {
  "acl|deluser": deleteUsers,
  "acl|load": load,
  "acl|save": save,
  "acl|setuser": setUser,
};
