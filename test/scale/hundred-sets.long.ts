/**
 * The simulator with 10 and with 100 replica sets of three: what rest, a failover, a move and a new set cost the coordinator;
 * a rebalance from 50 to 100 sets, and the loss of a zone. It prints all counts.
 * DKV_SCALE_CALLERS=1 adds the files that make the requests.
 */
import { beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { MOVES_PATH } from "../../src/cluster/coordination/paths.ts";
import {
  type ClusterCosts,
  describeCost,
  describeCosts,
  loseZone,
  MeasuredCluster,
  measureCosts,
  measureDoubling,
} from "../sim/scale/cluster-costs.ts";
import { testGrowth } from "../sim/scale/growth-bounds.ts";
import { ZONES } from "../sim/scale/large-cluster.ts";

const SEED = 1;
const TIMEOUT_MS = 24 * 3_600_000;

/** Tests share these, since forming a cluster takes a third of a test's time. */
const clusters = new Map<number, MeasuredCluster>();
const clusterOf = (sets: number) =>
  clusters.getOrInsertComputed(sets, () => new MeasuredCluster(sets, SEED));

// A cluster of 100 sets leaves gigabytes of garbage.
beforeEach(() => {
  if (clusters.size === 0) Bun.gc(true);
});

describe("10 and 100 sets", () => {
  let small: ClusterCosts;
  let large: ClusterCosts;
  beforeAll(() => {
    small = measureCosts(clusterOf(10));
    large = measureCosts(clusterOf(100));
    console.log(`${describeCosts(small)}\n\n${describeCosts(large)}`);
  }, TIMEOUT_MS);

  testGrowth(() => ({ small, large }));
});

test.each([10, 100])(
  "the loss of any one of three zones stops none of %d sets, nor one that was added",
  (sets) => {
    const cluster = clusterOf(sets);
    clusters.delete(sets);
    for (const zone of ZONES) {
      const { stopped, ms } = loseZone(cluster, zone);
      console.log(
        `${sets} sets without zone ${zone}: ${stopped} stop, the others serve after ${ms} ms`,
      );
      expect(stopped).toBe(0);
    }
  },
  TIMEOUT_MS,
);

test(
  "the documents of a move cost the same in a rebalance to 100 sets as in one to 10",
  () => {
    const [few, many] = [5, 50].map((sets) => {
      const cost = measureDoubling(sets, SEED);
      console.log(describeCost(`${sets} to ${2 * sets} sets, ${cost.moves} moves`, cost));
      return cost.tally.countAt(MOVES_PATH) / cost.moves;
    });
    // Sets without slots watch the folder until their first move ends.
    expect(many).toBeLessThan(2 * few!);
  },
  TIMEOUT_MS,
);
