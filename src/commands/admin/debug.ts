/** DEBUG: only SLEEP and HELP. SLEEP delays the client that sends it, and no other. */
import { isWord } from "../../execution/arguments.ts";
import { subcommandError } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";

const HELP = [
  "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
  "SLEEP <seconds>",
  "    Answer after <seconds>. Decimals allowed. Other clients are served meanwhile.",
  "HELP",
  "    Prints this help.",
];
const SECONDS_MAX = 24 * 3600;

function sleep({ server, client, store, request, reply }: CommandContext): void {
  const seconds = Number.parseFloat(request.text(2));
  const ms = Math.ceil(Math.min(SECONDS_MAX, seconds > 0 ? seconds : 0) * 1000);
  const begin = (resolve: () => void): void => {
    const timer = server.clock.after(ms, () => client.unblock?.("ready"));
    // This is called also when the client disconnects, since the reply is not needed then.
    client.unblock = () => {
      client.unblock = undefined;
      timer.cancel();
      resolve();
    };
    if (client.hasEnded) client.unblock("timeout");
  };
  store.prepare(() => new Promise<void>(begin));
  reply.ok();
}

function debug(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count === 3 && isWord(request, 1, "sleep")) {
    sleep(context);
  } else if (request.count === 2 && isWord(request, 1, "help")) {
    reply.array(HELP.length);
    for (const line of HELP) reply.simple(line);
  } else {
    reply.error(subcommandError(request, "DEBUG"));
  }
}

export const DEBUG_HANDLERS: Handlers = { debug };
