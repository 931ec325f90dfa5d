/**
 * The Sentinel port beside `redis-server --sentinel`. Both show the same master, replica and other sentinel, and get the same
 * requests. The tests build on each other: the last one changes the master.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { askAll, until } from "../../support/dkv-cluster.ts";
import {
  askValue,
  decodeReply,
  RawConnection,
  type ReplyValue,
} from "../../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../../support/server-process.ts";
import { NAME, nodeAt, SentinelFixture } from "./sentinel-fixture.ts";

const PASSWORD = "secret";
const TEST_MS = 120_000;
/** The version whose words dkv has. */
const HAS_ORACLE =
  Bun.which("redis-server") !== null &&
  Bun.spawnSync(["redis-server", "--version"]).stdout.includes("v=7.0.");
if (!HAS_ORACLE) console.warn("no redis-server 7.0: the Sentinel port is not compared with it");

const SCRIPTS: Readonly<Record<string, string>> = {
  "PING, ROLE and INFO": `ping
    PING a
    ping a b
    role
    role a
    info sentinel
    INFO SENTINEL nothing
    info nothing`,
  "unknown commands": `get a
    set a b "c\\r\\nd"
    select 0
    multi
    echo a
    constructor
    sentinel|masters
    sentinel
    sentinel nothing
    client
    client nothing
    publish +switch-master forged
    publish a`,
  "the master's address": `sentinel get-master-addr-by-name mymaster
    SENTINEL GET-MASTER-ADDR-BY-NAME mymaster
    sentinel get-master-addr-by-name MYMASTER
    sentinel get-master-addr-by-name
    sentinel get-master-addr-by-name mymaster a
    sentinel ckquorum mymaster
    sentinel myid`,
  "an unknown master": ["master", "replicas", "slaves", "sentinels", "failover", "ckquorum"]
    .map((name) => `sentinel ${name} other\nsentinel ${name}\nsentinel ${name} a b`)
    .join("\n"),
  "wrong arities": ["masters a", "myid a", "help a", "monitor a", "set a", "remove", "reset"]
    .map((words) => `sentinel ${words}`)
    .join("\n"),
  CLIENT: `client getname
    client setname a
    client getname
    client setname "a b"
    client setname
    client setname ""
    client getname
    client tracking on optin
    client tracking off
    client tracking x
    client tracking
    client no-evict on
    client id a`,
  HELLO: `hello
    hello 1
    hello x
    hello 3 setname
    hello 3 setname "a b"
    hello 3 setname b nothing
    client getname
    hello 3 auth default wrong
    hello 3 auth default ${PASSWORD} setname c
    client getname
    hello 2`,
  subscriptions: `unsubscribe
    punsubscribe a
    subscribe
    subscribe a b a
    psubscribe [-+]sdown *
    ping
    ping a
    role
    sentinel get-master-addr-by-name mymaster
    nothing
    unsubscribe a c
    unsubscribe
    punsubscribe [-+]sdown
    punsubscribe
    ping`,
};

const servers: ServerProcess[] = [];
let master: ServerProcess;
let replica: ServerProcess;
let oracle: ServerProcess;
let fixture: SentinelFixture;

async function start(command: Parameters<typeof startServer>[0]): Promise<ServerProcess> {
  servers.push(await startServer(command));
  return servers.at(-1)!;
}

function startSentinel(letter: string, ...more: string[]): Promise<ServerProcess> {
  const lines = [
    `requirepass ${PASSWORD}`,
    `sentinel myid ${letter.repeat(40)}`,
    `sentinel monitor ${NAME} 127.0.0.1 ${master.port} 2`,
    ...more,
  ];
  return start((port, directory) => {
    const file = join(directory, "sentinel.conf");
    writeFileSync(file, `${lines.join("\n")}\n`);
    return ["redis-server", file, "--sentinel", "--port", `${port}`, "--dir", directory];
  });
}

async function askSentinel(port: number, ...words: string[]): Promise<ReplyValue> {
  return (await askAll(port, [["AUTH", PASSWORD], words]))[1]!;
}

/** Sends `input` and then a request that ends the connection. Returns all replies, without the connection's id. */
async function transcript(port: number, input: string): Promise<string[]> {
  const connection = await RawConnection.open(port);
  connection.send(Buffer.from(`${input}\r\n*x\r\n`, "latin1"));
  const replies: string[] = [];
  for (let reply = await connection.reply(); reply !== undefined; reply = await connection.reply())
    replies.push(
      Buffer.from(reply)
        .toString("latin1")
        .replace(/(?<=\nid\r\n:)\d+/, "ID"),
    );
  return replies;
}

async function expectSame(input: string): Promise<void> {
  const expected = await transcript(oracle.port, input);
  expect(expected.length).toBeGreaterThan(0);
  expect(await transcript(fixture.port, input)).toEqual(expected);
}

/** Returns the fields of each instance in a reply, in their order. */
async function instancesOf(
  port: number,
  protocol: number,
  words: string,
): Promise<ReplyValue[][][]> {
  const replies = await transcript(port, `hello ${protocol} auth default ${PASSWORD}\n${words}`);
  const [value] = decodeReply(Buffer.from(replies[1]!, "latin1"), 0);
  const instances = words.includes("master ") ? [value] : (value as ReplyValue[]);
  return instances.map((instance) => {
    expect(instance instanceof Map).toBe(protocol === 3);
    const flat = instance instanceof Map ? [...instance].flat() : (instance as ReplyValue[]);
    return flat.flatMap((name, at) => (at % 2 === 0 ? [[name, flat[at + 1]!]] : []));
  });
}

/** The port has a part of Redis's fields, and begins with the same five. Ids and epochs are each server's own. */
async function expectSameFields(protocol: number, words: string): Promise<void> {
  const own = await instancesOf(fixture.port, protocol, words);
  const ofRedis = await instancesOf(oracle.port, protocol, words);
  const names = new Set(own[0]!.map(([name]) => name));
  const comparable = (fields: ReplyValue[][]) =>
    fields
      .filter(([name], at) => at < 5 || names.has(name))
      .map(([name, value]) => [name, /runid|epoch/.test(`${name}`) ? typeof value : value]);
  expect(own.map(comparable)).toEqual(ofRedis.map(comparable));
}

/** Returns the bytes of the next message on `channel` whose text matches `pattern`. */
async function nextEvent(
  connection: RawConnection,
  channel: string,
  pattern = /./,
): Promise<string> {
  for (;;) {
    const reply = (await connection.reply())!;
    const [name, text] = (decodeReply(reply, 0)[0] as string[]).slice(-2);
    if (name === channel && pattern.test(text!)) return Buffer.from(reply).toString("latin1");
  }
}

describe.skipIf(!HAS_ORACLE)("the Sentinel port answers as Redis's sentinel", () => {
  beforeAll(async () => {
    const flags = ["--repl-diskless-sync-delay", "0"];
    master = await start((port, directory) => [...redisCommand(port, directory), ...flags]);
    const follow = ["--replicaof", "127.0.0.1", `${master.port}`];
    replica = await start((port, directory) => [...redisCommand(port, directory), ...follow]);
    await until("the replica follows", async () =>
      `${await askAll(replica.port, [["ROLE"]])}`.includes("connected"),
    );
    const other = await startSentinel("b");
    const known = `sentinel known-sentinel ${NAME} 127.0.0.1 ${other.port} ${"b".repeat(40)}`;
    oracle = await startSentinel("f", known);
    await until("the sentinel knows the replica", async () =>
      /flags,slave,link.*link-status,ok/.test(
        `${await askSentinel(oracle.port, "SENTINEL", "replicas", NAME)}`,
      ),
    );
    fixture = new SentinelFixture(["--sentinel-password", PASSWORD, ...AS_REDIS_70]);
    fixture.sentinelPorts.set("b".repeat(40), other.port);
    fixture.show(nodeAt("a", master.port), [nodeAt("b", replica.port)]);
  }, TEST_MS);

  afterAll(async () => {
    fixture?.stop();
    await Promise.all(servers.map((server) => server.stop()));
  });

  for (const protocol of [2, 3]) {
    test.each(Object.entries(SCRIPTS))(`in RESP${protocol}: %s`, (_, script) =>
      expectSame(`hello ${protocol} auth default ${PASSWORD}\n${script}`),
    );

    test(`in RESP${protocol}: the fields of master, replicas and sentinels`, async () => {
      await expectSameFields(protocol, "sentinel masters");
      for (const name of ["master", "replicas", "slaves", "sentinels"])
        await expectSameFields(protocol, `sentinel ${name} ${NAME}`);
    });
  }

  test("before AUTH", async () => {
    await expectSame(`ping\nsentinel masters\nsentinel nothing\nget a\nrole a\nsubscribe a
      hello\nhello 3\nauth\nauth a b c\nauth wrong\nauth other ${PASSWORD}\nping
      auth ${PASSWORD}\nping\nauth wrong\nping\nauth default ${PASSWORD}`);
  });

  test.each([
    "*11\r\n",
    "*1\r\n$16385\r\n",
    "*1\r\n+a\r\n",
    "*1\r\n$-1\r\n",
    'ping "a\r\n',
    "\r\n*0\r\n*-1\r\nping",
  ])("to the input %j", expectSame);

  test(
    "in the events of a failover, and of a failed replica",
    async () => {
      const listeners: RawConnection[] = [];
      for (const [protocol, ...words] of [
        ["2", "PSUBSCRIBE", "[-+]s*"],
        ["3", "SUBSCRIBE", "+switch-master", "+slave", "+sdown"],
      ]) {
        for (const { port } of [oracle, fixture]) {
          listeners.push(await RawConnection.open(port));
          await askValue(listeners.at(-1)!, "HELLO", protocol!, "AUTH", "default", PASSWORD);
          await askValue(listeners.at(-1)!, ...words);
        }
      }
      const expectSameEvent = async (channel: string, pattern?: RegExp): Promise<void> => {
        const events = await Promise.all(
          listeners.map((each) => nextEvent(each, channel, pattern)),
        );
        expect([events[1], events[3]]).toEqual([events[0], events[2]]);
      };
      expect(await askSentinel(oracle.port, "SENTINEL", "failover", NAME)).toBe("OK");
      fixture.show(nodeAt("b", replica.port), [nodeAt("a", master.port)]);
      await expectSameEvent("+switch-master");
      await expectSameEvent("+slave");
      await master.stop();
      await askSentinel(oracle.port, "SENTINEL", "set", NAME, "down-after-milliseconds", "1000");
      fixture.show(nodeAt("b", replica.port), [nodeAt("a", master.port, "fail")]);
      await expectSameEvent("+sdown", /^slave/);
      const [own, ofRedis] = await Promise.all(
        [fixture, oracle].map(({ port }) => instancesOf(port, 2, `sentinel replicas ${NAME}`)),
      );
      expect(own![0]![4]).toEqual(ofRedis![0]![4]!);
      for (const listener of listeners) listener.close();
    },
    TEST_MS,
  );
});
