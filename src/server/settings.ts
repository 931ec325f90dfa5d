/** Applies the directives that the server's parts keep in fields of their own, at the start and after each CONFIG SET. */
import type { Config } from "../config/config.ts";
import type { Dispatcher } from "../execution/dispatch/dispatcher.ts";
import type { ServerContext } from "../execution/handler.ts";
import type { Store } from "../store/store.ts";
import { ENCODING_DIRECTIVES } from "../store/types/collections/collections.ts";

/** `store` is read at each change: a node of a cluster replaces it. */
type SettingsContext = Pick<
  ServerContext,
  "config" | "store" | "statistics" | "latency" | "slowLog"
>;
type SlowLogThreshold = Pick<Dispatcher, "slowLogMicros">;

const TIMING_DIRECTIVES = [
  "slowlog-log-slower-than",
  "slowlog-max-len",
  "latency-monitor-threshold",
  "latency-tracking",
] as const;
const EVICTION_DIRECTIVES = [
  "maxmemory",
  "maxmemory-policy",
  "max-data",
  "lfu-log-factor",
] as const;

export function followSettings(server: SettingsContext, dispatcher: SlowLogThreshold): void {
  const { config } = server;
  applyEncodingLimits(config, server.store);
  for (const [name] of ENCODING_DIRECTIVES)
    config.onChange(name, () => applyEncodingLimits(config, server.store));
  applyTiming(server, dispatcher);
  for (const name of TIMING_DIRECTIVES)
    config.onChange(name, () => applyTiming(server, dispatcher));
  for (const name of EVICTION_DIRECTIVES)
    config.onChange(name, () => server.store.housekeeping.checkLimits());
  config.onChange("appendfsync", (policy) => {
    server.store.pipeline.policy = policy;
  });
}

/** Also called for a store that replaces the first one. */
export function applyEncodingLimits(config: Config, store: Store): void {
  const { limits } = store.collections;
  for (const [name, limit] of ENCODING_DIRECTIVES) limits[limit] = config.get(name);
}

function applyTiming(server: SettingsContext, dispatcher: SlowLogThreshold): void {
  const { config, statistics, latency, slowLog } = server;
  const slowLogMicros = config.get("slowlog-log-slower-than");
  dispatcher.slowLogMicros = slowLogMicros;
  latency.thresholdMs = config.get("latency-monitor-threshold");
  statistics.timesAll = (slowLogMicros >= 0 && slowLogMicros < 1000) || latency.thresholdMs > 0;
  statistics.tracksLatency = config.get("latency-tracking");
  slowLog.trim(config.get("slowlog-max-len"));
}
