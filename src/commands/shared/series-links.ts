/** The links between time series (store/types/series/rules.ts), as commands need them. */
import type { SlotHash } from "../../base/slots/slot.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { SeriesRules } from "../../store/types/series/rules.ts";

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
