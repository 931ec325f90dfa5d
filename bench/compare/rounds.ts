/**
 * Interleaved rounds: A B C, C B A … on one cell, so drift of the machine hits all servers alike; medians of each.
 *
 * CPU a command counts the server's process tree from before the load until it is quiet again, so work that a server
 * puts off (log rewriting, flushes, compactions) is paid by the command that caused it.
 */

import {
  type ContenderOptions,
  type LaunchOptions,
  median,
  peerKinds,
  type ServerKind,
  type ServerProcess,
  targetKind,
  type Workspace,
} from "../harness.ts";
import type { LoadResult } from "../load/redis-benchmark.ts";
import { othersCpuSeconds } from "../process-stats.ts";
import type { Comparison, Measurement } from "../report.ts";

/** How long deferred work is waited for after a measurement. */
export const SETTLE_DEADLINE_MS = 3000;
const PILOT_REQUESTS = 2000;
const PILOT_SECONDS_MIN = 0.12;

export interface ContenderKinds {
  target: ServerKind;
  peers: ServerKind[];
}

export interface Contenders {
  target: ServerProcess;
  peers: ServerProcess[];
}

export type Cell = Pick<Comparison, "workload" | "valueBytes" | "pipeline" | "fsync">;

export function contenderKinds(options: Pick<ContenderOptions, "target" | "peer">): ContenderKinds {
  return { target: targetKind(options.target), peers: peerKinds(options.peer) };
}

export async function startContenders(
  workspace: Workspace,
  kinds: ContenderKinds,
  settings: Pick<LaunchOptions, "fsync" | "maxmemory">,
): Promise<Contenders> {
  const target = await workspace.start(kinds.target, settings);
  const peers: ServerProcess[] = [];
  for (const kind of kinds.peers) peers.push(await workspace.start(kind, settings));
  return { target, peers };
}

export function contenderList(servers: Contenders): ServerProcess[] {
  return [...servers.peers, servers.target];
}

/** The order of the servers in a round. */
export function inTurn<Server>(servers: readonly Server[], round: number): readonly Server[] {
  return round % 2 === 0 ? servers : servers.toReversed();
}

/** Warms the server up with more and more requests; returns how many fill `seconds`. */
export async function requestsFor(
  seconds: number,
  server: ServerProcess,
  load: (requests: number) => Promise<LoadResult>,
): Promise<number> {
  for (let requests = PILOT_REQUESTS; ; requests *= 4) {
    const result = await load(requests);
    if (result.seconds >= Math.min(PILOT_SECONDS_MIN, seconds)) {
      // What the pilot put off is not the first round's.
      await server.settle(SETTLE_DEADLINE_MS);
      return Math.ceil((result.operations / result.seconds) * seconds);
    }
  }
}

/** Runs `load` on all servers in turn, `rounds` times, each time after `prepare`, which is not measured. */
export async function compareCell(
  cell: Cell,
  servers: Contenders,
  rounds: number,
  load: (server: ServerProcess) => Promise<LoadResult>,
  prepare?: (server: ServerProcess) => Promise<void>,
): Promise<Comparison> {
  const results = new Map(contenderList(servers).map((server) => [server, [] as Measurement[]]));
  for (let round = 0; round < rounds; round++) {
    for (const server of inTurn(contenderList(servers), round)) {
      await prepare?.(server);
      results.get(server)!.push(await measure(server, load));
    }
  }
  const target = results.get(servers.target)!;
  const peers = servers.peers.map((server) => results.get(server)!);
  return {
    ...cell,
    target: medians(target),
    peer: bestOf(peers.map(medians)),
    rounds: { target, peer: peers.flat() },
  };
}

/** Each figure from the peer that is best in it; undefined without peers. */
export function bestOf(peers: readonly Measurement[]): Measurement | undefined {
  if (peers.length === 0) return undefined;
  const all = (figure: keyof Measurement) => peers.map((peer) => peer[figure]);
  return {
    operationsPerSecond: Math.max(...all("operationsPerSecond")),
    p50Ms: Math.min(...all("p50Ms")),
    p99Ms: Math.min(...all("p99Ms")),
    cpuMicros: Math.min(...all("cpuMicros")),
    otherCores: Math.max(...all("otherCores")),
  };
}

/** Runs `load` once. The server is quiet again when it has rested for `quietMs`. */
export async function measure(
  server: ServerProcess,
  load: (server: ServerProcess) => Promise<LoadResult>,
  quietMs?: number,
): Promise<Measurement> {
  const startedAt = performance.now();
  const othersBefore = othersCpuSeconds();
  const cpuBefore = server.cpuSeconds();
  const result = await load(server);
  const others = othersCpuSeconds() - othersBefore;
  const otherCores = others / ((performance.now() - startedAt) / 1000);
  await server.settle(SETTLE_DEADLINE_MS, quietMs);
  return {
    operationsPerSecond: result.operations / result.seconds,
    p50Ms: result.p50Ms,
    p99Ms: result.p99Ms,
    cpuMicros: ((server.cpuSeconds() - cpuBefore) * 1e6) / result.operations,
    otherCores,
  };
}

export function medians(rounds: readonly Measurement[]): Measurement {
  return {
    operationsPerSecond: median(rounds.map((round) => round.operationsPerSecond)),
    p50Ms: median(rounds.map((round) => round.p50Ms)),
    p99Ms: median(rounds.map((round) => round.p99Ms)),
    cpuMicros: median(rounds.map((round) => round.cpuMicros)),
    otherCores: median(rounds.map((round) => round.otherCores)),
  };
}
