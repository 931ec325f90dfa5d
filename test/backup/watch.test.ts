/** What commands and INFO show of a backup, with an archiver and a writer that the test plays. watch.long.ts has real ones. */
import { expect, test } from "bun:test";
import { BackupWatch, watchBackup } from "../../src/app/node/backup-watch.ts";
import type { AskProgress } from "../../src/backup/archiver/repository-trials.ts";
import type { ClusterContext } from "../../src/execution/cluster-context.ts";
import { run } from "../migration/export/export-support.ts";
import { imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { until } from "../support/dkv-cluster.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

class PlayedArchiver {
  readonly status = {
    ...{ isArchiving: true, restorableMs: 0, oldestMs: 0, baseMs: 0, verifiedMs: 0 },
    ...{ archivedIndex: 0, pendingBytes: 0, sentBytes: 0, failures: 0, gaps: 0, bases: 0 },
    isTakingBase: false,
    lastError: undefined as string | undefined,
    ...{ line: undefined, lacksBase: false, isDisputed: false },
    trial: { outcome: "ok" as const, id: "", error: "" },
  };
  archivedIndex = 0;
  readonly calls: { name: string; resolve(): void; reject(error: Error): void }[] = [];
  readonly archiveNow = () => this.#call("log");
  readonly takeBase = () => this.#call("base");
  readonly adopt = () => this.#call("adopt");
  readonly tryNow = () => this.#call("trial");
  askProgress!: AskProgress;

  compareWithWriter(ask: AskProgress): void {
    this.askProgress = ask;
  }

  #call(name: string): Promise<void> {
    return new Promise((resolve, reject) => this.calls.push({ name, resolve, reject }));
  }

  async next() {
    await until("the archiver is called", async () => this.calls.length > 0);
    return this.calls.shift()!;
  }
}

test("SAVE and BGSAVE wait for the repository, and its failure stops no write", async () => {
  const node = await new StartingNode(imageOf({}), ["--appendfsync", "no"]).start();
  const { port, server } = node;
  const info = async () => `${await run(port, "INFO persistence")}`;
  expect(await run(port, "BGSAVE BASE")).toEqual(["-ERR syntax error"]);
  expect(await info()).not.toContain("backup");
  const archiver = new PlayedArchiver();
  watchBackup(archiver, server.context);

  const busy = "-ERR Background save already in progress";
  const replies = await run(port, "SET a 1", "BGSAVE BASE", "BGSAVE", "SAVE", "LASTSAVE");
  expect(replies).toEqual(["OK", "Background saving started", busy, busy, 0]);
  const base = await archiver.next();
  const { store } = server.context;
  expect(store.log.durableIndex).toBe(store.log.newestIndex);
  expect(await info()).toMatch(/since_last_save:[1-9].*bgsave_in_progress:1.*backup_behind:1/s);
  base.reject(new Error("503\nagain"));
  await until("the save has ended", async () => (await info()).includes("bgsave_in_progress:0"));
  expect(await info()).toMatch(/bgsave_status:err.*backup_error:503 again\r/s);

  const failing = run(port, "SAVE", "SET b 2");
  (await archiver.next()).reject(new Error("away"));
  expect(await failing).toEqual(["-ERR cannot save: away", "OK"]);

  const saving = run(port, "SAVE", "LASTSAVE");
  const log = await archiver.next();
  archiver.status.restorableMs = node.clock.wallMs();
  archiver.archivedIndex = store.log.newestIndex;
  log.resolve();
  expect(await saving).toEqual(["OK", Math.floor(archiver.status.restorableMs / 1000)]);
  expect(await info()).toMatch(/since_last_save:0.*bgsave_status:ok.*backup_behind:0/s);
  expect([base.name, log.name]).toEqual(["base", "log"]);

  archiver.status.restorableMs = node.clock.wallMs() - 301_000;
  expect(await info()).toContain("backup_behind:1");
  await run(port, "CONFIG SET backup-interval 1h");
  expect(await info()).toContain("backup_behind:0");

  await run(port, "BGSAVE");
  await archiver.next();
  await node.stop();
  expect(server.context.saves.isRunning).toBe(false);
});

function replica() {
  const clock = new SimulatedClock(1_000_000_000);
  const archiver = new PlayedArchiver();
  archiver.status.isArchiving = false;
  const writer = { fields: undefined as string | undefined };
  const replication = { isServing: false };
  const set = { id: "a", epoch: 1 };
  const askWriter = async (command: string) =>
    command === "BGSAVE"
      ? "+started"
      : writer.fields && `rdb_saves:0 ${writer.fields}`.replaceAll(" ", "\r\n");
  const cluster = {
    replication,
    others: { askWriter, writerIndex: async () => 5 },
    topology: { value: { setOf: () => set } },
  };
  const watch = new BackupWatch(archiver, { clock, cluster: cluster as unknown as ClusterContext });
  const hear = async (fields: string | undefined, ms = 2000) => {
    writer.fields = fields;
    clock.advance(ms);
    await Bun.sleep(0);
    return watch.report!;
  };
  return { clock, archiver, replication, set, watch, hear };
}

test("a replica keeps its writer's newest moment through a failover, and never advances it", async () => {
  const { archiver, replication, hear } = replica();
  const told = (seconds: number) =>
    `backup_archiving:1 backup_restorable_time:${seconds} backup_error:`;
  expect(await hear(told(7))).toMatchObject({ restorableMs: 7000, error: "", isArchiving: false });
  expect(await hear(told(0))).toMatchObject({ restorableMs: 7000, error: "" });
  expect((await hear(undefined, 60_000)).error).toContain("does not answer");
  expect((await hear("loading:0")).error).toContain("has no backup-to");
  replication.isServing = archiver.status.isArchiving = true;
  expect(await hear(undefined)).toMatchObject({ restorableMs: 7000, error: "", isArchiving: true });
});

test("a replica reports its own problem with the repository, after that of its writer", async () => {
  const { archiver, hear } = replica();
  archiver.status.trial.error = "own";
  expect((await hear("backup_archiving:1 backup_error:")).error).toBe("own");
  expect((await hear("backup_archiving:1 backup_error:told")).error).toBe("told");
});

test.each([
  ["no repository", "no repository"],
  ["", undefined],
])("a replica's save repeats a trial that has failed, and then has %p", async (error, problem) => {
  const { archiver, watch, hear } = replica();
  const told = "backup_archiving:1 rdb_bgsave_in_progress:0 backup_archived_frame:5 backup_error:";
  archiver.status.trial.error = "earlier";
  await hear(told);
  const saving = watch.save("log");
  await hear(told);
  await hear(told);
  const trial = await archiver.next();
  archiver.status.trial.error = error;
  trial.resolve();
  expect([trial.name, await saving]).toEqual(["trial", problem]);
});

test.each([
  [5, 1, undefined],
  [4, 1, "the primary has changed: try again"],
  // The new writer has the log, and may still lack a base.
  [5, 2, "the primary has changed: try again"],
])(
  "a replica's save at frame 5 ends with frame %d in epoch %d: %s",
  async (frame, epoch, problem) => {
    const { set, watch, hear } = replica();
    const told = (busy: number) =>
      `backup_archiving:1 rdb_bgsave_in_progress:${busy} backup_archived_frame:${frame} backup_error:`;
    await hear(told(1));
    const saving = watch.save("log");
    await hear(told(1));
    await hear(told(1));
    set.epoch = epoch;
    await hear(told(0));
    expect(await saving).toBe(problem);
  },
);

test("a log whose clock is ahead does not keep the alarm silent", async () => {
  const { clock, archiver, hear } = replica();
  archiver.status.restorableMs = clock.wallMs() + 86_400_000;
  await hear(undefined);
  const { restorableMs } = await hear(undefined, 400_000);
  expect(clock.wallMs() - restorableMs).toBe(400_000);
});

test("a replica's trial looks for the writer's frame only if the writer names a line with a base", async () => {
  const { archiver, hear } = replica();
  const progressAt = async (fields: string) => {
    await hear(`backup_archiving:1 backup_archived_frame:7 ${fields}`);
    return await archiver.askProgress("h");
  };
  expect(await progressAt("backup_repository:r backup_line:l backup_lacks_base:0")).toEqual({
    repositoryId: "r",
    line: { history: "h", set: "a", line: "l" },
    index: 7,
  });
  for (const fields of [
    "backup_line:l backup_lacks_base:1",
    "backup_line: backup_lacks_base:0",
    "",
  ])
    expect(await progressAt(fields)).toBeUndefined();
});
