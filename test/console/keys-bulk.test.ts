/** The tree of prefixes, and the walks that sum up and delete the keys of a server. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { DeletionWalk, KeySurvey } from "../../src/console/page/keys/bulk/key-walk.ts";
import { type PrefixFolder, PrefixTree } from "../../src/console/page/keys/bulk/prefix-tree.ts";
import { BrowsedDatabase } from "../../src/console/page/keys/database.ts";
import { keyRows } from "../../src/console/page/keys/sources.ts";
import { patternOf, prefixOf, searchOfPrefix } from "../../src/console/page/keys/spelling.ts";
import { HttpServer } from "../http/http-server.ts";
import { databaseAt, numbered } from "./keys-calls.ts";

const foldersOf = (folder: PrefixFolder): PrefixFolder[] => [
  folder,
  ...[...folder.folders.values()].flatMap(foldersOf),
];

describe("PrefixTree", () => {
  test("has exact sums and the largest keys, also with more prefixes than it keeps", () => {
    const keys = Array.from({ length: 2000 }, (_, at) => ({
      key: [`a:${at % 601}:${at}`, `b::${at}`, `${":".repeat(at % 20)}${at}`][at % 3]!,
      storedBytes: (at * 7919) % 2003,
    }));
    const tree = new PrefixTree(":");
    for (const each of keys) tree.add(each);
    keys.sort((one, other) => other.storedBytes - one.storedBytes);
    expect(tree.largest).toEqual(keys.slice(0, 100));
    tree.amend(keys.shift()!.key, undefined);
    tree.amend("a:never counted", undefined);
    keys[5] = { key: keys[5]!.key, storedBytes: 9999 };
    tree.amend(keys[5].key, keys[5]);
    expect(tree.largest[0]).toEqual(keys[5]);
    expect(tree.root.folders.get("a:")!.folders.size).toBe(500);
    for (const { prefix, count, storedBytes } of foldersOf(tree.root)) {
      const own = keys.filter(({ key }) => key.startsWith(prefix));
      const sum = own.reduce((bytes, each) => bytes + each.storedBytes, 0);
      expect([prefix, count, storedBytes]).toEqual([prefix, own.length, sum]);
    }
  });

  test("stops growing, and still has room for a late prefix at the top", () => {
    const tree = new PrefixTree(":");
    for (let at = 0; at < 50_000; at++)
      tree.add({ key: `a:${at % 400}:${at}:`.padEnd(1000), storedBytes: at });
    tree.add({ key: "rare:1", storedBytes: 1 });
    const folders = foldersOf(tree.root);
    expect(folders.length + folders.flatMap(({ keys }) => keys).length).toBeLessThan(6000);
    expect(tree.root.folders.get("rare:")!.keys).toHaveLength(1);
  });
});

test("prefixOf knows the searches that mean a prefix", () => {
  expect(["", "*", "a:*", "a\\\\*"].map(prefixOf)).toEqual(["", "", "a:", "a\\"]);
  for (const typed of ["a", "a\\*", "*:a", "a?*", "[a]*"]) expect(prefixOf(typed)).toBeUndefined();
});

describe("at a server", () => {
  let server: HttpServer;
  let database: BrowsedDatabase;

  beforeAll(async () => {
    server = await HttpServer.start("--appendfsync", "no", "--databases", "3");
    database = databaseAt(server.httpPort, 1);
  });
  beforeEach(() => server.ask("FLUSHALL"));
  afterAll(() => server.stop());

  const fill = (keys: string[]) => database.read(["MSET", ...keys.flatMap((key) => [key, "v"])]);

  async function userWith(...rules: string[]): Promise<BrowsedDatabase> {
    await server.ask("ACL", "SETUSER", "u", "reset", "on", ">p", "+select", ...rules);
    return databaseAt(server.httpPort, 1, "u:p");
  }

  async function surveyed(at: BrowsedDatabase, isForDeletion = false) {
    const survey = new KeySurvey(at, { pattern: "*", isForDeletion }, new PrefixTree(":"));
    await survey.resume();
    return { ...survey, ...survey.tree.root };
  }

  async function deleted(at: BrowsedDatabase, typed: string, type?: string) {
    const deletion = new DeletionWalk(at, { pattern: patternOf(typed), type });
    await deletion.resume();
    return deletion;
  }

  test("a prefix of any bytes deletes just its own keys", async () => {
    const bytes = Array.from({ length: 256 }, (_, code) => String.fromCharCode(code));
    const prefixes = ["*", "?", "[a-z]", "\\", "\\x41", "\xff", "\0", "\xc3\xa9", bytes.join("")];
    await fill([...prefixes, "A", "x41"].map((prefix) => `${prefix}:1`));
    for (const prefix of prefixes) {
      const typed = searchOfPrefix(`${prefix}:`);
      expect(prefixOf(typed)).toBe(`${prefix}:`);
      expect((await deleted(database, typed)).deleted).toBe(1);
    }
    expect((await deleted(database, "\\*")).deleted).toBe(0);
    expect(await database.read(["EXISTS", "A:1", "x41:1"])).toBe(2);
  });

  test("a deletion keeps to its type and database, stops with an exact count, and continues", async () => {
    await fill(numbered(12_000, "k"));
    await database.read(["SADD", "k-set", "m"]);
    await server.ask("SET", "k1", "v");
    const deletion = new DeletionWalk(database, { pattern: "k*", type: "string" });
    const running = deletion.resume();
    deletion.stop();
    await running;
    expect(deletion.status).toBe("stopped");
    expect(await database.read(["DBSIZE"])).toBe(12_001 - deletion.deleted);
    await deletion.resume();
    expect(deletion).toMatchObject({ status: "done", deleted: 12_000, isExact: true });
    expect(await database.call<number[]>("keys-counts", {})).toEqual([1, 1, 0]);
  });

  test("a deletion whose answer is lost stops, and knows that its count is too low", async () => {
    await fill(["k"]);
    const lossy = new BrowsedDatabase(async (name, body) => {
      await database.call(name, body as object);
      throw new Error("no answer");
    }, 1);
    expect(await deleted(lossy, "*")).toMatchObject({ status: "failed", isExact: false });
  });

  test("the longest names are summed up, listed and deleted", async () => {
    const keys = numbered(24).map((name) => name.padEnd(65_535, "\0"));
    for (const key of keys) await fill([key]);
    const rows = await keyRows(database, keys, new AbortController().signal);
    expect(await surveyed(database)).toMatchObject({
      count: 24,
      storedBytes: 24 * rows[23]!.storedBytes!,
    });
    expect((await deleted(database, "*")).deleted).toBe(24);
  });

  test("the walks have the user's rights, and cause no refusal for each key", async () => {
    await fill(["own:1", "own:2", "read:1", "secret:1", "extra:1"]);
    const reader = await userWith("~own:*", "+@read", "-memory|usage");
    expect(await surveyed(reader)).toMatchObject({
      status: "done",
      count: 2,
      storedBytes: 0,
      hidden: 3,
    });
    expect((await surveyed(reader, true)).error).toContain("NOPERM");
    expect((await deleted(reader, "*")).error).toContain("NOPERM");
    const user = await userWith("~own:*", "%R~read:*", "+@read", "+del", "(~extra:* +del)");
    expect([...(await surveyed(user)).folders.keys()].sort()).toEqual(["own:", "read:"]);
    expect(await surveyed(user, true)).toMatchObject({ count: 3, hidden: 2 });
    expect(await deleted(user, "*")).toMatchObject({ status: "done", deleted: 3, hidden: 2 });
    expect(await database.read(["EXISTS", "read:1", "secret:1"])).toBe(2);
    expect(await (await userWith("+dbsize", "-select")).call<number[]>("keys-counts", {})).toEqual([
      0,
    ]);
    expect(await (await userWith()).call<number[]>("keys-counts", {})).toEqual([]);
    expect(await server.ask("ACL", "LOG")).toEqual([]);
    expect((await deleted(await userWith("~*", "+del"), "*")).error).toContain("'scan'");
  });
});

test("a survey counts keys although rename-command hides MEMORY", async () => {
  const server = await HttpServer.start("--appendfsync", "no", "--rename-command", "MEMORY", "");
  try {
    await server.ask("SET", "k", "v");
    const answer = await databaseAt(server.httpPort).call("keys-sizes", {
      pattern: "*",
      cursor: "0",
    });
    expect(answer).toMatchObject({ keys: ["k"], sizes: [null] });
  } finally {
    await server.stop();
  }
});
