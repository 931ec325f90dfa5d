/**
 * Random programs in dkv and in redis-server 7.0: every reply must be the same bytes.
 * DKV_LUA_PROGRAMS: how many (default 5,000), and a hundredth as many on large values. DKV_LUA_SEED: the seed (default 1).
 */
import { expect, test } from "bun:test";
import { SimRandom } from "../../sim/random.ts";
import { DKV } from "../../support/dkv-program.ts";
import { askText, askValue, encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import { AS_REDIS_70, redisCommand, startServer } from "../../support/server-process.ts";
import { CONTENTS, FILL, randomLargeProgram } from "./random-large-programs.ts";
import { randomProgram } from "./random-programs.ts";

const PROGRAMS = Number(process.env["DKV_LUA_PROGRAMS"] ?? 5000);
const SEED = Number(process.env["DKV_LUA_SEED"] ?? 1);
const BATCH_PROGRAMS = 500;
const SHOWN_MAX = 20;
const TIMEOUT_MS = 3_600_000;

async function repliesTo(
  connection: RawConnection,
  requests: Buffer,
  protocol: number,
): Promise<string[]> {
  await askText(connection, "HELLO", `${protocol}`);
  connection.send(requests);
  const replies: string[] = [];
  while (replies.length < BATCH_PROGRAMS)
    replies.push(Buffer.from((await connection.reply()) ?? "(closed)").toString("latin1"));
  return replies;
}

test.skipIf(Bun.which("redis-server") === null)(
  "dkv answers random Lua programs as redis-server does",
  async () => {
    const servers = await Promise.all([
      startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir, ...AS_REDIS_70]),
      startServer(redisCommand),
    ]);
    try {
      const connections = await Promise.all(servers.map(({ port }) => RawConnection.open(port)));
      const random = new SimRandom(SEED);
      const differences: string[] = [];
      let errors = 0;
      for (
        let count = 0;
        count < PROGRAMS && differences.length < SHOWN_MAX;
        count += BATCH_PROGRAMS
      ) {
        const programs = Array.from({ length: BATCH_PROGRAMS }, () => randomProgram(random));
        const requests = Buffer.concat(
          programs.map((program) => encodeRequest(["EVAL", program, "1", "key", "12"])),
        );
        const protocol = random.between(2, 3);
        const [dkv, redis] = await Promise.all(
          connections.map((each) => repliesTo(each, requests, protocol)),
        );
        for (const [at, program] of programs.entries()) {
          if (redis![at]!.startsWith("-")) errors++;
          if (dkv![at] !== redis![at])
            differences.push(
              JSON.stringify({ seed: SEED, program, dkv: dkv![at], redis: redis![at] }),
            );
        }
        if (count % 50_000 === 0 && count > 0)
          console.log(`${count} programs, ${differences.length} differences`);
        // redis-server keeps every script.
        await askText(connections[1]!, "SCRIPT", "FLUSH");
      }
      expect(differences.slice(0, SHOWN_MAX).join("\n")).toBe("");
      // Programs that fail early would compare little.
      expect(errors).toBeLessThan(PROGRAMS / 3);
    } finally {
      await Promise.all(servers.map((server) => server.stop()));
    }
  },
  TIMEOUT_MS,
);

test.skipIf(Bun.which("redis-server") === null)(
  "programs that choose their calls on large values by TIME and by chance do what redis-server does with the same choices",
  async () => {
    const servers = await Promise.all([
      startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir, ...AS_REDIS_70]),
      startServer(redisCommand),
    ]);
    try {
      const dkv = await RawConnection.open(servers[0].port);
      const redis = await RawConnection.open(servers[1].port);
      const askBoth = (script: string) =>
        Promise.all([dkv, redis].map((each) => askValue(each, "EVAL", script, "0")));
      const random = new SimRandom(SEED);
      for (let count = 0; count < PROGRAMS / 100; count++) {
        if (count % 10 === 0) for (const fill of FILL) expect(await askBoth(fill)).toEqual([1, 1]);
        const program = randomLargeProgram(random);
        const reply = await askValue(dkv, "EVAL", program, "0");
        const label = JSON.stringify({ seed: SEED, program, reply });
        expect(reply, label).toBeArray();
        const [choices] = reply as [number[]];
        expect(reply, label).toEqual(
          await askValue(redis, "EVAL", program, "0", ...choices.map(String)),
        );
        const [contents, expected] = await askBoth(CONTENTS);
        expect(contents, label).toBeArray();
        expect(contents, label).toEqual(expected!);
      }
    } finally {
      await Promise.all(servers.map((server) => server.stop()));
    }
  },
  TIMEOUT_MS,
);
