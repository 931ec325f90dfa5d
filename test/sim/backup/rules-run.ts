/**
 * Days in the life of a backup, in steps: a server or up to three replica sets write, move slots and take bases. Meanwhile clocks jump
 * and drift, sets stall, restart or lose their last writes, the repository fills, and writers and the tool prune, at the end also
 * at once. rules-check.ts runs after every step. The scenario "backup" of ../cluster has elections and a network instead, and lasts
 * seconds.
 */

import { ObjectStoreError } from "../../../src/backup/objects/object-store.ts";
import type { BackupLayout } from "../../../src/backup/repository/documents.ts";
import { ownerOfName, parseBaseName, SERVER_SET } from "../../../src/backup/repository/names.ts";
import { Repository } from "../../../src/backup/repository/repository.ts";
import { pruneHistory } from "../../../src/backup/retention/prune.ts";
import { SLOT_COUNT, slotOfName } from "../../../src/base/slots/slot.ts";
import { addSlots, hasSlot, removeSlots } from "../../../src/base/slots/slot-ranges.ts";
import { NO_CHAIN } from "../../../src/store/log/slot-moves.ts";
import { recordBytesOf } from "../../../src/store/slots/slot-records.ts";
import { type HeldObject, MemoryObjects } from "../../support/memory-objects.ts";
import type { DiskImage } from "../../support/traced-file-system.ts";
import { SimRandom } from "../random.ts";
import { ArchivedSet, HISTORY, rest, type SetWrite } from "./archived-set.ts";
import { RulesCheck } from "./rules-check.ts";
import { SteppedWork } from "./stepped-work.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const STEPS = 60;
const CLOCK_ERRORS_MS = [0, 0, 45_000, -45_000, HOUR_MS, -HOUR_MS, 30 * DAY_MS, -30 * DAY_MS];
/** Each set has this slot less its number at the start, and no key in it. */
const MOVING_SLOT = SLOT_COUNT - 1;

/** Returns how often each thing has happened. Throws with the seed, the steps and the rule that is broken. */
export async function runRules(seed: number): Promise<Map<string, number>> {
  const run = new RulesRun(seed);
  try {
    await run.run();
    return run.counts;
  } catch (cause) {
    throw new Error(`seed ${seed}: ${(cause as Error).message}\nafter ${run.trace.join(", ")}`, {
      cause,
    });
  }
}

class RulesRun {
  readonly counts = new Map<string, number>();
  readonly trace: string[] = [];
  readonly #random: SimRandom;
  readonly #sets: ArchivedSet[];
  readonly #bucket = new Map<string, HeldObject>();
  readonly #lines = new Map<string, readonly SetWrite[]>();
  readonly #settings;
  /** True if the repository is on the disk of the first set's machine, and has its clock. */
  readonly #isLocal: boolean;
  /** Earlier disks of the sets, none from before a move. */
  readonly #snapshots = new Map<ArchivedSet, DiskImage>();
  #trueMs = Date.UTC(2026, 0, 1);
  #bytesMax = Infinity;
  #serial = 0;
  /** This set stalls once it has stored a log object. */
  #stallsAfterLog: ArchivedSet | undefined = undefined;
  #repository!: Repository;
  #check!: RulesCheck;

  constructor(seed: number) {
    const random = new SimRandom(seed);
    this.#random = random;
    this.#isLocal = random.chance(0.25);
    const keepMs = random.pick([2000, HOUR_MS, 4 * HOUR_MS, 8 * HOUR_MS]);
    this.#settings = { keepMs, intervalMs: 10_000, logBytesMax: Infinity, bytesPerSecond: 0 };
    const ids = random.pick([[SERVER_SET], ["a", "b"], ["a", "b"], ["a", "b", "c"]]);
    const only = (slot: number) => [{ start: slot, end: slot }];
    const owned = ids.map((id, at) =>
      addSlots(only(slotOfName(id, "crc32")), only(MOVING_SLOT - at)),
    );
    owned[0] = removeSlots(
      [{ start: 0, end: SLOT_COUNT - 1 }],
      owned.slice(1).reduce(addSlots, []),
    );
    const parts = {
      settings: this.#settings,
      trueMs: () => this.#trueMs,
      layout: () => this.#layout(),
      objectsFor: (set: ArchivedSet) => this.#objectsFor(set),
      random: (count: number) => random.bytes(count),
    };
    this.#sets = ids.map(
      (id, at) => new ArchivedSet({ ...parts, id, key: Buffer.from(id) }, owned[at]!),
    );
  }

  async run(): Promise<void> {
    const random = this.#random;
    const objects = this.#objectsFor(undefined);
    const repository = await Repository.openOrCreate({ objects, random: (n) => random.bytes(n) });
    const count = (what: string) => this.#count(what);
    this.#repository = repository;
    this.#check = new RulesCheck({
      repository,
      random,
      count,
      sets: this.#sets,
      lines: this.#lines,
    });
    for (const set of this.#sets) {
      set.isStalled = random.chance(0.15);
      set.errorMs = random.pick([0, 0, 0, -45_000, 900]);
      await set.start(new Map());
    }
    const steps = this.#steps();
    const names = Object.entries(steps).flatMap(([name, [weight]]) => Array(weight).fill(name));
    for (let left = STEPS; left > 0; left--) {
      const name: string = random.pick(names);
      const set = random.pick(this.#sets);
      const stepMs = this.#trueMs;
      this.trace.push(`${name} ${set.id}`);
      this.#count(name);
      await steps[name]![1](set);
      await this.#pass(random.pick([1, 1000, 10_000]));
      const fromMs = this.#trueMs - this.#settings.keepMs;
      await this.#check.afterStep(this.#isLocal ? undefined : { stepMs, fromMs });
    }
    for (let left = this.#sets.length - 1; left > 0; left--) await this.#pruneAtOnce();
    await this.#check.checkMoments();
    await this.#loseObject();
    for (const { archiver } of this.#sets) await archiver.close();
  }

  /** By name: the weight, and the step. */
  #steps(): Record<string, readonly [number, (set: ArchivedSet) => unknown]> {
    const random = this.#random;
    return {
      write: [4, (set) => this.#write(set)],
      base: [3, (set) => this.#takeBase(set)],
      wait: [2, () => this.#pass(random.between(1, 50) * MINUTE_MS)],
      "busy hours": [3, () => this.#passBusyHours()],
      "clock jump": [2, (set) => this.#setClock(set)],
      "clock drift": [1, (set) => Object.assign(set, { drift: random.pick([0, -0.3, 0.01, 1]) })],
      stall: [2, (set) => Object.assign(set, { isStalled: !set.isStalled })],
      "full repository": [1, () => this.#toggleFull()],
      failover: [3, (set) => this.#failOver(set, set.image)],
      snapshot: [1, (set) => this.#snapshots.set(set, set.image)],
      takeover: [1, (set) => this.#failOver(set, this.#snapshots.get(set) ?? set.image)],
      move: [2, (set) => this.#move(set)],
      "prune by the tool": [3, () => this.#pruneByTool()],
    };
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  #layout(): BackupLayout {
    const sets = this.#sets.map(({ id, slots }) => ({ id, slots }));
    return { mode: sets.length === 1 ? "server" : "sharded", sets };
  }

  get #storedBytes(): number {
    return [...this.#bucket.values()].reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  /** Without a set, for the tools. */
  #objectsFor(set: ArchivedSet | undefined): MemoryObjects {
    const wallMs = () => (this.#isLocal ? this.#sets[0]!.wallMs() : this.#trueMs);
    const objects = new MemoryObjects({ wallMs }, this.#bucket);
    objects.before = (call, name) => {
      if (set?.isStalled === true) throw new ObjectStoreError("away", "the mount is gone");
      if (!call.startsWith("put") || this.#bytesMax === Infinity) return;
      if (this.#storedBytes < this.#bytesMax) return;
      this.#count("refused writes");
      if (name.includes("/holes/")) this.#check.mayLackMark = true;
      throw new ObjectStoreError("refused", "the disk is full");
    };
    objects.after = (call, name) => {
      if (call === "get" || call.startsWith("list")) return;
      this.#check?.onChange();
      const base = parseBaseName(name);
      const line = base ?? ownerOfName(name);
      if (call === "put" && line !== undefined)
        this.#lines.set(`${line.set}/${line.line}`, set!.writes);
      if (call === "put" && name.includes("/log/") && set === this.#stallsAfterLog)
        set!.isStalled = true;
      if (call !== "delete") return;
      this.#check.onDeletion();
      if (base !== undefined)
        this.#count(`bases pruned by ${set === undefined ? "the tool" : "a writer"}`);
    };
    return objects;
  }

  async #pass(ms: number): Promise<void> {
    this.#trueMs += ms;
    for (const set of this.#sets) set.advance(ms);
    await rest();
  }

  async #write(set: ArchivedSet): Promise<void> {
    await set.write(`${++this.#serial}`);
  }

  /** The archiver reports a failure itself. */
  async #takeBase(set: ArchivedSet): Promise<void> {
    await this.#write(set);
    set.archiver.takeBase().catch(() => undefined);
    await rest();
  }

  async #passBusyHours(): Promise<void> {
    for (let left = this.#random.between(1, 4); left > 0; left--) {
      await this.#takeBase(this.#random.pick(this.#sets));
      for (const set of this.#sets) await this.#write(set);
      await this.#pass(HOUR_MS);
    }
  }

  #setClock(set: ArchivedSet): void {
    set.errorMs = this.#random.pick(CLOCK_ERRORS_MS);
  }

  #toggleFull(): void {
    this.#bytesMax = this.#bytesMax === Infinity ? this.#storedBytes : Infinity;
  }

  /** The next writer has another clock, and takes a write before it reaches the repository. */
  async #failOver(set: ArchivedSet, image: DiskImage): Promise<void> {
    const { isStalled } = set;
    set.errorMs += this.#random.pick([0, -500, -45_000, -HOUR_MS]);
    set.isStalled = true;
    await set.start(image);
    await this.#write(set);
    await rest();
    set.isStalled = isStalled;
  }

  async #move(to: ArchivedSet): Promise<void> {
    const slot = MOVING_SLOT - this.#random.below(this.#sets.length);
    const from = this.#sets.find(({ slots }) => hasSlot(slots, slot))!;
    if (from === to) return;
    const id = `move ${++this.#serial}`;
    const slots = [{ start: slot, end: slot }];
    const { log } = from.store;
    await to.store.slots.begin(id, slots);
    await from.store.slots.freeze(id, slots);
    await this.#pass(10);
    await to.store.slots.importPiece(id, {
      ...{ number: 0, before: NO_CHAIN, records: recordBytesOf(Buffer.alloc(0)) },
      ...{
        resume: { phase: "log", index: 0, skip: 0 },
        sourceClockMs: log.clockMs,
        format: log.format,
      },
    });
    from.slots = removeSlots(from.slots, slots);
    to.slots = addSlots(to.slots, slots);
    await to.store.slots.end(id, false);
    await from.store.slots.end(id, true);
    for (const { archiver } of this.#sets) archiver.keepLayout(this.#layout());
    this.#snapshots.clear();
    this.#count("slots moved");
  }

  async #pruneByTool(): Promise<void> {
    const nowMs = this.#trueMs + this.#random.pick(CLOCK_ERRORS_MS);
    await pruneHistory(this.#repository, HISTORY, { nowMs, keepMs: this.#settings.keepMs });
  }

  /** One set falls behind, and catches up object by object. Meanwhile prunes that keep almost nothing take turns at their requests. */
  async #pruneAtOnce(): Promise<void> {
    const random = this.#random;
    const slow = random.pick(this.#sets);
    this.trace.push(`prunes at once, with ${slow.id} behind`);
    this.#bytesMax = Infinity;
    if (random.chance(0.7)) {
      const errorMs =
        Math.max(...this.#sets.map(({ store }) => store.archive.nowMs())) - this.#trueMs;
      for (const set of this.#sets) Object.assign(set, { errorMs, drift: 0 });
    }
    for (const set of this.#sets) set.isStalled = false;
    await this.#pass(10 * MINUTE_MS);
    await this.#pass(10_000);
    slow.isStalled = true;
    for (let left = 6; left > 0; left--) {
      for (const set of this.#sets) if (set !== slow) await this.#takeBase(set);
      for (let count = 0; count < 6; count++) await slow.write(`${++this.#serial}`.padEnd(7000));
      await this.#pass(10_000);
    }
    await this.#check.afterStep(undefined);
    const ids = [undefined, ...this.#sets.map(({ id }) => id)];
    const prunes = await Promise.all(ids.map((id) => this.#beginPrune(id)));
    for (
      let running = prunes;
      running.length > 0;
      running = running.filter(({ isDone }) => !isDone)
    ) {
      if (random.chance(0.3)) await this.#storeOneObject(slow);
      await random
        .pick(running)
        .advance(random.pick([1, 20, "deletion", "deletion", Infinity] as const));
    }
    this.#count("prunes at once");
    await this.#check.afterStep(undefined);
  }

  async #beginPrune(set: string | undefined): Promise<SteppedWork> {
    const objects = this.#objectsFor(undefined);
    const repository = await Repository.open({ objects, random: this.#repository.random });
    const options = { nowMs: this.#trueMs, keepMs: 2000, set };
    return new SteppedWork(objects, () => pruneHistory(repository, HISTORY, options));
  }

  async #storeOneObject(set: ArchivedSet): Promise<void> {
    this.#stallsAfterLog = set;
    set.isStalled = false;
    await this.#pass(10_000);
    set.isStalled = true;
    this.#stallsAfterLog = undefined;
  }

  async #loseObject(): Promise<void> {
    const names = [...this.#bucket.keys()].filter((name) => name.startsWith(`${HISTORY}/`));
    if (names.length === 0) return;
    const name = this.#random.pick(names);
    this.trace.push(`the loss of ${name}`);
    await this.#repository.objects.delete(name);
    await this.#check.checkVerify(true);
  }
}
