/**
 * A plain set at its defaults takes a growing data set from stock ioredis, through all three nodes. It must have no failover and
 * no error. Then its primary is killed amid writes, and every acknowledged write is read back.
 */

import { readFileSync } from "node:fs";
import { Redis } from "ioredis";
import { command, info } from "../client.ts";
import { type Group, until } from "../cluster/groups.ts";
import type { ServerProcess } from "../harness.ts";
import { Random } from "../load/random.ts";
import { diskUsage, peakResidentBytes } from "../process-stats.ts";
import { printTable } from "../report.ts";
import { GrowingData, VALUE_BYTES } from "./growing-data.ts";
import { discard, type LatencyRun } from "./latency-run.ts";
import { servingPrimary, startPlainSet } from "./mixed-parts.ts";

const PENDING_MAX = 10_000;
const WRITES_PER_READ = 50;
const TICK_MS = 5;
/** The kill comes in the middle of this time. */
const KILL_SECONDS = 1;
const ERRORS_SHOWN = 10;
const RATE_SHARE_MIN = 0.9;

class Application {
  readonly data: GrowingData;
  readonly firstErrors: string[] = [];
  errors = 0;
  pending = 0;
  longestMs = 0;
  readonly #clients: Redis[];
  readonly #random = new Random(1);

  constructor(nodes: readonly ServerProcess[], data: GrowingData) {
    this.data = data;
    this.#clients = nodes.map(({ port }) =>
      new Redis(port, "127.0.0.1")
        .on("error", ({ message }) => this.#fail(message))
        // ioredis would reconnect and resend without an error.
        .on("close", () => this.#fail(`the connection to port ${port} was closed`)),
    );
  }

  async write(rate: number, seconds: number): Promise<void> {
    const startMs = performance.now();
    let sent = 0;
    for (let elapsed = 0; elapsed < seconds;) {
      await Bun.sleep(TICK_MS);
      elapsed = Math.min(seconds, (performance.now() - startMs) / 1000);
      for (; sent < elapsed * rate && this.pending < PENDING_MAX; sent++) {
        const client = this.#clients[sent % this.#clients.length]!;
        const dueMs = startMs + (sent * 1000) / rate;
        void this.#track(this.data.write(client), dueMs);
        if (sent % WRITES_PER_READ === 0) void this.#track(this.#read(client), dueMs);
      }
    }
  }

  close(): void {
    for (const client of this.#clients) client.disconnect();
  }

  async #read(client: Redis): Promise<void> {
    const batch = this.#random.below(this.data.batches);
    if ((await this.data.countLostIn(client, batch)) > 0)
      this.#fail(`batch:${batch} lacks an acknowledged write`);
  }

  async #track(request: Promise<void>, dueMs: number): Promise<void> {
    this.pending++;
    await request.catch(({ message }) => this.#fail(message));
    this.pending--;
    this.longestMs = Math.max(this.longestMs, performance.now() - dueMs);
  }

  #fail(message: string): void {
    if (this.errors++ < ERRORS_SHOWN)
      this.firstErrors.push(`${new Date().toISOString()} ${message}`);
  }
}

/** Returns the highest epoch of any node, or -Infinity if no node tells one. */
async function epochOf({ processes }: Group): Promise<number> {
  const all = await Promise.all(processes.map(({ port }) => info(port, "dkv")));
  return Math.max(...all.map((fields) => Number(fields.get("cluster_epoch") ?? -Infinity)));
}

const gigabytes = (bytes: number) => Number((bytes / 1e9).toFixed(2));
const diskBytes = ({ options }: ServerProcess) =>
  [...diskUsage(options.directory).values()].reduce((sum, bytes) => sum + bytes, 0);

async function grow(run: LatencyRun, group: Group, application: Application) {
  const { minutes, growthRate } = run.options;
  const { data } = application;
  const firstEpoch = await epochOf(group);
  const state = async () => ({
    failovers: (await epochOf(group)) - firstEpoch,
    errors: application.errors,
    "longest wait, ms": Math.round(application.longestMs),
    "values, GB": gigabytes(data.acknowledged * VALUE_BYTES),
  });
  const timer = setInterval(async () => {
    const figures = Object.entries(await state()).map((entry) => entry.join(" "));
    run.progress.show(`growth: ${figures.join("; ")}`, true);
  }, 10_000);
  await application.write(growthRate, minutes * 60);
  clearInterval(timer);
  await until("all requests are answered", async () => application.pending === 0).catch(
    ({ message }) => run.failures.push(`growth: ${message}`),
  );
  const found = await state();
  if (found.failovers !== 0) run.failures.push(`growth: ${found.failovers} failovers`);
  if (found.errors > 0)
    run.failures.push([`growth: ${found.errors} errors`, ...application.firstErrors].join("\n  "));
  if (data.sent < RATE_SHARE_MIN * growthRate * minutes * 60)
    run.failures.push(`growth: the set took only ${data.sent} writes; lower --growth-rate`);
  return {
    ...found,
    "largest directory, GB": gigabytes(Math.max(...group.processes.map(diskBytes))),
    "highest peak of memory, MiB": Math.round(
      Math.max(...group.processes.map(({ pid }) => peakResidentBytes(pid))) / 2 ** 20,
    ),
  };
}

async function killAndReadBack(run: LatencyRun, group: Group, application: Application) {
  const primary = await servingPrimary(group);
  const writing = application.write(run.options.growthRate, KILL_SECONDS);
  await Bun.sleep((KILL_SECONDS * 1000) / 2);
  const killedMs = performance.now();
  await primary.kill();
  const { port } = await servingPrimary(group);
  const servedMs = performance.now();
  await writing;
  application.close();
  const { acknowledged } = application.data;
  const readers = Array.from({ length: 8 }, () => new Redis(port, "127.0.0.1"));
  const lost = await application.data.countLost(readers, (share) =>
    run.progress.show(`growth: ${Math.round(share * 100)} % read back`),
  );
  for (const reader of readers) reader.disconnect();
  if (lost > 0) run.failures.push(`growth: ${lost} acknowledged writes are lost`);
  return {
    "until a new primary serves, ms": Math.round(servedMs - killedMs),
    "acknowledged writes": acknowledged,
    "lost writes": lost,
    "read back in, s": Math.round((performance.now() - servedMs) / 1000),
  };
}

/** Returns the figures that it has printed. */
export async function growthPart(run: LatencyRun): Promise<Record<string, number>> {
  const { minutes, growthRate, growthMaxmemory } = run.options;
  const print = (title: string, figures: Record<string, number>) => {
    run.progress.done();
    printTable(
      title,
      ["what", "measured"],
      Object.entries(figures).map((entry) => entry.map(String)),
    );
    return figures;
  };
  run.progress.show("growth: starting the replica set", true);
  const group = await startPlainSet(run, run.checkouts[0]!, growthMaxmemory);
  for (const { port } of group.processes)
    await until("every node serves", () =>
      command(port, "EXISTS", "any").then(Boolean, () => false),
    );
  const writesMax = Math.ceil(growthRate * (minutes * 60)) + Math.ceil(growthRate * KILL_SECONDS);
  const application = new Application(group.processes, new GrowingData(writesMax));
  const failuresBefore = run.failures.length;
  const figures = {
    ...print(`growth for ${minutes} minutes`, await grow(run, group, application)),
    ...print("after kill -9 of the primary", await killAndReadBack(run, group, application)),
  };
  if (run.failures.length > failuresBefore)
    for (const { port, options } of group.processes) {
      const lines = readFileSync(`${options.directory}.log`, "utf8").split("\n");
      console.error(`\nthe log of port ${port} ends with:\n${lines.slice(-50).join("\n")}`);
    }
  await discard(run, group.processes);
  await group.stop();
  return figures;
}
