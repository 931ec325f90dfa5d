/** The loads of the benchmark of memory. All their clients are well-behaved, and each load has keys of its own. */
import { randomBytes } from "node:crypto";
import { LoadClient, type LoadCommand } from "./load-client.ts";

export interface LoadSetting {
  readonly port: number;
  readonly limitBytes: number;
  /** The most that one command or transaction may write (docs/sizing.md). */
  readonly writeBytesMax: number;
  /** Multiplies the number of clients. */
  readonly crowd: number;
  /** Called with the time of a write for which Redis would block all clients, too. */
  onAtomic?(ms: number): void;
}

export type Load = (setting: LoadSetting) => Promise<void>;

const MB = 1_000_000;
let noise = Buffer.alloc(0);

/** Returns the same bytes for the same length. */
function value(bytes: number): Buffer {
  if (noise.length < bytes)
    noise = Buffer.concat([noise, randomBytes(Math.ceil(bytes) - noise.length)]);
  return noise.subarray(0, bytes);
}

const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => make(index));

type Work = (client: LoadClient, index: number) => Promise<unknown>;

async function together({ port, crowd }: LoadSetting, count: number, work: Work): Promise<void> {
  const clients: LoadClient[] = [];
  try {
    while (clients.length < count * crowd) clients.push(await LoadClient.open(port));
    await Promise.all(clients.map(work));
  } finally {
    for (const client of clients) client.close();
  }
}

const alone = (setting: LoadSetting, work: Work) => together({ ...setting, crowd: 1 }, 1, work);

/** Sends `count` commands from 20 clients, in pipelines. */
function stream(setting: LoadSetting, count: number, make: (index: number) => LoadCommand) {
  let next = 0;
  return together(setting, 20, async (client) => {
    while (next < count) await client.ask(times(32, () => make(next++)));
  });
}

function readers(count: number, bytes: number, depth: number): Load {
  return async (setting) => {
    await alone(setting, (client) => client.ask([["SET", `page:${bytes}`, value(bytes)]]));
    const reads = times(depth, () => ["GET", `page:${bytes}`]);
    await together(setting, count, (client) => client.ask(reads, `$${bytes}`, 3000));
  };
}

/** The further clients of a crowd send their values with NX, so that the disk gets no more than without them. */
function writers(count: number, bytes: number, depth: number): Load {
  return (setting) =>
    together(setting, count, (client, index) => {
      const set = ["SET", `upload:${bytes}:${index % 40}`, value(bytes)];
      return index < count
        ? client.ask(
            times(depth, () => set),
            "+OK",
          )
        : client.ask([[...set, "NX"]]);
    });
}

const several: Load = (setting) =>
  together(setting, 16, async (client, index) => {
    const pairs = times(3, (at) => [`several:${index % 16}:${at}`, value(3 * MB)]);
    const condition = index < 16 ? [] : ["NX"];
    await client.ask([[["MSET", ...condition].join(""), ...pairs.flat()]]);
    await client.ask(
      [["MULTI"], ...pairs.map((pair) => ["SET", ...pair, ...condition]), ["EXEC"]],
      "*3",
    );
    await client.ask([["MGET", ...pairs.map(([key]) => key!)]], `*3\r\n$${3 * MB}`);
  });

const JOB_BYTES = [9000, 100_000, 500_000, 1.2 * MB, 2 * MB];
/** Moves a job as Laravel's queue does. */
const RESERVE =
  "local job = redis.call('lpop', KEYS[1]) redis.call('zadd', KEYS[2], 1, job) return {job, job}";

const queue: Load = async (setting) => {
  const count = Math.min(60, Math.ceil(60 / setting.crowd));
  const produce: Work = async (client, index) => {
    for (let job = 0; job < count; job++)
      await client.ask(
        [["LPUSH", "jobs", value(JOB_BYTES[(job + index) % JOB_BYTES.length]!)]],
        ":",
      );
  };
  const consume: Work = async (client, index) => {
    for (let job = 0; job < count; job++) {
      const start = await client.ask(
        [["BLMOVE", "jobs", `taken:${index}`, "RIGHT", "LEFT", "0"]],
        "$",
      );
      await client.ask(
        [["LREM", `taken:${index}`, "1", value(Number.parseInt(start.slice(1), 10))]],
        ":1",
      );
    }
  };
  await Promise.all([together(setting, 4, produce), together(setting, 4, consume)]);
};

const scripts: Load = (setting) =>
  together(setting, 8, async (client, index) => {
    const keys = [`queue:${index}`, `reserved:${index}`] as const;
    for (let job = 0; job < Math.min(20, 40 / setting.crowd); job++) {
      const body = value(JOB_BYTES[job % 4]!);
      await client.ask(
        [
          ["RPUSH", keys[0], body],
          ["EVAL", RESERVE, "2", ...keys],
        ],
        "*2",
      );
      await client.ask([["ZREM", keys[1], body]], ":1");
    }
  });

const longest: Load = (setting) =>
  together(setting, 1, async (client) => {
    const bytes = Math.floor(Math.min(setting.limitBytes / 8, setting.writeBytesMax));
    await client.ask(
      [
        ["SET", "longest", value(bytes)],
        ["GET", "longest"],
      ],
      `$${bytes}`,
    );
  });

const FILL =
  "for i = 1, tonumber(ARGV[2]) do redis.call('set', 'wide:' .. i, ARGV[1]) end return 1";

/** Single writes near their limit. */
const wide: Load = (setting) =>
  alone(setting, async (client) => {
    const count = Math.floor((0.85 * setting.writeBytesMax) / 1100);
    const text = "w".repeat(1000);
    const pairs = times(count, (index) => [`wide:${index}`, text]);
    await client.ask([["EVAL", FILL, "0", text, `${count}`]], ":1");
    await client.ask([["MULTI"], ...pairs.map((pair) => ["SET", ...pair]), ["EXEC"]], `*${count}`);
    await client.ask([["MSET", ...pairs.flat()]], "+OK");
    await client.ask(
      [
        ["DEL", "wide:hash", "wide:zset"],
        ["HSET", "wide:hash", ...pairs.slice(0, count / 5).flat()],
      ],
      ":",
    );
    await client.ask(
      [
        [
          "ZADD",
          "wide:zset",
          ...pairs.slice(0, count / 2).flatMap(([key], index) => [`${index}`, key!]),
        ],
      ],
      ":",
    );
    setting.onAtomic?.(client.longestMs);
  });

const scattered = (index: number): number => Math.imul(index, 0x9e3779b1) >>> 8;

const small: Load = (setting) =>
  stream(setting, 600_000 * Math.min(1, setting.crowd), (index) => {
    const name = `${scattered(index)}`;
    if (index % 4 === 0) return ["HSET", "small:hash", name, name];
    if (index % 4 === 1) return ["XADD", "small:stream", "*", "field", name.repeat(12)];
    return ["SET", `small:${name}`, name.repeat(12)];
  });

const collections: Load = async (setting) => {
  await alone(setting, async (client) => {
    for (let batch = 0; batch < 50; batch++) {
      const members = times(1000, (at) => [`${at}`, `member:${batch}:${at}`.padEnd(60, ".")]);
      await client.ask([["ZADD", "ranks", ...members.flat()]], ":");
    }
  });
  await together(setting, 8, async (client, index) => {
    await client.ask([["ZRANGE", "ranks", "0", "-1", "WITHSCORES"]], "*100000");
    if (index < 8)
      await client.ask([["ZUNIONSTORE", `ranks:${index}`, "2", "ranks", "ranks"]], ":50000");
  });
};

const STALL_MS = 3000;

function stalledUploads(count: number, bytes: number): Load {
  const set = () => ["SET", `stalled:${bytes}`, value(bytes), "NX"];
  return (setting) =>
    together(setting, count, (client) => client.stallAfter(bytes / 2, STALL_MS).ask([set()]));
}

function paused(count: number, commands: () => LoadCommand[]): Load {
  return (setting) => {
    let pause: Promise<unknown> | undefined;
    return together(setting, count, async (client) => {
      pause ??= client.ask([["CLIENT", "PAUSE", `${STALL_MS}`, "WRITE"]]);
      await pause;
      await client.ask(commands());
    });
  };
}

const blocked: Load = (setting) =>
  together(setting, 6, (client) => {
    const pairs = times(24, (at) => [`input:${at}`, value(0.5 * MB)]);
    return client.ask(
      [
        ["MSETNX", ...pairs.flat()],
        ["BLPOP", "result", `${STALL_MS / 1000}`],
      ],
      "*-1",
    );
  });

/** Clients that begin an upload or a download, and never finish it. */
const vanishing: Load = async (setting) => {
  await alone(setting, (client) => client.ask([["SET", "film", value(8 * MB)]]));
  await together(setting, 30, (client, index) => {
    const words = index % 2 === 0 ? ["GET", "film"] : ["SET", "film", value(8 * MB)];
    const reply = client.stallAfter(MB, 2 * STALL_MS).ask([words], "", 2 * STALL_MS);
    return Promise.race([reply, Bun.sleep(STALL_MS)]);
  });
};

/** A crowd of ten has 9,000 connections. */
const connections: Load = async (setting) => {
  await paused(900, () => times(64, () => ["INCR", "hits"]))(setting);
  await stalledUploads(900, 30_000)(setting);
  await readers(900, 10_000, 4)(setting);
};

export const LOADS = {
  "get-8mb": readers(50, 8 * MB, 2),
  "get-900kb": readers(200, 900_000, 2),
  "get-10kb": readers(100, 10_000, 200),
  "set-8mb": writers(40, 8 * MB, 2),
  "set-900kb": writers(300, 900_000, 2),
  several,
  queue,
  scripts,
  longest,
  wide,
  small,
  collections,
  "slow-uploads": stalledUploads(60, 900_000),
  paused: paused(400, () => [["SET", "paused", value(200_000), "NX"]]),
  blocked,
  vanishing,
  connections,
} satisfies Record<string, Load>;

const CACHED_PREFIX = "cached:";
const CACHED_BYTES = 2000;
const cachedKey = (index: number): string => CACHED_PREFIX + `${index}`.padStart(12, "0");
const cachedCount = ({ limitBytes, crowd }: LoadSetting): number =>
  (0.5 * limitBytes * Math.min(1, crowd)) / CACHED_BYTES;

/** Writes more data than the caches hold. */
export const writeCached: Load = (setting) =>
  stream({ ...setting, crowd: 1 }, cachedCount(setting), (index) => [
    "SET",
    cachedKey(index),
    value(CACHED_BYTES),
  ]);

export const fillCaches: Load = (setting) =>
  stream({ ...setting, crowd: 1 }, cachedCount(setting), (index) => ["GET", cachedKey(index)]);
