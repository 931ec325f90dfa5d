/** The scripts that are measured, and their requests. BullMQ's are read from its npm package when they are needed. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SetupError } from "../harness.ts";

export const BULLMQ = "bullmq@6.9.14";
const USERS = 400;
const START_MS = 1_800_000_000_000;

export interface ScriptWorkload {
  /** The text, or the module of BullMQ that has it. */
  readonly source: string | { readonly module: string };
  /** Least throughput as a ratio to the peer's. */
  readonly budget: number;
  /** Requests for each of `--seconds`; the same for the workloads in `after`. */
  readonly perSecond: number;
  /** Workloads that run as often before each measurement, on an empty server. */
  readonly after?: readonly string[];
  /** Keys and arguments of a connection's request `index`, one character per byte. */
  request(connection: number, index: number): { keys: string[]; args: string[] };
}

type Packable = null | string | number | Packable[] | { [key: string]: Packable };

/** MessagePack for short strings, arrays and maps, as BullMQ sends its options. */
function pack(value: Packable): string {
  if (value === null) return "\xc0";
  if (typeof value === "string") return String.fromCharCode(0xa0 + value.length) + value;
  if (typeof value === "number")
    return `\xcb${Buffer.from(Float64Array.of(value).buffer).reverse().toString("latin1")}`;
  if (Array.isArray(value))
    return String.fromCharCode(0x90 + value.length) + value.map(pack).join("");
  return (
    String.fromCharCode(0x80 + Object.keys(value).length) +
    Object.entries(value).flat().map(pack).join("")
  );
}

const user = (connection: number, index: number) => `user:${connection}:${index % USERS}`;
const lock = (connection: number, index: number) => ({
  keys: [`lock:${connection}:${index}`],
  args: [`${index}`.padStart(32, "f")],
});
/** Each connection has a queue, so that it knows the ids of its jobs. */
const queueKeys = (connection: number, names: string) =>
  names.split(" ").map((name) => `bull:q${connection}:${name}`);
const WORKER_KEYS = "wait active prioritized events stalled limiter delayed paused meta pc";
const WORKER = { token: "worker-1", lockDuration: 600_000, limiter: null, name: null };
const ACTIVE_OPTIONS = pack(WORKER);
const FINISH_OPTIONS = pack({ ...WORKER, keepJobs: { count: 0 }, attempts: 0, maxMetricsSize: "" });

export const SCRIPT_WORKLOADS: Readonly<Record<string, ScriptWorkload>> = {
  "fixed-window": {
    source: `local count = redis.call('INCR', KEYS[1])
      if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end
      return count`,
    budget: 1.5,
    perSecond: 300_000,
    request: (connection, index) => ({ keys: [user(connection, index)], args: ["60"] }),
  },
  "token-bucket": {
    source: `local rate, capacity, now = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
      local state = redis.call('HMGET', KEYS[1], 'tokens', 'time')
      local elapsed = math.max(0, now - (tonumber(state[2]) or now))
      local tokens = math.min(capacity, (tonumber(state[1]) or capacity) + elapsed * rate / 1000)
      local allowed = tokens >= 1 and 1 or 0
      redis.call('HSET', KEYS[1], 'tokens', tokens - allowed, 'time', now)
      redis.call('PEXPIRE', KEYS[1], math.ceil(capacity / rate * 1000))
      return {allowed, math.floor(tokens - allowed)}`,
    budget: 1.5,
    perSecond: 100_000,
    request: (connection, index) => ({
      keys: [user(connection, index)],
      args: ["1", "100", `${START_MS + index}`],
    }),
  },
  "sliding-window": {
    source: `local second, sum = tonumber(ARGV[1]), 0
      for age = 1, 49 do sum = sum + (tonumber(redis.call('GET', KEYS[1] .. ':' .. (second - age))) or 0) end
      return sum + redis.call('INCR', KEYS[1] .. ':' .. second)`,
    budget: 1,
    perSecond: 20_000,
    request: (connection, index) => ({
      keys: [user(connection, 0)],
      args: [`${START_MS / 1000 + index}`],
    }),
  },
  lock: {
    source: "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 600000)",
    budget: 1,
    perSecond: 200_000,
    request: lock,
  },
  unlock: {
    source:
      "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return -1",
    budget: 1.5,
    perSecond: 200_000,
    after: ["lock"],
    request: lock,
  },
  "bullmq-add": {
    source: { module: "addStandardJob-9" },
    budget: 1.5,
    perSecond: 25_000,
    request: (connection, index) => ({
      keys: queueKeys(connection, "wait paused meta id completed delayed active events marker"),
      args: [
        pack([`bull:q${connection}:`, "", "mail", START_MS + index, ...Array(6).fill(null)]),
        `{"user":${index},"template":"welcome"}`,
        pack({ attempts: 0 }),
      ],
    }),
  },
  "bullmq-activate": {
    source: { module: "moveToActive-11" },
    budget: 1.5,
    perSecond: 25_000,
    after: ["bullmq-add"],
    request: (connection, index) => ({
      keys: queueKeys(connection, `${WORKER_KEYS} marker`),
      args: [`bull:q${connection}:`, `${START_MS + index}`, ACTIVE_OPTIONS],
    }),
  },
  "bullmq-finish": {
    source: { module: "moveToFinished-14" },
    budget: 1.5,
    perSecond: 25_000,
    after: ["bullmq-add", "bullmq-activate"],
    request: (connection, index) => ({
      keys: queueKeys(connection, `${WORKER_KEYS} completed ${index + 1} metrics:completed marker`),
      args: [
        `${index + 1}`,
        `${START_MS + index}`,
        "returnvalue",
        '"sent"',
        "completed",
        "0",
        `bull:q${connection}:`,
        FINISH_OPTIONS,
        "",
      ],
    }),
  },
};

/** Returns the text of each workload's script. */
export async function textsOf(names: readonly string[]): Promise<Map<string, string>> {
  const folder = mkdtempSync(join(tmpdir(), "dkv-bullmq-"));
  const texts = new Map<string, string>();
  try {
    if (names.some((name) => typeof SCRIPT_WORKLOADS[name]!.source !== "string")) {
      const fetched =
        await Bun.$`npm pack --silent --prefer-offline ${BULLMQ} && tar xzf *.tgz package/dist/esm/scripts`
          .cwd(folder)
          .quiet()
          .nothrow();
      if (fetched.exitCode !== 0)
        throw new SetupError(`npm cannot fetch ${BULLMQ}: choose other workloads with --only`);
    }
    for (const name of names) {
      const { source } = SCRIPT_WORKLOADS[name]!;
      if (typeof source === "string") texts.set(name, source);
      else {
        const exported = await import(
          join(folder, "package/dist/esm/scripts", `${source.module}.js`)
        );
        texts.set(name, Object.values<{ content: string }>(exported)[0]!.content);
      }
    }
    return texts;
  } finally {
    rmSync(folder, { recursive: true });
  }
}
