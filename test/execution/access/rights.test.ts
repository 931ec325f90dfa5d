/** A user cannot do more than its rules allow, by any route, and loses its rights at once. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import {
  COMMANDS,
  FLAG_NO_AUTH,
  FLAG_NO_MULTI,
} from "../../../src/execution/table/command-table.ts";
import { HttpServer } from "../../http/http-server.ts";
import { until } from "../../support/dkv-cluster.ts";
import {
  askEach,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
} from "../../support/raw-connection.ts";
import { requestsOf } from "./random-rules.ts";

const CLOSE_MS = 30_000;
const CALL = "return redis.pcall(unpack(ARGV))";
const LIBRARY = `#!lua name=routes
redis.register_function('call', function(_, words) return redis.pcall(unpack(words)) end)`;
/** Takes long enough to run in slices. */
const SPIN = "for i = 1, 1e7 do end ";
const SLEEP = ["DEBUG", "SLEEP", "0"];
const GUARDED = COMMANDS.filter((spec) => spec.isRunnable && !spec.has(FLAG_NO_AUTH));

let server: HttpServer;
let admin: RawConnection;
const opened: RawConnection[] = [];

const ask = (connection: RawConnection, line: string) => askValue(connection, ...line.split(" "));
const basic = (login: string) => ({ headers: { authorization: `Basic ${btoa(login)}` } });

async function open(): Promise<RawConnection> {
  opened.push(await RawConnection.open(server.port));
  return opened.at(-1)!;
}

async function logIn(name: string, rules: string): Promise<RawConnection> {
  expect(await ask(admin, `ACL SETUSER ${name} reset on >p ${rules}`)).toBe("OK");
  const connection = await open();
  expect(await ask(connection, `AUTH ${name} p`)).toBe("OK");
  return connection;
}

const untilBlocked = () =>
  until("a client waits", async () =>
    `${await ask(admin, "INFO clients")}`.includes("blocked_clients:1"),
  );

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no");
  admin = await RawConnection.open(server.port);
  await askValue(admin, "FUNCTION", "LOAD", LIBRARY);
});

afterEach(async () => {
  for (const each of opened.splice(0)) each.close();
  await askEach(admin, [["FLUSHALL"], "ACL SETUSER default on nopass ~* &* +@all".split(" ")]);
});

afterAll(async () => {
  admin.close();
  await server.stop();
});

test("a user without rights runs no command of the table, directly or in a script or function", async () => {
  const nobody = await logIn("nobody", "~* &*");
  const scripter = await logIn("scripter", "~* &* +eval +fcall");
  const requests = GUARDED.flatMap(requestsOf);
  expect(requests.length).toBeGreaterThan(1000);
  const passed = async (connection: RawConnection, head: string[], refusal: RegExp) => {
    const replies = await askEach(
      connection,
      requests.map((words) => [...head, ...words]),
    );
    return requests.filter((_, at) => !refusal.test(`${replies[at]}`));
  };
  expect(await passed(nobody, [], /^-(NOPERM|EXECABORT .* NOPERM)/)).toEqual([]);
  const inScript =
    /^-ERR (ACL failure in script: User scripter has no permissions to run|This Redis command is not allowed)/;
  expect(await passed(scripter, ["EVAL", CALL, "0"], inScript)).toEqual([]);
  expect(await passed(scripter, ["FCALL", "call", "0"], inScript)).toEqual([]);
});

test.each([
  ["a short", []],
  ["a long", [["EVAL", SPIN, "0"]]],
])("no queued command runs in %s transaction once its right is gone", async (_, first) => {
  const user = await logIn("queuer", "~* &* +@all");
  const queued = GUARDED.filter(
    (spec) => !spec.isUnqueued && !spec.has(FLAG_NO_MULTI) && spec.name !== "eval",
  ).map((spec) => requestsOf(spec)[0]!);
  await askEach(user, [["MULTI"], ...first, ...queued]);
  await ask(admin, "ACL SETUSER queuer -@all +exec +eval");
  const replies = ((await ask(user, "EXEC")) as string[]).slice(first.length);
  expect(queued.filter((_, at) => !`${replies[at]}`.startsWith("-NOPERM ACLs rules"))).toEqual([]);
});

test("no command with keys runs on a foreign key, and a refused one leaves no write and no event", async () => {
  const user = await logIn("keyed", "~a:* ~m* +@all");
  const listener = await open();
  await ask(admin, "CONFIG SET notify-keyspace-events KAmn");
  await ask(listener, "PSUBSCRIBE *");
  const requests = GUARDED.filter((spec) => spec.hasKeys)
    .flatMap(requestsOf)
    // The forms of XREAD with two keys have only one id.
    .filter((words) => words.includes("b:2") && !/STREAMS \S:\d \S:\d/.test(words.join(" ")))
    // MIGRATE takes KEYS only without the other key.
    .map((words) => (words[0] === "migrate" && words.includes("KEYS") ? words.with(3, "") : words))
    .filter((words) => words.includes("b:2"));
  const replies = await askEach(user, requests);
  expect(requests.filter((_, at) => !`${replies[at]}`.startsWith("-NOPERM"))).toEqual([]);
  expect(await ask(user, "GEORADIUS a:1 1 1 1 m STORE a:2 STORE b:2")).toStartWith("-NOPERM");
  expect(await askValue(user, "GET", "b".repeat(2 ** 21))).toStartWith("-NOPERM");
  await ask(admin, "CONFIG SET notify-keyspace-events ");
  await ask(admin, "PUBLISH last m");
  expect(await nextValue(listener)).toEqual(["pmessage", "*", "last", "m"]);
  expect(await ask(admin, "DBSIZE")).toBe(0);
});

test("a long script is checked too, and its refusal counts once although it runs twice", async () => {
  const user = await logIn("slow", "~a:* +@all");
  await ask(admin, "ACL LOG RESET");
  const script = `redis.pcall('get', 'b') ${SPIN} return redis.pcall('set', 'c', 1)`;
  expect(await askValue(user, "EVAL", script, "0")).toContain("No permissions to access a key");
  const log = (await ask(admin, "ACL LOG")) as unknown[][];
  expect(log.map((entry) => [entry[1], entry[7]])).toEqual([
    [1, "c"],
    [1, "b"],
  ]);
});

test("a client that waits gets NOPERM instead of the element after it has lost the key", async () => {
  const user = await logIn("waiter", "~list +@all");
  user.send(encodeRequest(["BLPOP", "list", "0"]));
  await untilBlocked();
  await askEach(admin, ["ACL SETUSER waiter resetkeys".split(" "), ["RPUSH", "list", "x"]]);
  expect(await nextValue(user)).toStartWith("-NOPERM");
  expect(await ask(admin, "LLEN list")).toBe(1);
});

test.each(["SUBSCRIBE c1", "PSUBSCRIBE c*", "SSUBSCRIBE c1"])(
  "a client is closed when it loses the channel of its %s, and stays while it has it",
  async (line) => {
    const user = await logIn("listener", "&c* &d* +@all");
    await ask(user, line);
    await ask(admin, "ACL SETUSER listener resetchannels (&c*)");
    expect(await ask(user, "PING")).toEqual(["pong", ""]);
    // The last pattern matches the text `c*`, which is not enough for PSUBSCRIBE.
    await ask(admin, "ACL SETUSER listener clearselectors &d* &c[*]");
    expect(await user.closes(CLOSE_MS)).toBe(true);
  },
);

test("DELUSER closes the user's connections, also one that waits", async () => {
  const idle = await logIn("gone", "~* +@all");
  const waiting = await logIn("gone", "~* +@all");
  waiting.send(encodeRequest(["BLPOP", "list", "0"]));
  await untilBlocked();
  await askEach(admin, ["ACL DELUSER gone".split(" "), ["RPUSH", "list", "x"]]);
  expect([await ask(idle, "PING"), await nextValue(waiting)]).toEqual(["(closed)", "(closed)"]);
  expect(await ask(admin, "LLEN list")).toBe(1);
  expect(await ask(await open(), "AUTH gone p")).toStartWith("-WRONGPASS");
});

test("a user that takes away its own rights gets the reply, and nothing after it", async () => {
  const lines = (...all: string[]) => all.map((line) => line.split(" "));
  const user = await logIn("self", "~* +@all");
  expect(await askEach(user, lines("ACL SETUSER self -@all", "GET a"))).toEqual([
    "OK",
    expect.stringContaining("NOPERM"),
  ]);
  await ask(admin, "ACL SETUSER self +@all");
  expect(await askEach(user, lines("ACL DELUSER self", "SET a 1"))).toEqual([1, "(closed)"]);
  expect(await ask(admin, "EXISTS a")).toBe(0);
});

test.each([
  ["an interrupt", [SLEEP]],
  ["slices", [["EVAL", SPIN, "0"]]],
  ["an interrupt within slices", [["EVAL", SPIN, "0"], SLEEP]],
])("a transaction with AUTH that runs again after %s begins as its first user", async (_, slow) => {
  await logIn("second", "+@all");
  const user = await logIn("first", "~* +@all");
  const queued = [["SET", "a", "1"], ["AUTH", "second", "p"], ...slow, ["GET", "a"]];
  const replies = (await askEach(user, [["MULTI"], ...queued, ["EXEC"]])).at(-1) as string[];
  expect([replies[0], replies.at(-1)]).toEqual(["OK", expect.stringContaining("NOPERM")]);
  expect(await ask(user, "ACL WHOAMI")).toBe("second");
});

test("while default is off, a new client has to log in", async () => {
  await logIn("other", "~* +@all");
  await ask(admin, "ACL SETUSER default off");
  const client = await open();
  expect(await ask(client, "GET a")).toStartWith("-NOAUTH");
  expect(await ask(client, "AUTH default any")).toStartWith("-WRONGPASS");
  expect((await server.fetch("/metrics")).status).toBe(401);
  expect(await ask(client, "HELLO 2 AUTH other p")).toContain("server");
  expect(await ask(client, "CLIENT INFO")).toContain(" user=other ");
});

test("a request over HTTP runs as the user that it names", async () => {
  await logIn("web", "%R~a* +get +pttl +info");
  await logIn("none", "");
  await askEach(admin, [
    ["MSET", "a", "1", "b", "2"],
    ["CONFIG", "RESETSTAT"],
  ]);
  const status = async (path: string, login: string, more = {}) =>
    (await server.fetch(path, { ...basic(login), ...more })).status;
  expect(await server.text("/kv/a", basic("web:p"))).toBe("1");
  expect(await status("/kv/b", "web:p")).toBe(403);
  expect(await status("/kv/a", "web:p", { method: "PUT", body: "x" })).toBe(403);
  expect(await status("/kv/a", "web:p", { method: "DELETE" })).toBe(403);
  expect(await status("/kv/a", "web:wrong")).toBe(401);
  expect([await status("/cluster", "web:p"), await status("/metrics", "none:p")]).toEqual([
    403, 403,
  ]);
  const metrics = await server.text("/metrics", basic("web:p"));
  expect(metrics).toContain("redis_acl_access_denied_cmd_total 4");
  expect(metrics).toContain("redis_acl_access_denied_auth_total 1");
});

test("no password is in an error, SLOWLOG, MONITOR or ACL LOG", async () => {
  const monitor = await open();
  await askEach(admin, ["CONFIG SET slowlog-log-slower-than 0".split(" ")]);
  await ask(monitor, "MONITOR");
  const lines = [">hush", "<hush2", "#hush", "(>hush)", "(+get >hush", "(>hush"].map(
    (rule) => `ACL SETUSER quiet ${rule}`,
  );
  lines.push("ACL DRYRUN default AUTH hush", "AUTH quiet hush", "HELLO 2 AUTH quiet hush");
  lines.push("CONFIG SET slowlog-log-slower-than 10000", "SLOWLOG GET 100", "ACL LOG", "ECHO end");
  let seen = JSON.stringify(
    await askEach(
      admin,
      lines.map((line) => line.split(" ")),
    ),
  );
  while (!seen.endsWith('"ECHO" "end"')) seen += await nextValue(monitor);
  expect(seen).toContain('"SETUSER","(redacted)"');
  expect(seen).not.toContain("hush");
});

test("SETUSER refuses too many selectors and too many words", async () => {
  const setUser = (count: number, rule: string) =>
    askEach(admin, [["ACL", "SETUSER", "large", ...Array(count).fill(rule)]]);
  expect(await setUser(128, "()")).toEqual(["OK"]);
  expect(`${await setUser(1, "()")}`).toContain("at most 128 selectors");
  expect(`${await setUser(65_536, "on")}`).toContain("more than 65536 words");
  await ask(admin, "ACL DELUSER large");
});

test("ACL LOG keeps acllog-max-len entries, and cuts long names", async () => {
  const user = await logIn("noisy", "+get");
  await askEach(admin, ["CONFIG SET acllog-max-len 3".split(" ")]);
  await askEach(
    user,
    [..."abcde"].map((letter) => ["GET", letter.repeat(5000)]),
  );
  const log = (await ask(admin, "ACL LOG")) as string[][];
  expect(log.map((entry) => entry[7])).toEqual([..."edc"].map((letter) => letter.repeat(1024)));
  await ask(admin, "CONFIG SET acllog-max-len 128");
});
