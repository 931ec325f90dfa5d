import { expect, test } from "bun:test";
import { decodeReply } from "../../support/raw-connection.ts";
import { databaseOf } from "../workload.ts";
import { openClient } from "./client-kinds.ts";

test("the campaign's ioredis writes to its database, though SELECT has got BUSY while it connected", async () => {
  const refused = new Set<string>();
  const written: number[] = [];
  const answer = (client: { database: number }, [name, argument]: string[]): string => {
    if (name === "hello") return "%0";
    if (name === "set") written.push(client.database);
    if (name !== "select") return "+OK";
    const isFirst = !refused.has(argument!);
    refused.add(argument!);
    if (!isFirst) client.database = Number(argument);
    return isFirst ? "-BUSY Redis is busy running a script" : "+OK";
  };
  using server = Bun.listen<{ database: number }>({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      open(socket) {
        socket.data = { database: 0 };
      },
      data(socket, bytes) {
        for (let at = 0; at < bytes.length;) {
          const [words, end] = decodeReply(bytes, at);
          socket.write(`${answer(socket.data, words as string[])}\r\n`);
          at = end;
        }
      },
    },
  });
  const node = { host: "127.0.0.1", port: server.port };
  const key = "{t1}:a";
  const client = openClient("ioredis", "plain", {
    nodes: [node],
    anyNode: () => node,
    timeoutMs: 0,
  });
  await client.call(["SET", key, "1"], {
    onResend: () => undefined,
    isCached: false,
    readonlyAt: undefined,
  });
  client.close();
  expect([written, databaseOf(key)]).toEqual([[1], 1]);
});
