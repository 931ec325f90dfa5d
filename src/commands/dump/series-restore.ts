/** Builds a time series of any size from Redis's format (rdb/series/rdb-series.ts), within a job. */

import type { SeriesPart } from "../../rdb/series/rdb-series.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { StagedParts } from "../../store/jobs/staged-parts.ts";
import type { Series } from "../../store/types/series/series.ts";

export function* buildSeries(
  job: Job,
  series: Series,
  parts: Iterable<SeriesPart>,
): Steps<{ save(expiry: number): void }> {
  const staged = new StagedParts(job);
  yield* staged.flush();
  let root: Buffer | undefined;
  for (const part of parts)
    yield () => {
      job.selectTarget();
      series.openStaged(job.stagedVersion, root);
      if (part.kind !== "samples") series.reshape(part.shape);
      else
        for (let at = 0; at < part.times.length; at++)
          series.samples.put(part.times[at]!, part.values[at]!);
      if (part.kind === "end") series.retention.noteImport();
      root = series.saveStaged();
    };
  return { save: (expiry) => staged.publish(root!, expiry) };
}
