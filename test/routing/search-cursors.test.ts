/** Cursors of FT.AGGREGATE, in both kinds of cluster. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { askValue, type RawConnection } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

setDefaultTimeout(120_000);

const QUERY = "FT.AGGREGATE i * LOAD 1 @text SORTBY 1 @n";
/** Rows of this length fill more than one chunk. */
const TEXT = '\n"\xff\0'.repeat(1000);

describe.each(["sharded", "plain"])("a cursor in a %s cluster", (mode) => {
  let fixture: RoutingFixture;
  let writer: RawConnection;
  let replica: RawConnection;

  const say = (client: RawConnection, line: string) => askValue(client, ...line.split(" "));
  const page = async (client: RawConnection, line: string) =>
    (await say(client, line)) as [rows: unknown[], id: number];
  const open = async (client = writer, query = `${QUERY} WITHCURSOR COUNT 1`) =>
    (await page(client, query))[1];
  const setUser = async (rules: string) => {
    for (const client of [writer, replica]) await say(client, `ACL SETUSER ${rules}`);
  };

  beforeAll(async () => {
    fixture = await (mode === "plain"
      ? RoutingFixture.plain("sockets")
      : RoutingFixture.of("sockets"));
    [writer, replica] = [await fixture.named(), await fixture.named(0, 1)];
    const writes = Array.from({ length: 7 }, (_, n) => `HSET k${n} n ${n} text ${TEXT}`);
    await ask(writer, "FT.CREATE i PREFIX 1 k SCHEMA n NUMERIC", ...writes);
    await ask(writer, "FT.CREATE s PREFIX 1 s SCHEMA n NUMERIC", "HSET s1 n 1", "HSET s2 n 2");
  });
  afterAll(() => fixture.cluster.stop());

  test("gives the rows of its first moment, each once, at any node", async () => {
    const query = `${QUERY} APPLY split('a,b') AS list APPLY lower(1) AS none`;
    const [, ...rows] = (await say(writer, query)) as unknown[];
    const [first, id] = await page(replica, `${query} WITHCURSOR COUNT 2`);
    await ask(writer, "DEL k6");
    const read = `FT.CURSOR READ i ${id}`;
    expect(first).toEqual([7, ...rows.slice(0, 2)]);
    expect(await page(writer, read)).toEqual([[7, ...rows.slice(2, 4)], id]);
    expect(await page(replica, `${read} COUNT 3`)).toEqual([[7, ...rows.slice(4)], 0]);
    expect(await say(replica, read)).toStartWith("-Cursor not found");
  });

  test("answers in the reader's protocol, and not in a transaction", async () => {
    const id = await open();
    const read = `FT.CURSOR READ i ${id}`;
    const [, rows] = await ask(await fixture.named(0, 1), "HELLO 3", read);
    expect(rows).toStartWith("*2\r\n%5\r\n");
    const replies = await ask(writer, "MULTI", read, `${QUERY} WITHCURSOR`, "EXEC");
    expect(replies.at(-1)).toMatch(/outside of MULTI.*outside of MULTI/s);
    expect(await say(replica, `FT.CURSOR DEL i ${id}`)).toBe("OK");
    expect(await say(replica, `FT.CURSOR DEL i ${id}`)).toBe("-Cursor does not exist");
  });

  test("belongs to its user, as long as that may read the index", async () => {
    await setUser("ann on nopass ~k* +@all");
    await setUser("bob on nopass ~k* +@all");
    const [ann, far] = [await fixture.named(), await fixture.named(0, 1)];
    await ask(ann, "AUTH ann x");
    const id = await open(ann);
    const read = `FT.CURSOR READ i ${id}`;
    expect((await ask(far, "AUTH bob x", read))[1]).toStartWith("-Cursor not found");
    expect((await ask(far, "AUTH ann x", read))[1]).toStartWith("*2");
    expect(await say(replica, read)).toStartWith("-Cursor not found");
    await setUser("ann resetkeys");
    expect(await say(far, read)).toStartWith("-NOPERM");
    await say(ann, `FT.CURSOR DEL i ${id}`);
  });

  test("ends when it has been idle", async () => {
    const id = await open(writer, `${QUERY} WITHCURSOR COUNT 1 MAXIDLE 1`);
    await until("no cursor is left", async () =>
      `${await say(writer, "FT.INFO i")}`.includes("global_total,0,"),
    );
    expect(await say(writer, `FT.CURSOR READ i ${id}`)).toStartWith("-Cursor not found");
  });

  test("is refused beyond the memory of all cursors, until one has gone", async () => {
    const { account } = fixture.cluster.writer(0).server.context;
    const { limitBytes } = account;
    account.resize(16 << 20);
    const id = await open();
    const query = `${QUERY} WITHCURSOR COUNT 1`;
    expect((await ask(writer, ...Array(20).fill(query))).at(-1)).toStartWith("-OOM the unread");
    await say(writer, `FT.CURSOR DEL i ${id}`);
    expect(await open()).toBeNumber();
    account.resize(limitBytes);
  });

  test("skips no page in silence when a reply is lost", async () => {
    const { cluster } = fixture;
    const read = `FT.CURSOR READ i ${await open()}`;
    cluster.links.modes.set(cluster.writer(0).id, "lose-reply");
    expect(await say(replica, read)).toStartWith("-UNKNOWN");
    cluster.links.modes.clear();
  });

  if (mode === "plain")
    test("is refused beyond the number that one user may have", async () => {
      const query = "FT.AGGREGATE s * WITHCURSOR COUNT 1";
      expect((await ask(writer, ...Array(1025).fill(query))).at(-1)).toContain("1024 for a user");
      expect((await ask(writer, "AUTH bob x", `${QUERY} WITHCURSOR COUNT 1`))[1]).toStartWith("*2");
    });
});
