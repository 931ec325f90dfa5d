/**
 * The life of one replica set with much data, under a steady load (constant-load.ts):
 *
 *     fill ─► a replica loses its disk and returns ─► the primary is killed and returns ─► half of the keys are deleted
 *
 * No write may be lost, no other failover may happen, and all disks have to shrink. It reports each disk's peak against the data.
 * A run is long, so it continues after a violation where it can, and fails at its end.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, statfsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { holdsWithin } from "../../scripts/start/waiting.ts";
import { healingText, readHealing } from "../../src/base/reports/healing-report.ts";
import { bytesText } from "../../src/base/text/figures.ts";
import { command, encodeCommand, info, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import { Progress, type ServerProcess, SetupError, Violation, Workspace } from "../harness.ts";
import { diskUsage } from "../process-stats.ts";
import { printTable, saveResults } from "../report.ts";
import { ConstantLoad } from "./constant-load.ts";
import { COPIES, DkvGroup, hasAllCopies, requireZookeeper } from "./groups.ts";
import { openStockClient } from "./stock-client.ts";

const SIZES = { full: "12gb", quick: "1gb", smoke: "128mb" };
const VALUE_BYTES = 1024;
/** Values are pieces of so many random bytes, so no block of a table shrinks. */
const NOISE = randomBytes(32 * 1024 * 1024);
const NOISE_STEP = 1_000_003;
const CONNECTIONS = 8;
/** After an error reply, so many commands are sent again. */
const CHUNK_COMMANDS = 10_000;
const REPEATS_MAX = 200;
const SAMPLED_KEYS = 2000;
const LOOK_MS = 500;
const PHASE_MS_MAX = 30 * 60_000;
/** A disk has shrunk when its tables and log have less than this share of the data before the deletion. */
const SHRUNK_SHARE = 0.75;
/** The wait for that ends when the largest disk has not lost a hundredth of the data for this long. */
const STANDSTILL_MS = 180_000;
const ROOM_FACTOR = 1.5;
/** The rule of docs/sizing.md. */
const RULE = { dataShare: 0.7, memoryShare: 0.5, compactionBytes: 2 ** 31 };
const SHOWN_LOG_LINES = 12;
const PATIENT_FLAGS = ["--cluster-writer-timeout", "5000", "--cluster-quorum-timeout", "60000"];

interface LifecycleFlags extends CommonFlags {
  size?: string;
  copyRate: string;
  patient?: true;
}

interface Phase {
  readonly name: string;
  readonly seconds: number;
  /** The longest wait of the steady load; 0 if that has not run. */
  readonly longestMs: number;
  /** Bytes of each node's directory. */
  readonly peakBytes: readonly number[];
  readonly endBytes: readonly number[];
  /** Each node's `disk_tables_bytes` at the end. */
  readonly tableBytes: readonly number[];
}

const sizesText = (all: readonly number[]) => all.map(bytesText).join(", ");
const keyAt = (index: number) => `data:${index}`;

function valueAt(index: number): Buffer {
  const start = (index * NOISE_STEP) % (NOISE.length - VALUE_BYTES);
  return NOISE.subarray(start, start + VALUE_BYTES);
}

function usedBytes({ options }: ServerProcess): number {
  return [...diskUsage(options.directory).values()].reduce((sum, bytes) => sum + bytes, 0);
}

class Lifecycle {
  readonly phases: Phase[] = [];
  readonly violations: string[] = [];
  readonly #group: DkvGroup;
  readonly #keyCount: number;
  readonly #progress = new Progress();
  #load: ConstantLoad | undefined = undefined;
  #detail = "";
  #knownEpoch = 0;
  #repeatCount = 0;

  constructor(group: DkvGroup, keyCount: number) {
    this.#group = group;
    this.#keyCount = keyCount;
  }

  /** Returns the counts of the loads. Throws Violation if it cannot continue. */
  async run() {
    this.#knownEpoch = await this.#epoch();
    await this.#phase("fill", async () => {
      await this.#send(this.#keyCount, (index) => ["SET", keyAt(index), valueAt(index)]);
      await this.#untilWhole();
    });
    const client = await openStockClient(
      "ioredis",
      this.#group.processes.map(({ port }) => port),
    );
    const load = new ConstantLoad(client, "steady:");
    this.#load = load;
    load.start();
    await this.#phase("lost disk", () => this.#loseDisk());
    await this.#phase("killed primary", async () => {
      const writer = await this.#writer();
      await writer.kill();
      await load.nextAcknowledgement();
      this.#knownEpoch = await this.#epoch();
      await writer.launch(PHASE_MS_MAX);
      await this.#untilWhole();
    });
    await this.#phase("deletion", () =>
      this.#send(this.#keyCount / 2, (index) => ["DEL", keyAt(2 * index)]),
    );
    await this.#phase("shrinking", () => this.#untilShrunk());
    await load.stop();
    this.#progress.show("reading back", true);
    const wrong = [
      ...load.wrongReads,
      ...(await load.readBack(client)),
      ...(await this.#wrongKeys()),
    ];
    client.close();
    this.#progress.done();
    if (wrong.length > 0)
      this.violations.push(`${wrong.length} lost or stale: ${wrong.slice(0, 5)}`);
    await this.#checkEpoch("reading back");
    return {
      acknowledged: load.acknowledged.length,
      failed: load.failures.length,
      repeated: this.#repeatCount,
    };
  }

  async #phase(name: string, work: () => Promise<void>): Promise<void> {
    const startMs = performance.now();
    const { processes } = this.#group;
    let peakBytes = processes.map(() => 0);
    const look = (): number[] => {
      const used = processes.map(usedBytes);
      peakBytes = used.map((bytes, at) => Math.max(bytes, peakBytes[at]!));
      this.#progress.show(`${name}: ${this.#detail}; disks ${sizesText(used)}`);
      return used;
    };
    this.#detail = "begins";
    const timer = setInterval(look, LOOK_MS);
    await work().finally(() => clearInterval(timer));
    const endBytes = look();
    const seconds = (performance.now() - startMs) / 1000;
    const longestMs = this.#load?.mark().longestMs ?? 0;
    const all = await Promise.all(processes.map(({ port }) => info(port, "dkv")));
    const tableBytes = all.map((fields) => Number(fields.get("disk_tables_bytes")));
    this.phases.push({ name, seconds, longestMs, peakBytes, endBytes, tableBytes });
    const wait = longestMs === 0 ? "" : `, longest wait ${longestMs.toFixed(0)} ms`;
    this.#print(
      `${name} took ${seconds.toFixed(0)} s${wait}; peak ${sizesText(peakBytes)}; at the end ${sizesText(endBytes)}; tables ${sizesText(tableBytes)}`,
    );
    await this.#checkEpoch(name);
  }

  #print(line: string): void {
    this.#progress.done();
    console.log(line);
  }

  /** REQUIRES: a command may run twice. */
  async #send(count: number, wordsOf: (index: number) => (string | Buffer)[]): Promise<void> {
    let next = 0;
    const sendChunks = async (): Promise<void> => {
      while (next < count) {
        const first = next;
        next = Math.min(count, first + CHUNK_COMMANDS);
        this.#detail = `${Math.floor((100 * first) / count)} %`;
        await this.#sendChunk(next - first, (at) => encodeCommand(wordsOf(first + at)));
      }
    };
    await Promise.all(Array.from({ length: CONNECTIONS }, sendChunks));
  }

  async #sendChunk(count: number, encode: (at: number) => Buffer): Promise<void> {
    for (;;) {
      const { port } = await this.#writer();
      try {
        return await pipeline(port, count, encode);
      } catch (error) {
        if (++this.#repeatCount > REPEATS_MAX) throw error;
        this.#print(`${count} commands are sent again: ${(error as Error).message}`);
        await Bun.sleep(4 * LOOK_MS);
      }
    }
  }

  /** Waits through a failover. */
  async #writer(): Promise<ServerProcess> {
    let writer: ServerProcess | undefined;
    await this.#until(
      "the set has a primary",
      async () => {
        writer = await this.#group.writer().catch(() => undefined);
        return writer !== undefined;
      },
      STANDSTILL_MS,
    );
    return writer!;
  }

  async #loseDisk(): Promise<void> {
    const writer = await this.#writer();
    const replica = this.#group.processes.find((node) => node !== writer)!;
    await replica.kill();
    await rm(replica.options.directory, { recursive: true });
    mkdirSync(replica.options.directory);
    await replica.launch(PHASE_MS_MAX);
    await this.#untilWhole();
  }

  async #untilWhole(): Promise<void> {
    const ids = await Promise.all(
      this.#group.processes.map(({ port }) => command(port, "CLUSTER", "MYID")),
    );
    await this.#until("the set is whole", async () => {
      if (!this.#group.processes.every((node) => node.isRunning))
        throw new Violation("a node has ended");
      const fields = await info((await this.#writer()).port, "dkv");
      const healing = readHealing(fields);
      this.#detail = healing ? healingText(healing, "a node") : "replicas catch up";
      // A node that has lost its disk may stay listed as a learner.
      for (const [name, text] of fields)
        if (
          name.startsWith("cluster_replica") &&
          text.startsWith("id=") &&
          !ids.some((id) => text.includes(id))
        )
          fields.delete(name);
      return hasAllCopies(fields);
    });
  }

  #untilShrunk(): Promise<void> {
    let best = { share: Number.POSITIVE_INFINITY, atMs: performance.now() };
    return this.#until("all disks have shrunk", async () => {
      const all = await Promise.all(this.#group.processes.map(({ port }) => info(port, "dkv")));
      const bytes = all.map(
        (fields) => Number(fields.get("disk_tables_bytes")) + Number(fields.get("disk_log_bytes")),
      );
      const share = Math.max(...bytes) / (this.#keyCount * VALUE_BYTES);
      this.#detail = `${share.toFixed(2)} of the data, until ${SHRUNK_SHARE}`;
      if (share < SHRUNK_SHARE) return true;
      if (share < best.share - 0.01) best = { share, atMs: performance.now() };
      if (performance.now() - best.atMs < STANDSTILL_MS) return false;
      this.violations.push(`a disk stays at ${share.toFixed(2)} of the data`);
      return true;
    });
  }

  async #until(what: string, isDone: () => Promise<boolean>, msMax = PHASE_MS_MAX): Promise<void> {
    if (!(await holdsWithin(msMax, isDone, LOOK_MS))) throw new Violation(`not in time: ${what}`);
  }

  /** Checks the number of keys, and the values of a sample. */
  async #wrongKeys(): Promise<string[]> {
    const { port } = await this.#writer();
    const { acknowledged, failures } = this.#load!;
    const extra = Number(await command(port, "DBSIZE")) - this.#keyCount / 2 - acknowledged.length;
    const wrong = extra < 0 || extra > failures.length ? [`DBSIZE is off by ${extra}`] : [];
    for (let sample = 0; sample < SAMPLED_KEYS; sample++) {
      const index = (sample * NOISE_STEP) % this.#keyCount;
      const wanted = index % 2 === 0 ? "-1" : valueAt(index).toString("latin1");
      if ((await command(port, "GET", keyAt(index))) !== wanted) wrong.push(keyAt(index));
    }
    return wrong;
  }

  async #epoch(): Promise<number> {
    return Number((await info((await this.#writer()).port, "dkv")).get("cluster_epoch"));
  }

  async #checkEpoch(phase: string): Promise<void> {
    const epoch = await this.#epoch();
    if (epoch === this.#knownEpoch) return;
    this.violations.push(`${phase}: a failover without a kill, to epoch ${epoch}`);
    this.#print(this.violations.at(-1)!);
    this.#knownEpoch = epoch;
  }
}

function printRule(phases: readonly Phase[], memoryBytes: number): void {
  if (phases.length === 0) return;
  const dataBytes = Math.min(...phases[0]!.tableBytes);
  const peakBytes = Math.max(...phases.flatMap((phase) => phase.peakBytes));
  const ruleBytes =
    dataBytes / RULE.dataShare + RULE.memoryShare * memoryBytes + RULE.compactionBytes;
  console.log(
    `tables after the fill ${bytesText(dataBytes)}; highest peak ${bytesText(peakBytes)}, ${(peakBytes / dataBytes).toFixed(2)} times that; docs/sizing.md asks for ${bytesText(ruleBytes)}`,
  );
}

function printPhases(phases: readonly Phase[], dataBytes: number): void {
  const shares = (all: readonly number[]) =>
    all.map((bytes) => (bytes / dataBytes).toFixed(2)).join("  ");
  printTable(
    `${bytesText(dataBytes)} of values on each of ${COPIES} nodes; disks as multiples of that`,
    ["phase", "seconds", "longest wait, ms", "peak of each disk", "at the end"],
    phases.map(({ name, seconds, longestMs, peakBytes, endBytes }) => [
      name,
      seconds.toFixed(0),
      longestMs === 0 ? "-" : longestMs.toFixed(0),
      shares(peakBytes),
      shares(endBytes),
    ]),
  );
}

/** The logs tell why a node has stalled or lost its role, and are removed with the workspace. */
function printLogs({ processes }: DkvGroup): void {
  for (const { port, options } of processes) {
    const lines = readFileSync(`${options.directory}.log`, "utf8").trim().split("\n");
    console.error(`\nthe log of port ${port} ends:\n${lines.slice(-SHOWN_LOG_LINES).join("\n")}`);
  }
  console.error("\nIf a node was waiting for a core, use a quiet machine or --patient.");
}

async function lifecycle(flags: LifecycleFlags): Promise<number> {
  requireZookeeper();
  const options = {
    ...commonOptions(flags),
    size: flags.size ?? SIZES[sizeOf(flags)],
    copyRate: flags.copyRate,
  };
  const keyCount = 2 * Math.ceil(sizeBytes(options.size) / VALUE_BYTES / 2);
  const dataBytes = keyCount * VALUE_BYTES;
  const workspace = await Workspace.open(options);
  const { bavail, bsize } = statfsSync(workspace.root);
  const neededBytes = ROOM_FACTOR * COPIES * dataBytes;
  if (bavail * bsize < neededBytes)
    throw new SetupError(
      `this needs ${bytesText(neededBytes)} of disk: lower --size, or choose another --dir`,
    );
  const settings = { fsync: "everysec", maxmemory: options.maxmemory } as const;
  const group = await DkvGroup.start(workspace, settings, [
    "--cluster-checkpoint-rate",
    options.copyRate,
    ...(flags.patient ? PATIENT_FLAGS : []),
  ]);
  const run = new Lifecycle(group, keyCount);
  const load = await run
    .run()
    .then((counts) => {
      console.log(
        `${counts.acknowledged} steady writes read back; ${counts.failed} commands failed; ${counts.repeated} chunks sent again`,
      );
      if (run.violations.length > 0) throw new Violation(run.violations.join("; "));
      return counts;
    })
    .catch((error) => {
      printLogs(group);
      throw error;
    })
    .finally(() => {
      printPhases(run.phases, dataBytes);
      printRule(run.phases, sizeBytes(options.maxmemory));
    });
  console.log("no write lost; one failover; all disks have shrunk");
  await Promise.all(group.processes.map((node) => node.kill()));
  await group.stop();
  const { busyCoresBefore } = workspace;
  await saveResults(
    {
      benchmark: "lifecycle",
      busyCoresBefore,
      settings: options,
      budgets: [],
      phases: run.phases,
      load,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  return 0;
}

export const lifecycleCommand = benchmarkCommand("lifecycle", {
  maxmemory: "1gb",
  hasTarget: false,
})
  .description("the disks of a replica set through a lost disk, a failover and a large deletion")
  .option("--size <size>", "data on each node (default: 12gb, or 1gb with --quick)")
  .option("--copy-rate <size>", "cluster-checkpoint-rate; 0 is no limit", "0")
  .option("--patient", "longer timeouts in the cluster, for a busy machine")
  .action(exitAfter(lifecycle));
