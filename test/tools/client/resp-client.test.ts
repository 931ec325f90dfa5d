import { expect, onTestFinished, test } from "bun:test";
import { SystemClock } from "../../../src/base/clock.ts";
import { RespClient } from "../../../src/tools/client/resp-client.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";

/** Connects to a server that answers the first request with `replies`, and then closes the connection. */
async function connect(replies: string) {
  const server = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: { data: (socket) => void socket.end(Buffer.from(replies, "latin1")) },
  });
  onTestFinished(() => server.stop(true));
  const invalidated: unknown[] = [];
  const client = await RespClient.open(
    { host: "127.0.0.1", port: server.port },
    { clock: new SystemClock(), password: "", onInvalidation: (keys) => invalidated.push(keys) },
  );
  onTestFinished(() => client.close());
  const ping = (count: number) => client.pipeline(Buffer.from("PING\r\n".repeat(count)), count);
  return { ping, invalidated };
}

test("RespClient reports binary keys and a flush between the replies of a pipeline", async () => {
  const push = ">2\r\n$10\r\ninvalidate\r\n";
  const { ping, invalidated } = await connect(
    `+a\r\n${push}*2\r\n$3\r\n\xff\r\n\r\n$0\r\n\r\n${push}_\r\n+b\r\n`,
  );
  expect((await ping(2)).map(String)).toEqual(["+a\r\n", "+b\r\n"]);
  expect(invalidated).toStrictEqual([["\xff\r\n", ""], undefined]);
});

test("an empty pipeline waits for no reply", async () => {
  const { ping } = await connect("");
  expect(await ping(0)).toEqual([]);
});

test("a pipeline fails if the connection ends before its last reply", async () => {
  const { ping } = await connect("+a\r\n");
  expect(await ping(2).catch((error) => error)).toBeInstanceOf(ToolError);
});
