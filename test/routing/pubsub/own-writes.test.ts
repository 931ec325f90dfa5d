/** A client that caches must know of its own write by the time that the write is answered. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createClient } from "redis";
import { SocketLinks } from "../../support/socket-links.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { holdCommits } from "./pubsub-fixture.ts";
import { PushClient } from "./push-client.ts";

const PLACES = [
  { mode: "plain", sets: [2] },
  { mode: "sharded", sets: [1, 1] },
] as const;

describe.each([...PLACES])("in a $mode cluster", ({ mode, sets }) => {
  let cluster: StaticCluster;
  /** Node 0 is the writer of this key, and node 1 forwards. */
  let key: string;

  beforeAll(async () => {
    const links = new SocketLinks();
    cluster = await StaticCluster.start({ sets, mode, links, redirect: "forward" });
    await Promise.all(cluster.members.map(({ server }) => server.joined()));
    key = cluster.keyOf(0);
  });
  afterAll(() => cluster.stop());

  /** Returns all that a client gets for `requests`, in order, after it has cached the key. */
  async function transcript(node: number, options: string, requests: string): Promise<string> {
    const client = await PushClient.open(cluster.members[node]!.port);
    await client.ask(`SET ${key} 0`);
    await client.ask(`CLIENT TRACKING ${options}`, `GET ${key}`);
    const lines = requests.replaceAll(/\bKEY\b/g, key);
    client.send(...lines.split(";"));
    const got = await client.inOrder(lines.split(";").length);
    got.push(...(await client.drain()));
    client.connection.close();
    return got.join(";").replaceAll(key, "KEY");
  }

  describe.each(["on", "on BCAST"])("with CLIENT TRACKING %s", (options) => {
    test.each([
      ["INCR KEY;PING", "1;invalidate KEY;PONG"],
      ["MULTI;INCR KEY;EXEC;PING", "OK;QUEUED;1;invalidate KEY;PONG"],
      ["FLUSHALL;PING", "OK;invalidate null;PONG"],
    ])("at the writer %s is answered %s", async (requests, expected) => {
      expect(await transcript(0, options, requests)).toBe(expected);
    });

    test.each([
      ["INCR KEY;PING", "invalidate KEY;1;PONG"],
      ["MULTI;INCR KEY;EXEC", "OK;QUEUED;invalidate KEY;1"],
      ["DEL KEY", "invalidate KEY;1"],
      ["GET KEY;INCR KEY", "invalidate KEY;0;1;invalidate KEY"],
      ["MULTI;GET KEY;INCR KEY;EXEC", "OK;QUEUED;QUEUED;invalidate KEY;0 1;invalidate KEY"],
      ["EVAL return(redis.call('incr',KEYS[1])) 1 KEY", "invalidate KEY;1;invalidate KEY"],
      ...(mode === "plain" ? [["FLUSHALL", "invalidate null;OK"]] : []),
    ])("at another node %s is answered %s", async (requests, expected) => {
      expect(await transcript(1, options, requests)).toBe(expected);
    });
  });

  if (mode === "sharded")
    test("a read behind a forwarded write is invalidated after its reply", async () => {
      const [own, writer] = [cluster.keyOf(1), cluster.writer(0)];
      const { port } = cluster.writer(1);
      const [client, other] = [await PushClient.open(port), await PushClient.open(port)];
      await client.ask("CLIENT TRACKING on");
      const { table } = cluster.writer(1).server.context.tracking;
      const { items } = table;
      const commit = holdCommits(writer);
      client.send(`SET ${key} v`, `EXISTS ${own}`);
      while (table.items === items) await Bun.sleep(1);
      await other.ask(`SET ${own} v`);
      commit();
      expect((await client.inOrder(2)).slice(-2)).toEqual(["OK", "0"]);
      expect(await client.drain()).toEqual([`invalidate ${own}`]);
      for (const each of [client, other]) each.connection.close();
    });

  test("the invalidation of a client's own write waits for the commit, as its reply does", async () => {
    const writer = cluster.writer(0);
    const client = await PushClient.open(writer.port);
    await client.ask("CLIENT TRACKING on", `GET ${key}`);
    const [session] = [...writer.server.clientSessions].filter((each) => each.tracker);
    const { sentBytes } = session!.outbox;
    const commit = holdCommits(writer);
    client.send(`SET ${key} new`);
    while (!session!.outbox.isGated) await Bun.sleep(1);
    expect(session!.outbox.sentBytes).toBe(sentBytes);
    commit();
    expect([await client.reply(), ...(await client.drain())]).toEqual(["OK", `invalidate ${key}`]);
    client.connection.close();
  });

  test.each([0, 1])("the cache of node-redis shows each own write at node %d", async (node) => {
    const url = `redis://127.0.0.1:${cluster.members[node]!.port}`;
    const client = await createClient({ url, RESP: 3, clientSideCache: {} }).connect();
    const count = async (name: string): Promise<void> => {
      for (let value = 0; value < 50; value++) {
        await client.set(name, `${value}`);
        expect(await client.get(name)).toBe(`${value}`);
      }
    };
    await Promise.all([0, 1, 2].map((index) => count(cluster.keyOf(0, index + 2))));
    client.destroy();
  });
});
