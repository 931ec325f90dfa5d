/**
 * The model of commands against a server by itself. That runs on segments so small, and reads tables so asynchronously, that
 * the commands meet flushes, merges and waits.
 */

import { test } from "bun:test";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import { compareCommands } from "./commands-model.ts";
import { HAS_REDIS, MODEL_MS_MAX } from "./subject.ts";

const WHY_SKIPPED = HAS_REDIS ? "" : " (skipped: there is no redis-server to compare with)";
const TINY_ENGINE = [
  ..."--maxmemory 512mb --appendfsync no --engine-segment-bytes 1mb --engine-segment-pool-percent 1".split(
    " ",
  ),
  ..."--engine-block-cache-percent 1 --engine-table-bytes 1mb --engine-level-base-bytes 1mb".split(
    " ",
  ),
  ..."--engine-level0-trigger 2 --engine-block-bytes 1kb --engine-slow-read-micros 1".split(" "),
];

test.skipIf(!HAS_REDIS)(
  `dkv answers random commands as redis-server does${WHY_SKIPPED}`,
  async () => {
    const dkv = await ManagedDkv.start([...TINY_ENGINE, ...AS_REDIS_70]);
    await compareCommands(dkv.port).finally(() => dkv.dispose());
  },
  MODEL_MS_MAX,
);
