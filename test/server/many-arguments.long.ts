/** Requests of millions of arguments, and transactions of very many commands. */
import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";

const requestOf = (count: number, name = "EXISTS"): Buffer =>
  Buffer.from(`*${count + 1}\r\n$${name.length}\r\n${name}\r\n${"$1\r\n1\r\n".repeat(count)}`);

test("a request has as many arguments as maxmemory allows, and a client that sends more learns the limit", async () => {
  const dkv = await ManagedDkv.start(["--maxmemory", "256mb"]);
  const client = await RawConnection.open(dkv.port);
  const answerTo = async (request: Buffer): Promise<string> => {
    client.send(request);
    return Buffer.from((await client.reply()) ?? []).toString();
  };
  try {
    expect(await answerTo(requestOf(1_100_000))).toBe(":0\r\n");
    for (const name of ["watch", "subscribe", "blpop", "sunion"])
      expect(await answerTo(requestOf(1_100_000, name))).toStartWith(
        `-ERR '${name}' has at most 1048576 arguments`,
      );
    expect(await answerTo(requestOf(3_000_000))).toMatch(
      /3000001 arguments, and maxmemory allows \d{7}:/,
    );
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);

test("a command takes no page of memory for each key that it looks at", async () => {
  const dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "no"]);
  const client = await RawConnection.open(dkv.port);
  const keys = Array.from({ length: 50_000 }, () => "k");
  try {
    for (const words of [
      ["BLPOP", ...keys, "0.001"],
      ["LMPOP", `${keys.length}`, ...keys, "LEFT"],
      ["ZMPOP", `${keys.length}`, ...keys, "MIN"],
      ["EVAL", `for i = 1, ${keys.length} do redis.call('LPOP', 'k') end`, "0"],
    ]) {
      const before = await dkv.residentBytes();
      writeFileSync(`/proc/${dkv.pid}/clear_refs`, "5");
      expect(await askValue(client, ...words)).toBeNull();
      const peakKib = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${dkv.pid}/status`, "latin1"))![1];
      expect(Number(peakKib) * 1024 - before, words[0]).toBeLessThan(120 << 20);
    }
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);

test("a transaction queues as many short writes as a unit may have, and learns the limit beyond that", async () => {
  const dkv = await ManagedDkv.start(["--maxmemory", "128mb", "--appendfsync", "no"]);
  const client = await RawConnection.open(dkv.port);
  const queue = async (count: number, value: string): Promise<string[]> => {
    const sets = Array.from({ length: count }, (_, at) => encodeRequest(["SET", `${at}`, value]));
    const replies = new Set<string>();
    await askValue(client, "MULTI");
    client.send(Buffer.concat(sets));
    for (const _ of sets) replies.add(`${await nextValue(client)}`);
    return [...replies];
  };
  try {
    expect(await queue(250_000, "0123456789")).toEqual(["QUEUED"]);
    expect(await askValue(client, "EXEC")).toHaveLength(250_000);
    expect((await queue(9000, "v".repeat(4000)))[1]).toMatch(/^-OOM .*33554432 bytes.*maxmemory$/);
    expect(await askValue(client, "EXEC")).toStartWith("-EXECABORT");
    expect(await askValue(client, "MGET", "0", "249999")).toEqual(["0123456789", "0123456789"]);
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);
