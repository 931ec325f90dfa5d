/** The key browser's reads and edits of JSON documents, against a server. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { bytesOfText } from "../../src/console/page/bytes.ts";
import { BrowsedDatabase, PIECE_BYTES } from "../../src/console/page/keys/database.ts";
import {
  addChild,
  CHILDREN_MAX,
  changeNode,
  deleteNode,
  isContainer,
  type JsonNode,
  readChildren,
  readNode,
  readPiece,
} from "../../src/console/page/keys/json/json-nodes.ts";
import {
  type JsonStep,
  pathOf,
  stepsOf,
  visibleJson,
} from "../../src/console/page/keys/json/json-text.ts";
import type { BrowsedKey } from "../../src/console/page/keys/sources.ts";
import { indentTokens } from "../../src/console/page/keys/spelling.ts";
import { HttpServer } from "../http/http-server.ts";
import { databaseAt, numbered } from "./keys-calls.ts";

const NAMES = [
  "10",
  "2",
  "",
  "*",
  "a.b",
  '"],{:',
  "\\",
  "'",
  "$",
  "\0\n\x7f",
  "à\u202e\u{e0001}😀",
  "__proto__",
  "null",
].map(bytesOfText);
const VALUES = [
  "18446744073709551615",
  "-9223372036854775808",
  "1.0",
  "[]",
  "{}",
  "null",
  '"a\\\\"',
  '[[1,{"":",]"}],true]',
];
const MEMBERS = NAMES.map((name, at) => `${JSON.stringify(name)}:${VALUES[at % VALUES.length]}`);
const USERS = numbered(250).map((id) => `{"id":${id},"on":true,"note":"${"n".repeat(1200)}"}`);
const DONE = { kind: "done" } as const;

let server: HttpServer;
let target: BrowsedKey;

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no");
  target = { database: databaseAt(server.httpPort), key: "doc" };
});
afterAll(() => server.stop());

const ask = (name: string, ...words: string[]) =>
  target.database.read([name, "doc", ...words], undefined, { stringBytesMax: undefined });

/** Opens one container after the other, as a user does. */
async function nodeAt(steps: JsonStep[], at = target): Promise<JsonNode> {
  let node = await readNode(at, { steps: [], parent: undefined });
  for (const step of steps)
    node = (await readChildren(at, node, 0)).find((child) => child.steps.at(-1) === step)!;
  return node;
}

async function textOfTree(at: BrowsedKey, node: JsonNode): Promise<string> {
  if (!isContainer(node.kind)) return node.text!;
  const parts: string[] = [];
  for (let first = 0; first < node.length; first += CHILDREN_MAX)
    for (const child of await readChildren(at, node, first)) {
      const name = node.kind === "object" ? `${JSON.stringify(child.steps.at(-1))}:` : "";
      parts.push(name + (await textOfTree(at, child)));
    }
  return node.kind === "object" ? `{${parts}}` : `[${parts}]`;
}

test("stepsOf reads what pathOf writes, and refuses paths to several values", () => {
  expect(stepsOf(pathOf([...NAMES, 7]))).toEqual([...NAMES, 7]);
  expect(stepsOf("a['b c'][-1].d")).toEqual(["a", "b c", -1, "d"]);
  for (const path of ["$..a", "$.*", "$[0:2]", "$[?(@.a)]", "$["])
    expect(() => stepsOf(path)).toThrow("one value");
});

describe.each([
  ["small", 3],
  ["large", USERS.length],
])("a %s document", (_, userCount) => {
  const text = `{${MEMBERS},"users":[${USERS.slice(0, userCount)}]}`;

  test("has all its digits and its order in the tree, and comes in short answers", async () => {
    await ask("JSON.SET", "$", text);
    const database = new BrowsedDatabase(async <T>(name: string, body: unknown) => {
      const answer = await target.database.call<T>(name, body as object);
      expect(JSON.stringify(answer).length).toBeLessThan(PIECE_BYTES);
      return answer;
    }, 0);
    const watched = { ...target, database };
    expect(await textOfTree(watched, await nodeAt([], watched))).toBe(text);
  });

  test("is changed at members of any name", async () => {
    await ask("JSON.SET", "$", text);
    const root = await nodeAt([]);
    for (const [at, node] of (await readChildren(target, root, 0)).slice(0, -1).entries()) {
      expect(await addChild(target, root, "0", NAMES[at])).toMatchObject({ kind: "refused" });
      expect(await deleteNode(target, node)).toEqual(DONE);
      expect(await changeNode(target, node, "0")).toMatchObject({ kind: "conflict" });
      expect(await addChild(target, root, node.text!, NAMES[at])).toEqual(DONE);
    }
    expect(await deleteNode(target, await nodeAt(["users"]))).toEqual(DONE);
    const rest = await nodeAt([]);
    expect(await changeNode(target, rest, indentTokens(visibleJson(rest.text!)))).toEqual(DONE);
    expect(await ask("JSON.GET")).toBe(`{${MEMBERS}}`);
  });

  test("is not changed at an index that has shifted, but after an append", async () => {
    await ask("JSON.SET", "$", text);
    const [first, second] = [await nodeAt(["users", 0, "on"]), await nodeAt(["users", 1, "on"])];
    expect(await addChild(target, await nodeAt(["users"]), "{}")).toEqual(DONE);
    expect(await changeNode(target, first, "false")).toEqual(DONE);
    await ask("JSON.DEL", "$.users[0]");
    expect(await changeNode(target, second, "false")).toMatchObject({ kind: "conflict" });
    await ask("DEL");
    expect(await deleteNode(target, second)).toMatchObject({ kind: "conflict" });
  });
});

test("a long string comes in pieces", async () => {
  for (const length of [20_000, PIECE_BYTES - 4, PIECE_BYTES - 3, PIECE_BYTES + 9]) {
    const text = `"${"s".repeat(length)}"`;
    await ask("JSON.SET", "$", text);
    const node = await nodeAt([]);
    const pieces = [await readPiece(target, node, 0), await readPiece(target, node, PIECE_BYTES)];
    expect(pieces.map(({ bytes }) => bytes).join("")).toBe(text);
  }
});

test("a user without JSON.DEBUG and EVAL reads a document, and edits it outside arrays", async () => {
  await ask("JSON.SET", "$", '{"a":1,"b":["c"]}');
  await server.ask("ACL", "SETUSER", "u", "on", ">p", "~doc", "+@read", "+@write", "-json.debug");
  const own = { ...target, database: databaseAt(server.httpPort, 0, "u:p") };
  expect(await changeNode(own, await nodeAt(["a"], own), "2")).toEqual(DONE);
  expect(await addChild(own, await nodeAt([], own), "3", "d")).toEqual(DONE);
  expect(await deleteNode(own, await nodeAt(["b", 0], own))).toMatchObject({ kind: "refused" });
  expect(await textOfTree(own, await nodeAt([], own))).toBe('{"a":2,"b":["c"],"d":3}');
});
