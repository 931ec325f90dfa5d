/**
 * Collections in dkv and in redis-server 7.0: both get the same random commands, and every reply must be the same bytes, but for the
 * order of hashes and sets and for −0 (docs/differences.md). Then `dkv check` reads the directory.
 *
 * DKV_MODEL_RUNS: 200 commands each (default 40). DKV_MODEL_SEED: the seed (default 1).
 */
import { expect, test } from "bun:test";
import { check } from "../check/check-support.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { decodeReply, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { redisCommand, startServer } from "../support/server-process.ts";
import { collectionCommands } from "./collections-commands.ts";

const COMMANDS = 200 * Number(process.env["DKV_MODEL_RUNS"] ?? 40);
const BATCH_COMMANDS = 1000;
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;
const UNORDERED = /^(HGETALL|HKEYS|HVALS|SMEMBERS|SINTER|SUNION|SDIFF|GEOSEARCH|GEORADIUS.*)$/;
/** Commands that choose at random, and the command that has Redis confirm dkv's choice. */
const CONFIRMED_BY: Record<string, string> = {
  SPOP: "SREM",
  SRANDMEMBER: "SMISMEMBER",
  HRANDFIELD: "HEXISTS",
  ZRANDMEMBER: "ZRANK",
};

async function askAll(connection: RawConnection, commands: string[][]): Promise<Buffer[]> {
  connection.send(Buffer.concat(commands.map(encodeRequest)));
  const replies: Buffer[] = [];
  while (replies.length < commands.length) replies.push(Buffer.from((await connection.reply())!));
  return replies;
}

const elementsOf = (reply: Buffer): unknown[] => [decodeReply(reply, 0)[0] ?? []].flat();

function forRedis(words: string[], reply: Buffer): string[] {
  const command = CONFIRMED_BY[words[0]!];
  const chosen = command === undefined ? [] : elementsOf(reply).map(String);
  return chosen.length === 0 ? words : [command!, words[1]!, ...chosen];
}

function isConfirmed(words: string[], reply: Buffer): boolean {
  const values = elementsOf(reply);
  if (words[0] === "ZRANK") return values.length === 1;
  return values.reduce((sum: number, each) => sum + Number(each), 0) === words.length - 2;
}

function comparable(command: string, reply: Buffer): string {
  if (!UNORDERED.test(command))
    return reply.toString("latin1").replaceAll("$2\r\n-0\r\n", "$$1\r\n0\r\n");
  const all = elementsOf(reply).map(String);
  const isValue = (index: number) => command === "HGETALL" && index % 2 === 1;
  return all
    .map((each, index) => (isValue(index) ? `${all[index - 1]}=${each}` : each))
    .sort()
    .join("\n");
}

/** Runs a batch on both servers, and returns the commands whose replies differ. */
async function differences(dkv: RawConnection, redis: RawConnection, commands: string[][]) {
  const ours = await askAll(dkv, commands);
  const asked = commands.map((words, at) => forRedis(words, ours[at]!));
  const theirs = await askAll(redis, asked);
  return commands.flatMap((words, at) => {
    const [our, their] = [ours[at]!, theirs[at]!];
    const isSame =
      asked[at] === words
        ? our.equals(their) || comparable(words[0]!, our) === comparable(words[0]!, their)
        : isConfirmed(asked[at]!, their);
    return isSame ? [] : [JSON.stringify({ at, words, dkv: `${our}`, redis: `${their}` })];
  });
}

test.skipIf(Bun.which("redis-server") === null)(
  "dkv answers random commands on collections as redis-server does",
  async () => {
    const [dkv, redis] = await Promise.all([
      ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "no"]),
      startServer(redisCommand),
    ]);
    try {
      const [ours, theirs] = [
        await RawConnection.open(dkv.port),
        await RawConnection.open(redis.port),
      ];
      const commands = collectionCommands(SEED);
      for (let done = 0; done < COMMANDS; done += BATCH_COMMANDS) {
        const next = Array.from({ length: BATCH_COMMANDS }, () => commands.next().value);
        expect(await differences(ours, theirs, next), `seed ${SEED}, after ${done}`).toEqual([]);
      }
      await dkv.terminate();
      expect(check(dkv.directory).damage, `seed ${SEED}`).toEqual([]);
    } finally {
      await Promise.all([dkv.dispose(), redis.stop()]);
    }
  },
  TIMEOUT_MS,
);
