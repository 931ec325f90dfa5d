/** Where a client of a cluster asks, with nodes that answer from a script. */
import { afterEach, expect, test } from "bun:test";
import type { TCPSocketListener } from "bun";
import { SystemClock } from "../../../src/base/clock.ts";
import { FollowingClient } from "../../../src/tools/client/following-client.ts";
import { decodeReply } from "../../support/raw-connection.ts";

const clock = new SystemClock();

/** In the place of a reply. */
const CLOSES = "closes the connection";

/** Answers by what has been asked, +OK unless the script says something else. */
class ScriptedNode {
  readonly asked: string[] = [];
  connections = 0;
  readonly replies = new Map<string, string>();
  readonly #listener: TCPSocketListener;

  constructor() {
    this.#listener = Bun.listen({
      ...{ hostname: "127.0.0.1", port: 0 },
      socket: {
        open: () => {
          this.connections++;
        },
        // The client asks one thing at a time.
        data: (socket, request) => {
          const line = (decodeReply(request, 0)[0] as readonly string[]).join(" ");
          this.asked.push(line);
          const reply = this.replies.get(line) ?? "+OK";
          if (reply === CLOSES) socket.end();
          else socket.write(`${reply}\r\n`);
        },
      },
    });
  }

  get address() {
    return { host: "127.0.0.1", port: this.#listener.port };
  }

  /** Says that `lines` are to be asked at `other`. */
  refer(other: ScriptedNode, ...lines: readonly string[]): void {
    for (const line of lines) this.replies.set(line, `-MOVED 7 127.0.0.1:${other.address.port}`);
  }

  stop(): void {
    this.#listener.stop(true);
  }
}

let nodes: ScriptedNode[] = [];
let client: FollowingClient;
afterEach(() => {
  client.close();
  for (const node of nodes) node.stop();
});

async function begin(): Promise<readonly [ScriptedNode, ScriptedNode]> {
  const [here, there] = [new ScriptedNode(), new ScriptedNode()];
  nodes = [here, there];
  client = await FollowingClient.open([here.address], { clock, password: "" });
  return [here, there];
}

/** The first line of each reply. */
async function ask(...lines: readonly string[]): Promise<string[]> {
  const replies: string[] = [];
  for (const line of lines) {
    const reply = await client.request(line.split(" "));
    replies.push(reply.toString().split(/ |\r\n/)[0]!);
  }
  return replies;
}

test("within a transaction MOVED is an answer: elsewhere the command would be carried out at once", async () => {
  const [here, there] = await begin();
  here.refer(there, "SET a 1", "EXEC");
  here.replies.set("UNWATCH", "+QUEUED");
  expect(await ask("MULTI", "SET a 1", "UNWATCH", "SET a 1")).toEqual([
    ...["+OK", "-MOVED", "+QUEUED", "-MOVED"],
  ]);
  expect(await ask("DISCARD", "MULTI", "EXEC")).toEqual(["+OK", "+OK", "-MOVED"]);
  expect(there.asked).toEqual([]);
  expect(await ask("SET a 1")).toEqual(["+OK"]);
  expect(there.asked).toEqual(["SET a 1"]);
});

test("WATCH goes to the node of its key, and the client stays there until the transaction has ended", async () => {
  const [here, there] = await begin();
  here.refer(there, "WATCH a");
  there.refer(here, "GET b");
  there.replies.set("EXEC", "*0");
  expect(await ask("WATCH a", "GET b", "MULTI", "EXEC")).toEqual(["+OK", "-MOVED", "+OK", "*0"]);
  expect(here.asked).toEqual(["WATCH a"]);
  expect(await ask("GET b")).toEqual(["+OK"]);
  expect(client.address).toEqual(here.address);
});

test("a transaction ends when the client is sent to another node, or anew to the same", async () => {
  const [here, there] = await begin();
  here.refer(there, "GET a");
  await ask("MULTI");
  await client.connect(here.address);
  expect(await ask("GET a")).toEqual(["+OK"]);
  expect(client.address).toEqual(there.address);
});

test("what the tool itself wants to know is asked beside a transaction, with the password that was typed", async () => {
  const [here] = await begin();
  await ask("AUTH default sesame", "MULTI");
  const before = here.connections;
  expect((await client.lookUp(["COMMAND", "DOCS"])).toString()).toBe("+OK\r\n");
  expect(here.connections).toBe(before + 1);
  expect(here.asked.slice(2)).toEqual(["AUTH default sesame", "COMMAND DOCS"]);
});

test("what is under way when the connection is lost is not asked again; the next one is, on a connection like the last", async () => {
  const [here] = await begin();
  here.replies.set("INCR a", CLOSES);
  await ask("HELLO 3 SETNAME auth AUTH default sesame");
  await expect(ask("INCR a")).rejects.toThrow("has closed the connection");
  expect(client.isConnected).toBe(false);
  await client.reconnect();
  await ask("GET a");
  expect(here.asked.slice(1)).toEqual(["INCR a", "HELLO 3 AUTH default sesame", "GET a"]);
});

test("a transaction that is lost with its connection is told of once, before anything else is asked", async () => {
  const [here] = await begin();
  here.replies.set("GET a", CLOSES);
  await ask("MULTI");
  // It has been told of by what was under way.
  await expect(ask("GET a")).rejects.toThrow("has closed the connection");
  await client.reconnect();
  await ask("MULTI");
  client.connection.close();
  await expect(client.reconnect()).rejects.toThrow("has closed the connection");
  await client.reconnect();
  expect(await ask("SET a 1")).toEqual(["+OK"]);
});
