/** Plans of moves that operators ask for, against documents of a coordinator in memory. */
import { beforeEach, describe, expect, spyOn, test } from "bun:test";
import { slotsOf } from "../../../src/base/slots/slot-ranges.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
  slotMoveDocument,
} from "../../../src/cluster/coordination/documents.ts";
import type { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { setPath } from "../../../src/cluster/coordination/paths.ts";
import { MoveRequests } from "../../../src/cluster/resharding/move-requests.ts";
import { CoordinatedWorld } from "../node/coordinated-world.ts";

const [FIRST, SECOND, THIRD] = ["1", "2", "3"].map((digit) => digit.repeat(40)) as [
  ...[string, string, string],
];

describe("requests for moves", () => {
  let world: CoordinatedWorld;
  let coordinator: MemoryCoordinator;
  let requests: MoveRequests;
  /** Sets with a node that has to be upgraded. */
  let old: string[];

  beforeEach(() => {
    world = new CoordinatedWorld(1);
    world.makeFolders();
    coordinator = world.connect();
    world.until("connected", () => coordinator.session.state === "connected");
    for (const [id, start, end] of [
      ...([
        [FIRST, 0, 499],
        [SECOND, 500, 999],
        [THIRD, 1000, 1023],
      ] as const),
    ]) {
      const set: ReplicaSetDocument = {
        ...{ format: 1, id, epoch: 3, phase: "ACTIVE", writer: id, claim: "c".repeat(32) },
        ...{ members: [{ nodeId: id, incarnation: 1 }], learners: [], slots: [{ start, end }] },
        ...{ writeQuorum: 1, replicationFactor: 1, isDraining: false },
      };
      const data = replicaSetDocument.encode(set);
      world.settled(coordinator.create(setPath(id), data, "durable"));
    }
    let ids = 0;
    old = [];
    requests = new MoveRequests({
      coordinator,
      gate: { whyNoMove: (_, to) => (old.includes(to) ? `upgrade ${to}` : undefined) },
      newId: () => (++ids).toString(16).padStart(40, "0"),
    });
  });

  const move = (start: number, end: number, to: string, isDry = false) =>
    world.settled(requests.move([{ start, end }], to, isDry));
  const list = () => world.settled(requests.list());

  test("a set that has to be upgraded gets no slots: a drain passes over it, other requests name it", () => {
    old = [THIRD];
    const refusal = { problem: `upgrade ${THIRD}` };
    expect([move(0, 9, THIRD, true), move(0, 9, THIRD)]).toEqual([refusal, refusal]);
    expect(world.settled(requests.rebalance(new Map(), false))).toEqual(refusal);
    old = [SECOND, THIRD];
    expect(world.settled(requests.drain(FIRST, false))).toEqual({ problem: `upgrade ${SECOND}` });
    expect([list(), world.settled(requests.goOnDraining(FIRST))]).toEqual([[], { moves: [] }]);
    old = [THIRD];
    expect(world.settled(requests.drain(FIRST, false))).toEqual({
      moves: [{ source: FIRST, destination: SECOND, slots: [{ start: 0, end: 499 }] }],
    });
  });

  test("an abort reaches a move whose document changes meanwhile", () => {
    move(0, 1, SECOND);
    const write = coordinator.write.bind(coordinator);
    spyOn(coordinator, "write").mockImplementationOnce(async (path, data, version) => {
      const frozen = { ...slotMoveDocument.parse(path, data), state: "FREEZING" as const };
      await write(path, slotMoveDocument.encode(frozen), version);
      return await write(path, data, version);
    });
    expect(world.settled(requests.abort(undefined))).toBe(2);
    expect(list()!.map(({ state }) => state)).toEqual(["ABORTED", "ABORTED"]);
  });

  test("a dry run answers what would move, and writes nothing", () => {
    const planned = { source: FIRST, destination: SECOND, slots: [{ start: 0, end: 9 }] };
    expect(move(0, 9, SECOND, true)).toEqual({ moves: [planned] });
    expect(list()).toEqual([]);
    expect(move(0, 9, SECOND)).toEqual({ moves: [planned] });
    expect(list()?.map(({ slots }) => slots)).toEqual([
      [{ start: 0, end: 0 }],
      [{ start: 1, end: 1 }],
      [{ start: 2, end: 3 }],
      [{ start: 4, end: 5 }],
      [{ start: 6, end: 9 }],
    ]);
  });

  test("slots on the move already are in no plan: they are left alone", () => {
    move(0, 9, SECOND);
    for (const isDry of [true, false]) {
      expect(move(5, 14, THIRD, isDry)).toEqual({
        moves: [{ source: FIRST, destination: THIRD, slots: [{ start: 10, end: 14 }] }],
      });
    }
    expect(move(0, 14, SECOND)).toEqual({ moves: [] });
    expect(list()?.flatMap(({ slots }) => slotsOf(slots))).toHaveLength(15);
  });

  test("plans that are made at one time give each slot away once", () => {
    const newId = () => Buffer.from(world.random.bytes(20)).toString("hex");
    const others = [1, 2, 3].map(() => new MoveRequests({ coordinator: world.connect(), newId }));
    world.pass(1000);
    for (let start = 0; start < 200; start += 10) {
      const slots = [{ start, end: start + 9 }];
      const asked = [requests, ...others].map((each) => each.move(slots, SECOND, false));
      for (const reply of world.settled(Promise.all(asked))) expect(reply).toHaveProperty("moves");
    }
    const moving = list()!.flatMap(({ slots }) => slotsOf(slots));
    expect(moving.toSorted((a, b) => a - b)).toEqual(slotsOf([{ start: 0, end: 199 }]));
  });

  test("a rebalance gives away what rests, and counts what arrives", () => {
    move(0, 9, SECOND);
    const reply = world.settled(requests.rebalance(new Map(), false));
    if ("problem" in reply) throw new Error(reply.problem);
    const given = reply.moves.flatMap(({ slots }) => slotsOf(slots));
    // 1,024 slots in three shares, of which the third set has 24.
    expect([317, 318]).toContain(given.length);
    expect(reply.moves.every(({ destination }) => destination === THIRD)).toBe(true);
    expect(given.filter((slot) => slot < 10)).toEqual([]);
  });

  test("nobody can say what is open while the ensemble is away", () => {
    coordinator.suspend();
    expect(list()).toBeUndefined();
  });
});
