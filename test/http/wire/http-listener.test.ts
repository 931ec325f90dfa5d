/** The sockets of the HTTP port: how requests are read, and which connections are closed. */
import { afterEach, describe, expect, test } from "bun:test";
import { METHODS } from "node:http";
import * as net from "node:net";
import * as tls from "node:tls";
import { TlsSetup } from "../../../src/app/node/tls-setup.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { Config } from "../../../src/config/config.ts";
import type { HttpRoutes } from "../../../src/http/wire/exchange.ts";
import { HEAD_BYTES_MAX } from "../../../src/http/wire/http-connection.ts";
import { HttpListener, IDLE_MS } from "../../../src/http/wire/http-listener.ts";
import { serverFlags, testCertificates } from "../../support/certificates.ts";
import { until } from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/ports.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const ROOM = 3;
const logger = createLogger({ level: "nothing", file: "" });
const { authority, server } = testCertificates();
const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`;
const put = (fields: string) => `PUT /a HTTP/1.1\r\nHost: a\r\n${fields}\r\n\r\n`;
const echo: HttpRoutes["answer"] = async (path, request) =>
  new Response(`<${path} ${await request.text()}>`);

let listener: HttpListener;
let clock: SimulatedClock;
let errors: string[];
afterEach(() => listener.stop());

function listen(answer = echo, hasTls = false): void {
  clock = new SimulatedClock(Date.now(), true);
  errors = [];
  const argv = hasTls ? ["--http-port", "1", "--http-tls", "yes", ...serverFlags(server)] : [];
  const config = Config.load({ argv, environment: {} });
  listener = new HttpListener({
    ...{ bind: ["127.0.0.1"], port: freePort(), clock, logger },
    credentials: TlsSetup.open({ config, clock, logger })?.credentials,
    routes: { headers: {}, answer, onError: ({ message }) => errors.push(message) },
    hasRoom: (count) => count < ROOM,
  });
}

class Visitor {
  text = "";
  readonly socket: net.Socket;
  readonly closed: Promise<unknown>;

  constructor(bytes = "", hasTls = false) {
    const place = { port: listener.port, host: "127.0.0.1" };
    this.socket = hasTls ? tls.connect({ ...place, ca: authority.cert }) : net.connect(place);
    this.closed = new Promise((resolve) => this.socket.on("close", resolve));
    this.socket.on("error", () => undefined);
    this.socket.on("data", (chunk: Buffer) => {
      this.text += chunk.toString("latin1");
    });
    if (bytes !== "") this.socket.write(bytes, "latin1");
  }

  get statuses(): string[] {
    return this.text.match(/(?<=HTTP\/1\.1 )\d+/g) ?? [];
  }

  sees(text: string): Promise<void> {
    return until(text, async () => this.text.includes(text));
  }
}

const counts = (count: number) =>
  until(`${count} connections`, async () => listener.connectionCount === count);

describe("a request", () => {
  test("is read however its bytes are split, and pipelined ones are answered in order", async () => {
    listen();
    const bytes = `${put("Content-Length: 5")}hello\r\n${get("/b")}${get("http://a:1/c?d")}`;
    const whole = new Visitor(bytes);
    const split = new Visitor();
    split.socket.setNoDelay(true);
    for (const byte of bytes) {
      split.socket.write(byte);
      await Bun.sleep(1);
    }
    for (const visitor of [whole, split]) {
      await visitor.sees("</c?d >");
      expect(visitor.text.match(/<.*?>/g)).toEqual(["</a hello>", "</b >", "</c?d >"]);
    }
  });

  test("reaches the routes with its own method, also a rare one such as PROPFIND", async () => {
    listen((_, request) => new Response(null, { status: 204, headers: { seen: request.method } }));
    const methods = METHODS.filter((method) => method !== "CONNECT");
    const heads = methods.map((method) => `${method} /a HTTP/1.1\r\nHost: a\r\n\r\n`);
    const visitor = new Visitor(`${heads.join("")}GET / HTTP/1.0\r\n\r\n`);
    await visitor.closed;
    expect(visitor.text.match(/(?<=seen: )\S+/g)).toEqual([...methods, "GET"]);
    expect(visitor.text).toContain("seen: PROPFIND");
  });

  test("may have its scheme in capitals", async () => {
    listen();
    const visitor = new Visitor(`${get("HTTP://A/b")}GET Https://a/C HTTP/1.0\r\n\r\n`);
    await visitor.closed;
    expect(visitor.text.match(/<.*?>/g)).toEqual(["</b >", "</C >"]);
  });

  test.each([
    ["two lengths", put("Content-Length: 1\r\nContent-Length: 2"), "400"],
    ["a length with a sign", put("Content-Length: +1"), "400"],
    ["a length beside chunks", put("Content-Length: 1\r\nTransfer-Encoding: chunked"), "400"],
    ["a space before a colon", put("Content-Length : 1"), "400"],
    ["a folded line", put("X: a\r\n b"), "400"],
    ["a bare LF", put("X: a\nContent-Length: 1"), "400"],
    ["no Host", "GET / HTTP/1.1\r\n\r\n", "400"],
    ["an unknown method", "BREW / HTTP/1.1\r\nHost: a\r\n\r\n", "400"],
    ["the method CONNECT", "CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n", "400"],
    ["a path that is not percent-encoded", get("/caf\xc3\xa9"), "400"],
    ["a long head", get(`/${"a".repeat(HEAD_BYTES_MAX)}`), "431"],
    ["a body in chunks", put("Transfer-Encoding: chunked"), "200"],
    ["Connection: close", put("Connection: close"), "200"],
    ["HTTP/1.0", "GET / HTTP/1.0\r\n\r\n", "200"],
    ["HTTP/1.0 and keep-alive", "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", "200"],
  ])("with %s is the last of its connection", async (_, bytes, status) => {
    const paths: string[] = [];
    listen((path, ...rest) => {
      paths.push(path);
      return echo(path, ...rest);
    });
    const visitor = new Visitor(bytes + get("/next"));
    await visitor.closed;
    expect(visitor.statuses).toEqual([status]);
    expect(paths).not.toContain("/next");
  });

  test("of a pipeline runs after the answer before it, and so does a refusal", async () => {
    const steps: string[] = [];
    listen(async (path) => {
      steps.push(`begin ${path}`);
      await Bun.sleep(20);
      steps.push(`end ${path}`);
      return new Response(path);
    });
    const visitor = new Visitor(`${get("/1")}${get("/2")}nonsense\r\n`);
    await visitor.closed;
    expect(steps).toEqual(["begin /1", "end /1", "begin /2", "end /2"]);
    expect(visitor.statuses).toEqual(["200", "200", "400"]);
  });

  test("reaches the routes with all its headers, also thousands and repeated ones", async () => {
    listen((_, { headers }) => new Response(`<${headers.get("origin")} ${headers.get("host")}>`));
    const visitor = new Visitor(put(`${"a: b\r\n".repeat(2500)}Host: b\r\nOrigin: c`));
    await visitor.sees(">");
    expect(visitor.text).toEndWith("<c a, b>");
  });

  test("that offers HTTP/2, as those of Java's client do, is answered in HTTP/1.1", async () => {
    listen();
    const offer = put("Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 5");
    const whole = new Visitor(`${offer}hello${get("/next")}`);
    const split = new Visitor(`${offer}he`);
    await whole.closed;
    split.socket.write("llo");
    await split.closed;
    for (const { text } of [whole, split]) expect(text.match(/<.*?>/g)).toEqual(["</a hello>"]);
  });

  test("that does not end keeps a long pipeline behind it in the socket", async () => {
    const begun = Promise.withResolvers<void>();
    listen(() => new Promise(() => begun.resolve()));
    const visitor = new Visitor(get("/").repeat(2 ** 20));
    const before = process.memoryUsage().heapUsed;
    await begun.promise;
    for (let turn = 0; turn < 100; turn++) await Bun.sleep(1);
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(2 ** 25);
    expect(visitor.socket.writableLength).toBeGreaterThan(0);
    visitor.socket.destroy();
  });

  test.each([
    ["the hello of TLS", "\x16\x03\x01\x02\x00\x01"],
    ["a command of RESP", "*1\r\n$4\r\nPING\r\n"],
    ["an inline command", "GET a\r\n"],
    ["lines that end with LF", "GET / HTTP/1.0\n\n"],
  ])("that is %s is refused at once, though no head ends", async (_, bytes) => {
    listen();
    const visitor = new Visitor(bytes);
    await visitor.sees("HTTP/1.1 400");
    await visitor.closed;
  });

  test("of a long pipeline lets the event loop turn", async () => {
    const count = 300;
    let answered = 0;
    const turn = Promise.withResolvers<number>();
    listen((path) => {
      if (answered++ === 0) setImmediate(() => turn.resolve(answered));
      return new Response(`<${path}>`);
    });
    const visitor = new Visitor(get("/").repeat(count) + get("/last"));
    await visitor.sees("</last>");
    expect(await turn.promise).toBeLessThan(count / 4);
    expect(visitor.statuses).toHaveLength(count + 1);
  });

  test("that is answered before its body has the body dropped, whatever that looks like", async () => {
    listen((path) => new Response(`<${path}>`));
    const body = get("/inner").repeat(100_000);
    const visitor = new Visitor(put(`Content-Length: ${body.length}`) + body + get("/next"));
    await visitor.sees("</next>");
    expect(visitor.statuses).toEqual(["200", "200"]);
  });

  test("with Expect is told to continue, and HEAD gets a length without a body", async () => {
    listen();
    const visitor = new Visitor(put("Content-Length: 1\r\nExpect: 100-continue"));
    await visitor.sees("100 Continue");
    visitor.socket.write(`xHEAD /b HTTP/1.0\r\n\r\n`);
    await visitor.closed;
    expect(visitor.text).toContain("</a x>");
    expect(visitor.text).toContain("content-length: 5\r\n");
    expect(visitor.text).toEndWith("\r\n\r\n");
  });

  test("holds only a window of a body that its route does not read yet", async () => {
    const begun = Promise.withResolvers<Request>();
    listen((_, request) => new Promise(() => begun.resolve(request)));
    const visitor = new Visitor(put(`Content-Length: ${2 ** 25}`));
    visitor.socket.write(Buffer.alloc(2 ** 25));
    const reader = (await begun.promise).body!.getReader();
    for (let turn = 0; turn < 100; turn++) await Bun.sleep(1);
    let heldBytes = 0;
    // No input arrives between microtasks, so the loop ends with the bytes that were held.
    const cancel = setImmediate(() => reader.cancel());
    for (let read = await reader.read(); !read.done; read = await reader.read())
      heldBytes += read.value.length;
    clearImmediate(cancel);
    expect(heldBytes).toBeWithin(1, 2 ** 23);
    visitor.socket.destroy();
  });

  test("whose route fails gets 500, and a body that fails ends the connection", async () => {
    const body = new ReadableStream({ pull: (controller) => controller.error(new Error("body")) });
    listen((path) => {
      if (path === "/route") throw new Error("route");
      return new Response(body, { headers: { "content-length": "9" } });
    });
    const visitor = new Visitor(get("/route"));
    await visitor.sees("500 Internal");
    visitor.socket.write(get("/body"));
    await visitor.closed;
    expect(errors).toEqual(["route", "body"]);
  });
});

describe.each([
  ["in clear", false],
  ["with TLS", true],
])("a port %s", (_, hasTls) => {
  test("closes the connection that has waited longest to make room, also one that has sent nothing", async () => {
    listen(echo, hasTls);
    const idle: Visitor[] = [];
    while (idle.length < ROOM) await counts(idle.push(new Visitor()));
    await new Visitor(get("/new"), hasTls).sees("</new >");
    await idle[0]!.closed;
    expect(listener.connectionCount).toBe(ROOM);
  });

  test("sends the rest of an answer to a slow reader whose connection makes room", async () => {
    const body = `${" ".repeat(2 ** 20)}<end>`;
    let begun = 0;
    listen((path) => {
      begun++;
      return path === "/slow" ? new Response(body) : new Promise(() => undefined);
    }, hasTls);
    const slow = new Visitor(get("/slow"), hasTls);
    slow.socket.pause();
    // Until the socket has taken the whole answer, a further visitor is closed instead.
    await until("room for other requests", async () => {
      const before = begun;
      const { socket } = new Visitor(get("/"), hasTls);
      await until("a request or its end", async () => begun > before || socket.destroyed);
      return begun > ROOM;
    });
    slow.socket.resume();
    await slow.closed;
    expect(slow.text.slice(-5)).toBe("<end>");
  });

  test("closes a new connection while all are answering, and aborts the request of one that ends", async () => {
    const requests: Request[] = [];
    listen((_, request) => new Promise(() => requests.push(request)), hasTls);
    const busy = Array.from({ length: ROOM }, () => new Visitor(get("/"), hasTls));
    await until("the requests", async () => requests.length === ROOM);
    await new Visitor(get("/"), hasTls).closed;
    expect(requests.map(({ signal }) => signal.aborted)).toEqual([false, false, false]);
    busy[0]!.socket.destroy();
    await counts(ROOM - 1);
    expect(requests.filter(({ signal }) => signal.aborted)).toHaveLength(1);
  });

  test("closes connections without traffic", async () => {
    listen(echo, hasTls);
    const [silent, active] = [new Visitor(), new Visitor(get("/1"), hasTls)];
    await Promise.all([counts(2), active.sees("</1 >")]);
    clock.advance(IDLE_MS / 2);
    active.socket.write(get("/2"));
    await active.sees("</2 >");
    clock.advance(IDLE_MS / 2);
    await silent.closed;
    expect(listener.connectionCount).toBe(1);
    clock.advance(IDLE_MS / 2);
    await active.closed;
  });
});
