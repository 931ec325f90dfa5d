/** Waits whose commands run again after a time, such as XREADGROUP … CLAIM. */
import { expect, test } from "bun:test";
import { BlockedClients } from "../../../src/execution/clients/blocked-clients.ts";
import { ElementsMissing } from "../../../src/execution/clients/elements-missing.ts";
import type { Statistics } from "../../../src/execution/statistics/statistics.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("only the first wait of a group at each key is retried, and the next one after it has left", () => {
  const clock = new SimulatedClock(0);
  const blocked = new BlockedClients(clock, {} as Statistics);
  const turns: string[] = [];
  const add = (name: string, group: string, ...keys: string[]) => {
    const missing = new ElementsMissing(keys, 0, true, [], group);
    missing.retryMs = 50;
    return blocked.addStandIn(missing, 0, false, () => turns.push(name));
  };
  blocked.removeStandIn(add("gone", "g", "c"));
  const first = add("first", "g", "a");
  add("second", "g", "a");
  add("other group", "h", "a");
  add("other key", "g", "a", "b");
  clock.advance(1000);
  expect(turns.splice(0).sort()).toEqual(["first", "other group", "other key"]);
  blocked.removeStandIn(first);
  clock.advance(1000);
  expect(turns).toEqual(["second"]);
});
