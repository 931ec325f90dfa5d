/** Replicas that cannot read the base of a patch, in simulated time. */
import { expect, spyOn, test } from "bun:test";
import { CheckpointSender } from "../../../src/cluster/checkpoints/checkpoint-sender.ts";
import { ELECTED_PATIENCE_MS, PATIENCE_MS } from "../../../src/cluster/member/base-wait.ts";
import { Corruption } from "../../../src/lsm/corruption.ts";
import type { Store } from "../../../src/store/store.ts";
import { ArenaPool } from "../../../src/wal/segment.ts";
import { failTableReads } from "../../sim/cluster/failing-reads.ts";
import { look } from "../../sim/cluster/store-contents.ts";
import type { Machine } from "../../sim/scale/large-cluster.ts";
import { healthOf, SickSet } from "../node/sick-set.ts";

const KEY = Buffer.from("key");
/** In the record that the change needs. */
const BASE = "[base]";
const CHANGED = Buffer.from("changed");

interface Kind {
  write(store: Store): void;
  change(store: Store): void;
  isChanged(store: Store): boolean;
}

function stringOf(bytes: number): Kind {
  const value = Buffer.from(BASE.padEnd(bytes, "v"));
  const changed = Buffer.from(value);
  CHANGED.copy(changed, 100);
  return {
    write: (store) => store.strings.put(value, 0, bytes, 0),
    change: (store) => store.strings.patch(store.find(), 100, CHANGED, 0, CHANGED.length),
    isChanged: (store) => store.find() && store.strings.copy().equals(changed),
  };
}

function hashOf(fieldCount: number): Kind {
  const fields = Array.from({ length: fieldCount }, (_, at) => Buffer.from(`field-${at}`));
  const put = (store: Store, names: Buffer[], value: Buffer) => {
    const hash = store.collections.hash();
    for (const name of names) {
      hash.select(name, 0, name.length);
      hash.put(value, 0, value.length);
    }
    hash.save();
  };
  return {
    write: (store) => put(store, fields, Buffer.from(BASE.padEnd(60, "v"))),
    change: (store) => put(store, [CHANGED], CHANGED),
    isChanged: (store) => {
      const hash = store.collections.hash();
      return [CHANGED, ...fields].every((name) => hash.has(name, 0, name.length));
    },
  };
}

const KINDS = {
  string: stringOf(2000),
  chunk: stringOf(40_000),
  hash: hashOf(10),
  page: hashOf(300),
};

/** A set with one key that only tables have. */
class ColdSet extends SickSet {
  readonly #kind: Kind;

  constructor(kind: Kind = KINDS.string, ...rest: ConstructorParameters<typeof SickSet>) {
    super(...rest);
    this.#kind = kind;
    this.#run(this.writer, kind.write);
    this.write(55);
    // No flush may take the reads that are to fail.
    this.runFor(10_000);
  }

  /** Changes the key, and runs until all replicas have met that patch. */
  change(): void {
    this.#run(this.writer, this.#kind.isChanged);
    this.#run(this.writer, this.#kind.change);
    this.runFor(300);
  }

  hasKey(machine: Machine): boolean {
    return !healthOf(machine).hasLostKeys && this.#run(machine, this.#kind.isChanged);
  }

  /** Gives the base a bad sector or a wrong bit. Returns a function that takes that back. */
  spoilBase(machine: Machine, fault: "EIO" | "wrong bit"): () => void {
    const { path, offset, flip } = this.spoil(machine, BASE);
    if (fault === "wrong bit") return flip;
    flip();
    machine.process.disk.badSectors.set(path, offset);
    return () => machine.process.disk.badSectors.clear();
  }

  #run<T>({ node }: Machine, action: (store: Store) => T): T {
    const selected = (store: Store) => {
      store.select(KEY, 0, KEY.length);
      return action(store);
    };
    return this.resultOf("a command", look(node!.store, 0, selected));
  }
}

const isWaiting = ({ node }: Machine) => node!.store.replica?.unreadBase !== undefined;
const failReads = ({ process }: Machine, count = Number.POSITIVE_INFINITY, code = "EIO") =>
  failTableReads(process.disk, count, code);

test.each(Object.entries(KINDS))("One failed read of a %s leaves no mark", (_, kind) => {
  const set = new ColdSet(kind);
  const { replicas } = set;
  const stores = replicas.map(({ node }) => node!.store);
  const faults = replicas.map((each) => failReads(each, 1));
  using retries = spyOn(Corruption.prototype, "dropCached");
  set.change();
  expect([...faults.map(({ count }) => count), retries.mock.calls.length]).toEqual([1, 1, 2]);
  expect(replicas.every(({ node }, at) => node!.store === stores[at])).toBe(true);
  expect(replicas.map((each) => set.hasKey(each))).toEqual([true, true]);
});

test.each(Object.entries(KINDS))(
  "A %s stays if no replica can read it while the writer is lost",
  (_, kind) => {
    const set = new ColdSet(kind);
    const { writer, replicas } = set;
    const faults = replicas.map((each) => failReads(each));
    set.change();
    expect(replicas.map(isWaiting)).toEqual([true, true]);
    set.switchOff(writer);
    set.runFor(ELECTED_PATIENCE_MS + 15_000);
    expect(set.writers).toEqual([]);
    for (const fault of faults) fault.end();
    set.write(1);
    set.runUntil("its end", () => !replicas.some(isWaiting));
    expect(replicas.map((each) => set.hasKey(each))).toEqual([true, true]);
    writer.process.boot();
    set.expectWhole();
  },
);

test.each(["always", "everysec"] as const)(
  "Replicas that wait acknowledge writes within their memory, also after a kill, with appendfsync %s",
  (syncPolicy) => {
    const set = new ColdSet(KINDS.string, { syncPolicy });
    using _ = spyOn(CheckpointSender.prototype, "offer").mockReturnValue();
    const { replicas } = set;
    const mends = replicas.map((each) => set.spoilBase(each, "EIO"));
    set.change();
    const extraCounts = [0];
    const { extend } = ArenaPool.prototype;
    using __ = spyOn(ArenaPool.prototype, "extend").mockImplementation(function (this: ArenaPool) {
      extraCounts.push(this.extraCount + 1);
      return extend.call(this);
    });
    set.write(150);
    for (const machine of [replicas[0]!, replicas[0]!]) {
      machine.process.crash("kill");
      machine.node = undefined;
      machine.process.boot();
      set.runUntil("a start", () => machine.node !== undefined);
    }
    set.write(50);
    expect(replicas.map(isWaiting)).toEqual([true, true]);
    for (const mend of mends) mend();
    set.runUntil("its end", () => !replicas.some(isWaiting));
    expect(Math.max(...extraCounts)).toBeLessThanOrEqual(1);
    set.runFor(500);
    expect(replicas.map((each) => set.hasKey(each))).toEqual([true, true]);
    set.expectWhole();
  },
);

test.each(["EIO", "wrong bit"] as const)(
  "A lasting %s at both replicas is healed by copies beside writes, and no key is lost meanwhile",
  (fault) => {
    const set = new ColdSet();
    const { writer, replicas } = set;
    const { document } = writer.node!;
    for (const each of replicas) set.spoilBase(each, fault);
    set.change();
    expect(replicas.map(isWaiting)).toEqual([true, true]);
    set.write(100);
    set.runUntil("the copies", () => {
      expect(replicas.some((each) => healthOf(each).hasLostKeys)).toBe(false);
      return !replicas.some(isWaiting);
    });
    set.expectWhole();
    expect(writer.node!.document).toEqual(document);
  },
);

test("A replica that is elected while it waits hands over to a sound one, and heals", () => {
  const set = new ColdSet();
  const { writer } = set;
  const [sick, sound] = set.replicas as [Machine, Machine];
  // As if it had met the patch only after its election.
  const report = spyOn(sick.node!.candidacy, "report").mockReturnValue();
  set.spoilBase(sick, "EIO");
  set.change();
  set.switchOff(writer);
  sound.node!.candidacy.configure({ priority: 100, isManualOnly: true });
  set.runUntil("an election", () => sick.node!.member!.role === "writer", 20_000);
  expect(isWaiting(sick)).toBe(true);
  report.mockRestore();
  sound.node!.candidacy.configure({ priority: 100, isManualOnly: false });
  set.runUntil("a handover", () => set.writer === sound, 10_000);
  set.runUntil("a copy", () => !isWaiting(sick));
  expect([sick, sound].map((each) => set.hasKey(each))).toEqual([true, true]);
});

test.each([
  ["wrong bit", ELECTED_PATIENCE_MS],
  ["EIO", PATIENCE_MS],
] as const)(
  "A set gives up a key that has a lasting %s at every member that is left",
  (fault, ms) => {
    const set = new ColdSet();
    const { writer, replicas } = set;
    for (const each of replicas) set.spoilBase(each, fault);
    set.change();
    set.switchOff(writer);
    const waitedMs = set.runUntil("a writer", () => set.writers.length > 0, ms + 30_000);
    expect([waitedMs > ms, healthOf(set.writer).hasLostKeys]).toEqual([true, true]);
    set.write(3);
  },
);

test("An error that is no damage makes a replica wait, too, and does not end it", () => {
  const set = new ColdSet();
  const replica = set.replicas[0]!;
  const fault = failReads(replica, 4, "ETIMEDOUT");
  set.change();
  set.runUntil("its end", () => fault.count === 4 && !isWaiting(replica));
  set.expectWhole();
  expect(set.writer.node!.checkpoints.begunCount).toBe(0);
});
