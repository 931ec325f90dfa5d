/** The model of JSON documents against a server by itself, through flushes and kills. */
import { test } from "bun:test";
import { compareDocuments } from "./json-run.ts";
import { MODEL_MS_MAX, modelRuns, withKilledServer } from "./subject.ts";

const FLAGS = ["--maxmemory", "512mb", "--engine-segment-bytes", "1mb", "--appendfsync", "no"];

test(
  "dkv answers random JSON commands as a plain model does",
  () => withKilledServer(FLAGS, (subject) => compareDocuments(subject, modelRuns(60))),
  MODEL_MS_MAX,
);
