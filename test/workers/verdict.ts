/**
 * Explains each job that did not run exactly once, from the programs' notes, the wire, and dkv's keys and log.
 *
 * A job counts as lost by dkv unless there is evidence of something else. For "popped, not answered" all of these must hold:
 * the log that survived the failover has the push, it changes the list during a BRPOP that got no reply, and the job was
 * next in line for that BRPOP. One such BRPOP explains one job.
 */
import type { Notes } from "./queues.ts";
import type { ListChange } from "./stored-jobs.ts";
import type { Pop, Wire } from "./wire-tap.ts";

/** A frame's clock is read once in a turn of the event loop, which may have begun before the request arrived. */
const CLOCK_SLACK_MS = 100;

export type Reason =
  | "twice: sent again by the producer"
  | "twice: put back by the worker"
  | "twice: delivered again"
  | "twice: unexplained"
  | "not run: still stored"
  | "not run: dropped by the worker"
  | "not run: popped, not answered"
  | "not run: lost by dkv";

export const FAULTS_OF_DKV: readonly Reason[] = ["twice: unexplained", "not run: lost by dkv"];

export interface Evidence {
  readonly notes: Notes;
  readonly wire: Wire;
  /** The key of each job that dkv still has. */
  readonly stored: ReadonlyMap<string, string>;
  /** True if the worker pops jobs, so that each push can be delivered only once. */
  readonly isPopping: boolean;
  changesSince(job: string): readonly ListChange[];
}

export interface Finding {
  readonly job: string;
  readonly reason: Reason;
  readonly detail: string;
}

/** Jobs are pushed in the order of their names. A job that is put back goes to the front. */
function isNextInLine(job: string, pop: Pop, { firstPops }: Wire): boolean {
  return [...firstPops].every(([other, { sentMs, endedMs }]) =>
    other <= job ? sentMs <= pop.endedMs : endedMs >= pop.sentMs || firstPops.has(job),
  );
}

export function explain(evidence: Evidence): Finding[] {
  const { notes, wire, stored, isPopping } = evidence;
  const pops = new Set(wire.unansweredPops);
  const pushes = (job: string) => wire.pushes.get(job) ?? 0;
  const returns = (job: string) => wire.returns.get(job) ?? 0;
  const deliveries = (job: string) => wire.deliveries.get(job) ?? 0;
  const finding = (job: string, reason: Reason, more = ""): Finding => ({
    job,
    reason,
    detail: `sent ${pushes(job)}, put back ${returns(job)}, delivered ${deliveries(job)}${more}`,
  });
  const explainRepeat = (job: string, runs: number): Finding => {
    if (pushes(job) >= runs) return finding(job, "twice: sent again by the producer");
    if (pushes(job) + returns(job) >= runs) return finding(job, "twice: put back by the worker");
    const isRedelivered = !isPopping && deliveries(job) >= runs;
    return finding(job, isRedelivered ? "twice: delivered again" : "twice: unexplained");
  };
  const explainAbsence = (job: string): Finding => {
    if (stored.has(job)) return finding(job, "not run: still stored", `, in ${stored.get(job)}`);
    if (deliveries(job) > returns(job)) return finding(job, "not run: dropped by the worker");
    const changes = evidence.changesSince(job);
    if (changes.length === 0) return finding(job, "not run: lost by dkv", ", no push in the log");
    for (const pop of pops) {
      const change = changes.findLast(
        ({ clockMs }) => pop.sentMs - CLOCK_SLACK_MS <= clockMs && clockMs <= pop.endedMs,
      );
      if (change === undefined || !isNextInLine(job, pop, wire)) continue;
      pops.delete(pop);
      return finding(job, "not run: popped, not answered", `, by frame ${change.index}`);
    }
    return finding(job, "not run: lost by dkv", ", without a BRPOP");
  };
  const repeated = [...notes.runs].filter(([, runs]) => runs > 1);
  return [
    ...repeated.map(([job, runs]) => explainRepeat(job, runs)),
    ...notes.answered.filter((job) => !notes.runs.has(job)).map(explainAbsence),
  ];
}
