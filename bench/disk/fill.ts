/** One node takes new keys with random values as fast as it can. Shows the rate of each quarter of the load, and the longest wait. */
import { randomBytes } from "node:crypto";
import { command, info, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import { Progress, targetKind, Violation, Workspace } from "../harness.ts";
import { cpuSeconds } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";

const MIB = 2 ** 20;
const VALUE_BYTES = 1000;
const PIPELINE = 16;
const QUARTERS = 4;
/** So many different values that no block has one twice. */
const VALUES = 65_536;
const KEY_DIGITS = 12;
const WAIT_MS_MAX = 1000;
const LAST_RATE_MIN = 0.5;
const SIZES = { full: "40g", quick: "3g", smoke: "20m" };

interface FillFlags extends CommonFlags {
  size?: string;
}

/** Returns a function that gives the SET of a new key. Its result is valid for many more calls. */
function newSets(): () => Buffer {
  const head = `*3\r\n$3\r\nSET\r\n$${KEY_DIGITS}\r\n`;
  const start = Buffer.from(`${head}${"0".repeat(KEY_DIGITS)}\r\n$${VALUE_BYTES}\r\n`);
  const requests = Array.from({ length: VALUES }, () =>
    Buffer.concat([start, randomBytes(VALUE_BYTES), Buffer.from("\r\n")]),
  );
  let count = 0;
  return () => {
    const request = requests[count % VALUES]!;
    request.write(`${count++}`.padStart(KEY_DIGITS, "0"), head.length, "latin1");
    return request;
  };
}

/** Writes `count` keys on one connection. Returns the longest wait for the replies of a pipeline, in milliseconds. */
async function write(port: number, count: number, nextSet: () => Buffer): Promise<number> {
  let lastMs = performance.now();
  let longestMs = 0;
  const noteWait = () => {
    const nowMs = performance.now();
    longestMs = Math.max(longestMs, nowMs - lastMs);
    lastMs = nowMs;
  };
  const encode = (index: number) => {
    if (index % PIPELINE === 0) noteWait();
    return nextSet();
  };
  await pipeline(port, count, encode, PIPELINE);
  noteWait();
  return longestMs;
}

async function sample({ port, pid }: { readonly port: number; readonly pid: number }) {
  const fields = await info(port, "everything");
  const mib = (name: string) => Number(fields.get(name)) / MIB;
  return {
    seconds: performance.now() / 1000,
    cpuSeconds: cpuSeconds(pid),
    compactedMib: mib("compaction_bytes_written"),
    pendingMib: mib("compaction_pending_bytes"),
    diskMib: mib("table_bytes") + mib("log_bytes"),
    residentMib: mib("used_memory_rss"),
    pressure: fields.get("write_pressure"),
  };
}

async function fill(flags: FillFlags): Promise<number> {
  const options = { ...commonOptions(flags), size: flags.size ?? SIZES[sizeOf(flags)] };
  const { connections, maxmemory } = options;
  const workspace = await Workspace.open(options);
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory,
  });
  const count = Math.ceil(sizeBytes(options.size) / VALUE_BYTES / QUARTERS / connections);
  const quarterMib = (count * connections * VALUE_BYTES) / MIB;
  const nextSet = newSets();
  const progress = new Progress();
  const timer = setInterval(async () => {
    const { diskMib, compactedMib, pressure } = await sample(server);
    progress.show(
      `${diskMib.toFixed(0)} MiB stored, ${compactedMib.toFixed(0)} compacted, pressure ${pressure}`,
    );
  }, 1000);
  const quarters = [];
  while (quarters.length < QUARTERS) {
    const before = await sample(server);
    const waits = await Promise.all(
      Array.from({ length: connections }, () => write(server.port, count, nextSet)),
    );
    const after = await sample(server);
    const seconds = after.seconds - before.seconds;
    quarters.push({
      mibPerSecond: quarterMib / seconds,
      longestWaitMs: Math.max(...waits),
      compactedPerByte: (after.compactedMib - before.compactedMib) / quarterMib,
      cores: (after.cpuSeconds - before.cpuSeconds) / seconds,
      pendingMib: after.pendingMib,
      diskMib: after.diskMib,
      residentMib: after.residentMib,
    });
  }
  clearInterval(timer);
  printTable(
    `${options.size} in values of ${VALUE_BYTES} bytes, maxmemory ${maxmemory}`,
    [
      "quarter",
      "MiB/s",
      "longest wait ms",
      "compacted a byte",
      "cores",
      "debt MiB",
      "disk MiB",
      "RSS MiB",
    ],
    quarters.map((each, at) => [
      `${at + 1}`,
      ...Object.values(each).map((value) => value.toFixed(1)),
    ]),
  );
  const lastRate = quarters.at(-1)!.mibPerSecond / quarters[0]!.mibPerSecond;
  const budgets: BudgetCheck[] = [
    atMost(
      "longest wait of a write, ms",
      Math.max(...quarters.map((each) => each.longestWaitMs)),
      WAIT_MS_MAX,
    ),
    {
      what: "rate of the last quarter over the first",
      measured: lastRate,
      relation: ">=",
      budget: LAST_RATE_MIN,
      unit: "",
    },
  ];
  await saveResults(
    {
      benchmark: "fill",
      busyCoresBefore: workspace.busyCoresBefore,
      settings: options,
      budgets,
      quarters,
    },
    { path: options.out, isLocal: options.isLocal || options.size !== SIZES.full },
  );
  const missed = printBudgets(budgets);
  const missing = QUARTERS * connections * count - Number(await command(server.port, "DBSIZE"));
  if (missing !== 0) throw new Violation(`${missing} keys are missing`);
  return missed;
}

export const fillCommand = benchmarkCommand("fill", { maxmemory: "4gb" })
  .description("a long load of new keys: how its rate falls, and the longest wait of a write")
  .option("--size <bytes>", "bytes of all values (default: 40g); the disk needs 12 GB more")
  .action(exitAfter(fill));
