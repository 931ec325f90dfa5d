/**
 * How soon keys are removed that no client reads. All keys get an expiry and go to tables. Some expire at an even rate during the
 * measurement, the rest in the following hours. The delay is how far INFO's `expired_keys` is behind that schedule.
 */
import { info, pipeline } from "./client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
} from "./command.ts";
import { type ContenderOptions, median, SetupError, targetKind, Workspace } from "./harness.ts";
import { cpuSeconds } from "./process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const VALUE = "v".repeat(32);
const HOUR_MS = 3_600_000;
const SAMPLE_MS = 50;
const DELAY_MS_MAX = 3000;
const GIVE_UP_MS = 30_000;
const LOADERS = 4;

/** Faster than encodeCommand(), which makes a buffer of each part. */
const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`;

interface ExpiryOptions extends Omit<ContenderOptions, "rounds"> {
  keys: number;
  /** Keys that expire in a second. */
  rate: number;
  /** Time from the start of loading to the first expiry. */
  loadSeconds: number;
}

/** Returns the number of missed budgets. */
async function expiry(options: ExpiryOptions): Promise<number> {
  const { keys, rate, seconds, maxmemory } = options;
  const workspace = await Workspace.open(options);
  const { port, pid } = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory,
  });
  const due = Math.min(keys, rate * seconds);
  const startMs = Date.now() + options.loadSeconds * 1000;
  const timeOf = (index: number) =>
    startMs + (index < due ? Math.floor((index * 1000) / rate) : seconds * 1000 + HOUR_MS + index);
  const set = (index: number) =>
    Buffer.from(
      `*5\r\n${bulk("SET")}${bulk(`key:${index}`)}${bulk(VALUE)}${bulk("PXAT")}${bulk(`${timeOf(index)}`)}`,
      "latin1",
    );
  await Promise.all(
    Array.from({ length: LOADERS }, (_, loader) =>
      pipeline(port, Math.ceil((keys - loader) / LOADERS), (index) =>
        set(index * LOADERS + loader),
      ),
    ),
  );
  console.log(`loaded ${((startMs - Date.now()) / 1000).toFixed(0)} s before the first expiry`);
  if (Date.now() > startMs)
    throw new SetupError("keys expired during loading; raise --load-seconds");
  await Bun.sleep(startMs - Date.now());
  const cpuBefore = cpuSeconds(pid);
  const delays: number[] = [];
  let removed = 0;
  while (removed < due && (delays.at(-1) ?? 0) < GIVE_UP_MS) {
    delays.push(Math.max(0, Date.now() - timeOf(removed)));
    await Bun.sleep(SAMPLE_MS);
    removed = Number((await info(port, "stats")).get("expired_keys"));
  }
  const result = {
    keys,
    removed,
    medianMs: median(delays),
    longestMs: Math.max(...delays),
    cpuMicros: ((cpuSeconds(pid) - cpuBefore) * 1e6) / removed,
  };
  printTable(
    "Expiry without reads",
    ["keys", "removed", "median delay ms", "longest delay ms", "CPU µs a key"],
    [Object.values(result).map((value) => value.toFixed(0))],
  );
  const budgets = [atMost("longest delay, ms", result.longestMs, DELAY_MS_MAX)];
  await saveResults(
    {
      benchmark: "expiry",
      busyCoresBefore: workspace.busyCoresBefore,
      settings: { ...options },
      budgets,
      result,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const EXPIRY_SIZES = {
  full: { keys: 10_000_000, seconds: 20, loadSeconds: 70 },
  quick: { keys: 1_000_000, seconds: 5, loadSeconds: 12 },
  smoke: { keys: 5000, seconds: 1, loadSeconds: 2 },
};

interface ExpiryFlags extends CommonFlags {
  keys?: number;
  rate: number;
  seconds?: number;
  loadSeconds?: number;
}

export const expiryCommand = benchmarkCommand("expiry")
  .description("how soon keys in tables are removed after their expiry, while no client reads them")
  .option("--keys <n>", "number of keys with an expiry", count)
  .option("--rate <n>", "keys that expire in a second", count, 5000)
  .option("--seconds <s>", "time for which keys expire", count)
  .option("--load-seconds <s>", "time for loading, before the first key expires", count)
  .action(
    exitAfter((flags: ExpiryFlags) => {
      const size = EXPIRY_SIZES[sizeOf(flags)];
      return expiry({
        ...commonOptions(flags),
        keys: flags.keys ?? size.keys,
        rate: flags.rate,
        seconds: flags.seconds ?? size.seconds,
        loadSeconds: flags.loadSeconds ?? size.loadSeconds,
      });
    }),
  );
