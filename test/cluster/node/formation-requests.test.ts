/** What forming and joining ask of the coordinator, and how they exclude each other. */
import { expect, test } from "bun:test";
import { presencePath, setPath } from "../../../src/cluster/coordination/paths.ts";
import { requestsOf } from "./coordinated-world.ts";
import { type FormingNode, FormingWorld, nodeIdOf } from "./forming-world.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const SHAPE = { initialSets: 1, replicationFactor: 3, writeQuorum: 2 };

function formed(initialSets = 1): FormingWorld {
  const world = new FormingWorld(SEED);
  for (let at = 0; at < 3 * initialSets; at++) world.add({ ...SHAPE, initialSets });
  world.until("placed", () => world.placed === 3 * initialSets);
  world.formsMoreSets = true;
  world.pass(1000);
  return world;
}

function versionsOf(world: FormingWorld): number[] {
  return world.sets.map(({ id }) => world.ensemble.view.get(setPath(id))!.version);
}

function expectEachInOneSet(world: FormingWorld): void {
  const listed = world.sets.flatMap(({ members, learners }) => [...members, ...learners]);
  const ids = listed.map(({ nodeId }) => nodeId);
  expect(ids).toEqual([...new Set(ids)]);
}

/** Removes the presence of the first member. The returned function brings it back. */
function hideMember({ ensemble }: FormingWorld): () => void {
  const session = ensemble.openSession(1e9, () => undefined);
  const path = presencePath(nodeIdOf(1));
  const { data, version } = ensemble.view.get(path)!;
  ensemble.commit([{ kind: "remove", path, version }], session);
  return () => void ensemble.commit([{ kind: "create", path, data, lifetime: "durable" }], session);
}

/** Runs until the node has decided on a step, and holds that back. The returned function sends it. */
function holdStep(world: FormingWorld, { coordinator, registration }: FormingNode): () => void {
  world.until("registered", () => registration.isRegistered);
  const multi = coordinator.multi.bind(coordinator);
  const release = Promise.withResolvers<void>();
  let isHeld = false;
  coordinator.multi = async (operations) => {
    isHeld = true;
    await release.promise;
    return await multi(operations);
  };
  world.until("decided", () => isHeld);
  return () => {
    release.resolve();
    world.pass(2000);
  };
}

test("nodes that wait for the first sets ask nothing, and the one with the lowest id forms them", () => {
  const world = new FormingWorld(SEED);
  const shape = { ...SHAPE, initialSets: 3 };
  for (let at = 0; at < 8; at++) world.add(shape);
  world.pass(2000);
  const requests = world.nodes.map(({ coordinator }) => requestsOf(coordinator));
  world.pass(5000);
  expect(requests.flat()).toEqual([]);
  world.add(shape);
  world.until("placed", () => world.placed === 9);
  const hasTried = requests.map((each) => each.includes("read /cluster"));
  expect(hasTried).toEqual(requests.map((_, at) => at === 0));
});

test.each([1, 5])(
  "beside %d sets a spare asks nothing, and a new set costs a member two requests",
  (sets) => {
    const world = formed(sets);
    const spares = [world.add(SHAPE), world.add(SHAPE)];
    world.pass(2000);
    const ofSpare = requestsOf(spares[0]!.coordinator);
    const ofMember = requestsOf(world.nodes[0]!.coordinator);
    world.pass(5000);
    expect([ofSpare, ofMember]).toEqual([[], []]);
    world.add(SHAPE);
    world.until("placed", () => world.placed === 3 * sets + 3);
    world.pass(1000);
    expect(versionsOf(world)).toEqual(Array(sets + 1).fill(0));
    expect(ofMember.filter((request) => request.includes("/sets"))).toHaveLength(2);
    expect(ofSpare.length).toBeLessThan(20);
  },
);

test("another spare forms the set if the one with the lowest id does not", () => {
  const world = formed();
  world.add(SHAPE).formation.stop();
  world.add(SHAPE);
  world.add(SHAPE);
  world.pass(800);
  expect(world.sets).toHaveLength(1);
  world.pass(3000);
  expect(world.sets).toHaveLength(2);
});

test.each(["its view is stale", "its write is late"])(
  "a spare that is in a new set joins no other one when %s",
  (fault) => {
    const world = formed();
    const showMember = hideMember(world);
    const spare = world.add(SHAPE);
    world.pass(1000);
    const send = fault === "its write is late" ? holdStep(world, spare) : undefined;
    spare.coordinator.freezeReads();
    showMember();
    world.add(SHAPE);
    world.add(SHAPE);
    world.until("formed", () => world.sets.length === 2);
    send?.();
    world.until("placed", () => spare.setId !== undefined);
    expectEachInOneSet(world);
    expect(spare.setId).toBe(world.sets.find(({ slots }) => slots.length === 0)!.id);
  },
);

test("a set is not formed with a spare that has joined another one meanwhile", () => {
  const world = formed();
  const former = world.add(SHAPE);
  world.add(SHAPE);
  world.add(SHAPE);
  const send = holdStep(world, former);
  world.formsMoreSets = false;
  hideMember(world);
  world.until("joined", () => world.placed === 4);
  send();
  expect(world.sets).toHaveLength(1);
});
