/** The release of Redis whose commands a feed passes on. */
import type { CommandContext } from "../../execution/handler.ts";

/** Returns a negative number if the source is older than this release. Returns NaN for a client, and for an unknown release. */
export function compareRelease(
  { client, store }: CommandContext,
  major: number,
  minor: number,
): number {
  if (!client.isFeed) return Number.NaN;
  const source = store.feeds.sources.all.find(({ name }) => name === client.feedSource);
  const [, ownMajor, ownMinor] = /^(\d+)\.(\d+)/.exec(source?.release ?? "") ?? [];
  return Number(ownMajor) - major || Number(ownMinor) - minor;
}
