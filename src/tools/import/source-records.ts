/**
 * How an import begins and ends at the target, which records it as a source. The names of running servers:
 *
 *   import:copy…@origin      one copy
 *   import:follow…@origin    the target is the source's alone: it refuses other writes, and the source may flush it
 *   import:shared…@origin    --follow with --replace: the target has other keys, so nothing is deleted but by name
 *
 * The origin is the address that the import began with. Without it, a second server would pass for the first, and its copy
 * would replace the first one's keys.
 */
import { crc32 } from "../../base/slots/slot.ts";
import { FeedClosed } from "../../migration/psync/feed.ts";
import { ObstacleError } from "../../rdb/obstacles.ts";
import { formatAddress } from "../client/resp-client.ts";
import type { SourceServer } from "../client/source-options.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";
import { recordedFeeds } from "./recorded-feeds.ts";
import { type ImportTarget, SOURCE_PREFIX } from "./target.ts";
import { refuseKeys, stopImport, type TargetFacts } from "./target-facts.ts";
import type { TargetSets } from "./target-sets.ts";

export function digestOf(text: string): string {
  const bytes = Buffer.from(text);
  return crc32(bytes, 0, bytes.length).toString(16);
}

export function namePrefix({ isFollowing, isReplacing }: ImportRequest): string {
  const following = isReplacing ? "shared" : "follow";
  return `${SOURCE_PREFIX}${isFollowing ? following : "copy"}`;
}

export function originOf({ address }: SourceServer): string {
  return `@${formatAddress(address).replace(/[^ -~]/g, "?")}`;
}

/** Stops the import if it cannot run beside the target's other sources. Returns the marks that are recorded under `names`. */
export async function checkSources(
  request: ImportRequest,
  names: readonly string[],
  sets: TargetSets,
): Promise<string[]> {
  const recorded = await recordedFeeds(sets);
  const others = [...recorded.keys()].filter((name) => !names.includes(name));
  const isExclusive = (name: string) =>
    !name.startsWith(SOURCE_PREFIX) || name.startsWith(`${SOURCE_PREFIX}follow`);
  if (others.length > 0 && [...others, ...names].some(isExclusive))
    stopImport(
      request,
      `the target is fed by ${others.join(", ")}`,
      "An import continues only with the same source, slots, --match and --replace. Several sources need --replace each. End an abandoned one with --end, and REPLICAOF with REPLICAOF NO ONE.",
    );
  else if (others.length > 0)
    request.counts.notes.add(
      `warning: no key expires while the target waits for ${others.join(", ")}. If that import was abandoned, run import --end.`,
    );
  return names.flatMap((name) => recorded.get(name) ?? []);
}

/** Stops the import if the target has keys or is fed by another source. An import under `names` may continue. */
export async function checkTarget(
  request: ImportRequest,
  names: readonly string[],
  sets: TargetSets,
  facts: TargetFacts,
): Promise<void> {
  const marks = await checkSources(request, names, sets);
  if (!request.isFollowing || marks.every((mark) => mark === "")) refuseKeys(request, facts);
}

/** Leaves the sources recorded if the import can continue. Returns the error to report. */
export async function leaveTargets(
  request: ImportRequest,
  targets: readonly ImportTarget[],
  error: unknown,
): Promise<unknown> {
  const { isFollowing, isReplacing, environment } = request;
  const hasWritten = targets.some(({ marks }) => marks.some((mark) => mark !== ""));
  const isClosed = (error as Error).cause instanceof FeedClosed;
  if (isFollowing && hasWritten && !isClosed) for (const target of targets) target.close();
  else await Promise.all(targets.map((target) => target.abandon()));
  // The target refuses a DEL now. The next copy deletes them.
  if (isFollowing && !isReplacing && !isClosed) request.temporaryKeys.clear();
  if (!hasWritten || isClosed) return error;
  if (!(error instanceof ToolError || error instanceof ObstacleError)) return error;
  const state = isFollowing
    ? `The target ${isReplacing ? "" : "takes no other writes and "}expires no keys until the import ends. The same command continues it; ${environment.command} import --end gives it up.`
    : "The target has a part of the data: add --replace for the next attempt.";
  const own = error instanceof ToolError ? error.hint : `--skip ${error.kind} leaves it out.`;
  const hint = `${own} ${state}`.trim();
  return new ToolError(error.message, { hint, exitCode: EXIT_FAILED, cause: error });
}
