/** HyperLogLogs, and bitmaps of several chunks, have the replies and the bytes of redis-server. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { CHUNK_BYTES } from "../../../src/base/record/record.ts";
import { seededRandom } from "../../lsm/table-support.ts";
import { DKV } from "../../support/dkv-program.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";

let servers: ServerProcess[] = [];
let connections: RawConnection[] = [];

async function expectSame(...request: (string | number)[]): Promise<void> {
  const words = request.map(String);
  const [own, other] = await Promise.all(connections.map((each) => askValue(each, ...words)));
  expect(own, words.join(" ").slice(0, 80)).toEqual(other);
}

const noise = (random: (bound: number) => number, length: number): string =>
  Buffer.from(Array.from({ length }, () => random(256))).toString("latin1");

describe.skipIf(Bun.which("redis-server") === null)("beside Redis", () => {
  beforeAll(async () => {
    servers = await Promise.all([
      startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir]),
      startServer(redisCommand),
    ]);
    connections = await Promise.all(servers.map(({ port }) => RawConnection.open(port)));
  }, 60_000);

  afterAll(() => Promise.all(servers.map((server) => server.stop())));

  test.each([3, 400, 1500])(
    "HyperLogLogs are equal after each PFADD of %d, and each PFMERGE",
    async (count) => {
      const random = seededRandom(count);
      await expectSame("FLUSHALL");
      await expectSame("PFADD", "a", noise(random, 70_001));
      for (const key of "ababab") {
        await expectSame(
          "PFADD",
          key,
          ...Array.from({ length: count }, () => noise(random, random(30))),
        );
        await expectSame("DEL", "new");
        await expectSame("PFMERGE", "new", "a", "b");
        await expectSame("PFMERGE", "old", key);
        await expectSame("PFCOUNT", "a", "b");
        await expectSame("MGET", key, "new", "old");
        // Redis's PFCOUNT of one key changes the value.
        await expectSame("COPY", key, "counted", "REPLACE");
        await expectSame("PFCOUNT", "counted");
        await expectSame("PFCOUNT", "counted");
      }
    },
  );

  test("a sparse HyperLogLog may be longer than a dense one", async () => {
    await expectSame("SET", "long", `HYLL\x01${"\0".repeat(10)}\x80${"\0\x84".repeat(8192)}`);
    await expectSame("PFCOUNT", "long");
  });

  test("BITOP is equal for sources of any length, in any order", async () => {
    const random = seededRandom(3);
    const lengths = [0, 1, 17, 300, CHUNK_BYTES, CHUNK_BYTES + 1];
    for (const length of lengths) await expectSame("SET", length, noise(random, length));
    const keys = [...lengths, "absent", "result"];
    for (let run = 0; run < 90; run++) {
      const sources = Array.from({ length: 1 + random(3) }, () => keys[random(keys.length)]!);
      await expectSame("BITOP", ["AND", "OR", "XOR"][run % 3]!, "result", ...sources);
      await expectSame("GET", "result");
    }
  });

  test("BITPOS is equal before and after the bytes that need no job", async () => {
    for (const chunk of [40, 5, 4, 1])
      for (const offset of [0, -1]) {
        await expectSame("SETBIT", "far", chunk * CHUNK_BYTES * 8 + offset, 1);
        for (const start of [0, 7]) await expectSame("BITPOS", "far", 1, start);
      }
  });

  test.each([0, 1])(
    "bitmaps of mostly %d are equal across whole, short and absent chunks",
    async (bit) => {
      const random = seededRandom(bit);
      const nearBorder = () => Math.max(0, random(6) * CHUNK_BYTES + random(80) - 40);
      await expectSame("MSET", "a", "\xff".repeat(bit * 3 * CHUNK_BYTES), "b", "b");
      for (const operation of ["AND", "OR", "XOR", "AND", "OR", "XOR"]) {
        for (const key of "ab") await expectSame("SETRANGE", key, nearBorder(), noise(random, 9));
        await expectSame("BITOP", operation, "c", "a", "b");
        await expectSame("BITOP", "NOT", "d", "a");
        await expectSame("MGET", "c", "d");
        for (const key of "aaaabbcd") {
          const range = [0, 1].map(() => nearBorder() * 8 + random(8)).sort((x, y) => x - y);
          await expectSame("BITCOUNT", key, ...range, "BIT");
          for (const wanted of [0, 1]) await expectSame("BITPOS", key, wanted, ...range, "BIT");
        }
      }
    },
  );
});
