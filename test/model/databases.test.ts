/**
 * Random commands in several databases of dkv and of redis-server 7.0, through flushes, merges and kills: every reply must be the
 * same. DKV_MODEL_RUNS: 25 commands each (default 40). DKV_MODEL_SEED: the seed; a failure prints its own.
 */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { SimRandom } from "../sim/random.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { runDkv } from "../support/managed-dkv.ts";
import { askText, askValue, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import { redisCommand, startServer } from "../support/server-process.ts";

const COMMANDS = 25 * Number(process.env["DKV_MODEL_RUNS"] ?? 40);
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const COMMANDS_PER_KILL = 1000;
const TIMEOUT_MS = 3_600_000;
const DATABASES = ["0", "1", "2", "15", "16", "17", "255"];

const random = new SimRandom(SEED);
const database = () => random.pick(DATABASES);
const key = () => `k${random.below(random.pick([4, 400]))}`;
const value = (bytes: number) => `${random.below(1e9)}`.padEnd(bytes, "x");
const rarely = (words: () => string[], once: number) => () =>
  random.below(once) === 0 ? words() : ["GETRANGE", key(), "0", "11"];

const OPERATIONS: readonly (() => string[])[] = [
  () => ["SELECT", database()],
  () => ["MSET", ...Array.from({ length: 40 }, () => [key(), value(1500)]).flat()],
  () => ["SET", key(), value(40_000)],
  () => ["DEL", key(), key()],
  () => ["RPUSH", "list", ...Array.from({ length: 10 }, () => value(200))],
  () => ["LINDEX", "list", `${random.below(60)}`],
  () => ["MOVE", random.pick([key(), "list"]), database()],
  () => ["COPY", key(), key(), "DB", database(), "REPLACE"],
  rarely(() => ["DBSIZE"], 4),
  rarely(() => ["SWAPDB", database(), database()], 4),
  rarely(() => ["FLUSHDB"], 15),
  rarely(() => ["FLUSHALL"], 300),
];

function nextCommands(): string[][] {
  const one = () => random.pick(OPERATIONS)();
  if (random.below(10) === 0) return [["MULTI"], one(), one(), one(), one(), ["EXEC"]];
  if (random.below(300) > 0) return [one()];
  const target = database();
  return [
    ["SET", "large", value(1_200_000)],
    ["MOVE", "large", target],
    ["SELECT", target],
    ["BITCOUNT", "large"],
  ];
}

async function contents(connection: RawConnection): Promise<ReplyValue[]> {
  const all: ReplyValue[] = [];
  for (const each of DATABASES) {
    await askValue(connection, "SELECT", each);
    const keys = ((await askValue(connection, "KEYS", "*")) as string[]).sort();
    const some = (await askValue(connection, "RANDOMKEY")) as string;
    all.push(keys, `${keys.includes(some)}`, await askValue(connection, "DBSIZE"));
  }
  return all;
}

test.skipIf(Bun.which("redis-server") === null)(
  "dkv keeps databases apart as redis-server does",
  async () => {
    const root = mkdtempSync(`${tmpdir()}/dkv-databases-`);
    const options = {
      directory: `${root}/data`,
      arguments: ["--databases", "300", "--appendfsync", "no"],
    };
    const peer = await startServer((port, dir) => [
      ...redisCommand(port, dir),
      "--databases",
      "300",
    ]);
    let server = await DkvProcess.start(options);
    try {
      const redis = await RawConnection.open(peer.port);
      let dkv = await RawConnection.open(server.port);
      const compare = async (
        name: string,
        ask: (connection: RawConnection) => Promise<unknown>,
      ) => {
        const [actual, expected] = await Promise.all([ask(dkv), ask(redis)]);
        expect(actual, `seed ${SEED}: ${name}`).toEqual(expected);
      };
      for (let count = 1; count <= COMMANDS; count++) {
        for (const words of nextCommands())
          await compare(`${words[0]}, command ${count}`, (each) => askValue(each, ...words));
        if (count % COMMANDS_PER_KILL !== 0) continue;
        await server.kill();
        server = await DkvProcess.start(options);
        dkv = await RawConnection.open(server.port);
        await compare("after a kill", contents);
      }
      expect(await askText(dkv, "SELECT", "256")).toContain("at most 256 databases");
      await server.kill();
      expect(await runDkv(["check", options.directory])).toMatchObject({ exitCode: 0 });
    } finally {
      await Promise.all([server.kill(), peer.stop()]);
      rmSync(root, { recursive: true });
    }
  },
  TIMEOUT_MS,
);
