/** The names of /metrics follow Prometheus's rules, as `promtool check metrics` has them, except where they copy redis_exporter. */
import { expect, test } from "bun:test";
import { HttpServer } from "../http-server.ts";

/** Dashboards and alerts ask for these names. */
const OF_REDIS_EXPORTER = [
  "redis_aof_current_rewrite_duration_sec",
  "redis_aof_last_rewrite_duration_sec",
  "redis_current_eviction_exceeded_time_ms",
  "redis_expire_cycle_cpu_time_ms_total",
  "redis_latency_percentiles_usec",
  "redis_rdb_current_bgsave_duration_sec",
  "redis_rdb_last_bgsave_duration_sec",
  "redis_rdb_saves_total",
  "redis_total_error_replies",
  "redis_total_reads_processed",
  "redis_total_writes_processed",
  "redis_unexpected_error_replies",
];
const SHORTENED_UNIT = /_(s|ms|us|ns|sec|b|kb|mb|gb|tb|pb|m|h|d)(_|$)/;

test("only the names of redis_exporter break the rules for names", async () => {
  const server = await HttpServer.start();
  try {
    await server.ask("SET", "a", "b");
    const text = await server.text("/metrics");
    const hasQuantile = (name: string) => new RegExp(`^${name}\\{.*quantile=`, "m").test(text);
    const odd = [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)]
      .map(([, name, type]) => ({ name: name!, isCounter: type === "counter" }))
      .filter(
        ({ name, isCounter }) =>
          isCounter !== name.endsWith("_total") || SHORTENED_UNIT.test(name) || hasQuantile(name),
      );
    expect(odd.map(({ name }) => name).sort()).toEqual(OF_REDIS_EXPORTER);
    expect(text).toContain("\ndkv_internal_errors_total 0\n");
  } finally {
    await server.stop();
  }
}, 120_000);
