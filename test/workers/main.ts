/**
 * `npm run workers`: Sidekiq, Celery and BullMQ work at one address while the writer of a plain cluster is killed, and hands over.
 *
 *     producer, worker ── WireTap ── HAProxy with docker/haproxy.cfg ── three nodes ── ZooKeeper
 *
 * With --gateway, `dkv gateway` takes HAProxy's place, and four client libraries count beside the queues (counters.ts). Then every job
 * has to run once, and every count be exact. Only a library whose default timeout has ended a request is excused, and named.
 *
 * The queues run at the same time, each in a database of its own. verdict.ts explains the jobs that did not run exactly once.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command } from "commander";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { integerArgument } from "../../src/tools/client/connection-options.ts";
import {
  askAll,
  type ClusterProcess,
  DkvCluster,
  IMPATIENT,
  until,
} from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import { Counter, counterPrograms } from "./counters.ts";
import { Packages } from "./packages.ts";
import { queueKinds, RunningQueue } from "./queues.ts";
import { ListHistory, storedJobs } from "./stored-jobs.ts";
import { explain, FAULTS_OF_DKV } from "./verdict.ts";
import { WireTap } from "./wire-tap.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const POLL_MS = 200;
/** The least time between two faults. */
const CALM_MS = 2000;
/** A handover may be given up, as on a machine that stalls. It is asked for again after this time. */
const HANDOVER_MS_MAX = 20_000;
/** More jobs than a worker can have fetched before a fault. */
const JOBS_OF_PROGRESS = 50;
/** More rounds of a counter than can have begun before a fault. */
const ROUNDS_OF_PROGRESS = 3;
/** The longest wait for the next job at the end. BullMQ returns a job to its queue after two checks of 30 s each. */
const DRAIN_MS_MAX = 100_000;

const flags = new Command("npm run workers --")
  .description(
    "Sidekiq, Celery and BullMQ behind HAProxy, through kills and handovers of the writer. Needs Debian, and root for the first run.",
  )
  .option("--kills <count>", "kills of the writer", integerArgument(0, 1000), 5)
  .option("--handovers <count>", "planned handovers", integerArgument(0, 1000), 5)
  .option("--silences <count>", "times that the writer is frozen", integerArgument(0, 1000), 0)
  .option(
    "--gateway",
    "through a gateway, with ioredis, redis-py, go-redis and Lettuce; needs a JDK, Maven and Go",
  )
  .option("--tuned", "with the timeouts that docs/clients.md advises, in place of the defaults")
  .option("--pause <ms>", "pause of each producer between two jobs", integerArgument(0, 1000), 30)
  .option("--packages <dir>", "where HAProxy and the queues are installed", "data/workers")
  .option("--install", "install them, and end")
  .option("--keep", "keep the logs and notes of a run that passes, too")
  .addHelpText(
    "after",
    "\nExit status: 0 if dkv lost and repeated no job and no worker exited, else 1.",
  )
  .parse()
  .opts<{
    kills: number;
    handovers: number;
    silences: number;
    gateway?: true;
    tuned?: true;
    pause: number;
    packages: string;
    install?: true;
    keep?: true;
  }>();

const beginMs = performance.now();

function say(line: string): void {
  console.log(`${((performance.now() - beginMs) / 1000).toFixed(1).padStart(6)} s  ${line}`);
}

function counted(counts: Iterable<readonly [string, number]>): string {
  return [...counts].map(([what, count]) => `${count} ${what}`).join(", ") || "none";
}

function tally(words: readonly string[]): [string, number][] {
  return [...Map.groupBy(words, (word) => word)].map(([word, all]) => [word, all.length]);
}

function wireLines({ errors, abandoned, cutCount }: WireTap): string[] {
  const waits = abandoned.map(
    ({ name, waitedMs }) => `${name} after ${(waitedMs / 1000).toFixed(1)} s`,
  );
  return [
    `error replies: ${counted(errors)}`,
    `connections ended by dkv or its proxy: ${cutCount}`,
    `requests given up by the library: ${counted(tally(waits))}`,
  ];
}

/** Returns true if a library has got what a gateway promises. A request that it has given up is outside that promise. */
function keepsPromise({ abandoned, cutCount }: WireTap, faultCount: number): boolean {
  if (cutCount > 0) return false;
  return abandoned.length === 0 ? faultCount === 0 : !flags.tuned;
}

/** Prints what a library has counted. Returns true if it has passed. */
function reportCounter({ library, tap, rounds, failures, client }: Counter): boolean {
  const lines = [
    `rounds of single commands, a pipeline and transactions: ${rounds}`,
    `errors raised: ${counted(tally(failures))}`,
    ...wireLines(tap),
    `wrong counts: ${client.faults.size}`,
    ...client.faults,
  ];
  console.log(`\n${library}\n${lines.map((line) => `  ${line}`).join("\n")}`);
  return keepsPromise(tap, failures.length + client.faults.size);
}

class Campaign {
  readonly #cluster: DkvCluster;
  #port = freePort();
  readonly #counters: Counter[] = [];
  /** For each kind of fault, the longest wait of a command through each such fault. */
  readonly #pausesMs = { kill: [] as number[], silence: [] as number[] };
  readonly #queues = new Map<RunningQueue, WireTap>();
  readonly #history: ListHistory;
  readonly #packages: Packages;
  readonly #directory: string;
  #haproxy: LocalProcess | undefined;
  #gateway: ClusterProcess | undefined;

  constructor(cluster: DkvCluster, packages: Packages, directory: string) {
    this.#cluster = cluster;
    this.#packages = packages;
    this.#directory = directory;
    this.#history = new ListHistory(queueKinds(packages).flatMap(({ list }) => list ?? []));
  }

  /** Returns true if the campaign has passed. */
  async run(): Promise<boolean> {
    await (flags.gateway ? this.#startGateway() : this.#startHaproxy());
    this.#startQueues();
    await this.#untilAllWork();
    for (let round = 1; round <= Math.max(flags.kills, flags.handovers, flags.silences); round++) {
      if (round <= flags.kills) await this.#kill(round);
      if (round <= flags.handovers) await this.#handOver(round);
      if (round <= flags.silences) await this.#silence(round);
    }
    for (const counter of this.#counters) await counter.finish();
    await this.#drain();
    this.#history.read((await this.#writer()).directory);
    let hasPassed = true;
    for (const [queue, tap] of this.#queues)
      hasPassed = (await this.#report(queue, tap)) && hasPassed;
    for (const counter of this.#counters) hasPassed = reportCounter(counter) && hasPassed;
    for (const [fault, all] of Object.entries(this.#pausesMs))
      if (all.length > 0)
        console.log(
          `\nlongest wait in each ${fault}, in ms: ${all.toSorted((a, b) => a - b).join(" ")}`,
        );
    return hasPassed;
  }

  async stop(): Promise<void> {
    for (const [queue, tap] of this.#queues) {
      await queue.kill();
      tap.close();
    }
    for (const counter of this.#counters) counter.kill();
    await this.#haproxy?.kill();
    for (const { port, output } of [...this.#cluster.nodes, ...this.#cluster.gateways])
      writeFileSync(join(this.#directory, `node-${port}.log`), output);
    await this.#cluster.stop();
  }

  async #startHaproxy(): Promise<void> {
    const nodes = this.#cluster.nodes.map(({ port }, at) => [`NODE_${at}`, `127.0.0.1:${port}`]);
    const config = join(ROOT, "docker", "haproxy.cfg");
    this.#haproxy = new LocalProcess(join(this.#directory, "haproxy.log"));
    this.#haproxy.spawn([this.#packages.haproxy, "-db", "-f", config], {
      env: {
        ...this.#packages.environment(),
        ...Object.fromEntries(nodes),
        LISTEN: `127.0.0.1:${this.#port}`,
        PASSWORD: "",
      },
    });
    await this.#untilAddressLeadsTo(await this.#writer());
  }

  async #startGateway(): Promise<void> {
    const programs = counterPrograms(this.#packages, this.#directory);
    const gateway = await this.#cluster.addGateway();
    this.#gateway = gateway;
    this.#port = gateway.port;
    for (const [library, program] of programs)
      this.#counters.push(new Counter(library, program, this.#port, flags.tuned === true));
  }

  #startQueues(): void {
    for (const kind of queueKinds(this.#packages)) {
      const tap = new WireTap(this.#port);
      const queue = new RunningQueue(kind, tap.ports, this.#directory, {
        ...this.#packages.environment(),
        QUEUE_PAUSE_MS: `${flags.pause}`,
        ...(flags.tuned && { QUEUE_TUNED: "1" }),
      });
      this.#queues.set(queue, tap);
    }
  }

  /** Returns the writer as soon as it has both replicas. Throws if a node has ended by itself. */
  async #writer(): Promise<ClusterProcess> {
    let writer: ClusterProcess | undefined;
    await until("a writer has two replicas", async () => {
      for (const node of this.#cluster.nodes) {
        if (!node.isRunning) throw new Error(`a node has ended:\n${node.output.slice(-2000)}`);
        const info = `${await node.ask("INFO", "replication")}`;
        if (info.match(/state=online/g)?.length === 2) writer = node;
      }
      await Bun.sleep(POLL_MS);
      return writer !== undefined;
    });
    return writer!;
  }

  async #untilAddressLeadsTo(node: ClusterProcess): Promise<void> {
    if (this.#gateway !== undefined) return;
    await until("HAProxy sends new connections to the writer", async () => {
      const asked = Array.from({ length: 3 }, () => askAll(this.#port, [["INFO", "server"]]));
      return (await Promise.all(asked)).every((info) =>
        `${info}`.includes(`tcp_port:${node.port}\r`),
      );
    });
  }

  /** Waits until each queue has enqueued and run some more jobs, and each counter has advanced. */
  async #untilAllWork(): Promise<void> {
    const queues = [...this.#queues.keys()];
    const before = queues.map((queue) => queue.notes());
    const rounds = new Map(this.#counters.map((counter) => [counter, counter.rounds]));
    const stuck = () =>
      this.#counters.filter((it) => it.rounds - rounds.get(it)! < ROUNDS_OF_PROGRESS);
    const works = (queue: RunningQueue, at: number) => {
      queue.supervise();
      if (!queue.isProducing) throw new Error(`the producer of ${queue.kind.name} has ended`);
      const { answered, runs } = queue.notes();
      const enqueued = answered.length - before[at]!.answered.length;
      return Math.min(enqueued, runs.size - before[at]!.runs.size) >= JOBS_OF_PROGRESS;
    };
    await until(
      "all queues work",
      async () => {
        await Bun.sleep(POLL_MS);
        return queues.map(works).every(Boolean) && stuck().length === 0;
      },
      () =>
        `not ${queues.filter((queue, at) => !works(queue, at)).map(({ kind }) => kind.name)} ${stuck().map(({ library, failures }) => `${library}: ${failures.at(-1)}`)}`,
    );
  }

  async #kill(round: number): Promise<void> {
    const writer = await this.#calmWriter();
    await writer.kill();
    say(`kill ${round}: the writer at ${writer.port} is dead`);
    await this.#untilAllWork();
    this.#notePause("kill");
    writer.launch();
  }

  /** The writer's connections stay open, and it answers nothing, as after a loss of power or of the network. */
  async #silence(round: number): Promise<void> {
    const writer = await this.#calmWriter();
    writer.signal("SIGSTOP");
    say(`silence ${round}: the writer at ${writer.port} is frozen`);
    await this.#untilAllWork();
    this.#notePause("silence");
    writer.signal("SIGCONT");
    await until("it has stepped down", async () =>
      `${await writer.ask("ROLE")}`.startsWith("slave"),
    );
  }

  get #taps(): WireTap[] {
    return [...this.#queues.values(), ...this.#counters.map(({ tap }) => tap)];
  }

  #notePause(fault: "kill" | "silence"): void {
    const ms = Math.max(...this.#taps.map(({ waitMsMax }) => waitMsMax));
    this.#pausesMs[fault].push(ms);
    say(`all work again; a command has waited up to ${ms} ms`);
  }

  async #handOver(round: number): Promise<void> {
    const writer = await this.#calmWriter();
    const next = this.#cluster.nodes.filter((node) => node !== writer)[round % 2]!;
    let askAgainMs = 0;
    await until("the handover is done", async () => {
      if ((await this.#writer()) === next) return true;
      if (performance.now() < askAgainMs) return false;
      const reply = await next.ask("CLUSTER", "FAILOVER");
      if (askAgainMs > 0 || reply !== "OK")
        say(`CLUSTER FAILOVER ${askAgainMs > 0 ? "again" : "refused"}: ${reply}`);
      askAgainMs = performance.now() + HANDOVER_MS_MAX;
      return false;
    });
    say(`handover ${round}: from ${writer.port} to ${next.port}`);
    await this.#untilAllWork();
  }

  /** Returns the writer after a time without faults, with its log read. */
  async #calmWriter(): Promise<ClusterProcess> {
    const writer = await this.#writer();
    await this.#untilAddressLeadsTo(writer);
    this.#history.read(writer.directory);
    await Bun.sleep(CALM_MS);
    for (const tap of this.#taps) tap.waitMsMax = 0;
    return writer;
  }

  /** Stops the producers, and waits for the jobs that are still stored and have not run. */
  async #drain(): Promise<void> {
    const queues = [...this.#queues.keys()];
    for (const queue of queues) queue.stopProducing();
    await until("the producers end", async () => !queues.some(({ isProducing }) => isProducing));
    say("the producers have ended");
    for (const queue of queues) {
      let deadline = performance.now() + DRAIN_MS_MAX;
      do {
        const before = queue.notes().runs.size;
        await Bun.sleep(CALM_MS);
        if (queue.notes().runs.size > before) deadline = performance.now() + DRAIN_MS_MAX;
      } while ((await this.#hasWaitingJobs(queue)) && performance.now() < deadline);
    }
    await Bun.sleep(CALM_MS);
  }

  async #hasWaitingJobs(queue: RunningQueue): Promise<boolean> {
    queue.supervise();
    const stored = await storedJobs(this.#port, queue.kind.database);
    return new Set(stored.keys()).difference(queue.notes().runs).size > 0;
  }

  /** Prints what became of a queue's jobs. Returns true if dkv has no fault in it and no worker has exited. */
  async #report(queue: RunningQueue, tap: WireTap): Promise<boolean> {
    const { name, list, database } = queue.kind;
    queue.supervise();
    const notes = queue.notes();
    const findings = explain({
      notes,
      wire: tap,
      stored: await storedJobs(this.#port, database),
      isPopping: list !== undefined,
      changesSince: (job) => (list === undefined ? [] : this.#history.changesSince(list, job)),
    });
    const lines = [
      `jobs enqueued and answered: ${notes.answered.length}`,
      `errors raised to the producer: ${counted(tally(notes.failures))}`,
      ...wireLines(tap),
      `BRPOP without a reply: ${tap.unansweredPops.length}`,
      `not run exactly once: ${counted(tally(findings.map(({ reason }) => reason)))}`,
      ...findings.map(({ job, reason, detail }) => `  ${job} ${reason} (${detail})`),
      `workers that exited: ${queue.exits.length}`,
      ...queue.exits,
    ];
    console.log(`\n${name}\n${lines.map((line) => `  ${line}`).join("\n")}`);
    if (queue.exits.length > 0 || findings.some(({ reason }) => FAULTS_OF_DKV.includes(reason)))
      return false;
    return !flags.gateway || keepsPromise(tap, findings.length + notes.failures.length);
  }
}

const packages = new Packages(resolve(flags.packages));
await packages.install(say);
if (flags.install) process.exit(0);

const directory = mkdtempSync(join(tmpdir(), "dkv-workers-"));
const cluster = await DkvCluster.start({
  sets: 1,
  nodesPerSet: 3,
  writeQuorum: 2,
  flags: [...IMPATIENT, "--cluster-mode", "plain", "--cluster-zookeeper-session-timeout", "10000"],
});
const campaign = new Campaign(cluster, packages, directory);
const interrupted = new Promise<never>((_, reject) => {
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => reject(new Error(signal)));
});
let hasPassed = false;
try {
  hasPassed = await Promise.race([campaign.run(), interrupted]);
} catch (error) {
  say((error as Error).message);
} finally {
  await campaign.stop();
}
console.log(hasPassed ? "\npassed" : "\nFAILED");
if (hasPassed && !flags.keep) rmSync(directory, { recursive: true });
else console.log(`The logs and notes are in ${directory}.`);
process.exit(hasPassed ? 0 : 1);
