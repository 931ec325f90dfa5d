import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { Config } from "../../src/config/config.ts";
import { whyConsoleIsOff } from "../../src/http/switches.ts";
import { HttpServer } from "../http/http-server.ts";
import { until } from "../support/dkv-cluster.ts";
import { ConsoleCalls, errorWith, openHttpPort } from "./calls.ts";

let server: HttpServer;
let open: ConsoleCalls;

beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no", "--redis-compatibility", "7.4");
  open = new ConsoleCalls(server.httpPort);
});
afterAll(() => server.stop());

const blockedCount = async () =>
  /total_blocking_keys:(\d+)/.exec(`${await server.ask("INFO", "clients")}`)![1];

/** Sends the head of a call, on a connection that reads nothing yet. */
function beginCall({ headers }: ConsoleCalls, name: string, bodyBytes: number) {
  const all = { ...headers, host: "127.0.0.1", connection: "close", "content-length": bodyBytes };
  const lines = Object.entries(all).map((header) => `${header.join(": ")}\r\n`);
  const socket = connect(server.httpPort, "127.0.0.1").pause();
  socket.write(`POST /console/api/${name} HTTP/1.1\r\n${lines.join("")}\r\n`);
  return socket;
}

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
    expect(/\bBuffer\.|\bprocess\.env/.exec(script)?.[0]).toBeUndefined();
    expect(await server.text("/console/main.js")).toBe(script);
    expect((await server.fetch("/console/main.tsx")).status).toBe(404);
    expect((await server.fetch("/console/", { method: "POST" })).status).toBe(405);
  });

  test.each([
    ["", undefined],
    ["--http-bind 0.0.0.0 ::1", undefined],
    ["--bind 192.0.2.1 --http-bind 192.0.2.1 127.0.0.1", undefined],
    ["--bind 127.0.0.1 --http-bind *", "http-bind"],
    ["--bind 192.0.2.1 --http-bind 192.0.2.1 -192.0.2.2", "http-bind"],
    ["--bind * --http-bind ::*", "http-bind"],
    ["--bind 127.0.0.1 --http-bind * --http-console yes", undefined],
    ["--port 0 --unixsocket dkv.sock", "port 0"],
    [
      "--port 0 --tls-port 6379 --tls-cert-file a --tls-key-file b.key --tls-ca-cert-file c",
      "port 0",
    ],
    ["--port 0 --unixsocket dkv.sock --http-console yes", undefined],
    ["--http-console no", "http-console is no"],
  ])("with '%s' the reason for no console is %p", (flags, reason) => {
    const config = Config.load({ argv: flags.split(" ").filter(Boolean), environment: {} });
    expect(whyConsoleIsOff(config)).toEqual(reason && expect.stringContaining(reason));
  });

  test("a console that is off has no calls, and its page says how to turn it on", async () => {
    const argv = ["--port", "0", "--unixsocket", "dkv.sock"];
    const http = openHttpPort(...argv);
    try {
      const page = await fetch(`http://127.0.0.1:${http.port}/`, {
        headers: { accept: "text/html" },
      });
      expect([page.status, await page.text()]).toEqual([
        404,
        expect.stringContaining("http-console yes"),
      ]);
      expect((await new ConsoleCalls(http.port).post("session")).status).toBe(404);
    } finally {
      http.stop();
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

  test("without a password another site is refused, also without protected mode", async () => {
    await server.ask("CONFIG", "SET", "protected-mode", "no");
    const headers = { ...open.headers, host: "elsewhere.example" };
    const { status } = await open.post("run", write, { headers });
    await server.ask("CONFIG", "SET", "protected-mode", "yes");
    expect(status).toBe(403);
  });

  test("a call fails if its user loses the password while the body arrives", async () => {
    await server.ask("ACL", "SETUSER", "slow", "on", ">word", "~*", "+set");
    const slow = new ConsoleCalls(server.httpPort, "slow:word");
    const body = JSON.stringify(write);
    const socket = beginCall(slow, "run", body.length);
    await new Promise((resolve) => socket.write(body.slice(0, 1), resolve));
    await slow.call("session");
    await server.ask("ACL", "SETUSER", "slow", "resetpass");
    socket.write(body.slice(1));
    expect(await text(socket)).toStartWith("HTTP/1.1 401");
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
    ["a body with too many values", `{"commands":[[${"0,".repeat(100_000)}0]]}`, 413],
    ["a body that is too long", " ".repeat(8 * 1024 * 1024 + 1), 413],
  ])("%s is refused", async (_, body, status) => {
    expect((await open.post("run", {}, { body, keepalive: false })).status).toBe(status);
  });

  test("commas in a string are no values", async () => {
    const value = '\\",'.repeat(110_000);
    expect(await open.run([`ECHO ${value}`])).toEqual([value]);
  });

  test("run-at multiplies no command", async () => {
    const { nodeId } = await open.call<{ nodeId: string }>("session");
    const at = (word: string, ...nodeIds: string[]) =>
      open.call("run-at", { command: ["ECHO", word], nodeIds });
    expect(await at("a", nodeId, "other")).toEqual(["a", errorWith("no such node")]);
    await expect(at("a", nodeId, nodeId)).rejects.toThrow("named twice");
    await expect(at("a".repeat(5000), nodeId)).rejects.toThrow("too long");
  });

  test("an answer that is not read holds back long calls, until its browser goes away", async () => {
    // As JSON this is just below 16 MiB.
    await open.run(["SETRANGE zeros 2790000 x"]);
    const body = JSON.stringify({ commands: [["GET", "zeros"]] });
    const socket = beginCall(open, "run", body.length);
    socket.write(body);
    const long = async () => (await open.run(["GETRANGE zeros 0 99999"]))[0];
    await until("long calls are refused", async () => typeof (await long()) !== "string");
    expect(await long()).toEqual(errorWith("too much memory"));
    expect(await open.run(["DEL none"])).toEqual([0]);
    socket.destroy();
    await until("they pass again", async () => typeof (await long()) === "string");
    expect(await open.run(["SETRANGE zeros 2800000 x", "GET zeros"])).toEqual([
      2_800_001,
      errorWith("16 MiB"),
    ]);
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
    await expect(lines(`DEL${" a".repeat(100_000)}`)).rejects.toThrow("413");
  });

  test("the text of a deeply nested reply stays short", async () => {
    const script = "local t = {1, 2} for i = 1, 100 do t = {t} end return t";
    expect(await lines(`EVAL "${script}" 0`)).toMatchObject({
      replies: [{ text: expect.stringMatching(/\n {40}2\) \(integer\) 2$/) }],
    });
  });

  test("a drastic command runs only when it is confirmed, however it is spelled", async () => {
    expect(await lines("SET kept 1")).toHaveProperty("replies");
    expect(await lines("MULTI", '"\\x66lushALL"', "EXEC")).toEqual({ drastic: "FLUSHALL" });
    expect(await server.ask("EXISTS", "kept")).toBe(1);
    await open.call("lines", { lines: ["flushall"], isConfirmed: true });
    expect(await server.ask("EXISTS", "kept")).toBe(0);
  });
});
