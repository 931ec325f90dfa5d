/** Requests of millions of arguments. */
import { expect, test } from "bun:test";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { RawConnection } from "../support/raw-connection.ts";

const existsOf = (count: number): Buffer =>
  Buffer.from(`*${count + 1}\r\n$6\r\nEXISTS\r\n${"$1\r\nk\r\n".repeat(count)}`);

test("a request has as many arguments as maxmemory allows, and a client that sends more learns the limit", async () => {
  const dkv = await ManagedDkv.start(["--maxmemory", "256mb"]);
  const client = await RawConnection.open(dkv.port);
  const answerTo = async (request: Buffer): Promise<string> => {
    client.send(request);
    return Buffer.from((await client.reply()) ?? []).toString();
  };
  try {
    expect(await answerTo(existsOf(1_100_000))).toBe(":0\r\n");
    expect(await answerTo(existsOf(3_000_000))).toMatch(
      /3000001 arguments, and maxmemory allows \d{7}:/,
    );
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 60_000);
