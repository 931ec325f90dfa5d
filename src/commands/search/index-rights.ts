/** A user may use an index only with rights to all the keys that it can have. */
import { CommandError } from "../../base/reply-errors.ts";
import { refuse } from "../../execution/access/denials.ts";
import { READ } from "../../execution/access/rules.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import type { IndexDefinition } from "../../search/index/catalog.ts";

export function hasRights(
  { client: { user }, request }: CommandContext,
  { prefixes }: Pick<IndexDefinition, "prefixes">,
  rights = READ,
): boolean {
  return (
    user.isUnrestricted || user.coversPrefixesIn(commandOf(request)!, request, prefixes, rights)
  );
}

/** Logs a denial, and throws its error. */
export function requireRights(
  context: CommandContext,
  definition: Pick<IndexDefinition, "prefixes">,
  rights = READ,
): void {
  if (hasRights(context, definition, rights)) return;
  const { client, request } = context;
  const call = { user: client.user, spec: commandOf(request)!, request, place: "client" } as const;
  throw new CommandError(refuse(context, call, { reason: "key", index: 1 }));
}
