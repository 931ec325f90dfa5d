/** A server whose maxmemory changes while it has scripts, a record of use, and values that are too long afterwards. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { checkDirectory } from "../../src/store/check/check-directory.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { askText, askValue, RawConnection } from "../support/raw-connection.ts";

const TIMEOUT_MS = 180_000;
/** More than a quarter of 128mb. No two chunks are equal. */
const LONG = Array.from({ length: 34_000 }, (_, at) => `${at}`.padEnd(1000, ".")).join("");
const home = mkdtempSync(join(tmpdir(), "dkv-changed-maxmemory-"));
const directory = join(home, "data");
let dkv: DkvProcess;
let connection: RawConnection;

const ask = (...words: string[]) => askValue(connection, ...words);
const setLimit = async (limit: string) =>
  expect(await ask("CONFIG", "SET", "maxmemory", limit)).toBe("OK");
const expectOom = async (...words: string[]) =>
  expect((await askText(connection, ...words)).slice(0, 4)).toBe("-OOM");

async function start(): Promise<void> {
  const sizes = ["--engine-segment-bytes", "4mb", "--engine-level-base-bytes", "1gb"];
  dkv = await DkvProcess.start({ directory, arguments: sizes });
  connection = await RawConnection.open(dkv.port);
}

async function kill(): Promise<void> {
  connection.close();
  await dkv.kill();
}

beforeAll(start, TIMEOUT_MS);
afterAll(async () => {
  await kill();
  rmSync(home, { recursive: true });
});

test(
  "the cache of scripts grows and shrinks",
  async () => {
    const shas: string[] = [];
    const keptCount = async () =>
      ((await ask("SCRIPT", "EXISTS", ...shas)) as number[]).filter(Boolean).length;
    await setLimit("4gb");
    for (let at = 0; at < 200; at++)
      shas.push(`${await ask("SCRIPT", "LOAD", `return ${at} --`.padEnd(20_000))}`);
    expect(await keptCount()).toBe(200);
    await setLimit("256mb");
    expect(await keptCount()).toBe(103);
  },
  TIMEOUT_MS,
);

test(
  "the record of use is replaced only if its size changes",
  async () => {
    await setLimit("256mb");
    await ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", "0");
    for (let count = 0; count < 20; count++) await ask("INCR", "used");
    await setLimit("300mb");
    expect(await ask("OBJECT", "FREQ", "used")).toBeGreaterThan(15);
    await setLimit("1gb");
    expect(await ask("OBJECT", "FREQ", "used")).toBeLessThan(6);
    await ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
  },
  TIMEOUT_MS,
);

test(
  "a string that has become too long is renamed, copied, moved and read in ranges",
  async () => {
    await setLimit("512mb");
    await ask("SET", "string", LONG, "PXAT", "9000000000000");
    await ask("SETRANGE", "sparse", "40000000", "end");
    await ask("SET", "copy", LONG.slice(0, 100_000));
    await setLimit("128mb");
    for (const command of ["GET", "GETDEL", "DUMP"]) await expectOom(command, "string");
    expect(await ask("RENAME", "string", "renamed")).toBe("OK");
    expect(await ask("COPY", "sparse", "copy", "REPLACE")).toBe(1);
    const afterWrite = "redis.call('append', 'empty', 'x') return redis.call('move', 'copy', 1)";
    expect(await ask("EVAL", afterWrite, "0")).toBe(1);

    await kill();
    const fileSystem = new DiskFileSystem();
    expect(checkDirectory({ fileSystem, directory, onProgress: () => undefined }).damage).toEqual(
      [],
    );
    await start();
    expect(await ask("EXISTS", "string", "copy")).toBe(0);
    expect(await ask("PEXPIRETIME", "renamed")).toBe(9e12);
    for (let at = 0; at < LONG.length; at += 3e6) {
      const range = await ask("GETRANGE", "renamed", `${at}`, `${at + 3e6 - 1}`);
      expect(range === LONG.slice(at, at + 3e6)).toBe(true);
    }
    await ask("SELECT", "1");
    expect(await ask("GETRANGE", "copy", "40000", "40001")).toBe("\0\0");
    expect(await ask("GETRANGE", "copy", "39999999", "-1")).toBe("\0end");
    await ask("FLUSHALL");
  },
  TIMEOUT_MS,
);

test(
  "an element that has become too long is not replied, but kept until it is removed",
  async () => {
    await setLimit("512mb");
    await ask("RPUSH", "list", LONG, "short");
    await ask("HSET", "hash", "long", LONG, "other", "short");
    await setLimit("128mb");
    await expectOom("LPOP", "list");
    await expectOom("HGET", "hash", "long");
    expect(await ask("LTRIM", "list", "1", "-1")).toBe("OK");
    expect(await ask("LPOP", "list")).toBe("short");
    expect(await ask("RENAME", "hash", "fields")).toBe("OK");
    expect(await ask("HGET", "fields", "other")).toBe("short");
    expect(await ask("HSTRLEN", "fields", "long")).toBe(LONG.length);
    expect(await ask("HDEL", "fields", "long")).toBe(1);
  },
  TIMEOUT_MS,
);
