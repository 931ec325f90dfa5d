/**
 * Runs a whole cluster in one process, to try things out: real nodes with their own ports, peer ports and directories,
 * coordinated by an ensemble in memory.
 *
 *     MemoryEnsemble ── MemoryCoordinator ── ClusterServer :7000 ── <dir>/7000, <dir>/7000.log
 *                    ── MemoryCoordinator ── ClusterServer :7001 ── …
 *                    ── MemoryCoordinator ── GatewayServer, at a port after those of the nodes
 *
 * The ensemble's data ends with the process, so a directory can be used only once.
 */

import * as path from "node:path";
import { type Clock, sleep } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readTextFile } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { createLogger, type RootLogger } from "../../base/logger.ts";
import { MemoryAccount } from "../../base/memory/memory-account.ts";
import type { MemoryReading, ProcessMemory } from "../../base/memory/process-memory.ts";
import type { Host } from "../../base/process/host.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { MemoryCoordinator } from "../../cluster/coordination/memory-coordinator.ts";
import { MemoryEnsemble } from "../../cluster/coordination/memory-ensemble.ts";
import type { Topology, TopologySet } from "../../cluster/topology.ts";
import { Config } from "../../config/config.ts";
import { TurnExecutor } from "../../lsm/worker/turn-executor.ts";
import type { Server } from "../../server/server.ts";
import { ClusterServer } from "../cluster/cluster-server.ts";
import { configureGateway } from "../gateway/gateway-config.ts";
import { GatewayServer } from "../gateway/gateway-server.ts";
import { nodeSettings } from "../node/cluster-settings.ts";
import { divideMemory } from "../node/memory-plan.ts";
import type { NodeParts } from "../node/node-parts.ts";
import { NodeLifetime } from "./life.ts";

export const PEER_PORT_OFFSET = 10_000;
export const PLAYGROUND_HOST = "127.0.0.1";
const NODE_MEMORY = "128mb";
const SESSION_TIMEOUT_MS = 4000;
/** Longer than the default, since all nodes share one thread. */
const LEASE_MS = 1000;
/** All nodes share one thread, so silence means that it is busy. Replicas notice a kill at once, by their connections. */
const WRITER_TIMEOUT_MS = 10_000;
const SECRET_BYTES = 16;
const START_MS_MAX = 120_000;
const POLL_MS = 20;

export interface PlaygroundShape {
  readonly mode: "sharded" | "plain";
  readonly slotHash: SlotHash;
  /** The port of the first node. The other nodes have the next ports. */
  readonly port: number;
  readonly sets: number;
  readonly nodesPerSet: number;
  /** The Sentinel port of the first node, or 0 for none. The other nodes have the next ports. */
  readonly sentinelPort: number;
}

export interface PlaygroundParts {
  readonly clock: Clock;
  readonly fileSystem: FileSystem;
  readonly host: Host;
  readonly processMemory: ProcessMemory;
  random(bytes: number): Uint8Array;
  onFatal(error: Error): void;
}

export interface PlaygroundEvents {
  /** Called when a node has stopped after a client sent SHUTDOWN. */
  onNodeStopped(port: number): void;
  /** Called after kill(). */
  onNodeKilled(port: number): void;
  /** Called when stopped nodes run again. */
  onNodesStarted(ports: readonly number[]): void;
  /** Called when `front` is another node's server. */
  onFront(server: Server): void;
  /** Called when a set has a new writer. */
  onWriter(set: TopologySet): void;
}

interface LiveNode {
  readonly node: ClusterServer;
  readonly life: NodeLifetime;
  readonly coordinator: MemoryCoordinator;
}

/** Shows each node an equal share of the process's memory as its own. */
class ShareOfMemory implements ProcessMemory {
  readonly #whole: ProcessMemory;
  readonly #parts: number;

  constructor(whole: ProcessMemory, parts: number) {
    this.#whole = whole;
    this.#parts = parts;
  }

  read(): MemoryReading {
    const { residentBytes, allocatedBytes, heapUsedBytes } = this.#whole.read();
    const share = (bytes: number) => Math.round(bytes / this.#parts);
    return {
      residentBytes: share(residentBytes),
      allocatedBytes: share(allocatedBytes),
      heapUsedBytes: share(heapUsedBytes),
    };
  }

  residentBytes(): number {
    return this.#whole.residentBytes() / this.#parts;
  }

  collectYoung(): void {
    this.#whole.collectYoung();
  }

  collect(): void {
    this.#whole.collect();
  }
}

export function writeQuorumOf({ nodesPerSet }: PlaygroundShape): number {
  return Math.floor(nodesPerSet / 2) + 1;
}

/** Returns the Sentinel port of the node at `port`, or 0 if it has none. */
export function sentinelPortOf(shape: PlaygroundShape, port: number): number {
  return shape.sentinelPort === 0 ? 0 : shape.sentinelPort + port - shape.port;
}

export class Playground {
  readonly #shape: PlaygroundShape;
  readonly #directory: string;
  readonly #parts: PlaygroundParts;
  readonly #events: PlaygroundEvents;
  readonly #ensemble: MemoryEnsemble;
  readonly #memory: ProcessMemory;
  readonly #secret: string;
  /** The running nodes by port. */
  readonly #nodes = new Map<number, LiveNode>();
  readonly #starting = new Set<number>();
  readonly #stopping = new Map<number, Promise<void>>();
  /** The newest epoch in which each set had a writer, by set id. */
  readonly #epochs = new Map<string, number>();
  /** A node's log stays open across its restarts. */
  readonly #loggers = new Map<number, RootLogger>();
  #front: ClusterServer | undefined = undefined;
  #gateway: GatewayServer | undefined = undefined;
  #isStopping = false;

  constructor(
    shape: PlaygroundShape,
    directory: string,
    parts: PlaygroundParts,
    events: PlaygroundEvents,
  ) {
    this.#shape = shape;
    this.#directory = directory;
    this.#parts = parts;
    this.#events = events;
    this.#ensemble = new MemoryEnsemble(parts.clock);
    this.#memory = new ShareOfMemory(parts.processMemory, this.ports.length);
    this.#secret = Buffer.from(parts.random(SECRET_BYTES)).toString("hex");
  }

  get ports(): number[] {
    const { port, sets, nodesPerSet } = this.#shape;
    return Array.from({ length: sets * nodesPerSet }, (_, index) => port + index);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  get runningPorts(): number[] {
    return [...this.#nodes.keys()];
  }

  /**
   * The server that answers the page and the demo's clients: a replica's, as long as a replica runs.
   * REQUIRES: start() has resolved.
   */
  get front(): Server {
    return this.#front!.server;
  }

  /** The topology as the front sees it. */
  get topology(): Topology {
    return this.#front!.topology.value;
  }

  /** Resolves when every node sees a writer for every slot. Throws StartupError. */
  async start(): Promise<Topology> {
    const { clock } = this.#parts;
    await Promise.all(this.ports.map((port) => this.#startNode(port)));
    const deadline = clock.monotonicMs() + START_MS_MAX;
    while (![...this.#nodes.values()].every(({ node }) => this.#isServed(node.topology.value))) {
      if (clock.monotonicMs() > deadline)
        throw new StartupError(
          "the cluster did not start: try fewer nodes, or read their logs, which --dir keeps",
        );
      await sleep(clock, POLL_MS);
    }
    const topology = this.#nodes.get(this.#shape.port)!.node.topology.value;
    for (const { node } of this.#nodes.values()) this.#follow(node);
    return topology;
  }

  /** Resolves when the gateway serves. Throws StartupError if the port is taken. REQUIRES: start() has resolved. */
  async startGateway(port: number): Promise<void> {
    const { clock, fileSystem } = this.#parts;
    const directory = path.join(this.#directory, "gateway");
    fileSystem.makeDirectory(directory);
    const parts = this.#partsOf(port, directory, new NodeLifetime(clock, fileSystem));
    configureGateway(parts.config);
    const coordinator = new MemoryCoordinator(this.#ensemble, {
      clock,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
    });
    const onShutdown = () => void this.#stopGateway().catch(this.#parts.onFatal);
    this.#gateway = await GatewayServer.start({ ...parts, onShutdown }, {}, coordinator);
  }

  async #stopGateway(): Promise<void> {
    const gateway = this.#gateway;
    this.#gateway = undefined;
    await gateway?.stop();
  }

  /** Starts the stopped nodes with the data in their directories. Throws StartupError. */
  async startStopped(): Promise<void> {
    if (this.#isStopping) return;
    const isBusy = (port: number) => this.#stopping.has(port) || this.#starting.has(port);
    const ports = this.ports.filter((port) => !this.#nodes.has(port) && !isBusy(port));
    await Promise.all(ports.map(async (port) => this.#follow(await this.#startNode(port))));
    if (ports.length > 0) this.#events.onNodesStarted(ports);
  }

  /**
   * Ends a node without warning: no handover, no last reply, no sync. Its connections close, and its session at the
   * ensemble is left to expire. REQUIRES: the node runs.
   */
  kill(port: number): void {
    const { node, life, coordinator } = this.#nodes.get(port)!;
    this.#nodes.delete(port);
    this.#noteStopping(port, life.end());
    this.#loggers.get(port)!.setLevel("nothing");
    // Without a connection, close() cannot end the session.
    coordinator.suspend();
    void coordinator.close();
    node.cutOff();
    this.#chooseFront();
    this.#events.onNodeKilled(port);
  }

  /** Stops all nodes, one after the other. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all([this.#stopGateway(), ...this.#stopping.values()]);
    for (const [port, { node }] of this.#nodes) {
      this.#nodes.delete(port);
      await node.stop();
    }
  }

  #isServed(topology: Topology): boolean {
    const { sets } = this.#shape;
    return (
      topology.sets.length === sets && topology.sets.every(({ writer }) => writer !== undefined)
    );
  }

  #follow(node: ClusterServer): void {
    const look = () => {
      for (const set of node.topology.value.sets) {
        const known = this.#epochs.get(set.id);
        if (set.writer === undefined || set.epoch <= (known ?? -1)) continue;
        this.#epochs.set(set.id, set.epoch);
        if (known !== undefined) this.#events.onWriter(set);
      }
      if (node === (this.#front ?? node)) this.#chooseFront();
    };
    look();
    node.topology.onChange(look);
  }

  /** Keeps the front as long as it runs and is no writer. */
  #chooseFront(): void {
    const running = [...this.#nodes.values()].map(({ node }) => node);
    const isReplica = ({ port, topology }: ClusterServer) =>
      topology.value.sets.some(({ replicas }) => replicas.some((each) => each.port === port));
    const candidates = [...running.filter((node) => node === this.#front), ...running];
    const front = candidates.find(isReplica) ?? candidates[0];
    if (front === undefined || front === this.#front) return;
    this.#front = front;
    this.#events.onFront(front.server);
  }

  async #startNode(port: number): Promise<ClusterServer> {
    const { clock, fileSystem } = this.#parts;
    const directory = path.join(this.#directory, `${port}`);
    fileSystem.makeDirectory(directory);
    const coordinator = new MemoryCoordinator(this.#ensemble, {
      clock,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
    });
    const life = new NodeLifetime(clock, fileSystem);
    const parts = this.#partsOf(port, directory, life);
    const settings = nodeSettings(parts.config, { addresses: [], readText: readTextFile });
    this.#starting.add(port);
    const node = await ClusterServer.start(parts, settings, coordinator);
    this.#starting.delete(port);
    this.#nodes.set(port, { node, life, coordinator });
    return node;
  }

  #partsOf(port: number, directory: string, life: NodeLifetime): NodeParts {
    const { host, random, onFatal } = this.#parts;
    const { clock, fileSystem } = life;
    const config = Config.load({
      argv: [
        ...["--port", `${port}`, "--dir", directory, "--bind", PLAYGROUND_HOST],
        ...["--maxmemory", NODE_MEMORY],
        ...["--logfile", `${directory}.log`, "--cluster-enabled", "yes"],
        ...["--peer-port", `${port + PEER_PORT_OFFSET}`],
        ...["--cluster-mode", this.#shape.mode, "--cluster-secret", this.#secret],
        ...["--sentinel-port", `${sentinelPortOf(this.#shape, port)}`],
        ...["--cluster-slot-hash", this.#shape.slotHash],
        ...["--cluster-lease", `${LEASE_MS}`, "--cluster-writer-timeout", `${WRITER_TIMEOUT_MS}`],
        ...["--cluster-initial-sets", `${this.#shape.sets}`],
        ...["--replication-factor", `${this.#shape.nodesPerSet}`],
        ...["--write-quorum", `${writeQuorumOf(this.#shape)}`],
      ],
      environment: {},
    });
    const level = config.get("loglevel");
    const logger = this.#loggers.get(port) ?? createLogger({ level, file: config.get("logfile") });
    this.#loggers.set(port, logger);
    logger.setLevel(level);
    config.onChange("loglevel", (changed) => logger.setLevel(changed));
    const plan = divideMemory(config);
    return {
      config,
      logger,
      clock,
      fileSystem,
      directory,
      plan,
      host,
      random,
      onFatal: (error) => {
        if (!life.hasEnded) onFatal(error);
      },
      executor: new TurnExecutor(fileSystem, clock),
      account: new MemoryAccount(config.memoryBytes),
      processMemory: this.#memory,
      onShutdown: () => this.#shutDown(port),
    };
  }

  #shutDown(port: number): void {
    const node = this.#nodes.get(port)?.node;
    if (node === undefined) return;
    this.#nodes.delete(port);
    this.#chooseFront();
    // The page's and the demo's clients have no socket that would end with the node.
    const stopping = node.stop().then(() => node.server.killSessions());
    this.#noteStopping(port, stopping, () => this.#events.onNodeStopped(port));
  }

  #noteStopping(port: number, stopping: Promise<void>, onStopped?: () => void): void {
    const stopped = stopping.then(() => {
      this.#stopping.delete(port);
      onStopped?.();
    });
    this.#stopping.set(port, stopped);
    stopped.catch(this.#parts.onFatal);
  }
}
