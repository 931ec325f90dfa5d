import { expect, test } from "bun:test";
import {
  collectAll,
  forcedCollections,
  recordCollections,
} from "../../src/base/memory/garbage-collector.ts";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { LatencyMonitor } from "../../src/execution/statistics/latency-monitor.ts";
import { SlowLog } from "../../src/execution/statistics/slow-log.ts";
import { Statistics } from "../../src/execution/statistics/statistics.ts";
import { StallWatch, type StallWatchParts } from "../../src/server/stall-watch.ts";
import { openStore } from "../../src/store/open-store.ts";
import { HttpServer } from "../http/http-server.ts";
import { SIM_MEMORY } from "../sim/cluster/sim-host.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { until } from "../support/dkv-cluster.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

function watched(hasTimes = true) {
  const clock = new SimulatedClock(0);
  const times = { runningMs: 0, queuedMs: 0 };
  const lines: object[] = [];
  const forced = { ...forcedCollections };
  const parts = {
    clock,
    account: new MemoryAccount(256 << 20),
    host: hasTimes ? { threadTimes: () => ({ ...times }) } : {},
    latency: new LatencyMonitor(clock),
    logger: { warn: (fields: object) => lines.push(fields) },
    slowLog: new SlowLog(),
    statistics: new Statistics(0),
  };
  const memory = { ...SIM_MEMORY, forcedCollections: forced, recordCollections: () => () => 80 };
  const watch = new StallWatch(parts as unknown as StallWatchParts, memory);
  parts.latency.thresholdMs = 10;
  watch.sample(9000);
  const delay = (ms: number, runningMs = ms, queuedMs = 0) => {
    clock.advance(ms);
    times.runningMs += runningMs;
    times.queuedMs += queuedMs;
    watch.sample(ms);
  };
  return { ...parts, watch, lines, forced, delay };
}

test("a stall counts for what the thread did most, and the start of the server is none", () => {
  const { delay, statistics } = watched();
  delay(99);
  delay(100, 60, 30);
  delay(200, 60, 130);
  delay(400, 60, 130);
  expect(statistics.loop.stalledMs).toEqual({ cpu: 100, core: 200, blocked: 400, unknown: 0 });
  expect(statistics.loop.counts).toEqual([0, 0, 0, 0, 0, 0, 2, 3, 4, 4, 4, 4]);
  for (let second = 0; second < 5; second++) statistics.tick();
  expect(statistics.loop.recentLongestMs).toBe(400);
  statistics.tick();
  expect(statistics.loop.recentLongestMs).toBe(0);
  const blind = watched(false);
  blind.delay(300);
  expect(blind.statistics.loop.stalledMs.unknown).toBe(300);
});

test("the log gets a line a minute, and one for each stall of twice the length", () => {
  const { delay, lines, clock } = watched();
  for (const ms of [400, 600, 700, 1100, 1200, 600]) delay(ms);
  clock.advance(60_000);
  delay(500);
  expect(lines).toMatchObject([
    { ms: 600, unloggedStalls: 1 },
    { ms: 1200, unloggedStalls: 2 },
    { ms: 500, unloggedStalls: 1 },
  ]);
});

test("the line names the slowest command and the collections of its own stall", () => {
  const { delay, lines, slowLog, forced, latency } = watched();
  const run = (micros: number) =>
    slowLog.add({ time: 0, micros, args: [], address: "", clientName: "" }, 9);
  run(900_000);
  delay(0);
  run(400_000);
  run(20_000);
  forced.totalMs += 150.2;
  delay(600);
  expect(lines).toMatchObject([{ slowlogId: 1, commandMs: 400, forcedGcMs: 150 }]);
  expect(latency.get("garbage-collection")?.maxMs).toBe(150);
});

test("a collection of the runtime counts up to the delay of the loop", () => {
  const { watch, delay, latency } = watched();
  watch.tick();
  delay(30);
  watch.tick();
  expect(latency.get("garbage-collection")?.maxMs).toBe(30);
});

test("a real collection is counted, and the runtime reports it", () => {
  const { fullCount, totalMs } = forcedCollections;
  const end = recordCollections();
  collectAll();
  expect(end()).toBeGreaterThan(0);
  expect(forcedCollections.fullCount).toBe(fullCount + 1);
  expect(forcedCollections.totalMs).toBeGreaterThan(totalMs);
});

test("LATENCY gets the waits for memory, for a sync and for a flush", async () => {
  const { watch, account, clock, latency } = watched();
  account.clock = clock;
  const first = { kind: "client", heldBytes: 0 } as const;
  void account.take(first, 60 << 20);
  void account.take({ kind: "client", heldBytes: 0 }, 60 << 20);
  clock.advance(40);
  account.give(first, 60 << 20);
  expect(latency.get("memory-wait")?.maxMs).toBe(40);

  const { store } = await openStore({ ...memoryStoreOptions(), syncPolicy: "always" });
  const noted = new Set<string>();
  latency.note = (name) => void noted.add(name);
  watch.adopt(store);
  const { count, segmentBytes } = store.caches.segments.arenas;
  const value = Buffer.alloc(1000);
  const writes = Array.from({ length: (2 * count * segmentBytes) / value.length }, (_, at) =>
    store.runUnit(() => {
      const key = Buffer.from(`${at}`);
      store.select(key, 0, key.length);
      store.strings.put(value, 0, value.length, 0);
    }),
  );
  await Promise.all(writes);
  await store.close();
  expect([...noted].sort()).toEqual(["log-fsync", "write-throttle"]);
});

test("a server that was stopped shows the stall in LATENCY, INFO and /metrics", async () => {
  const server = await HttpServer.start("--latency-monitor-threshold", "100");
  const ask = async (...words: string[]) => `${await server.ask(...words)}`;
  try {
    const pid = Number(/process_id:(\d+)/.exec(await ask("INFO", "server"))![1]);
    await until("the doctor names the cause", async () => {
      process.kill(pid, "SIGSTOP");
      await Bun.sleep(400);
      process.kill(pid, "SIGCONT");
      return /^event-loop: .*(was blocked|does not tell)/ms.test(await ask("LATENCY", "DOCTOR"));
    });
    expect(await ask("INFO", "dkv")).toMatch(/^event_loop_stalls:[1-9]/m);
    const metrics = await server.text("/metrics");
    expect(metrics).toMatch(/^dkv_event_loop_delay_seconds_bucket\{le="\+Inf"\} [1-9]/m);
    expect(metrics).toContain("\ndkv_gc_forced_full_total 0\n");
  } finally {
    await server.stop();
  }
}, 300_000);
