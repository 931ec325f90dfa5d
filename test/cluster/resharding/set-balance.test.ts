import { expect, test } from "bun:test";
import { UNLOGGED } from "../../../src/base/logger.ts";
import { SetBalance } from "../../../src/cluster/resharding/set-balance.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("new sets that take turns request their shares one by one, also after a set that never does", async () => {
  const clock = new SimulatedClock(0);
  const sets = ["a", "b", "c"].map((id) => ({ id, slots: [] }));
  const asked: string[] = [];
  const moves: string[] = [];
  for (const set of sets.slice(1).reverse()) {
    const mover = { isResting: true, hasNeverMoved: true };
    const rebalance = () => {
      asked.push(set.id);
      moves.push(set.id);
      mover.hasNeverMoved = false;
      return Promise.resolve({ moves });
    };
    new SetBalance({
      clock,
      mover,
      logger: UNLOGGED,
      topology: { value: { sets } },
      requests: { rebalance, isCalm: () => Promise.resolve(moves.length === 0) },
      document: () => set,
      rebalances: () => true,
      takesTurns: true,
    } as never).serve();
  }
  for (const expected of [["b"], ["b", "c"]]) {
    for (let second = 0; second < 60; second++) {
      clock.advance(1000);
      await new Promise(setImmediate);
    }
    expect(asked).toEqual(expected);
    moves.length = 0;
  }
});
