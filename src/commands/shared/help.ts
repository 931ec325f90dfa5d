/** The HELP of every container. command-help.txt has one block a container: `[name]`, then the lines of its HELP. */
import type { CommandSpec } from "../../execution/table/command-table.ts";
import { ownHelp } from "../../execution/table/own-commands.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import helpText from "./command-help.txt" with { type: "text" };

let helpBlocks: Map<string, readonly string[]> | undefined;

/** The HELP subcommand of any container. */
export function replyHelp(
  container: CommandSpec,
  reply: Pick<ReplyWriter, "array" | "simple">,
): void {
  helpBlocks ??= new Map(
    helpText
      .trimEnd()
      .split(/\n?^\[(?=[a-z]+\]$)/m)
      .slice(1)
      .map((block) => {
        const [name, ...lines] = block.split("\n");
        return [name!.slice(0, -1), lines];
      }),
  );
  const known = helpBlocks.get(container.name) ?? [];
  // The last two lines are about HELP itself.
  const lines = [...known.slice(0, -2), ...ownHelp(container.name), ...known.slice(-2)];
  reply.array(lines.length);
  for (const line of lines) reply.simple(line);
}
