/** The fields of INFO dkv on delays of the event loop and on forced garbage collections. */
import { forcedCollections } from "../../../base/memory/garbage-collector.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import { DELAY_BOUNDS_MS, STALL_CAUSES } from "../../../execution/statistics/loop-delays.ts";
import type { InfoField } from "./text.ts";

export function recentDelayField({ statistics }: ServerContext): InfoField {
  return ["event_loop_delay_recent_usec", Math.round(statistics.loop.recentLongestMs * 1000)];
}

export function stallFields(server: ServerContext): InfoField[] {
  const { counts, longestMs, stallCount, stalledMs } = server.statistics.loop;
  const buckets = DELAY_BOUNDS_MS.map(
    (ms, at) => `${Number.isFinite(ms) ? `le_${ms}ms` : "all"}=${counts[at]}`,
  );
  const causes = STALL_CAUSES.map((cause) => `${cause}=${Math.round(stalledMs[cause])}`);
  return [
    ["event_loop_delays", buckets.join(",")],
    ["event_loop_delay_max_usec", Math.round(longestMs * 1000)],
    recentDelayField(server),
    ["event_loop_stalls", stallCount],
    ["event_loop_stalled_ms", causes.join(",")],
    ["gc_forced_young", forcedCollections.youngCount],
    ["gc_forced_full", forcedCollections.fullCount],
    ["gc_forced_ms", Math.round(forcedCollections.totalMs)],
    ["gc_code_drops", forcedCollections.codeDropCount],
  ];
}
