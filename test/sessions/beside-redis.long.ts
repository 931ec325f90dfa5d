/**
 * Any node of a plain cluster is the same Redis: random sessions with the state of connections, beside redis-server 7.0.
 * DKV_SESSIONS: their number (default 4). DKV_MODEL_SEED: the first seed; a failure prints its own.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PlainCluster } from "../support/plain-cluster.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../support/server-process.ts";
import { TwinServers } from "./twin-session.ts";

const SESSIONS = Number(process.env["DKV_SESSIONS"] ?? 4);
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const STEPS = 80;
/** One session in so many ends by `timeout`, which takes seconds. */
const IDLE_EVERY = 20;
const TIMEOUT_MS = 3_600_000;
/** Node 0 is the writer. All clients are at one replica, or spread as by a balancer. */
const PLACES = [[1], [0, 1, 2]];

let cluster: PlainCluster;
let redis: ServerProcess;

describe("a plain cluster", () => {
  beforeAll(async () => {
    const quick = (port: number, directory: string) => [
      ...redisCommand(port, directory),
      "--hz",
      "100",
    ];
    [cluster, redis] = await Promise.all([PlainCluster.start(AS_REDIS_70), startServer(quick)]);
  }, TIMEOUT_MS);
  afterAll(() => Promise.all([cluster.stop(), redis.stop()]));

  test(
    "answers random sessions at any node as redis-server does",
    async () => {
      const servers = new TwinServers(
        redis.port,
        cluster.nodes.map(({ port }) => port),
      );
      for (let seed = SEED; seed < SEED + SESSIONS; seed++)
        await servers.play(seed, STEPS, PLACES[seed % 2]!, seed % IDLE_EVERY === 2);
      const seen = [...servers.seen].join("\n");
      const samples = ["$invalidate", "message $", "+QUEUED", "+RESET", '] "'];
      expect(samples.filter((sample) => !seen.includes(sample))).toEqual([]);
    },
    TIMEOUT_MS,
  );

  test("counts no reads of a replica's client as uses after CLIENT NO-TOUCH", async () => {
    const reads = Array.from({ length: 3 }, () => ["GET", "quiet"]);
    const frequency = ["OBJECT", "FREQ", "quiet"];
    const set = "CONFIG SET maxmemory-policy volatile-lfu lfu-log-factor 0 lfu-decay-time 0";
    await cluster.replica.pipeline([set.split(" "), ["SET", "quiet", "v"]]);
    const replies = await cluster.replica.pipeline([
      frequency,
      ["CLIENT", "NO-TOUCH", "ON"],
      ...reads,
      frequency,
      ["CLIENT", "NO-TOUCH", "OFF"],
      ...reads,
      frequency,
    ]);
    const [before, untouched, touched] = replies.filter((reply) => typeof reply === "number");
    expect(untouched).toBe(before!);
    expect(touched).toBeGreaterThan(before!);
  });

  test(
    "keeps what CONFIG SET at a replica has changed through a failover and a restart",
    async () => {
      expect(await cluster.replica.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")).toBe(
        "OK",
      );
      await cluster.failOver();
      for (const node of cluster.nodes) {
        await node.ask("SET", "page", "x");
        expect(await node.ask("OBJECT", "FREQ", "page")).toBeNumber();
        expect(await node.ask("CONFIG", "GET", "maxmemory-policy")).toEqual([
          "maxmemory-policy",
          "allkeys-lfu",
        ]);
      }
    },
    TIMEOUT_MS,
  );
});
