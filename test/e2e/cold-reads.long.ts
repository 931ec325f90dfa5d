/** Clients of a real server whose lookups all wait for the disk, while other writes replace its tables. */
import { expect, test } from "bun:test";
import { DKV } from "../support/dkv-program.ts";
import { askText, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";
import { startServer } from "../support/server-process.ts";

const CLIENTS = 20;
const KEYS = 320;
const SMALL = `--maxmemory 200mb --appendfsync no --engine-direct-reads yes --engine-block-cache-percent 1
  --engine-segment-bytes 1mb --engine-segment-pool-percent 2 --engine-table-bytes 1mb --engine-level0-trigger 2`;

async function askAll(connection, commands) {
  connection.send(Buffer.concat(commands.map(encodeRequest)));
  const replies = [];
  while (replies.length < commands.length) replies.push(await nextValue(connection));
  return replies;
}

/** Each round reads the values of the one before, and replaces them. */
async function runClient(port, hash) {
  const connection = await RawConnection.open(port);
  const textOf = (key, round) => (round < 0 ? null : `${key} ${round}`.padEnd(1000));
  for (let round = 0; round < 2; round++)
    for (let first = 0; first < KEYS; first += 16) {
      const keys = Array.from({ length: 16 }, (_, at) => `${hash}:${first + at}`);
      const old = keys.map((key) => textOf(key, round - 1));
      const replies = await askAll(connection, [
        ["MGET", ...keys.slice(8)],
        ...keys.map((key) => ["SET", key, textOf(key, round), "GET"]),
        ...keys.map((key) => ["HGET", hash, key]),
        ["HMSET", hash, ...keys.flatMap((key) => [key, textOf(key, round)])],
      ]);
      expect(replies).toEqual([old.slice(8), ...old, ...old, "OK"]);
    }
  connection.close();
}

test.each(["auto", "epoll"])(
  "pipelines read their writes from the disk, with multiplexing-api %s",
  async (api) => {
    const server = await startServer((port, directory) => [
      ...[...DKV, "--port", `${port}`, "--dir", directory, "--multiplexing-api", api],
      ...SMALL.split(/\s+/),
    ]);
    try {
      await Promise.all(
        Array.from({ length: CLIENTS }, (_, at) => runClient(server.port, `c${at}`)),
      );
      const connection = await RawConnection.open(server.port);
      const misses = /block_cache_misses:(\d+)/.exec(
        await askText(connection, "INFO", "everything"),
      )[1];
      expect(Number(misses)).toBeGreaterThan(1000);
      connection.close();
    } finally {
      await server.stop();
    }
  },
);
