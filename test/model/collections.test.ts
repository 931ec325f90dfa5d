/** The model of collections against a server by itself. Then `dkv check` reads the directory. */

import { expect, test } from "bun:test";
import { check } from "../store/check/check-support.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import {
  compareCollections,
  compareInScanOrder,
  compareLongMembers,
  SEED,
} from "./collections-model.ts";
import { HAS_REDIS, MODEL_MS_MAX } from "./subject.ts";

async function withServer(action: (port: number) => Promise<void>): Promise<void> {
  const dkv = await ManagedDkv.start([
    "--maxmemory",
    "256mb",
    "--appendfsync",
    "no",
    ...AS_REDIS_70,
  ]);
  try {
    await action(dkv.port);
    await dkv.terminate();
    expect(check(dkv.directory).damage, `seed ${SEED}`).toEqual([]);
  } finally {
    await dkv.dispose();
  }
}

test.skipIf(!HAS_REDIS)(
  "dkv answers random commands on collections as redis-server does",
  () => withServer(compareCollections),
  MODEL_MS_MAX,
);

test.skipIf(!HAS_REDIS)(
  "dkv answers as redis-server does while collections change in the order of their scan",
  () => withServer(compareInScanOrder),
  MODEL_MS_MAX,
);

test.skipIf(!HAS_REDIS)(
  "dkv answers as redis-server does to all commands on long members of sorted sets",
  () => withServer(compareLongMembers),
  MODEL_MS_MAX,
);
