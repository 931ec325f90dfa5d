/**
 * A probe for each shared directive: a value, and how a client sees its effect. shared-directives.long.ts sets all values at a
 * replica, hands over to the third node, and runs the probes there in this order. Each probe fails with the value of the nodes' files.
 */
import { expect } from "bun:test";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { DirectiveName } from "../../../src/config/directives.ts";
import { segmentFileName } from "../../../src/wal/segment.ts";
import { field } from "../../support/cluster-view.ts";
import { type ClusterProcess, until } from "../../support/dkv-cluster.ts";
import {
  askEach,
  encodeRequest,
  nextValue,
  RawConnection,
  silentClient,
} from "../../support/raw-connection.ts";
import { redisCommand, startServer } from "../../support/server-process.ts";

export interface ProbedSet {
  readonly primary: ClusterProcess;
  readonly replicas: readonly ClusterProcess[];
}

interface Probe {
  readonly value: string;
  /** Runs at the first primary, before the handover. */
  prepare?(set: ProbedSet): Promise<unknown>;
  check(set: ProbedSet): Promise<unknown>;
}

/** The nodes start with these, where a default would hide an effect. */
export const PROBED_FLAGS =
  `--busy-reply-threshold 0 --latency-tracking no --search-timeout 1 --backup-interval 1d --lfu-decay-time 0
  --cluster-quorum-timeout 600000 --cluster-writer-timeout 60000 --cluster-lease 3000`.split(/\s+/);

/** Commands end with `;`, and `·` is a space within a word. */
const commandsOf = (script: string) =>
  script.split(";").map((line) =>
    line
      .trim()
      .split(" ")
      .map((word) => word.replaceAll("·", " ")),
  );

/** Returns the last reply as text. */
async function ask({ primary }: ProbedSet, script: string): Promise<string> {
  const commands = commandsOf(script);
  const reply = (await primary.pipeline(commands))[commands.length - 1];
  return reply === undefined ? "(closed)" : `${reply}`;
}

const repeated = (count: number, text: (at: number) => string, between = " ") =>
  Array.from({ length: count }, (_, at) => text(at)).join(between);

const untilSays = (set: ProbedSet, script: string, pattern: RegExp) =>
  until(`${script} gives ${pattern}`, async () => pattern.test(await ask(set, script)));

function answers(value: string, script: string, expected: string | RegExp): Probe {
  return {
    value,
    async check(set) {
      const reply = await ask(set, script);
      if (typeof expected === "string") expect(reply).toBe(expected);
      else expect(reply).toMatch(expected);
    },
  };
}

function withConnection(
  value: string,
  check: (set: ProbedSet, connection: RawConnection) => Promise<unknown>,
): Probe {
  return {
    value,
    async check(set) {
      const connection = await RawConnection.open(set.primary.port);
      await check(set, connection).finally(() => connection.close());
    },
  };
}

/** Several probes read one outcome. */
function once<T>(run: (set: ProbedSet) => Promise<T>): (set: ProbedSet) => Promise<T> {
  let outcome: Promise<T> | undefined;
  return (set) => (outcome ??= run(set));
}

const numberOf = async ({ primary }: ProbedSet, name: string) =>
  Number(await field(primary, "everything", name));

/** Returns a text that compression leaves at least `bytes` of. */
const noise = (bytes: number) => randomBytes(bytes).toString("base64");

/** Each second a sixtieth of the counters loses one. */
async function seesDecay(set: ProbedSet): Promise<void> {
  const keys = Array.from({ length: 200 }, (_, at) => `idle:${at}`);
  await set.primary.pipeline(keys.map((key) => ["SET", key, "1"]));
  await until("a new key's counter falls below 5", async () => {
    const counts = await set.primary.pipeline(keys.map((key) => ["OBJECT", "FREQ", key]));
    return counts.some((count) => typeof count === "number" && count < 5);
  });
}

/** With one sample, victims are among the half of the keys that expires first. With the default of five it is a sixth. */
async function seesWideEviction(set: ProbedSet): Promise<void> {
  const { primary } = set;
  const ranks = 100;
  const keys: string[] = [];
  await ask(set, "CONFIG SET maxmemory-policy volatile-ttl max-data 4mb");
  await until("keys are evicted", async () => {
    const first = keys.length;
    for (let rank = 0; rank < ranks; rank++) keys.push(`page:${first + rank}`);
    await primary.pipeline(
      keys.slice(first).map((key, rank) => ["SET", key, noise(2000), "EX", `${(rank + 1) * 3600}`]),
    );
    return (await numberOf(set, "evicted_keys")) > ranks;
  });
  await ask(set, "CONFIG SET maxmemory-policy allkeys-lfu max-data 100mb");
  const found = await primary.pipeline(keys.map((key) => ["EXISTS", key]));
  const highest = Math.max(...found.map((count, at) => (count === 0 ? at % ranks : 0)));
  expect(highest).toBeGreaterThan(0.4 * ranks);
}

const encoding = (value: string, write: string, expected: string) =>
  answers(value, `DEL e; ${write}; OBJECT ENCODING e`, expected);
const OF_DATA = {
  "redis-compatibility": answers("7.4", "INFO server", /redis_version:7\.4/),
  "locale-collate": answers("en_US.UTF-8", "RPUSH names B a; SORT names ALPHA", "a,B"),
  "hash-max-listpack-entries": encoding("2", "HSET e a 1 b 1 c 1", "hashtable"),
  "hash-max-listpack-value": encoding("20", `HSET e a ${"x".repeat(21)}`, "hashtable"),
  "set-max-intset-entries": encoding("2", "SADD e 1 2 3", "listpack"),
  "set-max-listpack-entries": encoding("3", "SADD e a b c d", "hashtable"),
  "set-max-listpack-value": encoding("2", "SADD e abc", "hashtable"),
  "zset-max-listpack-entries": encoding("2", "ZADD e 1 a 1 b 1 c", "skiplist"),
  "zset-max-listpack-value": encoding("2", "ZADD e 1 abc", "skiplist"),
  "list-max-listpack-size": encoding("2", "RPUSH e a b c", "quicklist"),
  "hll-sparse-max-bytes": answers("0", "PFADD visits a; STRLEN visits", "12304"),
  "stream-idmp-duration": answers(
    "77",
    "XADD timed IDMP p i * a 1; XINFO STREAM timed",
    /idmp-duration\W+77/,
  ),
  "stream-idmp-maxsize": answers(
    "7",
    "XADD sized IDMP p i * a 1; XINFO STREAM sized",
    /idmp-maxsize\W+7/,
  ),
  "stream-node-max-entries": answers(
    "4",
    `${repeated(10, () => "XADD short * a 1", ";")}; XTRIM short MAXLEN ~ 5`,
    "4",
  ),
  "stream-node-max-bytes": answers(
    "1000",
    `${repeated(10, () => `XADD wide * a ${"x".repeat(300)}`, ";")}; XTRIM wide MAXLEN ~ 5`,
    "3",
  ),
  "proto-max-bulk-len": answers("2mb", "SETRANGE long 3000000 x", /exceeds maximum allowed size/),
  "maxmemory-policy": answers("allkeys-lfu", "SET used 1; OBJECT FREQ used", /^\d+$/),
  "lfu-log-factor": answers(
    "0",
    `${repeated(60, () => "GET used", ";")}; OBJECT FREQ used`,
    /^[3-9]\d$/,
  ),
  "lfu-decay-time": { value: "1", check: seesDecay },
  "max-data": answers("100mb", "INFO everything", /data_limit_bytes:104857600\b/),
  "maxmemory-samples": { value: "1", check: seesWideEviction },
};

const newSeries = (value: string, expected: RegExp) =>
  answers(value, "DEL new; TS.CREATE new; TS.INFO new", expected);
const OF_SERIES_AND_FILTERS = {
  "ts-compaction-policy": answers("max:1M:0d", "TS.ADD heat 0 20; EXISTS heat_MAX_60000", "1"),
  "ts-duplicate-policy": answers("last", "TS.ADD heat 0 30; TS.GET heat", "0,30"),
  "ts-retention-policy": newSeries("77000", /retentionTime,77000,/),
  "ts-encoding": newSeries("uncompressed", /chunkType,uncompressed,/),
  "ts-chunk-size-bytes": newSeries("128", /chunkSize,128,/),
  "ts-ignore-max-time-diff": newSeries("5", /ignoreMaxTimeDiff,5,/),
  "ts-ignore-max-val-diff": newSeries("0.5", /ignoreMaxValDiff,0.5\b/),
  "cf-initial-size": answers("64", "CF.ADD c1 a; CF.DEBUG c1", / buckets:(16|32) /),
  "cf-bucket-size": answers("4", "CF.ADD c2 a; CF.DEBUG c2", /bktsize:4 /),
  "cf-max-iterations": answers("7", "CF.ADD c3 a; CF.DEBUG c3", /max_iterations:7 /),
  "cf-expansion-factor": answers("2", "CF.ADD c4 a; CF.DEBUG c4", /expansion:2/),
  "cf-max-expansions": answers("1", "CF.ADD c5 a; CF.ADD c5 b", /Maximum expansions/),
  "bf-initial-size": answers("1000", "BF.ADD seen a; BF.INFO seen CAPACITY", "1000"),
  "bf-expansion-factor": answers("5", "BF.INFO seen EXPANSION", "5"),
  "bf-error-rate": answers("0.000001", "BF.INFO seen SIZE", /^3\d{3}$/),
};

const indexed = once(async (set) => {
  await ask(
    set,
    "FT.CREATE shop PREFIX 1 item: SCHEMA name TEXT; FT.CREATE many PREFIX 1 row: SCHEMA n NUMERIC",
  );
  await ask(set, "HSET item:1 name red·boots; HSET item:2 name blue·boots; HSET item:3 name hat");
  await ask(
    set,
    repeated(1000, (at) => `HSET row:${at} n ${at}`, ";"),
  );
  await untilSays(set, "FT.INFO shop", /,indexing,0,/);
  await untilSays(set, "FT.INFO many", /,indexing,0,/);
});
function finds(value: string, script: string, expected: string | RegExp): Probe {
  const probe = answers(value, script, expected);
  return { value, check: (set) => indexed(set).then(() => probe.check(set)) };
}
const CURSOR = "FT.AGGREGATE shop * TIMEOUT 0 WITHCURSOR COUNT 1";
const OF_SEARCH = {
  "search-default-dialect": finds("2", "FT.SEARCH shop -red·boots NOCONTENT TIMEOUT 0", "1,item:2"),
  "search-default-scorer": finds(
    "dismax",
    "FT.SEARCH shop hat NOCONTENT WITHSCORES TIMEOUT 0",
    "1,item:3,1",
  ),
  "search-bm25std-tanh-factor": finds(
    "10000",
    "FT.SEARCH shop hat NOCONTENT WITHSCORES SCORER BM25STD.TANH TIMEOUT 0",
    /^1,item:3,0\.0001/,
  ),
  "search-timeout": finds(
    "0",
    "FT.AGGREGATE many * LOAD * GROUPBY 1 @n GROUPBY 0 REDUCE COUNT 0 AS c",
    "1,c,1000",
  ),
  "search-min-prefix": finds("3", "FT.SEARCH shop bo*|hat* NOCONTENT TIMEOUT 0", "1,item:3"),
  "search-max-search-results": finds(
    "2",
    "FT.SEARCH shop * NOCONTENT TIMEOUT 0",
    /^3,item:\d,item:\d$/,
  ),
  "search-max-aggregate-results": finds(
    "2",
    "FT.AGGREGATE shop * LIMIT 0 3",
    "-LIMIT exceeds maximum of 2",
  ),
  "search-index-cursor-limit": finds("1", `${CURSOR}; ${CURSOR}`, /INDEX_CURSOR_LIMIT of 1 /),
  "search-cursor-max-idle": {
    value: "5000",
    check: (set: ProbedSet) => untilSays(set, "FT.INFO shop", /,index_total,0\b/),
  },
};

const OF_STATISTICS = {
  "slowlog-log-slower-than": answers("0", "ECHO a; SLOWLOG GET 3", /ECHO,a,/),
  "slowlog-max-len": answers("3", "ECHO a; ECHO b; ECHO c; ECHO d; SLOWLOG LEN", "3"),
  "slowlog-entry-max-argc": answers(
    "3",
    "MGET a b c; SLOWLOG GET 3",
    /MGET,a,\.\.\. \(2 more arguments\)/,
  ),
  "slowlog-entry-max-string-len": answers(
    "4",
    "ECHO abcdef; SLOWLOG GET 3",
    /ECHO,abcd\.\.\. \(2 more bytes\)/,
  ),
  "latency-monitor-threshold": answers(
    "1",
    "EVAL for·i=1,3e6·do·end 0; LATENCY LATEST",
    /command,/,
  ),
  "latency-tracking": answers("yes", "ECHO a; LATENCY HISTOGRAM echo", /histogram_usec,\d/),
  "latency-tracking-info-percentiles": answers("42", "INFO latencystats", /:p42=/),
  "acllog-max-len": answers("1", "AUTH first x; AUTH second x; ACL LOG", /^(?!.*first).*second/s),
};

const OF_CONNECTIONS = {
  "acl-pubsub-default": answers(
    "allchannels",
    "ACL SETUSER listener; ACL GETUSER listener",
    /channels,&\*/,
  ),
  "client-query-buffer-limit": answers(
    "1mb",
    `MSET ${repeated(400, (at) => `k${at} ${"x".repeat(5000)}`)}`,
    /too big request/,
  ),
  "tracking-table-max-keys": withConnection("1", async (set, tracker) => {
    await askEach(tracker, commandsOf("HELLO 3; CLIENT TRACKING ON; MGET a b c"));
    await untilSays(set, "INFO stats", /tracking_total_keys:1\b/);
  }),
  timeout: withConnection("5", async (_, idle) => expect(await idle.closes(60_000)).toBe(true)),
  "notify-keyspace-events": withConnection("Kl", async (set, listener) => {
    await askEach(listener, commandsOf("SUBSCRIBE __keyspace@0__:queue"));
    await ask(set, "RPUSH queue a; PUBLISH __keyspace@0__:queue end");
    expect(`${await nextValue(listener)}`).toEndWith(",rpush");
  }),
  "busy-reply-threshold": withConnection("2000", async (set, runner) => {
    runner.send(encodeRequest(["EVAL", "while true do end", "0"]));
    try {
      await untilSays(set, "GET a", /^-BUSY/);
    } finally {
      await ask(set, "SCRIPT KILL");
    }
    await nextValue(runner);
  }),
  "client-output-buffer-limit": {
    value: "pubsub 64kb 0 0",
    async check(set: ProbedSet) {
      const silent = await silentClient(set.primary.port, encodeRequest(["SUBSCRIBE", "news"]));
      await untilSays(set, "PUBSUB NUMSUB news", /,1$/);
      // 24 MB fill the sockets, and stay below the default limit.
      await ask(
        set,
        repeated(240, () => `PUBLISH news ${"x".repeat(100_000)}`, ";"),
      );
      await untilSays(set, "INFO stats", /client_output_buffer_limit_disconnections:1/).finally(
        () => silent.terminate(),
      );
    },
  },
};

/** Follows a Redis that needs a user, and has a key in a database that dkv lacks. */
const follows = once(async (set) => {
  const flags = ["--databases", "32", "--repl-diskless-sync-delay", "0"];
  const redis = await startServer((port, directory) => [
    ...redisCommand(port, directory),
    ...flags,
  ]);
  const connection = await RawConnection.open(redis.port);
  try {
    await askEach(
      connection,
      commandsOf(
        "SET followed 1; SELECT 20; SET far 1; ACL SETUSER copier on >hush +@all; ACL SETUSER default off",
      ),
    );
    expect(await ask(set, `FLUSHALL; REPLICAOF 127.0.0.1 ${redis.port}`)).toBe("OK");
    await untilSays(set, "GET followed", /^1$/);
  } finally {
    await ask(set, "REPLICAOF NO ONE");
    connection.close();
    await redis.stop();
  }
});

/** Returns the reply to a read while both replicas are stopped. The lease is still valid when it arrives. */
const withoutQuorum = once(async (set) => {
  for (const replica of set.replicas) replica.signal("SIGSTOP");
  try {
    return await ask(set, "GET a");
  } finally {
    for (const replica of set.replicas) replica.signal("SIGCONT");
  }
});
/** The read ends its connection only if all of these directives apply. */
function endsRead(value: string): Probe {
  return {
    value,
    check: async (set) => expect(await withoutQuorum(set)).toMatch(/closed/),
  };
}

/** Resolves when a new base backup is in the repository. */
async function takeBase(set: ProbedSet): Promise<void> {
  await untilSays(set, "BGSAVE BASE", /started/);
  await untilSays(set, "INFO persistence", /rdb_bgsave_in_progress:0/);
}

/** A primary prunes when its term begins, and then once an hour. So the first one leaves a base that is no longer needed. */
function prunes(): Probe {
  let firstSecond = 0;
  return {
    value: "1s",
    async prepare(set) {
      await untilSays(set, "INFO everything", /backup_verified_time:[1-9]/);
      const passes = (second: number) =>
        until("the repository has later writes", async () => {
          await ask(set, "INCR ticks; SAVE");
          return (await numberOf(set, "backup_restorable_time")) > second;
        });
      firstSecond = await numberOf(set, "backup_oldest_time");
      await passes(firstSecond);
      // The two newest bases always stay.
      for (const _ of [0, 1]) await fill(set, "kept:", 1).then(() => takeBase(set));
      await passes((await numberOf(set, "backup_base_time")) + 2);
      expect(await numberOf(set, "backup_oldest_time")).toBe(firstSecond);
    },
    check: (set) =>
      until(
        "the first base is deleted",
        async () => (await numberOf(set, "backup_oldest_time")) > firstSecond,
      ),
  };
}

/** A transfer has the bytes of four seconds, and a busy machine only makes it slower. The default rates are a hundred times as high. */
const RATE = 512 * 1024;
const VALUE_BYTES = 8192;
const TRANSFER_MS_MIN = 3000;
const fill = (set: ProbedSet, prefix: string, count: number) =>
  set.primary.pipeline(
    Array.from({ length: count }, (_, at) => ["SET", prefix + at, noise(VALUE_BYTES)]),
  );

async function seesSlowBase(set: ProbedSet): Promise<void> {
  await ask(set, "FLUSHALL");
  await fill(set, "archived:", (4 * RATE) / VALUE_BYTES);
  const startMs = performance.now();
  await takeBase(set);
  expect(performance.now() - startMs).toBeGreaterThan(TRANSFER_MS_MIN);
}

/** A replica comes back without its data. REQUIRES: seesSlowBase() has left tables. */
async function seesSlowCopy(set: ProbedSet): Promise<void> {
  const replica = set.replicas[0]!;
  const firstFile = join(set.primary.directory, "wal", segmentFileName(1));
  await until("the log no longer reaches back to its start", async () => !existsSync(firstFile));
  await replica.stop();
  rmSync(replica.directory, { recursive: true });
  mkdirSync(replica.directory);
  const copies = await numberOf(set, "sync_full");
  let beforeMs = performance.now();
  replica.launch();
  await until("the copy begins", async () => {
    const askedMs = performance.now();
    if ((await numberOf(set, "sync_full")) > copies) return true;
    beforeMs = askedMs;
    return false;
  });
  await untilSays(set, "INFO dkv", /^(?!.*cluster_checkpoint_to:).*cluster_commit_frame/s);
  expect(performance.now() - beforeMs).toBeGreaterThan(TRANSFER_MS_MIN);
  await untilSays(set, "INFO dkv", /(kind=member,state=online.*){2}/s);
}

const OF_THE_PRIMARY = {
  "backup-interval": {
    value: "200ms",
    async check(set: ProbedSet) {
      const archived = async () =>
        /backup_archived_frame:(\d+)/.exec(await ask(set, "INFO everything"))![1];
      for (let round = 0; round < 3; round++) {
        const before = await archived();
        await ask(set, "INCR rounds");
        await until("the write is in the repository", async () => (await archived()) !== before);
      }
    },
  },
  "backup-log-max": answers("1gb", "INFO everything", /backup_log_max_bytes:1073741824\b/),
  "backup-keep": prunes(),
  "backup-rate": { value: `${RATE}`, check: seesSlowBase },
  "cluster-checkpoint-rate": { value: `${RATE}`, check: seesSlowCopy },
  masteruser: { value: "copier", check: follows },
  masterauth: { value: "hush", check: follows },
  "import-skip": { value: "databases", check: follows },
  "read-mode": endsRead("quorum"),
  "cluster-quorum-timeout": endsRead("8000"),
  "cluster-write-in-doubt": endsRead("close"),
};

/** Their probe needs redis-server. */
export const NEED_REDIS = ["masteruser", "masterauth", "import-skip"];

export const PROBES: Readonly<Partial<Record<DirectiveName, Probe>>> = {
  ...OF_DATA,
  ...OF_SERIES_AND_FILTERS,
  ...OF_SEARCH,
  ...OF_STATISTICS,
  ...OF_CONNECTIONS,
  ...OF_THE_PRIMARY,
};
