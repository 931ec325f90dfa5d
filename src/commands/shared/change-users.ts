/** Lets a command change the users: ACL does, and CONFIG SET of `requirepass`. */
import { CommandError } from "../../base/reply-errors.ts";
import { hasAllChannels } from "../../execution/access/configured-users.ts";
import { applyRules, BadRule, parseRules } from "../../execution/access/rules.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { checkSize, passwordRules, type UserLines } from "../../execution/access/user-lines.ts";
import type { Client } from "../../execution/client.ts";
import type { CommandContext, ServerContext } from "../../execution/handler.ts";

const WITH_TLS =
  "ERR CONFIG SET failed (possibly related to argument 'requirepass') - it is stored with the users: change the tls- directives by another command";

type Edit = (lines: UserLines) => UserLines;
type Outcome = { readonly before: UserLines } | { readonly error: CommandError };

/** The changes that a client's current command has made, by their place in the transaction. No run takes them back. */
const OUTCOMES = new WeakMap<Client, Map<number, Outcome>>();

function outcomesOf(client: Client): Map<number, Outcome> {
  if (!OUTCOMES.has(client)) {
    OUTCOMES.set(client, new Map());
    client.work.atEnd(() => OUTCOMES.delete(client));
  }
  return OUTCOMES.get(client)!;
}

async function outcomeOf({ users }: ServerContext, edit: Edit): Promise<Outcome> {
  let before = users.lines;
  try {
    await users.store.change((lines) => {
      before = lines;
      return edit(lines);
    });
    return { before };
  } catch (error) {
    if (error instanceof CommandError) return { error };
    throw error;
  }
}

/**
 * Has the store of the users apply `edit`, and returns the lines as they were before. The handler runs again when the change is
 * in effect, so it calls this before it replies.
 */
export function changeUsers({ server, client, store }: CommandContext, edit: Edit): UserLines {
  const outcomes = outcomesOf(client);
  const place = client.transaction?.place ?? 0;
  if (!outcomes.has(place))
    store.prepare(async () => {
      server.users.spare(client);
      outcomes.set(place, await outcomeOf(server, edit));
    }, `users ${place}`);
  const outcome = outcomes.get(place)!;
  if ("error" in outcome) throw outcome.error;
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

/**
 * Called before CONFIG SET changes `requirepass`. Stores the password for `default` in a cluster, where all nodes and gateways have
 * to get it, and wherever the lines define that user. `changed` has all directives that the command changes. Throws CommandError.
 */
export function passOnRequirepass(
  context: CommandContext,
  password: string,
  changed: readonly string[],
): void {
  const { server, client } = context;
  const { lines: before } = server.users;
  const outcomes = outcomesOf(client);
  const place = client.transaction?.place ?? 0;
  server.users.spare(client);
  const isStored = server.cluster !== undefined || before.has(DEFAULT_USER);
  // The first run decides: a later command of the transaction may define `default`.
  if (!outcomes.has(place) && !isStored) outcomes.set(place, { before });
  // The files of TLS are read last, and a stored password could not be taken back then.
  if (!outcomes.has(place) && changed.some((name) => name.startsWith("tls-")))
    throw new CommandError(WITH_TLS);
  const get = (name: string) =>
    name === "requirepass" ? password : server.config.get("requirepass-also");
  const words = ["resetpass", ...passwordRules({ get })];
  changeUsers(context, (lines) => withRules(server, lines, DEFAULT_USER, words));
}
