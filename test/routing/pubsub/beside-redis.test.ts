/**
 * dkv and redis-server 7.0 get the same random requests, and their clients must get the same messages, events and invalidations.
 * DKV_MODEL_RUNS: the length (default 40). DKV_MODEL_SEED: the seed; a failure prints its own.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { SimRandom } from "../../sim/random.ts";
import { DKV } from "../../support/dkv-program.ts";
import { encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../../support/server-process.ts";
import { PushClient } from "./push-client.ts";
import {
  BLOCKING_WRITES,
  CHANNEL_REQUESTS,
  MISTAKES,
  READS,
  randomRequest,
  TRACKING_REQUESTS,
  WRITES,
} from "./random-requests.ts";

const RUNS = Number(process.env["DKV_MODEL_RUNS"] ?? 40);
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;

let servers: ServerProcess[] = [];

/** Plays the same random numbers on both servers, and compares the transcripts. */
async function compare(
  play: (port: number, random: SimRandom) => Promise<string[]>,
): Promise<string> {
  const [dkv, redis] = await Promise.all(
    servers.map(({ port }) => play(port, new SimRandom(SEED))),
  );
  const differences = redis!.flatMap((line, at) =>
    line === dkv![at] ? [] : [{ seed: SEED, at, redis: line, dkv: dkv![at] }],
  );
  expect(differences.slice(0, 5)).toEqual([]);
  return dkv!.join("\n");
}

/** Sends requests, and returns all bytes that come before the reply to a PING behind them. */
async function exchange(connection: RawConnection, ...requests: string[][]): Promise<string> {
  connection.send(Buffer.concat([...requests, ["PING", "end"]].map(encodeRequest)));
  for (let text = ""; ;) {
    const reply = Buffer.from((await connection.reply())!).toString("latin1");
    if (reply.endsWith("$3\r\nend\r\n")) return text;
    text += reply;
  }
}

/** Three clients take turns. After each request, all of them read what they were sent. */
async function converse(port: number, random: SimRandom, templates: readonly string[]) {
  const clients = await Promise.all([0, 1, 2].map(() => RawConnection.open(port)));
  const transcript: string[] = [];
  await exchange(clients[0]!, ["FLUSHALL"]);
  for (let step = 0; step < 10 * RUNS; step++) {
    const client = random.pick(clients);
    if (random.chance(0.1)) await exchange(client, ["HELLO", "3"]);
    const first = randomRequest(random, templates);
    const requests = first[1] === "CACHING" ? [first, ["GET", "k1"]] : [first];
    const reply = await exchange(client, ...requests);
    const sent = await Promise.all(clients.map((each) => exchange(each)));
    sent[clients.indexOf(client)] = reply + sent[clients.indexOf(client)];
    // A client with two prefixes gets their invalidations in any order.
    transcript.push(
      JSON.stringify([first.join(" "), sent.map((text) => text.split(">2\r\n").sort())]),
    );
  }
  for (const client of clients) {
    await exchange(client, ["RESET"]);
    client.close();
  }
  return transcript;
}

/** Returns a line for each request, with its events. */
async function listen(port: number, classes: string, next: () => string[]) {
  const subscriber = await PushClient.open(port);
  const client = await RawConnection.open(port);
  await subscriber.ask("FLUSHALL", `CONFIG SET notify-keyspace-events ${classes}`);
  await subscriber.drain("PSUBSCRIBE *");
  const transcript: string[] = [];
  for (let run = 0; run < RUNS; run++) {
    const requests = Array.from({ length: 60 }, next);
    const marked = requests.flatMap((words) => [
      ["MULTI"],
      words,
      ["PUBLISH", "done", ""],
      ["EXEC"],
    ]);
    await exchange(client, ...marked, ["SELECT", `${run % 2}`]);
    const events = (await subscriber.drain()).join().replaceAll("pmessage * ", "").split("done ");
    transcript.push(...requests.map((words, index) => `${words.join(" ")}: ${events[index]}`));
  }
  await subscriber.ask("CONFIG SET notify-keyspace-events ", "RESET");
  subscriber.connection.close();
  client.close();
  return transcript;
}

describe.skipIf(Bun.which("redis-server") === null)("as redis-server, dkv sends", () => {
  beforeAll(async () => {
    const dkv = (port: number, dir: string) => [
      ...DKV,
      "--port",
      `${port}`,
      "--dir",
      dir,
      "--appendfsync",
      "no",
      ...AS_REDIS_70,
    ];
    servers = await Promise.all([startServer(dkv), startServer(redisCommand)]);
  }, TIMEOUT_MS);
  afterAll(() => Promise.all(servers.map((server) => server.stop())));

  test.each([
    ["messages", CHANNEL_REQUESTS, "pmessage"],
    ["invalidations", TRACKING_REQUESTS, "invalidate"],
  ])(
    "%s",
    async (_, templates, sample) => {
      expect(await compare((port, random) => converse(port, random, templates))).toContain(sample);
    },
    TIMEOUT_MS,
  );

  test.each([
    ["KAn", "rename_to"],
    ["Elzt", "lpush"],
    ["Em", "keymiss"],
  ])(
    "the key events %s",
    async (classes, sample) => {
      const templates = [
        ...WRITES,
        ...BLOCKING_WRITES,
        ...READS,
        ...(classes === "Em" ? [] : MISTAKES),
      ];
      const play = (port: number, random: SimRandom) =>
        listen(port, classes, () => randomRequest(random, templates));
      expect(await compare(play)).toContain(sample);
    },
    TIMEOUT_MS,
  );
});
