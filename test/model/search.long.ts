/** The model of search against a server by itself: through flushes, a kill, eviction and a restore. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../support/managed-dkv.ts";
import { compareSearches, SearchModel } from "./search-model.ts";
import { MODEL_MS_MAX, modelRuns, withKilledServer } from "./subject.ts";

const FLAGS = ["--maxmemory", "512mb", "--engine-segment-bytes", "1mb", "--appendfsync", "no"];

async function evictDocuments(model: SearchModel): Promise<void> {
  const random = new SimRandom(1);
  const count = async () => ((await model.send([["KEYS", "d:*"]]))[0] as string[]).length;
  const before = await count();
  const value = Buffer.from(random.bytes(30_000)).toString("latin1");
  expect(
    await model.send([["CONFIG", "SET", "maxmemory-policy", "allkeys-random", "max-data", "16mb"]]),
  ).toEqual(["OK"]);
  await until("documents are evicted", async () => {
    await model.send(Array.from({ length: 50 }, () => ["SET", `filler:${random.next()}`, value]));
    return (await count()) < 0.9 * before;
  });
}

test(
  "random queries equal a scan, through a kill and eviction",
  () =>
    withKilledServer(FLAGS, async (subject) => {
      const model = await compareSearches(subject, modelRuns(8));
      await evictDocuments(model);
      await model.compare();
    }),
  MODEL_MS_MAX,
);

test(
  "a restored backup has its indexes",
  async () => {
    const repository = mkdtempSync(`${tmpdir()}/dkv-search-backup-`);
    const original = await ManagedDkv.start([...FLAGS, "--backup-to", repository]);
    const restored = ManagedDkv.prepare(FLAGS);
    try {
      const first = new SearchModel(original);
      await first.begin();
      expect(await first.send([["SAVE"]])).toEqual(["OK"]);
      expect(await original.terminate()).toBe(0);
      expect(await runDkv(["restore", repository, "--dir", restored.directory])).toMatchObject({
        exitCode: 0,
      });
      await restored.restart();
      const model = new SearchModel(restored);
      await model.write();
      await model.compare();
    } finally {
      await original.dispose();
      await restored.dispose();
      rmSync(repository, { recursive: true });
    }
  },
  MODEL_MS_MAX,
);
