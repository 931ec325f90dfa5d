/** The key browser's reads and edits against a server. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { sendEdit } from "../../src/console/page/keys/checked-edit.ts";
import { BrowsedDatabase, PIECE_BYTES } from "../../src/console/page/keys/database.ts";
import {
  addElement,
  changeElement,
  changeString,
  createKey,
  deleteElement,
  deleteKey,
  renameKey,
  setExpiry,
} from "../../src/console/page/keys/edits.ts";
import { Pager } from "../../src/console/page/keys/pager.ts";
import {
  type ElementView,
  elementSource,
  keySource,
  placeOf,
} from "../../src/console/page/keys/sources.ts";
import { HttpServer } from "../http/http-server.ts";
import { errorWith } from "./calls.ts";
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

  test("come in shorter ranges after a reply was too long, but after no other error", async () => {
    await ask("RPUSH", "l", ...numbered(60));
    const rowsIfRefused = async (error: string, countMax: number) => {
      const call = (route: string, body: { commands: string[][] }) => {
        const [, , first, last] = body.commands[0]!;
        return Number(last) - Number(first) < countMax ? database.call(route, body) : [{ error }];
      };
      const target = { database: new BrowsedDatabase(call as never, 0), key: "l" };
      return (await pagesOf(elementSource(target, viewOf("list")), 50)).flat();
    };
    for (const error of ["OOM the values", "ERR it is too large", "UNKNOWN longer than"]) {
      expect((await rowsIfRefused(error, 20)).map(({ value }) => value!.bytes)).toEqual(
        numbered(60),
      );
      await expect(rowsIfRefused(error, 0)).rejects.toThrow(error);
    }
    await expect(rowsIfRefused("NOPERM", 20)).rejects.toThrow("NOPERM");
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

  test("of a value that is shown cut compares its start and its length", async () => {
    const long = "a".repeat(2000);
    for (const rules of ["~* +@all", "~* +@read +@write"]) {
      const target = { database: await userWith(rules), key: "h" };
      await ask("HSET", "h", "f", long);
      const field = await shown("h", "hash", 0);
      for (const other of [`b${long.slice(1)}`, `${long}a`]) {
        await ask("HSET", "h", "f", other);
        expect(await deleteElement(target, field)).toMatchObject(CONFLICT);
      }
      await ask("HSET", "h", "f", long);
      expect(await deleteElement(target, field)).toEqual(DONE);
    }
  });

  test("finds a score unchanged that a scan has shown", async () => {
    await ask("ZADD", "z", "1.1", "a", "-inf", "b", "1e30", "c");
    const page = await rowsOf("z", viewOf("zset", "*"));
    for (const row of page) {
      const typed = { name: row.name!.bytes, score: "2" };
      expect(await changeElement(keyNamed("z"), { type: "zset", row, page }, typed)).toEqual(DONE);
    }
    expect(await ask("ZCOUNT", "z", "2", "2")).toBe(3);
  });

  test("runs with the user's rights, and is logged under the user's name", async () => {
    await ask("HSET", "h", "f", "1");
    const field = await shown("h", "hash", 0);
    const editAs = async (rules: string, number = 0) =>
      changeElement({ database: await userWith(rules, number), key: "h" }, field, { value: "2" });
    expect(await editAs("~* +@read")).toEqual(refusedWith("run the 'hsetex' command"));
    for (const keys of ["~other", "%R~h", "%W~h"])
      expect(await editAs(`${keys} +@all`)).toEqual(refusedWith("No permissions to access a key"));
    expect(await editAs("~* +@all -select +select|2", 1)).toEqual(refusedWith("'select'"));
    for (const command of ["hget", "hsetex"]) {
      await ask("ACL", "LOG", "RESET");
      expect(await editAs(`~* +@all -${command}`)).toEqual(refusedWith(command.toUpperCase()));
      expect(await ask("ACL", "LOG")).toEqual([expect.arrayContaining([command, "u"])]);
    }
    expect(await ask("HGET", "h", "f")).toBe("1");
    expect(await editAs("~h +@read +@write +eval")).toEqual(DONE);
  });

  test("without EVAL is checked first, and refused if it has an index or two writes", async () => {
    const user = await userWith("~* +@read +@write");
    const as = (key: string) => ({ database: user, key });
    await createKey(as("h"), "hash", { name: "f", value: "1" }, undefined);
    await createKey(as("l"), "list", { value: "a" }, undefined);
    const field = await shown("h", "hash", 0);
    expect(await changeElement(as("h"), field, { value: "2" })).toEqual(DONE);
    expect(await changeElement(as("h"), field, { value: "3" })).toMatchObject(CONFLICT);
    expect(await addElement(as("h"), "hash", { name: "f" })).toEqual(refusedWith("exists"));
    const element = await shown("l", "list", 0);
    const needsScript = refusedWith("a user with EVAL");
    expect(await changeElement(as("l"), element, { value: "b" })).toEqual(needsScript);
    expect(await createKey(as("s"), "set", { name: "m" }, 500_000)).toEqual(needsScript);
    expect(await database.run([["HGET", "h", "f"], ["LINDEX", "l", "0"], ["DBSIZE"]])).toEqual([
      "2",
      "a",
      2,
    ]);
  });

  test("of two writes makes neither if one is forbidden, disabled or fails", async () => {
    await ask("ZADD", "z", "1", "m");
    await ask("RPUSH", "l", "a");
    const renamed = { name: "n", score: "1" };
    expect(await changeElement(keyNamed("z"), await shown("z", "zset", 0), renamed)).toEqual(
      refusedWith("needs ZREM"),
    );
    const user = await userWith("~* +@all -pexpire");
    expect(await createKey({ database: user, key: "s" }, "set", { name: "m" }, 500_000)).toEqual(
      refusedWith("needs PEXPIRE"),
    );
    const writes = [
      ["LSET", "0", "marker"],
      ["LREM", "no number", "marker"],
    ];
    expect(await sendEdit(keyNamed("l"), { checks: [], writes })).toEqual(errorWith("LREM"));
    expect(
      await database.run([["ZRANGE", "z", "0", "-1"], ["LINDEX", "l", "0"], ["DBSIZE"]]),
    ).toEqual([["m"], "a", 2]);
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
