import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { HttpServer } from "../http/http-server.ts";
import { until } from "../support/dkv-cluster.ts";
import { ConsoleCalls, errorWith } from "./calls.ts";

let server: HttpServer;
let open: ConsoleCalls;

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no", "--redis-compatibility", "7.4");
  open = new ConsoleCalls(server.httpPort);
});
afterAll(() => server.stop());

const blockedCount = async () =>
  /total_blocking_keys:(\d+)/.exec(`${await server.ask("INFO", "clients")}`)![1];

describe("the page", () => {
  test("a browser is sent to it by a relative address, and curl gets the index", async () => {
    const browser = { headers: { accept: "text/html,*/*" }, redirect: "manual" } as const;
    for (const path of ["/", "/console"])
      expect((await server.fetch(path, browser)).headers.get("location")).toBe("console/");
    expect(await server.text("/")).toStartWith("/metrics");
  });

  test("its files have a strict policy, the licences, and a tag for caches", async () => {
    for (const name of ["", "main.js", "main.css", "icon.svg?any"]) {
      const { status, headers } = await server.fetch(`/console/${name}`);
      expect(status).toBe(200);
      expect(headers.get("content-security-policy")).toMatch(
        /^default-src 'none'.*frame-ancestors 'none'/,
      );
      expect(headers.get("content-security-policy")).not.toContain("unsafe");
      const again = await server.fetch(`/console/${name}`, {
        headers: { "if-none-match": headers.get("etag")! },
      });
      expect(again.status).toBe(304);
    }
    const script = await server.text("/console/main.js", {
      headers: { "accept-encoding": "identity" },
    });
    expect(script).toMatch(/\/\*! preact\s+The MIT License[\s\S]*\/\*! uplot\s+The MIT License/);
    expect(await server.text("/console/main.js")).toBe(script);
    expect((await server.fetch("/console/main.tsx")).status).toBe(404);
    expect((await server.fetch("/console/", { method: "POST" })).status).toBe(405);
  });

  test("http-console no removes the page and its calls", async () => {
    const without = await HttpServer.start("--http-console", "no");
    try {
      expect((await without.fetch("/console/")).status).toBe(404);
      expect((await new ConsoleCalls(without.httpPort).post("session")).status).toBe(404);
      expect(await without.text("/", { headers: { accept: "text/html" } })).toStartWith("/metrics");
    } finally {
      await without.stop();
    }
  });
});

describe("access", () => {
  const write = { commands: [["SET", "guarded", "1"]] };

  test("a request that another site could make runs nothing, also with valid credentials", async () => {
    const authorization = `Basic ${btoa("default:")}`;
    const refused = [
      { authorization, "content-type": "text/plain" },
      { ...open.headers, "sec-fetch-site": "cross-site" },
      { ...open.headers, "sec-fetch-site": "same-site" },
      { ...open.headers, host: "elsewhere.example" },
    ];
    for (const headers of refused)
      expect((await open.post("run", write, { headers })).status).toBe(403);
    const preflight = await open.post("run", write, { method: "OPTIONS", body: null });
    expect(preflight.status).toBe(405);
    expect([...preflight.headers.keys()].join()).not.toContain("access-control");
    expect(
      (await server.fetch("/console/", { headers: { host: "elsewhere.example" } })).status,
    ).toBe(403);
    expect(await server.ask("EXISTS", "guarded")).toBe(0);
  });

  test("commands have the user's rights, until its password changes or it is deleted", async () => {
    await server.ask("ACL", "SETUSER", "reader", "on", ">first", "~open:*", "+get");
    const reader = new ConsoleCalls(server.httpPort, "reader:first");
    expect(await reader.call("session")).toMatchObject({
      user: "reader",
      hasPassword: true,
      mode: "single",
    });
    expect(await reader.run(["GET open:a", "GET other", "SET open:a 1"])).toEqual([
      null,
      errorWith("NOPERM"),
      errorWith("NOPERM"),
    ]);
    expect(await reader.run(["GET open:a"], { database: 1 })).toEqual([errorWith("'select'")]);
    await server.ask("ACL", "SETUSER", "reader", "resetpass", ">second");
    const refusal = await reader.post("session");
    expect([refusal.status, refusal.headers.get("www-authenticate")]).toEqual([401, null]);
    // `default` is open, and must not stand in for the user.
    await server.ask("ACL", "DELUSER", "reader");
    expect(
      (await new ConsoleCalls(server.httpPort, "reader:second").post("run", write)).status,
    ).toBe(401);
  });

  test("with a password the calls need it, and any host name is served", async () => {
    await server.ask("CONFIG", "SET", "requirepass", "secret");
    const admin = new ConsoleCalls(server.httpPort, "default:secret");
    try {
      expect((await open.post("session")).status).toBe(401);
      expect((await server.fetch("/console/")).status).toBe(200);
      const headers = { ...admin.headers, host: "db.example" };
      expect((await admin.post("session", {}, { headers })).status).toBe(200);
    } finally {
      await admin.call("run", { commands: [["CONFIG", "SET", "requirepass", ""]] });
    }
  });
});

describe("the route run", () => {
  test("bytes, large integers, errors and databases arrive as they are", async () => {
    const value = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
    const commands = [
      ["SET", "\xff", value],
      ["MGET", "\xff", "none"],
      ["INCRBY", "n", "9007199254740993"],
      ["LPOP", "n"],
    ];
    expect(await open.call("run", { commands, database: 3 })).toEqual([
      "OK",
      [value, null],
      "9007199254740993",
      errorWith("WRONGTYPE"),
    ]);
    expect(await open.run(["EXISTS n"])).toEqual([0]);
    expect(await open.run(["SET n 1"], { database: 99 })).toEqual([errorWith("out of range")]);
    expect(await open.run(["EXISTS n"])).toEqual([0]);
  });

  test.each([
    ["no JSON", "{", 400],
    ["no commands", "{}", 400],
    ["a command without words", '{"commands":[[]]}', 400],
    ["a character that is no byte", '{"commands":[["GET","€"]]}', 400],
    ["a body that is too long", " ".repeat(8 * 1024 * 1024 + 1), 413],
  ])("%s is refused", async (_, body, status) => {
    expect((await open.post("run", {}, { body, keepalive: false })).status).toBe(status);
  });

  test("a name that is no route is not found", async () => {
    expect((await open.post("constructor")).status).toBe(404);
  });

  test.each(["SUBSCRIBE a", "monitor", "HELLO 3", "CLIENT REPLY OFF", "AUTH a b", "SYNC"])(
    "%s is refused before any command runs",
    async (line) => {
      await expect(open.run(["SET early 1", line])).rejects.toThrow(/^400 .*use dkv cli/);
      expect(await server.ask("EXISTS", "early")).toBe(0);
    },
  );

  test("long replies end the run, unless their strings are cut", async () => {
    await open.run([`SETRANGE long ${17 << 20} x`]);
    expect(await open.run(["PING", "GET long", "PING"])).toEqual([
      "PONG",
      errorWith("16 MiB"),
      errorWith("16 MiB"),
    ]);
    expect(
      await open.run(["GET long", "DEL long"], { stringBytesMax: 2, cutFrom: (17 << 20) - 1 }),
    ).toEqual([{ cut: "\0x", length: (17 << 20) + 1 }, 1]);
  });

  test("a command that waits ends at the time limit, and when the browser goes away", async () => {
    expect(await open.run(["BLPOP queue 0.01"])).toEqual([null]);
    expect(await open.run(["BLPOP queue 0"], { timeoutMs: 20 })).toEqual([
      errorWith("UNKNOWN no reply"),
    ]);
    expect(await blockedCount()).toBe("0");
    const stop = new AbortController();
    const waiting = open
      .post("run", { commands: [["BLPOP", "queue", "0"]] }, { signal: stop.signal })
      .catch(() => undefined);
    await until("the command waits", async () => (await blockedCount()) === "1");
    stop.abort();
    await waiting;
    await until("it has ended", async () => (await blockedCount()) === "0");
  }, 25_000); // Less than the time limit of a run, which would end it, too.
});

describe("the route lines", () => {
  const lines = (...given: string[]) => open.call("lines", { lines: given });

  test("lines are split and answered as by redis-cli", async () => {
    expect(
      await lines(`rpush 'a b' "é\\n\\x00" 2`, `LRANGE "a b" 0 -1`, "PING", "GET 'a b'"),
    ).toEqual({
      replies: [
        { text: "(integer) 2", isError: false },
        { text: '1) "\\xc3\\xa9\\n\\x00"\n2) "2"', isError: false },
        { text: "PONG", isError: false },
        { text: expect.stringMatching(/^\(error\) WRONGTYPE/), isError: true },
      ],
    });
    await expect(lines('GET "a')).rejects.toThrow("close each quote");
  });

  test("a drastic command runs only when it is confirmed, however it is spelled", async () => {
    expect(await lines("SET kept 1")).toHaveProperty("replies");
    expect(await lines("MULTI", '"\\x66lushALL"', "EXEC")).toEqual({ drastic: "FLUSHALL" });
    expect(await server.ask("EXISTS", "kept")).toBe(1);
    await open.call("lines", { lines: ["flushall"], isConfirmed: true });
    expect(await server.ask("EXISTS", "kept")).toBe(0);
  });
});
