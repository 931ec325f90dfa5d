/** A request for a value is refused, or it means the key that its path spells. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { HttpServer } from "./http-server.ts";

setDefaultTimeout(60_000);

let server: HttpServer;
beforeAll(async () => {
  server = await HttpServer.start();
});
afterAll(() => server?.stop());

/** Sends the characters of `path` as bytes, which fetch() would encode. */
function send(method: string, path: string, host = "Host: localhost\r\n"): Promise<string> {
  const version = host === "" ? "1.0" : "1.1";
  const body = method === "PUT" ? "Content-Length: 1\r\n\r\nx" : "\r\n";
  return server.raw(`${method} /kv/${path} HTTP/${version}\r\n${host}Connection: close\r\n${body}`);
}

test.each([
  ["a\\b", "%5C"],
  ["a%5Cb\\c", "%5C"],
  ["a/b\\c/", "%5C"],
  ["a\\b//c", "%5C"],
  [`${"a/".repeat(31)}b\\c/d`, "%5C"],
  ["caf\xe9", "not UTF-8"],
  ["a//\xff\xfe", "not UTF-8"],
])("the path %j is refused, and changes nothing", async (path, advice) => {
  await server.ask("FLUSHALL");
  for (const method of advice === "%5C" ? ["PUT", "GET", "DELETE"] : ["PUT", "DELETE"]) {
    const answer = await send(method, path);
    expect(answer).toStartWith("HTTP/1.1 400");
    expect(answer).toContain(advice);
  }
  expect(await server.ask("DBSIZE")).toBe(0);
});

test.each([
  ["a%5Cb/c%5cd", "a\\b/c\\d"],
  ["a%255Cb", "a%5Cb"],
  ["caf\xc3\xa9", "caf\xc3\xa9"],
  ["%ef%bf%bd", "\xef\xbf\xbd"],
  ["a//b/", "a//b/"],
  ["a%2F..%2Fb", "a/../b"],
  [`${"a/".repeat(200)}b`, `${"a/".repeat(200)}b`],
])("the path %j writes its own key", async (path, key) => {
  await server.ask("FLUSHALL");
  expect(await send("PUT", path)).toStartWith("HTTP/1.1 204");
  expect(await server.ask("GET", key)).toBe("x");
});

test("a key with U+FFFD is read in the spelling of encodeURIComponent", async () => {
  await server.ask("SET", "\xef\xbf\xbd", "old");
  expect(await send("GET", encodeURIComponent("\uFFFD"))).toEndWith("old");
});

test("without a Host the runtime keeps a backslash, but not a byte that is not UTF-8", async () => {
  expect(await send("PUT", "old\\client", "")).toContain(" 204 ");
  expect(await server.ask("GET", "old\\client")).toBe("x");
  expect(await send("PUT", "caf\xe9", "")).toContain(" 400 ");
});
