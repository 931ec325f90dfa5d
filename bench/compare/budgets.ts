/** The budgets of the comparison with redis-server: throughput, CPU and latency ratios. */

import { type BudgetCheck, type Comparison, isDisturbed, ratiosOf } from "../report.ts";

const RATIOS = ["throughput", "cpu", "p99"] as const;

/** The least throughput, and the most CPU and latency. */
type Limits = Partial<Record<(typeof RATIOS)[number], number>>;

type Budget = [workloads: string[], valueBytes: number, fsync: string, pipelines: number[], Limits];

const BUDGETS: Budget[] = [
  [["set", "get"], 64, "everysec", [64], { throughput: 2.0, cpu: 0.5 }],
  [["set", "get"], 64, "everysec", [16], { throughput: 1.6, cpu: 0.55 }],
  [["set", "get"], 64, "everysec", [1], { throughput: 1.1, cpu: 0.75, p99: 1.1 }],
  [["set"], 64, "always", [1], { throughput: 1.1, cpu: 0.85 }],
  [["set"], 64, "always", [16], { throughput: 1.0 }],
  [["set", "mset"], 1024, "everysec", [1, 16, 64], { throughput: 1.1, cpu: 0.9, p99: 1.5 }],
];

/** One check for every budget and workload, those that this run did not measure included. */
export function comparisonBudgets(cells: Comparison[]): BudgetCheck[] {
  return BUDGETS.flatMap(([workloads, valueBytes, fsync, pipelines, limits]) =>
    workloads.flatMap((workload) =>
      pipelines.flatMap((pipeline) => {
        const cell = cells.find(
          (candidate) =>
            candidate.workload === workload &&
            candidate.pipeline === pipeline &&
            candidate.fsync === fsync &&
            candidate.valueBytes === valueBytes,
        );
        const name = `${workload.toUpperCase()} ${valueBytes} B, ${fsync}, pipeline ${pipeline}`;
        return checksOf(name, cell, limits);
      }),
    ),
  );
}

function checksOf(name: string, cell: Comparison | undefined, limits: Limits): BudgetCheck[] {
  return RATIOS.filter((ratio) => ratio in limits).map((ratio) => ({
    what: `${name}: ${ratio} ratio`,
    measured: cell === undefined ? undefined : ratiosOf(cell)?.[ratio],
    relation: ratio === "throughput" ? ">=" : "<=",
    budget: limits[ratio]!,
    unit: "x",
    isDisturbed: cell !== undefined && isDisturbed(cell),
  }));
}
