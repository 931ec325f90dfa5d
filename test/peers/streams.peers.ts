/**
 * Streams beside each peer: dkv answers random commands as Redis 8.8 does, and a replay of what a peer writes to its AOF, which is
 * what it sends to replicas, leaves the peer's streams.
 *
 * DKV_MODEL_RUNS: pipelines of 100 operations (default 30). DKV_MODEL_SEED: the seed.
 */
import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import {
  LATER_OPERATIONS,
  LATER_REWRITTEN_OPERATIONS,
  nextCommands,
  OPERATIONS,
  REWRITTEN_OPERATIONS,
  SEED,
} from "../model/stream-operations.ts";
import { compareOperations, exchange, STREAM_FLAGS } from "../model/streams-model.ts";
import { MODEL_MS_MAX, modelRuns, withKilledServer } from "../model/subject.ts";
import { askValue, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import { isRedis88, PEERS, type Peer, startPeer } from "./peers.ts";

const RUNS = modelRuns(30);
const RUNS_PER_REWRITE = 10;
const KEYS = ["a", "b", "c"];
const AOF_FLAGS = [
  ...["--appendonly", "yes", "--appendfsync", "no", "--aof-use-rdb-preamble", "no"],
  ...["--auto-aof-rewrite-percentage", "0"],
];

/** With 8, dkv lowers an ENTRIESREAD that is too high, as Redis 8.8 does. The other peers keep it. */
const flagsFor = (peer: Peer) => [
  ...STREAM_FLAGS,
  ...["--appendfsync", "no", "--redis-compatibility", isRedis88(peer) ? "8" : "7.0"],
];

function fieldsOf(reply: ReplyValue): Record<string, ReplyValue> {
  const list = reply as ReplyValue[];
  return Object.fromEntries(list.flatMap((name, at) => (at % 2 ? [] : [[name, list[at + 1]]])));
}

/**
 * Returns all that a peer passes on of a stream. That leaves out a consumer's times, and consumers without pending entries, which
 * a read or a claim may have made in vain. The golden scripts have those.
 */
async function stateOf(connection: RawConnection, key: string) {
  const reply = await askValue(connection, "XINFO", "STREAM", key, "FULL", "COUNT", "0");
  if (!Array.isArray(reply)) return reply;
  const stream = fieldsOf(reply);
  const groups = (stream["groups"] as ReplyValue[]).map(fieldsOf).map((group) => ({
    progress: [group["name"], group["last-delivered-id"], group["entries-read"]],
    pending: group["pending"],
    consumers: (group["consumers"] as ReplyValue[])
      .map(fieldsOf)
      .filter((consumer) => consumer["pel-count"] !== 0)
      .map((consumer) => [consumer["name"], consumer["pending"]]),
  }));
  const names =
    "length last-generated-id max-deleted-entry-id entries-added idmp-maxsize pids-tracked iids-tracked".split(
      " ",
    );
  return { counters: names.map((name) => stream[name]), entries: stream["entries"], groups };
}

/**
 * No peer passes on that a consumer has read its pending entries again. Redis 8.8 also keeps an XDELEX DELREF to itself that
 * removes pending entries, but no entry.
 */
function mayNotBePassedOn(words: string[]): boolean {
  if (words[0] === "XDELEX") return words.includes("DELREF");
  const rest = words.slice(words.lastIndexOf("STREAMS") + 1);
  return words[0] === "XREADGROUP" && rest.slice(rest.length >> 1).some((id) => id !== ">");
}

async function replay(feed: RawConnection, commands: Buffer): Promise<void> {
  feed.send(Buffer.concat([commands, Buffer.from("ECHO replayed\r\n")]));
  for (let reply = ""; reply !== "$8\r\nreplayed\r\n";) {
    reply = Buffer.from((await feed.reply())!).toString("latin1");
    if (reply.startsWith("-")) throw new Error(`seed ${SEED}: ${reply}`);
  }
}

async function rewrite(source: RawConnection): Promise<void> {
  await askValue(source, "BGREWRITEAOF");
  while (/aof_rewrite_\w+:1\r/.test(`${await askValue(source, "INFO", "persistence")}`))
    await Bun.sleep(20);
}

async function followPeer(peer: Peer, peerPort: number, folder: string, port: number) {
  const operations = [
    ...[...OPERATIONS, ...REWRITTEN_OPERATIONS],
    ...(isRedis88(peer) ? [...LATER_OPERATIONS, ...LATER_REWRITTEN_OPERATIONS] : []),
  ];
  const [source, feed] = [await RawConnection.open(peerPort), await RawConnection.open(port)];
  const file = (kind: string) =>
    readFileSync(
      `${folder}/${readdirSync(folder)
        .sort()
        .findLast((name) => name.includes(kind))}`,
    );
  const compare = async (moment: string) => {
    for (const key of KEYS)
      expect(await stateOf(feed, key), `seed ${SEED}, ${moment}, key ${key}`).toEqual(
        await stateOf(source, key),
      );
  };
  await askValue(feed, "FEED", "OPEN", "peer");
  for (let run = 1, replayed = 0; run <= RUNS; run++) {
    const commands = Array.from({ length: 100 }, () => nextCommands(operations)).flat();
    await exchange(
      source,
      commands.filter((words) => !mayNotBePassedOn(words)),
    );
    // Long replies may leave before the peer has written its AOF.
    await askValue(source, "PING");
    const log = file("incr");
    await replay(feed, log.subarray(replayed));
    replayed = log.length;
    await compare(`run ${run}`);
    if (run % RUNS_PER_REWRITE !== 0) continue;
    await rewrite(source);
    await askValue(feed, "FLUSHALL");
    await replay(feed, file("base"));
    await compare(`the rewritten AOF after run ${run}`);
    replayed = 0;
    await askValue(source, "DEL", "a");
  }
}

for (const peer of PEERS)
  test(
    `a replay of the AOF of ${peer.name} leaves its streams`,
    async () => {
      const server = await startPeer(peer, AOF_FLAGS);
      await withKilledServer(flagsFor(peer), ({ port }) =>
        followPeer(peer, server.port, `${server.directory}/appendonlydir`, port),
      ).finally(() => server.stop());
    },
    MODEL_MS_MAX,
  );

for (const peer of PEERS.filter(isRedis88))
  test(
    `dkv answers random stream commands as ${peer.name} does`,
    async () => {
      const server = await startPeer(peer);
      await withKilledServer(flagsFor(peer), (subject) =>
        compareOperations(subject, server.port, [...OPERATIONS, ...LATER_OPERATIONS], RUNS),
      ).finally(() => server.stop());
    },
    MODEL_MS_MAX,
  );
