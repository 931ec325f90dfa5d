import { expect, test } from "bun:test";
import { SimRandom } from "./random.ts";
import { Simulation } from "./simulation.ts";
import { chooseSwarm } from "./swarm.ts";

test("a timer that expired during a pause does not run once an earlier event has cancelled it", () => {
  const random = new SimRandom(1);
  const world = new Simulation(random, chooseSwarm(random));
  const ran: string[] = [];
  const process = world.addProcess("node", {
    boot({ clock }) {
      const cancelled = clock.after(20, () => ran.push("cancelled"));
      clock.after(10, () => cancelled.cancel());
      clock.after(30, () => ran.push("kept"));
    },
  });
  process.boot();
  process.pause();
  world.scheduler.runUntil(1_000_000);
  process.resume();
  world.scheduler.runUntil(2_000_000);
  expect(ran).toEqual(["kept"]);
});
