/** The links between time series (store/types/series/rules.ts), as commands need them. */
import { Refusal } from "../../base/reply-errors.ts";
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

/** Takes the unit back if the series at argument `index` has a rule across slots, whose results would be lost. */
export function refuseDistantRule(context: CommandContext, index: number): void {
  const distant = rulesAt(context, index).distantDestination();
  if (distant === undefined) return;
  throw new Refusal(
    `ERR the series has a rule whose destination ${shownKey(Buffer.from(distant, "latin1"))} is in another slot: give both keys one {tag}, or DUMP a COPY of the series, which has no rules`,
  );
}

/** Logs that the series at argument `index` has a rule across slots, at most once a minute. A change of the mode may leave one. */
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
