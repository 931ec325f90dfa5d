/**
 * A simulated cluster that is cheap enough for hundreds of nodes: production's ClusterNode and Store at the default times,
 * without a Server, clients or random faults. Each node has a machine of its own, and the machines are in three zones.
 */

import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import { MOVES_PATH } from "../../../src/cluster/coordination/paths.ts";
import { ClusterNode, type ClusterNodeOptions } from "../../../src/cluster/node/cluster-node.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { DKV_VERSION } from "../../../src/commands/shared/version.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { openStore } from "../../support/store-parts.ts";
import { SimPeerPort } from "../cluster/sim-peer-port.ts";
import { TraceLogger } from "../cluster/trace-logger.ts";
import { SimExecutor } from "../executor.ts";
import { NETWORK_DEFAULTS, type Network } from "../network.ts";
import type { Boot, Life, SimProcess } from "../process.ts";
import { SimRandom } from "../random.ts";
import { Simulation } from "../simulation.ts";
import { chooseSwarm } from "../swarm.ts";
import { EnsembleMeter } from "./ensemble-meter.ts";

export const COPIES = 3;
export const ZONES = ["a", "b", "c"] as const;
export const SESSION_MS = 3000;
/** Everything that nodes do at rest repeats after this time. */
export const PERIOD_MS = DEFAULT_REPLICATION_OPTIONS.refreshMs;
/** A member reads its document in the first tick after refreshMs. One millisecond less makes that the period. */
const REPLICATION = { ...DEFAULT_REPLICATION_OPTIONS, refreshMs: PERIOD_MS - 1 };
const KIB = 1024;
const SEGMENT_BYTES = 64 * KIB;
const LATENCY_MS = 0.25;
const RECONNECT_MS = 50;
const STEP_MICROS = 200;
const POLL_MS = 5;
const WAIT_MS_MAX = 120_000;

export interface Machine {
  readonly process: SimProcess;
  zone: string;
  /** The cluster-machine of its node, if that is not the machine's name. */
  sharedMachine?: string;
  spreadsPrimaries?: boolean;
  /** The host that its node announces, if that is not the machine's name. */
  host?: string;
  /** The version that its node announces, if that is not this one. */
  version?: string;
  /** Undefined while the machine is off or starts. */
  node: ClusterNode | undefined;
  coordinator: MemoryCoordinator | undefined;
}

export class LargeCluster {
  readonly machines: Machine[] = [];
  readonly meter: EnsembleMeter;
  readonly ensemble: MemoryEnsemble;
  readonly #world: Simulation;
  readonly #initialSets: number;
  #failure: Error | undefined = undefined;
  #addedCount = 0;
  /** For the stores of machines that start from now on. */
  storeOptions: Partial<ClusterNodeOptions["store"]> = {};
  retainBytesMax = Number.MAX_SAFE_INTEGER;
  /** Called with each node that has started. */
  onStarted: ((node: ClusterNode, life: Life, port: SimPeerPort) => void) | undefined = undefined;
  /** Called with each line of a node's log. */
  onLog: ((machine: Machine, line: string) => void) | undefined = undefined;
  /** Returns true if this end of a program is no failure. */
  onExit: ((process: SimProcess, error: Error) => boolean) | undefined = undefined;

  /** No machine is there yet. */
  constructor(initialSets: number, seed: number) {
    this.#initialSets = initialSets;
    const random = new SimRandom(seed);
    this.#world = new Simulation(random, {
      ...chooseSwarm(random.fork("swarm")),
      disk: { syncMicros: 1000, readMicros: 100, coldReadShare: 0, capacityBytes: 1 << 30 },
      network: NETWORK_DEFAULTS,
      hasRandomTies: false,
      turnMicros: 50,
      clockRateError: 0,
      wallOffsetMs: 0,
    });
    this.meter = new EnsembleMeter(this.#world.scheduler);
    const process = this.#world.addProcess("ensemble", { boot: () => undefined });
    process.boot();
    this.ensemble = new MemoryEnsemble(process.life!.clock);
  }

  get network(): Network {
    return this.#world.network;
  }

  get nowMs(): number {
    return this.#world.scheduler.nowMicros / 1000;
  }

  /** The nodes that run. */
  get nodes(): ClusterNode[] {
    return this.machines.flatMap(({ node }) => node ?? []);
  }

  get writers(): Machine[] {
    return this.machines.filter(({ node }) => node?.member?.isServing === true);
  }

  get moveCount(): number {
    return childrenOf(this.ensemble.view, MOVES_PATH).length;
  }

  /** Returns true if `sets` writers serve, and every node has them all in its topology. */
  isServedBy(sets: number): boolean {
    const writers = new Set(this.writers.map(({ node }) => node!.identity.nodeId));
    const knowsAll = ({ topology }: ClusterNode) =>
      topology.value.sets.filter(({ writer }) => writers.has(writer?.id ?? "")).length === sets;
    const isStarting = this.machines.some(({ process, node }) => process.isUp && !node);
    return writers.size === sets && !isStarting && this.nodes.every(knowsAll);
  }

  /** Starts new machines, in one zone after the other. `prepare` gets each before its start. */
  add(count: number, prepare?: (machine: Machine) => void): Machine[] {
    return Array.from({ length: count }, () => {
      const number = this.#addedCount++;
      const machine: Machine = {
        process: this.addProcess(`node-${number}`, (life) => this.#boot(machine, number, life)),
        zone: ZONES[number % ZONES.length]!,
        node: undefined,
        coordinator: undefined,
      };
      this.machines.push(machine);
      prepare?.(machine);
      machine.process.boot();
      return machine;
    });
  }

  /** Adds a machine that is off, and no node. */
  addProcess(name: string, boot: Boot): SimProcess {
    const onExit = (process: SimProcess, error: Error) => {
      if (this.onExit?.(process, error) !== true) this.#failure ??= error;
    };
    return this.#world.addProcess(name, { boot, onExit });
  }

  /** The machine falls silent: no connection is closed, and its session has to expire. */
  switchOff(machine: Machine): void {
    machine.process.crash("power");
    machine.node = undefined;
    machine.coordinator = undefined;
  }

  runFor(ms: number): void {
    const { scheduler } = this.#world;
    scheduler.runUntil(scheduler.nowMicros + Math.round(ms * 1000));
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Returns the simulated time that it has taken. Throws if that is more than `limitMs`. */
  runUntil(what: string, isDone: () => boolean, limitMs = WAIT_MS_MAX): number {
    const startMs = this.nowMs;
    while (!isDone()) {
      if (this.nowMs - startMs > limitMs) throw new Error(`not within ${limitMs} ms: ${what}`);
      this.runFor(POLL_MS);
    }
    return this.nowMs - startMs;
  }

  /** Runs until the promise is settled. */
  resultOf<T>(what: string, promise: Promise<T>): T {
    const results: T[] = [];
    promise.then(
      (result) => results.push(result),
      (error: Error) => {
        this.#failure ??= error;
      },
    );
    this.runUntil(what, () => results.length > 0);
    return results[0]!;
  }

  async #boot(machine: Machine, number: number, life: Life): Promise<void> {
    const { clock, random, fileSystem, name } = life;
    const coordinator = new MemoryCoordinator(this.ensemble, {
      clock,
      sessionTimeoutMs: SESSION_MS,
      latencyMs: () => LATENCY_MS,
      reconnectMs: () => random.exponential(RECONNECT_MS),
      // The ensemble still has the watches of a machine that is off, until its session ends.
      serviceMs: (work) => (life.isAlive ? this.meter.serve(name, work) : 0),
    });
    const ignore = () => undefined;
    let port: SimPeerPort;
    const node = await ClusterNode.start({
      coordinator,
      fileSystem,
      clock,
      directory: "/data",
      logger: new TraceLogger((line) => this.onLog?.(machine, line)),
      shape: { initialSets: this.#initialSets, replicationFactor: COPIES, writeQuorum: 2 },
      replication: REPLICATION,
      retainBytesMax: () => this.retainBytesMax,
      bootId: bootIdOf(number, life.process.powerLossCount),
      place: { zone: machine.zone, machine: machine.sharedMachine ?? name },
      spreading: { isOn: () => machine.spreadsPrimaries === true },
      store: { ...storeOptions(life), ...this.storeOptions },
      address: {
        host: machine.host ?? name,
        port: 1,
        peerPort: 1,
        hostname: "",
        version: machine.version ?? DKV_VERSION,
      },
      random: (count) => random.bytes(count),
      checkpoints: { bytesPerSecond: () => 0, chunkBytes: 8 * KIB },
      // Spares form sets, but a new set requests no slots: so the two can be counted apart.
      moves: {
        bytesPerSecond: () => 0,
        receivedBytesPerSecond: () => 0,
        rebalances: () => machine.node?.member === undefined,
      },
      openPeerPort: ({ nodeId }) => {
        port = new SimPeerPort(life, nodeId, ignore);
        return port;
      },
      events: {
        onServe: ignore,
        onPause: ignore,
        onResume: ignore,
        onStepDown: () => Promise.resolve(),
        onFollow: ignore,
        onDocument: ignore,
        onFatal: (error) => life.exit(error),
      },
    });
    if (!life.isAlive) return;
    machine.node = node;
    machine.coordinator = coordinator;
    this.onStarted?.(node, life, port!);
  }
}

export function storeOptions(life: Life): ClusterNodeOptions["store"] {
  return {
    openStore,
    executor: new SimExecutor(life, STEP_MICROS),
    syncPolicy: "always",
    slotHash: "crc32",
    segmentBytes: SEGMENT_BYTES,
    segmentPoolBytes: 3 * SEGMENT_BYTES,
    unitBytesMax: SEGMENT_BYTES,
    tuning: { cacheBytes: 0 },
    minFreeDiskBytes: () => SEGMENT_BYTES,
    valueBytesMax: SEGMENT_BYTES,
    account: new MemoryAccount(8 * SEGMENT_BYTES),
    onFatal: (error) => life.exit(error),
    onCommitted: () => undefined,
    openIndexes,
    onRecovering: () => undefined,
  };
}

function bootIdOf(machine: number, powerLossCount: number): string {
  return `${`${machine}`.padStart(8, "0")}-0000-4000-8000-${`${powerLossCount}`.padStart(12, "0")}`;
}
