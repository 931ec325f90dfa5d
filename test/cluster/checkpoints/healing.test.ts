/** What a writer says of a lacking member, how it slows writes for it, and when a node may drop its old data. */
import { expect, test } from "bun:test";
import { healingText } from "../../../src/base/reports/healing-report.ts";
import { Healing } from "../../../src/cluster/checkpoints/healing.ts";
import { mayDropOldCopy, type OldCopyView } from "../../../src/cluster/checkpoints/old-copy.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../../src/cluster/replication/options.ts";
import type { TransferStatus } from "../../../src/cluster/replication-status.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const MIB = 1024 * 1024;
const membersOf = (ids: string) => [...ids].map((nodeId) => ({ nodeId, incarnation: 1 }));

/** The writer a, the member b and the learner c. A frame has one byte. */
class Model {
  readonly clock = new SimulatedClock(0, true);
  readonly sender = {
    status: undefined as TransferStatus | undefined,
    begunCount: 0,
    restartCount: 0,
    refusedBy: undefined,
  };
  members = membersOf("ab");
  writtenBytes = 1000 * MIB;
  copiedBytes = 0;
  /** Bytes that the throttle counts for each byte of log. */
  weight = 1;
  copyRoomBytes = 300 * MIB;
  durable = 0;
  keptBytes = Number.POSITIVE_INFINITY;
  readonly healing: Healing = new Healing({
    clock: this.clock,
    replication: DEFAULT_REPLICATION_OPTIONS,
    sender: this.sender,
    log: this,
    member: () => ({ commit: this.writtenBytes, peers: [this.#peer("b"), this.#peer("c")] }),
    document: () => ({ members: this.members, replicationFactor: 3 }),
  });

  #peer(nodeId: string) {
    const { durable, clock, sender } = this;
    const state = nodeId === sender.status?.nodeId ? "checkpoint" : "replicate";
    return { nodeId, state, durable, matched: durable, lastHeardMs: clock.monotonicMs() } as const;
  }

  bytesAfter(index: number): number {
    return Math.min(this.keptBytes, this.writtenBytes - index);
  }

  /** Clients write for a second. Returns true if they were slowed. */
  write(wantedBytes: number): boolean {
    const bytes = Math.min(wantedBytes, this.healing.writeRate() / this.weight);
    this.copiedBytes += bytes * (this.weight - 1);
    this.writtenBytes += bytes;
    this.copyRoomBytes -= 2 * bytes;
    this.clock.advance(1000);
    return bytes < wantedBytes;
  }

  /** Runs the first `seconds` of a copy that takes 100. */
  copy(seconds: number, wantedBytes: number): boolean[] {
    return Array.from({ length: seconds }, (_, at) => {
      const sizes = {
        doneBytes: (at + 1) * 7 * MIB,
        totalBytes: 700 * MIB,
        bytesPerSecond: 7 * MIB,
      };
      this.sender.status = { nodeId: "c", phase: "transferring", heardMsAgo: 0, ...sizes };
      return this.write(wantedBytes);
    });
  }

  follow(gainedBytes: number, wantedBytes: number): boolean[] {
    return Array.from({ length: 300 }, () => {
      const isSlowed = this.write(wantedBytes);
      this.durable = Math.min(this.writtenBytes, this.durable + gainedBytes);
      if (this.durable === this.writtenBytes) this.members = membersOf("abc");
      return isSlowed;
    });
  }
}

test("Healing slows writes beside a copy only if they would use up its room", () => {
  expect(new Model().copy(100, MIB / 2)).not.toContain(true);
  const model = new Model();
  expect(model.copy(100, 20 * MIB)).toContain(true);
  expect(model.copyRoomBytes).toBeGreaterThan(0);
});

test("Healing measures a copy's room from its first byte, when its budget is known", () => {
  const model = Object.assign(new Model(), { copyRoomBytes: 9000 * MIB });
  const sizes = { doneBytes: 0, totalBytes: 0, bytesPerSecond: 0 };
  model.sender.status = { nodeId: "c", phase: "preparing", heardMsAgo: 0, ...sizes };
  model.write(MIB);
  model.copyRoomBytes = 300 * MIB;
  expect(model.copy(5, 10 * MIB)).not.toContain(true);
});

test("Healing slows no write for a node that the set does not need", () => {
  const model = Object.assign(new Model(), { members: membersOf("abd") });
  expect(model.copy(100, 20 * MIB)).not.toContain(true);
});

test("Healing stops slowing writes for copies that never heal the set, and tries again later", () => {
  const model = new Model();
  Object.assign(model.sender, { begunCount: 4, restartCount: 3 });
  expect(model.copy(10, MIB)).not.toContain(false);
  Object.assign(model.sender, { begunCount: 20, restartCount: 19 });
  expect(model.copy(100, MIB).slice(3)).not.toContain(true);
  model.clock.advance(3_600_000);
  model.copyRoomBytes = 300 * MIB;
  expect(model.copy(10, MIB)).not.toContain(true);
  expect(model.copy(100, 20 * MIB)).toContain(true);
});

test("Healing reports the progress of a copy and its time left", () => {
  const model = new Model();
  model.copy(60, 20 * MIB);
  expect(healingText(model.healing.status!, "c")).toBe(
    "c receives a copy, 60 % of 700.0 MiB, 40s left; writes are slowed for it",
  );
});

test("Healing lets a learner catch up with writes that are faster, and then ends the limit", () => {
  const model = new Model();
  expect(model.follow(10 * MIB, 30 * MIB).at(-1)).toBe(false);
  expect(model.healing.status).toBeUndefined();
});

test("Healing leaves edits half of a learner's rate, though they copy far more than they log", () => {
  const model = Object.assign(new Model(), { weight: 256 });
  model.follow(MIB / 8, MIB);
  expect(model.healing.writeRate() / model.weight).toBeCloseTo(MIB / 16);
});

test("Healing slows no write for a learner that comes closer, or takes nothing", () => {
  expect(new Model().follow(10 * MIB, 7 * MIB)).not.toContain(true);
  expect(new Model().follow(0, 7 * MIB)).not.toContain(true);
});

test("Healing reports a learner that takes nothing as stuck, though the log that it lacks is deleted", () => {
  const model = Object.assign(new Model(), { keptBytes: 100 * MIB });
  model.follow(0, MIB);
  const status = model.healing.status!;
  expect(status).toMatchObject({ reason: "stuck", doneBytes: 0, secondsLeft: undefined });
  expect(healingText(status, "c")).toStartWith("c answers, but stores no writes");
  model.follow(MIB, MIB);
  expect(model.healing.status!.reason).toBe("catching-up");
});

test("Healing does not call a learner stuck that lacks nothing", () => {
  const model = new Model();
  model.durable = model.writtenBytes;
  for (let second = 0; second < 20; second++) model.write(0);
  expect(model.healing.status!.reason).toBe("catching-up");
});

test("A node may drop its old copy only as a learner of a working set with two other copies", () => {
  const document = { epoch: 4, phase: "ACTIVE", members: membersOf("ab"), writeQuorum: 2 } as const;
  const view = { nodeId: "c", epoch: 4, document, present: ["a", "b", "d"], hearsQuorum: true };
  expect(mayDropOldCopy(view)).toBe(true);
  const obstacles: Partial<OldCopyView>[] = [
    { epoch: 5 },
    { hearsQuorum: false },
    { present: ["a", "d"] },
    { document: { ...document, phase: "RECOVERING" } },
    { document: { ...document, members: membersOf("abc") } },
    { document: { ...document, members: membersOf("a"), writeQuorum: 1 } },
    { document: { ...document, members: membersOf("abe"), writeQuorum: 3 } },
  ];
  expect(obstacles.filter((change) => mayDropOldCopy({ ...view, ...change }))).toEqual([]);
});
