/** Pages of other sites can neither write through the HTTP port nor load its answers, also with a password that a browser remembers. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { HttpServer } from "./http-server.ts";

const LOGIN = { authorization: `Basic ${btoa(":made-up")}` };

let server: HttpServer;
beforeAll(async () => {
  server = await HttpServer.start("--requirepass", "made-up");
}, 120_000);
afterAll(() => server?.stop());

const write = (method: string, path: string, headers: Record<string, string>, body = "new") =>
  server.fetch(path, { method, body, headers: { ...LOGIN, ...headers } });

test.each<Record<string, string>>([
  { origin: "https://shop.example", "sec-fetch-site": "cross-site" },
  { "sec-fetch-site": "same-site" },
  { "sec-fetch-site": "cross-site", "x-dkv-console": "any" },
  { origin: "http://127.0.0.1:1" },
  { origin: "null" },
])("a write with %j is refused", async (headers) => {
  await write("PUT", "/kv/a", {}, "old");
  for (const method of ["POST", "PUT", "DELETE"])
    expect((await write(method, "/kv/a", headers)).status).toBe(403);
  expect((await write("POST", "/console/api/run", headers)).status).toBe(403);
  expect(await server.text("/kv/a", { headers: { ...LOGIN, ...headers } })).toBe("old");
});

test("programs and the port's own pages write, also through a proxy that changes the Host", async () => {
  const allowed: Record<string, string>[] = [
    {},
    { origin: `http://127.0.0.1:${server.httpPort}` },
    { origin: "https://proxy.example", "sec-fetch-site": "same-origin" },
    { origin: "http://proxy.example", "x-dkv-console": "any" },
  ];
  for (const headers of allowed) expect((await write("POST", "/kv/a", headers)).status).toBe(204);
});

test("every answer forbids a page to load it", async () => {
  await write("PUT", "/kv/short", {});
  await write("PUT", "/kv/long", {}, " ".repeat(100_000));
  const paths = ["/kv/short", "/kv/long", "/kv/none", "/cluster", "/metrics", "/livez", "/none"];
  for (const path of paths) {
    for (const login of [LOGIN, {}]) {
      const response = await server.fetch(path, { headers: login });
      await response.bytes();
      expect({ path, ...Object.fromEntries(response.headers) }).toMatchObject({
        path,
        "x-content-type-options": "nosniff",
        "cross-origin-resource-policy": "same-origin",
        "x-frame-options": "DENY",
      });
    }
  }
});
