/** Vector sets beside Redis 8.8: the model, equal replies to random requests, and each way in and out. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import {
  blobOf,
  filterRequests,
  QUANTIZATIONS,
  VectorSetModel,
} from "../model/vector-set-model.ts";
import { SimRandom } from "../sim/random.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import type { ServerProcess } from "../support/server-process.ts";
import { expectEqual, runToolHere } from "../support/verify.ts";
import { PEERS, startPeer } from "./peers.ts";
import { askPort } from "./redis-cluster.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const NEWER = PEERS.filter(({ isValkey, major, minor }) => !isValkey && 100 * major + minor >= 808);
if (NEWER.length === 0) console.warn("skipped: vector sets need Redis 8.8");

let redis: ServerProcess;
let dkv: ManagedDkv;

/** Two texts of one double may differ in their last digit. */
const parsed = (reply: unknown) =>
  Array.isArray(reply) ? reply.map((each) => Number(each) || each) : reply;

async function expectSameReplies(requests: string[][]): Promise<void> {
  const [theirs, ours] = [await askAll(redis.port, requests), await askAll(dkv.port, requests)];
  const differences = requests.flatMap((request, at) =>
    Bun.deepEquals(parsed(ours[at]), parsed(theirs[at]))
      ? []
      : [JSON.stringify([requests[at - 1], request, ours[at], theirs[at]])],
  );
  expect(differences.slice(0, 10)).toEqual([]);
}

function vectorRequests(quantization: string, dimensions: number, reduction: string[]): string[][] {
  const model = new VectorSetModel(new SimRandom(SEED), "Q8", dimensions);
  // The sums of longer vectors depend on Redis's processor.
  const scores = dimensions < 16 || quantization === "BIN" ? ["WITHSCORES"] : [];
  return Array.from({ length: 30 }).flatMap(() => [
    ["DEL", "k"],
    ["VADD", "k", ...reduction, "FP32", blobOf(model.vector()), "a", quantization],
    ["VEMB", "k", "a", "RAW"],
    ["VEMB", "k", "a"],
    ["VSIM", "k", "ELE", "a", ...scores],
    ["VSIM", "k", "FP32", blobOf(model.vector()), ...scores],
  ]);
}

for (const peer of NEWER)
  describe(`${peer.name}, seed ${SEED}`, () => {
    beforeAll(async () => {
      redis = await startPeer(peer, ["--repl-diskless-sync-delay", "0"]);
      dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--loglevel", "warning"]);
    });
    beforeEach(() => expectSameReplies([["FLUSHALL"]]));
    afterAll(() => Promise.all([redis.stop(), dkv.dispose()]));

    test("Redis agrees with the model", () =>
      new VectorSetModel(new SimRandom(SEED)).live(redis.port));

    test("filters have the same results and errors", () =>
      expectSameReplies(filterRequests(new SimRandom(SEED), 10_000)));

    test.each([...QUANTIZATIONS])("vectors of %s have the same digits", async (quantization) => {
      for (const dimensions of [3, 7, 15, 70, 384])
        for (const reduction of [[], ["REDUCE", "3"]])
          await expectSameReplies(vectorRequests(quantization, dimensions, reduction));
    });

    test.each([...QUANTIZATIONS])(
      "Redis searches and changes a DUMP of %s",
      async (quantization) => {
        const model = new VectorSetModel(new SimRandom(SEED), quantization);
        for (const count of [1, 40, 3000]) {
          await model.write(dkv.port, count, 0);
          const payload = `${await askPort(dkv.port, "DUMP", model.key)}`;
          expect(await askPort(redis.port, "RESTORE", model.key, "0", payload, "REPLACE")).toBe(
            "OK",
          );
          await model.check(redis.port);
        }
        await expectEqual(dkv.port, redis.port);
        await model.write(redis.port, 1000, 0.5);
        await model.check(redis.port);
      },
    );

    test("sets come in by import, by --scan and by REPLICAOF", async () => {
      const model = new VectorSetModel(new SimRandom(SEED), "Q8", 300);
      const addReduced = (name: string) =>
        askPort(redis.port, "VADD", "reduced", "REDUCE", "9", "FP32", blobOf(model.vector()), name);
      await model.write(redis.port, 2500);
      await addReduced("first");
      for (const flags of [[], ["--scan"]]) {
        const words = ["import", `redis://127.0.0.1:${redis.port}`, "-p", `${dkv.port}`, ...flags];
        expect(await runToolHere(words)).toMatchObject({ status: 0 });
        await expectEqual(redis.port, dkv.port);
        await askPort(dkv.port, "FLUSHALL");
      }
      await askPort(dkv.port, "REPLICAOF", "127.0.0.1", `${redis.port}`);
      const arrived = (count: number) =>
        until("dkv follows", async () => (await askPort(dkv.port, "VCARD", "reduced")) === count);
      await arrived(1);
      // Redis 8.8 sends its replicas no VADD that replaces an element.
      model.replacedShare = 0;
      await model.write(redis.port, 500, 0.4);
      await addReduced("second");
      await arrived(2);
      await model.check(dkv.port);
      await expectEqual(redis.port, dkv.port);
    });
  });
