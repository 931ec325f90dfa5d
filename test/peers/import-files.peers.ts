/** Files that real servers have written, by a start beside them and by `dkv import`. */
import { afterEach, describe, expect, test } from "bun:test";
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { askAll, until } from "../support/dkv-cluster.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import { RandomWrites } from "../support/random-writes.ts";
import { expectEqual, runToolHere } from "../support/verify.ts";
import { PEERS, type Peer, startPeer } from "./peers.ts";

const SEED = Number(process.env["DKV_SEED"] ?? Date.now() % 1e9);
const STEPS = 4000;
const SHORT_EXPIRY_MS = 300;
const TEST_MS = 600_000;
const NEWER = ["--redis-compatibility", "7.4"];

const endings: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of endings.splice(0).reverse()) await end();
});

const ask = async (port: number, ...words: string[]) => (await askAll(port, [words]))[0];

async function peerWith(peer: Peer, flags: readonly string[]) {
  const server = await startPeer(peer, flags);
  endings.push(server.stop);
  await untilLoaded(server.port);
  return server;
}

/** `files` is a directory to copy into dkv's before the start. */
async function dkvWith(flags: readonly string[], files?: string): Promise<ManagedDkv> {
  const dkv = ManagedDkv.prepare([...NEWER, ...flags]);
  endings.push(() => dkv.dispose());
  if (files !== undefined) cpSync(files, dkv.directory, { recursive: true });
  await dkv.restart();
  return dkv;
}

async function untilLoaded(port: number): Promise<void> {
  const endMs = performance.now() + TEST_MS;
  while ((await ask(port, "PING")) !== "PONG" && performance.now() < endMs) await Bun.sleep(50);
}

async function importInto(port: number, path: string): Promise<void> {
  const { status, stderr } = await runToolHere(["import", path, "-p", `${port}`]);
  expect(status === 0 ? "" : stderr).toBe("");
  expect(await ask(port, "FEED", "LIST")).toEqual([]);
}

/** A peer that loads a base of commands loses the pending entries whose entry is deleted. dkv keeps them. */
const ACKNOWLEDGE_DELETED = `
  for database = 0, 15 do
    redis.call('SELECT', database)
    for _, key in ipairs(redis.call('SCAN', 0, 'COUNT', 100000, 'TYPE', 'stream')[2]) do
      for _, group in ipairs(redis.pcall('XINFO', 'GROUPS', key)) do
        for _, pending in ipairs(redis.call('XPENDING', key, group[2], '-', '+', 100000)) do
          local id = pending[1]
          if #redis.call('XRANGE', key, id, id) == 0 then redis.call('XACK', key, group[2], id) end
        end
      end
    end
  end`;

/** Returns a directory with the AOF of a random load, which was rewritten midway. */
async function randomAof(peer: Peer, flags: readonly string[]): Promise<string> {
  const { port, directory } = await peerWith(peer, flags);
  // In a late load Redis 8.8 loses a field whose expiry was removed in time. dkv and Valkey keep it.
  const without = peer.isValkey ? [] : ["HPERSIST", "HGETEX"];
  const load = await RandomWrites.open(port, {
    seed: SEED,
    shortExpiryMs: SHORT_EXPIRY_MS,
    without,
  });
  await load.run(STEPS);
  if (flags.join(" ").includes("--aof-use-rdb-preamble no"))
    expect(await ask(port, "EVAL", ACKNOWLEDGE_DELETED, "0")).toBeNull();
  await ask(port, "BGREWRITEAOF");
  await load.run(STEPS);
  await until("the rewrite ends", async () =>
    /aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0/.test(`${await ask(port, "INFO")}`),
  );
  await load.run(STEPS);
  await load.close();
  const copy = mkdtempSync(join(tmpdir(), "dkv-aof-"));
  endings.push(() => rmSync(copy, { recursive: true }));
  cpSync(directory, copy, { recursive: true });
  return copy;
}

/** Values that the tool sends in parts, with all that commands cannot set. */
const LARGE = `
  local wide = string.rep('x', 200)
  for i = 1, 20000 do
    redis.call('RPUSH', 'list', i .. wide)
    redis.call('SADD', 'set', i .. wide)
    if i <= 19000 then redis.call('SADD', 'just one RESTORE', i .. wide) end
    redis.call('HSET', 'hash', i, wide)
    if i % 3 == 0 then redis.pcall('HPEXPIREAT', 'hash', string.format('%d', 4e12 + i % 7), 'FIELDS', 1, i) end
    redis.call('ZADD', 'zset', i / 7, i .. wide)
    redis.call('XADD', 'stream', i .. '-1', 'field', i .. wide)
  end
  for _, key in ipairs({'list', 'set'}) do redis.call(key == 'list' and 'RPUSH' or 'SADD', key, string.rep('y', 3e6)) end
  redis.call('ZADD', 'zset', 'inf', string.rep('y', 3e6))
  redis.call('HSET', 'hash', string.rep('y', 3e6), string.rep('y', 3e6))
  redis.call('XADD', 'stream', '*', 'field', string.rep('y', 3e6))
  redis.call('XGROUP', 'CREATE', 'stream', 'g', '0')
  redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 15000, 'STREAMS', 'stream', '>')
  redis.pcall('XNACK', 'stream', 'g', 'FAIL', 'IDS', 1, '900-1')
  redis.call('XDEL', 'stream', '700-1')
  redis.call('XTRIM', 'stream', 'MINID', '500')
  redis.call('PEXPIREAT', 'stream', '4000000000000')`;

describe.each(PEERS.map((peer) => [peer.name, peer] as const))("%s", (_, peer) => {
  test.each(["yes", "no"])(
    `a random load, loaded late from its AOF, equals the peer's own load (preamble %s, DKV_SEED=${SEED})`,
    async (preamble) => {
      const flags = ["--appendonly", "yes", "--aof-use-rdb-preamble", preamble];
      const files = await randomAof(peer, [...flags, "--aof-timestamp-enabled", "yes"]);
      await Bun.sleep(2 * SHORT_EXPIRY_MS);
      const started = await dkvWith(flags, files);
      const running = await dkvWith([]);
      await importInto(running.port, files);
      // Last, since the peer appends to the files.
      const own = await peerWith(peer, [...flags, "--dir", files]);
      await untilLoaded(started.port);
      await expectEqual(own.port, started.port);
      await expectEqual(own.port, running.port);
    },
    TEST_MS,
  );

  test(
    "dkv import sends large values of every type",
    async () => {
      const source = await peerWith(peer, ["--rdbcompression", "no"]);
      expect(await ask(source.port, "EVAL", LARGE, "0")).toBeNull();
      await ask(source.port, "SAVE");
      const dkv = await dkvWith(["--maxmemory", "128mb"]);
      await importInto(dkv.port, source.directory);
      await expectEqual(source.port, dkv.port);
    },
    TEST_MS,
  );
});

async function manyKeys() {
  const source = await peerWith(PEERS[0]!, ["--enable-debug-command", "yes"]);
  await ask(source.port, "DEBUG", "POPULATE", "400000", "key", "100");
  await ask(source.port, "SAVE");
  return source;
}

test(
  "a start that is killed while it imports begins again",
  async () => {
    const source = await manyKeys();
    const dkv = await dkvWith(["--maxmemory", "128mb"], source.directory);
    const isImporting = () => existsSync(join(dkv.directory, "IMPORTING"));
    for (let round = 0; round < 3 && isImporting(); round++) {
      await Bun.sleep(round * 150);
      await dkv.kill();
      await dkv.restart();
    }
    await untilLoaded(dkv.port);
    expect(await ask(dkv.port, "DBSIZE")).toBe(400_000);
    await expectEqual(source.port, dkv.port, "--sample", "5000");
  },
  TEST_MS,
);

test(
  "dkv import into a plain cluster continues through a failover",
  async () => {
    const source = await manyKeys();
    const cluster = await PlainCluster.start();
    endings.push(() => cluster.stop());
    const { port } = cluster.replica;
    const imported = importInto(port, source.directory);
    await until("keys arrive", async () => Number(await ask(port, "DBSIZE")) > 0);
    await cluster.failOver();
    await imported;
    expect(await ask(port, "DBSIZE")).toBe(400_000);
  },
  TEST_MS,
);
