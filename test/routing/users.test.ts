/** Forwarded commands run as their client's user, by every route. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { SystemClock } from "../../src/base/clock.ts";
import { createLogger } from "../../src/base/logger.ts";
import { clientSlotOf } from "../../src/base/slots/client-slot.ts";
import { Config } from "../../src/config/config.ts";
import { openConsolePort } from "../../src/console/console-port.ts";
import { NO_LEASE } from "../../src/execution/access/users.ts";
import { RespClient } from "../../src/tools/client/resp-client.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import { askText, encodeRequest, nextValue } from "../support/raw-connection.ts";
import type { ClusterMember } from "../support/static-cluster.ts";
import { ask, bulk, KINDS, RoutingFixture } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const READ = "return(redis.call('get',ARGV[1]))";
const NO_KEY = /No permissions to access a key/;

describe.each([...KINDS])("links: %s", (kind) => {
  let fixture: RoutingFixture;
  let version = 0;
  /** Two keys of one slot of the second set. Alice has only the first. */
  let own = "";
  let secret = "";

  const setUsers = (users: Record<string, string>, members = fixture.cluster.members) => {
    const lines = Object.entries(users).map(([name, rules]): [string, string] => [
      name,
      `on nopass ${rules}`,
    ]);
    for (const { server } of members) {
      server.context.users.lease = { ...NO_LEASE, usersVersion: version + 1 };
      server.context.users.install(new Map(lines));
    }
    if (members.includes(owner())) version++;
  };
  const owner = (): ClusterMember => fixture.cluster.writer(1);
  const logIn = async (name: string) => {
    const connection = await fixture.connect();
    expect(await ask(connection, `AUTH ${name} -`)).toEqual([OK]);
    return connection;
  };

  beforeAll(async () => {
    fixture = await RoutingFixture.of(kind, [1, 1]);
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(async () => {
    fixture.renew();
    fixture.redirect("forward");
    own = `a:{${fixture.there}}`;
    secret = `b:{${fixture.there}}`;
    setUsers({ alice: "~a:* +@all", bob: "~b:* +@all", root: "~* &* +@all" });
    expect(await ask(await fixture.connect(), `MSET ${own} mine ${secret} hidden`)).toEqual([OK]);
  });
  afterEach(() => fixture.cluster.links.modes.clear());

  test("a script reads no foreign key, and the owner logs the client's address", async () => {
    const alice = await logIn("alice");
    const [mine, foreign, info] = await ask(
      alice,
      ...[`EVAL ${READ} 1 ${own} ${own}`, `EVAL ${READ} 1 ${own} ${secret}`, "CLIENT INFO"],
    );
    expect(mine).toBe(bulk("mine"));
    expect(foreign).toMatch(NO_KEY);
    const [entry] = owner().server.context.denials.entries;
    expect(entry).toMatchObject({ username: "alice", object: secret, context: "lua" });
    expect(entry!.client).toContain(/ addr=\S+ /.exec(info!)![0]);
  });

  test("nor does it in a transaction, under WATCH or as a function", async () => {
    const library = `#!lua name=reads\nredis.register_function('read', function(_, ARGV) ${READ} end)`;
    expect(await askText(await fixture.connect(), "FUNCTION", "LOAD", "REPLACE", library)).toMatch(
      "reads",
    );
    const alice = await logIn("alice");
    const transaction = ["MULTI", `EVAL ${READ} 1 ${own} ${secret}`, "EXEC"];
    expect((await ask(alice, ...transaction)).at(-1)).toMatch(NO_KEY);
    expect((await ask(alice, `WATCH ${own}`, ...transaction)).at(-1)).toMatch(NO_KEY);
    expect((await ask(alice, `FCALL read 1 ${own} ${secret}`))[0]).toMatch(NO_KEY);
  });

  test("the owner checks its part of a scattered command", async () => {
    const { cluster } = fixture;
    const here = cluster.keyOf(0, 0, "a:");
    const slot = clientSlotOf(Buffer.from(here));
    let there = "";
    for (let at = 0; there === ""; at++) {
      const key = `a:there${at}`;
      if (clientSlotOf(Buffer.from(key)) === slot && cluster.ownerOf(key) === owner()) there = key;
    }
    const alice = await logIn("alice");
    expect(await ask(alice, `EXISTS ${here} ${there}`)).toEqual([":0\r\n"]);
    setUsers({ alice: `~${here} +@all` }, [owner()]);
    expect((await ask(alice, `EXISTS ${here} ${there}`))[0]).toStartWith("-NOPERM");
  });

  test("users take turns on one link, and on one connection", async () => {
    const read = `EVAL ${READ} 1 ${own} ${secret}`;
    const clients = await Promise.all(["alice", "root", "alice", "default"].map(logIn));
    const reads = (replies: string[]) => replies.map((reply) => reply === bulk("hidden"));
    for (let round = 0; round < 20; round++) {
      const replies = await Promise.all(clients.map((client) => ask(client, read)));
      expect(reads(replies.flat())).toEqual([false, true, false, true]);
    }
    const turns = [read, "AUTH root -", read, "AUTH alice -", read, "RESET", read];
    const refusedBefore = fixture.cluster.writer(0).server.context.cluster!.router.counts.refusals;
    const replies = reads(await ask(clients[0]!, ...turns));
    expect(replies).toEqual([false, false, true, false, false, false, true]);
    const { counts } = fixture.cluster.writer(0).server.context.cluster!.router;
    expect(counts.refusals).toBe(refusedBefore);
  });

  test("a user needs no right for the commands that routing sends in place of its own", async () => {
    const admin = await fixture.connect();
    const [loaded] = await ask(admin, `SCRIPT LOAD return(${version})`);
    await ask(admin, `EVAL return(-${version}) 0`);
    const results = [`:${version}\r\n`, `:-${version}\r\n`];
    const evaluated = new Bun.CryptoHasher("sha1").update(`return(-${version})`).digest("hex");
    const shas = [loaded!.split("\r\n")[1], evaluated];
    const calls = shas.map((sha) => `EVALSHA ${sha} 1 ${own}`);
    const rights = shas.map((sha) => `+evalsha|${sha}`).join(" ");
    setUsers({ alice: `~* ${rights} +multi +exec +randomkey +keys` });
    const alice = await logIn("alice");
    expect(await ask(alice, ...calls)).toEqual(results);
    expect((await ask(alice, "MULTI", ...calls, "EXEC")).at(-1)).toBe(`*2\r\n${results.join("")}`);
    const [random, keys, script] = await ask(alice, "RANDOMKEY", "KEYS *", `EVAL return 1 ${own}`);
    expect([random![0], keys!.includes(own), script!.slice(0, 7)]).toEqual(["$", true, "-NOPERM"]);
  });

  test("the owner runs nothing by users that are older than the sender's", async () => {
    const narrowed = { root: "~a:* +@all" };
    setUsers(narrowed, [fixture.cluster.writer(0)]);
    const { router } = fixture.cluster.writer(0).server.context.cluster!;
    const { refusals } = router.counts;
    let isAnswered = false;
    const reply = ask(await logIn("root"), `EVAL ${READ} 1 ${own} ${secret}`).finally(() => {
      isAnswered = true;
    });
    await until("the owner refuses", async () => isAnswered || router.counts.refusals > refusals);
    setUsers(narrowed);
    expect((await reply)[0]).toMatch(NO_KEY);
  });

  test.each([
    ["narrowed", { root: "~a:* +@all" }, /^-NOPERM/],
    ["deleted", {}, /^-NOAUTH/],
  ])("a command is sent again with the rights of its %s user", async (_, users, refusal) => {
    const { links } = fixture.cluster;
    const client = await logIn("root");
    const { clients } = fixture.cluster.writer(0).server.context;
    links.modes.set(owner().id, "refuse");
    const sent = links.frames.length;
    const replies = ask(client, `GET ${secret}`, "AUTH default -");
    await until("the first attempt is refused", async () => links.frames.length > sent);
    await until("the client is another user", async () =>
      [...clients.all()].every(({ user }) => user.name !== "root"),
    );
    setUsers(users);
    links.modes.clear();
    expect((await replies)[0]).toMatch(refusal);
  });

  test("a queued command that has lost its right fails within EXEC", async () => {
    const client = await logIn("root");
    await ask(client, "MULTI", `GET ${own}`, `GET ${secret}`);
    setUsers({ root: "~a:* +@all -multi" });
    expect((await ask(client, "EXEC"))[0]).toStartWith(`*2\r\n${bulk("mine")}-NOPERM ACLs rules`);
  });

  test("a client that waits at another node gets NOPERM when it loses its right", async () => {
    const list = `${secret}:list`;
    const client = await logIn("root");
    client.send(encodeRequest(["BLPOP", list, "0"]));
    const admin = await fixture.connect(1);
    await until("the client waits", async () => fixture.cluster.links.frames.length >= 3);
    setUsers({ root: "~a:* +@all" });
    expect(await nextValue(client)).toMatch(/^-NOPERM/);
    expect(await ask(admin, `RPUSH ${list} x`, `LLEN ${list}`)).toEqual([":1\r\n", ":1\r\n"]);
  });

  /** Ends the lease of the first node. `hold` resolves when `request` waits for it. */
  const endLease = () => {
    const { users } = fixture.cluster.writer(0).server.context;
    const held = Promise.withResolvers<void>();
    const lease = { ...users.lease, isCurrent: false };
    lease.changed = () => {
      held.resolve();
      return Bun.sleep(1);
    };
    users.lease = lease;
    const hold = (request: Promise<unknown>) =>
      Promise.race([held.promise, request.then(() => Promise.reject(new Error("not held")))]);
    return { users, lease, hold };
  };

  test("a client that connects just after the lease has ended waits for it", async () => {
    const { lease, hold } = endLease();
    const reply = ask(await fixture.connect(), `GET ${own}`);
    await hold(reply);
    lease.isCurrent = true;
    expect(await reply).toEqual([bulk("mine")]);
  });

  test("a client also waits if the lease has lapsed in long turns", async () => {
    const { lease, hold } = endLease();
    Object.assign(lease, { lapsedAtMs: performance.now() - 60_000, stalledMs: 120_000 });
    const reply = ask(await fixture.connect(), `GET ${own}`);
    await hold(reply);
    lease.isCurrent = true;
    expect(await reply).toEqual([bulk("mine")]);
  });

  test("such a client is closed if the node has missed a change", async () => {
    const earlier = await logIn("alice");
    const endedMs = performance.now();
    const { users, lease, hold } = endLease();
    const reply = ask(await fixture.connect(), `SET ${fixture.here} x`);
    await hold(reply);
    lease.lapsedAtMs = endedMs;
    users.install(new Map([...users.lines, ["default", "off ~* +@all"]]));
    lease.isCurrent = true;
    expect(await reply).toEqual(["(closed)"]);
    expect(await ask(earlier, "AUTH root -", `EXISTS ${fixture.here}`)).toEqual([OK, ":0\r\n"]);
  });

  test("HTTP waits for the lease, then answers 503; the node is alive but not ready", async () => {
    const port = freePort();
    const argv = ["--http-port", `${port}`, "--bind", "127.0.0.1"];
    const http = openConsolePort({
      config: Config.load({ argv, environment: {} }),
      clock: new SystemClock(),
      logger: createLogger({ level: "nothing", file: "" }),
      onFatal: () => undefined,
    });
    const statusOf = async (path: string) =>
      (await fetch(`http://127.0.0.1:${port}${path}`)).status;
    const value = `/kv/${encodeURIComponent(own)}`;
    try {
      http.serve(fixture.cluster.writer(0).server);
      const { lease, hold } = endLease();
      const status = statusOf(value);
      await hold(status);
      lease.isCurrent = true;
      expect([await status, await statusOf("/readyz")]).toEqual([200, 200]);
      Object.assign(lease, { isCurrent: false, lapsedAtMs: Number.NEGATIVE_INFINITY });
      const paths = [value, "/metrics", "/cluster", "/readyz", "/livez"];
      expect(await Promise.all(paths.map(statusOf))).toEqual([503, 503, 503, 503, 200]);
    } finally {
      http.stop();
    }
  });

  test("a node without its lease holds commands, then refuses them and new clients", async () => {
    const alice = await logIn("alice");
    const { lease, hold } = endLease();
    const reply = ask(alice, `GET ${own}`);
    await hold(reply);
    lease.isCurrent = true;
    expect(await reply).toEqual([bulk("mine")]);
    Object.assign(lease, { isCurrent: false, lapsedAtMs: Number.NEGATIVE_INFINITY });
    const replies = await ask(alice, `GET ${own}`, "AUTH bob -", "PING");
    replies.push(`${await nextValue(await fixture.connect())}`);
    for (const each of replies) expect(each).toStartWith("-TRYAGAIN this node cannot confirm");
    const { port } = fixture.cluster.writer(0).server;
    const options = { clock: new SystemClock(), password: "", connectMs: 60_000 };
    const tool = await RespClient.open({ host: "127.0.0.1", port }, options);
    await until("the node has closed the connection", async () => tool.isClosed);
    await expect(tool.request(["PING"])).rejects.toThrow("cannot confirm its users");
  });
});

test("in a plain cluster a forwarded SORT reads no foreign key", async () => {
  const fixture = await RoutingFixture.plain("memory");
  try {
    const lines = new Map([["alice", "on nopass ~a:* +@all"]]);
    for (const { server } of fixture.cluster.members) server.context.users.install(lines);
    const sort = "SORT a:list BY nosort GET secret:*";
    const replica = await fixture.connect(0, 1);
    const replies = await ask(
      replica,
      "SET secret:1 x",
      "RPUSH a:list 1",
      sort,
      "AUTH alice -",
      sort,
    );
    expect(replies[2]).toBe(`*1\r\n${bulk("x")}`);
    expect(replies[4]).toContain("denied due to insufficient ACL permissions");
  } finally {
    await fixture.cluster.stop();
  }
});
