/** Which member becomes the primary when the primary's disk is nearly full, in simulated time. */
import { expect, spyOn, test } from "bun:test";
import { FullDiskWatch } from "../../../src/cluster/leadership/full-disk.ts";
import { StepDownPolicy } from "../../../src/cluster/leadership/step-down-policy.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { LargeCluster, type Machine } from "../../sim/scale/large-cluster.ts";

/** Two looks at the disk, and a handover. */
const HANDOVER_MS = 5000;
const DISK_BYTES = 1 << 30;

class FillingSet extends LargeCluster {
  /** The first primary, and the others. */
  readonly a: Machine;
  readonly b: Machine;
  readonly c: Machine;

  constructor() {
    super(1, 1);
    this.storeOptions = { minFreeDiskBytes: () => DISK_BYTES / 4 };
    this.onStarted = (node, { clock, random }, port) => {
      const parts = { node, clock, logger: new TraceLogger(() => undefined) };
      const { lossMs } = DEFAULT_REPLICATION_OPTIONS;
      const policy = new StepDownPolicy({ ...parts, port, lossMs, random: (n) => random.bytes(n) });
      new FullDiskWatch({ ...parts, policy });
      clock.every(100, () => node.store.housekeeping.checkDisk());
    };
    this.add(3);
    this.runUntil("a primary", () => this.isServedBy(1));
    this.runFor(1500);
    this.a = this.writers[0]!;
    [this.b, this.c] = this.machines.filter((each) => each !== this.a) as [Machine, Machine];
  }

  /** Leaves half of min-free-disk. */
  fill(...machines: Machine[]): void {
    for (const { process } of machines) process.disk.foreignBytes = (DISK_BYTES * 7) / 8;
  }

  setPriority({ node, process }: Machine, priority: number): void {
    const preference = { priority, isManualOnly: false };
    process.life!.run("priority", () => node!.candidacy.configure(preference));
  }

  /** Checks that the role has moved `handoverCount` times after `ms`, and where it is. */
  expectAfter(ms: number, handoverCount: number, { process }: Machine): void {
    const { epoch } = this.writers[0]!.node!.member!;
    this.runFor(ms);
    const [primary] = this.writers;
    expect(primary?.process.name).toBe(process.name);
    expect(primary!.node!.member!.epoch).toBe(epoch + handoverCount);
  }
}

test.each(["b", "c"] as const)(
  "the replica with room becomes the primary if %s is full",
  (name) => {
    const set = new FillingSet();
    set.fill(set.a, set[name]);
    set.expectAfter(HANDOVER_MS, 1, name === "b" ? set.c : set.b);
  },
);

test.each(["b", "c"] as const)("the furthest replica becomes the primary if %s lags", (name) => {
  const set = new FillingSet();
  set[name].process.disk.syncMicros = () => 200_000;
  const { node, process } = set.a;
  process.life!.clock.every(20, () => {
    if (node!.member!.admission === "accept") node!.store.housekeeping.tellTime();
  });
  set.fill(set.a);
  set.expectAfter(HANDOVER_MS, 1, name === "b" ? set.c : set.b);
});

test("the role stays while no replica has room, and while the primary has", () => {
  const set = new FillingSet();
  set.fill(set.b, set.c);
  set.expectAfter(20_000, 0, set.a);
  set.fill(set.a);
  set.expectAfter(20_000, 0, set.a);
});

test("a replica with priority 0 becomes the primary only if no other one has room", () => {
  const set = new FillingSet();
  set.setPriority(set.b, 0);
  set.fill(set.a);
  set.expectAfter(HANDOVER_MS, 1, set.c);
  set.fill(set.c);
  set.expectAfter(HANDOVER_MS, 1, set.b);
  set.expectAfter(20_000, 0, set.b);
});

test("a node announces priority 0 while it is full, and keeps its role if that is short", () => {
  const set = new FillingSet();
  const { candidacy } = set.a.node!;
  set.fill(set.a);
  set.runUntil("priority 0", () => candidacy.priority === 0, 2200);
  set.expectAfter(1500, 0, set.a);
  set.a.process.disk.foreignBytes = 0;
  set.expectAfter(HANDOVER_MS, 0, set.a);
  expect(candidacy.priority).toBe(100);
});

test("a full primary whose handovers fail tries less and less often", () => {
  const set = new FillingSet();
  const handOver = spyOn(set.a.node!.member!, "handOver").mockReturnValue();
  set.fill(set.a);
  set.runFor(30_000);
  expect(handOver).toHaveBeenCalledTimes(4);
});
