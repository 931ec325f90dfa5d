/** Each type from each peer comes into dkv: by DUMP and RESTORE, by the peer's MIGRATE, and in the peer's RDB file. */

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { contentsOf } from "../migration/load/contents.ts";
import { LoadingServer } from "../migration/load/loading-server.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { PEERS, type Peer, startPeer } from "./peers.ts";

const LATER_MS = 4_000_000_000_000;
const COUNTS = [3, 3000];
const LIBRARY = "#!lua name=a\nredis.register_function('f', function() return 7 end)";

const isAtLeast = ({ major, minor }: Peer, wanted: number): boolean => major + minor / 10 >= wanted;

/** `@` stands for the number of elements, `#` for each number up to it, and `%` for a time. */
function commandsFor(peer: Peer): string[] {
  const hasFieldExpiry = isAtLeast(peer, peer.isValkey ? 9 : 7.4);
  const hasRelease = !peer.isValkey && isAtLeast(peer, 8.8);
  return [
    `SET string@ ${"compressible".repeat(30)}`,
    "SET integer@ -@",
    "RPUSH list@ element# #",
    `RPUSH list@ ${"long".repeat(5000)}`,
    "SADD integers@ #",
    "SADD set@ member#",
    "HSET hash@ field# #",
    "ZADD zset@ #.1 member# -inf least",
    "PFADD log@ #",
    "XADD stream@ #-1 field #",
    "XDEL stream@ 2-1",
    "XGROUP CREATE stream@ g 0",
    "XGROUP CREATECONSUMER stream@ g idle",
    "XREADGROUP GROUP g c COUNT 1000 STREAMS stream@ >",
    "XGROUP CREATE empty@ g $ MKSTREAM",
    `PEXPIREAT hash@ ${LATER_MS}`,
    ...(hasFieldExpiry ? ["HSET expiring@ f# # g# #", "HPEXPIREAT expiring@ % FIELDS 1 f#"] : []),
    ...(hasRelease ? ["XNACK stream@ g FAIL IDS 1 1-1", "XADD produced@ IDMP p i# * f v"] : []),
  ];
}

/** The times of consumers and the counters of groups, which contentsOf() leaves out. */
async function groupsOf(connection: RawConnection, hasActiveTime: boolean): Promise<string[]> {
  const shown = JSON.stringify(await askValue(connection, "XINFO", "STREAM", "stream3", "FULL"));
  const names = ["seen-time", "entries-read", ...(hasActiveTime ? ["active-time"] : [])];
  return shown.match(new RegExp(`"(${names.join("|")})",-?\\d+`, "g"))!;
}

describe.each([...PEERS])("$name", (peer) => {
  let process: Awaited<ReturnType<typeof startPeer>>;
  let source: RawConnection;
  let dkv: LoadingServer;
  let keys: string[];

  const ask = (...words: string[]) => askValue(source, ...words);

  async function fill(line: string, count: number): Promise<void> {
    const times = line.includes("#") ? count : 1;
    for (let index = 1; index <= times; index++) {
      const words = line
        .replaceAll("@", `${count}`)
        .replaceAll("#", `${index}`)
        .replace("%", `${LATER_MS - index}`);
      expect(String(await ask(...words.split(" ")))).not.toStartWith("-");
    }
  }

  async function expectEqual(): Promise<void> {
    expect(await contentsOf(dkv.connection)).toEqual(await contentsOf(source));
    const hasActiveTime = isAtLeast(peer, 7.2);
    expect(await groupsOf(dkv.connection, hasActiveTime)).toEqual(
      await groupsOf(source, hasActiveTime),
    );
  }

  beforeAll(async () => {
    process = await startPeer(peer);
    source = await RawConnection.open(process.port);
    dkv = await LoadingServer.start(["--redis-compatibility", "7.4"]);
    for (const count of COUNTS) for (const line of commandsFor(peer)) await fill(line, count);
    await ask("FUNCTION", "LOAD", LIBRARY);
    keys = (await ask("KEYS", "*")) as string[];
  });

  afterAll(async () => {
    source.close();
    await process.stop();
    expect(await dkv.stop()).toEqual([]);
  });

  async function restoreLibraries(): Promise<void> {
    const payload = String(await ask("FUNCTION", "DUMP"));
    expect(await dkv.ask("FUNCTION", "RESTORE", payload, "FLUSH")).toBe("OK");
  }

  test("RESTORE and FUNCTION RESTORE take its payloads", async () => {
    for (const key of keys) {
      const expiry = `${Math.max(0, Number(await ask("PEXPIRETIME", key)))}`;
      const payload = String(await ask("DUMP", key));
      expect(await dkv.ask("RESTORE", key, expiry, payload, "ABSTTL")).toBe("OK");
    }
    await restoreLibraries();
    await expectEqual();
  });

  test("its file loads", async () => {
    await ask("SAVE");
    await dkv.load(readFileSync(join(process.directory, "dump.rdb")));
    await expectEqual();
  });

  test("its MIGRATE brings all keys", async () => {
    await dkv.ask("FLUSHALL");
    await restoreLibraries();
    const target = ["127.0.0.1", `${dkv.server.port}`, "", "0", "60000"];
    expect(await ask("MIGRATE", ...target, "COPY", "KEYS", ...keys)).toBe("OK");
    // MIGRATE sends the time that is left, and this dkv has a clock of its own.
    for (const count of COUNTS) {
      expect(await dkv.ask("PEXPIRETIME", `hash${count}`)).toBeGreaterThan(0);
      await dkv.ask("PEXPIREAT", `hash${count}`, `${LATER_MS}`);
    }
    await expectEqual();
  });

  test.skipIf(peer.isValkey || !isAtLeast(peer, 8.8))("RESTORE names an array", async () => {
    await ask("ARSET", "array", "0", "v");
    const payload = String(await ask("DUMP", "array"));
    expect(await dkv.ask("RESTORE", "array", "0", payload)).toStartWith(
      "-ERR dkv cannot hold an array",
    );
  });
});
