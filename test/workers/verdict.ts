/**
 * Explains each job that did not run exactly once, from the programs' notes, the wire, and dkv's keys and log.
 *
 * A job counts as lost by dkv unless there is evidence of something else. For "popped, not answered" both of these must hold:
 * the log that survived the failover has the push and a later removal, and a BRPOP that was under way at the time of that
 * removal got no reply. One such BRPOP explains one job.
 */
import type { Notes } from "./queues.ts";
import type { Removal } from "./stored-jobs.ts";
import type { Wire } from "./wire-tap.ts";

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
  removalOf(job: string): Removal | undefined;
}

export interface Finding {
  readonly job: string;
  readonly reason: Reason;
  readonly detail: string;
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
    const removal = evidence.removalOf(job);
    if (removal === undefined) return finding(job, "not run: lost by dkv", ", no pop in the log");
    const { index, clockMs } = removal;
    const pop = [...pops].find(
      ({ sentMs, endedMs }) => sentMs - CLOCK_SLACK_MS <= clockMs && clockMs <= endedMs,
    );
    const removed = `, removed by frame ${index}`;
    if (pop === undefined)
      return finding(job, "not run: lost by dkv", `${removed} without a BRPOP`);
    pops.delete(pop);
    const ended = `, ${pop.endedMs - clockMs} ms before the connection of a BRPOP ended`;
    return finding(job, "not run: popped, not answered", removed + ended);
  };
  const repeated = [...notes.runs].filter(([, runs]) => runs > 1);
  return [
    ...repeated.map(([job, runs]) => explainRepeat(job, runs)),
    ...notes.answered.filter((job) => !notes.runs.has(job)).map(explainAbsence),
  ];
}
