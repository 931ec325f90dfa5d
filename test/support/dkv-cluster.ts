/**
 * A cluster of real dkv processes with a real ZooKeeper on loopback, for tests that kill, pause and start them again.
 * stop() ends all that was started, by process, and removes the directories.
 */

import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { makeUntil } from "../../scripts/start/waiting.ts";
import { type SlotHash, slotOf } from "../../src/base/slots/slot.ts";
import type { TestCertificate } from "./certificates.ts";
import { dkvWith } from "./dkv-program.ts";
import { freePort } from "./ports.ts";
import { decodeReply, encodeRequest, RawConnection, type ReplyValue } from "./raw-connection.ts";
import { runTool } from "./tool.ts";
import { Zookeeper } from "./zookeeper.ts";

const WAIT_MS_MAX = 240_000;
const DEFAULT_FLAGS = [
  ...["--maxmemory", "256mb", "--engine-segment-bytes", "4mb", "--bind", "127.0.0.1"],
  ...["--loglevel", "verbose", "--engine-warm-up-ms", "0"],
  // These outlast a stall of some seconds. Replicas notice a kill at once, by their connections.
  ...["--cluster-writer-timeout", "4000", "--cluster-zookeeper-session-timeout", "6000"],
];

/** For tests of silence: the writer timeout of production, and sessions that end soon. */
export const IMPATIENT = [
  ...["--cluster-writer-timeout", "700"],
  ...["--cluster-zookeeper-session-timeout", "2000"],
];

export interface DkvClusterOptions {
  readonly sets: number;
  readonly nodesPerSet: number;
  readonly writeQuorum: number;
  /** Nodes beyond sets × nodesPerSet. */
  readonly spares?: number;
  /** Nodes that are not there yet: nothing is served, and nothing waited for, until a test adds them. */
  readonly absent?: number;
  readonly zookeepers?: 1 | 3;
  /** The one ZooKeeper server has only TLS, with this certificate. The nodes' flags have to fit. */
  readonly zookeeperCertificate?: TestCertificate;
  readonly slotHash?: SlotHash | undefined;
  readonly flags?: readonly string[];
  /** Nodes have an HTTP port, too. */
  readonly hasHttp?: boolean;
  /** Nodes have a Sentinel port, too. */
  readonly hasSentinel?: boolean;
  /** A script that nodes load before dkv. */
  readonly preload?: string;
}

export const CLUSTER_SECRET = "of the tests' nodes";

/** Runs a tool that has the nodes' login at ZooKeeper. */
export const runWithSecret = (words: readonly string[]) =>
  runTool(words, "", { DKV_CLUSTER_SECRET: CLUSTER_SECRET });

export const until = makeUntil(WAIT_MS_MAX);

/** Commands on one connection, sent together. Fewer replies than commands: nobody answers there. */
export async function askAll(
  port: number,
  commands: readonly (readonly string[])[],
): Promise<ReplyValue[]> {
  const replies: ReplyValue[] = [];
  try {
    const connection = await RawConnection.open(port);
    try {
      connection.send(Buffer.concat(commands.map((words) => encodeRequest(words))));
      while (replies.length < commands.length) {
        const reply = await connection.reply();
        if (reply === undefined) break;
        replies.push(decodeReply(reply, 0)[0]);
      }
    } finally {
      connection.close();
    }
  } catch {
    // As a client sees it: no connection.
  }
  return replies;
}

export class ClusterProcess extends LocalProcess {
  readonly port = freePort();
  readonly peerPort = freePort();
  readonly httpPort = freePort();
  readonly sentinelPort = freePort();
  readonly directory: string;
  readonly #flags: readonly string[];
  readonly #hasHttp: boolean;
  /** A script that the next process loads before dkv. */
  preload: string | undefined = undefined;
  /** Another program for the next process, such as an earlier release. */
  program: string | undefined = undefined;
  /** The working directory of the next process. */
  cwd: string | undefined = undefined;
  /** Whether the next process opens `sentinelPort`. */
  hasSentinel = false;

  constructor(directory: string, flags: readonly string[], hasHttp = false) {
    super(`${directory}.log`);
    this.directory = directory;
    this.#flags = flags;
    this.#hasHttp = hasHttp;
    mkdirSync(directory, { recursive: true });
  }

  protected get dkv(): readonly string[] {
    return this.program === undefined ? dkvWith(this.preload) : [this.program];
  }

  /** Does not wait until it answers. */
  launch(flags: readonly string[] = []): void {
    const words = [...this.dkv, "--port", `${this.port}`, "--dir", this.directory];
    const http = this.#hasHttp ? ["--http-port", `${this.httpPort}`] : [];
    const sentinel = this.hasSentinel ? ["--sentinel-port", `${this.sentinelPort}`] : [];
    const own = ["--peer-port", `${this.peerPort}`, ...http, ...sentinel, ...this.#flags, ...flags];
    this.spawn([...words, ...own], this.cwd === undefined ? {} : { cwd: this.cwd });
  }

  /** Waits until its log has `text`. */
  async untilLogged(text: string | RegExp): Promise<void> {
    const has = (log: string) => (typeof text === "string" ? log.includes(text) : text.test(log));
    await until(
      `the log has ${text}`,
      async () => has(this.output),
      () => this.lastWords,
    );
  }

  /** The text of /readyz; empty when the node does not answer. */
  async readiness(): Promise<string> {
    const response = await fetch(`http://127.0.0.1:${this.httpPort}/readyz`).catch(() => undefined);
    return (await response?.text()) ?? "";
  }

  /** One command on a connection of its own; undefined when the node does not answer. */
  async ask(...words: string[]): Promise<ReplyValue | undefined> {
    const [reply] = await this.pipeline([words]);
    return reply;
  }

  /** CLUSTER INFO and the like, also of a plain cluster. Older nodes have no CLUSTER SHOW. */
  async askMap(name: "INFO" | "NODES" | "SHARDS" | "SLOTS"): Promise<ReplyValue | undefined> {
    const reply = await this.ask("CLUSTER", name);
    const isRefused = reply === "-ERR This instance has cluster support disabled";
    return isRefused ? await this.ask("CLUSTER", "SHOW", name) : reply;
  }

  /** Commands on one connection, sent together. Fewer replies than commands: the node does not answer. */
  async pipeline(commands: readonly (readonly string[])[]): Promise<ReplyValue[]> {
    return await askAll(this.port, commands);
  }
}

/** `dkv gateway`. Its directory stays empty. */
export class GatewayProcess extends ClusterProcess {
  readonly #flags: readonly string[];

  constructor(directory: string, flags: readonly string[]) {
    super(directory, []);
    this.#flags = flags;
  }

  /** Does not wait until it answers. It always has `httpPort`. */
  override launch(flags: readonly string[] = []): void {
    const own = [
      "--port",
      `${this.port}`,
      "--http-port",
      `${this.httpPort}`,
      "--dir",
      this.directory,
    ];
    this.spawn([...this.dkv, "gateway", ...own, ...this.#flags, ...flags]);
  }

  async untilReady(): Promise<void> {
    const isReady = async () => {
      if (!this.isRunning) throw new Error(`the gateway has ended: ${this.lastWords}`);
      return /^(ok|ready)/i.test(await this.readiness());
    };
    await until("the gateway is ready", isReady, () => this.lastWords);
  }
}

export class DkvCluster {
  readonly zookeeper: Zookeeper;
  /** Without those that a test has given up for good. */
  readonly nodes: ClusterProcess[] = [];
  readonly gateways: GatewayProcess[] = [];
  /** A script that the nodes which are added from now on load before dkv. */
  preload: string | undefined;
  readonly slotHash: SlotHash;
  #added = 0;
  readonly #directory: string;
  readonly #flags: readonly string[];
  readonly #hasHttp: boolean;
  readonly #hasSentinel: boolean;
  readonly #gatewayFlags: readonly string[];

  private constructor(zookeeper: Zookeeper, options: DkvClusterOptions) {
    this.zookeeper = zookeeper;
    this.preload = options.preload;
    this.slotHash = options.slotHash ?? "crc32";
    this.#hasHttp = options.hasHttp === true;
    this.#hasSentinel = options.hasSentinel === true;
    this.#directory = mkdtempSync(join(tmpdir(), "dkv-cluster-"));
    const servers = zookeeper.servers.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
    this.#gatewayFlags = [
      ...["--zookeeper", `${servers.join()}/dkv`, "--cluster-secret", CLUSTER_SECRET],
      ...["--bind", "127.0.0.1", "--loglevel", "verbose"],
    ];
    this.#flags = [
      ...["--cluster-enabled", "yes", "--zookeeper", `${servers.join()}/dkv`],
      ...["--cluster-initial-sets", `${options.sets}`, "--cluster-secret", CLUSTER_SECRET],
      // Released nodes do not know the directive.
      ...(this.slotHash === "crc32" ? [] : ["--cluster-slot-hash", this.slotHash]),
      ...["--replication-factor", `${options.nodesPerSet}`],
      ...["--write-quorum", `${options.writeQuorum}`, ...DEFAULT_FLAGS, ...(options.flags ?? [])],
    ];
  }

  /** Resolves once every slot is served, and every node says so. */
  static async start(options: DkvClusterOptions): Promise<DkvCluster> {
    const zookeeper = await Zookeeper.start(options.zookeepers ?? 1, options.zookeeperCertificate);
    const cluster = new DkvCluster(zookeeper, options);
    try {
      const { sets, nodesPerSet, spares = 0, absent = 0 } = options;
      for (let left = sets * nodesPerSet + spares - absent; left > 0; left--) cluster.add();
      if (absent === 0) await cluster.untilServing();
      if (absent === 0 && !cluster.nodes.some(({ isRunning }) => isRunning))
        throw new Error(`all nodes have ended:\n${cluster.nodes[0]?.lastWords}`);
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** One more node, started; with a copy of another one's directory it is that node once more. */
  add(original?: ClusterProcess): ClusterProcess {
    const node = this.prepare();
    if (original !== undefined) cpSync(original.directory, node.directory, { recursive: true });
    node.launch();
    return node;
  }

  /** One more node, with an empty directory, that is not started yet. */
  prepare(): ClusterProcess {
    const name = `${++this.#added}`;
    const node = new ClusterProcess(join(this.#directory, name), this.#flags, this.#hasHttp);
    node.preload = this.preload;
    node.hasSentinel = this.#hasSentinel;
    this.nodes.push(node);
    return node;
  }

  /** One more gateway, ready. Of the nodes' flags it has only those for ZooKeeper and the secret. */
  async addGateway(flags: readonly string[] = []): Promise<GatewayProcess> {
    const gateway = this.prepareGateway(flags);
    gateway.launch();
    await gateway.untilReady();
    return gateway;
  }

  /** One more gateway, which is not started yet. */
  prepareGateway(flags: readonly string[] = []): GatewayProcess {
    const directory = join(this.#directory, `gateway-${this.gateways.length + 1}`);
    const gateway = new GatewayProcess(directory, [...this.#gatewayFlags, ...flags]);
    this.gateways.push(gateway);
    return gateway;
  }

  /** All nodes that run see all slots served. */
  async untilServing(): Promise<void> {
    const serves = async (node: ClusterProcess): Promise<boolean> => {
      if (!node.isRunning) return true;
      const info = await node.askMap("INFO");
      return typeof info === "string" && info.includes("cluster_state:ok");
    };
    await until(
      "all slots are served",
      async () => {
        // One at a time: to ask all nodes in each round takes the cores from their start.
        for (const node of this.nodes) if (!(await serves(node))) return false;
        return true;
      },
      () => this.nodes.map(({ output }) => output.slice(-1500)).join("\n---\n"),
    );
  }

  /** The running node that is the writer of `key`'s slot, as any of them says. */
  async writerOf(key: string): Promise<ClusterProcess> {
    const bytes = Buffer.from(key);
    const slot = slotOf(bytes, 0, bytes.length, this.slotHash);
    for (const node of this.nodes.filter(({ isRunning }) => isRunning)) {
      const slots = await node.askMap("SLOTS");
      if (!Array.isArray(slots)) continue;
      for (const entry of slots as [number, number, [string, number]][]) {
        const found = this.nodes.find(({ port }) => port === entry[2][1]);
        if (slot * 16 >= entry[0] && slot * 16 <= entry[1] && found !== undefined) return found;
      }
    }
    throw new Error(`no node knows the writer of ${key}`);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.nodes, ...this.gateways].map((node) => node.kill()));
    await this.zookeeper.stop();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
