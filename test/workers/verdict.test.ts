import { expect, test } from "bun:test";
import { type Evidence, explain, type Reason } from "./verdict.ts";

interface Story {
  readonly runs?: number;
  readonly pushes?: number;
  readonly returns?: number;
  readonly deliveries?: number;
  readonly isStored?: boolean;
  readonly isPopping?: boolean;
  readonly removedMs?: number;
  /** The times at which other jobs were delivered. */
  readonly others?: Record<string, number>;
}

/** Every job has the same story. One BRPOP was sent at 1000 and lost its connection at 2000. */
function evidenceOf(story: Story, jobs = ["a"]): Evidence {
  const { runs = 0, pushes = 1, deliveries = 0, isStored, isPopping = true, removedMs } = story;
  const each = (count: number) => new Map(count === 0 ? [] : jobs.map((job) => [job, count]));
  return {
    notes: { answered: jobs, failures: [], runs: each(runs) },
    wire: {
      pushes: each(pushes),
      returns: each(story.returns ?? 0),
      deliveries: each(deliveries),
      firstPops: new Map(
        Object.entries(story.others ?? {}).map(([job, ms]) => [job, { sentMs: ms, endedMs: ms }]),
      ),
      unansweredPops: [{ sentMs: 1000, endedMs: 2000 }],
    },
    stored: new Map(isStored ? jobs.map((job) => [job, "unacked"]) : []),
    isPopping,
    changesSince: () => (removedMs === undefined ? [] : [{ index: 7, clockMs: removedMs }]),
  };
}

const reasonsOf = (evidence: Evidence) => explain(evidence).map(({ reason }) => reason);

test.each<[Story, Reason[]]>([
  [{ runs: 1, deliveries: 1 }, []],
  [{ runs: 2, pushes: 2, deliveries: 2 }, ["twice: sent again by the producer"]],
  [{ runs: 2, returns: 1, deliveries: 2 }, ["twice: put back by the worker"]],
  [{ returns: 1, deliveries: 1 }, ["not run: lost by dkv"]],
  [{ runs: 2, deliveries: 2, isPopping: false }, ["twice: delivered again"]],
  [{ runs: 2, deliveries: 2 }, ["twice: unexplained"]],
  [{ isStored: true }, ["not run: still stored"]],
  [{ deliveries: 1 }, ["not run: dropped by the worker"]],
  [{ removedMs: 1990 }, ["not run: popped, not answered"]],
  [{ removedMs: 1990, others: { A: 900, b: 3000 } }, ["not run: popped, not answered"]],
  [{ removedMs: 1990, others: { A: 3000 } }, ["not run: lost by dkv"]],
  [{ removedMs: 1990, others: { b: 900 } }, ["not run: lost by dkv"]],
  [{}, ["not run: lost by dkv"]],
  [{ removedMs: 500 }, ["not run: lost by dkv"]],
  [{ removedMs: 2001 }, ["not run: lost by dkv"]],
])("explain finds for %j the reasons %j", (story, reasons) => {
  expect(reasonsOf(evidenceOf(story))).toEqual(reasons);
});

test("explain lets one unanswered BRPOP stand for one job only", () => {
  expect(reasonsOf(evidenceOf({ removedMs: 1990 }, ["a", "b"]))).toEqual([
    "not run: popped, not answered",
    "not run: lost by dkv",
  ]);
});
