/** `cluster mode` from outside: the tool reaches one address, as behind a balancer, and none that the nodes announce. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { TCPSocketListener } from "bun";
import { freePort } from "../../support/ports.ts";
import { decodeReply, encodeRequest } from "../../support/raw-connection.ts";
import { runTool } from "../../support/tool.ts";

const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`;
const WRITER = ["id", "a".repeat(40), "ip", "127.0.0.1", "port", `${freePort()}`, "role", "master"];
const REPLIES: Readonly<Record<string, string>> = {
  "CLUSTER SHOW SHARDS": `*1\r\n*2\r\n${bulk("nodes")}*1\r\n${Buffer.from(encodeRequest(WRITER))}`,
  "CLUSTER SHOW NODES": bulk(""),
  "CLUSTER SHOW INFO": bulk("cluster_state:ok\r\ncluster_current_epoch:1\r\n"),
  "INFO dkv": bulk("cluster_mode:plain\r\n"),
  "CLUSTER MODE SHARDED": "+OK\r\n",
};
const requests: string[] = [];
let listener: TCPSocketListener;

beforeAll(() => {
  const data = (socket: Bun.Socket, bytes: Buffer): void => {
    const request = (decodeReply(bytes, 0)[0] as string[]).join(" ");
    requests.push(request);
    socket.write(REPLIES[request] ?? "-ERR This instance has cluster support disabled\r\n");
  };
  listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
});
afterAll(() => listener.stop(true));

const mode = (...words: string[]) =>
  runTool(["cluster", "mode", "-p", `${listener.port}`, ...words]);

test("the mode is that of the node that answers, and the counts are not known", async () => {
  expect((await mode()).stdout).toMatch(/^plain\n.*did not answer/s);
});

test("the change to sharded needs --force without the writer's counts", async () => {
  expect(await mode("sharded")).toMatchObject({
    status: 1,
    stderr: expect.stringContaining("--force"),
  });
  expect(requests).not.toContain("CLUSTER MODE SHARDED");
  expect((await mode("sharded", "--force")).stdout).toContain("sharded now");
  expect(requests).toContain("CLUSTER MODE SHARDED");
});

test("rebalance refuses a plain cluster before it asks for a move", async () => {
  const { status, stderr } = await runTool([
    "cluster",
    "rebalance",
    "--yes",
    "-p",
    `${listener.port}`,
  ]);
  expect([status, stderr]).toEqual([1, expect.stringContaining("Make it sharded first")]);
  expect(requests.join()).not.toContain("REBALANCE");
});
