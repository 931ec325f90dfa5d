/** The model of time series against a server by itself, through flushes and kills. DKV_MODEL_RUNS: rounds of 60 commands. */
import { test } from "bun:test";
import { compareSeries } from "./series-model.ts";
import { MODEL_MS_MAX, modelRuns, withKilledServer } from "./subject.ts";

const FLAGS = ["--maxmemory", "512mb", "--engine-segment-bytes", "1mb", "--appendfsync", "no"];

test(
  "time series answer as sorted arrays do",
  () => withKilledServer(FLAGS, (subject) => compareSeries(subject, modelRuns(48))),
  MODEL_MS_MAX,
);
