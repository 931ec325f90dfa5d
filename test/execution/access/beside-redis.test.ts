/** ACL answers as redis-server 7.0 does: for random rules and every command, for mistakes, and when rights change. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { TARGETS } from "../../../src/execution/access/rule-targets.ts";
import { COMMANDS, FLAG_ADMIN, FLAG_BLOCKING } from "../../../src/execution/table/command-table.ts";
import type { Words } from "../../commands/generated/sample-values.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { DKV } from "../../support/dkv-program.ts";
import { askEach, askValue, RawConnection, type ReplyValue } from "../../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../../support/server-process.ts";
import { requestsOf, ruleLists, SHARED_CATEGORIES } from "./random-rules.ts";

if (!HAS_REDIS) console.warn("skipped: ACL beside redis-server: it is not installed");

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 7);
const USERS = Number(process.env["DKV_MODEL_USERS"] ?? 25);
const SHARED = COMMANDS.filter((spec) => spec.isInRedis70 && spec.isRunnable);
const REQUESTS = SHARED.flatMap(requestsOf);
/** These neither wait, nor change the connection or the server. */
const HARMLESS = SHARED.filter(
  (spec) => spec.hasKeys && !spec.has(FLAG_BLOCKING | FLAG_ADMIN) && !spec.runsWhileSubscribed,
).flatMap(requestsOf);

const wordsOf = (line: string): Words => line.split(" ").map((word) => word.replaceAll("_", " "));

/** Redis lists single commands in the order of a hash table, and knows none of the later ones. */
function normalized(reply: ReplyValue): ReplyValue {
  if (Array.isArray(reply)) return reply.map(normalized);
  if (typeof reply !== "string" || !/[+-]@all/.test(reply)) return reply;
  return reply
    .replace(/ [+-]@(json|bloom|cuckoo|cms|topk|tdigest|search|timeseries)/g, "")
    .replace(/(?: [+-][a-z][^ )]*)+/g, (run) => {
      const words = run.trim().split(" ");
      const known = words.filter((word) => TARGETS.get(word.slice(1))?.isInRedis70 !== false);
      return ["", ...known.sort()].join(" ");
    });
}

describe.skipIf(!HAS_REDIS)("dkv answers as redis-server", () => {
  const servers: ServerProcess[] = [];
  const connections: RawConnection[] = [];
  let admins: RawConnection[];

  async function open(...login: string[]): Promise<RawConnection[]> {
    const pair = await Promise.all(servers.map(({ port }) => RawConnection.open(port)));
    connections.push(...pair);
    for (const each of login.length > 0 ? pair : [])
      expect(await askValue(each, "AUTH", ...login)).toBe("OK");
    return pair;
  }

  /** Returns the replies of redis-server. */
  async function expectSame(pair: RawConnection[], requests: readonly Words[], view = normalized) {
    const [ours, theirs] = await Promise.all(pair.map((each) => askEach(each, requests)));
    const differences = requests
      .map((words, at) => ({
        words: words.join(" "),
        dkv: view(ours![at]!),
        redis: view(theirs![at]!),
      }))
      .filter(({ dkv, redis }) => !Bun.deepEquals(dkv, redis));
    expect(differences.slice(0, 5)).toEqual([]);
    return theirs!;
  }

  const expectLines = (pair: RawConnection[], ...lines: string[]) =>
    expectSame(pair, lines.map(wordsOf));

  beforeAll(async () => {
    servers.push(
      await startServer((port, dir) => [
        ...DKV,
        "--port",
        `${port}`,
        "--dir",
        dir,
        "--appendfsync",
        "no",
        ...AS_REDIS_70,
      ]),
    );
    servers.push(await startServer(redisCommand));
    admins = await open();
  });

  afterAll(async () => {
    for (const each of connections) each.close();
    await Promise.all(servers.map((server) => server.stop()));
  });

  test(`for random rules (seed ${SEED}): SETUSER, GETUSER, LIST, DRYRUN and real calls`, async () => {
    const denial = (reply: ReplyValue) =>
      /^-NOPERM|ACL permissions/.test(`${reply}`) ? reply : "";
    const outcomes = new Set<string>();
    for (const rules of await fc.sample(ruleLists, { seed: SEED, numRuns: USERS })) {
      const each = rules.map((rule) => ["ACL", "SETUSER", "u", rule]);
      await expectSame(admins, [wordsOf("ACL DELUSER u"), wordsOf("ACL SETUSER u"), ...each]);
      await expectLines(admins, "ACL GETUSER u", "ACL LIST", "ACL SETUSER u on >p");
      const runs = REQUESTS.map((words) => ["ACL", "DRYRUN", "u", ...words]);
      for (const reply of await expectSame(admins, runs))
        outcomes.add(`${reply}`.split(" ").at(-1)!);
      await expectSame(await open("u", "p"), HARMLESS, denial);
    }
    expect([...outcomes]).toEqual(expect.arrayContaining(["OK", "channel", "command", "key"]));
  }, 600_000);

  test("for each category", async () => {
    const known = (reply: ReplyValue) =>
      (reply as string[])
        .filter((name) => COMMANDS.some((spec) => spec.name === name && spec.isInRedis70))
        .sort();
    await expectSame(admins, [["ACL", "CAT"]], (reply) =>
      (reply as string[]).slice(0, SHARED_CATEGORIES.length),
    );
    await expectLines(admins, "ACL CAT nosuch", "ACL CAT a b");
    await expectSame(
      admins,
      SHARED_CATEGORIES.map((name) => ["ACL", "CAT", name.toUpperCase()]),
      known,
    );
  });

  test("for mistakes, which change nothing", async () => {
    const rules =
      `+nosuch -@nosuch +@ + - +get| -select|1 +config|nosuch +config|get|x +nosuch|x %X~a %RR~a
      ~a_b &a_b word (on) (+get ((+get)) allkeys_x ) %R_`.split(/\s+/);
    await expectLines(
      admins,
      ...["ACL DELUSER u", "ACL SETUSER v on +get +ECHO|Ab +echo|aB"],
      ...rules.map((rule) => `ACL SETUSER v +set ${rule}`),
      ...["ACL SETUSER v ~* ~a", "ACL SETUSER v &* &a", "ACL SETUSER a_b", "ACL SETUSER new +x"],
      ...["ACL SETUSER v ( +get ~a ) (+set ~b)", "ACL LIST", "ACL USERS", "ACL GETUSER new"],
      ...["ACL SETUSER v reset", "ACL GETUSER v", "ACL DELUSER v default", "ACL DELUSER v v x"],
      ...["ACL DRYRUN x get a", "ACL DRYRUN default nosuch", "ACL DRYRUN default get"],
      ...["ACL DRYRUN default config nosuch", "ACL DRYRUN default config get"],
      ...["ACL GENPASS 0", "ACL GENPASS 4097", "ACL GENPASS x", "ACL GENPASS 1 2", "ACL LOG x"],
      ...["ACL LOG 1 2", "ACL LOG -1", "ACL LOAD", "ACL SAVE", "ACL NOSUCH", "ACL", "ACL HELP"],
      ...["ACL WHOAMI", "AUTH x y", "AUTH y", "AUTH default y", "CLIENT KILL USER x"],
    );
    const lengths = ["ACL GENPASS", "ACL GENPASS 1", "ACL GENPASS 5", "ACL GENPASS 4096"];
    await expectSame(admins, lengths.map(wordsOf), (reply) => `${reply}`.replace(/[\da-f]/g, "x"));
  });

  test("for a transaction that sets requirepass, of a client that has never logged in", async () => {
    await expectLines(admins, "CONFIG SET requirepass a");
    const [pair, loggedIn] = [await open(), await open()];
    for (const each of [pair, loggedIn]) await expectLines(each, "PING");
    await expectLines(admins, "CONFIG SET requirepass ");
    await expectLines(loggedIn, "AUTH default any");
    await expectLines(pair, "MULTI", "CONFIG SET requirepass b", "SET a 1", "EXEC", "PING");
    await expectLines(loggedIn, "PING");
    await expectLines(admins, "CONFIG SET requirepass ");
  });

  test("for a transaction that changes users: each change is made once, and a wrong AUTH counts once", async () => {
    const transaction = (...lines: string[]) => ["MULTI", ...lines, "EXEC"];
    await expectLines(
      admins,
      ...["ACL SETUSER x", "ACL LOG RESET"],
      ...transaction("CONFIG SET requirepass ", "ACL DELUSER x", "ACL SETUSER y (+get)"),
      ...transaction("AUTH y wrong", "ACL SETUSER y (+set)", "ACL SETUSER y (+del)"),
      ...["ACL GETUSER y", "ACL DELUSER y"],
      ...transaction("CONFIG SET requirepass a", "ACL SETUSER default <a >b"),
      ...["ACL GETUSER default", "CONFIG SET requirepass "],
    );
    await expectSame(admins, [wordsOf("ACL LOG")], (log) => (log as number[][])[0]![1]!);
  });

  test("for acl-pubsub-default, requirepass and RESP3", async () => {
    const pair = await open();
    await expectSame(pair, [["HELLO", "3"]], () => "");
    await expectLines(
      pair,
      ...["CONFIG SET acl-pubsub-default allchannels", "ACL SETUSER w on >p (+get)"],
      ...["CONFIG SET acl-pubsub-default resetchannels", "ACL SETUSER w (+set)", "ACL GETUSER w"],
      ...["CONFIG SET requirepass one", "ACL GETUSER default", "ACL SETUSER default >two"],
      ...["AUTH one", "AUTH two", "CONFIG SET requirepass three", "AUTH two", "AUTH three"],
      ...["RESET", "GET a", "AUTH three", "CONFIG SET requirepass ", "ACL LIST", "ACL DELUSER w"],
    );
  });

  test("in transactions and scripts, for SORT and channels, and in ACL LOG", async () => {
    await expectLines(
      admins,
      "FLUSHALL",
      "ACL LOG RESET",
      "ACL SETUSER t on >p ~a:* &c* +@all -del",
    );
    const pair = await open("t", "p");
    const script = (call: string) => `EVAL return_redis.${call} 0`;
    await expectLines(
      pair,
      ...["ACL WHOAMI", "GET b", "GET b", "DEL a:1", "PUBLISH d m", "PSUBSCRIBE c?", "AUTH t q"],
      ...["MULTI", "SET a:1 1", "SET b 1", "EXEC", "EVAL return_1 1 b"],
      ...["call('get','b')", "call('del','a:1')", "pcall('publish','d','m')"].map(script),
      ...["SORT a:1 BY w*", "SORT a:1 BY nosort", "SORT a:1 GET #", "SORT a:1 STORE b"],
      ...["MULTI", "SET a:1 1", "SET a:2 2", "INCR a:2", "PUBLISH c m"],
    );
    await expectLines(admins, "ACL SETUSER t -incr resetkeys ~a:2 resetchannels");
    await expectLines(pair, "EXEC", "MULTI");
    const check = (call: string) => ["EVAL", `return redis.acl_check_cmd(${call})`, "0"];
    await expectLines(admins, "ACL SETUSER t -exec");
    await expectLines(pair, "EXEC", "DISCARD");
    const calls = ["'get','a:2'", "'get','b'", "'publish'", "'del','a:2'", "'nosuch'"];
    await expectSame(pair, calls.map(check));
    await expectLines(admins, "ACL SETUSER t (+get %R~*)");
    await expectLines(pair, "SORT a:2 GET #");
    await expectLines(admins, "ACL SETUSER t (+sort %R~*)", "ACL SETUSER t off");
    await expectLines(pair, "SORT a:1 BY w* GET #", "SORT_RO a:2 GET #", "AUTH t p", "ACL WHOAMI");
    const timeless = (log: ReplyValue) =>
      (log as ReplyValue[][]).map((entry) => entry.slice(0, 10));
    const [log] = await expectSame(admins, [wordsOf("ACL LOG 100")], timeless);
    expect((log as ReplyValue[]).length).toBeGreaterThan(10);
    await expectLines(admins, "CLIENT KILL USER t", "ACL DELUSER t");
  });
});
