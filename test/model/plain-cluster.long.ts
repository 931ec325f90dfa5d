/**
 * The models through a replica of a plain cluster. Where a model kills its server, another node becomes the writer.
 *
 * DKV_MODEL_RUNS: as in each model (default 10). With more, collections also change in the order of their scan.
 */

import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { PlainCluster } from "../support/plain-cluster.ts";
import { AS_REDIS_70 } from "../support/server-process.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { compareCollections, compareInScanOrder } from "./collections-model.ts";
import { compareCommands } from "./commands-model.ts";
import { compareDatabases, DATABASE_FLAGS } from "./databases-model.ts";
import { compareDocuments } from "./json-run.ts";
import { compareSearches } from "./search-model.ts";
import { compareSeries } from "./series-model.ts";
import { compareStreams, STREAM_FLAGS } from "./streams-model.ts";
import { HAS_REDIS, MODEL_MS_MAX, modelRuns, type Subject } from "./subject.ts";

const USUAL_RUNS = 10;
const RUNS = modelRuns(USUAL_RUNS);
const IS_CAMPAIGN = RUNS > USUAL_RUNS;
const START_MS_MAX = 150_000;
const why = HAS_REDIS ? whyNoZookeeper() : "there is no redis-server to compare with";
if (why !== "") console.warn(`skipped: the models through a replica: ${why}`);

describe.skipIf(why !== "")("a replica of a plain cluster answers as redis-server does", () => {
  let cluster: PlainCluster;
  const replica: Subject = {
    get port() {
      return cluster.replica.port;
    },
    crash: () => cluster.failOver(),
  };
  beforeAll(async () => {
    cluster = await PlainCluster.start([...DATABASE_FLAGS, ...STREAM_FLAGS, ...AS_REDIS_70]);
  }, START_MS_MAX);
  afterAll(() => cluster?.stop());
  beforeEach(async () => expect(await cluster.replica.ask("FLUSHALL")).toBe("OK"));

  test("random commands", () => compareCommands(replica.port, RUNS), MODEL_MS_MAX);
  test("streams", () => compareStreams(replica, RUNS), MODEL_MS_MAX);
  test("JSON, by its model", () => compareDocuments(replica, 3 * RUNS), MODEL_MS_MAX);
  test("search, by its model", () => compareSearches(replica, Math.ceil(RUNS / 4)), MODEL_MS_MAX);
  test("time series, by their model", () => compareSeries(replica, RUNS), MODEL_MS_MAX);
  // CONFIG SET changes only the node that gets it, and OBJECT ENCODING follows the settings of the writer.
  test("collections", () => compareCollections(replica.port, RUNS, ["CONFIG"]), MODEL_MS_MAX);
  test("databases, also after a failover", () => compareDatabases(replica, RUNS), MODEL_MS_MAX);
  // Its smallest round writes tens of megabytes to three nodes.
  if (IS_CAMPAIGN)
    test(
      "collections in the order of their scan",
      () => compareInScanOrder(replica.port),
      MODEL_MS_MAX,
    );
});
