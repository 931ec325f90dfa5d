import { expect, test } from "bun:test";
import { FENCE_MS } from "../../../src/cluster/users/user-lease.ts";
import { idOf, UsersWorld } from "./users-world.ts";

const GATEWAY = 3;

/** Three nodes and a gateway that have the user alice. */
function withGateway(): UsersWorld {
  const world = new UsersWorld(1, 3);
  world.settled(world.setUser(0, "alice"));
  world.pass(1000);
  world.settled(world.startGateway(GATEWAY));
  world.pass(2000);
  expect(world.admits(GATEWAY, "alice")).toBe(true);
  return world;
}

test("a gateway has each change when that is complete, delays none, and is no holder", () => {
  const world = withGateway();
  for (const changer of [0, GATEWAY]) {
    expect(world.timed(() => world.setUser(changer, "bob"))).toBeLessThan(100);
    expect([0, 1, 2, GATEWAY].every((index) => world.admits(index, "bob"))).toBe(true);
    expect(world.timed(() => world.deleteUser(changer, "bob"))).toBeLessThan(100);
    expect(world.admits(GATEWAY, "bob")).toBe(false);
  }
  expect(world.document!.holders).toHaveLength(3);
});

test("a change waits for the loan of a gateway that is cut off, and no later change does", () => {
  const world = withGateway();
  world.cutOff(GATEWAY);
  expect(world.timed(() => world.deleteUser(0, "alice"))).toBeLessThan(FENCE_MS + 700);
  expect(world.admits(GATEWAY, "alice")).toBe(false);
  expect(world.timed(() => world.setUser(0, "bob"))).toBeLessThan(100);
});

test("a gateway that reaches only a fenced node admits no deleted user", () => {
  const world = withGateway();
  world.cutOff(2, GATEWAY);
  world.settled(world.deleteUser(0, "alice"));
  expect([world.admits(2, "alice"), world.admits(GATEWAY, "alice")]).toEqual([false, false]);
});

test("the first user of a cluster waits for a gateway that is cut off", () => {
  const world = new UsersWorld(1, 3);
  world.settled(world.startGateway(GATEWAY));
  const { held } = world.nodes[GATEWAY]!.users;
  expect(held.isCurrent).toBe(true);
  world.cutOff(GATEWAY);
  world.settled(world.setUser(0, "alice"));
  expect(held.isCurrent).toBe(false);
});

test("a gateway borrows from nodes that have lost their sessions, since these still serve", () => {
  const world = withGateway();
  for (const index of [0, 1, 2]) world.setCoordinator(index, false);
  for (const index of [0, 1, 2]) world.setPresent(index, false);
  world.pass(2 * FENCE_MS);
  expect([0, GATEWAY].map((index) => world.admits(index, "alice"))).toEqual([true, true]);
});

test("a loan ends with its link, since the lender may restart and forget it", () => {
  const world = withGateway();
  const admissions = [0, 1, 2].map((index) => {
    world.nodes[GATEWAY]!.onLinkLost!(idOf(index));
    return world.admits(GATEWAY, "alice");
  });
  expect(admissions).toEqual([true, true, false]);
});

test("a gateway takes no loan for users that it lacks", () => {
  const world = withGateway();
  world.cutOff(GATEWAY);
  world.settled(world.deleteUser(0, "alice"));
  const { version, usersVersion } = world.document!;
  const askedMs = world.clock.monotonicMs();
  const loan = { ms: FENCE_MS, usersVersion };
  world.nodes[GATEWAY]!.receiver!(idOf(0), { isAnswer: true, version, askedMs, loan });
  expect(world.admits(GATEWAY, "alice")).toBe(false);
});
