/**
 * Each write command of the command table makes its smallest change in values of 100 bytes to 10 MB, and logs little more than
 * its request. The median of three changes counts, since a page may split, and a hash gets pages with its first expiry.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { divideMemory } from "../../src/app/node/memory-plan.ts";
import { serverOptions, storeOptions } from "../../src/app/node/node-parts.ts";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { COMMANDS, FLAG_WRITE } from "../../src/execution/table/command-table.ts";
import { Server } from "../../src/server/server.ts";
import type { Store } from "../../src/store/store.ts";
import { StartingNode } from "../migration/load/starting-node.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { askEach, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { openStore } from "../support/store-parts.ts";

const EXTRA_BYTES_MAX = 512;
const SIZES = [100, 1000, 3000, 20_000, 500_000, 10_000_000];
const ELEMENT_BYTES = 100;
const BATCH = 1000;

/** By reason. */
const EXCEPTIONS = {
  "writes a whole value that it takes from other keys": `bitop copy move rename renamenx sort georadius georadiusbymember
    geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore zrangestore zunionstore cms.merge tdigest.merge`,
  "changes the layout of a series' root, and writes that whole":
    "ts.alter ts.createrule ts.deleterule",
  "changes a page of codes, whose columns no short patch describes": "vadd vrem",
  "transfers a serialized value":
    "migrate restore restore-asking bf.loadchunk cf.loadchunk cf._load",
  "changes functions or indexes, and no value": `cluster|functions function|delete function|flush function|load function|restore
    ft._aliasaddifnx ft._aliasdelifx ft._alterifnx ft._createifnx ft._dropindexifx ft._write ft.aliasadd ft.aliasdel
    ft.aliasupdate ft.alter ft.create ft.dropindex`,
};

interface Subject {
  /** Returns the commands that give the key k about `bytes`. */
  fill(bytes: number): string[][];
  /** Separated by ";". Commands before a ">" prepare the change. Each run has a higher number for "#". NEW is the word ">". */
  readonly changes: string;
}

const wordsOf = (text: string): string[] => text.trim().split(/\s+/);
const element = (at: number): string => `${at}`.padEnd(ELEMENT_BYTES, "e");

function inBatches(
  head: string,
  count: number,
  wordsAt: (at: number) => string[],
  batch = BATCH,
): string[][] {
  return Array.from({ length: Math.ceil(count / batch) }, (_, index) => {
    const length = Math.min(batch, count - index * batch);
    return [
      ...wordsOf(head),
      ...Array.from({ length }, (_, at) => wordsAt(index * batch + at)).flat(),
    ];
  });
}

const EXPIRIES = `EXPIRE k #; PEXPIRE k #000; EXPIREAT k 4#00000; PEXPIREAT k 4#00000000; EXPIRE k # > PERSIST k;
  PERSIST k > EXPIRE k #`;
const PENDING = "XADD k #000-0 f v > XGROUP SETID k g #000-0 > XADD k #001-0 f v";
const READ = `${PENDING} > XREADGROUP GROUP g c STREAMS k NEW`;

const SUBJECTS: Record<string, Subject> = {
  string: {
    fill: (bytes) => [["SET", "k", "s".repeat(bytes)]],
    changes: `APPEND k #; SETRANGE k 50 #; SETBIT k 9 0 > SETBIT k 9 1; BITFIELD k SET u16 0 # SET u16 700 #; GETEX k EX #;
      SETBIT bits# #0000 1; SETBIT bits# #0 1; COPY k c REPLACE > GETDEL c; COPY k c > DEL c; COPY k c > UNLINK c; COPY k c > DELEX c;
      SET c # > DELIFEQ c #; GETSET k #; SET k #; SETEX k # v; PSETEX k #000 v; MSET k #; MSETEX 1 k # EX #; SETNX n# 1; MSETNX n# 1;
      INCR k; DECR k; INCRBY k 2; DECRBY k 2; INCREX k; INCRBYFLOAT k 1; SWAPDB 0 1; SET k 1 > FLUSHDB; SET k 1 > FLUSHALL`,
  },
  HyperLogLog: {
    fill: (bytes) => inBatches("PFADD k", Math.min(3000, bytes / 4), (at) => [`${at}`]),
    changes: "PFADD k new#; PFADD o# new# > PFMERGE k o#",
  },
  hash: {
    fill: (bytes) => inBatches("HSET k", bytes / ELEMENT_BYTES, (at) => [`f${at}`, element(at)]),
    changes: `HSET k a #; HMSET k a #; HSETNX k n# 1; HINCRBY k a 1; HINCRBYFLOAT k a 1; HSET k a 1 > HDEL k a;
      HSET k a 1 > HGETDEL k FIELDS 1 a; HEXPIRE k # FIELDS 1 f0; HPEXPIRE k #000 FIELDS 1 f0; HEXPIREAT k 4#00000 FIELDS 1 f0;
      HPEXPIREAT k 4#00000000 FIELDS 1 f0; HGETEX k EX # FIELDS 1 f0; HSETEX k EX # FIELDS 1 a 1;
      HEXPIRE k # FIELDS 1 f0 > HPERSIST k FIELDS 1 f0; HSETNX k long ${"l".repeat(1000)} > HEXPIRE k # FIELDS 1 long; EXPIRE k #`,
  },
  list: {
    fill: (bytes) => inBatches("RPUSH k", bytes / ELEMENT_BYTES, (at) => [element(at)]),
    changes: `LPUSH k a; RPUSH k a; LPUSHX k a; RPUSHX k a; LINSERT k AFTER a a; LMOVE k k LEFT RIGHT; RPOPLPUSH k k;
      BLMOVE k k LEFT RIGHT 1; BRPOPLPUSH k k 1; LREM k 1 a; LSET k 0 #; LPOP k; RPOP k; BLPOP k 1; BRPOP k 1;
      LPUSH k a > LMPOP 1 k LEFT; LPUSH k a > BLMPOP 1 1 k LEFT; LPUSH k a > LTRIM k 1 -1`,
  },
  set: {
    fill: (bytes) => inBatches("SADD k", bytes / ELEMENT_BYTES, (at) => [element(at)]),
    changes: "SADD k #; SPOP k; SADD k # > SREM k #; SADD k # > SMOVE k o #",
  },
  "sorted set": {
    fill: (bytes) => inBatches("ZADD k", bytes / ELEMENT_BYTES, (at) => ["0", element(at)]),
    changes: `ZADD k 0 z > ZREMRANGEBYLEX k [z +; ZADD k -1 #; ZINCRBY k -1 #; GEOADD k 1 1 #; ZPOPMIN k; BZPOPMIN k 1; ZPOPMAX k;
      ZADD k 1 a > BZPOPMAX k 1; ZADD k 1 a > ZMPOP 1 k MAX; ZADD k 1 a > BZMPOP 1 1 k MAX; ZADD k 1 a > ZREM k a;
      ZADD k 1 a > ZREMRANGEBYRANK k -1 -1; ZADD k 1 a > ZREMRANGEBYSCORE k 1 1`,
  },
  stream: {
    fill: (bytes) => [
      ...inBatches("XADD k", bytes / ELEMENT_BYTES, (at) => [`${at + 1}-0`, "f", element(at)], 1),
      wordsOf("XGROUP CREATE k g $"),
    ],
    changes: `XADD k #000-0 f v; XSETID k #000-0; XADD k #000-0 f v > XDEL k #000-0; ${PENDING} > XDELEX k IDS 1 #001-0;
      ${READ}; ${READ} > XACK k g #001-0; ${READ} > XACKDEL k g IDS 1 #001-0; ${READ} > XCLAIM k g d 0 #001-0;
      ${READ} > XAUTOCLAIM k g d 0 #001-0; ${READ} > XNACK k g FAIL IDS 1 #001-0; XGROUP CREATE k g# $; XGROUP SETID k g #-0;
      XGROUP CREATECONSUMER k g c#; XGROUP CREATECONSUMER k g e > XGROUP DELCONSUMER k g e; XGROUP CREATE k h $ > XGROUP DESTROY k h;
      XCFGSET k IDMP-DURATION 7 > XCFGSET k IDMP-DURATION 8; XADD k #000-0 f v > XIDMPRECORD k p i# #000-0;
      XLEN k > XTRIM k MAXLEN FEWER`,
  },
  "Bloom filter": {
    fill: (bytes) => [
      wordsOf(`BF.RESERVE k 0.01 ${Math.floor(bytes * 0.7)}`),
      ...inBatches("BF.MADD k", bytes / 400, (at) => [`${at}`]),
    ],
    changes: "BF.ADD k new#; BF.MADD k new#; BF.INSERT k ITEMS new#; BF.RESERVE n# 0.01 10",
  },
  "cuckoo filter": {
    fill: (bytes) => [wordsOf(`CF.RESERVE k ${bytes}`), wordsOf("CF.ADD k first")],
    changes: `CF.ADD k a#; CF.ADDNX k b#; CF.INSERT k ITEMS c#; CF.INSERTNX k ITEMS d#; CF.ADD k e# > CF.DEL k e#;
      CF.ADD k f# > CF.DEL k f# > CF.COMPACT k; CF.RESERVE n# 10`,
  },
  // The first change of a part logs it whole, once for each row. So these two count an item that they have.
  "count-min sketch": {
    fill: (bytes) => [wordsOf(`CMS.INITBYDIM k ${bytes / 20} 5`), wordsOf("CMS.INCRBY k a 1")],
    changes: "CMS.INCRBY k a 1; CMS.INITBYDIM n# 2000 5; CMS.INITBYPROB p# 0.001 0.01",
  },
  "Top-K": {
    fill: (bytes) => [
      wordsOf(`TOPK.RESERVE k 10 ${Math.ceil(bytes / 40)} 5 0.9`),
      wordsOf("TOPK.ADD k a b c"),
    ],
    changes: "TOPK.ADD k a; TOPK.INCRBY k b 5; TOPK.RESERVE n# 50 2000 5 0.9",
  },
  "t-digest": {
    fill: (bytes) => [wordsOf(`TDIGEST.CREATE k COMPRESSION ${Math.min(10_000, bytes / 100)}`)],
    changes: "TDIGEST.ADD k #; TDIGEST.ADD k # > TDIGEST.RESET k; TDIGEST.CREATE n#",
  },
  "vector set": {
    fill: (bytes) =>
      Array.from({ length: Math.ceil(bytes / 2000) }, (_, at) =>
        wordsOf(`VADD k VALUES 2 1 ${at} m${at} SETATTR ${"a".repeat(Math.min(bytes, 2000))}`),
      ),
    changes: "VSETATTR k m0 #",
  },
  document: {
    fill: (bytes) => {
      const list = Array.from({ length: bytes / ELEMENT_BYTES }, (_, at) => element(at));
      return [["JSON.SET", "k", "$", JSON.stringify({ n: 1, s: "", b: true, a: [], list })]];
    },
    changes: `JSON.SET k $.n #; JSON.MSET k $.n #; JSON.MERGE k $.n #; JSON.NUMINCRBY k $.n 1; JSON.NUMMULTBY k $.n 2;
      JSON.SET k $.n 2 > JSON.NUMPOWBY k $.n 2; JSON.SET k $.n 2 > JSON.CLEAR k $.n; JSON.STRAPPEND k $.s "s"; JSON.TOGGLE k $.b;
      JSON.ARRAPPEND k $.list 1; JSON.ARRPOP k $.list; JSON.ARRINSERT k $.list 0 1; JSON.ARRTRIM k $.list 1 -1;
      JSON.SET k $.m 1 > JSON.DEL k $.m; JSON.SET k $.m 1 > JSON.FORGET k $.m`,
  },
  series: {
    fill: (bytes) => [
      ["TS.CREATE", "k"],
      ...inBatches("TS.MADD", Math.floor(bytes / 16), (at) => ["k", `${at}`, `${Math.sqrt(at)}`]),
    ],
    changes: `TS.ADD k #000 1; TS.MADD k #000 1; TS.INCRBY k 1 TIMESTAMP #000; TS.DECRBY k 1 TIMESTAMP #000; TS.CREATE n#;
      TS.ADD k #000 1 > TS.DEL k #000 #000`,
  },
};

let store: Store;
let server: Server;
let connection: RawConnection;

beforeAll(async () => {
  const flags = ["--maxmemory", "1gb", "--engine-segment-bytes", "16mb", "--appendfsync", "no"];
  const { parts: small, port } = new StartingNode(new Map(), flags);
  const parts = { ...small, plan: divideMemory(small.config), account: new MemoryAccount(2 ** 29) };
  const { fileSystem, executor, random } = memoryStoreOptions();
  const onCommitted = () => server?.onCommitted();
  ({ store } = await openStore({
    ...storeOptions(parts),
    fileSystem,
    executor,
    random,
    onCommitted,
  }));
  server = new Server({ ...serverOptions(parts), store });
  server.listen();
  connection = await RawConnection.open(port);
});

afterAll(async () => {
  connection.close();
  await server.stop();
  await store.close();
});

const changesOf = ({ changes }: Subject): string[] => `${EXPIRIES}; ${changes}`.split(";");

/** Returns the bytes that a change logs beyond its request; −Infinity if it logs nothing. FEWER is the last reply less one. */
async function extraBytesOf(change: string, number: number): Promise<number> {
  let [extraBytes, last] = [0, 0];
  for (const line of change.replaceAll("#", `${number}`).split(">")) {
    const words = wordsOf(line.replace("NEW", ">").replace("FEWER", `${last - 1}`));
    const before = store.log.writtenBytes;
    last = Number((await askEach(connection, [words]))[0]);
    extraBytes = (store.log.writtenBytes - before || -Infinity) - encodeRequest(words).length;
  }
  return extraBytes;
}

test("Each write command has a smallest change, or a reason for having none", () => {
  const measured = Object.values(SUBJECTS)
    .flatMap(changesOf)
    .map((change) =>
      wordsOf(change.split(">").at(-1)!.replace("XGROUP ", "XGROUP|"))[0]!.toLowerCase(),
    );
  const writes = COMMANDS.filter(({ flags }) => (flags & FLAG_WRITE) !== 0).map(({ name }) => name);
  expect([...new Set(measured), ...Object.values(EXCEPTIONS).flatMap(wordsOf)].sort()).toEqual(
    writes.sort(),
  );
});

test.each(Object.entries(SUBJECTS))(
  "The smallest changes of a %s are small in the log",
  async (_, subject) => {
    const faults: string[] = [];
    for (const size of SIZES) {
      await askEach(connection, [["FLUSHALL"], ...subject.fill(size)]);
      let number = 5000;
      for (const change of changesOf(subject)) {
        const runs: number[] = [];
        while (runs.length < 3) runs.push(await extraBytesOf(change, number++));
        const median = runs.toSorted((a, b) => a - b)[1]!;
        if (median === -Infinity || median > EXTRA_BYTES_MAX)
          faults.push(`${change.trim().slice(-50)} in ${size} bytes: ${runs}`);
      }
    }
    expect(faults).toEqual([]);
  },
  300_000,
);
