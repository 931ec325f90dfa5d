/** The instruments of the latency benchmark see what they are there for. */
import { afterAll, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { PacedGenerator } from "../../bench/latency/generator.ts";
import { GrowingData } from "../../bench/latency/growing-data.ts";
import { latencyBudgets, rowsOf } from "../../bench/latency/latency-report.ts";
import { summarizeWaits } from "../../bench/latency/waits.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";

const REQUESTS = 100;
const generator = new PacedGenerator();
afterAll(() => generator.close());

/** Sends a GET each millisecond to a server that calls `answer` only when it has them all. */
async function runAgainst(answer: (socket: Bun.Socket) => unknown) {
  let requests = 0;
  using server = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      data(socket, chunk) {
        requests += chunk.toString().split("*").length - 1;
        if (requests === REQUESTS) answer(socket);
      },
    },
  });
  await generator.prepare({
    kind: "get",
    rate: 1000,
    seconds: REQUESTS / 1000,
    users: 1,
    connections: 1,
    seed: 1,
  });
  return await generator.run(server.port);
}

test("a stall counts in every request that was due during it, however the replies are cut", async () => {
  const replies = "*3\r\n$6\r\n-a\r\n-b\r\n$-1\r\n*1\r\n:-7\r\n".repeat(REQUESTS);
  const { requests, reads } = await runAgainst(async (socket) => {
    for (const letter of replies.slice(0, 40)) {
      socket.write(letter);
      await Bun.sleep(1);
    }
    socket.write(replies.slice(40));
  });
  expect(requests).toBe(REQUESTS);
  expect(reads[50]).toBeGreaterThan(49);
  expect(reads[100]).toBeGreaterThan(99);
});

test("an error reply or a closed connection fails a round", async () => {
  const refusals = "-OOM no room\r\n".repeat(REQUESTS);
  expect(await runAgainst((socket) => socket.write(refusals)).catch(String)).toMatch(
    "-OOM no room",
  );
  expect(await runAgainst((socket) => socket.end()).catch(String)).toMatch("closed a connection");
});

test("a percentile is the wait of that rank", () => {
  const waits = summarizeWaits(Float32Array.from({ length: 1000 }, (_, at) => 1000 - at));
  expect(waits).toMatchObject({ 50: 500, 99: 990, 99.9: 999, 100: 1000 });
});

test("the read-back counts each acknowledged write that is missing or changed, and no other", async () => {
  const server = await ManagedDkv.start(["--maxmemory", "256mb"]);
  const client = new Redis(server.port, "127.0.0.1");
  try {
    const data = new GrowingData(200);
    await Promise.all(Array.from({ length: 170 }, () => data.write(client)));
    expect(await data.countLost([client])).toBe(0);
    await client.setrange("batch:0:3", 900, "!");
    await client.lpop("batch:3");
    expect(await data.countLost([client])).toBe(2);
    await client.flushall();
    expect(await data.countLost([client])).toBe(170);
  } finally {
    client.disconnect();
    await server.dispose();
  }
}, 60_000);

test("the budget of a failover compares each round with its own later sample", () => {
  const sampleOf = (ms: number) => {
    const reads = summarizeWaits(Float32Array.of(ms));
    const counts = { requests: 1, seconds: 1, cpuMicros: 1, otherCores: 0 };
    return { ...counts, reads, writes: reads, lateness: reads };
  };
  const roundOf = (ms: number, laterMs: number) => ({ ...sampleOf(ms), later: sampleOf(laterMs) });
  const rows = rowsOf("failover", "dkv", [roundOf(4, 2), roundOf(8, 8), roundOf(9, 3)]);
  const check = latencyBudgets(rows, "dkv", []).find(({ what }) => what.endsWith("against later"));
  expect(check?.measured).toBe(2);
});
