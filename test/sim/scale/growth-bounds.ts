/** The bounds on the costs of a larger cluster, compared with those of a smaller one, as tests. */
import { expect, test } from "bun:test";
import { MOVES_PATH } from "../../../src/cluster/coordination/paths.ts";
import type { ClusterCosts } from "./cluster-costs.ts";

/** A node reads changes together if they come close enough, so counts vary with timing. */
const COUNT_SLACK = 1.25;
/** A move makes three changes of sets. If it is quick, a node gets one notification for two of them. */
const MOVE_NOTIFICATION_SLACK = 1.5;
const FAILOVER_FACTOR_MAX = 1.2;
/** Less than a heartbeat of a writer. One round of reads by 300 nodes takes the ensemble 2.4 s. */
const CLAIM_WAIT_MS_MAX = 50;

export function testGrowth(costs: () => { small: ClusterCosts; large: ClusterCosts }): void {
  test("a node at rest makes the same requests in both clusters", () => {
    const { small, large } = costs();
    expect(small.nodeRate).toBeGreaterThan(0);
    expect(large.nodeRate).toBeCloseTo(small.nodeRate, 1);
  });

  test("a spare at rest makes the same requests in both clusters", () => {
    const { small, large } = costs();
    expect(large.spareRate).toBe(small.spareRate);
  });

  test.each(["failover", "move", "newSet"] as const)(
    "the requests and notifications of the event %s grow no faster than the nodes",
    (event) => {
      const { small, large } = costs();
      const factorMax = (COUNT_SLACK * large.sets) / small.sets;
      const [few, many] = [small[event].tally, large[event].tally];
      expect(few.count("transaction")).toBeGreaterThan(0);
      expect(many.requests).toBeLessThanOrEqual(factorMax * few.requests);
      const slack = event === "move" ? MOVE_NOTIFICATION_SLACK : COUNT_SLACK;
      expect(many.count("notification") / large.sets).toBeLessThanOrEqual(
        (slack * few.count("notification")) / small.sets,
      );
    },
  );

  test("other writers do not follow a move", () => {
    const { small, large } = costs();
    const few = small.move.tally.countAt(MOVES_PATH);
    expect(few).toBeGreaterThan(0);
    expect(large.move.tally.countAt(MOVES_PATH)).toBeLessThanOrEqual(COUNT_SLACK * few);
  });

  test(`a failover in the larger cluster takes at most ${FAILOVER_FACTOR_MAX} times as long`, () => {
    const { small, large } = costs();
    expect(large.failover.ms).toBeLessThanOrEqual(FAILOVER_FACTOR_MAX * small.failover.ms);
  });

  test("a claim does not wait for the reads of a reconnect", () => {
    const { tally } = costs().large.reconnect;
    expect(tally.count("transaction")).toBeGreaterThan(0);
    expect(tally.setWaitMsMax).toBeLessThan(CLAIM_WAIT_MS_MAX);
  });
}
