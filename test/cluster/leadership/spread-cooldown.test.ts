import { expect, test } from "bun:test";
import { SpreadCooldown } from "../../../src/cluster/leadership/spread-cooldown.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("SpreadCooldown returns after an expired session, until its time is over", async () => {
  const clock = new SimulatedClock(0);
  let isThere = false;
  const change = (isWanted) => () => {
    const kind = isThere === isWanted ? "conflict" : "ok";
    isThere = isWanted;
    return Promise.resolve({ kind });
  };
  const isThereAfter = async (seconds) => {
    for (let i = 0; i < seconds; i++) {
      await Bun.sleep(0);
      clock.advance(1000);
    }
    return isThere;
  };
  const coordinator = { create: change(true), remove: change(false) };
  new SpreadCooldown(coordinator, clock, "a".repeat(40)).setFor(60_000);
  expect(await isThereAfter(15)).toBe(true);
  isThere = false;
  expect(await isThereAfter(15)).toBe(true);
  expect(await isThereAfter(60)).toBe(false);
});
