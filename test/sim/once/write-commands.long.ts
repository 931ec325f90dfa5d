/** Each write command of the table is forwarded while its writer dies, and sent to a writer that is deposed. Data and reply equal those of one undisturbed run. */
import { expect, test } from "bun:test";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import { Stage } from "./stage.ts";
import { type BatchOptions, WriteBatch } from "./write-batch.ts";
import { EXCEPTIONS, needsOwnBatch, WRITES } from "./write-cases.ts";

const SEED = Number(process.env["DKV_TEST_SIM_SEED"] ?? 1);
const TIMEOUT_MS = 24 * 3_600_000;
const EXCEPTED = Object.values(EXCEPTIONS).flat();
const TESTED = WRITES.filter(({ name }) => !EXCEPTED.includes(name));
const SHARED = TESTED.filter((spec) => !needsOwnBatch(spec));
const KEYED = SHARED.filter(({ hasKeys }) => hasKeys);
const JOBS = [
  "del O > sunionstore O K",
  "zunionstore O 2 K O",
  "zpopmin K 4100",
  "zremrangebyrank K 1 4150",
];

/** The pool has room for all writes of a batch, since none may wait for a commit. Smaller segments would log only shorter replies. */
function batchOf(mode: ClusterMode, options?: BatchOptions): WriteBatch {
  const store = { segmentBytes: 2048 * 1024, segmentCount: 4, cacheBytes: 1024 * 1024 };
  const stage = new Stage({
    seed: SEED,
    mode,
    adjust: (swarm) => ({
      ...swarm,
      turnMicros: 20,
      store: { ...swarm.store, ...store },
      // The replicas get all frames of a job without acknowledging one.
      replication: { ...swarm.replication, windowFramesMax: 16_384 },
    }),
  });
  return new WriteBatch(stage, options);
}

test("Each exception is a write command", () => {
  expect(TESTED.length).toBe(WRITES.length - EXCEPTED.length);
});

/** MIGRATE finds no key, so it makes no connection. */
const BEYOND_UNIT: Readonly<Record<string, string[]>> = {
  migrate: ["migrate 127.0.0.1 0 none 0 1"],
  replicaof: ["replicaof no one"],
  slaveof: ["slaveof no one"],
  exec: ["multi", "incr count", "slowlog reset", "exec"],
};

test(
  "A command that acts beyond its unit is not repeated, and its unknown outcome is counted",
  () => {
    const stage = new Stage({ seed: SEED, mode: "plain" });
    const { spare } = stage;
    const writer = stage.writerOf("count");
    const names = WRITES.filter((spec) => spec.actsBeyondUnit && !spec.name.includes("|"));
    const lines = [...names.map(({ name }) => BEYOND_UNIT[name]!), BEYOND_UNIT["exec"]!];
    const links = stage.connect(spare, lines.length, false);
    writer.holdRequests();
    const exchanges = lines.map((each, at) =>
      stage.send(
        links[at]!,
        each.map((line) => line.split(" ")),
      ),
    );
    stage.pass(50);
    stage.kill(writer);
    for (const exchange of exchanges)
      expect(stage.repliesOf(exchange).at(-1)!.outcome).toBe("unknown");
    expect(spare.unknownOutcomes).toBe(lines.length);
    expect(stage.ask(stage.connect(spare)[0]!, [["GET", "count"]])[0]!.value).toBeNull();
  },
  TIMEOUT_MS,
);

test.each<[string, ClusterMode, BatchOptions, CommandSpec[]]>([
  ["in a plain cluster", "plain", {}, SHARED],
  ["with RESP3, in another database", "plain", { protocol: 3, database: 5 }, KEYED],
  [
    "in a transaction of a sharded cluster",
    "sharded",
    { isInTransaction: true },
    KEYED.filter(({ name }) => name !== "move"),
  ],
])(
  "Each forwarded write runs once and gets its reply %s",
  (_, mode, options, specs) => {
    const batch = batchOf(mode, options);
    expect(batch.faultsOf(specs.map((spec) => batch.cases.of(spec)))).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "Each write of a deposed writer's own client gets its reply, or is refused and has changed nothing",
  () => {
    const batch = batchOf("plain", { isDirect: true });
    const large = batch.cases.written("set K <300000bytes> > getdel K");
    expect(batch.faultsOf([...SHARED.map((spec) => batch.cases.of(spec)), large])).toEqual([]);
    const specs = TESTED.filter(needsOwnBatch);
    expect(specs.flatMap((spec) => batch.faultsOf([batch.cases.of(spec)]))).toEqual([]);
    const jobs = batchOf("plain", { isDirect: true, size: "large", types: ["set", "sortedset"] });
    expect(jobs.faultsOf(JOBS.map((line) => jobs.cases.written(line, "large")))).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "Each forwarded write of all keys or libraries runs once and gets its reply",
  () => {
    const batch = batchOf("plain");
    const specs = TESTED.filter(needsOwnBatch);
    expect(specs.flatMap((spec) => batch.faultsOf([batch.cases.of(spec)]))).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "A forwarded job runs once and gets its reply",
  () => {
    const batch = batchOf("plain", { size: "large", types: ["set", "sortedset"] });
    expect(batch.faultsOf(JOBS.map((line) => batch.cases.written(line, "large")))).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "Long requests and replies run once; beyond 192 KiB a lost reply only says that its command has run",
  () => {
    const batch = batchOf("plain");
    expect(batch.faultsOf([batch.cases.written("append K <300000bytes>")])).toEqual([]);
    const lines = [
      "set K <40000bytes> > getset K 1",
      "lpush K <150000bytes> > lpop K",
      "set K <300000bytes> > getdel K",
    ];
    expect(batch.faultsOf(lines.map((line) => batch.cases.written(line)))).toEqual([
      expect.stringMatching(
        /^getdel \S+, between commit and reply: reply "-ERR the command has run/,
      ),
    ]);
  },
  TIMEOUT_MS,
);
