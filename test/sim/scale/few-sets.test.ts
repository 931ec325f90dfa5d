import { beforeAll, describe } from "bun:test";
import { type ClusterCosts, MeasuredCluster, measureCosts } from "./cluster-costs.ts";
import { testGrowth } from "./growth-bounds.ts";

describe("the coordinator's work for 2 and for 6 sets", () => {
  let small: ClusterCosts;
  let large: ClusterCosts;
  beforeAll(() => {
    small = measureCosts(new MeasuredCluster(2, 1));
    large = measureCosts(new MeasuredCluster(6, 1));
  });

  testGrowth(() => ({ small, large }));
});
