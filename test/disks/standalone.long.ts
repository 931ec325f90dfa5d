/** The matrix of disk faults at a standalone server: it gives the right value or an error, and destroys nothing. */
import { beforeAll, describe, expect, spyOn, test } from "bun:test";
import { CorruptionError, isBadSector } from "../../src/base/errors.ts";
import { readUsersFile, writeUsersFile } from "../../src/store/directory/users-file.ts";
import type { Store } from "../../src/store/store.ts";
import { markSynced } from "../../src/wal/log-marks.ts";
import { PASSING_FAULTS } from "../sim/disk.ts";
import type { Life, SimProcess } from "../sim/process.ts";
import { LargeCluster, storeOptions } from "../sim/scale/large-cluster.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { commit, flush, inject, MATRIX_OPTIONS, scrub, spreadOverTwoFiles } from "./cell-steps.ts";
import {
  type Cell,
  cellsOf,
  FILE_KINDS,
  OUTCOMES,
  type Outcome,
  withoutRow,
} from "./file-kinds.ts";
import { KnownData } from "./known-data.ts";

const STATES = ["running", "stopped", "crashed"] as const;
type State = (typeof STATES)[number];
const USERS = { clusterId: "", lines: new Map([["app", "on nopass ~* +@all"]]) };

interface Directory {
  readonly image: DiskImage;
  readonly data: KnownData;
}

class LoneServer {
  readonly world = new LargeCluster(1, 1);
  readonly data: KnownData;
  readonly process: SimProcess = this.world.addProcess("server", (life) => this.#boot(life));
  /** False if the fault may strike after the start has begun to write. */
  keepsFilesIfRefused = true;
  #opened: Store | Error | undefined = undefined;

  constructor({ image, data }: Directory) {
    this.data = data.copy();
    this.process.disk.wipe(image);
  }

  get directory(): Directory {
    return { image: this.process.disk.image(), data: this.data.copy() };
  }

  get store(): Store {
    return this.#opened as Store;
  }

  /** Returns false if the start has refused. */
  start(): boolean {
    const { disk } = this.process;
    const before = disk.image();
    this.#opened = undefined;
    this.process.boot();
    this.world.runUntil("a start", () => this.#opened !== undefined);
    if (!(this.store instanceof Error)) return true;
    if (this.keepsFilesIfRefused)
      expect(Bun.deepEquals(disk.image(), before), "a refused start changes nothing").toBe(true);
    return false;
  }

  read() {
    return this.world.resultOf("all keys", this.data.read(this.store));
  }

  /** Has each kind of work meet the fault: reads, patches, a flush, the scrub and merges. */
  work(): void {
    const { world, store, data } = this;
    expect(this.read().wrong).toEqual([]);
    commit(world, store, data.patch(store));
    flush(world, store);
    commit(world, store, data.touch(store));
    scrub(world, store);
    const { failed, wrong } = this.read();
    expect(wrong).toEqual([]);
    const { isCorrupt } = store.housekeeping.health;
    if (failed.length > 0) expect(isCorrupt, "damage is known").toBe(true);
    if (isCorrupt) world.resultOf("merges", partsOf(store).lsm.compactFully());
    expect(withoutRow(this.process.disk.image().keys())).toEqual([]);
  }

  async #boot(life: Life): Promise<void> {
    const { fileSystem, clock } = life;
    // The simulator settles promises only after an event.
    clock.every(5, () => undefined);
    const place = { fileSystem, clock, directory: "/data", random: life.random.bytes(32) };
    try {
      const users = readUsersFile(fileSystem, "/data");
      if (users !== undefined) expect(users).toEqual(USERS);
      const options = { ...storeOptions(life), ...MATRIX_OPTIONS, ...place };
      this.#opened = (await openStore(options)).store;
    } catch (error) {
      if (!(error instanceof CorruptionError || isBadSector(error))) throw error;
      this.#opened = error;
    }
  }
}

/** All have two generations in tables. All but the first have patches of the newer one in two files of the log. */
let directories: Record<"flushed" | State, Directory>;

beforeAll(() => {
  const server = new LoneServer({ image: new Map(), data: new KnownData() });
  server.start();
  const { world, data, store } = server;
  const { log, options } = partsOf(store);
  writeUsersFile(options.fileSystem, "/data", USERS);
  for (let generation = 0; generation < 2; generation++) {
    commit(world, store, data.fill(store));
    flush(world, store);
  }
  commit(world, store, data.touch(store));
  scrub(world, store);
  const flushed = server.directory;
  // No flush may take the older file.
  spyOn(options.executor, "run").mockReturnValue(new Promise(() => undefined));
  spreadOverTwoFiles(world, store, data);
  const crashed = server.directory;
  log.syncNow();
  markSynced(options.fileSystem, "/data/wal", log.durableIndex);
  directories = { flushed, running: crashed, crashed, stopped: server.directory };
});

function outcomeOf(cell: Cell, state: State): Outcome {
  // A start would load the patched records before their damage.
  const isCold = state === "running" && !cell.kind.name.endsWith("log");
  const server = new LoneServer(directories[isCold ? "flushed" : state]);
  if (state === "running") server.start();
  if (state === "running" && cell.kind.name === "manifest") flush(server.world, server.store);
  inject(server.world, server.process.disk, cell);
  if (state !== "running" && !server.start()) return "refuses";
  if (state === "crashed" && server.read().wrong.length > 0) return "loses the last writes";
  server.work();
  server.process.crash("kill");
  if (!server.start()) return "refuses";
  const { wrong, failed } = server.read();
  expect(wrong).toEqual([]);
  return failed.length > 0 || server.store.housekeeping.health.isCorrupt ? "errors" : "whole";
}

function worstOf({ kind, region, fault }: Cell, state: State): Outcome {
  if (fault === "hang") return "whole";
  if (state === "running" && (kind.isRewritten || kind.name.endsWith("log"))) return "whole";
  const isNarrow = fault === "wrong bit" || fault === "EIO";
  // These are the cells that docs/durability.md names.
  const takesTheEnd = fault !== "EIO" && (region === "last frame" || !isNarrow);
  if (state === "crashed" && kind.name === "newest log" && takesTheEnd)
    return "loses the last writes";
  if (fault === "wrong bit" && /^(values|patched)/.test(region)) return "errors";
  return (isNarrow && kind.regions[region]!.worst) || kind.worst;
}

for (const kind of FILE_KINDS.filter(({ only }) => only !== "cluster"))
  describe(`${kind.name} of a standalone server`, () => {
    // A crash differs from a stop only in the log.
    for (const state of STATES.filter((each) => each !== "crashed" || kind.name.endsWith("log")))
      for (const cell of cellsOf(kind)) {
        const worst = worstOf(cell, state);
        test(`${state}, ${cell.region}, ${cell.fault}: at worst ${worst}`, () => {
          expect(OUTCOMES.slice(0, OUTCOMES.indexOf(worst) + 1)).toContain(outcomeOf(cell, state));
        });
      }
  });

test.each([...PASSING_FAULTS])("a start loses nothing by a %s at any one of its calls", (fault) => {
  for (let skipped = 0; ; skipped++) {
    const server = new LoneServer(directories.crashed);
    const { process } = server;
    process.disk.passing = { fault, skipped };
    server.keepsFilesIfRefused = false;
    const hasStarted = server.start();
    if (process.disk.passing !== undefined) return expect(skipped).toBeGreaterThan(10);
    if (hasStarted) expect([skipped, server.read().wrong]).toEqual([skipped, []]);
    process.crash("kill");
    expect([skipped, server.start()]).toEqual([skipped, true]);
    expect([skipped, server.read()]).toEqual([skipped, { wrong: [], failed: [] }]);
    expect(server.store.housekeeping.health.isCorrupt).toBe(false);
  }
});
