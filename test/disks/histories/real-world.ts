/** The machines of a history (test/sim/histories) as three processes and a ZooKeeper. Writes go through ioredis at its defaults. */

import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { Redis } from "ioredis";
import { History, type HistoryReport } from "../../sim/histories/history.ts";
import type { Machine, World } from "../../sim/histories/world.ts";
import { SimRandom } from "../../sim/random.ts";
import {
  type ClusterProcess,
  DkvCluster,
  IMPATIENT,
  runWithSecret,
} from "../../support/dkv-cluster.ts";
import { untilServing } from "../../support/zookeeper.ts";
import type { FaultOrder } from "./passing-faults.ts";

const RESTART_MS = 3000;
const ANSWER_MS = 2000;
const WRITE_MS_MAX = 8000;
const FLAGS = [
  ...IMPATIENT,
  ...["--cluster-writer-timeout", "2000", "--cluster-mode", "plain", "--loglevel", "notice"],
  ...["--engine-segment-bytes", "1mb", "--engine-segment-pool-percent", "3"],
  ...["--engine-compression", "none"],
];

const within = <T>(ms: number, result: Promise<T>) =>
  Promise.race([result, Bun.sleep(ms).then(() => undefined)]);

class RealMachine implements Machine {
  readonly name: string;
  readonly #node: ClusterProcess;
  readonly #flags: readonly string[];
  #supervisor: Timer | undefined = undefined;

  constructor(node: ClusterProcess, flags: readonly string[] = []) {
    this.name = `node ${node.directory.split("/").at(-1)}`;
    this.#node = node;
    this.#flags = flags;
  }

  start(): void {
    const launch = () => this.#node.isRunning || this.#node.launch(this.#flags);
    launch();
    this.#supervisor ??= setInterval(launch, RESTART_MS);
  }

  async stop(): Promise<void> {
    clearInterval(this.#supervisor);
    this.#supervisor = undefined;
    await this.#node.kill();
  }

  async files() {
    const { directory } = this.#node;
    this.#node.signal("SIGSTOP");
    await Bun.sleep(20);
    try {
      const names = fs.readdirSync(directory, { recursive: true, encoding: "utf8" });
      const files = names.filter((name) => fs.statSync(join(directory, name)).isFile());
      return new Map(
        files.map((name) => [`/data/${name}`, fs.readFileSync(join(directory, name))]),
      );
    } finally {
      this.#node.signal("SIGCONT");
    }
  }

  setFiles(files: ReadonlyMap<string, Uint8Array>): void {
    const { directory } = this.#node;
    fs.rmSync(directory, { recursive: true });
    for (const folder of ["wal", "tables"])
      fs.mkdirSync(join(directory, folder), { recursive: true });
    for (const [name, bytes] of files) {
      const path = name.replace("/data", directory);
      fs.mkdirSync(dirname(path), { recursive: true });
      fs.writeFileSync(path, bytes);
    }
  }

  failOnce(fault: FaultOrder["fault"], skipped: number, ending = ""): void {
    const path = `${this.#node.directory}.fault`;
    fs.writeFileSync(`${path}.new`, JSON.stringify({ fault, skipped, ending }));
    fs.renameSync(`${path}.new`, path);
  }

  failTableRead(): void {
    this.failOnce("failed read", 0, ".table");
    Bun.sleepSync(100);
  }

  async ask(...words: string[]) {
    const reply = await within(ANSWER_MS, this.#node.ask(...words));
    return `${reply}`.startsWith("-") ? undefined : reply;
  }

  async look() {
    const info = await this.ask("INFO", "everything");
    if (typeof info !== "string") return undefined;
    const isPrimary = /^cluster_writes:accept/m.test(info);
    return {
      isPrimary,
      isFollowing: isPrimary || /^master_link_status:up/m.test(info),
      lastIndex: Number(/^cluster_last_frame:(\d+)/m.exec(info)?.[1]),
      findings: info.match(/^cluster_finding\w+:.*/gm) ?? [],
    };
  }
}

class RealWorld implements World {
  readonly machines: RealMachine[];
  readonly lines: string[] = [];
  readonly #cluster: DkvCluster;
  readonly #clients: Redis[];
  readonly #clones: RealMachine[] = [];
  #turn = 0;

  constructor(cluster: DkvCluster) {
    this.#cluster = cluster;
    this.machines = cluster.nodes.map((node) => new RealMachine(node));
    for (const machine of this.machines) machine.start();
    this.#clients = cluster.nodes.map(({ port }) =>
      new Redis(port, "127.0.0.1").on("error", () => undefined),
    );
  }

  cloneOf(original: Machine): Machine {
    const { port, peerPort } = this.#cluster.nodes[(this.machines as Machine[]).indexOf(original)]!;
    const flags = [
      "--cluster-announce-port",
      `${port}`,
      "--cluster-announce-peer-port",
      `${peerPort}`,
    ];
    this.#clones.push(new RealMachine(this.#cluster.prepare(), flags));
    return this.#clones.at(-1)!;
  }

  async write(command: string, ...words: string[]): Promise<boolean> {
    for (const endMs = this.nowMs() + WRITE_MS_MAX; this.nowMs() < endMs; await Bun.sleep(50)) {
      const client = this.#clients[this.#turn++ % this.#clients.length]!;
      if (client.status !== "ready") continue;
      const isDone = client.call(command, ...words).then(
        () => true,
        () => false,
      );
      if (await within(ANSWER_MS, isDone)) return true;
    }
    return false;
  }

  /** A restart empties the caches. */
  async chill(): Promise<void> {
    for (const machine of this.machines) {
      if ((await machine.look())?.isPrimary !== false) continue;
      await machine.ask("COMPACT");
      await Bun.sleep(1500);
      await machine.stop();
      machine.start();
      for (let left = 100; left > 0 && !(await machine.look())?.isFollowing; left--)
        await Bun.sleep(100);
    }
  }

  async saveMetadata() {
    const [server] = this.#cluster.zookeeper.servers;
    const data = join(dirname(server!.logFile), "data", "version-2");
    // Its log is allocated ahead, so a plain copy would take 64 MB.
    const copy = (from: string, to: string) => Bun.$`cp -r --sparse=always ${from} ${to}`;
    await copy(data, `${data}.saved`);
    return async () => {
      await server!.wipe();
      await copy(`${data}.saved`, data);
      server!.launch();
      await untilServing(server!);
    };
  }

  async recoverMetadata(): Promise<void> {
    const { zookeeper, nodes } = this.#cluster;
    await zookeeper.loseData();
    for (let left = 30; left > 0; left--) {
      await Bun.sleep(2000);
      const result = await runWithSecret([
        "cluster",
        "recover",
        "--yes",
        "-p",
        `${nodes[left % 3]!.port}`,
      ]);
      this.note(`recover ends with ${result.status}`);
      if (result.status === 0) return;
    }
  }

  sleep = Bun.sleep;

  nowMs(): number {
    return performance.now();
  }

  note(line: string): void {
    this.lines.push(line);
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.disconnect();
    for (const machine of [...this.machines, ...this.#clones]) await machine.stop();
  }
}

/** Throws unless every acknowledged write is read back at every node. */
export async function playHistory(
  seed: number,
  events?: readonly string[],
): Promise<HistoryReport> {
  const preload = `${import.meta.dir}/passing-faults.ts`;
  const cluster = await DkvCluster.start({
    sets: 1,
    nodesPerSet: 3,
    writeQuorum: 2,
    flags: FLAGS,
    preload,
  });
  const world = new RealWorld(cluster);
  try {
    const report = await new History(world, new SimRandom(seed), {
      events,
      keepsTwoCopies: true,
    }).run();
    if (report.namedCount > 0) throw new Error(`the set lacks ${report.namedCount} writes`);
    return report;
  } catch (cause) {
    const logs = cluster.nodes.map(({ lastWords }) => lastWords).join("\n---\n");
    throw new Error(`seed ${seed}: ${cause}\n${world.lines.join("; ")}\n${logs}`, { cause });
  } finally {
    await world.stop();
    await cluster.stop();
  }
}
