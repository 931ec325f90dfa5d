/** The model of databases against a server by itself, through flushes, merges and kills. */
import { test } from "bun:test";
import { compareDatabases, DATABASE_FLAGS } from "./databases-model.ts";
import { HAS_REDIS, MODEL_MS_MAX, withKilledServer } from "./subject.ts";

test.skipIf(!HAS_REDIS)(
  "dkv keeps databases apart as redis-server does",
  () => withKilledServer([...DATABASE_FLAGS, "--appendfsync", "no"], compareDatabases),
  MODEL_MS_MAX,
);
