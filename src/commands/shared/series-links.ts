/** The links between time series (store/types/series/rules.ts), as commands need them. */
import type { SlotHash } from "../../base/slots/slot.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext, ServerContext } from "../../execution/handler.ts";
import { shownKey } from "../../rdb/obstacles.ts";
import { SeriesRules } from "../../store/types/series/rules.ts";

const WARNING_MS = 60_000;
const warnedMs = new WeakMap<ServerContext, number>();

/** Returns undefined if links may cross slots. */
export function slotHashOfLinks({ server, store }: CommandContext): SlotHash | undefined {
  return shardedCluster(server) && store.slotHash;
}

/** Returns the rules of the key at argument `index`. */
export function rulesAt(context: CommandContext, index: number): SeriesRules {
  return new SeriesRules(
    context.store.series,
    context.request.latin1(index),
    slotHashOfLinks(context),
  );
}

/**
 * Logs that the series at argument `index` has a rule across slots, at most once a minute. Why RESTORE has no error: Redis restores a
 * series under any name, and a client cannot take a rule out of a payload.
 */
export function warnOfDistantRule(context: CommandContext, index: number): void {
  const { server, request } = context;
  const nowMs = server.clock.monotonicMs();
  if (nowMs < (warnedMs.get(server) ?? -Infinity) + WARNING_MS) return;
  const distant = rulesAt(context, index).distantDestination();
  if (distant === undefined) return;
  warnedMs.set(server, nowMs);
  const [key, destination] = [request.latin1(index), distant].map((name) =>
    shownKey(Buffer.from(name, "latin1")),
  );
  server.logger.warn(
    { key, destination },
    "a rule between two slots has no effect: give both keys one {tag}, and repeat TS.CREATERULE",
  );
}
