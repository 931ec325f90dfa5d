/**
 * The matrix of disk faults at one node of three: nothing wrong is served, nothing is lost, and the set becomes whole by itself.
 *
 * Roles and states take turns over the faults of a region, so that each region meets all of them. DKV_DISK_MATRIX=all runs every cell.
 */
import { describe, expect, test } from "bun:test";
import { SickDiskWatch } from "../../src/cluster/leadership/sick-disk.ts";
import { isDamage } from "../../src/cluster/start/damaged-start.ts";
import { TraceLogger } from "../sim/cluster/trace-logger.ts";
import { LargeCluster, type Machine } from "../sim/scale/large-cluster.ts";
import { partsOf } from "../support/store-parts.ts";
import { commit, flush, HANG_MS, inject, MATRIX_OPTIONS, scrub } from "./cell-steps.ts";
import { type Cell, cellsOf, FILE_KINDS, withoutRow } from "./file-kinds.ts";
import { KnownData } from "./known-data.ts";

const PLACES = ["running primary", "stopped replica", "running replica", "stopped primary"];
const IS_FULL = process.env["DKV_DISK_MATRIX"] === "all";

class ThreeNodes extends LargeCluster {
  readonly data = new KnownData();

  constructor() {
    super(1, 1);
    this.storeOptions = MATRIX_OPTIONS;
    this.onStarted = (node, { clock }) => {
      new SickDiskWatch({ node, clock, logger: new TraceLogger(() => undefined) });
      clock.every(1000, () => node.store.housekeeping.maintain());
    };
    this.add(3);
    this.awaitWhole();
  }

  get primary(): Machine {
    const find = () => this.writers.find(({ node }) => node!.member!.admission === "accept");
    this.runUntil("a primary", () => find() !== undefined);
    return find()!;
  }

  write(step: "fill" | "patch" | "touch"): void {
    const { store } = this.primary.node!;
    commit(this, store, this.data[step](store));
  }

  kill(machine: Machine): void {
    machine.process.crash("kill");
    machine.node = undefined;
  }

  hasCaughtUp({ node }: Machine): boolean {
    if (!node?.member?.status().isMember || node.checkpoints.receiving) return false;
    const { store } = node;
    const last = this.writers[0]?.node?.member?.lastIndex;
    return !store.isSuspended && !store.pipeline.isStopped && store.committed === last;
  }

  awaitWhole(): void {
    const isWell = (each: Machine) =>
      this.hasCaughtUp(each) && !each.node!.store.housekeeping.health.isCorrupt;
    this.runUntil("a whole set", () => this.machines.every(isWell), 60_000);
  }

  read(machine: Machine) {
    this.runUntil("a current node", () => this.hasCaughtUp(machine), 60_000);
    return this.resultOf("all keys", this.data.read(machine.node!.store));
  }

  /** Starts the node again once if it cannot open its store again, as app/cluster/cluster-server.ts does. */
  supervise(machine: Machine): void {
    this.onExit = (process, error) => {
      if (
        process !== machine.process ||
        !isDamage(error) ||
        !machine.node?.store.pipeline.isStopped
      )
        return false;
      this.onExit = undefined;
      machine.node = undefined;
      process.boot();
      return true;
    };
  }
}

/** Leaves the data in a table of the sick node, and patches of it in the log. */
function prepare(set: ThreeNodes, sick: Machine, { kind }: Cell): void {
  const { store } = sick.node!;
  if (kind.skipped) partsOf(store).log.retain({ from: 0, bytesMax: 1 << 30 }, "backup");
  set.write("fill");
  set.awaitWhole();
  flush(set, store);
  if (kind.name === "SCRUB") scrub(set, store);
  set.write("patch");
  set.write("touch");
  set.awaitWhole();
}

function runCell(set: ThreeNodes, cell: Cell, place: string): void {
  const { primary } = set;
  const sick = set.machines.find((each) => (each === primary) === place.endsWith("primary"))!;
  const isRunning = place.startsWith("running");
  prepare(set, sick, cell);
  if (!isRunning) set.kill(sick);
  inject(set, sick.process.disk, cell);
  if (isRunning) set.supervise(sick);
  else sick.process.boot();
  if (cell.fault === "hang") {
    // This write may be in doubt. The next one replaces it.
    set.resultOf("a write", set.data.touch(set.primary.node!.store));
    set.runFor(HANG_MS + 500);
  }
  set.write("patch");
  expect(set.read(sick).wrong).toEqual([]);
  if (cell.kind.name === "table" || cell.kind.isRewritten) {
    const { store } = sick.node!;
    const { scrub: rounds, health } = store.housekeeping;
    const { corruption } = partsOf(store).lsm;
    rounds.start();
    set.runUntil("a scrub", () => {
      if (sick.node?.store !== store || health.isCorrupt) return true;
      corruption.maintain();
      rounds.tick();
      return !rounds.isRequested && corruption.isIdle;
    });
  }
  set.awaitWhole();
  set.onExit = undefined;
  // Only a start reads the other files. It also ends the pause that doubles with each renewal of a node.
  if (isRunning || cell.kind.name === "table") {
    set.kill(sick);
    sick.process.boot();
    set.awaitWhole();
  }
  sick.process.disk.hangMicros = () => 0;
  for (const machine of set.machines) expect(set.read(machine)).toEqual({ wrong: [], failed: [] });
  expect(withoutRow(sick.process.disk.image().keys())).toEqual([]);
}

/** The cells that docs/durability.md leaves to an operator: the directory looks like a standalone one, or like that of a later version. */
function needsOperator({ kind, region, fault }: Cell): boolean {
  if (kind.name === "MEMBER") return fault === "missing file";
  return region === "format" && fault === "wrong bit";
}

for (const kind of FILE_KINDS.filter(({ only }) => only !== "standalone"))
  describe(`${kind.name} in a replica set`, () => {
    /** A set that has become whole serves the next cell. */
    let whole: ThreeNodes | undefined;
    for (const [at, cell] of cellsOf(kind).entries()) {
      const turn = cell.fault === "hang" ? 0 : at + Object.keys(kind.regions).indexOf(cell.region);
      if (needsOperator(cell)) continue;
      for (const place of IS_FULL ? PLACES : [PLACES[turn % PLACES.length]!])
        test(`${place}, ${cell.region}, ${cell.fault}`, () => {
          const set = whole ?? new ThreeNodes();
          whole = undefined;
          runCell(set, cell, place);
          whole = set;
        });
    }
  });
