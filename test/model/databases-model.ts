/**
 * Random commands in several databases of dkv and of redis-server 7.0, through flushes, merges and kills: every reply must be the
 * same. DKV_MODEL_RUNS: 25 commands each (default 40). DKV_MODEL_SEED: the seed; a failure prints its own.
 */
import { expect } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { askText, askValue, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import { modelRuns, type Subject, withRedis } from "./subject.ts";

const COMMANDS_PER_RUN = 25;
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const COMMANDS_PER_KILL = 1000;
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

export const DATABASE_FLAGS = ["--databases", "300"];

/** REQUIRES: the subject is empty, and has DATABASE_FLAGS. */
export function compareDatabases(subject: Subject, runs = modelRuns(40)): Promise<void> {
  const commands = COMMANDS_PER_RUN * runs;
  return withRedis(DATABASE_FLAGS, async (redisPort) => {
    const redis = await RawConnection.open(redisPort);
    let dkv = await RawConnection.open(subject.port);
    const compare = async (name: string, ask: (connection: RawConnection) => Promise<unknown>) => {
      const [actual, expected] = await Promise.all([ask(dkv), ask(redis)]);
      expect(actual, `seed ${SEED}: ${name}`).toEqual(expected);
    };
    for (let count = 1; count <= commands; count++) {
      for (const words of nextCommands())
        await compare(`${words[0]}, command ${count}`, (each) => askValue(each, ...words));
      if (count % COMMANDS_PER_KILL !== 0 && count < commands) continue;
      await subject.crash();
      dkv = await RawConnection.open(subject.port);
      await compare("after a kill", contents);
    }
    expect(await askText(dkv, "SELECT", "256")).toContain("at most 256 databases");
  });
}
