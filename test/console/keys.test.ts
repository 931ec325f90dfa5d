/** The key browser's reads and edits against a server. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { BrowsedDatabase, PIECE_BYTES } from "../../src/console/keys/database.ts";
import {
  addElement,
  changeElement,
  changeString,
  createKey,
  deleteElement,
  deleteKey,
  renameKey,
  setExpiry,
} from "../../src/console/keys/edits.ts";
import { Pager } from "../../src/console/keys/pager.ts";
import {
  type ElementView,
  elementSource,
  keySource,
  placeOf,
} from "../../src/console/keys/sources.ts";
import { HttpServer } from "../http/http-server.ts";
import { databaseAt, numbered, pagesOf } from "./keys-calls.ts";

const DONE = { kind: "done" } as const;
const CONFLICT = { kind: "conflict" };
const BINARY = "\xff\0\r\n\xc3";
const refusedWith = (text: string) =>
  ({ kind: "refused", message: expect.stringContaining(text) }) as const;

let server: HttpServer;
let database: BrowsedDatabase;

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no", "--rename-command", "ZREM", "");
  database = databaseAt(server.httpPort);
});
beforeEach(() => server.ask("FLUSHALL"));
afterAll(() => server.stop());

const ask = (...words: string[]) => database.read(words, undefined, { stringBytesMax: undefined });
const keyNamed = (key: string) => ({ database, key });
const viewOf = (type: ElementView["type"], filter = "", isReversed = false) => ({
  type,
  filter,
  isReversed,
});
const rowsOf = async (key: string, view: ElementView) =>
  (await pagesOf(elementSource(keyNamed(key), view), 50)).flat();

async function shown(key: string, type: ElementView["type"], index: number) {
  const page = await rowsOf(key, viewOf(type));
  return { type, page, row: page[index]! };
}

async function userWith(rules: string, number = 0): Promise<BrowsedDatabase> {
  await ask("ACL", "SETUSER", "u", "reset", "on", ">p", ...rules.split(" "));
  return databaseAt(server.httpPort, number, "u:p");
}

const namesIn = async (...search: Parameters<typeof keySource>) =>
  (await pagesOf(keySource(...search), 100)).flat().map(({ key }) => key);

describe("a search", () => {
  test("finds each key once, by pattern, type or name, in its database", async () => {
    await ask(
      "MSET",
      ...[...numbered(300, "k"), "", "a[1]", "a1", BINARY].flatMap((key) => [key, "v"]),
    );
    await ask("SADD", "k-set", "m");
    expect(new Set(await namesIn(database, "", undefined)).size).toBe(305);
    expect((await namesIn(database, "k29?", undefined)).sort()).toEqual(numbered(10, "k29"));
    expect(await namesIn(database, "k*", "set")).toEqual(["k-set"]);
    expect(await namesIn(database, "a[1]", undefined)).toEqual(["a[1]", "a1"]);
    expect(await namesIn(database, "\\xff*", undefined)).toEqual([BINARY]);
    expect(await namesIn(databaseAt(server.httpPort, 1), "", undefined)).toEqual([]);
  });

  test("shows a user's own keys, and finds a name without the right to scan", async () => {
    await ask("MSET", "shop:1", "v", "billing:1", "v");
    expect(await namesIn(await userWith("~shop:* +@read"), "", undefined)).toEqual(["shop:1"]);
    const user = await userWith("~shop:* +@read -scan");
    expect(await namesIn(user, "shop:1", undefined)).toEqual(["shop:1"]);
    await expect(namesIn(user, "billing:1", undefined)).rejects.toThrow("NOPERM");
    await expect(namesIn(user, "", undefined)).rejects.toThrow("run the 'scan' command");
  });
});

describe("the elements", () => {
  test("of each type come once and in order", async () => {
    const names = numbered(420, "element-");
    await ask("HSET", "hash", ...names.flatMap((name) => [name, "v"]));
    await ask("SADD", "set", ...names);
    await ask("RPUSH", "list", ...names);
    await ask("ZADD", "zset", ...names.flatMap((name, at) => [`${at}`, name]));
    await database.run(names.map((name, at) => ["XADD", "stream", `${at + 1}-0`, name, "v"]));
    const namesOf = async (view: ElementView) =>
      (await rowsOf(view.type, view)).map(
        (row) => (row.name ?? row.value ?? row.fields![0]!).bytes,
      );
    for (const type of ["hash", "set"] as const)
      expect((await namesOf(viewOf(type))).sort()).toEqual(names.toSorted());
    for (const type of ["list", "zset", "stream"] as const)
      expect(await namesOf(viewOf(type))).toEqual(names);
    for (const type of ["zset", "stream"] as const)
      expect(await namesOf(viewOf(type, "", true))).toEqual(names.toReversed());
    for (const type of ["hash", "set", "zset"] as const) {
      expect((await namesOf(viewOf(type, "*-41?"))).sort()).toEqual(numbered(10, "element-41"));
      expect(await namesOf(viewOf(type, "element-7"))).toEqual(["element-7"]);
      expect(await namesOf(viewOf(type, "element"))).toEqual([]);
    }
    const jumps = [
      [viewOf("list"), "-20", "400", "350"],
      [viewOf("zset", "", true), "100", "319", "269"],
      [viewOf("stream"), "200", "200-0", "150-0"],
      [viewOf("stream", "", true), "200", "200-0", "250-0"],
    ] as const;
    for (const [view, typed, place, before] of jumps) {
      const pager = new Pager(elementSource(keyNamed(view.type), view), 50, () => {});
      await pager.jump((signal) => placeOf(keyNamed(view.type), view, typed, signal));
      expect(pager.state.rows[0]!.place).toBe(place);
      await pager.previous();
      expect(pager.state.rows[0]!.place).toBe(before);
    }
  });

  test("that are long come in pieces, and are not edited", async () => {
    const long = `${"a".repeat(PIECE_BYTES)}the end`;
    await database.run([
      ["SET", "string", long],
      ["RPUSH", "list", long],
      ["SADD", "set", long],
    ]);
    const last = { bytes: "the end", length: long.length };
    expect(await database.pieceOfKey("string", PIECE_BYTES)).toEqual(last);
    const first = await database.pieceOfKey("string", 0);
    expect(await changeString(keyNamed("string"), first, "x")).toEqual(refusedWith("too long"));
    for (const type of ["list", "set"] as const) {
      const element = await shown(type, type, 0);
      const cell = element.row.name ?? element.row.value!;
      expect(await database.piece(cell, PIECE_BYTES)).toMatchObject(last);
      expect(await changeElement(keyNamed(type), element, { name: "x", value: "x" })).toEqual(
        refusedWith("too long"),
      );
      await ask("DEL", type);
      await expect(database.piece(cell, 0)).rejects.toThrow("changed or moved");
    }
  });
});

describe("an edit", () => {
  test("keeps bytes, and the expiries of key and field", async () => {
    const edits = [
      ["hash", "HGETALL", ["f", `${BINARY}2`]],
      ["list", "LRANGE 0 -1", [`${BINARY}2`]],
      ["set", "SMEMBERS", [`${BINARY}2`]],
    ] as const;
    for (const [type, read, expected] of edits) {
      const first = { name: type === "hash" ? "f" : BINARY, value: BINARY };
      expect(await createKey(keyNamed(type), type, first, 500_000)).toEqual(DONE);
      if (type === "hash") expect(await setExpiry(keyNamed(type), 400_000, "f")).toEqual(DONE);
      const typed = { name: `${BINARY}2`, value: `${BINARY}2` };
      expect(await changeElement(keyNamed(type), await shown(type, type, 0), typed)).toEqual(DONE);
      expect(await ask(...read.split(" ").toSpliced(1, 0, type))).toEqual([...expected]);
      expect(await ask("PTTL", type)).toBeGreaterThan(0);
    }
    expect((await shown("hash", "hash", 0)).row.ttlMs).toBeWithin(1, 400_001);
    await createKey(keyNamed(""), "string", { value: BINARY }, 500_000);
    expect(await changeString(keyNamed(""), await database.pieceOfKey("", 0), "\xfe")).toEqual(
      DONE,
    );
    expect(await ask("GET", "")).toBe("\xfe");
    expect(await ask("PTTL", "")).toBeGreaterThan(0);
  });

  test("does not overwrite what another client has written", async () => {
    await database.run([
      ["SET", "s", "1"],
      ["HSET", "h", "f", "1"],
      ["ZADD", "z", "1.1", "m"],
    ]);
    const [string, field, member] = [
      await database.pieceOfKey("s", 0),
      await shown("h", "hash", 0),
      await shown("z", "zset", 0),
    ];
    expect(await changeElement(keyNamed("z"), member, { name: "m", score: "2" })).toEqual(DONE);
    await database.run([
      ["SET", "s", "12"],
      ["HSET", "h", "f", "12"],
    ]);
    expect(await changeString(keyNamed("s"), string, "mine")).toMatchObject(CONFLICT);
    expect(await changeElement(keyNamed("h"), field, { value: "mine" })).toMatchObject(CONFLICT);
    expect(await deleteElement(keyNamed("h"), field)).toMatchObject(CONFLICT);
    expect(await changeElement(keyNamed("z"), member, { name: "m", score: "3" })).toMatchObject(
      CONFLICT,
    );
    expect(await addElement(keyNamed("h"), "hash", { name: "f", value: "mine" })).toEqual(
      refusedWith("exists"),
    );
    expect(await addElement(keyNamed("gone"), "set", { name: "m" })).toMatchObject(CONFLICT);
    for (const type of ["string", "hash"] as const)
      expect(await createKey(keyNamed("h"), type, { name: "f", value: "" }, undefined)).toEqual(
        refusedWith("exists"),
      );
    expect(await renameKey(keyNamed("s"), "h")).toEqual(refusedWith("exists"));
    expect(await database.run([["GET", "s"], ["HGET", "h", "f"], ["DBSIZE"]])).toEqual([
      "12",
      "12",
      3,
    ]);
  });

  test("of a list notices shifted indexes among equal elements, and allows pushes at the end", async () => {
    await ask("RPUSH", "l", ..."xaaaay");
    const third = await shown("l", "list", 3);
    await ask("LPUSH", "l", "x");
    expect(await changeElement(keyNamed("l"), third, { value: "b" })).toMatchObject(CONFLICT);
    expect(await deleteElement(keyNamed("l"), third)).toMatchObject(CONFLICT);
    await database.run([
      ["LPOP", "l"],
      ["RPUSH", "l", "a"],
    ]);
    expect(await changeElement(keyNamed("l"), third, { value: "b" })).toEqual(DONE);
    for (const index of [4, 1])
      expect(await deleteElement(keyNamed("l"), await shown("l", "list", index))).toEqual(DONE);
    expect(await ask("LRANGE", "l", "0", "-1")).toEqual([..."xabya"]);
  });

  test("needs the rights for itself, and for no script or transaction", async () => {
    await ask("HSET", "h", "f", "1");
    const field = await shown("h", "hash", 0);
    const editAs = async (rules: string, number = 0) =>
      changeElement({ database: await userWith(rules, number), key: "h" }, field, { value: "2" });
    expect(await editAs("~* +@read")).toEqual(
      refusedWith("NOPERM this user has no permissions to run the 'hset' command"),
    );
    for (const keys of ["~other", "%R~h", "%W~h"])
      expect(await editAs(`${keys} +@all`)).toEqual(refusedWith("access one of the keys"));
    expect(await editAs("~* +type +hset")).toEqual(refusedWith("'hget'"));
    expect(await editAs("~* +@all -select +select|2", 1)).toEqual(refusedWith("'select'"));
    expect(await ask("HGET", "h", "f")).toBe("1");
    expect(await editAs("~h +type +hscan +hset")).toEqual(DONE);
  });

  test("runs no other command, and none that is disabled", async () => {
    await ask("ZADD", "z", "1", "m");
    const renamed = { name: "n", score: "1" };
    expect(await changeElement(keyNamed("z"), await shown("z", "zset", 0), renamed)).toEqual(
      refusedWith("unknown command"),
    );
    const copy = { key: "z", checks: [], writes: [["COPY", "other"]] };
    await expect(database.call("keys-edit", copy)).rejects.toThrow("400");
    const read = {
      key: "z",
      checks: [{ read: ["DEL"], expected: "1" }],
      writes: [["ZADD", "2", "m"]],
    };
    await expect(database.call("keys-edit", read)).rejects.toThrow("400");
    expect(await ask("ZRANGE", "z", "0", "-1", "WITHSCORES")).toEqual(["m", "1"]);
  });

  test("without an answer has an unknown outcome", async () => {
    const kindAfter = async (answer: () => Promise<unknown>) =>
      (await deleteKey({ database: new BrowsedDatabase(answer as never, 0), key: "k" })).kind;
    const failure = (status: number) => () =>
      Promise.reject(Object.assign(new Error("text"), { status }));
    expect(await kindAfter(() => Promise.resolve([{ error: "UNKNOWN lost" }]))).toBe("unknown");
    expect(await kindAfter(failure(0))).toBe("unknown");
    expect(await kindAfter(failure(503))).toBe("unknown");
    expect(await kindAfter(failure(401))).toBe("refused");
  });
});
