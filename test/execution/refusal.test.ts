import { expect, test } from "bun:test";
import { DKV } from "../support/dkv-program.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { startServer } from "../support/server-process.ts";

/** Writes 60 MB, which is beyond the limit of a unit. */
const SCRIPT = "for i = 0, 999 do redis.call('set', 'key:' .. i, string.rep('x', 60000)) end";

test("a write that is refused after it has begun is answered although nobody else writes", async () => {
  const server = await startServer((port, directory) => [
    ...DKV,
    ...["--port", `${port}`, "--dir", directory, "--maxmemory", "128mb"],
  ]);
  try {
    const connection = await RawConnection.open(server.port);
    connection.send(encodeRequest(["EVAL", SCRIPT, "0"]));
    expect(`${await connection.reply()}`).toStartWith("-OOM ");
    connection.send(Buffer.from("EXISTS key:0\r\n"));
    expect(`${await connection.reply()}`).toBe(":0\r\n");
    connection.close();
  } finally {
    await server.stop();
  }
}, 120_000);
