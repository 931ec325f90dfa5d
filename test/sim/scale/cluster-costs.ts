/**
 * Takes one large cluster through its life, and measures what each event costs the coordinator.
 *
 *     start ─► rest ─► a move ─► failovers ─► a failover while all nodes reconnect ─► rest with a spare ─► one more set
 *
 * The counts of an event are without the requests that the nodes make at rest in the same time. All times are simulated.
 * With DKV_SCALE_CALLERS=1, the rows name the files that make the requests.
 */
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import type { Tally } from "./ensemble-meter.ts";
import { COPIES, LargeCluster, type Machine, PERIOD_MS, SESSION_MS } from "./large-cluster.ts";

const FAILOVER_COUNT = 3;
/** Long enough for the replicas to want to claim, too short for a session to expire. */
const OUTAGE_MS = 1000;
/** Nodes spread the reads of a reconnect over less than this time for each set. */
const REREAD_MS = 120;
const ZONE_LOSS_MS = 5000;
const ROWS_MAX = 10;

export interface Cost {
  readonly tally: Tally;
  /** Until all nodes know the result. */
  readonly ms: number;
}

export interface ClusterCosts {
  readonly sets: number;
  readonly start: Cost;
  readonly rest: Cost;
  readonly watches: number;
  /** Requests a second. */
  readonly nodeRate: number;
  readonly spareRate: number;
  readonly move: Cost;
  /** Of several writers that lose power, one after the other: the counts of the first, and the mean time. */
  readonly failover: Cost;
  /** Its time is from the return of the ensemble until the new writer serves. */
  readonly reconnect: Cost;
  readonly newSet: Cost;
}

/** A cluster that has been formed and is at rest. */
export class MeasuredCluster extends LargeCluster {
  readonly start: Cost;
  rest: Cost;

  constructor(sets: number, seed: number) {
    super(sets, seed);
    this.add(sets * COPIES);
    const ms = this.runUntil("the first sets serve", () => this.isServedBy(sets));
    this.start = { tally: this.meter.take(), ms };
    this.meter.hasCallers = process.env["DKV_SCALE_CALLERS"] === "1";
    this.rest = { tally: this.measureRest(), ms: PERIOD_MS };
  }

  measureRest(): Tally {
    this.runFor(PERIOD_MS / 2);
    this.meter.take();
    this.runFor(PERIOD_MS);
    return this.meter.take();
  }

  /** `event` returns its time. The counts are of at least `spanMs` from its start, and of a moment after its end. */
  measure(event: () => number, spanMs = 0): Cost {
    const startMs = this.nowMs;
    this.meter.take();
    const ms = event();
    const periods = Math.ceil(Math.max(spanMs, this.nowMs - startMs + 200) / PERIOD_MS);
    this.runFor(startMs + periods * PERIOD_MS - this.nowMs);
    const tally = this.meter.take();
    tally.subtract(this.rest.tally, periods);
    return { tally, ms };
  }

  /** Returns the time until no move is left. */
  finishMoves(request: Promise<object>): number {
    const startMs = this.nowMs;
    const reply = this.resultOf("moves are requested", request);
    if ("problem" in reply) throw new Error(`moves are refused: ${reply.problem}`);
    this.runUntil("all moves end", () => this.moveCount === 0);
    return this.nowMs - startMs;
  }
}

/** Leaves the cluster with one more set. */
export function measureCosts(cluster: MeasuredCluster): ClusterCosts {
  const sets = cluster.writers.length;
  const { start, rest } = cluster;
  const watches = cluster.ensemble.watchCount;
  const move = cluster.measure(() => moveOneSlot(cluster));
  // A small cluster has to be cheap.
  const failing = cluster.writers.slice(0, sets < 10 ? 1 : FAILOVER_COUNT);
  const failovers = failing.map((writer) => failOver(cluster, writer, sets));
  const reconnect = failOverInOutage(cluster, cluster.writers.at(-1)!, sets);
  const [spare] = cluster.add(1);
  cluster.runUntil("a spare knows the cluster", () => cluster.isServedBy(sets));
  const ofSpare = cluster.measureRest().requestsOf.get(spare!.process.name)!;
  const newSet = cluster.measure(() => {
    cluster.add(COPIES - 1);
    return cluster.runUntil("one more set serves", () => cluster.isServedBy(sets + 1));
  });
  const failoverMs = failovers.reduce((sum, { ms }) => sum + ms, 0) / failovers.length;
  return {
    sets,
    start,
    rest,
    watches,
    nodeRate: rest.tally.requests / (sets * COPIES) / (PERIOD_MS / 1000),
    spareRate: ofSpare / (PERIOD_MS / 1000),
    move,
    failover: { tally: failovers[0]!.tally, ms: failoverMs },
    reconnect,
    newSet,
  };
}

function moveOneSlot(cluster: MeasuredCluster): number {
  const [from, to] = cluster.writers.map(({ node }) => node!);
  const { start } = from!.document!.slots[0]!;
  return cluster.finishMoves(
    from!.moveRequests.move([{ start, end: start }], to!.document!.id, false),
  );
}

function failOver(cluster: MeasuredCluster, writer: Machine, sets: number): Cost {
  const cost = cluster.measure(() => {
    cluster.switchOff(writer);
    return cluster.runUntil("another writer serves", () => cluster.isServedBy(sets));
  }, SESSION_MS + 500);
  bringBack(cluster, [writer], sets);
  return cost;
}

/** A writer is lost while the ensemble elects a leader. Then all nodes connect again, just when its set claims. */
function failOverInOutage(cluster: MeasuredCluster, writer: Machine, sets: number): Cost {
  const cost = cluster.measure(
    () => {
      cluster.switchOff(writer);
      for (const { coordinator } of cluster.machines) coordinator?.suspend();
      cluster.runFor(OUTAGE_MS);
      for (const { coordinator } of cluster.machines) coordinator?.resume();
      return cluster.runUntil("another writer serves", () => cluster.writers.length === sets);
    },
    OUTAGE_MS + Math.max(SESSION_MS, sets * REREAD_MS),
  );
  bringBack(cluster, [writer], sets);
  return cost;
}

/**
 * Switches all machines of a zone off. Returns how many sets have no writer with a quorum then, and when the others had one.
 * The machines come back if no set has stopped.
 */
export function loseZone(cluster: MeasuredCluster, zone: string): { stopped: number; ms: number } {
  const sets = cluster.writers.length;
  const lost = cluster.machines.filter((machine) => machine.zone === zone);
  for (const machine of lost) cluster.switchOff(machine);
  const endMs = cluster.nowMs + ZONE_LOSS_MS;
  const isOver = () => cluster.isServedBy(sets) || cluster.nowMs >= endMs;
  const ms = Math.round(cluster.runUntil("the other zones serve", isOver));
  let confirmed = 0;
  for (const { node } of cluster.writers)
    void node!.member!.confirm().then((hasQuorum) => (confirmed += Number(hasQuorum)));
  cluster.runFor(DEFAULT_REPLICATION_OPTIONS.leaseMs);
  if (confirmed === sets) bringBack(cluster, lost, sets);
  return { stopped: sets - confirmed, ms };
}

function bringBack(cluster: MeasuredCluster, machines: readonly Machine[], sets: number): void {
  for (const { process } of machines) process.boot();
  const isMember = ({ node }: Machine) =>
    node?.isRegistered === true && node.document?.members.length === COPIES;
  const areBack = () => machines.every(isMember) && cluster.isServedBy(sets);
  cluster.runUntil("the nodes are back in their sets", areBack);
  cluster.runFor(500);
}

/** Returns the cost in one line, then its largest rows. */
export function describeCost(name: string, { tally, ms }: Cost): string {
  const kinds = (["transaction", "notification", "read", "list"] as const).map(
    (kind) => `${tally.count(kind)} ${kind}s`,
  );
  const rows = [...tally.rows].sort(([, a], [, b]) => b - a).slice(0, ROWS_MAX);
  const wait = `a write of a set waits ${tally.setWaitMsMax.toFixed(1)} ms at most`;
  return [
    `${name}: ${Math.round(ms)} ms; ${tally.requests} requests; ${kinds.join(", ")}; ${wait}`,
    ...rows.map(([row, count]) => `${`${count}`.padStart(10)} ${row}`),
  ].join("\n");
}

export function describeCosts(costs: ClusterCosts): string {
  const { sets, watches, nodeRate, spareRate } = costs;
  const events = ["start", "rest", "move", "failover", "reconnect", "newSet"] as const;
  return [
    `${sets} sets of ${COPIES}: ${watches} watches; requests a second at rest: ${nodeRate.toFixed(2)} of a node, ${spareRate.toFixed(2)} of a spare`,
    ...events.map((name) => describeCost(name, costs[name])),
  ].join("\n");
}

/** Doubles the sets by spares. Returns the cost of the one rebalance that gives the new sets their shares, and its moves. */
export function measureDoubling(sets: number, seed: number): Cost & { readonly moves: number } {
  const cluster = new MeasuredCluster(sets, seed);
  cluster.add(sets * COPIES);
  cluster.runUntil("the new sets serve", () => cluster.isServedBy(2 * sets));
  cluster.rest = { tally: cluster.measureRest(), ms: PERIOD_MS };
  const { moveRequests } = cluster.nodes[0]!;
  const cost = cluster.measure(() => cluster.finishMoves(moveRequests.rebalance(new Map(), false)));
  if (cluster.writers.some(({ node }) => node!.document!.slots.length === 0))
    throw new Error("a new set has no slots");
  const moves = cluster.writers.reduce((sum, { node }) => sum + node!.mover!.progress.done, 0);
  return { ...cost, moves };
}
