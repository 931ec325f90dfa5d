/** A request for a value means the key that its path spells. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { HttpServer } from "./http-server.ts";

setDefaultTimeout(120_000);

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
  ["a\\b//c\\d", "a\\b//c\\d"],
  ["caf%E9", "caf\xe9"],
  ["a#b", "a#b"],
  ["%EF%BF%BD", "\xef\xbf\xbd"],
  ["a/../b", "b"],
  ["a%5Cb/c%5cd", "a\\b/c\\d"],
  ["a%255Cb", "a%5Cb"],
  ["caf%C3%A9", "caf\xc3\xa9"],
  ["%ef%bf%bd", "\xef\xbf\xbd"],
  ["a//b/", "a//b/"],
  ["a%2F..%2Fb", "a/../b"],
  [`${"a/".repeat(200)}b`, `${"a/".repeat(200)}b`],
])("the path %j writes its own key", async (path, key) => {
  await server.ask("FLUSHALL");
  expect(await send("PUT", path)).toStartWith("HTTP/1.1 204");
  expect(await server.ask("GET", key)).toBe("x");
});

test.each(["caf\xe9", "caf\xc3\xa9"])("the path %j is refused, and writes no key", async (path) => {
  await server.ask("FLUSHALL");
  expect(await send("PUT", path)).toMatch(/^HTTP\/1.1 400 .*percent-encoded/s);
  expect(await server.ask("KEYS", "*")).toEqual([]);
});

test("a key with U+FFFD is read in the spelling of encodeURIComponent", async () => {
  await server.ask("SET", "\xef\xbf\xbd", "old");
  expect(await send("GET", encodeURIComponent("\uFFFD"))).toEndWith("old");
});

test("a request without a Host keeps a backslash, too", async () => {
  expect(await send("PUT", "old\\client", "")).toContain(" 204 ");
  expect(await server.ask("GET", "old\\client")).toBe("x");
});
