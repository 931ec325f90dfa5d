/** The model of streams against a server by itself, through flushes, merges and kills. */
import { test } from "bun:test";
import { restartOperations } from "./stream-operations.ts";
import { compareStreams, STREAM_FLAGS } from "./streams-model.ts";
import { HAS_REDIS, MODEL_MS_MAX, withKilledServer } from "./subject.ts";

restartOperations();

test.skipIf(!HAS_REDIS)(
  "dkv answers random stream commands as redis-server does",
  () => withKilledServer([...STREAM_FLAGS, "--appendfsync", "no"], compareStreams),
  MODEL_MS_MAX,
);
