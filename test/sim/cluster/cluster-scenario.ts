/**
 * The scenario "cluster": replica sets of production's nodes (core, shell, store) with spares, a coordinator, some
 * clients, faults; then no faults, and everything must work, be there, and be the same on every node of a set.
 * The scenario "plain" does the same to one set in the plain mode, "held" with long commands, "users" while users change, "zones" while members are swapped, and "crc16" with that slot hash.
 * The scenario "backup" then destroys all machines, and restores (cluster-backup.ts).
 * The scenario "recovery" deletes the ensemble's data again and again (ensemble-losses.ts).
 * With `hasFeed`, any of them also has imports (cluster-feeder.ts).
 *
 *   safety phase: faults ─► liveness phase: every client is served in time ─► all keys are read ─► nodes agree ─► checks
 */

import { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import { MOVES_PATH } from "../../../src/cluster/coordination/paths.ts";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { JobQueue } from "../../support/job-queue.ts";
import { FaultSchedule, standardFaults } from "../faults.ts";
import { History } from "../history.ts";
import { DoubtAudit } from "../once/doubt-audit.ts";
import type { Life } from "../process.ts";
import { SimRandom } from "../random.ts";
import { type Scenario, type SeedOptions, type SeedReport, SimulationError } from "../scenario.ts";
import { Simulation } from "../simulation.ts";
import { ClusterBackup } from "./cluster-backup.ts";
import { ClusterChecks, compareContents } from "./cluster-checks.ts";
import { ClusterClient } from "./cluster-client.ts";
import { clusterFaults } from "./cluster-faults.ts";
import { ClusterFeeder } from "./cluster-feeder.ts";
import { ClusterMover, openMoves } from "./cluster-mover.ts";
import { ClusterNodes } from "./cluster-nodes.ts";
import type { ClusterServer, ServerObserver } from "./cluster-server.ts";
import {
  type AnyFaultKind,
  type ClientWay,
  type ClusterSwarm,
  chooseClusterSwarm,
  choosePlainSwarm,
  describeSwarm,
  pauseHeldUnits,
  withBackup,
  withBooks,
  withBusySlot,
  withCollections,
  withHeldUnits,
  withLostEnsemble,
  withPrunes,
  withReplicaReads,
  withSearch,
  withSeries,
  withTakeOvers,
  withZones,
} from "./cluster-swarm.ts";
import { EnsembleLosses } from "./ensemble-losses.ts";
import { loseLongMessages, muteWriters, withLongLosses } from "./long-messages.ts";
import { areWritersChosen, changePriorities, demoteWriters } from "./priority-changes.ts";
import { MOMENTS, SickDisks, withSickDisks } from "./sick-disks.ts";
import { SmallDisks, withSmallDisks } from "./small-disks.ts";
import type { NodeContents } from "./store-contents.ts";
import { writeBlindly } from "./take-overs.ts";
import { UserChanges } from "./user-changes.ts";
import { areWritersSpread, changeZones } from "./zone-changes.ts";

const SECOND = 1_000_000;
/** With no faults left, answers come within that time. */
const LIVENESS_MICROS = 120 * SECOND;
/** A writer has read the changed documents of its cluster by then. */
const LAYOUT_MICROS = 3 * SECOND;
/** The clocks of two sets may be minutes apart, and the newest moment is the earlier one. */
const RESTORE_MICROS = 1200 * SECOND;
const READER = 0;
/** The number is its address. */
const FEEDER = "feeder-9";
const RECOVERER = "recoverer-8";
const ONCE_THEMES: AnyFaultKind[] = [
  "kill",
  "power",
  "pause",
  "reset",
  "cut off",
  "one-way partition",
  "handover",
];

/** `theme`: all seeds are of one kind of fault. `adjust` changes what a seed has chosen. */
export function clusterScenario(
  theme?: AnyFaultKind,
  mode: ClusterMode = "sharded",
  adjust = (swarm: ClusterSwarm) => swarm,
): Scenario {
  return {
    name: mode === "plain" ? "plain" : "cluster",
    run: (seed, options) => new ClusterRun(seed, theme, mode, { ...options, adjust }).run(),
  };
}

/** Reads at replicas, while links are slow or the writer is cut off with a replica. Every third seed has a plain cluster. */
export const READS_SCENARIO: Scenario = {
  name: "reads",
  run: (seed, options) =>
    clusterScenario(
      seed % 2 === 0 ? "slow link" : "cut off",
      seed % 3 === 0 ? "plain" : "sharded",
      withReplicaReads,
    ).run(seed, options),
};

/** Held and wide units. Of three seeds one has a plain cluster. */
export const HELD_SCENARIO: Scenario = {
  name: "held",
  run: (seed, options) => {
    const mode = seed % 3 === 0 ? "plain" : "sharded";
    return clusterScenario(undefined, mode, withHeldUnits).run(seed, options);
  },
};

/** Forwarded writes run once. Every other seed has a plain cluster, and two of three have one kind of fault that costs writers or links. */
export const ONCE_SCENARIO: Scenario = {
  name: "once",
  run: (seed, options) => {
    const random = new SimRandom(seed).fork("once");
    const theme = seed % 3 === 0 ? undefined : random.pick(ONCE_THEMES);
    const mode = seed % 2 === 0 ? "plain" : "sharded";
    return clusterScenario(theme, mode, (swarm) => withBooks(swarm, random)).run(seed, options);
  },
};

/** Many collections, in a plain cluster for every fourth seed. */
export const PATCHES_SCENARIO: Scenario = {
  name: "patches",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withCollections).run(
      seed,
      options,
    ),
};

/** Search indexes, in a plain cluster for every fourth seed. */
export const SEARCH_SCENARIO: Scenario = {
  name: "search",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withSearch).run(seed, options),
};

/** The same for time series. */
export const SERIES_SCENARIO: Scenario = {
  name: "series",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withSeries).run(seed, options),
};

/** In the seeds with several sets, a slot moves back and forth while all clients write to it. */
export const BUSY_SCENARIO: Scenario = {
  ...clusterScenario(undefined, "sharded", withBusySlot),
  name: "busy",
};

/** The slot hash crc16, in a plain cluster for every fourth seed. */
export const CRC16_SCENARIO: Scenario = {
  name: "crc16",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", (swarm) => ({
      ...swarm,
      slotHash: "crc16",
    })).run(seed, options),
};

/** Users are made and deleted, in a plain cluster for every fourth seed. */
export const USERS_SCENARIO: Scenario = {
  name: "users",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", (swarm) => ({
      ...swarm,
      hasUsers: true,
    })).run(seed, options),
};

/** The ensemble loses its data, in a plain cluster for every fourth seed. */
export function recoveryScenario(theme?: AnyFaultKind): Scenario {
  return {
    name: "recovery",
    run: (seed, options) =>
      clusterScenario(theme, seed % 4 === 0 ? "plain" : "sharded", (swarm) =>
        withLostEnsemble(swarm, new SimRandom(seed).fork("losses")),
      ).run(seed, options),
  };
}

/** Members are swapped and learners leave, in a plain cluster for every fourth seed. */
export const ZONES_SCENARIO: Scenario = {
  name: "zones",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withZones).run(seed, options),
};

/** Three sets spread their writers, while the zones change under them. */
export const SPREAD_SCENARIO: Scenario = {
  ...clusterScenario(undefined, "sharded", (swarm) => ({
    ...swarm,
    initialSets: 3,
    replicationFactor: 3,
    writeQuorum: 2,
    spares: 0,
    hasZones: true,
    spreadsPrimaries: true,
  })),
  name: "spread",
};

/** Long outages on small disks, in a plain cluster for every fourth seed. */
export const DISKS_SCENARIO: Scenario = {
  name: "disks",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withSmallDisks).run(
      seed,
      options,
    ),
};

/** Wrong bits, bad sectors and disks that hang. */
export const SICK_SCENARIO: Scenario = {
  ...clusterScenario(undefined, "sharded", (swarm) => withSickDisks(swarm, MOMENTS)),
  name: "sick",
};

/** Priorities change, in a plain cluster for every fourth seed. */
export const PRIORITIES_SCENARIO: Scenario = {
  name: "priorities",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", (swarm) => ({
      ...swarm,
      hasPriorities: true,
    })).run(seed, options),
};

/** Links lose long messages, in a plain cluster for every fourth seed. */
export const MTU_SCENARIO: Scenario = {
  name: "mtu",
  run: (seed, options) =>
    clusterScenario(undefined, seed % 4 === 0 ? "plain" : "sharded", withLongLosses).run(
      seed,
      options,
    ),
};

/** Every fourth seed has a plain cluster. Without a theme, every seventh one has takeovers, and every fifth one prunes. */
export function backupScenario(
  theme?: AnyFaultKind,
  adjust = (swarm: ClusterSwarm) => swarm,
): Scenario {
  return {
    name: "backup",
    run: (seed, options) =>
      clusterScenario(theme, seed % 4 === 0 ? "plain" : "sharded", (chosen) => {
        const swarm = adjust(withBackup(chosen, new SimRandom(seed).fork("backup")));
        if (theme !== undefined) return swarm;
        const pruned = seed % 5 === 2 ? withPrunes(swarm) : swarm;
        return seed % 7 === 0 ? withTakeOvers(pruned) : pruned;
      }).run(seed, options),
  };
}

class ClusterRun {
  readonly #seed: number;
  readonly #random: SimRandom;
  readonly #swarm: ClusterSwarm;
  readonly #world: Simulation;
  readonly #history: History;
  readonly #checks: ClusterChecks;
  readonly #ensemble: MemoryEnsemble;
  readonly #nodes: ClusterNodes;
  readonly #doubts: DoubtAudit;
  readonly #faults: FaultSchedule;
  readonly #backup: ClusterBackup | undefined;
  /** Keys that one client alone uses. */
  readonly #ownKeys: string[] = [];
  readonly #queue: JobQueue;
  /** Events at the clients, for the report. */
  readonly #events = new Map<string, number>();
  readonly #hasFeed: boolean;
  #isFeeding = false;
  /** Undefined without a feed. Checks the fed keys, in the process of the feeder. */
  #auditFeed: (() => Promise<void>) | undefined = undefined;
  #losses: EnsembleLosses | undefined = undefined;
  #goesOn = true;
  #clientsLeft = 0;
  /** Clients that have been served since the faults stopped. */
  readonly #served = new Set<number>();
  #isLivenessPhase = false;
  #failure: Error | undefined = undefined;

  constructor(
    seed: number,
    theme: AnyFaultKind | undefined,
    mode: ClusterMode,
    options: SeedOptions & { adjust(swarm: ClusterSwarm): ClusterSwarm },
  ) {
    this.#seed = seed;
    this.#hasFeed = options.hasFeed === true;
    this.#random = new SimRandom(seed);
    this.#queue = new JobQueue("jobs", mode);
    const chooseSwarm = mode === "plain" ? choosePlainSwarm : chooseClusterSwarm;
    const swarm = options.adjust(chooseSwarm(this.#random.fork("swarm"), theme));
    this.#swarm = swarm;
    this.#world = new Simulation(this.#random.fork("world"), swarm, options.show);
    const { scheduler, network } = this.#world;
    this.#history = new History(() => scheduler.nowMicros);
    this.#checks = new ClusterChecks(swarm.areClocksWild);
    this.#ensemble = this.#startEnsemble();
    this.#backup =
      swarm.backup &&
      new ClusterBackup({
        ...{ world: this.#world, swarm, mix: swarm.backup, history: this.#history },
        count: (what) => this.#count(what),
      });
    this.#nodes = new ClusterNodes({
      ...{ world: this.#world, swarm, ensemble: this.#ensemble },
      observer: this.#observer(),
      archiverFor: (life, logger) => this.#backup?.archiverFor(life, logger),
      onFailure: (error) => this.#fail(error),
    });
    this.#doubts = new DoubtAudit(this.#nodes, swarm, swarm.clients.bookShare !== undefined);
    this.#addMover();
    this.#addLosses();
    const { processes, names } = this.#nodes;
    const all = [...names, ...this.#addClients(), ...this.#addFeeder()];
    const faults = [
      ...standardFaults(processes, network, all, swarm),
      ...clusterFaults(this.#nodes, network, swarm.clusterWeights),
      ...(this.#backup?.faults(this.#nodes) ?? []),
    ];
    this.#faults = new FaultSchedule(scheduler, this.#random.fork("faults"), faults, swarm.times);
  }

  #observer(): ServerObserver {
    return {
      onServe: (server, epoch) => {
        this.#check((checks) => checks.onServe(server, epoch));
        this.#backup?.onServe(server, this.#nodes);
      },
      onCommitted: (server) =>
        this.#check((checks) => {
          this.#backup?.frames.note(server);
          if (!this.#hasTakeOvers) checks.onCommitted(server);
        }),
      onLeaseRead: (server) => this.#check((checks) => checks.onLeaseRead(server)),
      onDocument: (document) => this.#check((checks) => checks.onDocument(document)),
      onAnswer: (server, slot) => this.#check((checks) => checks.onAnswer(server, slot)),
    };
  }

  get #hasTakeOvers(): boolean {
    return (this.#swarm.backup?.takeOverWeight ?? 0) > 0;
  }

  run(): SeedReport {
    using _ = pauseHeldUnits(this.#swarm);
    try {
      this.#play();
    } catch (cause) {
      const message = `${(cause as Error).message}\n${describeSwarm(this.#swarm)}`;
      throw new SimulationError(message, { cause, seed: this.#seed, trace: this.#world.trace });
    }
    const { trace, scheduler } = this.#world;
    for (const reason of this.#doubts.reasons) this.#count(`unknown at a forwarder: ${reason}`);
    return {
      seed: this.#seed,
      hash: trace.hash,
      events: trace.eventCount,
      simulatedMicros: scheduler.nowMicros,
      acknowledged: this.#history.acknowledged,
      unknown: this.#history.unknown,
      faults: this.#faults.counts,
      counts: new Map([
        ["replica sets", this.#swarm.initialSets],
        ["writers", this.#checks.epochs],
        ["changes of members", this.#checks.membershipChanges],
        ["checkpoints", this.#nodes.checkpoints],
        ["old copies dropped", this.#nodes.drops],
        ["copies started again", this.#nodes.restartedCopies],
        ["resignations", this.#nodes.resignations],
        ["handovers to spread", this.#nodes.spreadings],
        ["stale reads", this.#history.replicaReads],
        ["confirmed reads", this.#nodes.confirmedReads],
        ["writes settled by a log", this.#nodes.settledOutcomes],
        ["jobs delivered", this.#queue.delivered.length],
        ["slots moved", this.#nodes.movedSlots],
        ["sets formed later", this.#nodes.setCounts.formed],
        ["sets retired", this.#nodes.setCounts.retired],
        ...this.#events,
      ]),
    };
  }

  #play(): void {
    for (const process of this.#world.processes.values()) if (!process.isUp) process.boot();
    this.#faults.start();
    if (this.#swarm.hasUsers === true) this.#changeUsers();
    if (this.#swarm.hasZones === true) this.#changeZones();
    if (this.#swarm.hasPriorities === true) this.#changePriorities();
    if (this.#swarm.losesLongMessages === true) this.#loseLongMessages();
    if (this.#swarm.smallDisks !== undefined)
      this.#harmDisks((life) => new SmallDisks(life, this.#nodes).run());
    if (this.#swarm.sickDisks !== undefined) this.#harmDisks((life) => this.#sicken(life));
    this.#runFor(this.#swarm.lengthMicros);
    this.#faults.stop();
    this.#isLivenessPhase = true;
    if (this.#losses !== undefined)
      this.#runUntil(() => this.#nodes.sets.length > 0, "the cluster is recovered");
    const clients = this.#clientsLeft;
    this.#runUntil(() => this.#served.size === clients, "clients get answers again");
    this.#goesOn = false;
    this.#runUntil(() => this.#clientsLeft === 0, "clients end");
    this.#runUntil(() => !this.#isFeeding, "the last import ends");
    this.#runFor(this.#swarm.restMicros);
    this.#runUntil(() => this.#isSettled, "moves of slots end, and sets that drain are gone");
    // Clients do not show such a wait: they give up, and are served at other slots.
    this.#runUntil(() => !this.#nodes.up.some(hasBrakes), "no write waits for a move");
    if (this.#swarm.hasPriorities === true) this.#demoteWriters();
    if (this.#swarm.losesLongMessages === true) this.#muteWriters();
    if (this.#swarm.spreadsPrimaries === true)
      this.#runUntil(() => areWritersSpread(this.#nodes), "the writers are spread");
    this.#readAll();
    this.#readFedKeys();
    const { areClocksWild, areClocksRight } = this.#swarm;
    this.#history.check({ areClocksRight, ...(areClocksWild ? { trustedReader: READER } : {}) });
    const contents = this.#compareNodes();
    if (this.#swarm.mode === "plain" && this.#nodes.sets.length > 1)
      throw new Error("a plain cluster has formed a second set");
    if (this.#backup !== undefined) this.#restore(this.#backup, contents);
  }

  /** Destroys all nodes and the coordinator once the backup has everything, and checks what it restores. */
  #restore(backup: ClusterBackup, compared: ReadonlyMap<string, NodeContents>): void {
    const nodes = this.#nodes;
    this.#runFor(LAYOUT_MICROS);
    const entriesOf = (sets: typeof compared) => [...sets.values()].map(({ entries }) => entries);
    let contents = compared;
    // A write may still be under way after its client has ended.
    for (let isSettled = false; !isSettled;) {
      const before = entriesOf(contents);
      this.#runUntil(
        backup.hasCaughtUp(nodes),
        "the backup has all that is committed",
        RESTORE_MICROS,
      );
      contents = this.#compareNodes();
      isSettled = Bun.deepEquals(before, entriesOf(contents));
    }
    const last = {
      contents,
      clusterId: nodes.up[0]!.identity.clusterId,
      slots: new Map(nodes.sets.map(({ id, slots }) => [id, slots])),
      users: nodes.userNames,
      faults: this.#faults.counts,
    };
    for (const process of this.#world.processes.values()) process.destroy();
    let isDone = false;
    const restorer = this.#world.addProcess("restorer", {
      boot: async (life) => {
        await backup.audit(life, last);
        isDone = true;
      },
      onExit: (_, error) => this.#fail(error),
    });
    restorer.boot();
    this.#runUntil(() => isDone, "the restores end", RESTORE_MICROS);
  }

  #sicken(life: Life): Promise<void> {
    return new SickDisks(life, {
      nodes: this.#nodes,
      moments: this.#swarm.sickDisks!.moments,
      onKey: (name) => this.#ownKeys.push(name),
      count: (what) => this.#count(what),
    }).run();
  }

  #harmDisks(harm: (life: Life) => Promise<void>): void {
    let isDone = false;
    const filler = this.#world.addProcess("client-7", {
      boot: async (life) => {
        await harm(life);
        isDone = true;
      },
      onExit: (_, error) => this.#fail(error),
    });
    filler.boot();
    this.#runUntil(() => isDone, "the set heals after each outage", 3 * LIVENESS_MICROS);
  }

  #changeZones(): void {
    changeZones({
      ...{ nodes: this.#nodes, ensemble: this.#ensemble, scheduler: this.#world.scheduler },
      random: this.#random.fork("zones"),
      goesOn: () => !this.#isLivenessPhase,
      count: (what) => this.#count(what),
    });
  }

  #changePriorities(): void {
    changePriorities({
      nodes: this.#nodes,
      scheduler: this.#world.scheduler,
      random: this.#random.fork("priorities"),
      goesOn: () => !this.#isLivenessPhase,
      count: (what) => this.#count(what),
    });
  }

  #loseLongMessages(): void {
    loseLongMessages({
      nodes: this.#nodes,
      world: this.#world,
      random: this.#random.fork("long messages"),
      goesOn: () => !this.#isLivenessPhase,
    });
  }

  #muteWriters(): void {
    this.#runUntil(() => this.#nodes.haveCaughtUp, "all nodes have all that is committed");
    const muted = muteWriters(this.#nodes, this.#world.network, (what) => this.#count(what));
    this.#runUntil(muted.haveGivenWay, "writers whose long frames are lost give way");
    muted.heal();
  }

  #demoteWriters(): void {
    demoteWriters(this.#nodes);
    this.#runFor(SECOND);
    this.#runUntil(() => areWritersChosen(this.#nodes), "writers with priority 0 hand over");
  }

  #changeUsers(): void {
    new UserChanges({
      ...{ nodes: this.#nodes, scheduler: this.#world.scheduler },
      ...{ random: this.#random.fork("users"), areClocksWild: this.#swarm.areClocksWild },
      goesOn: () => this.#goesOn,
      count: (what) => this.#count(what),
      onFailure: (error) => this.#fail(error),
    }).start();
  }

  get #isSettled(): boolean {
    // This is asked after each event, so it parses no document while there is a move.
    if (childrenOf(this.#ensemble.view, MOVES_PATH).length > 0) return false;
    return !this.#nodes.sets.some((set) => set.isDraining);
  }

  /** What a check finds is this run's failure: it may be asked where nobody waits for what is thrown. */
  #check(look: (checks: ClusterChecks) => void): void {
    try {
      look(this.#checks);
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  #fail(error: Error): void {
    this.#failure ??= error;
  }

  #runFor(micros: number): void {
    const { scheduler } = this.#world;
    scheduler.runUntil(scheduler.nowMicros + micros);
    if (this.#failure !== undefined) throw this.#failure;
  }

  #runUntil(isDone: () => boolean, what: string, limitMicros = LIVENESS_MICROS): void {
    const isOver = (): boolean => this.#failure !== undefined || isDone();
    const isInTime = this.#world.scheduler.runUntilDone(isOver, limitMicros);
    if (this.#failure !== undefined) throw this.#failure;
    const limit = limitMicros / SECOND;
    const moves = openMoves(this.#ensemble).join("\n");
    const picture = `${this.#nodes.describe()}\n${moves}\n${this.#losses?.obstacle ?? ""}`;
    if (!isInTime) throw new Error(`not within ${limit} s: ${what}\n${picture}`);
  }

  /** Its machine never fails; the ways to it do. */
  #startEnsemble(): MemoryEnsemble {
    let ensemble: MemoryEnsemble | undefined;
    const process = this.#world.addProcess("ensemble", {
      boot: (life) => {
        ensemble = new MemoryEnsemble(life.clock);
      },
    });
    process.boot();
    return ensemble!;
  }

  #addMover(): void {
    const { moveMs, drainMs, slotsPerMove, slotHash } = this.#swarm;
    const { busyTag } = this.#swarm.clients;
    const usedKeys = () => [...this.#history.keys, ...this.#ownKeys, this.#queue.tag];
    this.#world.addProcess("operator", {
      boot: (life) =>
        new ClusterMover(life, {
          ...{ ensemble: this.#ensemble, nodes: this.#nodes },
          ...{ moveMs, drainMs, slotsPerMove, slotHash },
          keys: busyTag === undefined ? usedKeys : () => [busyTag],
          goesOn: () => this.#goesOn && !this.#events.has("sick at a move"),
        }).run(),
      onExit: (_, error) => this.#fail(error),
    });
  }

  #addLosses(): void {
    const { lossMs } = this.#swarm;
    if (lossMs === undefined) return;
    this.#world.addProcess(RECOVERER, {
      boot: (life) => {
        this.#losses = new EnsembleLosses(life, {
          ensemble: this.#ensemble,
          nodes: this.#nodes,
          lossMs,
          goesOn: () => !this.#isLivenessPhase,
          count: (what) => this.#count(what),
        });
        return this.#losses.run();
      },
      onExit: (_, error) => this.#fail(error),
    });
  }

  /** Returns the names of its machines. */
  #addFeeder(): string[] {
    if (!this.#hasFeed) return [];
    this.#isFeeding = true;
    this.#world.addProcess(FEEDER, {
      boot: async (life) => {
        const feeder = new ClusterFeeder(life, {
          ...{ nodes: this.#nodes, mode: this.#swarm.mode, slotHash: this.#swarm.slotHash },
          goesOn: () => this.#goesOn,
          onKey: (name) => this.#ownKeys.push(name),
          count: (what) => this.#count(what),
        });
        this.#auditFeed = () => feeder.audit();
        await feeder.run();
        this.#isFeeding = false;
      },
      onExit: (_, error) => this.#fail(error),
    });
    return [FEEDER];
  }

  #readFedKeys(): void {
    let isDone = this.#auditFeed === undefined;
    this.#auditFeed?.().then(
      () => (isDone = true),
      (error: Error) => this.#fail(error),
    );
    this.#runUntil(() => isDone, "fed keys can be read, and the expired ones are removed");
  }

  #count(what: string): void {
    this.#events.set(what, (this.#events.get(what) ?? 0) + 1);
  }

  #addClients(): string[] {
    const names: string[] = [];
    const random = this.#random.fork("clients");
    for (let id = 1; id <= this.#swarm.clients.count; id++) {
      const way = random.pick(this.#swarm.clients.ways);
      names.push(`client-${id}`);
      this.#clientsLeft++;
      this.#addClient(id, way, async (client) => {
        await client.run();
        this.#clientsLeft--;
      });
    }
    if (this.#hasTakeOvers)
      this.#world.addProcess("client-1", {
        boot: (life) => writeBlindly(life, this.#nodes.names, () => this.#goesOn),
        onExit: (_, error) => this.#fail(error),
      });
    return names;
  }

  #addClient(id: number, way: ClientWay, run: (client: ClusterClient) => Promise<void>): void {
    this.#world.addProcess(`client-${id}`, {
      boot: async (life) => {
        const client = new ClusterClient(life, {
          ...{ id, servers: this.#nodes.names, history: this.#history, mix: this.#swarm.clients },
          ...{ way, ensemble: this.#ensemble, areReadsStale: this.#swarm.areClocksWild },
          mode: this.#swarm.mode,
          slotHash: this.#swarm.slotHash,
          endsInDoubt: this.#swarm.endsInDoubt,
          hasFeed: this.#hasFeed,
          queue: this.#queue,
          doubts: this.#doubts,
          count: (what) => this.#count(what),
          onKey: (name) => this.#ownKeys.push(name),
          goesOn: () => this.#goesOn,
          onAnswer: () => {
            if (this.#isLivenessPhase) this.#served.add(id);
          },
        });
        await run(client);
      },
      onExit: (_, error) => this.#fail(error),
    });
  }

  /** The last word on every key. */
  #readAll(): void {
    let isDone = false;
    this.#addClient(READER, "documents", async (client) => {
      for (const key of this.#history.keys) {
        while (!(await client.operate(key, { kind: "get" })));
      }
      while (!(await client.auditQueue()));
      isDone = true;
    });
    this.#world.processes.get(`client-${READER}`)!.boot();
    this.#runUntil(() => isDone, "all keys can be read");
  }

  /** Of each set. Nothing may be written meanwhile: what has expired is removed now and again. Returns the contents by set. */
  #compareNodes(): Map<string, NodeContents> {
    const ends = () => this.#nodes.sets.flatMap((set) => this.#nodes.serversOf(set).map(endOf));
    for (;;) {
      this.#runUntil(() => this.#nodes.haveCaughtUp, "all nodes have all that is committed");
      const before = ends();
      const { sets } = this.#nodes;
      const found = sets.map((set) => this.#contentsOf(this.#nodes.serversOf(set)));
      if (ends().join() !== before.join()) continue;
      const { trace, nowMicros } = this.#world.scheduler;
      for (const contents of found) trace.add(nowMicros, "contents", compareContents(contents));
      return new Map(sets.map(({ id }, at) => [id, [...found[at]!.values()][0]!]));
    }
  }

  #contentsOf(servers: readonly ClusterServer[]): Map<string, NodeContents> {
    const found = new Map<string, NodeContents>();
    for (const server of servers) {
      const look = async () => {
        found.set(server.name, await server.contents());
      };
      look().catch((error: Error) => this.#fail(error));
    }
    this.#runUntil(() => found.size === servers.length, "all nodes can be read");
    return found;
  }
}

function hasBrakes({ store }: ClusterServer): boolean {
  return store.slots.brakes.length > 0;
}

function endOf({ name, member }: ClusterServer): string {
  return `${name} ${member!.lastIndex}`;
}
