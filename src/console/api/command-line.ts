/** The route of the console's command line: splits lines, runs them on one connection, and prints the replies, all as redis-cli does. */
import { z } from "zod";
import { commandOf } from "../../execution/table/command-table.ts";
import { splitInline } from "../../resp/inline.ts";
import { hasTextReply, terminalReply } from "../../resp/reply-text.ts";
import { Request } from "../../resp/request.ts";
import type { LinesAnswer } from "./answers.ts";
import { runOptions } from "./base-routes.ts";
import { bodyOf, type ConsoleCall, ConsoleError, checkValueCount } from "./call.ts";
import { RUN_MS_MAX } from "./command-runner.ts";

const LINES_MAX = 1000;
/** Without this limit each line of a deeply nested reply would have thousands of spaces. */
const INDENT_MAX = 40;
const MINUS = 0x2d;

const linesBody = runOptions.extend({
  lines: z.array(z.string()).min(1).max(LINES_MAX),
  isConfirmed: z.boolean().optional(),
});

function requestOfLine(line: string): Request {
  const request = new Request();
  if (splitInline(Buffer.from(line), request) && request.count > 0) return request;
  throw new ConsoleError(400, "Invalid argument(s): close each quote, and put a space after it");
}

const wordsOf = (request: Request): string[] =>
  Array.from({ length: request.count }, (_, index) => request.latin1(index));

export async function runLines(call: ConsoleCall): Promise<LinesAnswer> {
  const { lines, isConfirmed, ...options } = bodyOf(call, linesBody);
  const requests = lines.map(requestOfLine);
  checkValueCount(requests.reduce((sum, { count }) => sum + count, 0));
  for (const given of isConfirmed ? [] : requests) {
    const request = call.context.commandNames.restore(given);
    const spec = request && commandOf(request);
    if (spec?.isDrastic && call.user.mayCall(spec))
      return { drastic: spec.name.replace("|", " ").toUpperCase() };
  }
  const commands = requests.map(wordsOf);
  const replies = await call.runEncoded(commands, { timeoutMs: RUN_MS_MAX, ...options });
  return {
    replies: replies.map((reply, at) => ({
      text: terminalReply(reply, hasTextReply(commands[at]!), INDENT_MAX),
      isError: reply[0] === MINUS,
    })),
  };
}
