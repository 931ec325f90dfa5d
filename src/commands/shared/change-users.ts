/** Lets a command change the users: ACL does, and CONFIG SET of `requirepass`. */
import { CommandError } from "../../base/reply-errors.ts";
import { hasAllChannels } from "../../execution/access/configured-users.ts";
import { applyRules, BadRule, parseRules } from "../../execution/access/rules.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { checkSize, passwordRule, type UserLines } from "../../execution/access/user-lines.ts";
import type { CommandContext, ServerContext } from "../../execution/handler.ts";

/**
 * Has the store of the users apply `edit`, and returns the lines as they were before. The handler runs again when the change is
 * in effect, so it calls this before it replies.
 */
export function changeUsers(
  context: CommandContext,
  edit: (lines: UserLines) => UserLines,
): UserLines {
  const { server, client, store } = context;
  const outcome = store.prepare(async () => {
    server.users.spare(client);
    let before = server.users.lines;
    try {
      await server.users.store.change((lines) => {
        before = lines;
        return edit(lines);
      });
      return { before };
    } catch (error) {
      if (error instanceof CommandError) return { error };
      throw error;
    }
  }, "users");
  if (outcome.error !== undefined) throw outcome.error;
  return outcome.before;
}

/** Returns `lines` with `words` applied to one user, which may be new. Throws CommandError. */
export function withRules(
  { config, users }: ServerContext,
  lines: UserLines,
  name: string,
  words: readonly string[],
): UserLines {
  const text = lines.get(name) ?? (name === DEFAULT_USER ? users.plainDefault : "");
  try {
    const rules = applyRules(parseRules(text, hasAllChannels(config)), words);
    return checkSize(new Map(lines).set(name, rules.text()));
  } catch (error) {
    if (!(error instanceof BadRule)) throw error;
    throw new CommandError(
      error.isUnmatched
        ? `ERR ${error.message} starting at '${error.rule}'.`
        : `ERR Error in ACL SETUSER modifier '${error.rule.split("\0")[0]}': ${error.message}`,
      { cause: error },
    );
  }
}

/** Called after CONFIG SET of `requirepass`. Gives the password to `default`, if the lines define that user. */
export function passOnRequirepass(context: CommandContext): void {
  const { server, client } = context;
  if (!server.users.lines.has(DEFAULT_USER) && !client.work.hasPrepared("users")) return;
  const words = ["resetpass", passwordRule(server.config.get("requirepass"))];
  changeUsers(context, (lines) => withRules(server, lines, DEFAULT_USER, words));
}
