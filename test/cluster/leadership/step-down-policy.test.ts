/** A replica set whose links lose long messages, in simulated time. */

import { describe, expect, test } from "bun:test";
import { StepDownPolicy } from "../../../src/cluster/leadership/step-down-policy.ts";
import { CommitTrial } from "../../../src/cluster/links/commit-trial.ts";
import type { ClusterNode } from "../../../src/cluster/node/cluster-node.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import type { SimPeerPort } from "../../sim/cluster/sim-peer-port.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { LargeCluster, type Machine } from "../../sim/scale/large-cluster.ts";

const PACKET_BYTES = 1400;
const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
/** Several times what any decision takes. */
const PATIENCE_MS = 15_000;

class LinkedSet extends LargeCluster {
  readonly #parts = new Map<
    ClusterNode,
    { way: StepDownPolicy; trial: CommitTrial; port: SimPeerPort }
  >();
  readonly lines: string[] = [];
  /** The first writer, and the others. */
  readonly a: Machine;
  readonly b: Machine;
  readonly c: Machine;

  constructor() {
    super(1, 1);
    this.storeOptions = { segmentBytes: 1 << 20, segmentPoolBytes: 3 << 20, unitBytesMax: 1 << 20 };
    this.onStarted = (node, life, port) => {
      const logger = new TraceLogger((line) => this.lines.push(line));
      const parts = {
        node,
        clock: life.clock,
        random: (count: number) => life.random.bytes(count),
      };
      const way = new StepDownPolicy({ ...parts, port, logger, lossMs });
      this.#parts.set(node, { way, port, trial: new CommitTrial({ ...parts, links: way.links }) });
    };
    this.add(3);
    this.runUntil("a writer", () => this.isServedBy(1));
    this.runFor(1500);
    this.a = this.writer!;
    [this.b, this.c] = this.machines.filter((each) => each !== this.a) as [Machine, Machine];
  }

  get writer(): Machine | undefined {
    return this.writers[0];
  }

  get epoch(): number {
    return Math.max(...this.nodes.map(({ member }) => member?.epoch ?? 0));
  }

  partsOf({ node }: Machine) {
    return this.#parts.get(node!)!;
  }

  outcomesAt(machine: Machine): string[] {
    return this.partsOf(machine)
      .way.status.links.map(({ outcome }) => outcome)
      .sort();
  }

  loseLong(from: readonly Machine[], to: readonly Machine[]): () => void {
    const names = (machines: readonly Machine[]) => machines.map(({ process }) => process.name);
    return this.network.loseLong(names(from), names(to), PACKET_BYTES);
  }

  /** Returns a function that tells whether the frame is committed. */
  write(bytes = 4000): () => boolean {
    const { store } = this.writer!.node!;
    this.resultOf("a write", store.logPadding(new Uint8Array(bytes)));
    const index = store.log.newestIndex;
    return () => store.committed >= index;
  }

  /** Returns the time until another node serves. Checks that it was the first to claim, and that it commits. */
  expectSuccessor(of = this.a): number {
    const { epoch } = this;
    const ms = this.runUntil("a successor", () => (this.writer ?? of) !== of, 45_000);
    this.runUntil("a commit", this.write(), 1000);
    expect(this.epoch).toBe(epoch + 1);
    return ms;
  }

  expectSameWriter(ms = PATIENCE_MS): void {
    const before = [this.epoch, this.writer?.process.name];
    this.runFor(ms);
    expect([this.epoch, this.writer?.process.name]).toEqual(before);
  }
}

describe("a writer gives way", () => {
  test("if its long frames are lost, and does not get the role back", () => {
    const set = new LinkedSet();
    const heal = set.loseLong([set.a], set.machines);
    set.write();
    expect(set.expectSuccessor()).toBeWithin(lossMs, lossMs + 2000);
    expect(set.lines.join()).toContain("its frames do not reach members that are ready");
    const { candidacy, document } = set.a.node!;
    expect(candidacy.request(document!)).toContain("have lost long messages");
    set.expectSameWriter(65_000);
    expect([candidacy.priority, set.partsOf(set.a).way.status.isCutOff]).toEqual([0, true]);
    heal();
    set.runUntil("the end of the probation", () => candidacy.priority !== 0, 70_000);
    expect(set.outcomesAt(set.a)).toEqual(["passed", "passed"]);
  });

  test("if its frames are lost for another cause, though its trials pass", () => {
    const set = new LinkedSet();
    const { port } = set.partsOf(set.a);
    const send = port.send.bind(port);
    port.send = (to, message, frames) => frames !== undefined || send(to, message, frames);
    // Then the old writer's seal would be the first to come.
    for (const { process } of [set.b, set.c]) process.disk.syncMicros = () => 1000 * 100;
    set.write(10);
    set.expectSuccessor();
  });

  test.each(["from", "to"])(
    "by a handover if it is idle, and long messages %s it are lost",
    (way) => {
      const set = new LinkedSet();
      if (way === "from") set.loseLong([set.a], set.machines);
      else set.loseLong(set.machines, [set.a]);
      set.expectSuccessor();
      expect(set.lines.join()).not.toContain("commits nothing");
      set.expectSameWriter();
    },
  );

  test("to the only other member, and takes its frames", () => {
    const set = new LinkedSet();
    set.switchOff(set.c);
    set.runUntil("two members", () => set.a.node!.document!.members.length === 2);
    set.loseLong([set.a], set.machines);
    set.write();
    set.expectSuccessor();
    set.expectSameWriter();
  });

  test("to the member whose own long messages pass", () => {
    for (const name of ["b", "c"] as const) {
      const set = new LinkedSet();
      set.loseLong([set.a, set[name]], set.machines);
      set.write();
      set.expectSuccessor();
      expect(set.writer).not.toBe(set[name]);
    }
  });

  test("if it has restarted with frames that no other member can fetch", () => {
    const set = new LinkedSet();
    set.loseLong([set.a], set.machines);
    set.write();
    set.runFor(200);
    for (const machine of set.machines) set.switchOff(machine);
    for (const { process } of set.machines) process.boot();
    set.runUntil("a writer", () => set.writer !== undefined, 60_000);
    expect(set.writer).not.toBe(set.a);
    set.runUntil("a commit", set.write(), 1000);
  });
});

describe("a writer that commits nothing keeps its role", () => {
  test("if all links lose long messages, and says so", () => {
    const set = new LinkedSet();
    const heal = set.loseLong(set.machines, set.machines);
    const isCommitted = set.write();
    set.expectSameWriter(45_000);
    const { status } = set.partsOf(set.a).way;
    expect([status.commitWaitMs > 40_000, status.isCutOff]).toEqual([true, false]);
    expect(set.lines.filter((line) => line.includes("commits nothing"))).toHaveLength(1);
    heal();
    set.runUntil("the commit", isCommitted, 1000);
    expect(set.partsOf(set.a).way.status.commitWaitMs).toBe(0);
  });

  test("if the disks of both replicas hang", () => {
    const set = new LinkedSet();
    // A node syncs on its loop while its disk is fast. It would then fall silent.
    for (const { process } of [set.b, set.c]) process.disk.syncMicros = () => 1000 * 100;
    for (let left = 5; left > 0; left--) set.runUntil("a commit", set.write());
    for (const { process } of [set.b, set.c]) process.disk.syncMicros = () => 1000 * 18_000;
    const isCommitted = set.write();
    set.expectSameWriter();
    const report = set.partsOf(set.a).way.links.reportOf(set.b.node!.identity.nodeId);
    expect([isCommitted(), report?.isFit, report?.hasBacklog]).toEqual([false, true, true]);
  });

  test("while the bytes of a long frame arrive", () => {
    const set = new LinkedSet();
    const { port } = set.partsOf(set.a);
    const send = port.send.bind(port);
    port.send = (to, message, frames) => frames !== undefined || send(to, message, frames);
    let isFlowing = true;
    set.partsOf(set.b).port.heardBytes = () => [isFlowing ? 10 * Math.round(set.nowMs) : 0, 0];
    set.write();
    set.expectSameWriter();
    isFlowing = false;
    set.expectSuccessor();
  });

  test("if the others have no session with the coordinator", () => {
    const set = new LinkedSet();
    for (const { coordinator } of [set.b, set.c]) coordinator!.suspend();
    set.loseLong([set.a], set.machines);
    set.write();
    set.expectSameWriter();
  });

  test("if the disks of the others are full", () => {
    const set = new LinkedSet();
    for (const { node } of [set.b, set.c])
      Object.defineProperty(node!.store.housekeeping.health, "state", { value: "full" });
    set.loseLong([set.a], set.machines);
    set.write();
    set.expectSameWriter();
  });

  test("once the cause has followed the role around the set", () => {
    const set = new LinkedSet();
    for (const machine of set.machines) {
      const { port } = set.partsOf(machine);
      const send = port.send.bind(port);
      port.send = (to, message, frames) =>
        (frames?.length ?? 0) > PACKET_BYTES || send(to, message, frames);
    }
    for (let resigned = 0; resigned < 2; resigned++) {
      const { writer } = set;
      set.write();
      set.runUntil("a successor", () => (set.writer ?? writer) !== writer, PATIENCE_MS);
    }
    set.write();
    set.expectSameWriter();
  });
});

describe("trials", () => {
  test("find one link between replicas, which moves no role, and write nothing", () => {
    const set = new LinkedSet();
    const { lastIndex } = set.a.node!.member!;
    set.loseLong([set.b], [set.c]);
    set.expectSameWriter(40_000);
    expect([set.a, set.b, set.c].map((each) => set.outcomesAt(each).join())).toEqual([
      "passed,passed",
      "lost,passed",
      "passed,passed",
    ]);
    expect(set.a.node!.member!.lastIndex).toBe(lastIndex);
    expect(set.nodes.map(({ candidacy }) => candidacy.priority)).toEqual([100, 100, 100]);
  });

  test("tell a node that is gone from a link that loses long messages", () => {
    const set = new LinkedSet();
    set.switchOff(set.c);
    set.resultOf("the trials", set.partsOf(set.a).way.links.tryAll());
    expect(set.outcomesAt(set.a)).toEqual(["passed", "unanswered"]);
  });

  test("wait for a node that does not run for a while", () => {
    const set = new LinkedSet();
    set.c.process.pause();
    const ended = set.partsOf(set.b).way.links.tryAll();
    set.runFor(PATIENCE_MS);
    expect(set.outcomesAt(set.b)).toEqual(["passed", "passed"]);
    set.c.process.resume();
    set.resultOf("the trials", ended);
    expect(set.lines).toEqual([]);
  });

  test("write no frame during CLIENT PAUSE", () => {
    const set = new LinkedSet();
    const { store } = set.a.node!;
    const { trial } = set.partsOf(set.a);
    const { newestIndex } = store.log;
    store.keepsExpired = true;
    set.resultOf("the trial", trial.run());
    expect([trial.status?.outcome, store.log.newestIndex]).toEqual(["skipped", newestIndex]);
  });

  test("commit a frame of a few packets at the writer, unless the links would lose it", () => {
    const set = new LinkedSet();
    const outcomeAt = (machine: Machine) => {
      const { trial } = set.partsOf(machine);
      set.resultOf("the trial", trial.run());
      return trial.status?.outcome;
    };
    const { store } = set.b.node!;
    const { writtenBytes } = store.log;
    expect([outcomeAt(set.b), outcomeAt(set.a)]).toEqual([undefined, "committed"]);
    set.runFor(100);
    expect(store.log.writtenBytes - writtenBytes).toBeWithin(PACKET_BYTES, 4096);
    const heal = set.loseLong(set.machines, set.machines);
    expect(outcomeAt(set.a)).toBe("skipped");
    set.runUntil("a small commit", set.write(10), 1000);
    heal();
    set.runUntil("sound links", () => !set.outcomesAt(set.a).includes("lost"));
    for (const { process } of [set.b, set.c]) process.disk.syncMicros = () => 1000 * 9000;
    expect(outcomeAt(set.a)).toBe("waiting");
    set.runUntil("the commit", () => set.partsOf(set.a).trial.status?.outcome === "committed");
  });
});
