/** Lookups of readers, which INFO counts as hits and misses. Hot. */
import type { CommandContext } from "../../execution/handler.ts";

/** Counts a lookup for INFO: once, even if the command runs again after a wait. */
export const countLookup = ({ server, client }: CommandContext, exists: boolean): void => {
  if (!client.work.noteLookup()) return;
  if (exists) server.statistics.keyspaceHits++;
  else server.statistics.keyspaceMisses++;
};

/** Returns whether the selected key exists, and counts the lookup. Throws if its value is not a string. */
export const findForRead = (context: CommandContext): boolean => {
  const exists = context.store.find();
  countLookup(context, exists);
  return exists;
};

/** Returns whether the selected key exists, with a value of any type, and counts the lookup. */
export const findAnyForRead = (context: CommandContext): boolean => {
  const exists = context.store.findAny();
  countLookup(context, exists);
  return exists;
};
