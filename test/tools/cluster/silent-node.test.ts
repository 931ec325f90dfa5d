/** A node whose process is stopped: the kernel accepts connections for it, and nobody answers. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { TCPSocketListener } from "bun";
import { SystemClock } from "../../../src/base/clock.ts";
import { RespClient } from "../../../src/tools/client/resp-client.ts";
import { ClusterPoller } from "../../../src/tools/cluster/cluster-poller.ts";
import { DKV } from "../../support/dkv-program.ts";
import { runTool } from "../../support/tool.ts";

const clock = new SystemClock();
let listener: TCPSocketListener;
beforeAll(() => {
  listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
});
afterAll(() => listener.stop(true));

const address = () => ({ host: "127.0.0.1", port: listener.port });

test("a request ends when its time has passed, and the connection with it", async () => {
  const client = await RespClient.open(address(), { clock, password: "" });
  const both = [client.request(["PING"], 50), client.request(["PING"])];
  const problem = `127.0.0.1:${listener.port} has not answered for 0.05 s`;
  for (const outcome of await Promise.allSettled(both))
    expect(outcome).toMatchObject({ status: "rejected", reason: { message: problem } });
  expect(client.isClosed).toBe(true);
});

test("a password that nobody looks at is waited for no longer than a connection", async () => {
  const options = { clock, password: "secret", connectMs: 50 };
  await expect(RespClient.open(address(), options)).rejects.toThrow("has not answered");
});

test("a picture of a cluster is not waited for for ever", async () => {
  const poller = new ClusterPoller([address()], { clock, password: "" });
  await expect(poller.take()).rejects.toThrow("has not answered for 5 s");
  poller.close();
}, 120_000);

/** Listens, and never accepts: once its short queue is full, the system drops what asks for a connection. */
const DEAF = `
  const server = require("node:net").createServer().listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => {
    require("node:fs").writeSync(1, String(server.address().port));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });`;

test("a tool ends when it has said that nobody answers, not when the system gives up", async () => {
  const deaf = Bun.spawn(["node", "-e", DEAF], { stdout: "pipe" });
  const sockets: Bun.Socket[] = [];
  try {
    const { value } = await deaf.stdout.getReader().read();
    const place = { hostname: "127.0.0.1", port: Number(Buffer.from(value!)) };
    for (let count = 0; count < 2; count++)
      sockets.push(await Bun.connect({ ...place, socket: { data: () => undefined } }));
    const { status, stderr } = await runTool(["cli", "-p", `${place.port}`, "PING"]);
    expect([status, stderr.split("\n")[0]]).toEqual([
      2,
      `dkv: cannot connect to 127.0.0.1:${place.port}`,
    ]);
  } finally {
    for (const socket of sockets) socket.terminate();
    deaf.kill("SIGKILL");
  }
}, 120_000);

test("Ctrl-C ends `cluster watch` between two pictures", async () => {
  const watch = [...DKV, "cluster", "watch", "-i", "3600", "-p", "1"];
  const child = Bun.spawn(watch, { stdout: "pipe", timeout: 30_000, killSignal: "SIGKILL" });
  await child.stdout.getReader().read();
  child.kill("SIGINT");
  expect(await child.exited).toBe(0);
}, 120_000);
