/**
 * Random stream commands in dkv and in redis-server 7.0, through flushes and kills: every reply must be the same bytes, apart from
 * times and the sizes of Redis's radix tree. Each server also restores the other's DUMP.
 *
 * DKV_MODEL_RUNS: pipelines of 100 operations (default 40). DKV_MODEL_SEED: the seed; a failure prints its own.
 */
import { expect } from "bun:test";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { nextCommands, OPERATIONS, type Operation, oneOf, SEED } from "./stream-operations.ts";
import { modelRuns, type Subject, withRedis } from "./subject.ts";

const RUNS_PER_KILL = 25;

/** Redis 8.8 has these fields of XINFO STREAM, and Redis 7.4 does not. */
const LATER_FIELD = /\$\d+\r\nnacked-count\r\n:\d+\r\n/g;

const withoutTimes = (reply: string) =>
  reply
    .replace(LATER_FIELD, "")
    .replace(/[*%]\d+(?=\r\n\$6\r\nlength|\r\n\$4\r\nname\r\n.*\r\n.*\r\n\$17)/g, "")
    .replace(/(idle|inactive|seen-time|active-time|radix-tree-\w+)\r\n:\d+/g, "$1")
    .replace(/(\*[34]\r\n\$\d+\r\n\d+-\d+\r\n(?:\$\d+\r\n.*\r\n)?):\d+(?=\r\n:)/g, "$1");

/** The entries of XREADGROUP … CLAIM without their idle times, and without the order that follows from those. */
const claimedEntries = (reply: string) =>
  reply
    .replace(/\r\n:\d+(?=\r\n:)/g, "")
    .split(/(?=\*4\r\n\$\d+\r\n\d+-\d+\r\n\*)/)
    .sort()
    .join("");

export async function exchange(connection: RawConnection, commands: string[][]): Promise<string[]> {
  connection.send(Buffer.concat(commands.map(encodeRequest)));
  const replies: string[] = [];
  while (replies.length < commands.length)
    replies.push(Buffer.from((await connection.reply())!).toString("latin1"));
  return replies;
}

async function compare(pair: RawConnection[], commands: string[][]): Promise<void> {
  const [actual, expected] = await Promise.all(pair.map((each) => exchange(each, commands)));
  for (const [index, words] of commands.entries()) {
    if (actual![index] === expected![index]) continue;
    const name = `seed ${SEED}: ${words.map((word) => word.slice(0, 50)).join(" ")}`;
    const comparable = words.includes("CLAIM") ? claimedEntries : withoutTimes;
    expect(comparable(actual![index]!), name).toBe(comparable(expected![index]!));
  }
}

async function swapDumps(pair: RawConnection[]): Promise<void> {
  const dumps = await Promise.all(pair.map((each) => exchange(each, [["DUMP", "a"]])));
  for (const [index, [bulk]] of dumps.entries()) {
    const payload = bulk!.slice(bulk!.indexOf("\n") + 1, -2);
    expect(await exchange(pair[1 - index]!, [["RESTORE", "b", "0", payload, "REPLACE"]])).toEqual([
      "+OK\r\n",
    ]);
  }
  await compare(
    pair,
    ["a", "b"].map((name) => ["XINFO", "STREAM", name, "FULL", "COUNT", "0"]),
  );
  // Pending entries would pile up for ever.
  await compare(pair, [["DEL", oneOf("a", "b", "c")]]);
}

/** A unit has room for the RESTORE of a long stream. */
export const STREAM_FLAGS = ["--maxmemory", "512mb", "--engine-segment-bytes", "32mb"];

/** REQUIRES: the subject is empty, and has STREAM_FLAGS. */
export async function compareOperations(
  subject: Subject,
  redisPort: number,
  operations: readonly Operation[],
  runs: number,
  afterKill: (pair: RawConnection[]) => Promise<void> = (pair) => compare(pair, [["DEL", "a"]]),
): Promise<void> {
  const pair = await Promise.all([subject.port, redisPort].map((port) => RawConnection.open(port)));
  for (let run = 1; run <= runs; run++) {
    const hello = ["HELLO", oneOf("2", "3")];
    if (run % RUNS_PER_KILL === 0) {
      await subject.crash();
      pair[0] = await RawConnection.open(subject.port);
    }
    await Promise.all(pair.map((each) => exchange(each, [hello])));
    await compare(pair, Array.from({ length: 100 }, () => nextCommands(operations)).flat());
    if (run % RUNS_PER_KILL === 0) await afterKill(pair);
  }
}

/** As compareOperations(), with the commands of Redis 7.0 and a server of its own. */
export function compareStreams(subject: Subject, runs = modelRuns(15)): Promise<void> {
  return withRedis(["--sanitize-dump-payload", "yes"], (redisPort) =>
    compareOperations(subject, redisPort, OPERATIONS, runs, swapDumps),
  );
}
